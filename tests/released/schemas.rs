//! The schemas in the data of format 4. The snapshot has most of them, and the Raft log has later changes.

use super::cluster::{DEADLINE, FixedNodes, Format};
use super::format_three::{cli, json};
use super::rollback::LAST_RELEASE;
use super::story::create;
use crate::schemas::foreign;
use crate::support::{HIGHWATER, have, metrics, wait_for};
use std::collections::BTreeSet;

/// The arguments of `schema register`, and the schema. The ids count from 1 in each context.
const SCHEMAS: [(&str, &str); 10] = [
    ("item.avsc --format avro", r#"{"type":"record","name":"Item","fields":[{"name":"name","type":"string"}]}"#),
    (
        "avro-value --format avro -r Item=item.avsc",
        r#"{"type":"record","name":"Order","fields":[{"name":"item","type":"Item"}]}"#,
    ),
    ("item.proto --format protobuf", r#"syntax = "proto3"; message Item { string name = 1; }"#),
    (
        "protobuf-value --format protobuf -r item.proto=item.proto",
        r#"syntax = "proto3"; import "item.proto"; message Order { Item item = 1; }"#,
    ),
    ("item.json --format json", r#"{"type":"object","properties":{"name":{"type":"string"}}}"#),
    (
        "json-value --format json -r item.json=item.json",
        r#"{"type":"object","properties":{"item":{"$ref":"item.json"}}}"#,
    ),
    ("count --format avro", r#""int""#),
    ("count --format avro", r#""long""#),
    ("count --format avro", r#""float""#),
    (":.eu:count --format avro", r#""boolean""#),
];
/// Each topic refuses records that do not fit its subject.
const TOPICS: [&str; 3] = ["avro", "protobuf", "json"];
const ORDER: &str = r#"{"item":{"name":"a book"}}"#;

/// Returns the schema's id.
fn register(nodes: &FixedNodes, arguments: &str, schema: &str) -> i64 {
    let registered = nodes.cli_with_input(&format!("schema register {arguments} - -o json"), schema);
    let registered: serde_json::Value = serde_json::from_str(&registered.assert_ok(arguments).stdout()).expect("JSON");
    registered["id"].as_i64().expect("an id")
}

fn produce(nodes: &FixedNodes, topic: &str) {
    nodes.cli_with_input(&format!("produce {topic} --subject {topic}-value"), ORDER).assert_ok("produce");
}

fn decoded(nodes: &FixedNodes, topic: &str) -> String {
    cli(nodes, &format!("consume {topic} --from-beginning --until-end --decode")).stdout()
}

pub fn create_data(nodes: &FixedNodes) {
    for (arguments, schema) in SCHEMAS {
        register(nodes, arguments, schema);
    }
    cli(nodes, "schema delete count --version 1");
    cli(nodes, "schema delete count --version 1 --permanent --yes");
    cli(nodes, "schema delete count --version 2");
    cli(nodes, "schema config set mode=READONLY --subject item.json");
    cli(nodes, "acl add alice may read subject count");
    for topic in TOPICS {
        create(nodes, topic, 1, &["retention.ms=-1", "highwater.value.schema.validation=full"]);
        produce(nodes, topic);
    }
}

/// Changes the registry after the snapshot, and lets the other cluster copy it with a link.
pub fn create_later_data(nodes: &FixedNodes) {
    register(nodes, "late --format avro", r#""string""#);
    register(nodes, "late --format avro", r#""bytes""#);
    cli(nodes, "schema delete late --version 1");
    cli(nodes, "schema config set compatibility=FULL --subject count");
    let (source, url) = (nodes.bootstrap(), format!("http://{}", nodes.registry(1)));
    let link = ["mirror", "create", "back", "--source", &source, "--topics", "avro", "--schemas", &url];
    nodes.source_cli(&link).assert_ok("mirror create");
    wait_copied(nodes, "late");
}

fn wait_copied(nodes: &FixedNodes, subject: &str) {
    wait_for("the link copies the schema", DEADLINE, || {
        nodes.source_cli(&["schema", "show", subject]).ok().then_some(())
    });
}

pub fn state(nodes: &FixedNodes) -> BTreeSet<String> {
    let mut lines = BTreeSet::from(TOPICS.map(|topic| format!("decoded {topic} = {:?}", decoded(nodes, topic))));
    for subject in json(nodes, "schema list --deleted")["subjects"].as_array().expect("a list") {
        let name = subject["subject"].as_str().expect("a name");
        let shown = json(nodes, &format!("schema show {name}"));
        for key in ["id", "guid", "format", "text", "versions", "references", "referenced_by", "registered_ms"] {
            lines.insert(format!("subject {name} {key} = {}", shown.get(key).expect(key)));
        }
        lines.insert(format!(
            "subject {name} sets {}",
            json(nodes, &format!("schema config list --subject {name}"))["own"]
        ));
    }
    for id in 1..=9 {
        let shown = nodes.cli(&["schema", "show", "--id", &id.to_string(), "--raw"]);
        lines.insert(format!("schema {id} = {:?}", shown.ok().then(|| shown.stdout())));
    }
    lines
}

/// Checks that validation, references, settings and ids still hold, and that the link copies a new schema.
pub fn check_writes(nodes: &FixedNodes) {
    let assert_refused = |command: &str, input: &str, reason: &str| {
        let refused = nodes.cli_with_input(command, input);
        assert!(!refused.ok() && refused.stderr().contains(reason), "{command}: {}", refused.stderr());
    };
    let newest = register(nodes, "late --format avro", r#""bytes""#);
    assert!(newest > 100_000, "the recovery has skipped ids");
    assert_eq!(register(nodes, "new --format avro", r#""double""#), newest + 1);
    for (id, (arguments, schema)) in (1..=4).zip(SCHEMAS) {
        assert_eq!(register(nodes, arguments, schema), id, "a known schema keeps its id");
    }
    for topic in TOPICS {
        assert_refused(&format!("produce {topic}"), "plain text", "INVALID_RECORD");
        produce(nodes, topic);
        assert_eq!(Vec::from_iter(decoded(nodes, topic).lines()), [ORDER; 2]);
    }
    assert_refused("schema register count - --format avro", r#""double""#, "compatible");
    assert_refused("schema delete item.avsc", "", "refer");
    wait_copied(nodes, "new");
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn an_import_beside_the_last_release_stores_only_what_that_can_read() {
    if !have(LAST_RELEASE, &["--version"]) {
        return;
    }
    let folder = tempfile::tempdir().expect("a folder");
    let mut nodes = FixedNodes::in_network(91, LAST_RELEASE.as_ref(), folder.path(), Format::Four);
    nodes.start_all();
    let edition = |kind: &str| format!(r#"edition = "2023"; package p; message A {{ {kind} next = 1; }}"#);
    let copy = serde_json::json!({
        "subject": "edition", "version": 1, "id": 3, "schemaType": "PROTOBUF", "schema": edition("A"),
    });
    cli(&nodes, &format!("schema import {}", foreign::serve(vec![copy])));
    nodes.binary = HIGHWATER.into();
    let upgrade = |nodes: &mut FixedNodes, node| {
        nodes.stop(node);
        nodes.start(node);
        nodes.wait_whole();
    };
    let text = |bytes| format!(r#"{{"type":"fixed","name":"F","size":1,"doc":"{}"}}"#, "x".repeat(bytes));
    let versions = [(1, 2_000_000), (2, 5_000_000)].map(
        |(id, bytes)| serde_json::json!({ "subject": format!("s{id}"), "version": 1, "id": id, "schema": text(bytes) }),
    );
    let url = foreign::serve(versions.into());
    let wait_served = |nodes: &FixedNodes, id, bytes| {
        wait_for("node 2 serves the schema", DEADLINE, || {
            let (_, body) = metrics::get_at(&nodes.registry(2), &format!("/schemas/ids/{id}/schema"))?;
            (body == text(bytes)).then_some(())
        });
    };

    upgrade(&mut nodes, 1);
    let imported = nodes.cli(&["schema", "import", &url]);
    let told = imported.stderr();
    assert!(!imported.ok() && told.contains("version 1 of 's2'") && told.contains("finalize"), "{told}");
    wait_served(&nodes, 1, 2_000_000);
    let referring = String::from_iter((0..9).map(|number| {
        register(&nodes, &format!("part{number} --format avro"), &text(1_000_000).replace('F', &format!("F{number}")));
        format!(" -r F{number}=part{number}")
    }));
    let refer = |nodes: &FixedNodes| {
        nodes.cli_with_input(&format!("schema register whole - --format avro{referring}"), r#"["F0"]"#)
    };
    let told = refer(&nodes).stderr();
    assert!(told.contains("Its references have") && told.contains("finalize"), "{told}");

    (2..=3).for_each(|node| upgrade(&mut nodes, node));
    cli(&nodes, "cluster upgrade finalize");
    assert!(cli(&nodes, &format!("schema import {url}")).stdout().contains("copied 1 version"));
    wait_served(&nodes, 2, 5_000_000);
    refer(&nodes).assert_ok("a schema with 9 MB of references");
    assert_eq!(register(&nodes, "edition --format protobuf", &edition(".p.A")), 3, "the spelling of a descriptor");
}
