//! Finds the subschema that a `$ref` names, among a schema and its imports.

use crate::flaw::{Flaw, brief};
use crate::json::Json;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::rc::Rc;
use url::Url;

/// The base of a schema without `$id`.
const DEFAULT_BASE: &str = "schema:///";
const URI_BYTES_MAX: usize = 1_024;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    Four,
    Seven,
    /// 2019-09 and later, in which `$ref` no longer hides the keywords beside it.
    Modern,
}

/// A subschema with the URI and the draft under which it is read.
#[derive(Clone)]
pub(super) struct Located<'a> {
    pub json: &'a Json,
    base: Rc<Url>,
    pub draft: Draft,
}

#[derive(Default)]
pub(super) struct Resources<'a> {
    /// By URI, by URI with an anchor, and by the name of an import.
    by_name: BTreeMap<String, Located<'a>>,
}

impl<'a> Resources<'a> {
    /// Returns the resources and the root.
    pub(super) fn of(root: &'a Json, imports: &'a [(&str, Json)]) -> (Resources<'a>, Located<'a>) {
        let default = Url::parse(DEFAULT_BASE).expect("the default base is a URL");
        let mut resources = Resources::default();
        let root = resources.add_document(root, default.clone(), Draft::Seven);
        for (name, json) in imports {
            let base = joined(&root.base, name).or_else(|| joined(&default, name)).unwrap_or_else(|| default.clone());
            let located = resources.add_document(json, base, root.draft);
            resources.by_name.insert(name.trim_end_matches('#').to_string(), located);
        }
        (resources, root)
    }

    /// Returns `None` for the schema of schemas, which is known by its name alone and takes any value here.
    pub(super) fn find(&self, from: &Located<'a>, reference: &str) -> Result<Option<Located<'a>>, Flaw> {
        let (name, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let uri = if name.is_empty() { Some(Url::clone(&from.base)) } else { joined(&from.base, name) };
        let document = uri.as_ref().and_then(|uri| self.by_name.get(uri.as_str())).or_else(|| self.by_name.get(name));
        let Some(document) = document else {
            return match uri.is_some_and(|uri| uri.host_str() == Some("json-schema.org")) {
                true => Ok(None),
                false => Err(Flaw::new(format!(
                    "the $ref {} names no reference of the schema; the registry loads no files or URLs, so register \
                     that schema and add a reference to it",
                    brief(reference)
                ))),
            };
        };
        let fragment = percent_decode_str(fragment).decode_utf8_lossy();
        let found = match fragment.strip_prefix('/') {
            _ if fragment.is_empty() => Some(document.clone()),
            Some(pointer) => pointer.split('/').try_fold(document.clone(), |at, step| {
                let step = step.replace("~1", "/").replace("~0", "~");
                at.json
                    .get(&step)
                    .or_else(|| at.json.as_list()?.get(step.parse::<usize>().ok()?))
                    .map(|json| at.child(json))
            }),
            None => self.by_name.get(&format!("{}#{fragment}", document.base)).cloned(),
        };
        found.map(Some).ok_or_else(|| Flaw::new(format!("the $ref {} leads nowhere", brief(reference))))
    }

    /// `inherited` is the draft of a document that names none.
    fn add_document(&mut self, json: &'a Json, base: Url, inherited: Draft) -> Located<'a> {
        let draft = match json.get("$schema").and_then(Json::as_text).unwrap_or_default() {
            "" => inherited,
            uri if uri.contains("/draft/") => Draft::Modern,
            uri if uri.contains("draft-04") || uri.contains("draft-03") => Draft::Four,
            _ => Draft::Seven,
        };
        let name = base.to_string();
        let located = Located { json, base: Rc::new(base), draft }.child(json);
        for name in [name, located.base.to_string()] {
            self.by_name.entry(name).or_insert_with(|| located.clone());
        }
        self.scan(&located, false);
        located
    }

    /// `holds_names` says that the keys are names of properties or definitions, and not keywords.
    fn scan(&mut self, at: &Located<'a>, holds_names: bool) {
        const OF_NAMES: [&str; 6] =
            ["properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas"];
        const OF_VALUES: [&str; 4] = ["enum", "const", "default", "examples"];
        at.json.as_list().into_iter().flatten().for_each(|item| self.scan(&at.child(item), false));
        let Some(object) = at.json.as_object() else { return };
        if !holds_names {
            let in_id =
                at.id().and_then(|id| id.split_once('#')).map(|(_, anchor)| anchor).filter(|anchor| !anchor.is_empty());
            let anchors =
                ["$anchor", "$dynamicAnchor"].into_iter().filter_map(|key| object.get(key)?.as_text()).chain(in_id);
            let own = at.id().filter(|id| !id.starts_with('#')).map(|_| at.base.to_string());
            for name in anchors.map(|anchor| format!("{}#{anchor}", at.base)).chain(own) {
                self.by_name.entry(name).or_insert_with(|| at.clone());
            }
        }
        for (key, json) in object.iter().filter(|(key, _)| holds_names || !OF_VALUES.contains(&key.as_str())) {
            self.scan(&at.child(json), !holds_names && OF_NAMES.contains(&key.as_str()));
        }
    }
}

impl<'a> Located<'a> {
    /// Returns a subschema, whose own `$id` may change the base.
    pub(super) fn child(&self, json: &'a Json) -> Located<'a> {
        let mut child = Located { json, ..self.clone() };
        if let Some(base) = child.id().filter(|id| !id.starts_with('#')).and_then(|id| joined(&self.base, id)) {
            child.base = Rc::new(base);
        }
        child
    }

    fn id(&self) -> Option<&'a str> {
        let is_hidden = self.draft < Draft::Modern && self.json.get("$ref").and_then(Json::as_text).is_some();
        self.json.get(if self.draft == Draft::Four { "id" } else { "$id" })?.as_text().filter(|_| !is_hidden)
    }
}

fn joined(base: &Url, name: &str) -> Option<Url> {
    let mut uri = Some(name).filter(|name| name.len() <= URI_BYTES_MAX).and_then(|name| base.join(name).ok())?;
    uri.set_fragment(None);
    Some(uri).filter(|uri| uri.as_str().len() <= URI_BYTES_MAX)
}
