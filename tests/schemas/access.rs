//! TLS, logins, ACLs and the audit log on the schema listener.

use super::shell::Shell;
use crate::security::fixture::{Authority, Issuer, Nodes, Pem};
use crate::support::{Cluster, have, run};

#[test]
fn a_subject_follows_the_acls_of_its_topic_and_changes_are_audited() {
    if !have("curl", &["--version"]) {
        return;
    }
    let cluster = Cluster::reserve("schemas-secure", 1);
    let (port, audit) = (cluster.port.to_string(), "highwater.admin.audit.file=audit.log");
    cluster.dev(&["--secure", "--detach", "--nodes", "1", "--port", &port, "--set", audit]).assert_ok("dev --secure");
    let (shell, dir) = (Shell::new(&cluster, None), cluster.dir.display());
    let environment = format!(
        "URL=https://127.0.0.1:{}; CLIENT={dir}/security/clients/admin; AUDIT=$(find {dir} -name audit.log)
         export HIGHWATER_CLIENT_CONFIG=$CLIENT/highwater.toml CURL_CA_BUNDLE=$CLIENT/ca.pem; LOGIN='-u alice:secret-one'",
        cluster.port + 5
    );
    shell.write("env", environment);
    shell.play(&[
        ("echo secret-one | highwater user create alice --password-stdin; highwater acl add alice may write topic orders", ""),
        ("highwater schema register money money.proto; highwater schema register hidden-value long.avsc", "id 2"),
        ("!LOGIN=; rest GET /subjects", r#""error_code":401"#),
        ("!LOGIN='-u alice:wrong'; rest GET /subjects", r#""error_code":401"#),
        ("post orders-value order.avsc; rest GET /subjects", r#"["orders-value"]"#),
        ("!post hidden-value long.avsc", "ACL for Write on the topic 'hidden'"),
        ("!rest GET /schemas/ids/2", "40301"),
        ("!rest GET /schemas/ids/1", "40301"),
        ("!rest DELETE /subjects/orders-value", "ACL for Delete on the topic 'orders'"),
        (r#"!rest PUT /config '{"compatibility": "NONE"}'"#, "AlterConfigs on the cluster"),
        (r#"!highwater acl add alice may alter-configs topic orders; rest PUT /mode/orders-key '{"mode": "IMPORT"}'"#, "on the cluster"),
        // A readable schema makes its references readable.
        ("highwater schema register orders-key bill.proto -r money.proto=money; rest GET /subjects/money/versions/1", "cents"),
        ("!post common long.avsc", "ACL for Write on the subject 'common'"),
        ("highwater acl add alice may write subject common; post common long.avsc", r#""id":2"#),
        ("!highwater acl add alice may write subject orders-value", "say 'topic orders'"),
        ("printf 'schema.registry.url=%s\\nbasic.auth.user.info=alice:secret-one\\nschema.registry.ssl.ca.location=%s\\n' $URL $CURL_CA_BUNDLE > login; highwater schema import $URL --credentials login --dry-run", "3 versions here already"),
        ("~grep Registry/Register $AUDIT | grep '\"Ok\"'", "User:alice"),
        ("~grep Registry/Delete $AUDIT", "40301"),
        ("!grep secret-one $AUDIT", ""),
        ("echo secret-two | highwater user create alice --password-stdin --replace", ""),
        ("!rest GET /subjects", r#""error_code":401"#),
    ]);
}

#[test]
fn a_token_or_a_certificate_names_the_user() {
    if !have("curl", &["--version"]) {
        return;
    }
    let mut nodes = Nodes::new("schemas-logins", 1);
    let address = format!("127.0.0.1:{}", nodes.spare_port());
    nodes.tls().users(&["admin"]).oauth().acls().set("ssl.principal.mapping.rules", "RULE:^CN=(.*)$/$1/");
    nodes.set("schema_listener.bind", &address).set("schema_listener.protocol", "SASL_SSL");
    nodes.set("schema_listener.client_auth", "requested").start();
    let url = format!("https://{address}/subjects/orders-value/versions");
    let register = |login: &[&str]| {
        let request = ["-s", "--noproxy", "*", "--cacert", &nodes.ca.path, "--json", r#"{"schema": "\"long\""}"#, &url];
        run("curl", &[&request, login].concat()).stdout()
    };
    let with_token = |token: String| register(&["--oauth2-bearer", &token]);
    let with_certificate = |files: Pem| register(&["--cert", &files.certificate, "--key", &files.key]);
    let results = [
        (with_token(nodes.issuer.token("admin")), r#""id":1"#),
        (with_token(nodes.issuer.token("bob")), "40301"),
        (with_token(Issuer::new("key-1").token("admin")), r#""error_code":401"#),
        (with_certificate(nodes.ca.client("admin")), r#""id":1"#),
        (with_certificate(nodes.ca.client("bob")), "40301"),
        (register(&[]), r#""error_code":401"#),
    ];
    for (response, words) in results {
        assert!(response.contains(words), "expected {words} in: {response}");
    }
    assert_eq!(with_certificate(Authority::new(&nodes.dir, "other").client("admin")), "");
}
