mod editions;
mod spellings;
mod values;

use crate::Schema;
use crate::breaks::Direction::{Backward, Forward};
use crate::framing::Payload;
use crate::source::Format::Protobuf;
use crate::testing::*;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_types::FileDescriptorProto;

fn parse(text: &str) -> Schema {
    Schema::parse(Protobuf, text, &[]).unwrap()
}

fn proto3(rest: &str) -> String {
    format!("syntax = 'proto3'; {rest}")
}

fn descriptor(schema: &Schema) -> FileDescriptorProto {
    FileDescriptorProto::decode(&STANDARD.decode(schema.serialized().unwrap()).unwrap()[..]).unwrap()
}

const ORDER: &str = "\u{feff}syntax = 'proto3'; // A comment.\r
    enum State { NEW = 0; } option java_package = 'a' \"b\"; package shop;
    import 'google/type/date.proto'; import 'confluent/meta.proto';
    message Order { message Line {} oneof paid { Line card = 4; } /* Another. */ map<string,State> states = 0x3;
      google.type\n.Date day = 2 [json_name = 'd', deprecated = true]; reserved 9 to max, 7;
      optional int32 order_id = 1 [(confluent.field_meta) = { doc: 'Its key.' }]; }
    service Shop { rpc Watch(Order) returns (stream Order.Line) {} }";

#[test]
fn a_text_is_stored_without_comments_and_with_its_members_in_a_fixed_order() {
    let wanted = r#"syntax = "proto3";
package shop;

import "google/type/date.proto";
import "confluent/meta.proto";

option java_package = "ab";

message Order {
  reserved 9 to max, 7;

  map<string, State> states = 3;
  google.type.Date day = 2 [
    deprecated = true,
    json_name = "d"
  ];
  optional int32 order_id = 1 [(confluent.field_meta) = {
    doc: "Its key."
  }];

  oneof paid {
    Line card = 4;
  }

  message Line {}
}
enum State {
  NEW = 0;
}

service Shop {
  rpc Watch (Order) returns (stream Order.Line);
}
"#;
    assert_eq!(stored(Protobuf, ORDER, &[]), wanted);
}

#[test]
fn a_text_and_its_descriptor_are_equal_once_normalized() {
    let proto2 = "message A { optional bytes a_b = 1 [default = '\\377']; repeated group G = 2 { required A a = 1; }
        message B {} extensions 5 to 9; } extend A { optional int32 more_data = 5; }";
    for text in [ORDER, proto2] {
        let (schema, compiled) = (parse(text), parse(&parse(text).serialized().unwrap()));
        assert_eq!(compiled.normalized().unwrap(), schema.normalized().unwrap());
    }
    assert!(parse(ORDER).normalized().unwrap().contains("  map<string, .shop.State> states = 3;\n"));
}

#[test]
fn unusual_schemas_that_other_registries_hold_are_accepted() {
    let rows = [
        "message A { optional int32 a_b = 1; optional int32 aB = 2; }",
        &proto3("message A { optional int32 a = 1; oneof _a { int32 b = 2; } }"),
        &proto3("import 'unused.proto'; message A { int32 message = 1 [(unknown).x = -inf]; }"),
    ];
    for text in rows {
        assert_eq!(descriptor(&parse(text)).message_type[0].name(), "A");
    }
}

#[test]
fn a_broken_schema_is_refused_with_its_reason() {
    let rows = [
        ("message A {\n  int32 a = 1\n}", "line 3, column 1: expected ;, but found }"),
        (
            "import 'b.proto'; message A { optional B b = 1; }",
            "name 'B' is not defined; the import b.proto has no reference",
        ),
        (&proto3("message A { required int32 a = 1; }"), "A.a: proto3 has no required fields"),
        (&proto3("message A { int32 a = 0; }"), "A.a: its number must be from 1 to 536870911"),
        (&proto3("message A { map<float, A> a = 1; }"), "…a key that is an integer, a bool or a string"),
        ("abcd", "it is neither the text of a .proto file nor a descriptor in base64"),
        (&"message A {".repeat(5_000), "…it is nested more than 32 levels deep"),
        (&format!("package {};", ["a"; 33].join(".")), "…the package has more than 32 parts"),
        (&format!("option (a) = [{}];", "1,".repeat(50_000)), "…the options have more than 50000 values"),
    ];
    expect(rows.map(|(text, wanted)| (stored(Protobuf, text, &[]), wanted)));
}

#[test]
fn public_imports_pass_types_on_through_any_number_of_files() {
    let mut given = imports(&[("a0", "message Deep {}"), ("b0", ""), ("private", "import 'a0';")]);
    for level in 1..40 {
        let text = format!("import public 'a{0}'; import public 'b{0}';", level - 1);
        given.extend(imports(&[(&format!("a{level}"), &text), (&format!("b{level}"), &text)]));
    }
    let user = |head: &str| format!("{head} message A {{ optional Deep deep = 1; }}");
    let file = descriptor(&Schema::parse(Protobuf, &user("import 'a39'; import public 'b39';"), &given).unwrap());
    assert_eq!((file.dependency.join(" "), file.public_dependency), ("a39 b39".to_string(), vec![1]));
    assert!(Schema::parse(Protobuf, &user("import 'private';"), &given).is_err());
}

#[test]
fn an_incompatible_schema_names_each_field_that_breaks() {
    let old =
        parse(&proto3("package p; message Order { message Customer { int32 age = 1; } float sum = 1; } message B {}"));
    let new = parse(&proto3("package p; message Order { message Customer { string age = 1; } double sum = 1; }"));
    let (sum, age) = ("Order.sum: float became double", "Order.Customer.age: int32 became string");
    assert_eq!(breaks(&old, &new, Backward, false), format!("{sum} | B: the message was removed | {age}"));
    assert_eq!(breaks(&old, &new, Forward, false), format!("{sum} | {age}"));
    assert_eq!(breaks(&old, &parse("package q;"), Backward, false), "the package 'p' became 'q'");
}

#[test]
fn fields_are_compared_by_their_numbers() {
    let file = |fields: &str| {
        let text = format!("message A {{ {fields} }} message B {{}} enum E {{ X = 0; }}");
        parse(&if fields.contains("required") { text } else { proto3(&text) })
    };
    let rows = [
        ("int32 a = 1; bool gone = 2;", "E renamed = 1; bool more = 3;", ""),
        ("sint32 a = 1; string b = 2; fixed32 c = 3;", "sint64 a = 1; bytes b = 2; sfixed32 c = 3;", ""),
        ("int32 a = 1;", "sint32 a = 1;", "A.a: int32 became sint32"),
        ("fixed32 a = 1;", "fixed64 a = 1;", "A.a: fixed32 became fixed64"),
        ("A a = 1;", "B a = 1;", "A.a: A became B"),
        ("map<string, int32> a = 1;", "map<string, B> a = 1;", "A.a: map<string, int32> became map<string, B>"),
        (
            "required bool a = 1;",
            "required bool b = 2;",
            "A.a: a required field was removed | A.b: a required field was added",
        ),
        ("int32 a = 1; optional string b = 2;", "repeated int32 a = 1; repeated string b = 2;", ""),
        ("optional int32 a = 1;", "repeated int32 a = 1;", "A.a: optional became repeated"),
        ("repeated int32 a = 1;", "int32 a = 1;", "A.a: repeated became singular"),
        ("required A a = 1; optional A b = 2;", "optional A a = 1; required A b = 2;", "A.b: optional became required"),
        ("oneof o { A a = 1; A b = 2; }", "oneof renamed { A a = 1; A b = 2; }", ""),
        (
            "oneof o { A a = 1; } oneof p { A b = 2; }",
            "oneof q { A a = 1; A b = 2; }",
            "A.q: 2 fields moved into this oneof, of which only one can be set",
        ),
        ("A a = 1;", "oneof o { A a = 1; A b = 2; }", ""),
        ("oneof o { A a = 1; A b = 2; }", "oneof o { A a = 1; }", "A.b: the field left the oneof o"),
        ("oneof o { A a = 1; } A b = 2;", "oneof o { A a = 1; A b = 2; }", "A.b: the field moved into the oneof o"),
        (
            "A a = 1; A b = 2;",
            "oneof o { A a = 1; A b = 2; }",
            "A.o: 2 fields moved into this oneof, of which only one can be set",
        ),
    ];
    expect(rows.map(|(old, new, wanted)| (breaks(&file(old), &file(new), Backward, false), wanted)));
}

#[test]
fn indexes_name_the_written_messages() {
    let schema = parse(&proto3("package p; message A { map<bool, A> m = 1; message Inner {} } message B {}"));
    let name = |in_header, bytes| shown(schema.record_names(Payload { in_header, bytes }).map(|all| all.join(" ")));
    for (message, indexes) in [("p.A", &b"\0"[..]), ("p.B", b"\x02\x02"), ("p.A.Inner", b"\x04\0\0")] {
        assert_eq!(schema.payload_of("{}", Some(message)).unwrap(), indexes);
        expect([(name(None, indexes), message), (name(Some(indexes), b""), message)]);
    }
    let unknown: [&[u8]; _] = [b"\x02\x04", b"\x01", b"\x02\x01", b"\x04\0\x04"];
    expect(unknown.map(|indexes| (name(None, indexes), "its message indexes name no message of the schema")));
    assert!(schema.payload_of("{}", Some("A.MEntry")).is_err());
}

#[test]
fn bad_bytes_name_their_field() {
    let schema = parse(
        "message A { required int32 id = 1; optional A next = 2; optional string s = 3; repeated fixed32 n = 4; }",
    );
    let rows: [(&[u8], &str); _] = [
        (b"\0\x08\x07\x22\x04\x01\0\0\0\x48\x01", r#"{"id":7,"n":[1],"@unknown":[{"number":9,"varint":"1"}]}"#),
        (b"\0\x08\x07\x12\0", "A.next.id: the required field is missing"),
        (b"\0\x0a\0", "A.id: its data is of another type than int32"),
        (b"\0\x08\x07\x1a\x01\xff", r#"{"id":7,"s":{"@bytes":"/w=="},"n":[]}"#),
        (b"\0\x22\x03\0\0\0", "A.n: the data ends too early"),
        (b"\0\0", "A: a field has an invalid tag"),
        (&[&[0][..], &[0x4b; 5_000]].concat(), "…it is nested more than 100 levels deep"),
    ];
    expect(rows.map(|(bytes, wanted)| (read(&schema, bytes), wanted)));
}

#[test]
fn json_keeps_every_digit_and_names_its_bad_field() {
    let schema = parse(
        "import 'google/protobuf/timestamp.proto'; message A { optional double d = 1; optional uint64 big_id = 2;
         optional A next = 3; optional google.protobuf.Timestamp at = 4; }",
    );
    let (time, deep) = (r#"{"at":"2026-11-21T19:00:00Z"}"#, |levels| nested(r#"{"next":"#, "{}", "}", levels));
    let rows = [
        (r#"{"d":0.021490904043406922}"#, r#"{"d":0.021490904043406922}"#),
        (r#"{"bigId":18446744073709551615}"#, r#"{"big_id":"18446744073709551615"}"#),
        (time, time),
        (&deep(99), &deep(99)),
        (&deep(199), "…it is nested more than 100 levels deep"),
        (r#"{"d":1,"next":{"at":1}}"#, "A.next.at: expected a string, but found a number"),
        (r#"{"z":1}"#, "A.z: the message has no such field"),
        (r#"{"d":1e999}"#, "A.d: 1e999 is too large"),
    ];
    expect(rows.map(|(value, wanted)| (round_trip(&schema, value), wanted)));
}

#[test]
fn wide_messages_are_checked_and_shown_whatever_their_size() {
    let members = numbered(2_000, "", |n| format!("bool f{n} = {};", n + 1));
    let schema = parse(&proto3(&format!("message A {{ oneof o {{ {members} }} }}")));
    assert_eq!(read(&schema, &[&[0][..], &b"\x08\x01".repeat(20_000)].concat()), r#"{"f0":true}"#);
    let schema = parse(&format!("message List {{ repeated A all = 1; }} message A {{ {members} }}"));
    let shown = read(&schema, &[&[0][..], &b"\x0a\0".repeat(20_000)].concat());
    assert_eq!(shown, format!(r#"{{"all":[{}]}}"#, ["{}"; 20_000].join(",")));
}

#[test]
fn a_changed_standard_type_is_a_plain_message() {
    let schema = parse(&proto3("package google.protobuf; message Timestamp { string seconds = 1; }"));
    assert_eq!(read(&schema, b"\0\x0a\x01a"), r#"{"seconds":"a"}"#);
}

#[test]
fn a_nested_message_is_found_whether_or_not_its_client_counts_the_entries_of_maps() {
    let entry = "message MEntry { option map_entry = true; string key = 1; string value = 2; } repeated MEntry m = 1;";
    for map in ["map<string, string> m = 1;", entry] {
        let text = format!(r#"syntax = "proto3"; message O {{ {map} message I {{ int32 n = 1; }} }}"#);
        let schema = parse(&text);
        expect([b"\x04\0\0\x08\x05", b"\x04\0\x02\x08\x05"].map(|bytes| (read(&schema, bytes), r#"{"n":5}"#)));
    }
}
