//! Reads the JSON of an Avro schema. A name may be used before its definition, as in Java.

use super::logical;
use super::types::*;
use crate::flaw::{Flaw, brief};
use crate::json::{Json, Object};
use crate::source::Import;
use indexmap::IndexSet;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Bounds the work of each step that compares or prints a name.
const NAME_BYTES_MAX: usize = 1_024;
const TYPE_KEYS: [&str; 10] =
    ["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "items", "values", "size"];
const FIELD_KEYS: [&str; 6] = ["type", "name", "doc", "aliases", "default", "order"];

pub(crate) fn parse(text: &str, imports: &[Import]) -> Result<AvroSchema, Flaw> {
    let in_import = |import: &Import, flaw| Flaw::new(format!("in the reference {}: {flaw}", brief(&import.name)));
    let trees = imports.iter().map(|one| Json::parse_with_comments(&one.text).map_err(|flaw| in_import(one, flaw)));
    let (trees, tree) = (trees.collect::<Result<Vec<_>, _>>()?, Json::parse_with_comments(text)?);
    let mut parser = Parser::default();
    for (import, tree) in imports.iter().zip(&trees) {
        parser.document(tree).map_err(|flaw| in_import(import, flaw))?;
    }
    let imported = parser.types.len();
    let root = parser.document(&tree)?;
    let mut schema = AvroSchema { types: parser.types, root, imported, branch_names: BTreeSet::new() };
    schema.types.iter().try_for_each(|one| check_union(&schema, one))?;
    schema.branch_names = branch_names(&schema);
    Ok(schema)
}

#[derive(Default)]
struct Parser<'a> {
    types: Vec<Type>,
    by_name: BTreeMap<Name, TypeId>,
    /// The names that are used but not defined yet.
    awaited: BTreeSet<Name>,
    /// The definitions in the present text.
    defined: BTreeMap<TypeId, &'a Object>,
}

impl<'a> Parser<'a> {
    fn document(&mut self, json: &'a Json) -> Result<TypeId, Flaw> {
        self.defined.clear();
        let outermost = json.get("name").and_then(Json::as_text).and_then(|name| name.rsplit('.').next());
        let root = self.any(json, &Arc::default()).map_err(|flaw| flaw.within(outermost.unwrap_or_default()))?;
        match self.awaited.first() {
            None => Ok(root),
            Some(name) => Err(Flaw::new(format!(
                "the type {} is not defined; correct its name, or add a reference to it",
                brief(&name.full())
            ))),
        }
    }

    fn any(&mut self, json: &'a Json, space: &Arc<str>) -> Result<TypeId, Flaw> {
        let none = Object::new();
        let word = match json {
            Json::Text(word) => word.as_str(),
            Json::Object(object) => text(object, "type")?,
            Json::List(branches) => {
                let branches = branches.iter().map(|branch| self.any(branch, space)).collect::<Result<_, _>>()?;
                return Ok(self.add(Kind::Union(branches), &none));
            }
            other => {
                return Err(Flaw::new(format!("a type must be a name, an object or an array, not {}", other.kind())));
            }
        };
        let kind = match (word, json) {
            ("array", Json::Object(object)) => Kind::Array(self.any(required(object, "items")?, space)?),
            ("map", Json::Object(object)) => Kind::Map(self.any(required(object, "values")?, space)?),
            ("record" | "error" | "enum" | "fixed", Json::Object(object)) => return self.define(word, object, space),
            _ => match Kind::primitive(word) {
                Some(kind) => kind,
                None => return self.find(word, space),
            },
        };
        Ok(self.add(kind, json.as_object().unwrap_or(&none)))
    }

    fn add(&mut self, kind: Kind, object: &Object) -> TypeId {
        self.types.push(new_type(kind, object));
        self.types.len() - 1
    }

    fn find(&mut self, word: &str, space: &Arc<str>) -> Result<TypeId, Flaw> {
        let name = name(word, space)?;
        if let Some(id) = self.by_name.get(&name).or_else(|| self.by_name.get(&Name::new(word, &Arc::default()))) {
            return Ok(*id);
        }
        let id = self.add(Kind::Null, &Object::new());
        self.awaited.insert(name.clone());
        self.by_name.insert(name, id);
        Ok(id)
    }

    fn define(&mut self, word: &str, object: &'a Object, space: &Arc<str>) -> Result<TypeId, Flaw> {
        let own_space = object.get("namespace").and_then(Json::as_text).map(Arc::from);
        let name = name(text(object, "name")?, own_space.as_ref().unwrap_or(space))?;
        if name.space.is_empty() && Kind::primitive(&name.short).is_some() {
            return Err(Flaw::new(format!("a type cannot be named {}", name.short)));
        }
        let id = match self.by_name.get(&name).copied() {
            Some(id) if self.awaited.remove(&name) => id,
            // Java takes the same definition twice.
            Some(id) if self.defined.get(&id) == Some(&object) => return Ok(id),
            Some(id) if self.defined.contains_key(&id) => {
                return Err(Flaw::new(format!("the type {} is defined twice", brief(&name.full()))));
            }
            // Clients that inline their imports define those types again.
            _ => self.add(Kind::Null, &Object::new()),
        };
        self.by_name.insert(name.clone(), id);
        self.defined.insert(id, object);
        let kind = match word {
            "enum" => enumeration(object)?,
            "fixed" => match required(object, "size")?.as_number::<i32>().map(usize::try_from) {
                Some(Ok(size)) => Kind::Fixed(size),
                _ => return Err(Flaw::new("\"size\" must be a whole number from 0 on")),
            },
            _ => Kind::Record { fields: self.fields(object, &name.space)?, is_error: word == "error" },
        };
        let aliases = texts(object, "aliases")?.iter().map(|alias| Name::new(alias, &name.space)).collect();
        let named = Named { name, doc: optional_text(object, "doc"), aliases };
        self.types[id] = Type { named: Some(Box::new(named)), ..new_type(kind, object) };
        Ok(id)
    }

    fn fields(&mut self, record: &'a Object, space: &Arc<str>) -> Result<Vec<Field>, Flaw> {
        let listed = required(record, "fields")?.as_list().ok_or_else(|| Flaw::new("\"fields\" must be an array"))?;
        let (mut fields, mut names) = (Vec::new(), BTreeSet::new());
        for field in listed {
            let field = field.as_object().ok_or_else(|| Flaw::new("each field must be an object"))?;
            let name = text(field, "name")?;
            if !names.insert(name) {
                return Err(Flaw::new("the record has two fields of this name").within(name));
            }
            let type_id = required(field, "type").and_then(|json| self.any(json, space));
            fields.push(type_id.and_then(|id| self.field(name, id, field)).map_err(|flaw| flaw.within(name))?);
        }
        Ok(fields)
    }

    fn field(&self, name: &str, type_id: TypeId, object: &Object) -> Result<Field, Flaw> {
        let order = match object.get("order").map(|order| order.as_text().map(str::to_ascii_lowercase)) {
            None => None,
            Some(Some(order)) if order == "ascending" => None,
            Some(order) => {
                let known = ["descending", "ignore"].into_iter().find(|known| Some(*known) == order.as_deref());
                Some(known.ok_or_else(|| Flaw::new("\"order\" must be ascending, descending or ignore"))?)
            }
        };
        let default = match (object.get("default"), &self.types[type_id].kind) {
            // Java reads such a text as a number.
            (Some(Json::Text(text)), Kind::Float | Kind::Double) if text.parse().is_ok_and(f64::is_finite) => {
                text.parse::<f64>().ok().map(|number| Json::Number(format!("{number:e}")))
            }
            (default, _) => default.cloned(),
        };
        let (aliases, doc) =
            (texts(object, "aliases")?.into_iter().map(str::to_string).collect(), optional_text(object, "doc"));
        let properties = properties(object, |key| FIELD_KEYS.contains(&key));
        Ok(Field { name: bounded(name)?.to_string(), type_id, doc, default, order, aliases, properties })
    }
}

fn new_type(kind: Kind, object: &Object) -> Type {
    let is_enum = matches!(kind, Kind::Enum { .. });
    let properties = properties(object, |key| TYPE_KEYS.contains(&key) || (is_enum && key == "default"));
    Type { logical: logical::of(&kind, object), kind, named: None, properties }
}

fn enumeration(object: &Object) -> Result<Kind, Flaw> {
    required(object, "symbols")?;
    let mut symbols = IndexSet::new();
    for symbol in texts(object, "symbols")? {
        if !symbols.insert(bounded(symbol)?.to_string()) {
            return Err(Flaw::new(format!("the symbol {} is listed twice", brief(symbol))));
        }
    }
    match optional_text(object, "default") {
        Some(default) if !symbols.contains(&default) => {
            Err(Flaw::new(format!("the enum's default {} is none of its symbols", brief(&default))))
        }
        default => Ok(Kind::Enum { symbols, default }),
    }
}

fn check_union(schema: &AvroSchema, union: &Type) -> Result<(), Flaw> {
    let Kind::Union(branches) = &union.kind else { return Ok(()) };
    let mut names = BTreeSet::new();
    for branch in branches {
        let Type { kind, named, .. } = &schema.types[*branch];
        if matches!(kind, Kind::Union(_)) {
            return Err(Flaw::new("a union cannot hold another union directly"));
        }
        if !names.insert(named.as_ref().map(|named| &named.name).ok_or(kind.word())) {
            return Err(Flaw::new(format!("a union has the type {} twice", brief(&schema.full_name(*branch)))));
        }
    }
    Ok(())
}

fn branch_names(schema: &AvroSchema) -> BTreeSet<Name> {
    let branches = schema.types.iter().flat_map(|one| match &one.kind {
        Kind::Union(branches) if !schema.is_plain_union(branches) => &branches[..],
        _ => &[],
    });
    let mut names = BTreeSet::new();
    names.extend(branches.map(|branch| match &schema.types[*branch] {
        Type { named: Some(named), .. } => named.name.clone(),
        Type { kind, .. } => Name::new(kind.word(), &Arc::default()),
    }));
    names
}

fn name(name: &str, space: &Arc<str>) -> Result<Name, Flaw> {
    bounded(space)?;
    Ok(Name::new(bounded(name)?, space))
}

fn bounded(name: &str) -> Result<&str, Flaw> {
    match name.len() > NAME_BYTES_MAX {
        true => Err(Flaw::new(format!("the name {} has more than {NAME_BYTES_MAX} bytes", brief(name)))),
        false => Ok(name),
    }
}

fn properties(object: &Object, is_reserved: impl Fn(&str) -> bool) -> Object {
    object.iter().filter(|(key, _)| !is_reserved(key)).map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn required<'a>(object: &'a Object, key: &str) -> Result<&'a Json, Flaw> {
    object.get(key).ok_or_else(|| Flaw::new(format!("\"{key}\" is missing")))
}

fn text<'a>(object: &'a Object, key: &str) -> Result<&'a str, Flaw> {
    required(object, key)?.as_text().ok_or_else(|| Flaw::new(format!("\"{key}\" must be a string")))
}

fn optional_text(object: &Object, key: &str) -> Option<String> {
    object.get(key).and_then(Json::as_text).map(str::to_string)
}

fn texts<'a>(object: &'a Object, key: &str) -> Result<Vec<&'a str>, Flaw> {
    let Some(listed) = object.get(key) else { return Ok(Vec::new()) };
    let all = listed.as_list().and_then(|items| items.iter().map(Json::as_text).collect());
    all.ok_or_else(|| Flaw::new(format!("\"{key}\" must be an array of strings")))
}
