//! Refuses an attempt of an intent that arrives after its repetition. It could undo a change that was made in between.

use highwater_proto::cluster::SubmitAttempt;
use std::collections::VecDeque;

/// A sender repeats an intent only after a broken call, so this covers several waves of those.
const REPETITIONS_MAX: usize = 1_024;

/// The newest repetitions that this node has received.
#[derive(Default)]
pub(crate) struct LateAttempts(VecDeque<SubmitAttempt>);

impl LateAttempts {
    /// Notes an attempt that arrives in `term`, and returns whether its sender may have repeated it already.
    pub(crate) fn is_late(&mut self, attempt: SubmitAttempt, term: u64) -> bool {
        let is_later = |other: &SubmitAttempt| {
            (other.node, other.submission) == (attempt.node, attempt.submission) && other.number > attempt.number
        };
        // The repetition may have gone to a controller in between.
        if attempt.term < term || self.0.iter().any(is_later) {
            return true;
        }
        if attempt.number > 0 {
            self.0.truncate(REPETITIONS_MAX - 1);
            self.0.push_front(attempt);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_is_late_behind_its_repetition_or_in_a_later_term() {
        let (mut attempts, first) =
            (LateAttempts::default(), SubmitAttempt { node: 1, submission: 7, number: 0, term: 3 });
        assert!(!attempts.is_late(first, 3));
        assert!(attempts.is_late(first, 4));
        assert!(!attempts.is_late(SubmitAttempt { number: 1, ..first }, 3));
        assert!(attempts.is_late(first, 3));
        assert!(!attempts.is_late(SubmitAttempt { node: 2, ..first }, 3));
        assert!(!attempts.is_late(SubmitAttempt { submission: 8, ..first }, 3));
        assert!(!attempts.is_late(SubmitAttempt { number: 2, ..first }, 3));
    }
}
