//! Checks the names and defaults of a new Avro schema. Registries hold older schemas that break these rules.

use super::types::*;
use crate::bounds::Steps;
use crate::flaw::{Flaw, brief};
use crate::json::Json;

pub(crate) fn check(schema: &AvroSchema) -> Result<(), Flaw> {
    let mut steps = Steps::for_comparison();
    for one in &schema.types[schema.imported..] {
        let Some(named) = &one.named else { continue };
        let space = named.name.space.split('.').filter(|_| !named.name.space.is_empty());
        let names = [&named.name].into_iter().chain(&named.aliases);
        space.chain(names.map(|name| name.short.as_str())).try_for_each(check_name)?;
        let members = match &one.kind {
            Kind::Enum { symbols, .. } => symbols.iter().try_for_each(|symbol| check_name(symbol)),
            Kind::Record { fields, .. } => fields
                .iter()
                .try_for_each(|field| check_field(schema, field, &mut steps).map_err(|flaw| flaw.within(&field.name))),
            _ => Ok(()),
        };
        members.map_err(|flaw| flaw.within(&named.name.short))?;
    }
    Ok(())
}

fn check_name(name: &str) -> Result<(), Flaw> {
    let begins_well = name.starts_with(|first: char| first.is_alphabetic() || first == '_');
    match begins_well && name.chars().all(|letter| letter.is_alphanumeric() || letter == '_') {
        true => Ok(()),
        false => Err(Flaw::new(format!(
            "'{}' is no valid name; use letters, digits and _, and begin with no digit",
            brief(name)
        ))),
    }
}

fn check_field(schema: &AvroSchema, field: &Field, steps: &mut Steps) -> Result<(), Flaw> {
    check_name(&field.name)?;
    match &field.default {
        Some(default) if !fits(schema, field.type_id, default, steps, 0)? => Err(Flaw::new(format!(
            "the default {} is no value of the field's type, {}",
            brief(&default.to_string()),
            brief(schema.types[field.type_id].short_name())
        ))),
        _ => Ok(()),
    }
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
