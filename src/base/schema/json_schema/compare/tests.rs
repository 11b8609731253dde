use crate::Schema;
use crate::breaks::Direction::{Backward, Forward};
use crate::breaks::{NOT_COMPARED, one};
use crate::source::Format::Json;
use crate::testing::*;

const MODERN: &str = "'$schema':'https://json-schema.org/draft/2020-12/schema'";

/// The tables write JSON with single quotes.
fn parse(text: &str) -> Schema {
    Schema::parse(Json, &text.replace('\'', "\""), &[]).unwrap()
}

fn backward(old: &str, new: &str) -> String {
    breaks(&parse(old), &parse(new), Backward, false).replace('"', "'")
}

fn lenient(old: &str, new: &str) -> String {
    breaks(&parse(old), &parse(new), Backward, true).replace('"', "'")
}

#[test]
fn an_incompatible_schema_names_each_field_that_breaks() {
    let order = |age: &str, length: u8| {
        parse(&format!(
            "{{'title':'Order','properties':{{'customer':{{'$ref':'#/definitions/c'}},'note':{{'maxLength':{length}}}}},
              'definitions':{{'c':{{'properties':{{'age':{{'type':'{age}'}},'last':{{'$ref':'#'}}}}}}}}}}"
        ))
    };
    let (old, new, age) = (order("integer", 9), order("string", 5), "Order.customer.age: integer became string");
    assert_eq!(breaks(&old, &new, Backward, false), format!("{age} | Order.note: maxLength 9 became maxLength 5"));
    assert_eq!(breaks(&old, &new, Forward, false), age);
}

#[test]
fn a_keyword_may_widen_but_not_narrow() {
    let rows = [
        ("{'type':'number'}", "{'type':'integer'}", "number became integer"),
        ("{'enum':[1,2]}", "{'enum':[1]}", "the value 2 was removed"),
        ("{'minimum':1}", "{'exclusiveMinimum':1}", "minimum 1 became exclusiveMinimum 1"),
        ("{'multipleOf':2}", "{'multipleOf':4}", "multipleOf 2 became 4"),
        ("{'format':'date'}", "{'format':'uri','pattern':'a'}", "'pattern' was added"),
        (
            "{'items':{}}",
            "{'items':{'type':'null'},'uniqueItems':true}",
            "[]: any type became null | 'uniqueItems' was added",
        ),
        ("{'oneOf':[{'type':'null'},{'type':'string'}]}", "{'type':'string'}", "null became string"),
        ("{'type':['null','string']}", "{'anyOf':[{'type':'null'},false]}", "the alternative string was removed"),
        ("{'not':{'const':1}}", "{'not':{'enum':[1,2]}}", "not: the schema has changed"),
        ("{}", "{'additionalProperties':false}", "the object was closed"),
        ("{}", "{'dependencies':{'a':['b']}}", "a: the dependency on b was added"),
    ];
    expect(rows.map(|(wide, narrow, wanted)| (backward(wide, narrow), wanted)));
    expect(rows.map(|(wide, narrow, _)| (backward(narrow, wide), "")));
    let at_most_one = |item: &str| format!("{{'contains':{item},'maxContains':1}}");
    assert_eq!(backward(&at_most_one("{'const':1}"), &at_most_one("{}")), "contains: the schema has changed");
    assert_eq!(backward("{'pattern':'a'}", "{'pattern':'a|b'}"), "the pattern a became a|b");
}

#[test]
fn properties_may_join_a_closed_object_and_leave_an_open_one() {
    let (open, closed) = ("{'properties':{'a':{'type':'null'}}}", "{'additionalProperties':false}");
    let closed_with = |rest: &str| format!("{{'additionalProperties':false,'properties':{{'a':{rest}}}");
    let rows = [
        (open, "{}", ""),
        ("{}", open, "…close the object with 'additionalProperties': false, or set the policy LENIENT"),
        (closed, &closed_with("{}}"), ""),
        (&closed_with("{}}"), closed, "a: the property was removed, and the new object is closed"),
        (closed, &closed_with("{}},'required':['a']"), "a: a property without a default became required"),
        (closed, &closed_with("{'default':1}},'required':['a']"), ""),
    ];
    expect(rows.map(|(old, new, wanted)| (backward(old, new), wanted)));
    assert_eq!(breaks(&parse("{}"), &parse(open), Backward, true), "");
}

#[test]
fn lenient_knows_a_property_wherever_it_is_declared() {
    let places = [
        "{'type':'object','allOf':[{'properties':{'a':T}}]}",
        "{'type':'object','allOf':[{'properties':{'b':{}}},{'$ref':'#/definitions/a'}],'definitions':{'a':{'properties':{'a':T}}}}",
        "{'type':'object','anyOf':[{'properties':{'a':T}},{'required':['b']}],'properties':{'a':T}}",
        "{'type':'object','properties':{'b':{}},'oneOf':[{'properties':{'a':T}}]}",
        "{'type':'object','patternProperties':{'^a':T}}",
        "{'type':'object','properties':{'a':T}}",
    ];
    for old in places.map(|place| place.replace('T', "{'type':'string'}")) {
        for new in places.iter().filter(|new| !new.contains("pattern") || old.contains("pattern")) {
            let changed = lenient(&old, &new.replace('T', "{'type':'integer'}"));
            assert!(changed.contains("a: string became integer"), "{old} to {new}: {changed}");
            assert_eq!(lenient(&old, &new.replace('T', "{'type':['string','null']}")), "", "{old} to {new}");
        }
    }
    let typed = "{'properties':{'p':{'properties':{'a':{'type':'integer'}}}}}";
    let conditional = "{'if':{'required':['k']},'then':{'properties':{'p':{'properties':{'a':{'type':'string'}}}}}}";
    expect([
        (lenient("{'properties':{'p':{'required':['a']}}}", typed), "p.a: any type became integer"),
        (lenient("{'properties':{'p':{'properties':{'a':{}}}}}", typed), "p.a: any type became integer"),
        (lenient(conditional, typed), "p.a: string became integer"),
        (lenient("{'properties':{'p':{'properties':{'b':{}}}}}", typed), ""),
    ]);
}

#[test]
fn another_spelling_of_the_same_values_is_compatible_both_ways() {
    let (a, b) = ("'a':{'type':'string'}", "'b':{'type':'null'}");
    let rows = [
        ("{'enum':['a','b']}", "{'type':'string','oneOf':[{'const':'b','title':'B'},{'const':'a'}]}"),
        ("{'enum':['a',null]}", "{'anyOf':[{'type':'string','enum':['a',1],'maxLength':1},{'type':'null'}]}"),
        ("{'type':'boolean'}", "{'enum':[true,false]}"),
        (
            "{'type':'integer','exclusiveMinimum':0}",
            "{'type':'number','multipleOf':1,'allOf':[{'type':'integer'}],'minimum':1}",
        ),
        ("{'type':['string','null']}", "{'oneOf':[{'type':'null'},{'type':'string'}]}"),
        ("{'items':[{}],'additionalItems':false}", "{'maxItems':1}"),
        ("{'required':['a']}", "{'required':['a'],'minProperties':1}"),
        (
            &format!("{{'properties':{{{a},{b}}},'required':['a','b']}}"),
            &format!(
                "{{'allOf':[{{'properties':{{{a}}},'required':['b']}},{{'properties':{{{b}}},'required':['a']}}]}}"
            ),
        ),
        (
            &format!("{{'properties':{{{a},{b}}},'additionalProperties':false}}"),
            &format!(
                "{{{MODERN},'allOf':[{{'properties':{{{a}}}}}],'properties':{{{b}}},'unevaluatedProperties':false}}"
            ),
        ),
    ];
    expect(rows.iter().flat_map(|(one, other)| [(backward(one, other), ""), (backward(other, one), "")]));
}

#[test]
fn a_branch_may_join_a_one_of_unless_an_old_value_fits_it_too() {
    let event =
        |name: &str| format!("{{'type':'object','properties':{{'{name}':{{'type':'string'}}}},'required':['{name}']}}");
    let tagged =
        |tag: &str| format!("{{'type':'object','properties':{{'kind':{{'const':'{tag}'}}}},'required':['kind']}}");
    let one_of = |branches: &[String]| format!("{{'oneOf':[{}]}}", branches.join(","));
    let both = "a value may fit both the alternatives 1 and 2 of the new oneOf, which refuses it; use anyOf, or give each \
                a required property with a constant";
    expect([
        (backward(&one_of(&["a", "b"].map(event)), &one_of(&["c", "b", "a"].map(event))), ""),
        (backward(&one_of(&["a", "b"].map(tagged)), &one_of(&["c", "b", "a"].map(tagged))), ""),
        (
            backward(&one_of(&["a", "b"].map(tagged)), &one_of(&["a", "c"].map(tagged))),
            "the alternative with kind = 'b' was removed",
        ),
        (backward(&event("a"), &one_of(&[event("a"), "{'type':'object'}".into()])), both),
        (backward("{'oneOf':[{'oneOf':[{'minimum':1},{'minimum':1}]},{}]}", "{'oneOf':[{'minimum':1},{}]}"), both),
        (backward("{'type':'integer'}", "{'oneOf':[{'type':'integer'},{'type':'number'}]}"), both),
        (backward("{'anyOf':[{'minimum':1},{'maximum':2}]}", "{'oneOf':[{'minimum':1},{'maximum':2}]}"), both),
    ]);
}

#[test]
fn conditions_and_unevaluated_properties_may_widen_but_not_narrow() {
    let conditional = |length: u8| {
        format!(
            "{{'if':{{'properties':{{'k':{{'const':1}}}}}},'then':{{'properties':{{'a':{{'maxLength':{length}}}}}}}}}"
        )
    };
    let sealed = |names: &str| {
        let kind = |tag: u8, names| format!("{{'required':['k'],'properties':{{'k':{{'const':{tag}}}{names}}}}}");
        format!(
            "{{{MODERN},'type':'object','oneOf':[{},{}],'unevaluatedProperties':false}}",
            kind(1, names),
            kind(2, "")
        )
    };
    let rows = [
        (conditional(9), conditional(5), "then.a: maxLength 9 became maxLength 5"),
        (sealed(",'a':{}"), sealed(""), "a: the property was removed, and the new object is closed"),
    ];
    expect(
        rows.iter()
            .flat_map(|(wide, narrow, wanted)| [(backward(wide, narrow), *wanted), (backward(narrow, wide), "")]),
    );
}

#[test]
fn large_schemas_are_compared_by_their_change() {
    let constants =
        |count| format!("{{'oneOf':[{}]}}", numbered(count, ",", |n| format!("{{'const':'c{n}','title':'{count}'}}")));
    // Each branch refers to the root, so a change of one makes all of them differ.
    let events = |kind: &str| {
        let event = |n| {
            let last = if n == 99 { kind } else { "integer" };
            format!(
                "{{'type':'object','required':['k'],'properties':{{'k':{{'const':{n}}},'v':{{'type':'{last}'}},'cause':{{'$ref':'#'}}}}}}"
            )
        };
        format!("{{'oneOf':[{}]}}", numbered(250, ",", event))
    };
    let chain = |kind: &str| {
        let links = numbered(500, ",", |n| format!("'{n}':{{'properties':{{'p{n}':{{'$ref':'#/d/{}'}}}}}}", n + 1));
        format!("{{'$ref':'#/d/0','d':{{{links},'500':{{'type':'{kind}'}}}}}}")
    };
    let choices = |kind: &str| nested("{'anyOf':[{'type':'null'},", &format!("{{'type':'{kind}'}}"), "]}", 99);
    expect([
        (backward(&constants(5_000), &constants(5_001)), ""),
        (backward(&constants(5_000), &constants(4_999)), "the value 'c4999' was removed"),
        (backward(&events("integer"), &events("number")), ""),
        (backward(&events("number"), &events("integer")), "…v: number became integer"),
        (backward(&chain("integer"), &chain("number")), ""),
        (backward(&chain("number"), &chain("integer")), "…p499: number became integer"),
        (backward(&choices("integer"), &choices("number")), ""),
    ]);
}

#[test]
fn a_union_of_hundreds_of_tagged_objects_can_evolve() {
    let union = |count, more: &str| {
        let members = |n| format!("'data':{{'type':'object','properties':{{'p{n}':{{}}{more}}}}},'k':{{'const':{n}}}");
        let event = |n| format!("{{'type':'object','required':['k'],'properties':{{{}}}}}", members(n));
        format!("{{'oneOf':[{}]}}", numbered(count, ",", event))
    };
    expect([
        (lenient(&union(500, ""), &union(501, "")), ""),
        (lenient(&union(300, ""), &union(300, ",'v':{'type':'string'}")), ""),
        (lenient(&union(300, ""), &union(299, "")), "the alternative with k = 299 was removed"),
    ]);
}

#[test]
fn small_schemas_cannot_cause_much_work() {
    // Each level doubles the cases, because the two branches differ.
    let doubled = |kind: &str| {
        let level = |n| {
            let branch = |length| format!("{{'minLength':{length},'allOf':[{{'$ref':'#/d/{}'}}]}}", n + 1);
            format!("'{n}':{{'anyOf':[{},{}]}}", branch(1), branch(2))
        };
        format!("{{'$ref':'#/d/0','d':{{{},'40':{{'type':'{kind}'}}}}}}", numbered(40, ",", level))
    };
    assert_eq!(backward(&doubled("integer"), &doubled("integer")), "");
    let (old, new, mut charged) = (parse(&doubled("integer")), parse("{'type':'number'}"), 0);
    assert_eq!(new.breaks(&old, Backward, false, &mut |bytes| charged = bytes), one(NOT_COMPARED));
    assert_eq!(charged >> 20, 32);
}
