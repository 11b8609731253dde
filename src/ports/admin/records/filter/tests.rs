use super::*;
use highwater_schema::source::Format;

fn outcome(filter: &str, value: &str, schema: Option<&str>) -> Result<bool, Unsearched> {
    let schema = schema.map(|text| Arc::new(Schema::parse(Format::Avro, text, &[]).unwrap()));
    let data = |part| match part {
        Part::Key => Ok(Data::Text(Json::Text("1.10".into()))),
        Part::Value => Ok(Data::Json(Json::parse(value).unwrap(), schema.clone())),
    };
    Filter::parse(filter).unwrap().passes(data, |_| {})
}

#[track_caller]
fn check(value: &str, schema: Option<&str>, found: &[&str], not_found: &[&str]) {
    let all = found.iter().map(|filter| (filter, true)).chain(not_found.iter().map(|filter| (filter, false)));
    let wrong = Vec::from_iter(all.filter(|(filter, wanted)| outcome(filter, value, schema) != Ok(*wanted)));
    assert!(wrong.is_empty(), "{value}: {wrong:?}");
}

#[test]
fn a_dot_may_part_two_keys_or_belong_to_one() {
    let values = [
        r#"{"a.log.level":"error"}"#,
        r#"{"a":{"log":{"level":"error"}}}"#,
        r#"{"a.log":{"level":"error"}}"#,
        r#"{"a":[{"log.level":"error"}]}"#,
        r#"{"a":{"log":{"level":"info"}},"a.log.level":"error"}"#,
    ];
    for (place, value) in values.into_iter().enumerate() {
        check(value, None, &["a.log.level = error"], &["a.log = error", "a.log.lev = error", "log.level = error"]);
        assert_eq!(outcome(r#""a.log.level" = error"#, value, None), Ok(place % 4 == 0));
    }
}

#[test]
fn quotes_name_any_key() {
    let value =
        r#"{"first name":"O'Neil \"x\"","a=b":{"größe":1},"$key":"own","":2,"m":[[1,2],[3]],"m[0]":7,"p":"C:\\t"}"#;
    let found = [
        r#""first name" = "O'Neil \"x\"""#,
        "`first name` ~ “o'neil”",
        "'a=b'.größe=1 AND $key = '1.10'",
        r#""$key" = own and "" = 2"#,
        r"m[0][1] = 2 and 'm'[1] = 3 and 'm[0]' = 7 and p = 'C:\t'",
        "",
    ];
    check(value, None, &found, &["$key = own", "$key = '1.1'", "m[1] = 1", "m[2] > 0"]);
}

#[test]
fn numbers_and_times_compare_exactly() {
    let value = r#"{"id":"9007199254740993","n":9007199254740993,"sum":0.10000000000000000001,"age":9,"zip":"01234",
        "code":"12e3","price":"12.50","far":"-Infinity","nan":"NaN(0xffc00000)","at":"2026-11-21T19:00:00.0005Z",
        "items":[{"price":2.5},{"price":12}],"word":"nan"}"#;
    let found = [
        "id = 9007199254740993 and id > 9007199254740992.5 and n > 9007199254740992.0 and sum > 0.1",
        "age<18 and age = 9.0 and age = '9' and items.price > 10 and price = 12.5 and zip = 01234 and zip > 999",
        "far < -1e400 and nan = NaN and word = nan",
        "at > 2026-11-21T19:00:00Z and at < 2026-11-21T20:00:00.001+01:00 and at > 2026 and at > 2026-11-21",
        "at = 2026-11-21T20:00:00.000500+01:00 and at > 1795287600000 and at < 1795287600001",
    ];
    let not_found = [
        "id = 9007199254740992",
        "n = 9007199254740992.0",
        "sum = 0.1",
        "zip = 1234",
        "code = 12000",
        "price = '12.5'",
        "items.price > 12",
        "age = nine",
    ];
    check(value, None, &found, &not_found);
    for filter in ["word > 18", "age > nine", "items < 1"] {
        assert_eq!(outcome(filter, value, None), Err(Unsearched::Incomparable));
        assert_eq!(outcome(&format!("{filter} and age = 1"), value, None), Ok(false));
    }
}

#[test]
fn a_missing_field_counts_as_null() {
    let value = r#"{"note":null,"word":"null","customer":{"name":"Ärzte"},"tags":[],"paid":true}"#;
    let found = [
        "note = null and missing = null and note.x = null and word = 'null' and word != null",
        "missing != 1 and note != 1 and tags != a and tags = [] and customer != null and customer ~ ärz",
        "paid = true",
    ];
    let not_found = [
        "missing != null",
        "note != null",
        "word = null",
        "note = 'null'",
        "note > 1",
        "note ~ nu",
        "customer = Ärzte",
    ];
    check(value, None, &found, &not_found);
}

#[test]
fn only_the_names_of_branches_are_passed_over() {
    let schema = r#"["long",{"type":"record","name":"card","fields":[]}]"#;
    let value =
        r#"{"a":{"card":{"bank":{"long":5}}},"b":{"Card":{"bank":5}},"c":{"string":"x"},"d":{"p.Card":{"e":1}}}"#;
    check(value, Some(schema), &["a.bank = 5", "a.card.bank.long = 5"], &["b.bank = 5", "c = x", "d.e = 1"]);
    check(value, None, &["c = x", "d.e = 1", "d.p.Card.e = 1"], &["a.bank = 5", "b.bank = 5"]);
}

#[test]
fn a_text_that_would_silently_find_nothing_is_refused() {
    for (filter, words) in [
        ("first name = a", "needs quotes"),
        ("a = in transit", "only `and`"),
        ("a = 1 or b = 2", "only `and`"),
        ("a = 1 and", "only `and`"),
        ("a=1&&b=2", "only `and`"),
        ("a => 1", "its sign"),
        ("a <> 1", "its sign"),
        ("a =", "no value"),
        ("a = 'x", "no end"),
        (r#"a = "C:\dir""#, "not doubled"),
        ("a..b = 1", "missing"),
        ("'a'b = 1", "no dot"),
    ] {
        assert!(Filter::parse(filter).is_err_and(|error| error.contains(words)), "{filter}");
    }
}
