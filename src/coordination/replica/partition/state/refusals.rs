//! Remembers batches that a leader refused for a passing reason, and refuses a producer's next batches with the same
//! error.
//!
//! A producer has several batches in flight. The leader may refuse the first because too few replicas are in sync,
//! because the disk is full, or because this broker does not know yet that it leads. If the leader could then take the
//! second, that batch would be out of sequence. At that error librdkafka begins a new producer epoch, and sends
//! everything that it has in flight again under it. Batches that another partition has appended and not answered yet
//! are then there twice. So the second batch gets the error of the first, and the client sends both again, in order.
//!
//! The first batch may also still be on its way. When a leader changes, librdkafka takes back the batches in flight to
//! the old one. It may send the second to the new leader a moment before it has the first in its queue again. So while
//! a gap is young, the client is told to send the batch again.
//!
//! A producer without state here may begin with any sequence, as in Kafka: it was idle for longer than
//! `producer.id.expiration.ms`, or its earlier records are gone. But a later batch must not take the place of an
//! earlier one that was refused a moment ago. Under a new leader the earlier one may have been refused before this
//! replica was opened, or may still be on its way. So a new leader refuses a first batch in mid-sequence once, and
//! clients then send in order.

use crate::error::{LeaderHint, PartitionError};
use highwater_ids::*;
use highwater_log::error::AppendError;
use highwater_records::batch::BatchHeader;
use highwater_records::validate::ValidBatches;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The most producers remembered for one partition. Beyond it refusals are forgotten, and further gaps count as errors
/// at once.
const PRODUCERS_MAX: usize = 1_000;
/// The same for producers that the node has no memory for.
const FLOOD_NOTED_MAX: usize = 50;
/// How long a refusal explains a gap. After this time the client has given the refused batch up.
const REFUSAL_TIME: Duration = Duration::from_secs(10);
/// How long a gap may come from one batch that overtook another. A client that takes batches back sends them again
/// within a fraction of it.
const GAP_RETRY_TIME: Duration = Duration::from_secs(2);
/// For this long after this broker began to lead, a producer's earlier batches may still come.
const NEW_LEADER_TIME: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    NotEnoughReplicas,
    ReplicasBehind,
    NoSpace,
    NotLeader,
}

/// One producer's sequences, from the first to the last batch that was refused here.
///
/// The range also covers batches between them that never came here. Another leader may have appended those and the
/// first, so the log may expect any sequence of the range.
#[derive(Clone, Copy, Debug)]
struct Refusal {
    epoch: ProducerEpoch,
    sequence: i32,
    /// The sequence after the last refused batch.
    end: i32,
    reason: Reason,
    at: Instant,
}

/// A gap in one producer's sequences, found when a later batch came.
#[derive(Clone, Copy, Debug)]
struct Gap {
    epoch: ProducerEpoch,
    expected: i32,
    since: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Refusals {
    by_producer: HashMap<ProducerId, Refusal>,
    gaps: HashMap<ProducerId, Gap>,
    /// When this broker last became leader. A re-election of the same leader does not count.
    leads_since: Option<Instant>,
    /// When a refusal was last forgotten early, or not noted.
    forgot_at: Option<Instant>,
}

impl Refusals {
    /// Decides whether producers that the log does not know may begin with the sequences of `records`. An error is the
    /// client's answer.
    pub(crate) fn admit(
        &mut self,
        records: &ValidBatches,
        knows: impl Fn(ProducerId) -> bool,
        hint: LeaderHint,
        now: Instant,
    ) -> Result<(), PartitionError> {
        let Some(first) = producers(records).find(|h| h.base_sequence != 0 && !knows(h.producer_id)) else {
            return Ok(());
        };
        let refusal = self.by_producer.get(&first.producer_id);
        match refusal.filter(|refusal| refusal.epoch == first.producer_epoch && refusal.is_kept(now)) {
            Some(earlier) if earlier.is_before(first.base_sequence) => Err(earlier.reason.error(hint)),
            Some(_) => Ok(()),
            None if self.forgot_at.is_some_and(|at| now.duration_since(at) < REFUSAL_TIME) => {
                Err(self.note(records, Reason::NotEnoughReplicas, hint, now))
            }
            // If too many producers are noted already, each would be refused again and again.
            None if self.by_producer.len() >= PRODUCERS_MAX => Ok(()),
            None if self.leads_since.is_some_and(|since| now.duration_since(since) < NEW_LEADER_TIME) => {
                Err(self.note(records, Reason::NotLeader, hint, now))
            }
            None => Ok(()),
        }
    }

    /// Notes how an append ended, and returns the answer for the client.
    pub(crate) fn judge<T>(
        &mut self,
        records: &ValidBatches,
        outcome: Result<T, PartitionError>,
        hint: LeaderHint,
        now: Instant,
    ) -> Result<T, PartitionError> {
        match outcome {
            Ok(value) => {
                if !self.by_producer.is_empty() || !self.gaps.is_empty() {
                    for header in producers(records) {
                        self.by_producer.remove(&header.producer_id);
                        self.gaps.remove(&header.producer_id);
                    }
                }
                Ok(value)
            }
            // A flood of producers would fill the refusals of every partition.
            Err(PartitionError::Append(AppendError::TooManyProducers(_)))
                if self.by_producer.len() >= FLOOD_NOTED_MAX
                    && producers(records).all(|header| !self.by_producer.contains_key(&header.producer_id)) =>
            {
                self.forgot_at = Some(now);
                Err(PartitionError::NotEnoughReplicas)
            }
            Err(
                PartitionError::NotEnoughReplicas
                | PartitionError::Append(AppendError::TooManyTransactions { .. } | AppendError::TooManyProducers(_)),
            ) => Err(self.note(records, Reason::NotEnoughReplicas, hint, now)),
            Err(PartitionError::ReplicasBehind) => Err(self.note(records, Reason::ReplicasBehind, hint, now)),
            Err(PartitionError::Append(AppendError::NoSpace)) => Err(self.note(records, Reason::NoSpace, hint, now)),
            Err(error) => {
                let explained = self.explain(records, &error, hint, now);
                Err(explained.or_else(|| self.overtakes(records, &error, hint, now)).unwrap_or(error))
            }
        }
    }

    /// Notes batches that came while this broker does not lead. It may learn a moment later that it does.
    pub(crate) fn not_leader(&mut self, records: &ValidBatches, hint: LeaderHint, now: Instant) -> PartitionError {
        self.note(records, Reason::NotLeader, hint, now)
    }

    fn note(&mut self, records: &ValidBatches, reason: Reason, hint: LeaderHint, now: Instant) -> PartitionError {
        for header in producers(records) {
            if self.by_producer.len() >= PRODUCERS_MAX && !self.by_producer.contains_key(&header.producer_id) {
                self.by_producer.clear();
                self.forgot_at = Some(now);
            }
            let (epoch, sequence, end) = (header.producer_epoch, header.base_sequence, sequence_after(header));
            let fresh = Refusal { epoch, sequence, end, reason, at: now };
            let known = self.by_producer.entry(header.producer_id).or_insert(fresh);
            let is_behind = known.epoch == fresh.epoch && known.is_before(fresh.sequence) && known.is_kept(now);
            let end = if known.holds(fresh.end) { known.end } else { fresh.end };
            *known = if is_behind { Refusal { end, reason, at: now, ..*known } } else { fresh };
        }
        reason.error(hint)
    }

    /// Returns the error of an earlier refusal, if the gap that the log found begins at that refused batch.
    fn explain(
        &self,
        records: &ValidBatches,
        error: &PartitionError,
        hint: LeaderHint,
        now: Instant,
    ) -> Option<PartitionError> {
        let (producer, expected) = match error {
            PartitionError::Append(AppendError::OutOfOrderSequence { producer, expected, .. }) => (producer, *expected),
            _ => return None,
        };
        let refusal = self.by_producer.get(producer)?;
        let header = producers(records).find(|header| header.producer_id == *producer)?;
        let explains = refusal.epoch == header.producer_epoch
            && refusal.holds(expected)
            && refusal.is_before(header.base_sequence)
            && refusal.is_kept(now);
        explains.then(|| refusal.reason.error(hint))
    }

    /// Frees the memory of refusals that explain nothing any more, and of the gaps of forgotten producers.
    pub(crate) fn forget_old(&mut self, knows: impl Fn(ProducerId) -> bool, now: Instant) {
        self.by_producer.retain(|_, refusal| refusal.is_kept(now));
        self.gaps.retain(|producer, gap| knows(*producer) || now.duration_since(gap.since) < REFUSAL_TIME);
        self.by_producer.shrink_to_fit();
        self.gaps.shrink_to_fit();
    }

    /// Called when this broker becomes leader anew: each producer's missing batches may be on their way again.
    pub(crate) fn lead(&mut self, now: Instant) {
        self.gaps.clear();
        self.leads_since = Some(now);
    }

    /// Returns an error that makes the client send again, if the gap is young and the missing batch may still come.
    fn overtakes(
        &mut self,
        records: &ValidBatches,
        error: &PartitionError,
        hint: LeaderHint,
        now: Instant,
    ) -> Option<PartitionError> {
        let PartitionError::Append(AppendError::OutOfOrderSequence { producer, given, expected }) = error else {
            return None;
        };
        let (producer, given, expected) = (*producer, *given, *expected);
        let header = producers(records).find(|header| header.producer_id == producer)?;
        if !(1..i32::MAX / 2).contains(&distance(expected, given)) {
            return None;
        }
        let fresh = Gap { epoch: header.producer_epoch, expected, since: now };
        if self.gaps.len() >= PRODUCERS_MAX && !self.gaps.contains_key(&producer) {
            self.gaps.retain(|_, gap| now.duration_since(gap.since) < REFUSAL_TIME);
            if self.gaps.len() >= PRODUCERS_MAX {
                return None;
            }
        }
        let gap = self.gaps.entry(producer).or_insert(fresh);
        if (gap.epoch, gap.expected) != (fresh.epoch, fresh.expected) {
            *gap = fresh;
        }
        (now.duration_since(gap.since) < GAP_RETRY_TIME).then_some(PartitionError::NotLeader(hint))
    }
}

impl Refusal {
    fn is_before(&self, sequence: i32) -> bool {
        let ahead = distance(self.sequence, sequence);
        ahead != 0 && ahead < i32::MAX / 2
    }

    fn holds(&self, sequence: i32) -> bool {
        distance(self.sequence, sequence) < distance(self.sequence, self.end)
    }

    fn is_kept(&self, now: Instant) -> bool {
        now.duration_since(self.at) < REFUSAL_TIME
    }
}

/// Returns how far one sequence is ahead of another. Sequences wrap around after the largest.
fn distance(from: i32, to: i32) -> i32 {
    to.wrapping_sub(from) & i32::MAX
}

fn sequence_after(header: &BatchHeader) -> i32 {
    header.base_sequence.wrapping_add(header.last_offset_delta).wrapping_add(1) & i32::MAX
}

impl Reason {
    fn error(self, hint: LeaderHint) -> PartitionError {
        match self {
            Reason::NotLeader => PartitionError::NotLeader(hint),
            Reason::NotEnoughReplicas => PartitionError::NotEnoughReplicas,
            Reason::ReplicasBehind => PartitionError::ReplicasBehind,
            Reason::NoSpace => PartitionError::Append(AppendError::NoSpace),
        }
    }
}

fn producers(records: &ValidBatches) -> impl Iterator<Item = &BatchHeader> {
    records
        .batches
        .iter()
        .map(|batch| &batch.header)
        // A transfer has one batch in flight.
        .filter(|header| header.has_producer() && header.base_sequence >= 0 && !header.producer_id.is_of_transfer())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batch_of;
    use highwater_platform::clock;

    const HINT: LeaderHint = LeaderHint { leader: Some(BrokerId(1)), epoch: LeaderEpoch(4) };

    fn batch(epoch: i16, sequence: i32) -> ValidBatches {
        batch_of(&["a"], (9, epoch, sequence))
    }

    fn gap(given: i32, expected: i32) -> Result<(), PartitionError> {
        Err(AppendError::OutOfOrderSequence { producer: ProducerId(9), given, expected }.into())
    }

    fn is_gap(outcome: &Result<(), PartitionError>) -> bool {
        matches!(outcome, Err(PartitionError::Append(AppendError::OutOfOrderSequence { .. })))
    }

    /// Returns whether the client is told to send again while the gap is young, and gets the error after that.
    fn stays_gap(refusals: &mut Refusals, batch: &ValidBatches, (given, expected): (i32, i32), now: Instant) -> bool {
        let first = refusals.judge(batch, gap(given, expected), HINT, now);
        matches!(first, Err(PartitionError::NotLeader(HINT)) | Err(PartitionError::Append(_)))
            && is_gap(&refusals.judge(batch, gap(given, expected), HINT, now + GAP_RETRY_TIME))
    }

    #[test]
    fn a_batch_that_overtakes_another_is_told_to_come_again() {
        let (mut refusals, now) = (Refusals::default(), clock::now());
        let at = |milliseconds| now + Duration::from_millis(milliseconds);
        let told = refusals.judge(&batch(1, 6), gap(6, 5), HINT, at(0));
        assert!(matches!(told, Err(PartitionError::NotLeader(HINT))), "{told:?}");
        assert!(!is_gap(&refusals.judge(&batch(1, 7), gap(7, 5), HINT, at(1_999))), "the same gap");
        assert!(is_gap(&refusals.judge(&batch(1, 6), gap(6, 5), HINT, at(2_000))), "nothing came");
        // The first batch comes after all. A new gap is young again.
        assert!(refusals.judge(&batch(1, 5), Ok(()), HINT, at(2_001)).is_ok());
        assert!(!is_gap(&refusals.judge(&batch(1, 8), gap(8, 6), HINT, at(2_002))));
        assert!(!is_gap(&refusals.judge(&batch(2, 1), gap(1, 0), HINT, at(9_000))), "nor is one of another epoch");
        assert!(is_gap(&refusals.judge(&batch(1, 4), gap(4, 5), HINT, at(9_000))), "an older batch overtakes nothing");
    }

    #[test]
    fn so_is_what_overtakes_a_producers_first_batch_and_each_leadership_begins_anew() {
        let (mut refusals, now) = (Refusals::default(), clock::now());
        let told = refusals.judge(&batch(1, 1), gap(1, 0), HINT, now);
        assert!(matches!(told, Err(PartitionError::NotLeader(HINT))), "{told:?}");
        assert!(is_gap(&refusals.judge(&batch(1, 1), gap(1, 0), HINT, now + GAP_RETRY_TIME)));
        refusals.lead(now + GAP_RETRY_TIME);
        assert!(!is_gap(&refusals.judge(&batch(1, 1), gap(1, 0), HINT, now + GAP_RETRY_TIME)));
    }

    /// Returns the answer to a producer that the log does not know.
    fn begins(refusals: &mut Refusals, sequence: i32, now: Instant) -> Result<(), PartitionError> {
        refusals.admit(&batch(1, sequence), |_| false, HINT, now)
    }

    #[test]
    fn a_producer_without_state_begins_anywhere_but_not_before_its_refused_batch() {
        let (mut refusals, now) = (Refusals::default(), clock::now());
        assert!(begins(&mut refusals, 70, now).is_ok(), "it was idle, or its records are gone");
        let _refused = refusals.judge::<()>(&batch(1, 70), Err(PartitionError::NotEnoughReplicas), HINT, now);
        for later in [71, 72] {
            let told = begins(&mut refusals, later, now);
            assert!(matches!(told, Err(PartitionError::NotEnoughReplicas)), "{told:?}");
        }
        assert!(refusals.admit(&batch(1, 71), |_| true, HINT, now).is_ok(), "the log judges those that it knows");
        assert!(begins(&mut refusals, 70, now).is_ok(), "the refused batch itself");
        assert!(begins(&mut refusals, 71, now + REFUSAL_TIME).is_ok(), "the client gave the refused one up");
    }

    #[test]
    fn a_flood_of_refused_producers_lets_no_batch_pass_an_earlier_one() {
        let shortage = highwater_budget::Shortage { share: highwater_budget::Share::Producers, limit: 0 };
        for is_short in [false, true] {
            let (mut refusals, now) = (Refusals::default(), clock::now());
            for id in (100..200).chain([9]).chain(200..2_000) {
                let error = if is_short { AppendError::TooManyProducers(shortage) } else { AppendError::NoSpace };
                refusals.judge::<()>(&batch_of(&["a"], (id, 1, 0)), Err(error.into()), HINT, now).unwrap_err();
            }
            assert!(!is_short || refusals.by_producer.len() <= FLOOD_NOTED_MAX);
            assert!(begins(&mut refusals, 1, now).is_err() && begins(&mut refusals, 0, now).is_ok());
        }
    }

    #[test]
    fn a_new_leader_refuses_a_first_batch_in_mid_sequence_once() {
        let (mut refusals, now) = (Refusals::default(), clock::now());
        refusals.lead(now);
        assert!(begins(&mut refusals, 0, now).is_ok());
        // Batch 70 came before this replica was opened. Batches 71 and 72 were in flight behind it.
        for sequence in [71, 72] {
            assert!(matches!(begins(&mut refusals, sequence, now), Err(PartitionError::NotLeader(HINT))));
        }
        assert!(begins(&mut refusals, 70, now).is_ok());
        assert!(begins(&mut refusals, 71, now).is_ok(), "a batch is refused only once, even if batch 70 never comes");
        assert!(
            begins(&mut Refusals { leads_since: Some(now), ..Refusals::default() }, 71, now + NEW_LEADER_TIME).is_ok()
        );
    }

    #[test]
    fn producers_in_gaps_are_bounded_and_do_not_keep_each_others_gaps_young() {
        let (mut refusals, now) = (Refusals::default(), clock::now());
        let since = |seconds| Gap { epoch: ProducerEpoch(1), expected: 5, since: now + Duration::from_secs(seconds) };
        refusals.gaps = (1_000_000..).take(PRODUCERS_MAX).map(|id| (ProducerId(id), since(0))).collect();
        assert!(is_gap(&refusals.judge(&batch(1, 6), gap(6, 5), HINT, now + GAP_RETRY_TIME)), "too many known gaps");
        assert_eq!(refusals.gaps.len(), PRODUCERS_MAX);
        refusals.gaps.insert(ProducerId(1_000_000), since(5));
        assert!(!is_gap(&refusals.judge(&batch(1, 6), gap(6, 5), HINT, now + REFUSAL_TIME)));
        assert_eq!(refusals.gaps.len(), 2, "old gaps are forgotten");
    }

    #[test]
    fn a_batch_behind_a_refused_one_gets_the_same_error() {
        let (mut refusals, now) = (Refusals::default(), clock::now());
        let refused = refusals.judge::<()>(&batch(1, 5), Err(PartitionError::NotEnoughReplicas), HINT, now);
        assert!(matches!(refused, Err(PartitionError::NotEnoughReplicas)));
        for given in [6, 7] {
            let told = refusals.judge(&batch(1, given), gap(given, 5), HINT, now);
            assert!(matches!(told, Err(PartitionError::NotEnoughReplicas)), "{told:?}");
        }
        // Both come again. The first is refused again, now for another reason.
        let full = || Err(PartitionError::Append(AppendError::NoSpace));
        let _refused = refusals.judge::<()>(&batch(1, 5), full(), HINT, now);
        let told = refusals.judge(&batch(1, 6), gap(6, 5), HINT, now);
        assert!(matches!(told, Err(PartitionError::Append(AppendError::NoSpace))), "{told:?}");
        // A later batch that is refused for a reason of its own does not hide the first.
        let _refused = refusals.judge::<()>(&batch(1, 7), full(), HINT, now);
        assert!(!is_gap(&refusals.judge(&batch(1, 6), gap(6, 5), HINT, now)));
        assert!(refusals.judge(&batch(1, 5), Ok(()), HINT, now).is_ok());
        assert!(stays_gap(&mut refusals, &batch(1, 7), (7, 6), now), "batch 6 was not refused since");
    }

    #[test]
    fn a_refusal_from_before_another_leader_does_not_hide_a_new_one() {
        let (mut refusals, now) = (Refusals::default(), clock::now());
        let _refused = refusals.not_leader(&batch(1, 2), HINT, now);
        // Another leader appends batches 2 to 4. Then this broker leads, and its disk stays full.
        refusals.lead(now);
        for second in 1..30 {
            let at = now + Duration::from_secs(second);
            let _refused = refusals.judge::<()>(&batch(1, 5), Err(AppendError::NoSpace.into()), HINT, at);
            let told = refusals.judge(&batch(1, 6), gap(6, 5), HINT, at);
            assert!(matches!(told, Err(PartitionError::Append(AppendError::NoSpace))), "second {second}: {told:?}");
        }
    }

    #[test]
    fn a_gap_that_no_refusal_explains_stays_one() {
        let (mut refusals, now) = (Refusals::default(), clock::now());
        assert!(stays_gap(&mut refusals, &batch(1, 6), (6, 5), now));
        let _refused = refusals.judge::<()>(&batch(1, 5), Err(PartitionError::NotEnoughReplicas), HINT, now);
        assert!(stays_gap(&mut refusals, &batch(1, 6), (6, 4), now), "the gap begins before the refused batch");
        assert!(stays_gap(&mut refusals, &batch(2, 6), (6, 5), now), "another epoch");
        assert!(stays_gap(&mut refusals, &batch(1, 4), (4, 5), now), "an older batch");
        assert!(stays_gap(&mut refusals, &batch(1, 6), (6, 5), now + REFUSAL_TIME), "long ago");
    }

    #[test]
    fn the_first_batch_of_a_producer_may_be_the_refused_one() {
        let (mut refusals, now) = (Refusals::default(), clock::now());
        let _refused = refusals.judge::<()>(&batch(0, 0), Err(PartitionError::NotEnoughReplicas), HINT, now);
        let told = refusals.admit(&batch(0, 1), |_| false, HINT, now);
        assert!(matches!(told, Err(PartitionError::NotEnoughReplicas)), "{told:?}");
    }

    #[test]
    fn sequences_wrap_around() {
        let (mut refusals, now) = (Refusals::default(), clock::now());
        let _refused = refusals.judge::<()>(&batch(0, i32::MAX), Err(PartitionError::NotEnoughReplicas), HINT, now);
        assert!(!is_gap(&refusals.judge(&batch(0, 0), gap(0, i32::MAX), HINT, now)));
    }

    #[test]
    fn a_batch_behind_ones_that_found_no_leader_gets_the_same_error() {
        let (mut refusals, now) = (Refusals::default(), clock::now());
        let of = |values: &[&str], sequence: i32| batch_of(values, (9, 1, sequence));
        // The previous leader appended the first batch, which is sent again because nobody answered. The others were
        // not appended.
        for refused in [of(&["a", "b"], 3), of(&["c"], 5), of(&["d"], 6)] {
            assert!(matches!(refusals.not_leader(&refused, HINT, now), PartitionError::NotLeader(HINT)));
        }
        let told = refusals.judge(&batch(1, 7), gap(7, 5), HINT, now);
        assert!(matches!(told, Err(PartitionError::NotLeader(HINT))), "{told:?}");
        assert!(stays_gap(&mut refusals, &batch(1, 9), (9, 7), now), "batch 7 was refused for the ones before it");
        assert!(refusals.judge(&batch(1, 5), Ok(()), HINT, now).is_ok());
        assert!(stays_gap(&mut refusals, &batch(1, 7), (7, 6), now));
    }
}
