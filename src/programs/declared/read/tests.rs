//! Reads files as people write and save them.

use super::documents::read;
use crate::declaration::{Declaration, Owner};
use crate::writer::Item;
use highwater_admin_api::access::sentence;
use proptest::prelude::*;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

/// Reads a directory with these files. Its directory `.secrets` is that of `--secrets`.
fn of_files(files: &[(&str, &[u8])]) -> Result<Declaration, String> {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join(".secrets")).unwrap();
    for (name, bytes) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(path, bytes)).unwrap();
    }
    let prefix = format!("{}/", root.path().display());
    read(&[root.path().into()], Some(&root.path().join(".secrets")))
        .map_err(|error| error.to_string().replace(&prefix, ""))
}

pub(crate) fn declared(text: &str) -> Declaration {
    of_files(&[("a.yaml", text.as_bytes()), (".secrets/alice/password", b"secret\n")])
        .unwrap_or_else(|why| panic!("{why}"))
}

fn mistake(text: &str) -> String {
    of_files(&[("a.yaml", text.as_bytes())]).err().unwrap_or_else(|| panic!("this is accepted:\n{text:.500}"))
}

/// Returns a KafkaUser whose only ACL has these further fields.
fn denial(fields: &str) -> String {
    format!(
        "{{apiVersion: kafka.strimzi.io/v1, kind: KafkaUser, metadata: {{name: a}}, spec: {{authorization: \
            {{type: simple, acls: [{{resource: {{type: cluster}}, operation: Alter, {fields}}}]}}}}}}"
    )
}

fn topics(declared: &Declaration) -> Vec<&str> {
    declared.topics.keys().map(String::as_str).collect()
}

fn values(declared: &Declaration, owner: &Owner) -> Vec<String> {
    declared.settings[owner].values.iter().map(|(name, (_, value))| format!("{name}={value}")).collect()
}

#[test]
fn names_keep_their_text() {
    let names = ["007", "0x1F", "1.10", "1e3", "no", "null", "true"];
    let text = String::from_iter(names.map(|name| format!("- name: {name}\n")));
    assert_eq!(topics(&declared(&format!("topics:\n{text}"))), names);
    assert_eq!(Item::List(names.map(|name| Item::Text(name.into())).into()).to_yaml().matches('\'').count(), 14);
}

#[test]
fn files_are_taken_as_people_save_them() {
    let text = |name: &str| format!("# für\r\ntopics:\r\n  - name: {name}\r\n");
    let utf16 = |text: String, bytes: fn(u16) -> [u8; 2]| Vec::from_iter(text.encode_utf16().flat_map(bytes));
    let all = of_files(&[
        ("a.YAML", format!("\u{feff}{}\u{feff}---\n{}", text("a"), text("b")).as_bytes()),
        ("c.yml", &utf16(format!("\u{feff}{}", text("c")), u16::to_le_bytes)),
        ("d.yaml", &utf16(format!("\u{feff}{}", text("d")), u16::to_be_bytes)),
        ("e.yaml", &utf16(text("e"), u16::to_le_bytes)),
        ("below/f.Json", b"{\n\t\"topics\": [\n\t\t{\"name\":\"f\",\"partitions\":\t2}\n\t]\n}"),
        ("g.yaml", b"# f\xfcr\n---\n---\n{}\n---\ntopics: [{name: g}]\nacls:\nusers: ~\n...\n"),
        ("empty.yaml", b""),
        ("README.md", b"no: [yaml"),
        (".#a.yaml", b"no: [yaml"),
    ]);
    assert_eq!(topics(&all.unwrap()), ["a", "b", "c", "d", "e", "f", "g"]);
}

#[test]
fn a_mounted_config_map_is_read_once_and_a_circle_of_links_ends() {
    let root = tempfile::tempdir().unwrap();
    let at = |name: &str| root.path().join(name);
    fs::create_dir(at("..2027_01")).unwrap();
    fs::write(at("..2027_01/a.yaml"), "topics: [{name: a}]").unwrap();
    symlink("..2027_01", at("..data")).and_then(|()| symlink("..data/a.yaml", at("a.yaml"))).unwrap();
    assert_eq!(topics(&read(&[root.path().into(), at("a.yaml")], None).unwrap()), ["a"]);
    symlink(".", at("again")).unwrap();
    assert!(read(&[root.path().into()], None).err().unwrap().to_string().contains("directories deep"));
    assert!(read(&[Path::new("/dev/zero").into()], None).err().unwrap().to_string().contains("64 MiB"));
    assert!(of_files(&[("notes.txt", b"")]).err().unwrap().contains("has no file"));
}

#[test]
fn values_get_the_form_in_which_the_cluster_stores_them() {
    let all = declared(
        "topics:
- {name: a, configs: &base {retention.ms: 0100, cleanup.policy: [compact, delete], preallocate: FALSE}}
- {name: b, configs: {<<: *base, retention.ms: 5, min.cleanable.dirty.ratio: .50}}
quotas:
- {ip: '::ffff:10.0.0.1', connection_creation_rate: 5.0}
- {defaultUser: true, clientId: c, producer_byte_rate: 1KiB}",
    );
    let of_b =
        ["cleanup.policy=compact,delete", "min.cleanable.dirty.ratio=0.5", "preallocate=false", "retention.ms=5"];
    assert_eq!(values(&all, &Owner::Topic("b".into())), of_b);
    assert_eq!(values(&all, &Owner::Topic("a".into()))[2], "retention.ms=100");
    assert_eq!(values(&all, &Owner::Quota([None, None, Some("10.0.0.1".into())])), ["connection_creation_rate=5"]);
    assert_eq!(values(&all, &Owner::Quota([Some("".into()), Some("c".into()), None])), ["producer_byte_rate=1024"]);
}

#[test]
fn a_mistake_has_its_file_its_line_and_advice() {
    for (text, wanted) in [
        ("\ntopic: []", "a.yaml:2: unknown key 'topic'; did you mean 'topics'?"),
        ("topics:\n- name: a\n  replicas: 3", "a.yaml:3: unknown key 'replicas'; did you mean 'replicationFactor'?"),
        ("topics:\n- name: a\n  configs:\n    retention.m: 1", "a.yaml:4: unknown config 'retention.m'; did you mean"),
        ("topics:\n- name: a\n  configs:\n    retention.ms: soon", "a.yaml:4: invalid value 'soon'"),
        ("topics:\n- name: a\n  configs:\n    retention.ms:", "a.yaml:4: retention.ms has no value"),
        ("topics:\n- name: a\n  partitions: 0", "a.yaml:3: partitions must be a whole number from 1"),
        ("topics:\n- name: a\n- name: a", "a.yaml:3: topic a is declared twice; the other place is a.yaml:2"),
        ("topics: []\ntopics: []", "a.yaml:2: the key 'topics' is given twice; the other place is a.yaml:1"),
        ("topics:\n- name: a.b\n- name: a_b", "a.yaml:3: topic a_b differs from topic a.b at a.yaml:2"),
        ("topics:\n- name: a b", "a.yaml:2: topic name 'a b'"),
        ("topics:\n- name: __consumer_offsets", "a.yaml:2: topic __consumer_offsets is internal"),
        ("topics:\n- partitions: 1", "a.yaml:2: the key 'name' is missing"),
        ("topics:\n  name: a", "a.yaml:2: expected a list"),
        ("topics:\n- name: !vault a", "a.yaml:2: a value that begins with '!'"),
        ("topics:\n- name: a\n\0- name: b", "a.yaml:3: the file has a zero byte"),
        ("topics:\n- name: a\n partitions: 1", "a.yaml:3: "),
        ("acls:\n- alice may reed topic a", "a.yaml:2: 'reed' is not one of"),
        ("acls:\n- alice may not read topic pay*", "starting with PREFIX"),
        ("cluster:\n  configs: {num.partitions: 3}", "a.yaml:2: num.partitions cannot change while the node runs"),
        ("groups:\n- {name: g, configs: {retention.ms: 3}}", "a.yaml:2: unknown config"),
        ("quotas:\n- {user: a, connection_creation_rate: 3}", "a.yaml:2: this entity has no quota"),
        ("quotas:\n- {user: a, defaultUser: true}", "a.yaml:2: user is given more than once"),
        (
            "users:\n- {name: a, password: {env: NO_SUCH_VARIABLE}}",
            "a.yaml:2: the variable NO_SUCH_VARIABLE is not set",
        ),
        ("users:\n- {name: a, password: {file: lost}}", "a.yaml:2: cannot read lost"),
        ("schemas:\n- {subject: s, text: '{\"type\": \"record\"}'}", "a.yaml:2: the schema is not valid"),
        ("schemas:\n- {subject: s, compatibility: some}", "a.yaml:2: Invalid compatibility level"),
        ("apiVersion: kafka.strimzi.io/v1\nkind: KafkaTopik", "did you mean 'KafkaTopic'?"),
        (
            "{apiVersion: kafka.strimzi.io/v1, kind: KafkaTopic, metadata: {name: a}, spec: {configs: {}}}",
            "a.yaml:1: unknown key 'configs'; did you mean 'config'?",
        ),
        (&denial("Type: deny"), "a.yaml:1: unknown key 'Type'; did you mean 'type'?"),
        (&denial("permissionType: Deny"), "a.yaml:1: unknown key 'permissionType'"),
        (&denial("type: "), "expected a single value"),
        (&denial("type: deny, host: "), "expected a single value"),
        ("topics: [{name: a, configs: {message.format.version: 2.8}}]", "Kafka 4 has removed"),
        ("topics:\n- name: a b\n- name: c d", "2 mistakes"),
    ] {
        assert!(mistake(text).contains(wanted), "{text}\ngives: {}", mistake(text));
    }
}

#[test]
fn a_key_that_begins_with_x_holds_anchors() {
    let declared = declared("x-table: &table {cleanup.policy: compact}\ntopics: [{name: a, configs: *table}]");
    assert_eq!(values(&declared, &Owner::Topic("a".into())), ["cleanup.policy=compact"]);
}

#[test]
fn a_cut_off_file_or_a_broken_link_is_no_reason_to_prune() {
    let empty_paths = ["topics:", "topics: []", "{}"].map(|text| declared(text).empty_paths.len());
    assert_eq!(empty_paths, [1, 0, 0]);
    for text in [
        "\n",
        "null",
        "---",
        "# Source: acls.yaml",
        "x-a: 1",
        "topics:",
        "topics: []\n---\nacls:",
        "{apiVersion: v1, kind: List, items: []}",
    ] {
        let beside_another = of_files(&[("a.yaml", b"{}"), ("b.yaml", text.as_bytes())]).unwrap().empty_paths;
        assert!(matches!(&beside_another[..], [only] if only.ends_with("b.yaml")), "{text}");
    }
    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join("a.yaml"), "{}").and_then(|()| symlink("gone", root.path().join("team"))).unwrap();
    assert!(
        read(&[root.path().into()], None).is_err_and(|error| error.to_string().ends_with("team is a link to nothing"))
    );
}

#[test]
fn no_mistake_repeats_a_password() {
    for value in ["hunter2", "[hunter2]", "{hunter2}", "{value: hunter2}", "!hunter2", "*hunter2", "'hunter2"] {
        let told = mistake(&format!("users:\n- name: a\n  password: {value}"));
        assert!(told.starts_with("a.yaml:") && !told.contains("hunter2"), "{told}");
    }
    assert!(!mistake("cluster: {configs: {delegation.token.secret.key: hunter2}}").contains("hunter2"));
}

#[test]
fn aliases_and_depth_are_bounded() {
    let doubling = String::from_iter((1..30).map(|n| format!("a{n}: &a{n} [*a{0}, *a{0}, *a{0}]\n", n - 1)));
    assert!(mistake(&format!("a0: &a0 x\n{doubling}")).contains("too many values"));
    assert!(mistake(&format!("a: &a {}\nb: [{}]", "x".repeat(1 << 20), "*a,".repeat(300))).contains("too many values"));
    assert!(mistake(&format!("[{}]", "1,".repeat(3 << 20))).contains("too many values"));
    assert!(mistake("a: &a [*a]").contains("inside its own anchor"));
    let chain = String::from_iter((1..50).map(|n| format!("a{n}: &a{n} [*a{}]\n", n - 1)));
    assert!(mistake(&format!("a0: &a0 x\n{chain}")).contains("nested more than"));
    assert!(mistake(&"[".repeat(100_000)).starts_with("a.yaml:1: "));
}

#[test]
fn schemas_follow_those_that_they_need_and_their_files_declare_nothing() {
    let text = "schemas:
- {subject: order, format: json, text: '{}', references: [{name: item, subject: item, version: 1}]}
- {subject: item, versions: [{file: item.json}, {format: json, text: '{}', references: [{name: x, subject: order}]}]}";
    let all = of_files(&[("a.yaml", text.as_bytes()), ("item.json", br#"{"type": "object"}"#)]).unwrap();
    assert_eq!(Vec::from_iter(all.versions.iter().map(|(_, it)| it.subject.as_str())), ["item", "order", "item"]);
}

#[test]
fn strimzis_resources_are_read_and_each_unused_field_is_named() {
    let all = declared(
        "apiVersion: v1
kind: List
items:
- apiVersion: kafka.strimzi.io/v1beta2
  kind: KafkaTopic
  metadata: {name: orders, namespace: shop, annotations: {strimzi.io/pause-reconciliation: 'true'}}
  spec: {topicName: Orders, partitions: 3, replicas: 2, config: {retention.ms: 5}, colour: red}
  status: {topicId: x}
- apiVersion: kafka.strimzi.io/v1
  kind: KafkaTopic
  metadata: {name: theirs, annotations: {strimzi.io/managed: 'False'}}
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaUser
metadata: {name: till}
spec:
  authentication: {type: tls-external}
  authorization:
    type: simple
    acls:
    - {resource: {type: topic, name: pay, patternType: prefix}, operations: [Read, DescribeConfigs], host: 10.0.0.1}
    - {resource: {type: cluster}, operation: Alter, type: deny}
    - {resource: {type: group, name: g}, operation: Write}
  quotas: {producerByteRate: 1000, controllerMutationRate: 0.5}
  template: {secret: {}}
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaUser
metadata: {name: bob}
spec:
  authentication: {type: scram-sha-512, password: {valueFrom: {secretKeyRef: {name: alice, key: password}}}}
  authorization: {type: simple, acls: [{resource: {type: transactionalId, name: '*'}, operations: [All]}]}
---
{apiVersion: kafka.strimzi.io/v1, kind: KafkaUser, metadata: {name: alice}, spec: {authentication: {type: scram-sha-512}}}
---
{apiVersion: kafka.strimzi.io/v1, kind: Kafka}",
    );
    assert_eq!((topics(&all), all.topics["Orders"].replication_factor), (vec!["Orders"], Some(2)));
    assert_eq!(Vec::from_iter(&all.unmanaged_topics), ["theirs"]);
    let passwords = all.users.iter().map(|(name, user)| (name.as_str(), user.password.as_deref()));
    assert_eq!(Vec::from_iter(passwords), [("alice", Some("secret")), ("bob", Some("secret"))]);
    let acls = [
        "CN=till may read topics starting with pay from 10.0.0.1",
        "CN=till may describe-configs topics starting with pay from 10.0.0.1",
        "CN=till may not alter the cluster",
        "bob may do anything with all transactional-ids",
    ];
    assert_eq!(Vec::from_iter(all.acls.keys().map(|acl| sentence::write(acl).replace('\'', ""))), acls);
    let quota = values(&all, &Owner::Quota([Some("CN=till".into()), None, None]));
    assert_eq!(quota, ["controller_mutation_rate=0.5", "producer_byte_rate=1000"]);
    let unused = [
        "KafkaTopic.metadata.annotations.strimzi.io/pause-reconciliation",
        "KafkaTopic.metadata.namespace",
        "KafkaTopic.spec.colour",
        "KafkaTopic.status",
        "KafkaUser.spec.template",
        "an ACL without an effect",
        "the whole Kafka",
        "the whole KafkaTopic with strimzi.io/managed: false",
    ];
    assert_eq!(Vec::from_iter(all.unused.keys().map(|part| part.split(" (").next().unwrap())), unused);
}

#[test]
fn a_secret_lies_only_below_its_directory() {
    let user = "{apiVersion: kafka.strimzi.io/v1, kind: KafkaUser, metadata: {name: a}, spec: {authentication: \
        {type: scram-sha-512, password: {valueFrom: {secretKeyRef: {name: .., key: a.yaml}}}}}}";
    assert!(mistake(user).contains("give --secrets DIR"));
}

proptest! {
    #[test]
    fn every_text_survives_the_writer(text in r##"[ab1 \n]{0,8}|[a1 \n\t\r'"#:,|>~\\\x00\x85\u{feff}\u{2028}-]{0,6}|\PC{0,4}"##) {
        let document = Item::Map(vec![("list".into(), Item::List(vec![Item::Map(vec![("k".into(), Item::Text(text))])]))]);
        let parsed = super::yaml::parse("a", &document.to_yaml(), &mut (1 << 20)).unwrap();
        prop_assert_eq!(parsed[0].to_json(), document.to_json(), "{}", document.to_yaml());
    }
}
