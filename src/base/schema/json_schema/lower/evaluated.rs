//! Writes `unevaluatedProperties` and `unevaluatedItems`.
//!
//! The crate must know the members that other subschemas look at, but cannot see into their units. So the unit gets a
//! skeleton of them: a subschema that takes every value, and names the same members under the same conditions.

use super::super::nodes::{Node, NodeId};
use super::{KEYWORD_BYTES, Keywords, Lowering, SUBSCHEMA_BYTES};
use crate::flaw::Flaw;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The memory of all skeletons of a schema. Alternatives that share subschemas can double it at each level.
const BYTES_MAX: usize = 24 << 20;
/// Levels of conditions in a skeleton.
const HEIGHT_MAX: usize = 16;

impl Lowering<'_> {
    pub(super) fn unevaluated(&mut self, id: NodeId, out: &mut Keywords, all: &mut Vec<Value>) -> Result<(), Flaw> {
        let (properties, items) = unevaluated_of(&self.schema.nodes[id]);
        out.extend(properties.map(|id| ("unevaluatedProperties".into(), self.part(id))));
        out.extend(items.map(|id| ("unevaluatedItems".into(), self.part(id))));
        if properties.or(items).is_some() {
            let (bytes, passes) = (self.bytes, self.outline.passes);
            all.push(self.skeleton(&[id], 0, bytes)?);
            // The crate compiles a skeleton twice, and runs each level again for each level above it.
            self.bytes += self.bytes - bytes;
            self.evaluated_bytes += self.bytes - bytes;
            self.outline.passes += (self.outline.passes - passes) * (1 + self.outline.height);
        }
        Ok(())
    }

    /// `bytes` is the memory before the outermost skeleton.
    fn skeleton(&mut self, roots: &[NodeId], height: usize, bytes: usize) -> Result<Value, Flaw> {
        let schema = self.schema;
        let (mut properties, mut patterns, mut out, mut all) =
            (Keywords::new(), Keywords::new(), Keywords::new(), vec![]);
        let (mut waiting, mut seen, mut first_items) = (roots.to_vec(), BTreeSet::new(), 0);
        self.outline.height = self.outline.height.max(height);
        self.outline.passes += 1;
        self.bytes += 4 * (SUBSCHEMA_BYTES + KEYWORD_BYTES);
        while let Some(id) = waiting.pop() {
            self.bytes += size_of::<NodeId>();
            if height > HEIGHT_MAX || self.evaluated_bytes + 2 * (self.bytes - bytes) > BYTES_MAX {
                return Err(Flaw::new(
                    "its unevaluatedProperties or unevaluatedItems depend on too many subschemas to be checked; use \
                     additionalProperties or items instead",
                ));
            }
            if !seen.insert(id) {
                continue;
            }
            let node = &schema.nodes[id];
            waiting.extend(&node.all_of);
            // A subschema with one of the two keywords has looked at all members.
            let (mut other_properties, mut other_items) =
                if height == 0 && id == roots[0] { (None, None) } else { unevaluated_of(node) };
            if let Some(rules) = &node.object {
                self.bytes += rules.properties.len() * SUBSCHEMA_BYTES;
                properties.extend(rules.properties.keys().map(|name| (self.name(name), true.into())));
                patterns.extend(rules.patterns.iter().map(|(pattern, _)| (self.name_pattern(pattern), true.into())));
                other_properties = other_properties.or(rules.additional);
                for (name, id) in &rules.dependent_schemas {
                    all.push(json!({"if": self.has_property(name), "then": self.skeleton(&[*id], height + 1, bytes)?}));
                }
            }
            if let Some(rules) = &node.array {
                (first_items, other_items) =
                    (rules.first_items.len().max(first_items), other_items.or(rules.other_items));
                all.extend(rules.contains.map(|(id, ..)| json!({"contains": self.in_place(id), "minContains": 0})));
            }
            out.extend(other_properties.map(|_| ("additionalProperties".into(), true.into())));
            out.extend(other_items.map(|_| ("items".into(), true.into())));
            for branch in node.any_of.iter().chain(&node.one_of) {
                all.push(json!({"if": self.in_place(*branch), "then": self.skeleton(&[*branch], height + 1, bytes)?}));
            }
            if let Some([condition, then, otherwise]) = node.condition {
                let then = self.skeleton(&[condition, then], height + 1, bytes)?;
                let otherwise = self.skeleton(&[otherwise], height + 1, bytes)?;
                all.push(json!({"if": self.in_place(condition), "then": then, "else": otherwise}));
            }
        }
        self.bytes += first_items * SUBSCHEMA_BYTES;
        out.extend([("properties".into(), properties.into()), ("patternProperties".into(), patterns.into())]);
        out.extend((first_items > 0).then(|| ("prefixItems".into(), vec![true; first_items].into())));
        out.extend((!all.is_empty()).then(|| ("allOf".into(), all.into())));
        Ok(out.into())
    }

    /// `dependentSchemas` would put the name into the path of each keyword of the skeleton.
    fn has_property(&mut self, name: &str) -> Value {
        self.outline.passes += 4;
        self.bytes += 3 * (SUBSCHEMA_BYTES + KEYWORD_BYTES);
        json!({"type": "object", "required": [self.name(name)]})
    }
}

fn unevaluated_of(node: &Node) -> (Option<NodeId>, Option<NodeId>) {
    (node.object.as_ref().and_then(|rules| rules.unevaluated), node.array.as_ref().and_then(|rules| rules.unevaluated))
}
