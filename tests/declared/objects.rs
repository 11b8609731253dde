//! Each kind of object is applied, exported and reproduced. A wrong file or a refused plan changes nothing.

use super::site::Site;
use crate::support::have;

const ALL: &str = r#"
cluster:
  configs: {log.retention.ms: 999999999}
topics:
  - {name: no, partitions: 2, configs: {retention.ms: " 086400000", cleanup.policy: [compact, delete]}}
  - {name: 1.10, configs: {min.cleanable.dirty.ratio: .50}}
  - {name: 007}
  - {name: null}
  - {name: 1e3}
  - {name: later, configs: {highwater.schedule.target: no}}
groups:
  - {name: "a group: #1", configs: {share.auto.offset.reset: earliest}}
users:
  - {name: alice, password: {file: secrets/alice/password}}
acls:
  - alice may consume topic no in group 'a group'
  - bob may not write topics starting with pay from 10.0.0.1
quotas:
  - {user: alice, defaultClientId: true, producer_byte_rate: 10MB}
schemas:
  - subject: order
    compatibility: full
    mode: readonly
    text: '{"type": "record", "name": "Order", "fields": [{"name": "item", "type": "Item"}]}'
    references: [{name: Item, subject: part}]
  - subject: part
    versions:
      - text: '{"type": "record", "name": "Item", "fields": []}'
      - text: '{"type": "record", "name": "Item", "fields": [{"name": "count", "type": "int", "default": 1}]}'
        metadata: {properties: {owner: shop}}
  - {subject: ':.eu:note', file: note.proto}
  - {context: .eu, compatibility: none}
"#;

const CHECK_WITH_LIBRDKAFKA: &str = r#"
import sys
from confluent_kafka.admin import *
admin, any = AdminClient({"bootstrap.servers": sys.argv[1]}), AclOperation.ANY
print(sorted(admin.list_topics(timeout=60).topics))
print(*[it.result(60)["retention.ms"].value for it in admin.describe_configs([ConfigResource("topic", "no")]).values()])
everything = AclBindingFilter(ResourceType.ANY, None, ResourcePatternType.ANY, None, None, any, AclPermissionType.ANY)
print(len(admin.describe_acls(everything).result(60)), "ACLs")
"#;

const ACLS_ON: &str = "--set authorizer.class.name=standard --set super.users=User:ANONYMOUS";

#[test]
fn every_kind_of_object_is_applied_once_and_an_export_reproduces_it() {
    let site = Site::new(1);
    site.write("note.proto", "syntax = \"proto3\";\r\nmessage Note { string text = 1; }\r\n");
    site.write("secrets/alice/password", "hunter2\r\n");
    site.apply(ALL, "--check", 0, &["6 topics, 1 group, 1 cluster config, 4 ACLs, 1 quota, 1 user, 4 schemas"]);
    site.apply(ALL, &format!("--admin {}", site.cluster.admin(1)), 4, &["no node answers"]);
    site.shell.ok(&site.dev("highwater", ACLS_ON));
    let empty = site.export();
    let plan = site.apply(ALL, "--diff", 3, &["create topic 1.10", "create user alice", "create subject order"]);
    site.apply(ALL, "--dry-run -o json", 0, &[r#""drift": true"#, r#""applied": false"#]);
    assert_eq!(site.export(), empty);
    site.apply(ALL, "--name all", 0, &["the cluster matches the files"]);

    // A history with a deleted version, whose versions do not fit each other.
    site.shell.ok("highwater schema config set compatibility=NONE
        for type in int string long; do echo \"\\\"$type\\\"\" | highwater schema register count - --format avro; done
        highwater schema delete count --version 1
        highwater schema config set compatibility=FULL");
    let export = site.export();
    site.apply(ALL, "--name all --prune", 0, &["nothing to change"]);
    site.exits("highwater export | highwater apply --diff -f -", 0, &["nothing to change"]);
    site.exits("highwater export -o json | highwater apply --diff -f -", 0, &["nothing to change"]);
    assert!(export == site.export() && export.contains("deleted: true") && !(plan + &export).contains("hunter2"));
    if have("python3", &["-c", "import confluent_kafka"]) {
        site.write("check.py", CHECK_WITH_LIBRDKAFKA);
        let seen = ["['007', '1.10', '1e3', 'later', 'no', 'null']", "86400000", "4 ACLs"];
        site.exits(&format!("python3 check.py {}", site.cluster.bootstrap()), 0, &seen);
    }

    let copy = Site::new(1);
    copy.write("export.yaml", &export);
    copy.exits(&copy.dev("highwater", "--apply export.yaml"), 0, &["alice cannot be created without a password"]);
    copy.exits("highwater apply -f export.yaml --diff", 3, &["lacks 1 user"]);
    copy.write("secrets/alice/password", "hunter2");
    copy.exits("highwater apply -f export.yaml --secrets secrets", 0, &["1 created, 0 changed"]);
    assert_eq!(copy.export(), export);
}

#[test]
fn a_wrong_file_or_a_refused_plan_changes_nothing() {
    let site = Site::new(1);
    site.write("wrong.yaml", "topics:\n- name: a\n  partition: 3\n");
    site.exits(&site.dev("highwater", "--apply wrong.yaml"), 1, &["wrong.yaml:3: unknown key 'partition'"]);
    assert!(!site.cluster.dir.exists(), "the file is read before anything starts");
    site.shell.ok(&site.dev("highwater", ""));
    let old = "topics:\n- {name: a, partitions: 2}\n- {name: safe, configs: {highwater.protected: true}}\n\
        - {name: table, configs: {cleanup.policy: compact, min.compaction.lag.ms: 9000}}\n\
        schemas: [{subject: s, format: avro, text: '\"int\"'}]";
    site.apply(old, "", 0, &[]);
    site.shell.ok("seq 10 | highwater produce a");
    let before = site.export();
    for (rest, flags, code, told) in [
        ("- {name: a, partitions: 1}", "--yes", 1, "a.yaml:4: topic a: partitions cannot be removed"),
        ("- {name: b, replicationFactor: 2}", "", 4, "a.yaml:4: topic b: replication factor 2 is larger"),
        ("- {name: a, replicationFactor: 2}", "", 4, "a.yaml:4: topic a: "),
        ("- {name: safe, configs: {retention.ms: 5}}", "--yes", 1, "a.yaml:4: topic safe: topic 'safe' is protected"),
        ("- {name: a, configs: {retention.ms: 1}}", "", 1, "retention.ms=1 deletes up to 10 records"),
        ("- {name: a, configs: {retention.ms: 86400000}}", "", 1, "will keep fewer records"),
        ("- {name: table, configs: {min.compaction.lag.ms: 1}}", "", 1, "tombstones of topic table earlier"),
        ("- {name: a, configs: {cleanup.policy: compact}}", "", 1, "compaction deletes"),
        ("schemas: [{subject: s, format: avro, text: '\"string\"'}]", "--yes", 1, "a.yaml:4: subject s: Schema being"),
        ("schemas: [{subject: t, format: avro, text: '\"long\"', id: 1, version: 1}]", "", 1, "leave out `id`"),
        ("groups: [{name: g, configs: {consumer.session.timeout.ms: 1}}]", "", 1, "a.yaml:4: group g: "),
    ] {
        let text = format!("acls: [a may read topic a]\ntopics:\n- {{name: new}}\n{rest}");
        site.apply(&text, &format!("{flags} --dry-run"), code, &[told]);
        site.apply(&text, &format!("{flags} --name s"), code, &[told, "nothing was changed"]);
        assert_eq!(site.export(), before, "{rest}");
    }
    let shorter = "topics: [{name: a, partitions: 3, configs: {retention.ms: 86400000}}]";
    site.apply(shorter, "--yes --dry-run", 0, &["2 to change"]);
    site.apply(shorter, "--yes", 0, &["2 changed"]);
    site.apply(shorter, "", 0, &["nothing to change"]);
}

#[test]
fn a_changed_replication_factor_moves_replicas_and_a_lost_quorum_is_worth_a_retry() {
    let site = Site::start(3, "");
    let with = |factor: u8| format!("topics: [{{name: a, partitions: 2, replicationFactor: {factor}}}]");
    site.apply(&with(1), "--name s", 0, &[]);
    site.shell.ok("seq 100 | highwater produce a");
    site.apply(&with(3), "--name s", 0, &["replicas 1 → 3"]);
    site.apply(&with(3), "--diff", 0, &[]);
    site.shell.soon("highwater topic describe a | grep -Ec '([123],[123],[123] +){2}- ' | grep 2");
    site.apply(&with(2), "--name s", 1, &["this deletes replicas of topic a", "--yes"]);
    site.apply(&with(2), "--name s --yes", 0, &["replicas 3 → 2"]);
    site.shell.soon("highwater consume a --from-beginning --until-end | wc -l | grep -x 100");
    site.cluster.kill(2);
    site.cluster.kill(3);
    site.apply(&with(2), "--name s", 4, &[]);
}
