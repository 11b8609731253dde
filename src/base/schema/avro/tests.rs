use crate::Schema;
use crate::breaks::Direction::{Backward, Forward};
use crate::source::Format::Avro;
use crate::testing::*;

/// The tables write JSON with single quotes.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn parse(text: &str) -> Schema {
    Schema::parse(Avro, &json(text), &[]).unwrap()
}

fn register(text: &str) -> String {
    stored(Avro, &json(text), &[]).replace('"', "'")
}

/// Returns a record with the fields `a`, `b` and so on. Further attributes may follow each type.
fn record(name: &str, types: &[&str]) -> String {
    let fields = types.iter().zip('a'..).map(|(rest, name)| format!("{{'name':'{name}','type':{rest}}}"));
    format!("{{'type':'record','name':'{name}','fields':[{}]}}", Vec::from_iter(fields).join(","))
}

const PAIR: &str = "{'type':'fixed','name':'Pair','size':2}";
const PRICE: &str = "{'type':'bytes','logicalType':'decimal','precision':5,'scale':2}";

#[test]
fn texts_are_stored_as_java_prints_them() {
    let rows = [
        ("\u{feff}{ 'type' :\r\n 'string' } // a name", "'string'"),
        ("{'z':1.50,'type':'int','a':[1e7,0.00012]}", "{'type':'int','z':1.5,'a':[1.0E7,1.2E-4]}"),
        (
            "{'aliases':['shop.Old','.Older','Older','x.Oldest'],'size':1,'doc':'d','name':'shop.Id','type':'fixed'}",
            "{'type':'fixed','name':'Id','namespace':'shop','doc':'d','size':1,'aliases':['Old','Older','x.Oldest']}",
        ),
        (
            &record("shop.Order", &["{'type':'enum','namespace':'shop','name':'E','symbols':[]}", "'shop.E'"]),
            "…'fields':[{'name':'a','type':{'type':'enum','name':'E','symbols':[]}},{'name':'b','type':'E'}]}",
        ),
        (
            &record("R", &["'float','x':1,'aliases':['o'],'order':'IGNORE','default':'2','doc':'d'"]),
            "…'type':'float','doc':'d','default':2.0,'order':'ignore','aliases':['o'],'x':1}]}",
        ),
        (&record("R", &["'Pair'", PAIR]), &record("R", &[PAIR, "'Pair'"])),
        (&record("R", &[PAIR, PAIR]), &record("R", &[PAIR, "'Pair'"])),
    ];
    expect(rows.map(|(text, wanted)| (register(text), wanted)));
}

#[test]
fn normalizing_sorts_properties_behind_those_of_the_logical_type() {
    let schema = parse("{'type':'bytes','z':1,'scale':1,'a':2,'precision':3,'logicalType':'decimal'}");
    let wanted = "{'type':'bytes','logicalType':'decimal','precision':3,'scale':1,'a':2,'z':1}";
    assert_eq!(schema.normalized().unwrap(), json(wanted));
    let aliased = parse("{'type':'fixed','name':'n.F','size':1,'aliases':['.B','A']}");
    assert!(aliased.normalized().unwrap().ends_with(&json("['A','B']}")));
}

#[test]
fn imported_types_are_named_until_the_schema_is_resolved() {
    let text = json(&record("R", &["'Pair'"]));
    let schema = Schema::parse(Avro, &text, &imports(&[("Pair", &json(PAIR))])).unwrap();
    assert_eq!((schema.text(), schema.resolved()), (&*text, Some(json(&record("R", &[PAIR])))));
    let broken = stored(Avro, &text, &imports(&[("Pair", "{}")]));
    assert_eq!(broken, "in the reference Pair: \"type\" is missing");
}

#[test]
fn a_broken_schema_is_refused_with_its_reason() {
    let rows = [
        ("", "it is not JSON: expected a value at line 1, column 1"),
        ("'Pair'", "the type Pair is not defined; correct its name, or add a reference to it"),
        (&record("R", &["['int',{'type':'int'}]"]), "a union has the type int twice"),
        (&record("R", &["[['int']]"]), "a union cannot hold another union directly"),
        (&record("R", &["{'type':'array'}"]), "R.a: 'items' is missing"),
        (&record("R", &[PAIR, &PAIR.replace('2', "3")]), "R.b: the type Pair is defined twice"),
        ("{'type':'enum','name':'E','symbols':['A','A']}", "E: the symbol A is listed twice"),
        (&record("int", &[]), "int: a type cannot be named int"),
    ];
    expect(rows.map(|(text, wanted)| (register(text), wanted)));
}

#[test]
fn bad_names_and_defaults_can_be_imported_but_not_registered() {
    let bad_name = "…is no valid name; use letters, digits and _, and begin with no digit";
    let rows = [
        (record("my-shop.R", &[]), bad_name),
        ("{'type':'fixed','name':'F','size':1,'aliases':['1st']}".into(), bad_name),
        (
            record("R", &["'int','default':2147483648"]),
            "R.a: the default 2147483648 is no value of the field's type, int",
        ),
        (record("R", &["'double','default':'inf'"]), "R.a: the default 'inf' is no value of the field's type, double"),
        (record("R", &["'R','default':{}"]), "R.a: it is nested more than 200 levels deep"),
    ];
    expect(rows.map(|(text, wanted)| (register(parse(&text).text()), wanted)));
}

#[test]
fn an_incompatible_schema_names_each_field_that_breaks() {
    let order = |age: &str, more: &[&str]| {
        let customer = format!("{{'type':'record','name':'C','fields':[{{'name':'age','type':'{age}'}}]}}");
        parse(&record("Order", &[&[&*customer], more].concat()).replace("'a'", "'customer'"))
    };
    let (old, new) = (order("int", &["'long'"]), order("string", &["'int'", "'int'"]));
    let backward = "Order.customer.age: int became string | Order.b: long became int | \
                    Order.c: a field without a default was added";
    assert_eq!(breaks(&old, &new, Backward, false), backward);
    assert_eq!(breaks(&old, &new, Forward, false), "Order.customer.age: int became string");
}

#[test]
fn types_resolve_as_the_specification_says() {
    let symbols = |rest: &str| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    let list = record("R", &["['null','R']"]);
    let rows = [
        ("'int'", "'double'", ""),
        ("'string'", PRICE, ""),
        ("'int'", "['null','long']", ""),
        ("['null','int']", "'int'", "[null, int] became int"),
        ("['null','int']", "['int']", "null was removed from the union"),
        ("{'type':'map','values':'long'}", "{'type':'map','values':'int'}", "[]: long became int"),
        (PAIR, &PAIR.replace('2', "3"), "Pair: the size 2 became 3"),
        (PAIR, &PAIR.replace("Pair", "other.Pair"), ""),
        (PAIR, &PAIR.replace("Pair", "Two"), "Two: fixed Pair became fixed Two"),
        (PAIR, &PAIR.replace("'Pair'", "'Two','aliases':['Pair']"), ""),
        (&symbols("['A','B']"), &symbols("['A']"), "E: the symbol B was removed, and the new enum has no default"),
        (&symbols("['A','B']"), &symbols("['A'],'default':'A'"), ""),
        (&record("R", &["'int'"]), &record("R", &["'int'", "'int','aliases':['a']", "'int','default':0"]), ""),
        (&list, &list, ""),
    ];
    expect(rows.map(|(old, new, wanted)| (breaks(&parse(old), &parse(new), Backward, false), wanted)));
}

#[test]
fn values_convert_between_bytes_and_json() {
    let twins = format!("[{},{}]", record("x.N", &[]), record("N", &[]));
    let rows: [(&str, &[u8], &str); _] = [
        (&record("R", &["'long'", "'string'", "'boolean'"]), b"\x7f\x04\xc3\xa9\x01", "{'a':-64,'b':'é','c':true}"),
        ("{'type':'map','values':{'type':'array','items':'int'}}", b"\x02\x02k\x04\x02\x04\0\0", "{'k':[1,2]}"),
        ("['null','int']", b"\x02\x06", "3"),
        ("['long','int']", b"\x02\x06", "{'int':3}"),
        (&twins, b"\x02", "{'N':{}}"),
        ("'float'", b"\0\0\x80\xff", "'-Infinity'"),
        ("'bytes'", b"a\xff", "'aÿ'"),
        (&format!("[{PRICE}]"), b"\0\x04\xff\x7f", "-1.29"),
        ("{'type':'int','logicalType':'date'}", b"\x01", "'1969-12-31'"),
        ("{'type':'long','logicalType':'timestamp-millis'}", b"\x02", "'1970-01-01T00:00:00.001Z'"),
    ];
    for (text, bytes, value) in rows {
        assert_eq!(read(&parse(text), bytes), json(value));
        assert_eq!(parse(text).payload_of(&json(value), None).unwrap(), bytes, "{value}");
    }
}

#[test]
fn bad_bytes_name_their_field() {
    let schema = parse(&record("R", &["{'type':'array','items':['int','string']}"]));
    let rows: [(&[u8], &str); _] = [
        (b"\x01\x04\0\x02\0", "{\"a\":[{\"int\":1}]}"),
        (b"\x01\x06\0\x02\0", "R.a: a block has another size than it states"),
        (b"\x04\0\0", "R.a[1]: the data ends too early"),
        (b"\x02\x04", "R.a[0]: the union has no branch 2"),
        (b"\x02\0\x80\x80\x80\x80\x10\0", "R.a[0]: 2147483648 is too large for an int"),
        (b"\x02\x02\x02\xff\0", "R.a[0]: the string is not UTF-8"),
        (b"\x02\x02\x01", "R.a[0]: its length is negative"),
        (b"\0\0", "1 of its bytes are left after the last field"),
    ];
    expect(rows.map(|(bytes, wanted)| (read(&schema, bytes), wanted)));
}

#[test]
fn json_takes_defaults_and_names_its_bad_field() {
    let schema = parse(&record("R", &["['null','int']", &format!("{PRICE},'default':'d'")]));
    let rows = [
        ("{'a':{'int':1}}", "{\"a\":1,\"b\":1.00}"),
        ("{}", "R.a: it is missing, and has no default"),
        ("{'a':1.5}", "R.a: expected int, but found 1.5"),
        ("{'a':1,'z':1}", "R.z: the schema has no such field"),
        ("{'a':1,'b':0.125}", "R.b: 0.125 does not fit 5 digits with 2 after the point"),
    ];
    expect(rows.map(|(value, wanted)| (round_trip(&schema, &json(value)), wanted)));
}

#[test]
fn deep_schemas_and_values_fit_the_stack_or_are_refused() {
    let too_deep = "…it is nested more than 200 levels deep";
    let (arrays, value) =
        (|levels| nested("{'type':'array','items':", "'int'", "}", levels), nested("[", "", "]", 199));
    // Printing moves each definition into the one before it.
    let chain = numbered(60, ",", |n| record(&format!("R{n}"), &[&format!("'R{}'", n + 1)]));
    let last = record("R60", &[&format!("'int','x':{}", nested("[", "", "]", 50))]);
    expect([
        (round_trip(&parse(&arrays(199)), &value), &*value),
        (breaks(&parse(&arrays(199)), &parse(&arrays(199)), Backward, false), ""),
        (register(&arrays(5_000)), too_deep),
        (register(&format!("[{chain},{last}]")), too_deep),
        (read(&parse(&record("R", &["'R'"])), b""), too_deep),
    ]);
}

#[test]
fn small_input_cannot_cause_much_work() {
    let double = |inner: String, n: usize| record(&format!("R{}", n + 1), &[&inner, &format!("'R{n}'")]);
    let long_default = record("R", &[&format!("'double','default':0.{}", "1".repeat(100_000))]);
    let records = format!("[{}]", ["{}"; 1_000].join(","));
    expect([
        (
            read(&parse("{'type':'array','items':'null'}"), b"\xfe\xff\xff\xff\x0f\0"),
            "…it is too large to be shown as JSON",
        ),
        (read(&parse(&(0..40).fold(record("R0", &[]), double)), b""), TOO_MANY_STEPS),
        (round_trip(&parse(&format!("{{'type':'array','items':{long_default}}}")), &records), TOO_MANY_STEPS),
    ]);
}

#[test]
fn a_billion_nulls_fit_and_bytes_that_fit_can_be_shown() {
    let nulls = parse("{'type':'array','items':'null'}");
    assert_eq!(nulls.check(payload(b"\xfe\xff\xff\xff\x0f\0"), &mut crate::bounds::Steps::of(10)), Ok(()));
    let sized = |length: usize| {
        let mut bytes = Vec::new();
        crate::framing::put_zigzag(&mut bytes, length as i64);
        [bytes, vec![1; length], vec![2]].concat()
    };
    let decimal = "{'type':'bytes','logicalType':'decimal','precision':9}";
    for (first, length) in [("'bytes'", 3 << 20), (decimal, 200)] {
        let shown = read(&parse(&record("R", &[first, "'int'"])), &sized(length));
        assert_eq!(shown.matches(r"\u0001").count(), length, "{shown:.100}");
    }
}

#[test]
fn aliases_share_their_namespace() {
    let schema = super::parse::parse(&json("{'type':'fixed','name':'n.F','size':1,'aliases':['G']}"), &[]).unwrap();
    let named = schema.types[schema.root].named.as_ref().unwrap();
    assert!(std::sync::Arc::ptr_eq(&named.name.space, &named.aliases[0].space));
}

#[test]
fn a_union_takes_the_branch_that_keeps_the_value() {
    let rows = [
        ("['null','double','long']", "9007199254740993", "{'long':9007199254740993}"),
        ("['double','long']", "1152921504606847000", "{'long':1152921504606847000}"),
        ("['double','long']", "5", "{'double':5.0}"),
        ("['float','int']", "16777217", "{'int':16777217}"),
        ("['float','double']", "0.1", "{'double':0.1}"),
        ("['float','double']", "0.5", "{'float':0.5}"),
        ("['float','long']", "0.1", "{'float':0.1}"),
        (&format!("['double',{PRICE}]"), "0.1", "{'bytes':0.10}"),
        ("['bytes','string']", "'é'", "{'string':'é'}"),
        ("['double','string']", "'NaN'", "{'string':'NaN'}"),
        (
            &format!("[{},{}]", record("A", &["'double'"]), record("B", &["'long'"])),
            "{'a':9007199254740993}",
            "{'B':{'a':9007199254740993}}",
        ),
        ("['long','double']", "99999999999999999999", "99999999999999999999 fits no branch of the union"),
    ];
    let written = rows.map(|(text, value, wanted)| (round_trip(&parse(text), &json(value)).replace('"', "'"), wanted));
    expect(written);
}

#[test]
fn a_value_that_would_lose_something_is_refused() {
    let (nanos, inexact) =
        ("{'type':'long','logicalType':'timestamp-nanos'}", "the type cannot hold this time exactly");
    let rows = [
        ("'double'", "9007199254740993", "a double cannot hold 9007199254740993; the nearest is 9007199254740992.0"),
        ("'double'", "1e-400", "a double cannot hold 1e-400; the nearest is 0.0"),
        ("'double'", "0.10000000000000001", "0.1"),
        ("'float'", "3.14159265358979", "a float cannot hold 3.14159265358979; the nearest is 3.1415927"),
        ("'float'", "0.10000000149011612", "0.1"),
        ("'float'", "1e39", "expected float, but found 1e39"),
        ("'float'", "'NaN(0x1)'", "expected float, but found a string"),
        (&record("R", &["'float','default':3.14159265358979"]), "{}", "{'a':3.1415927}"),
        (PRICE, "1.25e2", "125.00"),
        (PRICE, "1e3", "1e3 does not fit 5 digits with 2 after the point"),
        (PRICE, "1e-3", "1e-3 does not fit 5 digits with 2 after the point"),
        (&PRICE.replace(":2", ":-2"), "1", "expected bytes, but found 1"),
        (nanos, "'2016-12-31T00:00:00.0000000011Z'", inexact),
        (nanos, "'2016-12-31T23:59:60Z'", inexact),
        (nanos, "'2016-12-31T01:00:00.0000000010+01:00'", "'2016-12-31T00:00:00.000000001Z'"),
        (&record("R", &["'int'"]), "{'a':1,'a':2}", "it has the key 'a' twice, at line 1, column 12"),
    ];
    let written = rows.map(|(text, value, wanted)| (round_trip(&parse(text), &json(value)).replace('"', "'"), wanted));
    expect(written);
}

#[test]
fn a_lapse_has_the_same_key_in_a_later_version() {
    use crate::lapse::Lapse;
    let text = record("db-1.my-table.R", &["'int','default':null", "'long','default':null", "'int','default':''"]);
    let lapses = Vec::from_iter(parse(&text.replace("'c'", "'c d'")).lapses().into_keys());
    let (space, name) = (Lapse::Namespace("db-1".into()), Lapse::Name("c d".into()));
    assert_eq!(lapses, [space, Lapse::Default("null"), name, Lapse::Default("a string")]);
}

#[test]
fn a_large_or_deep_schema_is_compared_with_a_changed_copy() {
    let wide_union = format!("[{}]", numbered(4_000, ",", |n| record(&format!("t{n}.Value"), &["'int'"])));
    let symbols = format!("{{'type':'enum','name':'E','symbols':[{}]}}", numbered(9_000, ",", |n| format!("'S{n}'")));
    let uses = numbered(1_000, ",", |n| format!("{{'name':'f{n}','type':'E'}}"));
    let shared_enum = record("R", &["'int'", &symbols]).replace("]}}]}", &format!("]}}}},{uses}]}}"));
    for text in [wide_union, shared_enum] {
        let changed = |to| breaks(&parse(&text), &parse(&text.replacen("'int'", to, 1)), Backward, false);
        assert_eq!(changed("'long'"), "");
        // In the union, any other record of that name can read the data.
        assert_eq!(changed("'string'"), if text.starts_with('[') { "" } else { "R.a: int became string" });
    }
    // Each type of the import holds the one before it.
    let chain = |first: &str| {
        let links = numbered(3_000, ",", |n| record(&format!("R{}", n + 1), &[&format!("['null','R{n}']")]));
        let all = json(&format!("[{},{links}]", record("R0", &[first])));
        Schema::parse(Avro, &json(&record("Top", &["'R3000'"])), &imports(&[("all", &all)])).unwrap()
    };
    let changed = |to| breaks(&chain("'int'"), &chain(to), Backward, false);
    expect([(changed("'long'"), ""), (changed("'string'"), "…a.a.a: int became string")]);
}
