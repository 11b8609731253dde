//! The log of a mirror partition. Its batches keep the offsets that another cluster gave them.

use super::append::Appended;
use super::log::PartitionLog;
use crate::error::AppendError;
use highwater_ids::Offset;
use highwater_records::validate::ValidBatches;
use highwater_wire::compaction::LeaderCompaction;

impl PartitionLog {
    /// Appends a source's batches as the leader. They carry this leader's epoch already. Their sequences, sizes and
    /// timestamps are not checked, because the source has accepted them.
    ///
    /// Kafka does not say where compaction has left gaps. So at the first gap this log allows them up to `source_end`,
    /// durably. One write then covers the whole backlog, here and on each follower.
    pub fn append_as_mirror(
        &mut self,
        records: &ValidBatches,
        source_end: Offset,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let mut next = self.log_end();
        let has_new_gap = records.headers().any(|header| {
            !self.segments.place_behind(std::mem::replace(&mut next, header.end_offset())).admits(header.base_offset)
        });
        if has_new_gap {
            let source = LeaderCompaction { gaps_end: source_end, ..LeaderCompaction::default() };
            self.expect_compacted(records, &source).map_err(|error| match self.is_offline() {
                true => AppendError::Disk(error),
                false => AppendError::NoSpace,
            })?;
        }
        self.append_as_follower(records, now_ms)
    }
}
