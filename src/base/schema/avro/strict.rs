//! Checks the names and defaults of a new Avro schema. Registries hold older schemas that break these rules.

use super::types::*;
use crate::bounds::Steps;
use crate::flaw::{Flaw, brief};
use crate::json::Json;
use crate::lapse::{Lapse, Lapses};

pub(crate) fn lapses(schema: &AvroSchema) -> Lapses {
    let (mut steps, mut found) = (Steps::for_comparison(), Lapses::new());
    for one in &schema.types[schema.imported..] {
        let Some(Named { name, aliases, .. }) = one.named.as_deref() else { continue };
        let mut note = |(lapse, flaw): (Lapse, Flaw), path: &[&str]| {
            found.entry(lapse).or_insert_with(|| path.iter().rev().fold(flaw, |flaw, part| flaw.within(part)));
        };
        let mut parts = name.space.split('.').filter(|_| !name.space.is_empty());
        parts.find_map(|part| bad_name(part, Lapse::Namespace)).into_iter().for_each(|lapse| note(lapse, &[]));
        let names = [name].into_iter().chain(aliases);
        names.filter_map(|name| bad_name(&name.short, Lapse::Name)).for_each(|lapse| note(lapse, &[]));
        match &one.kind {
            Kind::Enum { symbols, .. } => {
                let lapses = symbols.iter().filter_map(|symbol| bad_name(symbol, Lapse::Name));
                lapses.for_each(|lapse| note(lapse, &[&name.short]));
            }
            Kind::Record { fields, .. } => {
                for field in fields {
                    let lapses = [bad_name(&field.name, Lapse::Name), bad_default(schema, field, &mut steps)];
                    lapses.into_iter().flatten().for_each(|lapse| note(lapse, &[&name.short, &field.name]));
                }
            }
            _ => {}
        }
    }
    found
}

fn bad_name(name: &str, lapse: fn(String) -> Lapse) -> Option<(Lapse, Flaw)> {
    let begins_well = name.starts_with(|first: char| first.is_alphabetic() || first == '_');
    (!begins_well || !name.chars().all(|letter| letter.is_alphanumeric() || letter == '_')).then(|| {
        let problem = format!("'{}' is no valid name; use letters, digits and _, and begin with no digit", brief(name));
        (lapse(name.to_string()), Flaw::new(problem))
    })
}

fn bad_default(schema: &AvroSchema, field: &Field, steps: &mut Steps) -> Option<(Lapse, Flaw)> {
    let default = field.default.as_ref()?;
    let flaw = match fits(schema, field.type_id, default, steps, 0) {
        Ok(true) => return None,
        Ok(false) => Flaw::new(format!(
            "the default {} is no value of the field's type, {}",
            brief(&default.to_string()),
            brief(schema.types[field.type_id].short_name())
        )),
        Err(flaw) => flaw,
    };
    Some((Lapse::Default(default.kind()), flaw))
}

/// Like Java, this takes any string for an enum or a fixed type, and a value of any branch for a union.
fn fits(schema: &AvroSchema, id: TypeId, value: &Json, steps: &mut Steps, depth: usize) -> Result<bool, Flaw> {
    steps.enter(depth)?;
    let (mut parts, mut needs_all): (Vec<(TypeId, Option<&Json>)>, _) = (Vec::new(), true);
    match (&schema.types[id].kind, value) {
        (Kind::Null, Json::Null) | (Kind::Boolean, Json::Bool(_)) | (Kind::Float | Kind::Double, Json::Number(_)) => {}
        (Kind::String | Kind::Bytes | Kind::Enum { .. } | Kind::Fixed(_), Json::Text(_)) => {}
        (Kind::Float | Kind::Double, Json::Text(text)) => return Ok(FLOAT_WORDS.contains(&text.as_str())),
        (Kind::Int, _) => return Ok(value.as_number::<i32>().is_some()),
        (Kind::Long, _) => return Ok(value.as_number::<i64>().is_some()),
        (Kind::Array(id), Json::List(items)) => parts.extend(items.iter().map(|item| (*id, Some(item)))),
        (Kind::Map(id), Json::Object(entries)) => parts.extend(entries.values().map(|item| (*id, Some(item)))),
        (Kind::Record { fields, .. }, Json::Object(given)) => {
            parts.extend(fields.iter().map(|field| (field.type_id, given.get(&field.name).or(field.default.as_ref()))));
        }
        (Kind::Union(branches), _) => {
            needs_all = false;
            parts.extend(branches.iter().map(|branch| (*branch, Some(value))));
        }
        _ => return Ok(false),
    }
    steps.spend(parts.len())?;
    for (id, value) in parts {
        if value.map_or(Ok(false), |value| fits(schema, id, value, steps, depth + 1))? != needs_all {
            return Ok(!needs_all);
        }
    }
    Ok(needs_all)
}
