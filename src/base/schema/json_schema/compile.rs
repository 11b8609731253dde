//! Turns the JSON of a schema into nodes. Only the subschemas that the root leads to are read.

use super::constants;
use super::dynamic::{ScopeId, Scopes};
use super::metaschemas;
use super::nodes::*;
use super::numbers::Number;
use super::patterns::Patterns;
use super::resources::{Draft, Located, Resources};
use crate::bounds::{DEPTH_MAX, too_deep};
use crate::flaw::{Flaw, brief};
use crate::json::Json;
use crate::source::Import;
use indexmap::IndexSet;
use std::collections::{BTreeMap, BTreeSet};

/// Each keyword with the type that it bounds, and whether it is an upper bound.
const LIMITS: [(&str, Types, bool); 10] = [
    ("minimum", Types::NUMBER, false),
    ("maximum", Types::NUMBER, true),
    ("exclusiveMinimum", Types::NUMBER, false),
    ("exclusiveMaximum", Types::NUMBER, true),
    ("minLength", Types::STRING, false),
    ("maxLength", Types::STRING, true),
    ("minItems", Types::ARRAY, false),
    ("maxItems", Types::ARRAY, true),
    ("minProperties", Types::OBJECT, false),
    ("maxProperties", Types::OBJECT, true),
];

pub(crate) fn compile(tree: &Json, imports: &[Import]) -> Result<JsonSchema, Flaw> {
    let in_import = |import: &Import, flaw| Flaw::new(format!("in the reference {}: {flaw}", brief(&import.name)));
    let parsed =
        imports.iter().map(|one| Ok((one.name.as_str(), Json::parse(&one.text).map_err(|flaw| in_import(one, flaw))?)));
    let mut imports = parsed.collect::<Result<Vec<_>, Flaw>>()?;
    let own = imports.len();
    imports.extend(metaschemas::wanted_by(tree, &imports));
    // A stored schema stays usable even if its dynamic references or a metaschema lead to an error.
    nodes_of(tree, &imports, true)
        .or_else(|flaw| Ok(JsonSchema { unchecked: Some(flaw), ..nodes_of(tree, &imports[..own], false)? }))
}

fn nodes_of(tree: &Json, imports: &[(&str, Json)], is_dynamic: bool) -> Result<JsonSchema, Flaw> {
    let (resources, root) = Resources::of(tree, imports);
    let scopes = Scopes::of(imports.iter().map(|(_, json)| json).chain([tree]).filter(|_| is_dynamic))?;
    let nodes = vec![Node::default(), Node { types: Types::NONE, ..Node::default() }];
    let (ids, waiting, patterns) = Default::default();
    let mut compiler = Compiler { resources, scopes, scope: 0, nodes, ids, waiting, patterns, dangling: None };
    let root = compiler.id_of(root, "")?;
    while let Some((id, name, located, scope)) = compiler.waiting.pop() {
        compiler.scope = scope;
        compiler.scopes.count(located.json)?;
        compiler.nodes[id] = compiler.node(&located, name).map_err(|flaw| flaw.within(name))?;
    }
    let Compiler { mut nodes, patterns, dangling, .. } = compiler;
    let mut heights = vec![Height::Unknown; nodes.len()];
    let by_height = (0..nodes.len()).map(|id| Ok((height(&nodes, id, &mut heights, 0)?, id)));
    for (_, id) in by_height.collect::<Result<BTreeSet<_>, Flaw>>()? {
        constants::gather(&mut nodes, id);
    }
    nodes.shrink_to_fit();
    Ok(JsonSchema {
        targets: (0..nodes.len()).map(|id| target(&nodes, id)).collect(),
        nodes,
        root,
        pattern_bytes: patterns.bytes,
        unchecked: dangling.or(patterns.unchecked),
        title: tree.get("title").and_then(Json::as_text).map(str::to_string),
    })
}

struct Compiler<'a> {
    resources: Resources<'a>,
    scopes: Scopes<'a>,
    /// The scope of the node that is being read.
    scope: ScopeId,
    nodes: Vec<Node>,
    /// By the address of their JSON, and their scope.
    ids: BTreeMap<(*const Json, ScopeId), NodeId>,
    /// The nodes that have a place but no rules yet, each with its property's name for messages.
    waiting: Vec<(NodeId, &'a str, Located<'a>, ScopeId)>,
    patterns: Patterns,
    /// Names the first reference without a target. It takes any value.
    dangling: Option<Flaw>,
}

impl<'a> Compiler<'a> {
    fn id_of(&mut self, located: Located<'a>, name: &'a str) -> Result<NodeId, Flaw> {
        let scope = self.scopes.enter(self.scope, &located, &self.resources);
        match located.json {
            Json::Bool(takes_all) => Ok(if *takes_all { ANYTHING } else { NOTHING }),
            Json::Object(_) => Ok(*self.ids.entry((located.json, scope)).or_insert_with(|| {
                self.waiting.push((self.nodes.len(), name, located, scope));
                self.nodes.push(Node::default());
                self.nodes.len() - 1
            })),
            other => {
                Err(Flaw::new(format!("a schema must be an object or a boolean, not {}", other.kind())).within(name))
            }
        }
    }

    fn node(&mut self, at: &Located<'a>, name: &str) -> Result<Node, Flaw> {
        let mut node = Node { has_default: at.json.get("default").is_some(), ..Node::default() };
        for key in ["$ref", "$dynamicRef", "$recursiveRef"] {
            if let Some(reference) = typed(at, key, "a string", Json::as_text)? {
                let target = self.resources.find(at, reference).unwrap_or_else(|flaw| {
                    self.dangling.get_or_insert(flaw.within(name));
                    None
                });
                let target = target.map(|found| self.scopes.target(self.scope, (key, reference), found));
                node.all_of.push(target.map_or(Ok(ANYTHING), |target| self.id_of(target, reference))?);
            }
        }
        if at.draft < Draft::Modern && at.json.get("$ref").is_some() {
            return Ok(node);
        }
        node.types = typed(at, "type", "the name of a type, or an array of those", types)?.unwrap_or_default();
        node.values =
            typed(at, "enum", "an array", Json::as_list)?.map(|values| values.iter().map(canonical).collect());
        if let Some(only) = at.json.get("const").map(canonical) {
            let is_listed = node.values.as_ref().is_none_or(|values| values.contains(&only));
            node.values = Some(is_listed.then_some(only).into_iter().collect());
        }
        node.lists_containers = node.values.iter().flatten().any(|value| value.starts_with(['{', '[']));
        node.all_of.extend(self.list(at, "allOf")?);
        (node.any_of, node.one_of, node.not) =
            (self.list(at, "anyOf")?, self.list(at, "oneOf")?, self.single(at, "not")?);
        if let Some(condition) = self.single(at, "if")? {
            node.condition = Some([
                condition,
                self.single(at, "then")?.unwrap_or(ANYTHING),
                self.single(at, "else")?.unwrap_or(ANYTHING),
            ]);
        }
        node.limits = limits(at)?;
        node.multiple_of =
            typed(at, "multipleOf", "a number above 0", |json| number(json).filter(|step| step.is_positive()))?;
        node.pattern = typed(at, "pattern", "a string", Json::as_text)?.map(|text| self.patterns.get(text));
        (node.object, node.array) = (self.object_rules(at)?, self.array_rules(at)?);
        Ok(node)
    }

    fn object_rules(&mut self, at: &Located<'a>) -> Result<Option<Box<ObjectRules>>, Flaw> {
        let members = |key| typed(at, key, "an object", Json::as_object).map(|object| object.into_iter().flatten());
        let mut rules = ObjectRules {
            additional: self.single(at, "additionalProperties")?,
            unevaluated: self.single(at, "unevaluatedProperties")?,
            names: self.single(at, "propertyNames")?,
            required: typed(at, "required", "an array of strings", names)?.unwrap_or_default(),
            ..ObjectRules::default()
        };
        for (name, json) in members("properties")? {
            rules.properties.insert(name.clone(), self.id_of(at.child(json), name)?);
        }
        for (text, json) in members("patternProperties")? {
            rules.patterns.push((self.patterns.get(text), self.id_of(at.child(json), text)?));
        }
        for (name, json) in
            members("dependencies")?.chain(members("dependentRequired")?).chain(members("dependentSchemas")?)
        {
            match names(json) {
                Some(others) => drop(rules.dependent_names.insert(name.clone(), others)),
                None => drop(rules.dependent_schemas.insert(name.clone(), self.id_of(at.child(json), name)?)),
            }
        }
        let has_schemas = rules.additional.or(rules.unevaluated).or(rules.names).is_some();
        let counts = [
            rules.properties.len(),
            rules.patterns.len(),
            rules.required.len(),
            rules.dependent_names.len(),
            rules.dependent_schemas.len(),
        ];
        Ok((has_schemas || counts != [0; 5]).then(|| Box::new(rules)))
    }

    fn array_rules(&mut self, at: &Located<'a>) -> Result<Option<Box<ArrayRules>>, Flaw> {
        let (first_items, other_items) = match at.json.get("items") {
            Some(Json::List(items)) if items.is_empty() => (Vec::new(), self.single(at, "additionalItems")?),
            Some(Json::List(_)) => (self.list(at, "items")?, self.single(at, "additionalItems")?),
            _ => (self.list(at, "prefixItems")?, self.single(at, "items")?),
        };
        let count = |key| typed(at, key, "a whole number", |json| number(json)?.to_string().parse::<usize>().ok());
        let (least, most) = (count("minContains")?.unwrap_or(1), count("maxContains")?.unwrap_or(usize::MAX));
        let contains = self.single(at, "contains")?.map(|id| (id, least, most));
        let (unevaluated, is_unique) =
            (self.single(at, "unevaluatedItems")?, at.json.get("uniqueItems") == Some(&Json::Bool(true)));
        let has_rules =
            !first_items.is_empty() || other_items.or(unevaluated).is_some() || contains.is_some() || is_unique;
        Ok(has_rules.then(|| Box::new(ArrayRules { first_items, other_items, unevaluated, contains, is_unique })))
    }

    fn single(&mut self, at: &Located<'a>, key: &'a str) -> Result<Option<NodeId>, Flaw> {
        at.json.get(key).map(|json| self.id_of(at.child(json), key)).transpose()
    }

    fn list(&mut self, at: &Located<'a>, key: &'a str) -> Result<Vec<NodeId>, Flaw> {
        let listed = typed(at, key, "an array of schemas", |json| json.as_list().filter(|all| !all.is_empty()))?;
        listed.into_iter().flatten().map(|json| self.id_of(at.child(json), key)).collect()
    }
}

/// Reads a keyword if it is present.
fn typed<'a, T>(
    at: &Located<'a>,
    key: &str,
    wanted: &str,
    read: impl Fn(&'a Json) -> Option<T>,
) -> Result<Option<T>, Flaw> {
    at.json.get(key).map(|json| read(json).ok_or_else(|| Flaw::new(format!("\"{key}\" must be {wanted}")))).transpose()
}

fn number(json: &Json) -> Option<Number> {
    if let Json::Number(digits) = json { Some(Number::parse(digits)) } else { None }
}

fn names(json: &Json) -> Option<IndexSet<String>> {
    json.as_list()?.iter().map(|name| name.as_text().map(str::to_string)).collect()
}

fn types(json: &Json) -> Option<Types> {
    let mut names = json.as_list().unwrap_or(std::slice::from_ref(json)).iter();
    names.try_fold(Types::NONE, |all, name| Some(all.or(Types::named(name.as_text()?)?)))
}

fn limits(at: &Located<'_>) -> Result<Vec<Limit>, Flaw> {
    let mut found = Vec::new();
    for (keyword, applies_to, is_upper) in LIMITS {
        // In draft 4 these two are flags of `minimum` and `maximum`.
        let flag = at.json.get(if is_upper { "exclusiveMaximum" } else { "exclusiveMinimum" });
        if keyword.starts_with("exclusive") && matches!(flag, Some(Json::Bool(_))) {
            continue;
        }
        let is_exclusive =
            keyword.starts_with("exclusive") || (applies_to == Types::NUMBER && flag == Some(&Json::Bool(true)));
        let value = typed(at, keyword, "a number", number)?;
        found.extend(value.map(|value| Limit { keyword, applies_to, value, is_upper, is_exclusive }));
    }
    Ok(found)
}

#[derive(Clone, Copy)]
enum Height {
    Unknown,
    BeingMeasured,
    Known(usize),
}

/// Measures the longest chain of schemas that apply to one value. A circle among them would never end.
fn height(nodes: &[Node], id: NodeId, heights: &mut [Height], depth: usize) -> Result<usize, Flaw> {
    match heights[id] {
        Height::Known(known) if known + depth <= DEPTH_MAX => return Ok(known),
        Height::BeingMeasured => {
            return Err(Flaw::new("its $refs form a circle that never reaches a property or an item"));
        }
        Height::Unknown if depth <= DEPTH_MAX => heights[id] = Height::BeingMeasured,
        _ => return Err(too_deep()),
    }
    let mut highest = 0;
    for next in nodes[id].in_place() {
        highest = highest.max(1 + height(nodes, next, heights, depth + 1)?);
    }
    heights[id] = Height::Known(highest);
    Ok(highest)
}
