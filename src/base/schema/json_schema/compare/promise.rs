//! Tests the promise of a comparison with random schemas: a value that is valid under the old schema, and uses only its
//! declared properties, is valid under any new one that is called backward compatible. The validator is the judge.
//!
//! The schemas have no `default`, because the promise then holds only after the reader has filled it in.

use crate::Schema;
use crate::breaks::Direction::Backward;
use crate::source::Format;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::Union;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

const NAMES: [&str; 3] = ["a", "b", "ab"];
const PATTERNS: [&str; 3] = ["^a", "^b", "b$"];
const DRAFTS: [&str; 4] = [
    "https://json-schema.org/draft/2020-12/schema",
    "https://json-schema.org/draft/2019-09/schema",
    "http://json-schema.org/draft-07/schema#",
    "http://json-schema.org/draft-04/schema#",
];

fn scalars() -> Vec<Value> {
    vec![json!(null), json!(true), json!(0), json!(1), json!(2), json!(1.5), json!(""), json!("a"), json!("ab")]
}

fn values() -> impl Strategy<Value = Value> {
    select(scalars()).prop_recursive(2, 6, 2, |inner| {
        prop_oneof![
            1 => prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
            4 => prop::collection::btree_map(select(&NAMES[..]), inner, 0..3).prop_map(|members| json!(members)),
        ]
    })
}

fn keyword<T: Into<Value> + std::fmt::Debug>(
    keys: &'static [&'static str],
    value: impl Strategy<Value = T> + 'static,
) -> BoxedStrategy<Value> {
    (select(keys), value).prop_map(|(key, value)| json!({key: value.into()})).boxed()
}

fn merged(parts: Vec<Value>) -> Value {
    Value::Object(parts.iter().filter_map(Value::as_object).flat_map(Map::clone).collect())
}

fn schemas(depth: u32) -> BoxedStrategy<Value> {
    let types = ["null", "boolean", "integer", "number", "string", "array", "object", "object"];
    let sizes = &["minLength", "maxLength", "minItems", "maxItems", "minProperties", "minContains", "maxContains"];
    let names = || prop::sample::subsequence(&NAMES[..], 1..3);
    let mut keywords = vec![
        (8, keyword(&["type"], select(types.to_vec()))),
        (1, keyword(&["type"], prop::sample::subsequence(types[..7].to_vec(), 2))),
        (3, keyword(&["const"], select(scalars()))),
        (2, keyword(&["enum"], prop::collection::vec(values(), 1..4))),
        (2, keyword(&["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"], 1..3)),
        (2, keyword(sizes, 0..3)),
        (1, keyword(&["pattern"], select(&PATTERNS[..]))),
        (1, keyword(&["uniqueItems"], Just(true))),
        (4, keyword(&["required"], names())),
        (1, keyword(&["dependentRequired", "dependencies"], names().prop_map(|names| json!({"a": names})))),
        (3, keyword(&["additionalProperties", "unevaluatedProperties", "unevaluatedItems"], Just(false))),
    ];
    if depth > 0 {
        let inner = schemas(depth - 1);
        let member =
            prop_oneof![8 => inner.clone(), 1 => Just(json!({"$ref": "#"})), 1 => any::<bool>().prop_map(Value::from)];
        let map = |keys: &'static [&str]| {
            prop::collection::btree_map(select(keys), member.clone(), 1..3).prop_map(|it| json!(it))
        };
        let rest = &[
            "additionalProperties",
            "unevaluatedProperties",
            "items",
            "contains",
            "unevaluatedItems",
            "additionalItems",
        ];
        let condition = [inner.clone(), inner.clone(), inner.clone()];
        keywords.extend([
            (14, keyword(&["properties"], map(&NAMES))),
            (2, keyword(&["patternProperties"], map(&PATTERNS))),
            (4, keyword(rest, member.clone())),
            (1, keyword(&["prefixItems", "items"], prop::collection::vec(member.clone(), 1..3))),
            (12, keyword(&["allOf", "anyOf", "oneOf"], prop::collection::vec(inner.clone(), 1..4))),
            (2, keyword(&["not", "not", "propertyNames"], inner.clone())),
            (1, keyword(&["dependentSchemas", "dependencies"], inner.prop_map(|schema| json!({"a": schema})))),
            (3, condition.prop_map(|[test, then, other]| json!({"if": test, "then": then, "else": other})).boxed()),
        ]);
    }
    prop::collection::vec(Union::new_weighted(keywords), 1..4).prop_map(merged).boxed()
}

/// Collects the pointers of all subschemas that are objects.
fn places(schema: &Value, pointer: String, all: &mut Vec<String>) {
    for (key, value) in schema.as_object().into_iter().flatten().filter(|(key, _)| *key != "enum") {
        let holds_names = key.starts_with("dependen") || ["properties", "patternProperties"].contains(&key.as_str());
        match value {
            Value::Array(all_of) => {
                (0..).zip(all_of).for_each(|(n, one)| places(one, format!("{pointer}/{key}/{n}"), all))
            }
            Value::Object(map) if holds_names => {
                map.iter().for_each(|(name, one)| places(one, format!("{pointer}/{key}/{name}"), all))
            }
            _ => places(value, format!("{pointer}/{key}"), all),
        }
    }
    all.extend(schema.is_object().then_some(pointer));
}

/// Changes one subschema in one of the ways in which people do.
fn changed(mut schema: Value, (place, way, other): &(usize, usize, Value)) -> Value {
    let mut all = Vec::new();
    places(&schema, String::new(), &mut all);
    let part = schema.pointer_mut(&all[place % all.len()]).unwrap();
    let mut own = part.as_object().unwrap().clone();
    let key = own.keys().nth(way / 8 % own.len().max(1)).cloned().unwrap_or_default();
    *part = match (way % 8, own.remove(&key)) {
        (0, _) => Value::Object(own),
        (1, _) => merged(vec![part.clone(), other.clone()]),
        (2, _) => json!({["anyOf", "oneOf", "allOf"][way / 8 % 3]: [part, other]}),
        (3, Some(moved)) => merged(vec![Value::Object(own), json!({"allOf": [{key: moved}]})]),
        (4, _) => {
            let property = json!({NAMES[way / 8 % 3]: other});
            merged(vec![part.clone(), json!({"properties": merged(vec![part["properties"].clone(), property])})])
        }
        (5, Some(Value::Array(mut list))) if key.ends_with("Of") => {
            list.push(other.clone());
            merged(vec![Value::Object(own), json!({key: list})])
        }
        (6, Some(Value::Array(list))) if key.ends_with("Of") => merged(vec![Value::Object(own), list[0].clone()]),
        _ => other.clone(),
    };
    schema
}

fn parse(schema: &Value, draft: &str) -> Option<Schema> {
    Schema::parse(Format::Json, &merged(vec![schema.clone(), json!({"$schema": draft})]).to_string(), &[]).ok()
}

fn is_valid(schema: &Schema, value: &Value) -> bool {
    schema.payload_of(&value.to_string(), None).is_ok()
}

/// Finds the properties that a schema declares for a value: those of the subschemas that the value fits.
struct Declarations<'a> {
    root: &'a Value,
    draft: &'a str,
    parsed: BTreeMap<String, Option<Schema>>,
}

impl<'a> Declarations<'a> {
    fn fits(&mut self, schema: &Value, value: &Value) -> bool {
        let whole = json!({"allOf": [schema], "definitions": {"root": self.root}}).to_string();
        let whole = whole.replace("\"#\"", "\"#/definitions/root\"");
        let parse = |text: &String| parse(&serde_json::from_str(text).unwrap(), self.draft);
        self.parsed.entry(whole).or_insert_with_key(parse).as_ref().is_some_and(|it| is_valid(it, value))
    }

    fn collect(&mut self, schema: &'a Value, value: &Value, all: &mut Vec<&'a Value>) {
        if schema["$ref"] == "#" {
            self.collect(self.root, value, all);
            return;
        }
        all.push(schema);
        let listed = ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|key| schema[key].as_array()).flatten();
        let mut below = Vec::from_iter(listed);
        if !self.draft.contains("04") && schema["if"].is_object() {
            below.extend([&schema["if"], &schema[if self.fits(&schema["if"], value) { "then" } else { "else" }]]);
        }
        for one in below.into_iter().filter(|one| one.is_object()) {
            if self.fits(one, value) {
                self.collect(one, value, all);
            }
        }
    }

    fn cover(&mut self, schemas: Vec<&'a Value>, value: &Value) -> bool {
        let mut all = Vec::new();
        schemas.into_iter().for_each(|schema| self.collect(schema, value, &mut all));
        match value {
            Value::Object(members) => members.iter().all(|(name, member)| {
                let own = Vec::from_iter(all.iter().filter_map(|schema| schema["properties"].get(name)));
                let is_required =
                    |schema: &&Value| schema["required"].as_array().is_some_and(|it| it.contains(&json!(name)));
                (!own.is_empty() || all.iter().any(is_required)) && self.cover(own, member)
            }),
            Value::Array(items) => items.iter().all(|item| {
                let plain = all.iter().filter(|schema| schema.get("prefixItems").is_none());
                self.cover(plain.map(|schema| &schema["items"]).filter(|it| it.is_object()).collect(), item)
            }),
            _ => true,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(96) })]

    #[test]
    fn a_compatible_schema_takes_the_values_of_the_old_one(
        first in schemas(2),
        changes in prop::collection::vec((0..1_000_usize, 0..48_usize, schemas(1)), 8),
        draft in prop_oneof![select(&DRAFTS[..1]), select(&DRAFTS[..])],
        samples in prop::collection::vec(values(), 100),
    ) {
        let versions = changes.chunks(2).map(|two| two.iter().fold(first.clone(), changed));
        let versions = versions.chain(changes.iter().map(|one| changed(first.clone(), one))).chain([first.clone()]);
        let versions = Vec::from_iter(versions.filter_map(|text| {
            let schema = parse(&text, draft)?;
            let verdicts = Vec::from_iter(samples.iter().map(|sample| is_valid(&schema, sample)));
            Some((text, schema, verdicts))
        }));
        let Some(original) = versions.last() else { return Ok(()) };
        for pair in versions.iter().flat_map(|other| [(original, other), (other, original)]) {
            let ((old_text, old, was_valid), (new_text, new, is_valid)) = pair;
            let mut declarations = Declarations { root: old_text, draft, parsed: BTreeMap::new() };
            for is_lenient in [false, true] {
                let is_compatible = new.breaks(old, Backward, is_lenient, &mut drop).is_empty();
                prop_assert!(is_compatible || old_text != new_text, "{old_text} breaks itself");
                // Without LENIENT, only a `oneOf` may leave undeclared properties aside.
                let counts_all = !is_lenient && !new_text.to_string().contains("oneOf");
                let lost = samples.iter().zip(was_valid).zip(is_valid).filter(|((_, was), is)| is_compatible && **was && !**is);
                for ((sample, _), _) in lost {
                    let is_declared = counts_all || declarations.cover(vec![old_text], sample);
                    prop_assert!(!is_declared, "{draft}, lenient {is_lenient}: {old_text} became {new_text}, which refuses {sample}");
                }
            }
        }
    }
}
