//! `security init`, `dev --secure`, and the commands for users and ACLs.

use crate::security::admin_commands::Shell;
use crate::security::fixture::*;
use crate::support::ports::Ports;
use crate::support::*;
use kafka_protocol::messages::{CreateDelegationTokenRequest, DescribeDelegationTokenRequest};

/// Returns the first block of the manual that is in this language.
fn example(language: &str) -> &'static str {
    include_str!("../../docs/operate/security/admin.md")
        .split("```")
        .find_map(|block| block.strip_prefix(language))
        .unwrap()
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_secure_dev_cluster_serves_the_commands_and_restarts() {
    let place = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::reserve("dev-secure", 3);
    cluster.dir = place.path().join("highwater-dev");
    let shell = Shell::new(place.path());
    shell.ok(&format!("highwater dev --secure --detach --port {}", cluster.port));
    let printed = shell.ok("highwater topic create orders
        highwater user create alice --generate --out alice
        highwater acl add alice may read and write topic orders
        echo 'a book' | highwater produce orders --client-config alice/highwater.toml
        highwater consume orders --from-beginning --until-end --client-config alice/highwater.toml
        highwater dev stop");
    assert!(printed.contains("\na book\n"), "{printed}");
    assert_eq!(shell.ok("find alice highwater-dev/{security,node-1/highwater.toml} -perm /077"), "");

    shell.ok("highwater dev --detach; highwater dev kill 2; highwater dev start 2");
    shell.soon("highwater dev status | grep -F '*'");
    shell.soon("highwater broker disks | grep -c online | grep 3");
    for command in ["cluster status", "topic describe orders", "group list", "txn list"] {
        shell.soon(&format!("highwater {command}"));
    }
    shell.soon_create_topic("other");
    let alice = shell.with_settings("alice/highwater.toml");
    let consume = "highwater consume orders --from-beginning --max 1";
    assert_eq!(alice.ok(consume), "a book\n");
    alice.fails("echo x | highwater produce other", "highwater acl add");
    alice.fails("highwater topic list", "highwater security token");

    shell.fails("highwater user create alice --generate", "--replace");
    shell.ok(r#"echo 'a "new" \ pässword' | highwater user create alice --replace --password-stdin --out new"#);
    assert_eq!(shell.with_settings("new/highwater.toml").ok(consume), "a book\n");
    alice.soon(&format!("{consume} 2>&1 | grep 'refused the login'"));
    assert!(shell.ok("highwater user delete alice").contains("still name it: 2"));
    assert!(!shell.ok("highwater user list").contains("alice"));

    shell.ok("highwater dev stop");
    let mut demo = shell.start("demo", &format!("highwater dev --fresh --secure --demo -n 1 -p {}", cluster.port));
    shell.soon("grep -E 'out +[1-9]' demo.log");
    alice.fails(consume, "TLS handshake failed");
    demo.terminate();
}

const PYTHON_CLIENTS: &str = r#"
import socket, ssl, kafka, confluent_kafka, python as settings
given = settings.kafka_python
context = ssl.create_default_context(cafile=given["ssl_cafile"])
context.verify_flags |= ssl.VERIFY_X509_STRICT
host, port = given["bootstrap_servers"].split(",")[0].split(":")
context.wrap_socket(socket.create_connection((host, port)), server_hostname=host).close()
kafka.KafkaProducer(**given).send("orders", b"x").get(60)
assert "orders" in confluent_kafka.Producer(settings.confluent_kafka).list_topics(timeout=60).topics
"#;

#[test]
fn nodes_and_clients_work_with_the_files_of_security_init() {
    let (place, ports) = (tempfile::tempdir().unwrap(), Ports::reserve());
    let shell = Shell::new(place.path()).with_settings("s/clients/root/highwater.toml");
    let printed = shell.ok(&format!("highwater security init -d s --user root --data-dir data -p {}", ports.first));
    assert!(shell.ok("cat s/clients/root/{password,token}").lines().all(|secret| !printed.contains(secret)));
    shell.ok("highwater security node 2=127.0.0.1 -d s; highwater security client shop -d s");

    shell.ok("highwater security node 1 -d s --out renewed; cp renewed/node.{pem,key} s/node-1");
    assert!(!place.path().join("s/clients/root/client.key").exists());

    let checksums = || shell.ok("find s -type f ! -name .lock | sort | xargs cksum");
    let before = checksums();
    for (command, message) in [
        ("init", "never overwrites"),
        ("node 2=127.0.0.2", "never overwrites"),
        ("node 3", "needs a host"),
        ("client shop", "never overwrites"),
        ("client ../shop", "a name has"),
        ("node 3=localhost:9092", "no port"),
        ("token root --role viewer", "--revoke"),
        ("token nobody --revoke", "no token"),
    ] {
        shell.fails(&format!("highwater security {command} -d s"), message);
    }
    assert_eq!(checksums(), before);

    let _nodes =
        ["node-1", "node-2"].map(|n| shell.start(n, &format!("highwater serve --config s/{n}/highwater.toml")));
    shell.soon("grep 'health: ready' node-1.log; grep 'health: ready' node-2.log");
    shell.ok("highwater topic create orders; highwater acl add shop may produce to topic orders");
    let shop = shell.with_settings("s/clients/shop/highwater.toml");
    shop.ok("echo x | highwater produce orders");
    // The failure of the last partition races with the end of the records, so try several times.
    (0..5).for_each(|_| shop.fails("highwater consume orders --from-beginning --max 1", "the ACLs do not allow it"));
    for client in ["s/clients/root", "s/clients/shop"] {
        if have("kcat", &["-V"]) {
            assert!(shell.ok(&format!("kcat -F {client}/librdkafka.properties -L -m 60")).contains("orders"));
        }
        if have("python3", &["-c", "import kafka, confluent_kafka"]) {
            shell.ok(&format!("cd {client}; python3 -c '{PYTHON_CLIENTS}'"));
        }
    }
}

#[test]
fn listed_acls_can_be_removed_and_added_again_before_the_authorizer_is_on() {
    let mut nodes = Nodes::new("sentences", 1);
    nodes.start();
    let shell = Shell::new(&nodes.dir).with_settings(&nodes.write("c.toml", &format!("admin = '{}'", nodes.admin(1))));
    nodes.write("examples", example("text"));
    assert!(shell.ok("highwater acl add - < examples 2>&1").contains("not enforced yet"));
    shell.ok(r#"highwater acl add "CN=O'Neil, O=a b" may read group '$x *' from ::1"#);
    let listed = shell.ok("highwater acl list | tee listed");
    assert_eq!(listed.lines().count(), 16, "{listed}");
    assert_eq!(
        shell.ok("highwater acl list bob"),
        "everyone may describe the cluster\nbob may not write topics starting with pay from 10.0.0.1\n"
    );
    for sentence in listed.lines() {
        shell.ok(&format!("highwater acl remove {sentence}"));
    }
    shell.fails("highwater acl remove alice may read topic orders", "nothing was removed");
    shell.fails("(cat listed; echo alice may) | highwater acl add -", "line 17");
    assert_eq!(shell.ok("highwater acl list"), "");
    assert_eq!(shell.ok("highwater acl add - < listed > added; highwater acl list"), listed);
    let many = "seq -f 'u%g may read all topics' 250";
    shell.ok(&format!("{many} | highwater acl add -"));
    assert_eq!(shell.ok(&format!("{many} | highwater acl remove - | grep -c ^removed")), "250\n");

    shell.fails("highwater user create ann", "--password-stdin or --generate");
    shell.fails("echo | highwater user create ann --password-stdin", "one line of 1 to");
    shell.fails("highwater user delete ann", "does not exist");
}

#[test]
fn a_new_password_and_a_deletion_each_remove_the_users_delegation_tokens() {
    let mut nodes = Nodes::new("user-tokens", 1);
    nodes.listener("sasl", "SASL_PLAINTEXT").users(&["admin", "ann", "bob"]).acls();
    nodes.set("delegation.token.secret.key", &"k".repeat(48)).start();
    for user in ["ann", "bob"] {
        assert_eq!(nodes.login(1, "sasl", user).call(2, &CreateDelegationTokenRequest::default()).error_code, 0);
    }
    let all = DescribeDelegationTokenRequest::default().with_owners(None);
    let count = || nodes.login(1, "sasl", "admin").call(2, &all).tokens.len();
    nodes.cli(1, &["user", "create", "ann", "--replace", "--generate"]).assert_ok("a new password");
    assert_eq!(count(), 1);
    nodes.cli(1, &["user", "delete", "bob"]).assert_ok("a deletion");
    assert_eq!(count(), 0);
}
