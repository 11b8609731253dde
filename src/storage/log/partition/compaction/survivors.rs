//! Decides which records and which batches survive a pass. Reads and writes nothing.

use super::aborted::AbortedBatches;
use super::key_map::KeyMap;
use super::state::WaitingTombstones;
use crate::old_formats::SKIPPED_ABOVE_BYTES;
use bytes::Bytes;
use highwater_ids::{Offset, ProducerId};
use highwater_records::batch::BatchHeader;
use highwater_records::error::RecordError;
use highwater_records::retain::{Retained, retain, without_records};
use highwater_records::scan::{KeyMemory, RecordHead};
use std::collections::HashSet;

/// Compaction reads a batch of any size, piece by piece. Only the leader limits how far a batch may expand.
pub(crate) const ANY_SIZE: usize = usize::MAX;

/// The decision about one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The batch stays, byte for byte.
    Stays,
    Rewritten(Bytes),
    Removed,
}

/// So many markers without records get a later pass of their own, if they are an eighth of the bytes that were kept.
const LONE_MARKERS_MIN: usize = 100;
/// The least time until that pass, because the markers may have to stay again.
const LONE_MARKERS_WAIT_MS: i64 = 10_000;

/// The limits of one pass.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// Records at or above this offset were not read for the map. They all stay.
    pub covered_end: Offset,
    pub now_ms: i64,
    /// How long tombstones are kept after the first pass that sees them.
    pub delete_retention_ms: i64,
    /// Tombstones from this offset on are kept for longer, because some replica may still have values that they delete.
    pub tombstones_needed_from: Offset,
    /// Earlier passes have removed records only because of newer ones below this offset.
    pub compacted_end: Offset,
    /// Below this offset, a large batch may have been skipped; see `old_formats`.
    pub unverified_end: Offset,
}

/// The decisions of one pass.
pub(crate) struct Survivors {
    /// The newest offset of each key in the dirty part, as far as `covered_end`.
    newest: KeyMap,
    rules: Rules,
    /// A replica that is not compacted up to here may need a tombstone or a marker that this pass has removed.
    removed_tombstones_end: Offset,
    /// The first batch whose records cannot be read. It may hold a value that some later tombstone deletes. Without the
    /// tombstone the value would come back.
    pub unreadable_batch: Option<Offset>,
    /// The first batch that may have been skipped. Its keys were not compared with the others, so it counts as
    /// unreadable in this pass. The log is dirty from there on.
    pub oversized_batch: Option<Offset>,
    /// The pass has left an older segment as it was, so it knows nothing of the values and transactions there.
    has_skipped: bool,
    /// The tombstones that a later pass can remove.
    pub waiting: Option<WaitingTombstones>,
    /// Producers with records since their last marker. A caller that judges batches twice restores this in between.
    pub awaiting_marker: HashSet<ProducerId>,
    /// The markers that stay although their records are gone, and the bytes of the other batches that stay. Both are
    /// estimates, because a batch may be judged twice.
    lone_markers: usize,
    kept_bytes: usize,
}

impl Survivors {
    pub(crate) fn new(newest: KeyMap, rules: Rules) -> Survivors {
        Survivors {
            newest,
            rules,
            removed_tombstones_end: Offset::ZERO,
            unreadable_batch: None,
            oversized_batch: None,
            has_skipped: false,
            waiting: None,
            awaiting_marker: HashSet::new(),
            lone_markers: 0,
            kept_bytes: 0,
        }
    }

    pub(crate) fn covered_end(&self) -> Offset {
        self.rules.covered_end
    }

    /// Below this offset, tombstones or markers were removed.
    pub(crate) fn removed_tombstones_end(&self) -> Offset {
        self.removed_tombstones_end
    }

    /// Notes that a segment keeps records that should go. No tombstone or marker behind it expires in this pass.
    pub(crate) fn skip_segment(&mut self) {
        self.has_skipped = true;
    }

    pub(crate) fn has_skipped(&self) -> bool {
        self.has_skipped
    }

    /// Decides about one whole batch. Batches must come in their order. One that `must_stay` stays without records if
    /// none of them survives.
    pub(crate) fn judge(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        aborted: &AbortedBatches,
        must_stay: bool,
    ) -> Fate {
        if header.base_offset >= self.rules.covered_end {
            return Fate::Stays;
        }
        if header.is_control() {
            return self.judge_marker(header, batch, must_stay);
        }
        if header.is_transactional() {
            self.awaiting_marker.insert(header.producer_id);
        }
        let fate = if aborted.contains(header) {
            emptied(header, must_stay)
        } else {
            self.judge_records(header, batch, must_stay)
        };
        self.kept_bytes += match &fate {
            Fate::Stays => batch.len(),
            Fate::Rewritten(bytes) => bytes.len(),
            Fate::Removed => 0,
        };
        fate
    }

    /// A marker stays as long as any replica may have a record of its transaction. A copy that got the record from one
    /// leader, and no marker from the next, would take the transaction for open or give it another outcome.
    fn judge_marker(&mut self, header: &BatchHeader, batch: &[u8], must_stay: bool) -> Fate {
        let Rules { now_ms, delete_retention_ms, tombstones_needed_from, compacted_end, .. } = self.rules;
        if self.awaiting_marker.remove(&header.producer_id) || self.has_skipped {
            return Fate::Stays;
        }
        // A consumer may have read the transaction's records just before they were removed. It gets time for the marker.
        let Some(horizon_ms) = header.delete_horizon_ms() else {
            self.note_lone_marker(header);
            return match retain(
                batch,
                ANY_SIZE,
                KeyMemory::Awaited,
                Some(now_ms.saturating_add(delete_retention_ms)),
                |_| true,
            ) {
                Ok(Retained::Changed(bytes)) => Fate::Rewritten(bytes),
                Ok(Retained::Unchanged | Retained::Nothing) | Err(_) => Fate::Stays,
            };
        };
        // The records that replaced those of the transaction may lie far behind the marker.
        let needed_until = compacted_end.max(header.end_offset());
        if must_stay || now_ms < horizon_ms || needed_until > tombstones_needed_from {
            self.note_lone_marker(header);
            return Fate::Stays;
        }
        self.removed_tombstones_end = self.removed_tombstones_end.max(needed_until);
        Fate::Removed
    }

    /// A log without new records would otherwise keep the markers of all its past transactions.
    fn note_lone_marker(&mut self, header: &BatchHeader) {
        self.lone_markers += 1;
        if self.lone_markers >= LONE_MARKERS_MIN && 8 * self.lone_markers * header.size() >= self.kept_bytes {
            let horizon_ms = self.rules.now_ms.saturating_add(self.rules.delete_retention_ms.max(LONE_MARKERS_WAIT_MS));
            self.waiting.get_or_insert(WaitingTombstones { first_end: header.end_offset(), horizon_ms });
        }
    }

    fn judge_records(&mut self, header: &BatchHeader, batch: &[u8], must_stay: bool) -> Fate {
        let Rules { covered_end, now_ms, delete_retention_ms, tombstones_needed_from, .. } = self.rules;
        let is_covered = header.end_offset() <= covered_end;
        // The first pass that sees a tombstone says when it may go (KIP-534). This pass removes the values before it.
        let horizon_ms = (is_covered && !self.has_skipped).then(|| now_ms.saturating_add(delete_retention_ms));
        let is_over = header.delete_horizon_ms().is_some_and(|horizon_ms| now_ms >= horizon_ms);
        let is_needed =
            self.unreadable_batch.is_some() || self.has_skipped || header.end_offset() > tombstones_needed_from;
        let removes_tombstones = is_over && !is_needed;
        let (mut has_removed_tombstone, mut has_tombstone) = (false, false);
        let bytes_max = if header.base_offset < self.rules.unverified_end { SKIPPED_ABOVE_BYTES } else { ANY_SIZE };
        let retained = retain(batch, bytes_max, KeyMemory::Awaited, horizon_ms, |record| {
            let survives = self.survives(record, removes_tombstones);
            has_removed_tombstone |= removes_tombstones && !survives && record.is_tombstone;
            has_tombstone |= survives && record.is_tombstone;
            survives
        });
        if has_removed_tombstone {
            self.removed_tombstones_end = self.removed_tombstones_end.max(header.end_offset());
        }
        if let Some(new_ms) = horizon_ms
            && has_tombstone
            && retained.as_ref().is_ok_and(|rest| header.has_delete_horizon() || *rest != Retained::Unchanged)
            && self.unreadable_batch.is_none()
        {
            let horizon_ms = header.delete_horizon_ms().unwrap_or(new_ms);
            let waiting = self.waiting.get_or_insert(WaitingTombstones { first_end: header.end_offset(), horizon_ms });
            waiting.horizon_ms = waiting.horizon_ms.max(horizon_ms);
        }
        match retained {
            Ok(Retained::Unchanged) => Fate::Stays,
            Ok(Retained::Changed(bytes)) => Fate::Rewritten(bytes),
            Ok(Retained::Nothing) => emptied(header, must_stay),
            // The CRC is good, so the client sent these bytes, and an older release let them in.
            Err(error) => {
                if matches!(error, RecordError::TooLarge(_)) {
                    self.oversized_batch.get_or_insert(header.base_offset);
                }
                self.unreadable_batch.get_or_insert(header.base_offset);
                Fate::Stays
            }
        }
    }

    fn survives(&self, record: &RecordHead<'_>, removes_tombstones: bool) -> bool {
        if record.offset >= self.rules.covered_end {
            return true;
        }
        // As in Kafka, records without a key do not survive. A compacted topic takes none, so they are from a time
        // when the topic had another policy.
        let Some(key) = record.key else { return false };
        let is_newest = self.newest.newest(key).is_none_or(|newest| newest <= record.offset);
        is_newest && (!record.is_tombstone || !removes_tombstones)
    }
}

/// Returns the fate of a batch of which no record survives.
fn emptied(header: &BatchHeader, must_stay: bool) -> Fate {
    match must_stay {
        false => Fate::Removed,
        true if header.record_count == 0 && !header.is_transactional() => Fate::Stays,
        true => Fate::Rewritten(without_records(header)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::*;
    use highwater_records::batch::BatchHeader;
    use highwater_records::builder::BatchBuilder;
    use highwater_records::record::{Record, Records};

    const DAY_MS: i64 = 86_400_000;
    const NOW_MS: i64 = 20_000 * DAY_MS;
    const TOMBSTONES_NEEDED_FROM: i64 = 1_000;

    /// A batch of records given as "key=value", "key=" for a tombstone, and "=value" for one without a key.
    fn batch(base: i64, records: &[&str]) -> BatchBuilder {
        let mut builder = BatchBuilder::new().base_offset(Offset(base));
        for record in records {
            let (key, value) = record.split_once('=').unwrap();
            let some = |text: &str| (!text.is_empty()).then(|| text.as_bytes().to_vec());
            builder.append(NOW_MS, some(key).as_deref(), some(value).as_deref(), &[]);
        }
        builder
    }

    /// Rules for a map that holds these keys and their newest offsets.
    fn rules(newest: &[(&str, i64)], covered_end: i64, now_ms: i64) -> Survivors {
        let mut map = KeyMap::new(1 << 10, 100);
        newest.iter().for_each(|(key, offset)| assert!(map.note(key.as_bytes(), Offset(*offset))));
        let covered_end = Offset(covered_end);
        let tombstones_needed_from = Offset(TOMBSTONES_NEEDED_FROM);
        Survivors::new(
            map,
            Rules {
                covered_end,
                now_ms,
                delete_retention_ms: DAY_MS,
                tombstones_needed_from,
                compacted_end: covered_end,
                unverified_end: Offset::ZERO,
            },
        )
    }

    /// Returns the keys that survive, with their offsets, and the batch as it is then.
    fn judge(survivors: &mut Survivors, batch: &Bytes, must_stay: bool) -> Option<(Vec<String>, Bytes)> {
        let header = BatchHeader::parse(batch).unwrap();
        let bytes = match survivors.judge(&header, batch, &AbortedBatches::default(), must_stay) {
            Fate::Stays => batch.clone(),
            Fate::Rewritten(bytes) => bytes,
            Fate::Removed => return None,
        };
        let records = Records::open(&bytes, 1 << 20).unwrap();
        let name = |record: Record<'_>| format!("{}@{}", String::from_utf8_lossy(record.key.unwrap()), record.offset);
        let names = records.iter().map(|record| name(record.unwrap())).collect();
        Some((names, bytes))
    }

    fn horizon(bytes: &Bytes) -> Option<i64> {
        BatchHeader::parse(bytes).unwrap().delete_horizon_ms()
    }

    #[test]
    fn the_newest_record_of_each_key_survives() {
        let mut survivors = rules(&[("a", 12), ("b", 4), ("c", 30)], 40, NOW_MS);
        let records = batch(10, &["a=1", "b=1", "a=2", "c=1", "d=1", "=1"]).build().unwrap();
        let (left, _) = judge(&mut survivors, &records, false).unwrap();
        assert_eq!(left, ["b@11", "a@12", "d@14"], "a key that is not dirty has no newer record");
        let older = batch(20, &["c=2"]).build().unwrap();
        assert_eq!(judge(&mut survivors, &older, false), None);
        let (left, empty) = judge(&mut survivors, &older, true).unwrap();
        assert_eq!((left.len(), BatchHeader::parse(&empty).unwrap().end_offset()), (0, Offset(21)));
        assert_eq!(judge(&mut survivors, &empty, true).unwrap().1, empty);
        assert_eq!(judge(&mut survivors, &empty, false), None, "a later pass removes it");
    }

    #[test]
    fn records_that_were_not_read_for_the_map_stay() {
        let mut survivors = rules(&[("a", 11)], 12, NOW_MS);
        let records = batch(10, &["a=1", "a=2", "a=3", "a="]).build().unwrap();
        let (left, bytes) = judge(&mut survivors, &records, false).unwrap();
        assert_eq!((left, horizon(&bytes)), (vec!["a@11".into(), "a@12".into(), "a@13".into()], None));
        let behind = batch(14, &["b=", "=1"]).build().unwrap();
        let header = BatchHeader::parse(&behind).unwrap();
        assert_eq!(survivors.judge(&header, &behind, &AbortedBatches::default(), false), Fate::Stays);
    }

    #[test]
    fn a_tombstone_goes_in_a_pass_after_its_horizon() {
        let tombstone = batch(10, &["a=", "b=1"]).build().unwrap();
        let dirty: &[(&str, i64)] = &[("a", 10), ("b", 11)];
        let (left, marked) = judge(&mut rules(dirty, 12, NOW_MS), &tombstone, false).unwrap();
        assert_eq!((left.len(), horizon(&marked)), (2, Some(NOW_MS + DAY_MS)));
        let later = |now_ms| judge(&mut rules(&[], 12, now_ms), &marked, false).unwrap().0;
        assert_eq!(later(NOW_MS + DAY_MS - 1), ["a@10", "b@11"]);
        assert_eq!(later(NOW_MS + DAY_MS), ["b@11"]);
        let uncovered = judge(&mut rules(&[], 10, NOW_MS + DAY_MS), &marked, false).unwrap().0;
        assert_eq!(uncovered, ["a@10", "b@11"], "values before it may still be there");
        let half = batch(9, &["c=1", "a="]).build().unwrap();
        let (_, half) = judge(&mut rules(&[("a", 10)], 11, NOW_MS), &half, false).unwrap();
        let half_covered = judge(&mut rules(&[], 10, NOW_MS + DAY_MS), &half, false).unwrap().0;
        assert_eq!(half_covered, ["c@9", "a@10"], "nor does it go from a batch that was read in part");
    }

    #[test]
    fn a_tombstone_stays_while_an_older_batch_cannot_be_read() {
        let marked = judge(&mut rules(&[("a", 10)], 11, NOW_MS), &batch(10, &["a="]).build().unwrap(), false);
        let marked = marked.unwrap().1;
        let mut unreadable = batch(0, &["a=1"]).build().unwrap().to_vec();
        unreadable[61] = 1;
        let header = BatchHeader::parse(&unreadable).unwrap();
        let mut survivors = rules(&[], 11, NOW_MS + DAY_MS);
        assert_eq!(survivors.judge(&header, &unreadable, &AbortedBatches::default(), false), Fate::Stays);
        assert_eq!(judge(&mut survivors, &marked, false).unwrap().0, ["a@10"]);
    }

    #[test]
    fn a_marker_stays_until_no_replica_has_a_record_of_its_transaction() {
        let transactional = |builder: BatchBuilder| {
            builder.producer(ProducerId(1), ProducerEpoch(0), 0).transactional().build().unwrap()
        };
        let marker = transactional(batch(12, &["a=1"]).control());
        let mut first = rules(&[("a", 20)], 30, NOW_MS);
        assert_eq!(judge(&mut first, &transactional(batch(10, &["a=1"])), false), None);
        assert_eq!(judge(&mut first, &marker, false).unwrap().1, marker);
        let (_, marked) = judge(&mut rules(&[], 30, NOW_MS), &marker, false).unwrap();
        assert_eq!(horizon(&marked), Some(NOW_MS + DAY_MS));
        let stays = |end, now_ms, must_stay| judge(&mut rules(&[], end, now_ms), &marked, must_stay).is_some();
        assert!(stays(30, NOW_MS + DAY_MS - 1, false) && stays(30, NOW_MS + DAY_MS, true));
        assert!(stays(TOMBSTONES_NEEDED_FROM + 1, NOW_MS + DAY_MS, false), "another replica is compacted less far");
        assert!(!stays(30, NOW_MS + DAY_MS, false));
    }
}
