//! Reads the method and the path of a request.

use super::response::Failure;
use crate::names::{Version, context_named, qualified};
use highwater_schema::framing::SchemaId;
use hyper::Method;
use percent_encoding::percent_decode_str;

/// Subjects and scopes are in their stored form.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Route {
    /// A response that never changes.
    Fixed(&'static str),
    ClusterId,
    Release,
    /// An id above all that were given out. A cluster that copies this one begins far above it.
    NextId,
    Contexts,
    DeleteContext(String),
    Subjects,
    Lookup(String),
    Versions(String),
    Register(String),
    Version(String, Version, VersionPart),
    WithMetadata(String),
    Delete(String, Option<Version>),
    Test(String, Option<Version>),
    Schemas,
    Schema(SchemaId, SchemaPart),
    Setting(Setting, Verb, String),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum VersionPart {
    Whole,
    Text,
    Referrers,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum SchemaPart {
    Whole,
    Text,
    Subjects,
    Versions,
    Ids,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Setting {
    Config,
    Mode,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Verb {
    Get,
    Post,
    Put,
    Delete,
}

/// Returns the route, and the context that the path begins with, as in `/contexts/.eu/subjects`.
pub(crate) fn parse(method: &Method, path: &str) -> Result<(Route, Option<String>), Failure> {
    // A subject may hold an encoded slash, so the path is split first.
    let segments =
        path.split('/').filter(|segment| !segment.is_empty()).map(|segment| percent_decode_str(segment).decode_utf8());
    let segments = segments.collect::<Result<Vec<_>, _>>().map_err(|_| Failure::new(400, "The path is not UTF-8."))?;
    let segments = Vec::from_iter(segments.iter().map(AsRef::as_ref));
    let (context, rest) = match segments[..] {
        ["contexts", label, ref rest @ ..] if !rest.is_empty() || method != Method::DELETE => {
            (Some(context_named(label)), rest)
        }
        ref all => (None, all),
    };
    let verbs = [
        (Method::GET, Verb::Get),
        (Method::HEAD, Verb::Get),
        (Method::POST, Verb::Post),
        (Method::PUT, Verb::Put),
        (Method::DELETE, Verb::Delete),
    ];
    let find = |verb| find(verb, context.as_deref().unwrap_or_default(), rest);
    match verbs.iter().find(|(known, _)| known == method).and_then(|(_, verb)| find(*verb)) {
        Some(route) => Ok((route?, context)),
        None if verbs.iter().any(|(_, verb)| find(*verb).is_some()) => {
            Err(Failure::new(405, "HTTP 405 Method Not Allowed"))
        }
        None => Err(Failure::new(404, "HTTP 404 Not Found")),
    }
}

fn find(verb: Verb, context: &str, segments: &[&str]) -> Option<Result<Route, Failure>> {
    use Verb::*;
    let named = |name: &str| qualified(context, name);
    let with_version =
        |text: &str, route: &dyn Fn(Version) -> Route| Some(Version::parse(text).map(route).map_err(Failure::from));
    let schema = |id: Option<SchemaId>, text: &str, part| {
        Some(
            id.map(|id| Route::Schema(id, part))
                .ok_or_else(|| Failure::new(40_403, format!("Schema {text:.60} not found"))),
        )
    };
    Some(Ok(match (verb, segments) {
        (Get | Post, []) => Route::Fixed("{}"),
        (Get, ["schemas", "types"]) => Route::Fixed(r#"["JSON","PROTOBUF","AVRO"]"#),
        // Serializers ask first whether a topic is tied to another subject than the usual one.
        (Get, ["associations", "resources", ..]) => Route::Fixed("[]"),
        (Get, ["v1", "metadata", "id"]) => Route::ClusterId,
        (Get, ["v1", "metadata", "version"]) => Route::Release,
        (Get, ["v1", "metadata", "next-id"]) => Route::NextId,
        (Get, ["contexts"]) => Route::Contexts,
        (Delete, ["contexts", label]) => Route::DeleteContext(context_named(label)),
        (Get, ["subjects"]) => Route::Subjects,
        (Post, ["subjects", name]) => Route::Lookup(named(name)),
        (Delete, ["subjects", name]) => Route::Delete(named(name), None),
        (Get, ["subjects", name, "metadata"]) => Route::WithMetadata(named(name)),
        (Get, ["subjects", name, "versions"]) => Route::Versions(named(name)),
        (Post, ["subjects", name, "versions"]) => Route::Register(named(name)),
        (Delete, ["subjects", name, "versions", text]) => {
            return with_version(text, &|version| Route::Delete(named(name), Some(version)));
        }
        (Get, ["subjects", name, "versions", text, rest @ ..]) => {
            let part = match rest {
                [] => VersionPart::Whole,
                ["schema"] => VersionPart::Text,
                ["referencedby"] => VersionPart::Referrers,
                _ => return None,
            };
            return with_version(text, &|version| Route::Version(named(name), version, part));
        }
        (Post, ["compatibility", "subjects", name, "versions"]) => Route::Test(named(name), None),
        (Post, ["compatibility", "subjects", name, "versions", text]) => {
            return with_version(text, &|version| Route::Test(named(name), Some(version)));
        }
        (Get, ["schemas"]) => Route::Schemas,
        (Get, ["schemas", "ids", text, rest @ ..]) => {
            let part = match rest {
                [] => SchemaPart::Whole,
                ["schema"] => SchemaPart::Text,
                ["subjects"] => SchemaPart::Subjects,
                ["versions"] => SchemaPart::Versions,
                _ => return None,
            };
            return schema(text.parse().ok().map(SchemaId::Number), text, part);
        }
        (Get, ["schemas", "guids", text, rest @ ..]) if matches!(rest, [] | ["ids"]) => {
            return schema(
                text.parse().ok().map(SchemaId::Guid),
                text,
                if rest.is_empty() { SchemaPart::Whole } else { SchemaPart::Ids },
            );
        }
        (Get | Put | Delete, [word @ ("config" | "mode"), rest @ ..]) if rest.len() < 2 => {
            let setting = if *word == "config" { Setting::Config } else { Setting::Mode };
            Route::Setting(setting, verb, named(rest.first().unwrap_or(&"")))
        }
        _ => return None,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_may_have_a_context_an_encoded_slash_and_a_slash_at_its_end() {
        let route = |method, path| parse(&method, path).map(|(route, _)| route).map_err(|failure| failure.code);
        assert_eq!(route(Method::POST, "/subjects/a%2Fb.proto/versions/"), Ok(Route::Register("a/b.proto".into())));
        assert_eq!(route(Method::POST, "/contexts/eu/subjects/a"), Ok(Route::Lookup(":.eu:a".into())));
        assert_eq!(route(Method::POST, "/contexts/.eu/subjects/:.:a"), Ok(Route::Lookup("a".into())));
        assert_eq!(
            route(Method::GET, "/contexts/:.eu:/mode"),
            Ok(Route::Setting(Setting::Mode, Verb::Get, ":.eu:".into()))
        );
        assert_eq!(
            route(Method::GET, "/subjects/a/versions/-1"),
            Ok(Route::Version("a".into(), Version::Latest, VersionPart::Whole))
        );
        assert_eq!(route(Method::GET, "/subjects/a/versions/0"), Err(42_202));
        assert_eq!(route(Method::PUT, "/subjects"), Err(405));
        assert_eq!(route(Method::GET, "/subjects/%ff/versions"), Err(400));
        assert_eq!(route(Method::GET, "/dek-registry/v1/keks"), Err(404));
    }
}
