//! Texts and descriptors that say the same. `tests/schemas/protobuf.rs` does this with the real `protoc`.

use super::*;

const RULES: &str = "package p; import 'google/protobuf/descriptor.proto'; import 'google/protobuf/any.proto';
    message Rule { optional int64 least = 1; repeated string among = 2; optional Level level = 3;
      optional float share = 4; optional Rule inner = 5; map<string, int32> weights = 6; optional google.protobuf.Any detail = 7;
      optional int32 draft = 8 [retention = RETENTION_SOURCE]; extensions 100 to max; }
    enum Level { LOW = 0; HIGH = 1; } extend Rule { optional bool strict = 100; }
    extend google.protobuf.FieldOptions { optional Rule rule = 5000; }";

/// `protoc` made this of a file that defines an option and uses it, and that has a group in an `extend`.
const DESCRIPTOR: &str = "\
    CgdhLnByb3RvGiBnb29nbGUvcHJvdG9idWYvZGVzY3JpcHRvci5wcm90byIdCgFBEhIKAWEYASABKAVCBMC4AgFSAWEqBAgJEAoi\
    AwoBRzo0CgVsZWFzdBIdLmdvb2dsZS5wcm90b2J1Zi5GaWVsZE9wdGlvbnMYiCcgASgFUgVsZWFzdDoUCgFnEgIuQRgJIAEoCjICLkdSAWc=";

fn with_rules(text: &str) -> Schema {
    Schema::parse(Protobuf, text, &imports(&[("rules.proto", RULES)])).unwrap()
}

fn with_options(options: &str) -> Schema {
    with_rules(&format!("package p.q; import 'rules.proto'; message A {{ optional double a_b = 1 [{options}]; }}"))
}

fn are_alike(one: &Schema, other: &Schema) -> bool {
    one.meaning().unwrap().matches(&other.meaning().unwrap())
}

#[test]
fn all_spellings_of_an_option_match_each_other_and_their_descriptor() {
    let rows = [
        ["(rule).least = 1", "(.p.rule) = { least: 0x1 }"],
        ["(rule).inner.level = HIGH, (rule).(strict) = true", "(p.rule) = { [p.strict]: t inner < level: 1 > }"],
        ["(rule).among = 'b', (rule).among = 'a'", "(rule) = { among: ['b', '\\x61'] }"],
        ["(rule).share = 0.1", "(rule).share = 1e-1"],
        [
            "(rule) = { weights { key: 'a' } weights { key: 'b' } }",
            "(rule) = { weights: [{ key: 'b' }, { key: 'a' value: 0 }] }",
        ],
        [
            "(rule).detail = { [a.b/p.Rule] { least: 1 } }",
            "(rule).detail = { type_url: 'a.b/p.Rule' value: '\\10\\1' }",
        ],
        ["default = 1500, json_name = 'aB'", "default = 1.5e3"],
        ["(rule) = { least: 1 draft: 1 }", "(rule).least = 1"],
    ];
    for row in rows {
        let [one, other] = row.map(with_options);
        assert!(are_alike(&one, &other) && are_alike(&other, &with_rules(&one.serialized().unwrap())), "{row:?}");
    }
}

#[test]
fn another_value_of_an_option_is_another_schema() {
    let rows = [
        ["(rule).least = 1", "(rule).least = 2"],
        ["(rule) = { among: ['a', 'b'] }", "(rule) = { among: ['b', 'a'] }"],
        ["(rule).draft = 1", "(rule).draft = 2"],
        ["deprecated = true", "deprecated = true, (unknown) = 1"],
        ["default = 0", "default = -0.0"],
        ["json_name = 'aB'", "json_name = 'a_b'"],
    ];
    for row in rows {
        let [one, other] = row.map(with_options);
        assert!(!are_alike(&one, &other), "{row:?}");
    }
}

#[test]
fn a_descriptor_keeps_its_own_options_and_groups_and_tells_its_former_text() {
    let text = "import 'google/protobuf/descriptor.proto'; extend google.protobuf.FieldOptions { int32 least = 5000; }
        message A { optional int32 a = 1 [(least) = 1]; extensions 9; } extend A { optional group G = 9 {} }";
    let compiled = parse(DESCRIPTOR);
    assert!(are_alike(&compiled, &parse(text)), "{}", compiled.text());
    let former = compiled.former_text().unwrap();
    assert!(former.contains("a = 1 [json_name = \"a\"];") && former.contains("optional .G g = 9"), "{former}");
    assert_eq!(parse(&parse(ORDER).serialized().unwrap()).former_text(), None);
}

#[test]
fn a_descriptor_needs_no_reference_for_an_import_of_options() {
    let file = |field: &str| format!("edition = '2024'; import option 'rules.proto'; message A {{ {field} }}");
    let text = with_rules(&file("int32 a = 1 [(p.rule).least = 1];"));
    assert!(are_alike(&text, &parse(&text.serialized().unwrap())));
    assert!(!text.meaning().unwrap().needs_reference("rules.proto"));
    assert!(Schema::parse(Protobuf, &file("p.Rule a = 1;"), &imports(&[("rules.proto", RULES)])).is_err());
}

#[test]
fn fields_of_proto2_may_share_the_json_name_that_a_descriptor_writes_out() {
    let file = |option: &str| format!("message A {{ optional int32 a = 1 {option}; optional int32 a_ = 2 {option}; }}");
    let (text, compiled) = (parse(&file("")), parse(&file("[json_name = 'a']")));
    assert!(are_alike(&text, &compiled));
    assert_eq!([text.has_new_syntax(), compiled.has_new_syntax()], [false, true]);
}
