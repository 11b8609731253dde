//! Writes each node as a small schema of draft 2020-12, from which the crate `jsonschema` compiles a unit.
//!
//! These schemas have no `$ref`, and only the subschemas that are small leaves. So the crate's work is in proportion to
//! their size, and every schema that has nodes passes its metaschema.
//!
//! With whole schemas, the crate's memory grows exponentially. About 25 levels that each name the next one twice take
//! more than 2 GiB: with `$dynamicAnchor` or `unevaluatedProperties` while compiling, and with `anyOf` for the error.

mod evaluated;

use super::nodes::*;
use super::patterns::Pattern;
use super::units::{Outline, RULE_KEYWORDS, Rule, alias_pattern};
use crate::bounds::Steps;
use crate::flaw::Flaw;
use indexmap::IndexSet;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A leaf with more values, or more bytes in them, is a unit. Each use would copy it otherwise.
const LEAF_VALUES_MAX: usize = 8;
const LEAF_BYTES_MAX: usize = 256;
/// Further uses of a leaf get a unit too.
const LEAF_COPIES_MAX: u8 = 8;
/// The work of matching the names of all properties with the patterns beside them.
const ALIAS_STEPS: u64 = 16 << 20;
const NAME_PATTERNS_MAX: usize = 1_000;
/// The crate needs as long for a pattern as for this many passes.
const PATTERN_PASSES: usize = 8;
/// The crate's table of properties degrades to a list if their names differ only in the middle.
const PROPERTIES_PER_PASS: usize = 32;
/// The memory of a compiled unit, subschema, keyword, and name or value.
const UNIT_BYTES: usize = 256;
const SUBSCHEMA_BYTES: usize = 224;
const KEYWORD_BYTES: usize = 224;
const NAME_BYTES: usize = 96;

type Keywords = Map<String, Value>;

pub(super) struct Lowering<'a> {
    schema: &'a JsonSchema,
    /// Leaves out each keyword by which a subschema that takes too much could refuse a value.
    is_relaxed: bool,
    /// The node of each unit. The list grows while units are written.
    pub nodes: IndexSet<NodeId>,
    pub rules: Vec<Rule>,
    /// Estimates the memory of the compiled units and the rules.
    pub bytes: usize,
    /// The part of `bytes` that serves `unevaluatedProperties` and `unevaluatedItems`.
    evaluated_bytes: usize,
    /// The unit that is being written, and the places of its patterns by their texts.
    outline: Outline,
    pattern_places: BTreeMap<&'a str, usize>,
    alias_steps: Steps,
    /// The number of copies of each node.
    copies: Vec<u8>,
}

impl<'a> Lowering<'a> {
    pub(super) fn new(schema: &'a JsonSchema, is_relaxed: bool) -> Lowering<'a> {
        let (nodes, alias_steps) = (IndexSet::from([schema.resolve(schema.root)]), Steps::of(ALIAS_STEPS));
        let (rules, outline, pattern_places) = Default::default();
        let (bytes, evaluated_bytes, copies) = (0, 0, vec![0; schema.nodes.len()]);
        Lowering {
            schema,
            is_relaxed,
            nodes,
            rules,
            bytes,
            evaluated_bytes,
            outline,
            pattern_places,
            alias_steps,
            copies,
        }
    }

    /// Fails if the unit would be too costly.
    pub(super) fn unit(&mut self, id: NodeId) -> Result<(Value, Outline), Flaw> {
        let node = &self.schema.nodes[id];
        self.outline = Outline { types: node.types, ..Outline::default() };
        let (mut out, mut all) = (self.leaf(node), Vec::from_iter(node.all_of.iter().map(|id| self.in_place(*id))));
        self.bytes += UNIT_BYTES;
        for (branches, is_exclusive) in [(&node.any_of, false), (&node.one_of, !self.is_relaxed)] {
            all.extend((!branches.is_empty()).then(|| self.choice(branches, is_exclusive)));
        }
        if let Some(id) = node.not.filter(|_| !self.is_relaxed) {
            out.insert("not".into(), self.in_place(id));
        }
        if let Some(ids) = node.condition.filter(|_| !self.is_relaxed) {
            out.extend(["if", "then", "else"].into_iter().zip(ids).map(|(key, id)| (key.into(), self.in_place(id))));
        }
        node.object.iter().for_each(|rules| self.object(rules, &mut out));
        node.array.iter().for_each(|rules| self.array(rules, &mut out));
        if !self.is_relaxed {
            self.unevaluated(id, &mut out, &mut all)?;
        }
        match &mut all[..] {
            [] => {}
            [Value::Object(only)] if only.keys().all(|key| key.ends_with("Of")) => out.append(only),
            _ => drop(out.insert("allOf".into(), all.into())),
        }
        let mut unit = Value::Object(out);
        if !std::mem::take(&mut self.pattern_places).is_empty() {
            self.use_aliases(&mut unit)?;
        }
        Ok((unit, std::mem::take(&mut self.outline)))
    }

    /// Returns a subschema: the leaf itself, or the rule that applies its unit.
    fn part(&mut self, id: NodeId) -> Value {
        self.bytes += SUBSCHEMA_BYTES;
        match self.schema.resolve(id) {
            ANYTHING => Value::Bool(true),
            NOTHING => Value::Bool(false),
            id if is_small_leaf(&self.schema.nodes[id]) && self.copies[id] < LEAF_COPIES_MAX => {
                self.copies[id] += 1;
                Value::Object(self.leaf(&self.schema.nodes[id]))
            }
            id => {
                let rule = Rule::Unit(self.nodes.insert_full(id).0);
                Value::Object(Keywords::from_iter([self.rule(rule)]))
            }
        }
    }

    /// Returns a subschema that applies to the unit's own value.
    fn in_place(&mut self, id: NodeId) -> Value {
        let part = self.part(id);
        self.outline.passes += usize::from(part.get(RULE_KEYWORDS[0]).is_none());
        part
    }

    /// Returns the keywords that have no subschemas.
    fn leaf(&mut self, node: &Node) -> Keywords {
        let mut out = Keywords::new();
        match node.types {
            Types::ALL => {}
            Types::NONE => drop(out.insert("enum".into(), json!([]))),
            types => drop(out.insert("type".into(), types.each().map(|one| one.to_string()).collect())),
        }
        let (of_numbers, of_sizes) = node.limits.iter().partition::<Vec<_>, _>(|one| one.applies_to == Types::NUMBER);
        for limit in of_sizes {
            // A size is a whole number, and no size is below a negative maximum.
            let (keyword, bound) = match float(limit) {
                bound if !limit.is_upper => (limit.keyword.into(), bound.ceil() as u64),
                bound if bound >= 0.0 => (limit.keyword.into(), bound as u64),
                _ => (limit.keyword.replace("max", "min"), u64::MAX),
            };
            out.insert(keyword, bound.into());
        }
        self.bytes += out.len() * KEYWORD_BYTES;
        if !of_numbers.is_empty() {
            let bounds = |is_upper| of_numbers.iter().filter(move |one| one.is_upper == is_upper).map(|one| float(one));
            let (above, below) = (bounds(false).fold(f64::MIN, f64::max), bounds(true).fold(f64::MAX, f64::min));
            out.extend([self.rule(Rule::Range { above, below, limits: of_numbers.into_iter().cloned().collect() })]);
        }
        out.extend(node.multiple_of.map(|step| self.rule(Rule::MultipleOf(step))));
        out.extend(node.pattern.clone().map(|pattern| self.rule(Rule::Pattern(pattern))));
        out.extend(node.values.as_ref().filter(|_| node.types != Types::NONE).map(|values| self.values(values)));
        out
    }

    /// The crate looks strings up in a table. It would compare numbers as floats.
    fn values(&mut self, values: &IndexSet<String>) -> (String, Value) {
        self.bytes += values.iter().map(|value| NAME_BYTES + 2 * value.len()).sum::<usize>();
        let as_string = |value: &String| serde_json::from_str::<Option<String>>(value).ok().map(Value::from);
        match values.iter().map(as_string).collect::<Option<Value>>() {
            Some(strings) => {
                self.bytes += KEYWORD_BYTES;
                ("enum".into(), strings)
            }
            None => self.rule(Rule::Values(values.clone())),
        }
    }

    fn choice(&mut self, branches: &[NodeId], is_exclusive: bool) -> Value {
        self.bytes += SUBSCHEMA_BYTES;
        let parts = Value::from_iter(branches.iter().map(|id| self.in_place(*id)));
        if is_exclusive { json!({"oneOf": parts}) } else { json!({"anyOf": parts}) }
    }

    fn object(&mut self, rules: &'a ObjectRules, out: &mut Keywords) {
        let properties =
            Keywords::from_iter(rules.properties.iter().map(|(name, id)| (self.name(name), self.part(*id))));
        let checked = rules.patterns.iter().filter(|(pattern, _)| pattern.is_checked());
        let patterns = Keywords::from_iter(checked.map(|(pattern, id)| (self.name_pattern(pattern), self.part(*id))));
        // Any property may match a pattern that is not checked.
        let additional = rules.additional.filter(|_| patterns.len() == rules.patterns.len());
        self.outline.passes += 2 + properties.len() / PROPERTIES_PER_PASS;
        self.bytes += 3 * KEYWORD_BYTES;
        for (key, members) in [("properties", properties), ("patternProperties", patterns)] {
            out.extend((!members.is_empty()).then(|| (key.into(), members.into())));
        }
        out.extend(additional.map(|id| ("additionalProperties".into(), self.part(id))));
        out.extend(rules.names.map(|id| ("propertyNames".into(), self.part(id))));
        out.extend((!rules.required.is_empty()).then(|| ("required".into(), self.names(&rules.required))));
        for (name, others) in &rules.dependent_names {
            self.outline.passes += 2 + others.len() / 8;
            self.bytes += SUBSCHEMA_BYTES + KEYWORD_BYTES;
            out.entry("dependentRequired").or_insert(json!({}))[self.name(name)] = self.names(others);
        }
        for (name, id) in &rules.dependent_schemas {
            self.outline.passes += 2;
            out.entry("dependentSchemas").or_insert(json!({}))[self.name(name)] = self.in_place(*id);
        }
    }

    fn array(&mut self, rules: &ArrayRules, out: &mut Keywords) {
        self.outline.passes += 1;
        self.bytes += 2 * KEYWORD_BYTES;
        if !rules.first_items.is_empty() {
            out.insert("prefixItems".into(), rules.first_items.iter().map(|id| self.part(*id)).collect());
        }
        out.extend(rules.other_items.map(|id| ("items".into(), self.part(id))));
        out.extend(rules.is_unique.then(|| ("uniqueItems".into(), true.into())));
        if let Some((id, least, most)) = rules.contains {
            out.extend([("contains".into(), self.part(id)), ("minContains".into(), least.into())]);
            out.extend((most != usize::MAX && !self.is_relaxed).then(|| ("maxContains".into(), most.into())));
        }
    }

    fn rule(&mut self, rule: Rule) -> (String, Value) {
        let keyword = rule.keyword();
        self.bytes += KEYWORD_BYTES + 2 * size_of::<Rule>();
        self.rules.push(rule);
        (keyword.into(), (self.rules.len() - 1).into())
    }

    fn names(&mut self, names: &IndexSet<String>) -> Value {
        names.iter().map(|name| self.name(name)).collect()
    }

    /// The crate keeps a name in the path of each keyword below it.
    fn name(&mut self, name: &str) -> String {
        self.bytes += NAME_BYTES + 6 * name.len();
        name.to_string()
    }

    fn name_pattern(&mut self, pattern: &'a Arc<Pattern>) -> String {
        self.outline.passes += PATTERN_PASSES;
        self.bytes += KEYWORD_BYTES;
        alias_pattern(*self.pattern_places.entry(&pattern.text).or_insert_with(|| {
            self.outline.name_patterns.push(pattern.clone());
            self.outline.name_patterns.len() - 1
        }))
    }

    /// Replaces the names of properties by their aliases. These are known only once the unit has all its patterns.
    fn use_aliases(&mut self, schema: &mut Value) -> Result<(), Flaw> {
        let too_many = || Flaw::new("an object has too many properties and patterns for them to be checked");
        if self.outline.name_patterns.len() > NAME_PATTERNS_MAX {
            return Err(too_many());
        }
        let Value::Object(keywords) = schema else { return Ok(()) };
        for (key, value) in keywords {
            let mut alias = |name: &str| self.outline.alias(name, &mut self.alias_steps).map_err(|_| too_many());
            match (key.as_str(), value) {
                ("properties" | "dependentRequired" | "dependentSchemas", Value::Object(members)) => {
                    for (name, mut member) in std::mem::take(members) {
                        rename_all(&mut member, &mut alias)?;
                        members.insert(alias(&name)?, member);
                    }
                }
                ("required", names) => rename_all(names, &mut alias)?,
                ("allOf", Value::Array(parts)) => parts.iter_mut().try_for_each(|part| self.use_aliases(part))?,
                ("if" | "then" | "else", part) => self.use_aliases(part)?,
                _ => {}
            }
        }
        Ok(())
    }
}

/// Renames the names in an array, and leaves any other value alone.
fn rename_all(names: &mut Value, alias: &mut impl FnMut(&str) -> Result<String, Flaw>) -> Result<(), Flaw> {
    for name in names.as_array_mut().into_iter().flatten() {
        *name = alias(name.as_str().unwrap_or_default())?.into();
    }
    Ok(())
}

fn is_small_leaf(node: &Node) -> bool {
    let is_small = |values: &IndexSet<String>| {
        values.len() <= LEAF_VALUES_MAX && values.iter().map(String::len).sum::<usize>() <= LEAF_BYTES_MAX
    };
    node.object.is_none()
        && node.array.is_none()
        && node.in_place().next().is_none()
        && node.values.iter().all(is_small)
}

fn float(limit: &Limit) -> f64 {
    limit.value.to_string().parse().expect("a number of JSON is a float")
}
