//! Finds the values of a field. A dot in a path may part two keys, or belong to one.

use highwater_schema::Schema;
use highwater_schema::json::Json;

pub(super) enum Step {
    /// A key, or a part of one between its dots.
    Bare(String),
    /// A whole key.
    Quoted(String),
    Index(usize),
}

/// Adds all values that the path leads to. An array stands for its items. Each value of the tree is visited once at
/// most.
pub(super) fn find<'a>(json: &'a Json, path: &[Step], schema: Option<&Schema>, found: &mut Vec<&'a Json>) {
    match (json, path) {
        (Json::List(items), [Step::Index(index), rest @ ..]) => {
            items.get(*index).into_iter().for_each(|item| find(item, rest, schema, found));
        }
        (Json::List(items), _) if !items.is_empty() => items.iter().for_each(|item| find(item, path, schema, found)),
        (Json::Object(fields), _) => {
            let mut is_named = false;
            for (rest, value) in fields.iter().filter_map(|(key, value)| Some((behind(key, path)?, value))) {
                is_named = true;
                find(value, rest, schema, found);
            }
            match fields.first().filter(|(key, _)| !is_named && fields.len() == 1 && names_branch(key, schema)) {
                Some((_, value)) => find(value, path, schema, found),
                None => found.extend(path.is_empty().then_some(json)),
            }
        }
        _ => found.extend(path.is_empty().then_some(json)),
    }
}

/// Returns the rest of a path that begins with this key.
fn behind<'a>(key: &str, path: &'a [Step]) -> Option<&'a [Step]> {
    if let [Step::Quoted(name), rest @ ..] = path {
        return (name == key).then_some(rest);
    }
    key.split('.').try_fold(path, |path, part| match path {
        [Step::Bare(name), rest @ ..] if name == part => Some(rest),
        _ => None,
    })
}

/// Avro's JSON puts the name of a union's branch around its value. Without a schema, only the name can tell.
fn names_branch(key: &str, schema: Option<&Schema>) -> bool {
    const UNNAMED: [&str; 9] = ["boolean", "int", "long", "float", "double", "bytes", "string", "array", "map"];
    let is_full_name = || key.rsplit_once('.').is_some_and(|(_, short)| short.starts_with(char::is_uppercase));
    schema.map_or_else(|| UNNAMED.contains(&key) || is_full_name(), |schema| schema.names_branch(key))
}
