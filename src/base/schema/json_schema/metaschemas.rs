//! The schemas of schemas, which a `$ref` may name without a reference.

use super::dynamic::each_object;
use super::resources::Resources;
use crate::json::Json;
use referencing::meta::*;

/// Returns all of them, each with its URI, if a document refers to one. The documents' own resources take precedence.
pub(super) fn wanted_by(root: &Json, imports: &[(&str, Json)]) -> Vec<(&'static str, Json)> {
    let mut is_wanted = false;
    for document in imports.iter().map(|(_, json)| json).chain([root]) {
        each_object(document, &mut |object| {
            is_wanted |=
                object.get("$ref").and_then(Json::as_text).is_some_and(|it| it.contains("json-schema.org/draft"));
        });
    }
    if !is_wanted {
        return Vec::new();
    }
    #[rustfmt::skip]
    let all = [
        &DRAFT4, &DRAFT6, &DRAFT7, &DRAFT201909, &DRAFT201909_APPLICATOR, &DRAFT201909_CONTENT, &DRAFT201909_CORE,
        &DRAFT201909_FORMAT, &DRAFT201909_META_DATA, &DRAFT201909_VALIDATION, &DRAFT202012, &DRAFT202012_APPLICATOR,
        &DRAFT202012_CONTENT, &DRAFT202012_CORE, &DRAFT202012_FORMAT_ANNOTATION, &DRAFT202012_FORMAT_ASSERTION,
        &DRAFT202012_META_DATA, &DRAFT202012_UNEVALUATED, &DRAFT202012_VALIDATION,
    ];
    let (resources, root) = Resources::of(root, imports);
    let missing = all.into_iter().filter_map(|one| {
        let uri = one.get("$id").or(one.get("id"))?.as_str()?;
        matches!(resources.find(&root, uri), Ok(None)).then_some((uri, Json::parse(&one.to_string()).ok()?))
    });
    missing.collect()
}
