use crate::Schema;
use crate::source::Format::Json;
use crate::testing::*;

const MODERN: &str = "'$schema':'https://json-schema.org/draft/2020-12/schema'";
const DRAFT_4: &str = "'$schema':'http://json-schema.org/draft-04/schema#'";

/// The tables write JSON with single quotes.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn parse(text: &str) -> Schema {
    Schema::parse(Json, &json(text), &[]).unwrap()
}

fn register(text: &str) -> String {
    stored(Json, &json(text), &[]).replace('"', "'")
}

/// Returns nothing for a value that fits.
fn check(schema: &Schema, value: &str) -> String {
    shown(schema.payload_of(&json(value), None).map(|_| String::new())).replace('"', "'")
}

#[test]
fn texts_lose_their_spaces_and_only_normalizing_sorts_keys() {
    let text = "\u{feff}{ 'type': 'number',\r\n 'maximum': 1.50 }";
    assert_eq!(register(text), "{'type':'number','maximum':1.50}");
    assert_eq!(parse(text).normalized().unwrap(), json("{'maximum':1.50,'type':'number'}"));
}

#[test]
fn a_broken_schema_is_refused_with_its_reason() {
    let loads_nothing = "…the registry loads no files or URLs, so register that schema and add a reference to it";
    let rows = [
        ("[]", "a schema must be an object or a boolean, not an array"),
        ("{'properties':{'age':{'minimum':'1'}}}", "age: 'minimum' must be a number"),
        ("{'multipleOf':0}", "'multipleOf' must be a number above 0"),
        ("{'$ref':'#/definitions/a'}", "the $ref #/definitions/a leads nowhere"),
        ("{'anyOf':[{'$ref':'#'}]}", "its $refs form a circle that never reaches a property or an item"),
        ("{'$ref':'file:///schemas/order.json'}", loads_nothing),
        ("{'$ref':'https://schemas.invalid/order.json'}", loads_nothing),
    ];
    expect(rows.map(|(text, wanted)| (register(text), wanted)));
}

#[test]
fn a_value_that_does_not_fit_names_its_field() {
    let schema = parse(
        "{'title':'Order','type':'object','required':['id'],'additionalProperties':false,'properties':{'id':{'type':'integer'},
          'next':{'oneOf':[{'type':'null'},{'$ref':'#'}]},'tags':{'items':{'maxLength':2},'uniqueItems':true}}}",
    );
    let rows = [
        ("{'id':1.0,'next':null,'tags':['éé']}", ""),
        ("{}", "Order.id: the required property is missing"),
        ("{'id':1,'next':{'id':'1'}}", "Order.next.id: expected integer, but found string"),
        ("{'id':1,'tags':['a','abc']}", "Order.tags[1]: the length 3 breaks maxLength 2"),
        ("{'id':1,'tags':[{'a':1,'b':2},{'b':2.0,'a':1}]}", "Order.tags[1]: it equals an earlier item"),
        ("{'id':1,'z':1}", "Order.z: the schema does not allow it"),
    ];
    expect(rows.map(|(value, wanted)| (check(&schema, value), wanted)));
    assert_eq!(read(&schema, b"\xff"), "it is not JSON, because it is not UTF-8");
}

#[test]
fn each_keyword_takes_one_value_and_refuses_another() {
    let beside_ref = "'$ref':'#/$defs/a','$defs':{'a':{'minimum':1}},'maximum':2";
    let rows = [
        ("{'multipleOf':0.1}", "0.3", "0.35"),
        ("{'maximum':9007199254740992}", "9007199254740992", "9007199254740993"),
        (&format!("{{{DRAFT_4},'minimum':1,'exclusiveMinimum':true}}"), "1.5", "1"),
        (&format!("{{{beside_ref}}}"), "3", "0"),
        (&format!("{{{MODERN},{beside_ref}}}"), "2", "3"),
        ("{'enum':[100,'a'],'format':'email'}", "1e2", "'b'"),
        ("{'oneOf':[{'minimum':1},{'maximum':2}]}", "3", "2"),
        ("{'if':{'minimum':5},'then':{'const':7},'else':{'not':{'const':1}}}", "2", "6"),
        ("{'dependencies':{'a':['b']},'propertyNames':{'maxLength':1}}", "{'b':1}", "{'a':1}"),
        ("{'items':[{'type':'null'}],'additionalItems':false}", "[null]", "[null,1]"),
        ("{'contains':{'const':1},'maxContains':1}", "[1,2]", "[1,1]"),
        ("{'allOf':[{'patternProperties':{'^a':{}}}],'unevaluatedProperties':false}", "{'ab':1}", "{'b':1}"),
        (r"{'pattern':'^\\d[\\w-.]$'}", "'1-'", "'٣a'"),
        (r"{'pattern':'^\\s$'}", r"'\ufeff'", "'a'"),
        (r"{'pattern':'^[\\p{L} ]{2,255}$'}", "'é a'", "'é'"),
        ("{'pattern':'^.{0,50000}$'}", "''", r"'\n'"),
        ("{'pattern':'^(a+)+$'}", "'aa'", &format!("'{}!'", "a".repeat(10_000))),
    ];
    for (text, good, bad) in rows {
        let schema = parse(text);
        assert_eq!((schema.check_as_new(), check(&schema, good)), (Ok(()), String::new()), "{text}");
        assert_ne!(check(&schema, bad), "", "{text}");
    }
}

#[test]
fn an_import_is_found_by_its_name_and_inherits_the_draft() {
    let given = imports(&[("age.json", &json("{'definitions':{'a':{'id':'#age','type':'integer'}}}"))]);
    for reference in ["age.json#/definitions/a", "age.json#age"] {
        let schema = Schema::parse(Json, &json(&format!("{{{DRAFT_4},'$ref':'{reference}'}}")), &given).unwrap();
        assert_eq!(check(&schema, "null"), "expected integer, but found null");
    }
}

#[test]
fn deep_schemas_and_values_fit_the_stack_or_are_refused() {
    let too_deep = "…it is nested more than 200 levels deep";
    let items = nested("{'items':", "{}", "}", 199);
    expect([
        (check(&parse(&items), &nested("[", "", "]", 200)), ""),
        (register(&nested("{'not':", "{}", "}", 5_000)), too_deep),
    ]);
}
