//! One request of a known caller: its parameters and its body.

use super::response::Failure;
use crate::access::Access;
use crate::content::Entry;
use crate::error::Outcome;
use crate::names::{Version, context_named, qualified};
use crate::view::{Found, Shown, View};
use axum::extract::RawPathParams;
use bytes::Bytes;
use highwater_schema::framing::SchemaId;
use serde::de::DeserializeOwned;

pub(crate) struct Call {
    pub access: Access,
    pub path: PathParams,
    pub query: Vec<(String, String)>,
    pub body: Bytes,
}

/// The parameters in the path of a request.
#[derive(Clone)]
pub(crate) struct PathParams {
    /// The context that the path begins with.
    context: Option<String>,
    /// The subject or the context that the request is about, in its stored form.
    pub subject: String,
    pub version: Option<Version>,
    pub id: Option<SchemaId>,
}

impl PathParams {
    pub(crate) fn parse(context: Option<String>, params: &RawPathParams) -> Result<PathParams, Failure> {
        let named = |name| qualified(context.as_deref().unwrap_or_default(), name);
        let (mut subject, mut version, mut id) = (named(""), None, None);
        for (name, text) in params {
            let not_found = || Failure::new(40_403, format!("Schema {text:.60} not found"));
            match name {
                "subject" => subject = named(text),
                "context" => subject = context_named(text),
                "version" => version = Some(Version::parse(text)?),
                "id" => id = Some(SchemaId::Number(text.parse().map_err(|_| not_found())?)),
                "guid" => id = Some(SchemaId::Guid(text.parse().map_err(|_| not_found())?)),
                _ => {}
            }
        }
        Ok(PathParams { context, subject, version, id })
    }
}

impl Call {
    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        self.all(name).any(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn shown(&self) -> Shown {
        match (self.flag("deletedOnly"), self.flag("deleted")) {
            (true, _) => Shown::Deleted,
            (false, true) => Shown::All,
            (false, false) => Shown::Live,
        }
    }

    /// Returns a parameter that names a subject or a context, or else the path's context.
    pub(crate) fn scope(&self, name: &str) -> String {
        qualified(self.path.context.as_deref().unwrap_or_default(), self.all(name).next().unwrap_or_default())
    }

    /// Returns the prefix of a list's subjects. Without one, and without a context, a list covers all contexts.
    pub(crate) fn prefix(&self) -> String {
        match self.all("subjectPrefix").next() {
            None if self.path.context.is_none() => ":*:".into(),
            Some(prefix) if prefix.starts_with(":*:") => match &self.path.context {
                Some(context) => format!("{context}{}", &prefix[3..]),
                None => prefix.into(),
            },
            _ => self.scope("subjectPrefix"),
        }
    }

    /// Applies `offset` and `limit`. A negative limit means none.
    pub(crate) fn page<T>(&self, items: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
        let number = |name| self.all(name).next().and_then(|text| text.parse::<usize>().ok());
        items
            .into_iter()
            .skip(number("offset").unwrap_or(0))
            .take(number("limit").filter(|limit| *limit > 0).unwrap_or(usize::MAX))
    }

    /// Returns a version with its text in the form that the parameter `format` asks for, if its format has that form. A
    /// schema that cannot be parsed keeps its stored text.
    pub(crate) fn entry(&self, view: &View, found: &Found) -> Outcome<Entry> {
        let mut entry = view.entry(found)?;
        let text = match (self.all("format").next(), found.format_name()) {
            (Some("serialized"), "PROTOBUF") => view.parsed(found).ok().and_then(|parsed| parsed.serialized()),
            (Some("resolved"), "AVRO") => view.parsed(found).ok().and_then(|parsed| parsed.resolved()),
            _ => None,
        };
        entry.content.text = text.unwrap_or(entry.content.text);
        Ok(entry)
    }

    /// Like [`Call::entry`], for a client that is about to use the text. It would take a stored one for base64.
    pub(crate) fn usable_entry(&self, view: &View, found: &Found) -> Outcome<Entry> {
        if (self.all("format").next(), found.format_name()) == (Some("serialized"), "PROTOBUF") {
            view.parsed(found)?;
        }
        self.entry(view, found)
    }

    /// Editors put a byte-order mark in front of the files that people send with curl.
    pub(crate) fn json<T: DeserializeOwned>(&self, code_of_wrong_field: u32) -> Result<T, Failure> {
        serde_json::from_slice(self.body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&self.body)).map_err(|error| {
            let example = r#"A schema is a string within it, as in {"schema": "{\"type\": \"string\"}"}."#;
            let code = if error.is_data() { code_of_wrong_field } else { 400 };
            Failure::new(
                code,
                format!("The body is not the JSON of this request: {:.300}. {example}", error.to_string()),
            )
        })
    }
}
