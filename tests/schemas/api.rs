//! The REST API. Each request goes to another node than the one before it.

use super::shell::ORDER;
use crate::support::{Cluster, wait_for};
use serde_json::{Value, json};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

pub(super) struct Api {
    pub cluster: Cluster,
    calls: Cell<u16>,
}

pub(super) fn call(cluster: &Cluster, node: u16, request: &str, body: &[u8]) -> (u16, Value) {
    let mut stream = TcpStream::connect(("127.0.0.1", cluster.kafka_port(node) + 4)).expect("the port is open");
    let head = format!(
        "{request} HTTP/1.1\r\nHost: node\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat()).expect("the node reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    let (head, body) = response.split_once("\r\n\r\n").expect("a head");
    (head[9..12].parse().expect("a status"), serde_json::from_str(body).unwrap_or_else(|_| body.into()))
}

/// Tells whether a value has all fields of the expected one.
fn has(value: &Value, expected: &Value) -> bool {
    match (value, expected) {
        (Value::Object(_), Value::Object(fields)) => fields.iter().all(|(name, field)| has(&value[name], field)),
        (Value::Array(items), Value::Array(wanted)) => {
            items.len() == wanted.len() && items.iter().zip(wanted).all(|(item, one)| has(item, one))
        }
        _ => value == expected,
    }
}

impl Api {
    pub(super) fn start(name: &str, nodes: u16, sets: &[&str]) -> Api {
        Api { cluster: Cluster::start(name, nodes, sets), calls: Cell::new(0) }
    }

    pub(super) fn send(&self, request: &str, body: &Value) -> (u16, Value) {
        let node = self.calls.replace(self.calls.get() + 1) % self.cluster.nodes + 1;
        call(&self.cluster, node, request, if body.is_null() { String::new() } else { body.to_string() }.as_bytes())
    }

    #[track_caller]
    pub(super) fn gives(&self, request: &str, body: Value, expected: Value) -> Value {
        let (status, response) = self.send(request, &body);
        assert!(status == 200 && has(&response, &expected), "{request}: {status} {response}");
        response
    }

    #[track_caller]
    pub(super) fn shows(&self, path: &str, expected: Value) -> Value {
        self.gives(&format!("GET {path}"), Value::Null, expected)
    }

    #[track_caller]
    pub(super) fn registers(&self, subject: &str, body: Value, id: i32) -> Value {
        self.gives(&format!("POST /subjects/{subject}/versions"), body, json!({ "id": id }))
    }

    /// Returns the message.
    #[track_caller]
    pub(super) fn refuses(&self, request: &str, body: Value, code: u64) -> String {
        let (status, response) = self.send(request, &body);
        let is_error = response["error_code"] == code && response.as_object().is_some_and(|fields| fields.len() == 2);
        assert!(is_error && code.to_string().starts_with(&status.to_string()), "{request}: {status} {response}");
        response["message"].as_str().expect("a message").into()
    }
}

pub(super) fn avro(text: &str) -> Value {
    json!({ "schema": text })
}

fn documented(doc: impl std::fmt::Display) -> Value {
    avro(&format!(r#"{{"type":"record","name":"R","doc":"{doc}","fields":[]}}"#))
}

#[test]
fn versions_are_registered_compared_and_deleted_through_any_node() {
    let (api, none) = (Api::start("schemas-api", 3, &[]), || Value::Null);
    let noted = ORDER.replace(r#""long"},"#, r#""long"},{"name":"note","type":"string","default":""},"#);
    api.shows("/config", json!({ "compatibilityLevel": "BACKWARD" }));
    api.gives("POST /compatibility/subjects/a/versions/latest", avro(ORDER), json!({ "is_compatible": true }));
    let first = api.registers("a", json!({ "schema": ORDER.replace(',', " ,\r\n"), "unknown": 1 }), 1);
    api.shows("/schemas/ids/1?unknown=1&subject=a", json!({ "schema": ORDER, "id": 1 }));
    api.shows(&format!("/schemas/guids/{}", first["guid"].as_str().unwrap()), avro(ORDER));
    api.registers("a", avro(ORDER), 1);
    api.registers("b%2Fc", avro(ORDER), 1);
    api.registers("a", avro(&noted), 2);
    api.shows("/subjects/", json!(["a", "b/c"]));
    api.shows("/subjects?offset=1&limit=1", json!(["b/c"]));
    api.shows("/subjects/a/versions/-1", json!({ "subject": "a", "version": 2, "id": 2 }));
    api.shows("/schemas/ids/1/versions", json!([{ "subject": "a", "version": 1 }, { "subject": "b/c", "version": 1 }]));
    api.gives("POST /subjects/a", avro(ORDER), json!({ "version": 1, "id": 1 }));
    api.shows("/associations/resources/-/a?resourceType=topic", json!([]));

    let broken = avro(&ORDER.replace(r#""int""#, r#""string""#).replace("long", "boolean"));
    let message = api.refuses("POST /subjects/a/versions", broken.clone(), 409);
    assert!(message.starts_with("Schema being registered is incompatible with an earlier schema"), "{message}");
    assert!(
        message.contains("Order.customer.age: int became string") && message.contains("Order.id: long became boolean"),
        "{message}"
    );
    api.gives(
        "POST /compatibility/subjects/a/versions?verbose=true",
        broken.clone(),
        json!({ "is_compatible": false }),
    );
    api.refuses("GET /config/a", none(), 40_408);
    api.refuses("PUT /config/a", json!({ "compatibility": "SIDEWAYS" }), 42_203);
    api.gives("PUT /config/a", json!({ "compatibility": "none" }), json!({ "compatibility": "NONE" }));
    api.registers("a", broken, 3);

    api.refuses("DELETE /subjects/a/versions/2?permanent=true", none(), 40_407);
    api.gives("DELETE /subjects/a/versions/2", none(), json!(2));
    api.refuses("DELETE /subjects/a/versions/2", none(), 40_406);
    api.shows("/schemas/ids/2", avro(&noted));
    api.registers("a", avro(&noted), 2);
    api.shows("/subjects/a/versions", json!([1, 3, 4]));
    api.refuses("DELETE /subjects/a?permanent=true", none(), 40_405);
    api.gives("DELETE /subjects/a", none(), json!([1, 3, 4]));
    api.shows("/subjects?deleted=true", json!(["a", "b/c"]));
    api.gives("DELETE /subjects/a?permanent=true", none(), json!([1, 3, 4]));
    api.refuses("GET /schemas/ids/3/versions", none(), 40_403);
    api.refuses("GET /subjects/a/versions", none(), 40_401);
    api.refuses("GET /subjects/b%2Fc/versions/2", none(), 40_402);
    api.refuses("GET /subjects/b%2Fc/versions/zero", none(), 42_202);
    api.refuses("GET /dek-registry/v1/keks", none(), 404);

    api.cluster.kill_and_start_all();
    api.registers("a", documented("after the highest id was removed"), 4);
    (2..=3).for_each(|node| api.cluster.kill(node));
    assert_eq!(call(&api.cluster, 1, "GET /schemas/ids/1", b"").0, 200, "a known schema needs no quorum");
    assert_eq!(call(&api.cluster, 1, "GET /schemas/ids/9", b"").0, 503, "without a quorum, an absence is not certain");
}

#[test]
fn paths_and_methods_are_read_leniently_and_refused_in_json() {
    let (api, none) = (Api::start("schemas-paths", 1, &[]), || Value::Null);
    api.gives("POST //subjects//a%2Fb%252F/%76ersions/", avro(ORDER), json!({ "id": 1 }));
    api.gives("POST /contexts/e%75/subjects/a/versions", avro(ORDER), json!({ "id": 1 }));
    api.shows("/subjects", json!([":.eu:a", "a/b%2F"]));
    api.shows("/%63ontexts/:.eu:/subjects", json!([":.eu:a"]));
    api.shows("/contexts/.eu/subjects/:.:a%2Fb%252F/versions/%20LATEST", json!({ "subject": "a/b%2F" }));
    api.gives("PUT /contexts/.eu/mode", json!({ "mode": "READONLY" }), json!({ "mode": "READONLY" }));
    api.shows("/mode/:.eu:", json!({ "mode": "READONLY" }));
    api.shows("/associations/resources", json!([]));
    api.gives("POST /contexts/.eu", none(), json!({}));
    api.refuses("DELETE /contexts/.eu/", none(), 42_211);
    assert_eq!(api.send("HEAD /subjects", &none()), (200, json!("")));

    for request in ["PUT /subjects", "PATCH /config", "BREW /", "POST /schemas/ids/x", "GET /contexts/a/contexts/b"] {
        assert_eq!(api.refuses(request, none(), 405), "HTTP 405 Method Not Allowed");
    }
    for request in ["GET /Subjects", "GET /subjects%2Fa", "GET /config/a/b", "PATCH /nothing", "OPTIONS *"] {
        assert_eq!(api.refuses(request, none(), 404), "HTTP 404 Not Found");
    }
    api.refuses("PATCH /nothing/%ff", none(), 400);
    api.refuses("DELETE /subjects/unknown/versions/0", none(), 42_202);
    assert_eq!(api.refuses("GET /schemas/ids/x/schema", none(), 40_403), "Schema x not found");
    assert_eq!(api.refuses("GET /schemas/guids/1", none(), 40_403), "Schema 1 not found");
}

#[test]
fn references_contexts_modes_and_contracts_work_as_clients_expect() {
    let (api, none) = (Api::start("schemas-features", 1, &[]), || Value::Null);
    let protobuf = |text: &str, references: Value| json!({ "schemaType": "PROTOBUF", "schema": format!("syntax = \"proto3\"; {text}"), "references": references });
    let bill = protobuf(
        r#"import "m.proto"; message B { M m = 1; }"#,
        json!([{ "name": "m.proto", "subject": "m", "version": 1 }]),
    );
    api.refuses("POST /subjects/b/versions", bill.clone(), 42_201);
    api.registers("m", protobuf("message M { int32 a = 1; } // dropped", json!(null)), 1);
    api.shows("/subjects/m/versions/1/schema", json!("syntax = \"proto3\";\n\nmessage M {\n  int32 a = 1;\n}\n"));
    let serialized = api.shows("/schemas/ids/1?format=serialized", json!({ "schemaType": "PROTOBUF" }));
    api.gives(
        "POST /subjects/m",
        json!({ "schemaType": "PROTOBUF", "schema": serialized["schema"] }),
        json!({ "id": 1 }),
    );
    api.registers("b", bill, 2);
    api.shows("/subjects/m/versions/1/referencedby", json!([2]));
    api.refuses("DELETE /subjects/m", none(), 42_206);

    let object = |text: &str| json!({ "schemaType": "JSON", "schema": text });
    api.gives(
        "POST /subjects/j/versions?normalize=true",
        object(r#"{"type": "object", "title": "J"}"#),
        json!({ "id": 3 }),
    );
    api.gives("POST /subjects/j?normalize=true", object(r#"{"title":"J","type":"object"}"#), json!({ "id": 3 }));
    let wider = object(r#"{"type":"object","properties":{"a":{"type":"string"}}}"#);
    api.refuses("POST /subjects/j/versions", wider.clone(), 409);
    api.gives("PUT /config/j", json!({ "compatibilityPolicy": "LENIENT" }), json!({}));
    api.registers("j", wider, 4);
    let within = |kind: &str| {
        object(&json!({ "type": "object", "allOf": [{ "properties": { "a": { "type": kind } } }] }).to_string())
    };
    api.gives("PUT /config/:.all:j", json!({ "compatibilityPolicy": "LENIENT" }), json!({}));
    api.registers(":.all:j", within("string"), 1);
    api.refuses("POST /subjects/:.all:j/versions", within("integer"), 409);

    api.registers(":.eu:m", documented("eu"), 1);
    api.shows("/contexts", json!([".", ".all", ".eu"]));
    api.shows("/contexts/.eu/schemas/ids/1", documented("eu"));
    api.shows("/schemas/ids/1?subject=:.eu:m", documented("eu"));

    let rules = json!({ "domainRules": [{ "name": "r", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "true" }] });
    let contract = json!({ "metadata": { "properties": { "owner": "shop" } }, "ruleSet": rules });
    let mut with_contract = contract.clone();
    with_contract["schema"] = documented(1)["schema"].clone();
    api.registers("c", with_contract, 5);
    api.registers("c", documented(2), 6);
    api.shows("/subjects/c/versions/2", contract);
    api.gives("POST /subjects/c", documented(1), json!({ "id": 5 }));
    api.shows("/subjects/c/metadata?key=owner&value=shop", json!({ "version": 2 }));
    api.gives("PUT /config/nickname", json!({ "alias": "c" }), json!({}));
    api.shows("/subjects/nickname/versions/latest", json!({ "id": 6 }));

    api.gives("PUT /mode", json!({ "mode": "READONLY" }), json!({ "mode": "READONLY" }));
    api.registers("c", documented(2), 6);
    api.refuses("POST /subjects/c/versions", documented(3), 42_205);
    api.refuses("PUT /mode", json!({ "mode": "IMPORT" }), 42_205);
    api.gives("PUT /mode?force=true", json!({ "mode": "IMPORT" }), json!({}));
    let bad_default = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":"no"}]}"#;
    api.registers("i", json!({ "schema": bad_default, "id": 500, "version": 7 }), 500);
    api.refuses("POST /subjects/i/versions", json!({ "schema": ORDER, "id": 6, "version": 8 }), 42_205);
    api.refuses("POST /subjects/i/versions", json!({ "schema": ORDER, "id": i32::MAX - 1 }), 42_205);
    api.gives("PUT /mode", json!({ "mode": "READWRITE" }), json!({}));
    api.refuses("POST /subjects/k/versions", avro(&bad_default.replace("no", "nor")), 42_201);
    api.registers("k", documented(4), 501);
}

#[test]
fn bad_input_gets_an_error_and_opens_nothing() {
    let api = Api::start("schemas-bad", 1, &["highwater.schemas.max.bytes=20000"]);
    let (bait, port) = crate::support::ports::listen();
    let secret = api.cluster.dir.join("secret.json");
    std::fs::write(&secret, "{}").unwrap();
    let schemas = [
        ("AVRO", "{".to_string()),
        ("AVRO", r#"{"type":"array","items":"#.repeat(20_000)),
        ("JSON", format!("{}{{}}{}", r#"{"not":"#.repeat(50_000), "}".repeat(50_000))),
        ("JSON", json!({ "$ref": format!("http://127.0.0.1:{port}/a.json") }).to_string()),
        ("JSON", json!({ "$ref": format!("file://{}", secret.display()) }).to_string()),
        ("PROTOBUF", "message A {".repeat(50_000)),
        ("XML", "<a/>".to_string()),
    ];
    for (format, text) in schemas {
        api.refuses("POST /subjects/a/versions", json!({ "schemaType": format, "schema": text }), 42_201);
    }
    bait.set_nonblocking(true).unwrap();
    assert!(bait.accept().is_err(), "a schema made the node open a connection");
    api.refuses("POST /subjects/a/versions", documented("x".repeat(1 << 20)), 42_209);
    api.refuses("POST /subjects/a%00/versions", documented(1), 42_208);
    for body in [&b"\xff\xfe\x00"[..], b"[]", b"", "[".repeat(100_000).as_bytes()] {
        assert!([400, 422].contains(&call(&api.cluster, 1, "POST /subjects/a/versions", body).0));
    }
    let marked = format!("\u{feff}{}", avro(&format!("\u{feff}{ORDER}")));
    assert_eq!(call(&api.cluster, 1, "POST /subjects/a/versions", marked.as_bytes()).1["id"], 1);

    let full = (0..1_000)
        .map(|number| api.send("POST /subjects/b/versions", &documented(number)).1)
        .find(|response| response["id"].is_null());
    assert!(
        full.as_ref().is_some_and(|full| full["message"].as_str().unwrap().contains("highwater.schemas.max.bytes")),
        "{full:?}"
    );
    api.gives("DELETE /subjects/a", Value::Null, json!([1]));
}

#[test]
fn clients_that_race_through_all_nodes_get_one_id_for_each_schema() {
    let cluster = Cluster::start("schemas-race", 3, &[]);
    let register = |node: u16, number: u16| {
        wait_for("a registration", Duration::from_secs(60), || {
            call(&cluster, node, "POST /subjects/a/versions", documented(number).to_string().as_bytes()).1["id"]
                .as_i64()
        })
    };
    let ids = std::thread::scope(|scope| {
        [1, 2, 3]
            .map(|node| scope.spawn(move || Vec::from_iter((0..30).map(|number| register(node, number)))))
            .map(|client| client.join().unwrap())
    });
    assert!(ids[0] == ids[1] && ids[1] == ids[2] && BTreeSet::from_iter(&ids[0]).len() == 30, "{ids:?}");
    assert_eq!(call(&cluster, 2, "GET /subjects/a/versions", b"").1, json!(Vec::from_iter(1..=30)));
}
