//! Editions 2023 and 2024.

use super::*;

fn edition(rest: &str) -> String {
    format!("edition = '2023'; {rest}")
}

#[test]
fn an_edition_is_printed_and_survives_its_descriptor() {
    let wanted = r#"edition = "2024";
package p;

import "google/protobuf/cpp_features.proto";
import public "google/protobuf/empty.proto";
import option "absent.proto";

option features.(pb.cpp).string_type = CORD;
option features.message_encoding = DELIMITED;

export message A {
  reserved gone, lost;

  map<string, A> all = 1 [features.utf8_validation = NONE];
  local kind = 2 [features.field_presence = LEGACY_REQUIRED];
  A next = 3;

  local enum local {
    option features.enum_type = CLOSED;
    TWO = 2;
    ONE = 1;
  }
}
"#;
    assert_eq!(stored(Protobuf, wanted, &[]), wanted);
    let (schema, compiled) = (parse(wanted), parse(&parse(wanted).serialized().unwrap()));
    assert_eq!(format!("{:?}", compiled.meaning()), format!("{:?}", schema.meaning()));
    assert!(schema.has_new_syntax() && !parse(ORDER).has_new_syntax());
    assert!(schema.normalized().unwrap().contains("TWO = 2;\n    ONE = 1;"));
    let value = r#"{"all":{"k":{"kind":"ONE"}},"kind":"TWO","next":{"kind":"ONE"}}"#;
    for schema in [schema, compiled] {
        assert_eq!(
            schema.payload_of(value, None).unwrap(),
            b"\0\x0a\x07\x0a\x01k\x12\x02\x10\x01\x10\x02\x1b\x10\x01\x1c"
        );
    }
}

#[test]
fn a_broken_edition_is_refused_with_its_reason() {
    let future = FileDescriptorProto { syntax: Some("editions".into()), ..FileDescriptorProto::default() };
    let future = STANDARD.encode([&future.encode_to_vec()[..], b"\x70\xea\x07"].concat());
    let unknown = "…the edition 2026 is not supported; use edition 2023 or 2024, or the syntax proto2 or proto3";
    let field = |field: &str| edition(&format!("message A {{ {field} }}"));
    let rows = [
        ("edition = '2026';".to_string(), unknown),
        (future, unknown),
        (proto3("edition = '2023';"), "…the edition must be the first statement, and takes the place of the syntax"),
        (edition("export message A {}"), "…export needs edition 2024"),
        (edition("import option 'a';"), "…import option needs edition 2024"),
        (edition("option features.presence = EXPLICIT;"), "editions 2023 and 2024 have no feature presence"),
        (edition("option features.enum_type = SHUT;"), "features.enum_type must be OPEN or CLOSED"),
        (edition("enum E { ONE = 1; }"), "E: the first value of an open enum must be 0"),
        (field("optional int32 a = 1;"), "A.a: editions have no label optional; leave it out"),
        (field("repeated int32 a = 1 [packed = true];"), "…use features.repeated_field_encoding"),
        (field("reserved 'a';"), "…editions write reserved names without quotes"),
        (field("int32 a = 1 [features.field_presence = IMPLICIT, default = 1];"), "…takes no default"),
        (field("oneof o { int32 a = 1 [features.field_presence = IMPLICIT]; }"), "…takes no presence"),
        (field("int32 a_b = 1; int32 aB = 2;"), "…'aB' is already defined"),
    ];
    expect(rows.map(|(text, wanted)| (stored(Protobuf, &text, &[]), wanted)));
    parse(&field("option features.json_format = LEGACY_BEST_EFFORT; int32 a_b = 1; int32 aB = 2;"));
}

#[test]
fn features_are_inherited_and_decide_the_bytes() {
    let schema = parse(&edition(
        "option features = { field_presence: IMPLICIT, repeated_field_encoding: EXPANDED, enum_type: CLOSED };
         message A { int32 implicit = 1; int32 explicit = 2 [features.field_presence = EXPLICIT];
           repeated int32 expanded = 3; repeated int32 packed = 4 [features.repeated_field_encoding = PACKED];
           string checked = 5; string unchecked = 6 [features.utf8_validation = NONE];
           E closed = 7 [features.field_presence = EXPLICIT]; B b = 8 [features.message_encoding = DELIMITED]; }
         message B { int32 id = 1 [features.field_presence = LEGACY_REQUIRED]; } enum E { ONE = 1; }",
    ));
    let written =
        schema.payload_of(r#"{"implicit":0,"explicit":0,"expanded":[1,2],"packed":[1,2],"b":{"id":0}}"#, None);
    assert_eq!(written.unwrap(), b"\0\x10\0\x18\x01\x18\x02\x22\x02\x01\x02\x43\x08\0\x44");
    let rows: [(&[u8], &str); _] = [
        (b"\0", r#"{"implicit":0,"expanded":[],"packed":[],"checked":"","unchecked":""}"#),
        (b"\0\x2a\x01\xff", "A.checked: the string is not UTF-8"),
        (b"\0\x32\x01\xff\x38\x05", r#"…"unchecked":{"@bytes":"/w=="},"closed":5}"#),
        (b"\0\x43\x44", "A.b.id: the required field is missing"),
        (b"\0\x42\x02\x08\0", "A.b: its data is of another type than .B"),
    ];
    expect(rows.map(|(bytes, wanted)| (read(&schema, bytes), wanted)));
    assert_eq!(round_trip(&schema, r#"{"closed":5}"#), "A.closed: the enum E has no value 5");
}

#[test]
fn a_move_to_an_edition_breaks_only_if_it_changes_the_data() {
    let proto2 = parse("message A { required int32 id = 1; optional group G = 2 {} repeated int32 n = 3; }");
    let moved = |id: &str, group: &str| {
        parse(&edition(&format!(
            "message A {{ int32 id = 1 {id}; message G {{}} G g = 2 {group}; repeated int32 n = 3; }}"
        )))
    };
    let (required, delimited) =
        ("[features.field_presence = LEGACY_REQUIRED]", "[features.message_encoding = DELIMITED]");
    let (old, new) =
        (proto3("message A { optional int32 a = 1; int32 b = 2; }"), "message A { int32 a = 1; int32 b = 2; }");
    let rows = [
        (&proto2, moved(required, delimited), ["", ""]),
        (&proto2, moved("", delimited), ["", "A.id: required became optional"]),
        (&proto2, moved(required, ""), ["A.g: a delimited message became a length-prefixed message"; 2]),
        (&parse(&old), parse(&edition(new)), ["", ""]),
    ];
    for (old, new, wanted) in rows {
        assert_eq!([Backward, Forward].map(|direction| breaks(old, &new, direction, false)), wanted);
    }
}

#[test]
fn a_type_from_the_files_of_features_is_new_syntax_but_their_import_is_not() {
    let file = |kind| format!("import 'google/protobuf/cpp_features.proto'; message A {{ optional {kind} a = 1; }}");
    assert_eq!(["int32", "pb.CppFeatures"].map(|kind| parse(&file(kind)).has_new_syntax()), [false, true]);
}
