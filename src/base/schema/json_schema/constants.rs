//! Gathers the constants of an `anyOf` or a `oneOf` into one `enum`. Schemas list countries or currencies that way, to
//! give each a title.

use super::nodes::{Node, NodeId, Types, target};
use indexmap::IndexSet;

/// The branches must have been gathered before.
pub(super) fn gather(nodes: &mut Vec<Node>, id: NodeId) {
    for is_exclusive in [false, true] {
        let branches = std::mem::take(branches_of(&mut nodes[id], is_exclusive));
        let (mut once, mut twice, mut kept) = (IndexSet::new(), IndexSet::new(), Vec::new());
        for branch in branches {
            let Some(value) = constant(&nodes[target(nodes, branch)]) else {
                kept.push(branch);
                continue;
            };
            // A value of two branches must still fit two, so that `oneOf` refuses it.
            if !once.insert(value.to_string()) && is_exclusive {
                twice.insert(value.to_string());
            }
        }
        for values in [once, twice].into_iter().filter(|values| !values.is_empty()) {
            kept.push(nodes.len());
            nodes.push(Node { values: Some(values), ..Node::default() });
        }
        match kept[..] {
            [only] => nodes[id].all_of.push(only),
            _ => *branches_of(&mut nodes[id], is_exclusive) = kept,
        }
    }
}

fn branches_of(node: &mut Node, is_exclusive: bool) -> &mut Vec<NodeId> {
    if is_exclusive { &mut node.one_of } else { &mut node.any_of }
}

/// Long values stay where they are, because many `$ref`s could copy one of them again and again.
fn constant(node: &Node) -> Option<&str> {
    const BYTES_MAX: usize = 256;
    let value = node.values.as_ref().filter(|values| values.len() == 1)?.first()?;
    let is_plain = !node.has_rules_for_a_type() && node.in_place().next().is_none();
    (is_plain && value.len() <= BYTES_MAX && node.types.overlaps(Types::of_canonical(value))).then_some(value)
}
