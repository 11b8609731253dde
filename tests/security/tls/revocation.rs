//! `highwater security revoke`.

use crate::security::admin_commands::Shell;
use crate::support::have;
use crate::support::ports::Ports;

#[test]
fn certificates_of_security_init_can_be_revoked_while_the_node_runs() {
    let (place, ports) = (tempfile::tempdir().unwrap(), Ports::reserve());
    let shell = Shell::new(place.path()).with_settings("s/clients/admin/highwater.toml");
    let security = |command: &str| shell.ok(&format!("highwater security {command} -d s 2>&1"));
    security(&format!("init --data-dir data -p {}", ports.first));
    assert!(security("client admin --out first").contains("Warning: 'admin' is the super user"));
    assert!(!security("client shop").contains("Warning"));
    security("client admin --out second");
    security("node 2=127.0.0.1");
    let _node = shell.start("node", "highwater serve --config s/node-1/highwater.toml");
    shell.soon("grep 'health: ready' node.log");
    shell.ok("highwater topic create orders; highwater acl add shop may produce to topic orders");
    let produce = |client: &str| format!("echo x | highwater produce orders --client-config {client}/highwater.toml");
    shell.ok(&produce("first"));

    assert_eq!(security("revoke admin").matches("Revoked the certificate").count(), 2);
    security("revoke --certificate s/node-2/node.pem");
    security("client admin --out third");
    shell.soon(&format!("! ({})", produce("first")));
    shell.soon("grep 'CN=admin.*is revoked' node.log");
    for client in ["third", "s/clients/shop"] {
        shell.ok(&produce(client));
    }
    shell.fails("highwater serve --config s/node-2/highwater.toml", "is revoked");

    // A folder of version 0.2.0 has no copies and no list.
    shell.ok("cp -r s old; rm -r old/issued old/crl.pem; highwater security revoke shop -d old");
    shell.ok("highwater security init -d new");
    shell.fails("highwater security revoke nobody -d s", "--certificate");
    shell.fails("highwater security revoke node-1 -d s", "no client certificate");
    shell.fails("highwater security revoke --certificate new/node-1/node.pem -d s", "has not signed it");
    if have("openssl", &["version"]) {
        let verify =
            |dir: &str, file: &str| format!("openssl verify -crl_check -CAfile s/ca.pem -CRLfile {dir}/crl.pem {file}");
        shell.ok(&verify("s", "third/client.pem"));
        shell.fails(&verify("s", "second/client.pem"), "revoked");
        shell.fails(&verify("old", "s/clients/shop/client.pem"), "revoked");
    }
}
