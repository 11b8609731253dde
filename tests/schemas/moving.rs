//! Moves a registry with its ids: by `schema import` and `export`, and by a link.

use super::shell::Shell;
use crate::support::{Cluster, have, ports};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Gives the other cluster versions with references, deletions, contexts and settings, and records.
const SOURCE: [(&str, &str); 4] = [
    (
        "other post orders-value order.avsc; other post orders-value noted.avsc; other post :.eu:a long.avsc",
        r#""id":1"#,
    ),
    (
        "other highwater schema register money money.proto; other highwater schema register bill bill.proto -r money.proto=money",
        "id 4",
    ),
    (
        r#"other highwater topic create orders --partitions 1; echo '{"id": 1, "customer": {"age": 2}}' | other highwater produce orders -s orders-value"#,
        "1 record",
    ),
    (
        "other highwater schema delete orders-value --version 2; other highwater schema config set -s bill compatibility=FULL",
        "FULL",
    ),
];
const IS_COPIED: [(&str, &str); 4] = [
    ("~rest GET '/subjects/orders-value/versions?deleted=true'; rest GET /subjects/orders-value/versions", "[1,2][1]"),
    ("~highwater schema show bill", "compatibility FULL mode READ"),
    ("rest GET /contexts/.eu/schemas/ids/1/schema", "long"),
    ("rest GET /schemas/ids/4 > here; other rest GET /schemas/ids/4 | cmp - here", ""),
];

fn pair(name: &str) -> (Cluster, Cluster, Shell) {
    let (here, other) = (Cluster::start(name, 1, &[]), Cluster::start(&format!("{name}-source"), 1, &[]));
    let shell = Shell::new(&here, Some(&other));
    (here, other, shell)
}

#[test]
fn an_import_keeps_all_ids_and_an_export_brings_new_schemas_back() {
    if !have("curl", &["--version"]) {
        return;
    }
    let (_here, _other, shell) = pair("schemas-import");
    shell.play(&SOURCE);
    shell.write("login.properties", "basic.auth.user.info=a:secret\r\n");
    shell.play(&[
        ("!highwater schema import http://$HIGHWATER_ADMIN", "it may be no schema registry"),
        ("!highwater schema import $OTHER_URL --credentials login.properties", "must name their registry"),
        ("!highwater schema export $OTHER_URL --credentials missing", "cannot read missing"),
        ("highwater schema import $OTHER_URL --dry-run; rest GET /subjects", "would copy 5 versions"),
        ("rest GET /subjects?subjectPrefix=:*:", "[]"),
        ("highwater schema import $OTHER_URL", "the source still takes new schemas"),
    ]);
    shell.play(&IS_COPIED);
    shell.play(&[
        (
            "highwater schema config set -s bill compatibility=NONE; highwater schema import $OTHER_URL",
            "'bill' keeps its own config",
        ),
        ("highwater schema import $OTHER_URL -o json", r#""copied": 0"#),
        (
            "rest DELETE /subjects/bill; highwater schema import $OTHER_URL",
            "'bill' is in use at the source, but deleted here",
        ),
        ("rest DELETE /subjects/bill?permanent=true; highwater schema import $OTHER_URL", "copied 1 version"),
        ("highwater schema register clicks-value click.json", "with id 100005"),
        ("highwater schema export $OTHER_URL --dry-run", "would copy 1 version"),
        ("highwater schema export $OTHER_URL; other rest GET /schemas/ids/100005", "Click"),
        ("other rest GET /mode/clicks-value?defaultToGlobal=true", "READWRITE"),
        ("post here string.avsc; other post there broken.avsc; other post later long.avsc", r#""id":100007"#),
        ("!highwater schema import $OTHER_URL", "the id 100006 names another schema here"),
        ("!rest GET /schemas/ids/100007", "40403"),
        ("!highwater schema export $OTHER_URL", "other schemas under the ids or versions of here:1"),
        ("highwater schema import $OTHER_URL --context old", "/contexts/.old"),
        ("rest GET /contexts/.old/schemas/ids/100006/subjects", ":.old:there"),
    ]);
}

#[test]
fn a_link_follows_a_registry_until_its_topics_are_promoted() {
    if !have("curl", &["--version"]) {
        return;
    }
    let (_here, _other, shell) = pair("schemas-link");
    shell.play(&SOURCE);
    shell.play(&[
        ("!highwater mirror check old --source $OTHER_KAFKA --topics orders --schemas missing", "Correct --schemas"),
        ("other highwater topic config set orders highwater.value.schema.validation=id", ""),
        ("highwater mirror create old --source $OTHER_KAFKA --topics orders --schemas $OTHER_URL", ""),
        ("highwater topic config list orders", "highwater.value.schema.validation topic no id"),
    ]);
    shell.play(&IS_COPIED);
    shell.play(&[
        ("highwater mirror status old", "schemas from http://"),
        ("~highwater consume orders -b -e --decode", r#"{"id":1,"note":null,"customer":{"age":2}}"#),
        ("!post new string.avsc", "42205"),
        ("post orders-value order.avsc", r#""id":1"#),
        ("~highwater mirror verify old", "5 schema versions"),
        ("highwater mirror pause old; other post last string.avsc; highwater mirror resume old; highwater mirror promote old", ""),
        ("rest GET /schemas/ids/5/schema", "string"),
        // The source may have given out further ids.
        ("post new broken.avsc", r#""id":100006"#),
        // Both add a third version, and an import keeps the records of the other one readable.
        ("sed s/note/here/ noted.avsc > here.avsc; sed s/note/there/ noted.avsc > there.avsc; post orders-value here.avsc", r#""version":3"#),
        ("!other post orders-value there.avsc; highwater mirror verify old --wait 1s", "has 1 version that this cluster lacks"),
        ("!other post shared string.avsc; highwater mirror verify old --wait 1s", "has 2 versions that this cluster lacks"),
        ("highwater schema import $OTHER_URL", "kept as the deleted version 4"),
        ("rest GET /schemas/ids/6/schema; highwater schema import $OTHER_URL", "copied 0 versions"),
        ("!other highwater mirror reverse back --source $HIGHWATER_BOOTSTRAP --topics orders --schemas $URL", "delete it here permanently"),
        ("other rest DELETE /subjects/orders-value/versions/3; other rest DELETE '/subjects/orders-value/versions/3?permanent=true'", ""),
        ("other highwater mirror reverse back --source $HIGHWATER_BOOTSTRAP --topics orders --schemas $URL", ""),
        ("~other rest GET /schemas/ids/100007/schema; other rest GET /schemas/ids/6/schema", "there"),
    ]);
}

#[test]
fn a_link_replays_the_topic_of_a_registry_and_a_failover_opens_this_one() {
    if !have("curl", &["--version"]) {
        return;
    }
    let (_here, other, shell) = pair("schemas-topic");
    let spaced = r#"{ "type" : "string" }"#;
    let schema = |subject: &str, version: i32, id: i32, text: &str| {
        let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1 });
        (key, json!({ "subject": subject, "version": version, "id": id, "schema": text, "deleted": false }))
    };
    let records = [
        (json!({ "keytype": "NOOP", "magic": 0 }), Value::Null),
        schema("a", 1, 10, spaced),
        schema("b", 1, 11, spaced),
        schema("broken", 1, 12, "{no schema"),
        schema("gone", 1, 13, r#""int""#),
        (json!({ "keytype": "SCHEMA", "subject": "a", "version": 1, "seq": 1 }), schema("a", 1, 10, r#""bytes""#).1),
        schema("hidden", 1, 14, r#""long""#),
        (json!({ "keytype": "CONFIG", "subject": "gone" }), json!({ "compatibilityLevel": "NONE" })),
        (json!({ "magic": 0, "version": 1, "subject": "gone", "keytype": "SCHEMA" }), Value::Null),
        (json!({ "keytype": "DELETE_SUBJECT", "subject": "hidden" }), json!({ "subject": "hidden", "version": 1 })),
        (json!({ "keytype": "CONFIG", "subject": null }), json!({ "compatibilityLevel": "FULL" })),
    ];
    let lines = records.map(|(key, value)| {
        json!({ "key": key.to_string(), "value": (!value.is_null()).then(|| value.to_string()) }).to_string()
    });
    shell.write("records", lines.join("\n"));
    ["_schemas", "orders"].iter().for_each(|topic| other.create_topic(topic, 1, 1, &[]));
    shell.play(&[
        ("other highwater produce _schemas --json < records", "11 records"),
        ("highwater mirror create old --source $OTHER_KAFKA --topics orders --schemas _schemas", ""),
        ("~rest GET /subjects; rest GET /config", r#"["a","b","broken"]{"compatibilityLevel":"FULL"}"#),
        (
            "rest GET /schemas/ids/10/schema; rest GET /schemas/ids/12/schema; rest GET /schemas/ids/14/schema",
            r#"{ "type" : "string" }{no schema"long""#,
        ),
        ("post a string.avsc; post b string.avsc", r#""id":11"#),
        ("!rest GET /config/gone", "40408"),
        ("~highwater mirror status old", "mirroring"),
    ]);
    other.kill(1);
    shell.play(&[("highwater mirror failover old --yes", ""), ("post new order.avsc", r#""id":100015"#)]);
}

#[test]
fn a_copy_begins_its_ids_above_those_that_a_promoted_source_will_give_out() {
    if !have("curl", &["--version"]) {
        return;
    }
    let (_here, _other, shell) = pair("schemas-distance");
    shell.play(&[
        ("other post a long.avsc; highwater schema import $OTHER_URL; other highwater schema import $URL", ""),
        ("post b string.avsc; other post c order.avsc", r#""id":200002"#),
    ]);
}

#[test]
fn a_link_keeps_a_schema_whose_version_number_the_source_uses_again() {
    if !have("curl", &["--version"]) {
        return;
    }
    let (_here, _other, shell) = pair("schemas-reused");
    let remove = "remove() { other rest DELETE /subjects/$1; other rest DELETE /subjects/$1?permanent=true; }";
    shell.write("env", remove);
    shell.play(&[
        ("other post a long.avsc; other highwater topic create orders --partitions 1", ""),
        ("highwater mirror create old --source $OTHER_KAFKA --topics orders --schemas $OTHER_URL", ""),
        ("remove a; other post a string.avsc", r#""id":2"#),
        ("~rest GET /subjects/a/versions/1/schema", "string"),
        ("rest GET /schemas/ids/1/schema; rest GET /subjects/a/versions", r#""long"[1]"#),
        (r#"other rest PUT /config/a '{"compatibility": "NONE"}'; other post a order.avsc"#, r#""version":2"#),
        ("~rest GET /subjects/a/versions/2/schema", "Order"),
        ("rest GET /schemas/ids/1/schema; rest GET /subjects/a/versions", r#""long"[1,2]"#),
        ("other post b long.avsc; other post c long.avsc", ""),
        ("~highwater mirror verify old", "4 schema versions"),
        // One old subject does not prove that the source is the same.
        ("highwater mirror pause old; remove b; remove c; highwater mirror resume old", ""),
        ("~highwater mirror status old", "problem: schemas: cannot copy the source's schemas"),
        ("highwater mirror status old", "has problems; its topics:"),
        ("rest GET /subjects", r#"["a","b","c"]"#),
        ("highwater mirror create old --source $OTHER_KAFKA --topics orders --replace", ""),
        ("rest DELETE /subjects/b; rest DELETE /subjects/c", ""),
        ("highwater mirror create old --source $OTHER_KAFKA --topics orders --replace --schemas $OTHER_URL", ""),
        ("~highwater mirror verify old", "2 schema versions"),
    ]);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_link_names_the_version_that_a_drill_has_left() {
    if !have("curl", &["--version"]) {
        return;
    }
    let (_here, _other, shell) = pair("schemas-drill");
    shell.write("env", r#"relink() { highwater mirror create old --source $OTHER_KAFKA --topics t --replace "$@"; }"#);
    shell.play(&[
        ("other post a long.avsc; other highwater topic create t --partitions 1", ""),
        (r#"other rest PUT /config/a '{"compatibility": "NONE"}'; relink --schemas $OTHER_URL"#, ""),
        ("highwater mirror failover old --yes; post a string.avsc", r#""version":2"#),
        ("highwater mirror delete old; highwater topic delete t --yes", ""),
        ("relink --schemas $OTHER_URL", "version 2 of 'a' is this cluster's own"),
        ("~highwater mirror status old", "--permanent"),
        ("~!highwater mirror verify old --wait 1s", "--permanent"),
        ("other post a order.avsc", r#""id":2"#),
        ("~!highwater mirror promote old --timeout 1s", "--permanent"),
        ("relink; highwater schema delete a --version 2; highwater schema delete a --version 2 --permanent --yes", ""),
        ("relink --schemas $OTHER_URL", ""),
        ("~highwater mirror verify old", "2 schema versions"),
    ]);
}

/// Serves two versions with sorted keys and short numbers, of which the first is deleted. As in Karapace,
/// `deleted=true` hides that one, and each subject seems to have a mode. Once `is_wiped` is set, it has other schemas.
fn serve_odd_registry(listener: TcpListener, is_wiped: Arc<AtomicBool>) {
    let version = |number: i32, text: &str| json!({ "subject": "a", "version": number, "id": number, "schemaType": "JSON", "schema": text });
    for mut stream in listener.incoming().map_while(Result::ok) {
        let head =
            Vec::from_iter(BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
        let path = head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
        let live =
            version(2, if is_wiped.load(Ordering::Relaxed) { "false" } else { r#"{"minimum":0.1,"type":"number"}"# });
        let body = match path.split("&offset").next().unwrap_or_default() {
            "/subjects?deleted=true" => json!(["a"]),
            "/schemas?deleted=true" => json!([live]),
            "/schemas?deleted=false" => json!([version(1, "true"), live]),
            "/mode/a" => json!({ "mode": "READWRITE" }),
            _ => Value::Null,
        };
        let (status, body) = (if body.is_null() { 404 } else { 200 }, body.to_string());
        let _ =
            write!(stream, "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    }
}

#[test]
fn a_link_copies_a_registry_with_the_habits_of_karapace_and_stops_at_a_wiped_one() {
    if !have("curl", &["--version"]) {
        return;
    }
    let ((_here, other, shell), (listener, port), is_wiped) =
        (pair("schemas-odd"), ports::listen(), Arc::new(AtomicBool::new(false)));
    let flag = is_wiped.clone();
    std::thread::spawn(|| serve_odd_registry(listener, flag));
    other.create_topic("orders", 1, 1, &[]);
    shell.write("unsorted.json", r#"{"type":"number","minimum":0.10}"#);
    shell.play(&[
        (
            &format!(
                "highwater mirror create old --source $OTHER_KAFKA --topics orders --schemas http://127.0.0.1:{port}"
            ),
            "",
        ),
        ("rest GET /schemas/ids/1/schema; rest GET /subjects/a/versions", "true[2]"),
        ("highwater schema register a unsorted.json --format json", "already, as version 2"),
        ("!rest GET /mode/a", "40409"),
    ]);
    is_wiped.store(true, Ordering::Relaxed);
    shell.play(&[
        ("~highwater mirror status old", "it may be another registry"),
        ("rest GET /subjects/a/versions", "[2]"),
    ]);
}
