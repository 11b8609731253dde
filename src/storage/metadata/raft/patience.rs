//! How much longer than usual a voter bears a silent leader.
//!
//! Nodes that are short of CPU send and read late. An election would only add to their work, and the next leader would be
//! as late. So each late message makes the voter more patient for a while. A leader whose process ends is still replaced
//! at once.

use super::types::Vote;
use std::time::{Duration, Instant};

/// A longer gap between two messages is late. Heartbeats come every 75 ms.
const GAP_MAX: Duration = Duration::from_millis(150);
const GAIN_PER_DELAY: u32 = 4;
/// The most that one gap adds, so that a single outage changes little.
const GAIN_MAX: Duration = Duration::from_millis(400);
const PATIENCE_MAX: Duration = Duration::from_secs(3);
/// Patience falls by this fraction of the time that passes.
const DECAY_FRACTION: u32 = 20;

#[derive(Default)]
pub(super) struct Patience {
    last_message: Option<(Vote, Instant)>,
    pub extra: Duration,
}

impl Patience {
    pub(super) fn note_message(&mut self, vote: Vote, now: Instant) {
        let Some((earlier_vote, at)) = self.last_message.replace((vote, now)) else { return };
        let gap = now.saturating_duration_since(at);
        let delay = if earlier_vote == vote { gap.saturating_sub(GAP_MAX) } else { Duration::ZERO };
        let gained = self.extra + (delay * GAIN_PER_DELAY).min(GAIN_MAX);
        self.extra = gained.saturating_sub(gap / DECAY_FRACTION).min(PATIENCE_MAX);
    }
}
