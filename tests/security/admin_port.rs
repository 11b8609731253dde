//! The admin port: roles, tokens, the audit log, and calls between nodes.

use crate::records::client::{Client, newest, record, values};
use crate::security::admin_commands::Shell;
use crate::security::fixture::*;
use crate::support::*;
use highwater::platform::tls::connector::Connector;
use highwater::proto::admin::{ListRecordsRequest, SendRecordRequest};
use serde_json::{Value, json};
use std::path::Path;
use tonic::Code;

/// Makes a token for each role, and sets the nodes to demand them.
pub fn protect(nodes: &mut Nodes) {
    Shell::new(&nodes.dir).ok("for role in viewer operator admin; do
        highwater security token the-$role --role $role --file tokens > $role.token; done");
    let file = format!("{}/tokens", nodes.dir.display());
    nodes.set("admin_listener.protocol", "SSL").set("highwater.admin.tokens.file", &file);
}

fn caller(nodes: &Nodes, name: &str, credentials: &str) -> Shell {
    let text = format!("admin = '{}'\nca = '{}'\n{credentials}", nodes.admin(1), nodes.ca.path);
    Shell::new(&nodes.dir).with_settings(&nodes.write(&format!("{name}.toml"), &text))
}

pub fn with_token(nodes: &Nodes, role: &str) -> Shell {
    let token = std::fs::read_to_string(nodes.dir.join(format!("{role}.token"))).unwrap();
    caller(nodes, role, &format!("token = '{}'", token.trim()))
}

fn with_certificate(nodes: &Nodes, files: Pem) -> Shell {
    caller(nodes, "certificate", &format!("certificate = '{}'\nkey = '{}'", files.certificate, files.key))
}

fn wait_for_audit_line(nodes: &Nodes, fields: Value) {
    let matches = |line: &Value| fields.as_object().unwrap().iter().all(|(key, value)| line[key] == *value);
    let line = wait_for(&format!("the audit log has {fields}"), DEADLINE, || {
        let log = std::fs::read_to_string(nodes.dir.join("node-1/audit.log")).unwrap();
        log.lines().flat_map(serde_json::from_str).find(matches)
    });
    assert!(line["from"].as_str().unwrap().starts_with("127.0.0.1:"), "{line}");
}

#[test]
fn roles_limit_tokens_and_certificates_and_the_audit_log_shows_it() {
    let mut nodes = Nodes::new("roles", 1);
    protect(&mut nodes);
    nodes.tls().acls().set("highwater.admin.certificate.roles", "viewer:CN=vera").start();
    assert!(!nodes.log(1).contains("admin port is open"));
    let [viewer, operator, admin] = ["viewer", "operator", "admin"].map(|role| with_token(&nodes, role));

    assert!(nodes.cli(1, &["topic", "list"]).stderr().contains("--client-config"));
    caller(&nodes, "nobody", "").fails("highwater topic list", "needs a token");
    caller(&nodes, "nobody", "").soon("highwater cluster ready");
    caller(&nodes, "wrong", "token = 'hwt_wrong'").fails("highwater cluster watch", "does not know the token");
    viewer.ok("highwater cluster status");
    viewer.fails("highwater topic create orders", "needs operator");
    operator.ok("highwater topic create orders");
    operator.fails("highwater topic create orders", "exists");
    for command in ["user create eve --generate", "user delete eve", "acl add eve may alter the cluster"] {
        operator.fails(&format!("highwater {command}"), "needs admin");
        admin.ok(&format!("highwater {command}"));
    }

    let vera = with_certificate(&nodes, nodes.ca.client("vera"));
    assert!(vera.ok("highwater topic list").contains("orders"));
    vera.fails("highwater topic create other", "needs operator");
    with_certificate(&nodes, nodes.ca.client("x.highwater.internal")).fails("highwater topic list", "has no role");
    with_certificate(&nodes, nodes.node_certificate(1)).fails("highwater user delete eve", "needs admin");
    let foreign = Authority::new(&nodes.dir, "other").client("vera");
    with_certificate(&nodes, foreign).fails("highwater topic list", "certificate.toml");

    if have("curl", &["--version"]) {
        let curl = format!("curl -s -o page -w '%{{http_code}}' --cacert {} https://{}", nodes.ca.path, nodes.admin(1));
        for (path, without, with) in
            [("healthz", "200", "200"), ("readyz", "200", "200"), ("metrics", "401", "200"), ("new", "401", "403")]
        {
            assert_eq!(viewer.ok(&format!("{curl}/{path} --http1.1")), without, "{path}");
            assert_eq!(viewer.ok(&format!("{curl}/{path} --oauth2-bearer $(cat viewer.token)")), with, "{path}");
        }
    }

    for fields in [
        json!({ "credential": "none", "method": "Topics/List", "result": "Unauthenticated" }),
        json!({ "credential": "unknown_token", "method": "Events/Watch" }),
        json!({ "caller": "the-operator", "method": "Topics/Create", "result": "AlreadyExists" }),
        json!({ "role": "operator", "object": { "acls": ["eve may alter the cluster"] }, "result": "PermissionDenied" }),
        json!({ "caller": "the-admin", "object": { "name": "eve", "replace": false }, "result": "Ok" }),
        json!({ "caller": "CN=vera", "credential": "certificate", "method": "Topics/List", "result": "Ok" }),
    ] {
        wait_for_audit_line(&nodes, fields);
    }
    assert!(!admin.ok("cat node-1/audit.log node-1.log tokens").contains("hwt_"));
}

#[test]
fn records_need_their_own_permission_and_stay_out_of_the_audit_log() {
    let mut nodes = Nodes::new("records", 3);
    protect(&mut nodes);
    let shell = Shell::new(&nodes.dir);
    let [reader, writer] = ["reader --role viewer", "writer --role operator"]
        .map(|token| shell.ok(&format!("highwater security token {token} --records --file tokens")));
    nodes.tls().set("highwater.admin.certificate.roles", "viewer+records:CN=vera;admin:CN=adam").start();
    with_token(&nodes, "operator").soon_create_topic("orders --partitions 3");
    let client = |token: Option<&str>, name: Option<&str>| {
        let files = name.map(|name| nodes.ca.client(name));
        let pair = files.as_ref().map(|files| (Path::new(&files.certificate), Path::new(&files.key)));
        Client::new(&nodes.admin(1), &Connector::from_files(Some(Path::new(&nodes.ca.path)), pair).unwrap(), token)
    };
    let [reader, writer] = [reader, writer].map(|token| client(Some(&token), None));

    let secret = record("orders", Some("secret key"), "secret value");
    for partition in (0..3).map(Some) {
        wait_for("a record is sent", DEADLINE, || writer.send(SendRecordRequest { partition, ..secret.clone() }).ok());
    }
    let search = ListRecordsRequest { search: "secret".into(), ..newest("orders") };
    for allowed in [&reader, &reader, &reader, &reader, &client(None, Some("vera"))] {
        let found = || values(&allowed.list(search.clone()).unwrap().records);
        wait_for("all leaders respond", DEADLINE, || (found() == ["secret value"; 3]).then_some(()));
    }
    assert!(reader.send(secret.clone()).unwrap_err().message().contains("needs operator"));
    for admin in [client(Some(&shell.ok("cat admin.token")), None), client(None, Some("adam"))] {
        for refusal in [admin.list(newest("orders")).unwrap_err(), admin.send(secret.clone()).unwrap_err()] {
            assert!(refusal.code() == Code::PermissionDenied && refusal.message().contains("records"), "{refusal}");
        }
    }
    assert_eq!(client(None, None).list(newest("orders")).unwrap_err().code(), Code::Unauthenticated);

    wait_for_audit_line(
        &nodes,
        json!({ "caller": "reader", "method": "Records/List", "object": { "topic": "orders" } }),
    );
    wait_for_audit_line(&nodes, json!({ "caller": "CN=adam", "method": "Records/Send", "result": "PermissionDenied" }));
    let log = shell.ok("cat node-*/audit.log");
    let reads = log.lines().filter(|line| line.contains("\"reader\"") && line.contains("Records/List")).count();
    assert!(reads < 4 && !log.contains("secret"), "{log}");
}

#[test]
fn a_revoked_token_ends_its_watch_and_a_missing_file_admits_nobody() {
    let mut nodes = Nodes::new("revoke", 1);
    protect(&mut nodes);
    nodes.tls().start();
    let mut watch = with_token(&nodes, "viewer").start("watch", "highwater cluster watch");
    wait_for("the watch runs", DEADLINE, || watch.log().contains("watching").then_some(()));
    Shell::new(&nodes.dir).ok("echo 'a typing error' >> tokens
        highwater security token late --role viewer --file tokens > late.token
        highwater security token the-viewer --revoke --file tokens");
    assert!(!watch.wait().success() && watch.log().contains("revoked"));
    let late = with_token(&nodes, "late");
    late.ok("highwater topic list; rm tokens");
    late.soon("highwater topic list 2>&1 | grep revoked");
}

#[test]
fn a_node_refuses_settings_that_would_not_protect_the_port() {
    let mut nodes = Nodes::new("unprotected", 3);
    protect(&mut nodes);
    assert!(nodes.tls().unset("admin_listener.protocol").refusal(1).contains("admin_listener.protocol to SSL"));
    nodes.set("admin_listener.protocol", "SSL");
    assert!(nodes.unset("tls.node_names").refusal(1).contains("tls.node_names"));
    let folder = nodes.dir.display().to_string();
    assert!(nodes.tls().set("highwater.admin.audit.file", &folder).refusal(1).contains("not a regular file"));
    nodes.write("tokens", "ann admin hwt_pasted");
    let refusal = nodes.refusal(1);
    assert!(refusal.contains("line 1") && !refusal.contains("hwt_pasted"), "{refusal}");
    assert!(nodes.unset("highwater.admin.tokens.file").refusal(1).contains("every caller would be admin"));
}

#[test]
fn nodes_forward_calls_while_only_some_admin_ports_are_protected() {
    let mut nodes = Nodes::new("half-protected", 3);
    protect(&mut nodes);
    nodes.set_on(3, "admin_listener.protocol", "PLAINTEXT").set_on(3, "highwater.admin.tokens.file", "");
    nodes.tls().set("tls.between_nodes", "use").start();
    let protected = with_token(&nodes, "operator");
    let open = protected.with_settings(&nodes.write("open.toml", &format!("admin = '{}'", nodes.admin(3))));
    open.soon_create_topic("orders --partitions 3");
    for shell in [&protected, &open] {
        // These names fall into the three partitions of the offsets topic, so each node coordinates one group.
        for group in ["a", "b", "c"] {
            shell.soon(&format!("highwater group reset-offsets {group} --topic orders --to-earliest --execute"));
            shell.soon(&format!("highwater group describe {group}"));
        }
    }
    wait_for_audit_line(&nodes, json!({ "credential": "node", "method": "Groups/ResetOffsets", "result": "Ok" }));
}

#[test]
fn a_node_with_acls_warns_of_its_open_admin_port_unless_that_is_read_only() {
    let mut nodes = Nodes::new("open-port", 1);
    nodes.acls().set("highwater.admin.anonymous.role", "viewer").start();
    nodes.cli(1, &["topic", "list"]).assert_ok("a read");
    assert!(nodes.cli(1, &["topic", "create", "orders"]).stderr().contains("role operator"));
    assert!(!nodes.log(1).contains("the admin port is open"));
    nodes.unset("highwater.admin.anonymous.role").restart(1);
    assert!(nodes.log(1).contains("the admin port is open"));
    let anybody = Client::plain(&nodes.admin(1));
    for refusal in [anybody.list(newest("t")).unwrap_err(), anybody.send(record("t", None, "v")).unwrap_err()] {
        assert!(refusal.message().contains("highwater.admin.anonymous.records"), "{refusal}");
    }
}
