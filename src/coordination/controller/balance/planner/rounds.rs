//! Runs the goals in their order.

use super::draft::Draft;
use super::layout::{Layout, Move, Tolerance};
use super::{bytes, leaders, pairs, racks, replicas};

/// Returns the moves that even out the brokers, in the order in which they should begin.
pub fn plan(layout: &Layout, tolerance: Tolerance) -> Vec<Move> {
    let mut draft = Draft::new(layout, tolerance);
    loop {
        let spread = racks::spread(&mut draft);
        let evened_replicas = pairs::even_out(&mut draft, &replicas::GOAL);
        let evened_bytes = pairs::even_out(&mut draft, &bytes::GOAL);
        if !(spread || evened_replicas || evened_bytes) {
            break;
        }
    }
    leaders::even_out(&mut draft);
    draft.into_moves()
}
