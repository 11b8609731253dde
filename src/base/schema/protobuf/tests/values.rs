//! Values are shown and written without a loss and without a guess.

use super::*;

#[test]
fn a_nested_message_is_named_only_if_that_is_known() {
    let nested = "message D { int32 deposited = 1; } message W { int32 withdrawn = 1; } message N { string note = 2; }";
    let file = |map: &str| parse(&proto3(&format!("message A {{ {map} {nested} }}")));
    let entry = |option: &str| {
        let entry = format!("message MEntry {{ option map_entry = true; bool key = 1 {option}; bool value = 2; }}");
        file(&format!("repeated MEntry m = 1; {entry}"))
    };
    let (deposit, withdrawal) = (r#"{"deposited":5}"#, r#"{"withdrawn":5}"#);
    let (short, python, javascript) = (file("map<bool, bool> m = 1;"), entry(""), entry("[json_name = 'key']"));
    let rows: [(_, &[u8], &str); _] = [
        (&short, b"\x04\0\0\x08\x05", deposit),
        (&short, b"\x04\0\x02\x08\x05", r#"{"@ambiguous":{"A.W":{"withdrawn":5},"A.D":{"deposited":5}}}"#),
        (&short, b"\x04\0\x04\x08\x05", withdrawal),
        (&short, b"\x04\0\x04\x12\x01a", r#"{"note":"a"}"#),
        (&short, b"\x04\0\x06\x12\x01a", r#"{"note":"a"}"#),
        (&python, b"\x04\0\x02\x08\x05", deposit),
        (&python, b"\x04\0\x04\x12\x01a", r#"{"note":"a"}"#),
        (&javascript, b"\x04\0\x02\x08\x05", r#"{"@ambiguous":{"A.D":{"deposited":5},"A.W":{"withdrawn":5}}}"#),
    ];
    expect(rows.map(|(schema, bytes, wanted)| (read(schema, bytes), wanted)));
    assert_eq!(short.record_names(payload(b"\x04\0\x02")).unwrap(), ["A.W", "A.D"]);
}

#[test]
fn a_message_between_two_maps_or_behind_a_group_is_found() {
    let schema = parse(
        "message A { map<bool, bool> m = 1; message B { optional bool b = 1; } map<bool, bool> n = 2;
           message C { optional string c = 1; } extensions 9; }
         extend A { optional group G = 9 {} } message Last { optional bool last = 1; }",
    );
    expect([
        (read(&schema, b"\x04\0\x02\x08\x01"), r#"{"b":true}"#),
        (read(&schema, b"\x02\x04\x08\x01"), r#"{"last":true}"#),
    ]);
}

#[test]
fn proto3_may_have_names_that_differ_only_in_an_underscore() {
    let schema = parse(&proto3("message A { int32 user_id = 1; repeated int32 userid = 2; optional int32 o = 3; }"));
    assert_eq!(schema.payload_of(r#"{"user_id":0,"userid":[1],"o":0}"#, None).unwrap(), b"\0\x12\x01\x01\x18\0");
    assert!(schema.has_new_syntax() && descriptor(&schema).syntax() == "proto3");
}

#[test]
fn a_file_that_only_passes_an_import_on_has_its_messages() {
    let schema =
        Schema::parse(Protobuf, "import public 'a';", &imports(&[("a", "message A { optional bool a = 1; }")]));
    assert_eq!(round_trip(&schema.unwrap(), r#"{"a":true}"#), r#"{"a":true}"#);
}

fn standard_types() -> Schema {
    let imports =
        ["any", "timestamp", "struct", "wrappers"].map(|name| format!("import 'google/protobuf/{name}.proto';"));
    parse(&format!(
        "{} message A {{ optional google.protobuf.Any any = 1; optional google.protobuf.Timestamp at = 2;
           optional google.protobuf.Value v = 3; optional google.protobuf.DoubleValue w = 4; optional B b = 5;
           optional int64 i = 6; optional uint64 u = 7; optional float f = 8; optional double d_d = 9;
           oneof o {{ A x = 10; bool y = 11; }} extensions 20; }}
         message B {{ map<string, sint32> m = 1; }} extend A {{ optional B more = 20; }}",
        imports.concat()
    ))
}

#[test]
fn all_valid_data_is_shown_and_gives_the_same_bytes_again() {
    let rows: [(&[u8], &str); _] = [
        (b"\0\x0a\x08\x0a\x03t/Z\x12\x01\xff", r#"{"any":{"@fields":{"type_url":"t/Z","value":"/w=="}}}"#),
        (b"\0\x0a\x08\x0a\x03t/A\x12\x01\xff", r#"{"any":{"@fields":{"type_url":"t/A","value":"/w=="}}}"#),
        (b"\0\x0a\x09\x0a\x03t/A\x12\x02\x30\x01", r#"{"any":{"@type":"t/A","i":"1"}}"#),
        (b"\0\x12\x07\x08\x80\x80\x80\x80\x80\x40", r#"{"at":{"@fields":{"seconds":"2199023255552","nanos":0}}}"#),
        (
            b"\0\x1a\x04\x32\x02\x10\x01",
            r#"{"v":{"@fields":{"list_value":{"@fields":{"values":[],"@unknown":[{"number":2,"varint":"1"}]}}}}}"#,
        ),
        (b"\0\x1a\0", r#"{"v":{"@fields":{}}}"#),
        (b"\0\x1a\x09\x11\0\0\0\0\0\0\xf0\x7f", r#"{"v":{"@fields":{"number_value":"Infinity"}}}"#),
        (b"\0\x22\x09\x09\0\0\0\0\0\0\xf0\xff", r#"{"w":"-Infinity"}"#),
        (b"\0\x22\x09\x09\0\0\0\0\0\0\0\x80", r#"{"w":-0.0}"#),
        (b"\0\x2a\x07\x0a\x05\x0a\x01\xff\x10\x01", r#"{"b":{"m":[{"key":{"@bytes":"/w=="},"value":-1}]}}"#),
        (b"\0\x45\xff\xff\x7f\x7f", r#"{"f":3.4028235e+38}"#),
        (b"\0\xa2\x01\0", r#"{"[more]":{"m":{}}}"#),
        (b"\0\x62\x01a\x6b\x08\x01\x6c", r#"{"@unknown":[{"number":12,"bytes":"YQ=="},{"number":13,"group":"CAE="}]}"#),
    ];
    let schema = standard_types();
    expect(rows.map(|(bytes, wanted)| (read(&schema, bytes), wanted)));
    rows.iter().for_each(|(bytes, json)| assert_eq!(schema.payload_of(json, None).as_deref(), Ok(*bytes), "{json}"));
}

#[test]
fn repeated_occurrences_are_read_as_a_runtime_reads_them() {
    let rows: [(&[u8], &str); _] = [
        (b"\0\x52\x02\x30\x01\x52\x02\x38\x02", r#"{"x":{"i":"1","u":"2"}}"#),
        (b"\0\x52\x02\x30\x01\x58\x01\x52\x02\x38\x02", r#"{"x":{"u":"2"}}"#),
        (b"\0\x2a\x08\x0a\x02\x10\x02\x0a\x02\x10\x04", r#"{"b":{"m":{"":2}}}"#),
        (b"\0\xa2\x01\x01\x08", "A[more].m: its data is of another type than .B.MEntry"),
    ];
    expect(rows.map(|(bytes, wanted)| (read(&standard_types(), bytes), wanted)));
}

#[test]
fn json_is_never_changed_silently() {
    let out_of_range = "…is no whole number in the range of the field";
    let rows = [
        (r#"{"i":9007199254740993.0,"u":"1e3"}"#, r#"{"i":"9007199254740993","u":"1000"}"#),
        (r#"{"i":1.00000000000000000001}"#, out_of_range),
        (r#"{"i":-9223372036854775809}"#, out_of_range),
        (r#"{"u":18446744073709551616}"#, out_of_range),
        (r#"{"f":16777217}"#, "A.f: 16777217 would be rounded to 16777216; write it with .0 to allow that"),
        (r#"{"v":[9007199254740993]}"#, "…would be rounded to 9007199254740992; write it with .0 to allow that"),
        (r#"{"f":16777217.0,"dD":0.1}"#, r#"{"f":16777216.0,"d_d":0.1}"#),
        (r#"{"f":"1e39"}"#, "A.f: 1e39 is too large"),
        (r#"{"f":1e-50}"#, "A.f: 1e-50 is too small, and would become 0"),
        (r#"{"at":"2026-01-01T00:00:00.0000000001Z"}"#, "…is finer than a nanosecond"),
        (r#"{"d_d":1,"dD":2}"#, "A.dD: the field is given twice"),
        (r#"{"x":{},"y":true}"#, "A.y: another field of the oneof o is set too"),
        (r#"{"@unknown":[{"number":6,"varint":1}]}"#, "A.@unknown: the number 6 belongs to the field i"),
    ];
    let schema = standard_types();
    expect(rows.map(|(value, wanted)| (round_trip(&schema, value), wanted)));
}

#[test]
fn an_any_within_an_any_is_opened_only_up_to_the_limit_of_depth() {
    let wrap = |tag: u8, bytes: &[u8]| {
        let mut out = vec![tag];
        prost::encoding::encode_varint(bytes.len() as u64, &mut out);
        [&out, bytes].concat()
    };
    let bytes = (0..1_000).fold(Vec::new(), |inner, _| wrap(0x0a, &[wrap(0x0a, b"t/A"), wrap(0x12, &inner)].concat()));
    let shown = read(&standard_types(), &[&[0], &bytes[..]].concat());
    assert_eq!((shown.matches("@type").count(), shown.matches("@fields").count()), (49, 1));
}
