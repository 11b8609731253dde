//! Resolves `$dynamicRef` and `$recursiveRef` while compiling.
//!
//! Their target is the anchor of the outermost resource on the way to them. The anchors that are fixed on a way form a
//! scope, and a subschema gets one node for each scope in which it is reached.

use super::resources::{Located, Resources};
use crate::flaw::Flaw;
use crate::json::Json;
use std::collections::{BTreeMap, BTreeSet};

/// The name that stands for `$recursiveAnchor`. As a fragment, it finds the root of a resource.
const RECURSIVE: &str = "";
const NAMES_MAX: usize = 16;
/// The memory of the second and further nodes of all subschemas.
const COPIES_BYTES_MAX: usize = 1 << 20;

/// The place of a scope. The first has no anchors.
pub(super) type ScopeId = usize;

pub(super) struct Scopes<'a> {
    names: Vec<&'a str>,
    /// Each scope has the anchor for each name, if that is fixed.
    all: Vec<Vec<Option<Located<'a>>>>,
    ids: BTreeMap<Vec<Option<*const Json>>, ScopeId>,
    compiled: BTreeSet<*const Json>,
    copies_bytes: usize,
}

impl<'a> Scopes<'a> {
    /// Without documents, all references are static.
    pub(super) fn of(documents: impl Iterator<Item = &'a Json>) -> Result<Scopes<'a>, Flaw> {
        let mut names = BTreeSet::new();
        for document in documents {
            each_object(document, &mut |object| {
                names.extend(object.get("$dynamicAnchor").and_then(Json::as_text));
                names.extend(is_anchor(object, RECURSIVE).then_some(RECURSIVE));
            });
        }
        if names.len() > NAMES_MAX {
            return Err(too_many());
        }
        let (all, ids) = (vec![vec![None; names.len()]], BTreeMap::from([(vec![None; names.len()], 0)]));
        Ok(Scopes { names: Vec::from_iter(names), all, ids, compiled: BTreeSet::new(), copies_bytes: 0 })
    }

    /// Returns the scope within a subschema, whose resource may fix further anchors.
    pub(super) fn enter(&mut self, outer: ScopeId, at: &Located<'a>, resources: &Resources<'a>) -> ScopeId {
        if self.all[outer].iter().all(Option::is_some) {
            return outer;
        }
        let own =
            |name: &str| resources.find(at, &format!("#{name}")).ok()?.filter(|found| is_anchor(found.json, name));
        let scope = self.names.iter().zip(&self.all[outer]).map(|(name, fixed)| fixed.clone().or_else(|| own(name)));
        let scope = Vec::from_iter(scope);
        let key = scope.iter().map(|anchor| anchor.as_ref().map(|anchor| std::ptr::from_ref(anchor.json))).collect();
        *self.ids.entry(key).or_insert_with(|| {
            self.all.push(scope);
            self.all.len() - 1
        })
    }

    /// Returns the target of a reference that statically leads to `found`.
    pub(super) fn target(&self, scope: ScopeId, (keyword, reference): (&str, &str), found: Located<'a>) -> Located<'a> {
        let name = match keyword {
            "$dynamicRef" => reference.split_once('#').map(|(_, name)| name).filter(|name| *name != RECURSIVE),
            _ => (keyword == "$recursiveRef").then_some(RECURSIVE),
        };
        let place = self.names.iter().position(|own| Some(*own) == name && is_anchor(found.json, own));
        place.and_then(|place| self.all[scope][place].clone()).unwrap_or(found)
    }

    /// Notes that a subschema gets a node. Fails if the scopes multiply the nodes too much.
    pub(super) fn count(&mut self, json: &'a Json) -> Result<(), Flaw> {
        if !self.names.is_empty() && !self.compiled.insert(json) {
            self.copies_bytes += 256 + json.to_string().len();
        }
        if self.copies_bytes > COPIES_BYTES_MAX { Err(too_many()) } else { Ok(()) }
    }
}

/// Calls `visit` with every object in a document.
pub(super) fn each_object<'a>(json: &'a Json, visit: &mut impl FnMut(&'a Json)) {
    json.as_object().inspect(|_| visit(json));
    let members = json.as_object().into_iter().flat_map(|object| object.values());
    members.chain(json.as_list().unwrap_or_default()).for_each(|inner| each_object(inner, visit));
}

fn is_anchor(json: &Json, name: &str) -> bool {
    match name {
        RECURSIVE => json.get("$recursiveAnchor") == Some(&Json::Bool(true)),
        _ => json.get("$dynamicAnchor").and_then(Json::as_text) == Some(name),
    }
}

fn too_many() -> Flaw {
    Flaw::new("its dynamic references have too many meanings to be checked; use fewer dynamic anchors")
}
