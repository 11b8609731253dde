use crate::Schema;
use crate::bounds::Steps;
use crate::source::Format::Json;
use crate::testing::*;

const MODERN: &str = "'$schema':'https://json-schema.org/draft/2020-12/schema'";

/// The tables write JSON with single quotes.
fn parse(text: &str) -> Schema {
    Schema::parse(Json, &text.replace('\'', "\""), &[]).unwrap()
}

/// Returns nothing for a value that fits, and the steps that the check took.
fn counted(schema: &Schema, value: &str) -> (String, u64) {
    let (value, mut steps) = (value.replace('\'', "\""), Steps::for_bytes(value.len()));
    let before = steps.left();
    let checked = schema.check(payload(value.as_bytes()), &mut steps);
    let marked = checked.map_err(|flaw| format!("{}{flaw}", if flaw.is_limit() { "LIMIT " } else { "" }));
    (marked.err().unwrap_or_default().replace('"', "'"), before - steps.left())
}

fn check(schema: &Schema, value: &str) -> String {
    counted(schema, value).0
}

fn as_new(schema: &Schema) -> String {
    shown(schema.check_as_new().map(|()| String::new()))
}

/// Returns definitions, each of which uses the next one twice.
fn doubled(keyword: &str, levels: usize, last: &str) -> String {
    let each = |n| format!("'{n}':{{'{keyword}':[{{'$ref':'#/d/{0}'}},{{'$ref':'#/d/{0}'}}]}}", n + 1);
    format!("'allOf':[{{'$ref':'#/d/0'}}],'d':{{{},'{levels}':{last}}}", numbered(levels, ",", each))
}

#[test]
fn ordinary_values_take_few_steps() {
    let countries = format!("{{'oneOf':[{}]}}", numbered(249, ",", |n| format!("{{'const':'C{n}','title':'{n}'}}")));
    let wide = format!("{{'properties':{{{}}}}}", numbered(5_000, ",", |n| format!("'p{n}':{{'type':'integer'}}")));
    let rows = [
        (&*countries, "'C248'"),
        (r"{'pattern':'^\\S.{0,1023}$'}", &format!("'{}'", "a".repeat(900))),
        (&wide, "{'p7':1}"),
    ];
    for (text, value) in rows {
        let (flaw, steps) = counted(&parse(text), value);
        assert!(flaw.is_empty() && steps < 1_000, "{text:.40} takes {steps} steps: {flaw}");
    }
}

#[test]
fn numbers_stay_exact() {
    let rows = [
        ("{'maximum':18446744073709551616}", "18446744073709551616", "18446744073709551617"),
        ("{'exclusiveMinimum':0.1}", "0.10000000000000000001", "0.1"),
        ("{'minimum':1e400}", "1e999999999", "1e399"),
        ("{'exclusiveMaximum':0}", "-1e-999999999", "-0"),
        ("{'multipleOf':0.01}", "1e999999999", "19.999"),
        ("{'type':'integer'}", "1e400", "9007199254740993.5"),
        (
            "{'const':{'a':[9007199254740993],'b':1}}",
            "{'b':1.0,'a':[9007199254740993]}",
            "{'a':[9007199254740992],'b':1}",
        ),
        ("{'uniqueItems':true}", "[9007199254740993,9007199254740992]", "[100,1e2]"),
    ];
    for (text, good, bad) in rows {
        let schema = parse(text);
        assert_eq!((check(&schema, good), check(&schema, bad).is_empty()), (String::new(), false), "{text}");
    }
}

#[test]
fn each_keyword_names_its_field_and_its_reason() {
    let named = "{'properties':{'a/:1':{'minimum':1}},'required':['a/:1'],'additionalProperties':false,
                  'patternProperties':{'^x(?!-)':{'items':{'type':'null'}},'1$':{'maximum':2}}}";
    let rows = [
        (named, "{'a/:1':1,'xy':[null]}", ""),
        (
            "{'patternProperties':{'a':{}},'dependencies':{'a':['b'],'b':{'maxProperties':1}}}",
            "{'a':1}",
            "b: the required property is missing",
        ),
        (
            "{'patternProperties':{'a':{}},'dependencies':{'a':['b'],'b':{'maxProperties':1}}}",
            "{'a':1,'b':1}",
            "the size 2 breaks maxProperties 1",
        ),
        (named, "{}", "a/:1: the required property is missing"),
        (named, "{'a/:1':0}", "a/:1: 0 breaks minimum 1"),
        (named, "{'a/:1':3}", "a/:1: 3 breaks maximum 2"),
        (named, "{'a/:1':1,'xy':[null,1]}", "xy[1]: expected null, but found integer"),
        (named, "{'a/:1':1,',0,:':1}", ",0,:: the schema does not allow it"),
        ("{'additionalProperties':false}", "{'z':1}", "z: the schema does not allow it"),
        ("{'dependencies':{'a':['b']}}", "{'a':1}", "b: the required property is missing"),
        ("{'propertyNames':{'maxLength':1}}", "{'a':1,'bc':1}", "bc: the name does not fit 'propertyNames'"),
        ("{'items':[{}],'additionalItems':false}", "[1,2]", "[1]: the schema does not allow it"),
        ("{'oneOf':[{'minimum':1},{'maximum':2}]}", "2", "it fits 2 alternatives of oneOf"),
        ("{'anyOf':[{'minimum':3},{'maximum':1}]}", "2", "a number fits none of the alternatives"),
        ("{'anyOf':[{'type':'null'},{'enum':['a',1]}]}", "'b'", "'b' is none of the allowed values"),
        ("{'contains':{'const':1},'maxContains':1}", "[1,1]", "too many of its items fit 'contains'"),
        (
            "{'anyOf':[{'properties':{'a':{'const':1}}},{}],'unevaluatedProperties':false}",
            "{'a':2}",
            "a: the schema does not allow it",
        ),
    ];
    expect(rows.map(|(text, value, wanted)| (check(&parse(text), value), wanted)));
}

#[test]
fn dynamic_references_and_metaschemas_are_followed() {
    let list = "'list':{'$id':'list','items':{'$dynamicRef':'#item'},'$defs':{'any':{'$dynamicAnchor':'item'}}}";
    let of = |name: &str| {
        format!("'{name}':{{'$id':'{name}','$ref':'list','$defs':{{'i':{{'$dynamicAnchor':'item','type':'{name}'}}}}}}")
    };
    let lists = parse(&format!("{{{MODERN},'properties':{{{},{},{list}}}}}", of("null"), of("string")));
    let meta = parse("{'properties':{'s':{'$ref':'https://json-schema.org/draft/2020-12/schema'}}}");
    expect([
        (check(&lists, "{'null':[null],'string':['a'],'list':[1]}"), ""),
        (check(&lists, "{'string':[null]}"), "string[0]: expected string, but found null"),
        (check(&meta, "{'s':{'items':{'minLength':1}}}"), ""),
        (check(&meta, "{'s':{'items':{'minLength':-1}}}"), "s.items.minLength: -1 breaks minimum 0"),
    ]);
}

#[test]
fn a_stored_schema_is_usable_although_it_breaks_its_metaschema() {
    let rows = [
        "{'$schema':'https://schemas.invalid/own','$id':'not a uri','type':['string','string'],'title':1}",
        "{'type':'string','required':['a','a'],'minLength':-1.5,'maxLength':1e30,'uniqueItems':'yes','format':'email'}",
        "{'$ref':'#/definitions/a b','definitions':{'a b':{'type':'string'},'unused':{'$ref':'https://schemas.invalid/x'}}}",
        "{'type':'string','contentEncoding':'base64','contentMediaType':'application/json','x-unit':7}",
    ];
    for schema in rows.map(parse) {
        expect([
            (as_new(&schema), ""),
            (check(&schema, "'?'"), ""),
            (check(&schema, "1"), "expected string, but found integer"),
        ]);
    }
}

#[test]
fn a_part_that_cannot_be_checked_is_named_and_refuses_only_a_new_schema() {
    let rows = [
        ("'not':{'propertyNames':{'pattern':'('}}", "the pattern ( cannot be checked"),
        ("'patternProperties':{'(':false},'additionalProperties':false", "the pattern ( cannot be checked"),
        ("'not':{'$ref':'http://json-schema.org/draft-07/schema#/properties'}", "must be a string"),
        ("'oneOf':[{'$ref':'https://schemas.invalid/a'},{}]", "the registry loads no files or URLs"),
        (&format!("'unevaluatedProperties':false,{}", doubled("anyOf", 15, "{}")), "depend on too many subschemas"),
    ];
    for (keywords, reason) in rows {
        let schema = parse(&format!("{{'required':['id'],{keywords}}}"));
        assert!(
            as_new(&schema).contains(reason) && schema.unchecked().is_some(),
            "{keywords:.80}: {}",
            as_new(&schema)
        );
        expect([(check(&schema, "{'id':1}"), ""), (check(&schema, "{}"), "id: the required property is missing")]);
    }
}

#[test]
fn alternatives_that_share_a_recursive_subschema_do_not_double_the_work() {
    let branch = |n: usize| format!("{{'properties':{{'a':{{'$ref':'#'}},'z':{{'const':{n}}}}}}}");
    let schema = parse(&format!("{{'anyOf':[{}],'unevaluatedProperties':false}}", numbered(8, ",", branch)));
    let (flaw, steps) = counted(&schema, &nested("{'a':", "{}", ",'z':7}", 50));
    assert!(flaw.is_empty() && steps < 1_000_000, "{steps} steps: {flaw}");
}

#[test]
fn a_limit_says_so_and_a_new_schema_that_needs_it_is_refused() {
    let steps = "LIMIT it needs too many steps to be checked";
    let (all, any) =
        (parse(&format!("{{{}}}", doubled("allOf", 40, "{'minimum':0}"))), doubled("anyOf", 40, "{'type':'null'}"));
    let unique = parse(&format!("{{'allOf':[{}]}}", ["{'uniqueItems':true}"; 2_000].join(",")));
    expect([
        (as_new(&all), "…too much work for a check; refer to each subschema less often"),
        (check(&all, "1"), steps),
        (check(&parse(&format!("{{'not':{{{any}}},{any}}}")), "1"), steps),
        (check(&unique, &format!("['{}']", "x".repeat(10_000))), steps),
    ]);
}

#[test]
fn the_deepest_check_fits_three_quarters_of_a_threads_stack() {
    let recursive = |open: &str, close: &str| parse(&nested(open, "{'items':{'$ref':'#'}}", close, 4));
    let too_deep = "LIMIT it is nested too deep for its schema, in 400 subschemas";
    let dependent = "{'patternProperties':{'b':{}},'allOf':[{}],'dependencies':{'b':[],'a':";
    let widest = nested(dependent, "{'patternProperties':{'b':{}},'additionalProperties':{'$ref':'#'}}", "}}", 2);
    let checks = move || {
        let (deep, conditions) = (nested("[", "", "]", 200), recursive("{'unevaluatedItems':false,'anyOf':[", ",{}]}"));
        expect([
            (check(&parse("{'anyOf':[{'type':'null'},{'items':{'$ref':'#'}}]}"), &deep), ""),
            (check(&recursive("{'oneOf':[false,", "]}"), &deep), too_deep),
            (check(&recursive("{'type':'array','if':", ",'else':false}"), &deep), too_deep),
            (check(&conditions, &deep), too_deep),
            (check(&parse(&widest), &nested("{'a':", "1", "}", 200)), too_deep),
        ]);
    };
    #[expect(clippy::disallowed_methods, reason = "the test needs a stack of this size")]
    std::thread::Builder::new().stack_size(3 << 19).spawn(checks).unwrap().join().unwrap();
}

/// The crate's tables have random seeds, and a limit must hit the same values on every node.
#[test]
fn each_compilation_counts_the_same_steps() {
    let properties = numbered(40, ",", |n| format!("'p{n}':{{'items':{{'minimum':{n}}}}}"));
    let text = format!(
        "{{'anyOf':[{{'properties':{{{properties}}},'required':['p1','p2','p3']}},{{'patternProperties':{{'p':{{}},'1':{{}}}}}}],
           'dependencies':{{'p1':['p2'],'p3':{{'minProperties':2}}}},'unevaluatedProperties':false}}"
    );
    let value = format!("{{{}}}", numbered(40, ",", |n| format!("'p{n}':[20,20]")));
    let results = std::collections::BTreeSet::from_iter((0..20).map(|_| counted(&parse(&text), &value)));
    assert_eq!(results.len(), 1, "{results:?}");
}
