//! Schemas that another registry has taken, although Highwater would refuse them as new ones.

use super::api::{Api, avro};
use super::shell::{ORDER, Shell};
use crate::support::{Cluster, have, ports};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};

/// Serves these versions, and returns the URL.
pub fn serve(versions: Vec<Value>) -> String {
    let (listener, port) = ports::listen();
    let subjects = json!(Vec::from_iter(versions.iter().map(|version| &version["subject"]))).to_string();
    let versions = json!(versions).to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let (status, body) = match head.first().and_then(|line| line.split([' ', '?']).nth(1)) {
                Some("/subjects" | "/schemas") if !head[0].contains("offset=0") => (200, "[]"),
                Some("/subjects") => (200, &*subjects),
                Some("/schemas") => (200, &*versions),
                _ => (404, ""),
            };
            let head = format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
            let _gone = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(body.as_bytes()));
        }
    });
    format!("http://127.0.0.1:{port}")
}

fn with(mut base: Value, more: Value) -> Value {
    base.as_object_mut().expect("an object").extend(more.as_object().cloned().expect("an object"));
    base
}

fn version(subject: &str, version: i32, id: i32, body: &Value) -> Value {
    with(body.clone(), json!({ "subject": subject, "version": version, "id": id, "deleted": false }))
}

fn record(name: &str, fields: &[Value]) -> Value {
    avro(&json!({ "type": "record", "name": name, "fields": fields }).to_string())
}

fn field(name: &str, kind: &str, default: Value) -> Value {
    json!({ "name": name, "type": kind, "default": default })
}

/// Avro's Java library reads this, but it has more levels than Highwater allows.
fn deep(innermost: &str) -> String {
    format!(r#"{}"{innermost}"{}"#, r#"{"type":"array","items":"#.repeat(250), "}".repeat(250))
}

/// Returns a record whose documentation compresses only to half its size.
fn noisy(bytes: u64, fields: &[Value]) -> Value {
    let mix = |number: u64| (number ^ (number >> 31)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let doc = String::from_iter((0..bytes / 16).map(|number| format!("{:016x}", mix(mix(mix(number))))));
    avro(&format!(r#"{{"type":"record","name":"Large","doc":"{doc}","fields":{}}}"#, json!(fields)))
}

fn import(api: &Api, versions: Vec<Value>) {
    Shell::new(&api.cluster, None).play(&[(&format!("highwater schema import {}", serve(versions)), "copied")]);
}

#[test]
fn the_producers_of_a_schema_that_cannot_be_parsed_get_its_id() {
    let api = Api::start("schemas-unparsed", 1, &[]);
    let protobuf = |text: String| json!({ "schemaType": "PROTOBUF", "schema": text });
    let nested = format!("{}{}", "message M {\n".repeat(40), "}\n".repeat(40));
    let odd = r#"{"type":"enum","name":"E","symbols":["A"],"default":"B","x":0.10}"#;
    let refers = |subject: &str, text: &str| json!({ "schema": text, "references": [{ "name": "E", "subject": subject, "version": 1 }] });
    let (stored, user) = (avro(&deep("int")), refers("odd", r#"["null","E"]"#));
    let bodies = [
        ("deep", stored.clone()),
        ("nested", protobuf(nested.clone())),
        ("odd", avro(odd)),
        ("user", user.clone()),
        ("dangling", refers("gone", r#"["int","E"]"#)),
    ];
    let mut versions =
        Vec::from_iter(bodies.iter().zip(1..).map(|((subject, body), id)| version(subject, 1, id, body)));
    versions.extend([version("mixed", 1, 3, &avro(odd)), version("mixed", 2, 6, &avro(r#""int""#))]);
    import(&api, versions);

    let respelled = [
        ("deep", avro(&deep("int").replace(':', " :\n ")), 1),
        (
            "deep",
            avro(&format!(r#"{}{{"type":"int"}}{}"#, r#"{"items":"#.repeat(250), r#","type":"array"}"#.repeat(250))),
            1,
        ),
        ("nested", protobuf(nested.replace('\n', " // a note\r\n\t")), 2),
        ("odd", avro(r#"{"x": 0.1, "default": "B", "name": "E", "symbols": ["A"], "type": "enum"}"#), 3),
        ("mixed", avro(odd), 3),
    ];
    for (subject, body, id) in
        bodies.into_iter().zip(1..).map(|((subject, body), id)| (subject, body, id)).chain(respelled)
    {
        for route in ["", "?normalize=true&format=serialized", "/versions", "/versions?normalize=true"] {
            api.gives(&format!("POST /subjects/{subject}{route}"), body.clone(), json!({ "id": id, "version": 1 }));
        }
        api.gives(
            &format!("POST /compatibility/subjects/{subject}/versions/1"),
            body,
            json!({ "is_compatible": true }),
        );
    }
    api.registers("another-topic", stored, 1);
    api.shows("/schemas/ids/4?format=resolved", user);
    assert_eq!(api.send("GET /schemas?format=serialized", &Value::Null).1.as_array().map(Vec::len), Some(8));

    // A new text that cannot be checked needs consent, and even then a broken one is refused.
    let unchecked = || json!({ "validateNewSchemas": false });
    api.refuses("POST /subjects/deep", avro(&deep("long")), 42_201);
    assert!(api.refuses("POST /subjects/deep/versions", avro(&deep("long")), 42_201).contains("validateNewSchemas"));
    let next_user = refers("odd", r#"["null","E","int"]"#);
    assert!(api.refuses("POST /subjects/user/versions", next_user, 42_201).contains("version 1 of 'odd'"));
    for subject in ["deep", "fresh"] {
        api.gives(&format!("PUT /config/{subject}"), unchecked(), json!({}));
    }
    api.refuses("POST /subjects/fresh/versions", avro(&deep("long")), 42_201);
    api.refuses("POST /subjects/deep/versions", avro(&deep("long")[1..]), 42_201);
    api.gives("POST /subjects/deep/versions", avro(&deep("long")), json!({ "version": 2 }));

    api.gives("POST /subjects/mixed/versions", avro(r#""long""#), json!({ "version": 3 }));
    api.gives("PUT /config/mixed", json!({ "compatibility": "BACKWARD_TRANSITIVE" }), json!({}));
    assert!(api.refuses("POST /subjects/mixed/versions", avro(r#""double""#), 409).contains("validateNewSchemas"));
    api.gives("PUT /config/mixed", unchecked(), json!({}));
    api.refuses("POST /subjects/mixed/versions", avro(r#""string""#), 409);
    api.gives("POST /subjects/mixed/versions", avro(r#""double""#), json!({ "version": 4 }));

    api.gives("PUT /mode/by-rest", json!({ "mode": "IMPORT" }), json!({}));
    api.refuses("POST /subjects/by-rest/versions", json!({ "schema": "{typo", "id": 77 }), 42_201);
    api.registers("by-rest", json!({ "schema": deep("bytes"), "id": 77 }), 77);
    api.shows("/schemas/ids/77", avro(&deep("bytes")));

    let shell = Shell::new(&api.cluster, None);
    shell.write("odd.avsc", odd.replace(',', ",\n  "));
    shell.play(&[
        ("highwater schema check odd odd.avsc; highwater schema register odd odd.avsc", "as version 1 with id 3"),
        ("highwater export > all.yaml; highwater apply -f all.yaml --diff", ""),
    ]);
}

#[test]
fn a_subject_keeps_the_liberties_of_its_copied_versions_but_takes_no_fresh_typo() {
    let api = Api::start("schemas-lapses", 1, &[]);
    let (id, column) = (field("id", "int", json!(0)), field("added", "string", json!("")));
    let (table, nulled) = ("db-server1.inventory.orders.Value", field("note", "string", Value::Null));
    let dashed = field("first-name", "string", json!(""));
    import(
        &api,
        vec![
            version("orders", 1, 1, &record(table, std::slice::from_ref(&id))),
            version("nulled", 1, 2, &record("R", std::slice::from_ref(&nulled))),
            version("dashed", 1, 3, &record("R", std::slice::from_ref(&dashed))),
        ],
    );
    for (subject, body, number) in [
        ("orders", record(table, &[id.clone(), column.clone()]), 2),
        ("new-table", record("db-server1.inventory.order-items.Value", &[]), 1),
        ("nulled", record("R", &[nulled.clone(), field("count", "int", Value::Null)]), 2),
        ("dashed", record("R", &[dashed.clone(), column]), 2),
        ("new-topic", record("R", std::slice::from_ref(&nulled)), 1),
    ] {
        api.gives(&format!("POST /subjects/{subject}/versions"), body, json!({ "version": number }));
    }
    for (subject, body, words) in [
        ("orders", record(table, &[id.clone(), dashed.clone()]), "'first-name' is no valid name"),
        ("orders", record(table, &[id, nulled.clone()]), "the default null"),
        ("nulled", record("R", &[nulled, field("count", "int", json!("one"))]), r#"the default "one""#),
        ("dashed", record("R", &[dashed, field("last-name", "string", json!(""))]), "'last-name'"),
        ("fresh", record("db-server2.Value", &[]), "'db-server2'"),
    ] {
        assert!(api.refuses(&format!("POST /subjects/{subject}/versions"), body, 42_201).contains(words), "{words}");
    }
    api.refuses("POST /subjects/orders/versions", record(table, &[field("id", "string", json!(""))]), 409);
}

#[test]
fn a_copied_schema_in_any_spelling_keeps_its_id_for_another_topic() {
    let api = Api::start("schemas-spellings", 1, &[]);
    let copied = avro(r#"{"fields": [{"name": "id", "type": "int"}], "name": "R", "type": "record"}"#);
    import(&api, vec![version("orders", 1, 4, &copied)]);
    api.registers("returns", copied.clone(), 4);
    api.registers("refunds", avro(r#"{"type":"record","name":"R","fields":[{"name":"id","type":"int"}]}"#), 4);
    api.gives("POST /subjects/returns/versions", copied.clone(), json!({ "id": 4, "version": 1 }));
    api.gives("POST /subjects/refunds", copied, json!({ "id": 4, "version": 1 }));
}

#[test]
fn a_large_schema_is_copied_and_evolves_on_every_node() {
    let (api, large) = (Api::start("schemas-large", 3, &[]), noisy(2_200_000, &[]));
    let user =
        json!({ "schema": r#"["Large"]"#, "references": [{ "name": "Large", "subject": "large", "version": 1 }] });
    let url = serve(vec![version("large", 1, 7, &large), version("user", 1, 6, &user)]);
    Shell::new(&api.cluster, None).play(&[
        (&format!("highwater schema import {url} --dry-run 2>&1 | grep -c 'cannot read' || :"), "0"),
        (&format!("highwater schema import {url}"), "copied 2 versions"),
    ]);
    let next = noisy(2_200_000, &[field("a", "int", json!(0))]);
    api.registers("large", large.clone(), 7);
    assert!(api.refuses("POST /subjects/fresh/versions", next.clone(), 42_209).contains("new.max.bytes"));
    let next = api.registers("large", next, 100_008);
    api.registers("noisy", noisy(900_000, &[]), 100_009);
    api.cluster.kill(1);
    api.cluster.start_node(1);
    for (id, body) in [(7, large), (100_008, next)].iter().cycle().take(6) {
        let is_served =
            || (api.send(&format!("GET /schemas/ids/{id}"), &Value::Null).1["schema"] == body["schema"]).then_some(());
        crate::support::wait_for("the node serves the schema", std::time::Duration::from_secs(60), is_served);
    }
}

#[test]
fn a_version_that_cannot_be_stored_holds_up_no_other_and_is_named() {
    if !have("curl", &["--version"]) {
        return;
    }
    let refers = |subject: &str, text: &str| json!({ "schema": text, "references": [{ "name": "R", "subject": subject, "version": 1 }] });
    let url = serve(vec![
        version(
            "huge",
            1,
            9,
            &avro(&format!(r#"{{"type":"fixed","name":"R","size":1,"doc":"{}"}}"#, "x".repeat(8 << 20))),
        ),
        version("user", 1, 2, &refers("huge", r#"["R"]"#)),
        version("indirect", 1, 3, &refers("user", r#""R""#)),
        version("thrift", 1, 4, &json!({ "schemaType": "THRIFT", "schema": "struct A {}" })),
        version("tab\there", 1, 5, &avro(r#""bytes""#)),
        version("far", 1, i32::MAX, &avro(r#""float""#)),
        version("orders-value", 1, 1, &avro(ORDER)),
    ]);
    let (here, other) = (Cluster::start("schemas-skip", 1, &[]), Cluster::start("schemas-skip-other", 1, &[]));
    let shell = Shell::new(&here, Some(&other));
    here.create_topic("orders", 1, 1, &[]);
    shell.write("env", format!("SOURCE={url}"));
    let named = "version 1 of 'huge' with the id 9, which is needed by version 1 of 'indirect', version 1 of 'user'";
    shell.play(&[
        ("!highwater schema import $SOURCE > out 2>&1", ""),
        ("cat out", named),
        ("cat out", "4 of the source's versions and settings left out"),
        ("rest GET /subjects; post orders-value order.avsc", r#"["indirect","orders-value","user"]{"version":1,"id":1,"#),
        ("post new long.avsc", r#""id":100010"#),
        (r#"!rest PUT /mode/x '{"mode": "IMPORT"}'; post x string.avsc '"id": 9'"#, "the id 9 names another schema"),
        ("KAFKA=$HIGHWATER_BOOTSTRAP; other highwater mirror create old --source $KAFKA --topics orders --schemas $SOURCE", named),
        ("~other rest GET /subjects", r#"["indirect","orders-value","user"]"#),
        ("~other highwater mirror status old", "problem: schemas: cannot copy version 1 of 'huge'"),
        ("~!other highwater mirror verify old --wait 1s", "cannot copy version 1 of 'thrift' with the id 4"),
        ("~!other highwater mirror promote old --timeout 1s", "To promote without it"),
    ]);
}

#[test]
fn indentation_and_comments_do_not_count_on_any_way_in() {
    // The audit log reads each request before its service does.
    let api = Api::start("schemas-indented", 1, &["highwater.admin.audit.file=audit.log"]);
    let (shell, gap) = (Shell::new(&api.cluster, None), " ".repeat(1 << 20));
    let indented = |name: &str| ORDER.replace("Order", name).replace('{', &format!("{gap}{{"));
    let comments = "// a comment; {with} <signs>\n".repeat(150_000);
    api.registers("a", avro(&indented("A")), 1);
    api.registers("b", json!({ "schemaType": "PROTOBUF", "schema": format!("{comments}message B {{}}") }), 2);
    api.registers("c", json!({ "schemaType": "JSON", "schema": format!("{{{gap}{gap}}}") }), 3);
    shell.write("d.avsc", indented("D"));
    shell.write("e.avsc", indented("E"));
    shell.write("e.yaml", "schemas: [{subject: e, file: e.avsc}]");
    shell.play(&[
        ("highwater schema register d d.avsc", "id 4"),
        ("highwater apply -f e.yaml; highwater schema register e e.avsc", "as version 1 with id 5"),
    ]);
    import(&api, vec![version("f", 1, 50, &avro(&indented("F")))]);
}

#[test]
fn values_pass_the_command_line_without_loss() {
    let cluster = Cluster::start("schemas-exact", 1, &[]);
    let shell = Shell::new(&cluster, None);
    shell.write("number.avsc", r#"["null","double","long"]"#);
    shell.write("values", "9007199254740993\nnull\n0.1\n\"NaN(0xfff8000000000000)\"\n");
    ["a", "b"].iter().for_each(|topic| cluster.create_topic(topic, 1, 1, &[]));
    let copy = "highwater consume a -b -e --decode -o json | highwater produce b --json -s n";
    shell.play(&[
        ("highwater schema register n number.avsc; highwater produce a -s n < values", "4 records"),
        ("highwater consume a -b -e --decode", r#"{"long":9007199254740993} null {"double":0.1}"#),
        (copy, "4 records"),
        ("highwater consume a -b -e -o json > a; highwater consume b -b -e -o json | cmp - a", ""),
        (r#"!echo '{"value": {"double": 9007199254740993}}' | highwater produce a --json -s n"#, "cannot hold"),
        (r#"!echo '{"value": {"long": 1, "long": 2}}' | highwater produce a --json -s n"#, "'long' twice"),
    ]);
}
