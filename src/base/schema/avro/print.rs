//! Prints an Avro schema. A named type is defined where it first appears, and only named after that.

use super::types::*;
use crate::bounds::{DEPTH_MAX, too_deep};
use crate::flaw::Flaw;
use crate::json::{Json, Object};
use indexmap::IndexSet;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    Stored,
    /// Also sorts aliases and properties.
    Normalized,
    /// Also defines the imported types.
    Resolved,
}

pub(crate) fn print(schema: &AvroSchema, form: Form) -> Result<String, Flaw> {
    let is_known = (0..schema.types.len()).map(|id| id < schema.imported && form != Form::Resolved).collect();
    let text = Printer { schema, sorts: form == Form::Normalized, is_known }.any(schema.root, "", 0)?.to_string();
    // A definition moves to the first use of its name, where its properties may lie too deep.
    Json::parse(&text).map(|_| text)
}

struct Printer<'a> {
    schema: &'a AvroSchema,
    sorts: bool,
    is_known: Vec<bool>,
}

impl Printer<'_> {
    /// `depth` counts the levels of the JSON.
    fn any(&mut self, id: TypeId, space: &str, depth: usize) -> Result<Json, Flaw> {
        if depth > DEPTH_MAX {
            return Err(too_deep());
        }
        let (one, mut object) = (&self.schema.types[id], Object::new());
        let mut put = |key: &str, value: Json| drop(object.insert(key.to_string(), value));
        let word = if matches!(one.kind, Kind::Record { is_error: true, .. }) { "error" } else { one.kind.word() };
        put("type", text(word));
        if let Some(Named { name, doc, .. }) = one.named.as_deref() {
            if std::mem::replace(&mut self.is_known[id], true) {
                return Ok(Json::Text(qualified(name, space)));
            }
            put("name", text(&name.short));
            (*name.space != *space).then(|| put("namespace", text(&name.space)));
            doc.iter().for_each(|doc| put("doc", text(doc)));
        }
        match &one.kind {
            Kind::Union(branches) => {
                let branches = branches.iter().map(|branch| self.any(*branch, space, depth + 1));
                return branches.collect::<Result<_, _>>().map(Json::List);
            }
            Kind::Array(items) => put("items", self.any(*items, space, depth + 1)?),
            Kind::Map(values) => put("values", self.any(*values, space, depth + 1)?),
            Kind::Fixed(size) => put("size", Json::Number(size.to_string())),
            Kind::Enum { symbols, default } => {
                put("symbols", Json::List(symbols.iter().map(|symbol| text(symbol)).collect()));
                default.iter().for_each(|default| put("default", text(default)));
            }
            Kind::Record { fields, .. } => {
                let space = one.named.as_ref().map_or("", |named| &named.name.space);
                let fields = fields.iter().map(|field| self.field(field, space, depth + 3));
                put("fields", Json::List(fields.collect::<Result<_, _>>()?));
            }
            _ if one.properties.is_empty() => return Ok(text(word)),
            _ => {}
        }
        self.put_properties(&mut object, &one.properties);
        if let Some(Named { name, aliases, .. }) = one.named.as_deref() {
            // Like Java, this prints the alias `.Old` as `Old`, which moves it into the type's namespace.
            let mut aliases = Vec::from_iter(aliases.iter().map(|alias| qualified(alias, &name.space)));
            self.sorts.then(|| aliases.sort_by_cached_key(|alias| Name::new(alias, &name.space).full()));
            put_aliases(&mut object, aliases.into_iter());
        }
        Ok(Json::Object(Box::new(object)))
    }

    fn field(&mut self, field: &Field, space: &str, depth: usize) -> Result<Json, Flaw> {
        let members = [
            ("name", Some(text(&field.name))),
            ("type", Some(self.any(field.type_id, space, depth)?)),
            ("doc", field.doc.as_deref().map(text)),
            ("default", field.default.as_ref().map(|default| default.rewritten(self.sorts, &java_number))),
            ("order", field.order.map(text)),
        ];
        let mut object = members.into_iter().filter_map(|(key, value)| Some((key.to_string(), value?))).collect();
        let mut aliases = Vec::from_iter(field.aliases.iter().cloned());
        self.sorts.then(|| aliases.sort());
        put_aliases(&mut object, aliases.into_iter());
        self.put_properties(&mut object, &field.properties);
        Ok(Json::Object(Box::new(object)))
    }

    fn put_properties(&self, object: &mut Object, properties: &Object) {
        let mut keys = Vec::from_iter(properties.keys());
        if self.sorts {
            // The attributes of a logical type come first.
            let first: &[&str] = match properties.get("logicalType").and_then(Json::as_text) {
                Some("decimal") if properties.get("scale").and_then(Json::as_number) != Some(0) => {
                    &["logicalType", "precision", "scale"]
                }
                Some("decimal") => &["logicalType", "precision"],
                Some(name) if super::logical::is_standard(name) => &["logicalType"],
                _ => &[],
            };
            keys.sort_by_key(|key| (!first.contains(&key.as_str()), *key));
        }
        object.extend(keys.into_iter().map(|key| (key.clone(), properties[key].rewritten(self.sorts, &java_number))));
    }
}

fn put_aliases(object: &mut Object, aliases: impl Iterator<Item = String>) {
    let aliases = IndexSet::<String>::from_iter(aliases);
    if !aliases.is_empty() {
        object.insert("aliases".to_string(), Json::List(aliases.into_iter().map(Json::Text).collect()));
    }
}

fn qualified(name: &Name, space: &str) -> String {
    let is_keyword = Kind::primitive(&name.short).is_some()
        || ["record", "enum", "array", "map", "union", "fixed"].contains(&name.short.as_str());
    if *name.space == *space && !is_keyword { name.short.clone() } else { name.full() }
}

fn text(text: &str) -> Json {
    Json::Text(text.to_string())
}

/// Writes a number with a fraction or an exponent as Java's `Double.toString` does.
fn java_number(digits: &str) -> String {
    let number = match digits.parse::<f64>() {
        Ok(number) if number.is_finite() && digits.contains(['.', 'e', 'E']) => number,
        _ => return if digits == "-0" { "0" } else { digits }.to_string(),
    };
    let with_point = |digits: &str| if digits.contains('.') { digits.to_string() } else { format!("{digits}.0") };
    match format!("{number:e}").split_once('e') {
        Some((mantissa, exponent)) if number != 0.0 && !(1e-3..1e7).contains(&number.abs()) => {
            format!("{}E{exponent}", with_point(mantissa))
        }
        _ => with_point(&number.to_string()),
    }
}
