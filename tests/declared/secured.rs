//! Passwords, roles and the audit log.

use super::site::Site;
use crate::support::have;

const STRIMZI: &str = "
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaTopic
metadata: {name: orders, labels: {strimzi.io/cluster: shop}}
spec: {partitions: 1, replicas: 1}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaUser
metadata: {name: alice}
spec:
  authentication: {type: scram-sha-512, password: {valueFrom: {secretKeyRef: {name: logins, key: alice}}}}
  authorization: {type: simple, acls: [{resource: {type: topic, name: orders}, operations: [Read, Write]}]}
";

const KEEP_ONLY_SHA_256: &str = r#"
import sys
from confluent_kafka.admin import *
admin = AdminClient({"bootstrap.servers": sys.argv[1]})
admin.alter_user_scram_credentials([UserScramCredentialDeletion("alice", ScramMechanism.SCRAM_SHA_512)])["alice"].result(60)
"#;

#[test]
fn a_user_without_a_key_for_sha_512_gets_one() {
    if !have("python3", &["-c", "import confluent_kafka"]) {
        return;
    }
    let (site, text) = (Site::start(1, ""), "users: [{name: alice, password: {file: word}}]");
    site.write("word", "hunter2");
    site.write("delete.py", KEEP_ONLY_SHA_256);
    site.apply(text, "", 0, &["1 created"]);
    site.shell.ok(&format!("python3 delete.py {}", site.cluster.bootstrap()));
    site.apply(text, "", 0, &["change user alice"]);
    site.apply(text, "--diff", 0, &[]);
}

#[test]
fn a_password_is_set_only_if_it_differs_and_only_admins_can_tell() {
    let site = Site::start(1, "--secure");
    let audit = || site.shell.ok("grep -E 'Declared/(Apply|AlterSet)' highwater-dev/node-1/data/audit.log || true");
    site.write("secrets/logins/alice", "hunter2\n");
    site.apply(STRIMZI, "--name s", 1, &["a.yaml:11: give --secrets DIR"]);
    site.apply(
        STRIMZI,
        "--name s --secrets secrets",
        0,
        &["4 created", "KafkaTopic.metadata.labels is not used: a.yaml:4"],
    );
    site.shell.soon("grep -c AlterSet highwater-dev/node-1/data/audit.log | grep -x 3");
    let first = audit();
    for line in
        [r#"{"Topics/Create":{"name":"orders""#, "alice may write topic orders", r#"{"Users/Create":{"name":"alice""#]
    {
        assert!(first.contains(line), "{first}");
    }
    site.apply(STRIMZI, "--name s --secrets secrets --prune", 0, &["nothing to change"]);
    let from_variable = "users: [{name: alice, password: {env: WORD}}]";
    site.write("b.yaml", from_variable);
    site.exits("WORD=hunter2 highwater apply -f b.yaml", 0, &["nothing to change"]);
    site.shell.ok("highwater topic create marker");
    site.shell.soon("grep marker highwater-dev/node-1/data/audit.log");
    assert_eq!(audit(), first, "a second run makes no call that changes something");

    for role in ["viewer", "operator"] {
        site.shell.ok(&format!(
            "token=$(highwater security token {role} --role {role} -d highwater-dev/security -o json | grep -oP '\"token\": \"\\K[^\"]+')
            cd highwater-dev/security/clients/admin
            sed \"/^token/d; 1i token = '$token'\" highwater.toml >{role}.toml"
        ));
    }
    let by = |role: &str, word: &str, flags: &str| {
        format!("WORD={word} highwater apply {flags} --client-config highwater-dev/security/clients/admin/{role}.toml")
    };
    let [right, wrong] =
        ["hunter2", "guess"].map(|word| site.shell.soon(&by("operator", word, "-f b.yaml --diff 2>&1")));
    assert!(right == wrong && right.contains("not compared"), "{right}{wrong}");
    site.exits(&by("operator", "hunter2", "-f b.yaml"), 1, &["needs the role admin"]);
    site.exits(&by("viewer", "hunter2", "-f b.yaml --diff"), 1, &["operator"]);
    site.write("c.yaml", "topics: [{name: new}]\nacls: [bob may read topic new]");
    site.exits(&by("operator", "", "-f c.yaml"), 1, &["changing ACLs needs the role admin", "nothing was changed"]);
    site.write("c.yaml", "topics: [{name: new}]");
    site.exits(&by("operator", "", "-f c.yaml --name ci"), 0, &["1 created"]);

    let told = site.exits("WORD=swordfish highwater apply -f b.yaml -o json", 0, &["a new password"]);
    assert!(!(told + &audit() + &site.export()).contains("swordfish"));
    if have("kcat", &["-V"]) {
        let kcat = |word: &str| {
            format!(
                "echo book | kcat -P -t orders -b {} -X security.protocol=SASL_SSL -X sasl.mechanism=SCRAM-SHA-512 \
                 -X ssl.ca.location=highwater-dev/security/ca.pem -X sasl.username=alice -X sasl.password={word}",
                site.cluster.bootstrap()
            )
        };
        site.shell.ok(&kcat("swordfish"));
        site.exits(&kcat("hunter2"), 1, &["SASL"]);
    }
}
