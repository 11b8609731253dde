//! The facts about one log by which a recovery from a lost majority judges it.

use super::state::epoch_before;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_log::partition::log::PartitionLog;

#[derive(Clone, Copy, Debug)]
pub struct LogEnds {
    pub last_epoch: LeaderEpoch,
    pub start: Offset,
    pub end: Offset,
    pub high_watermark: Offset,
    /// The first offset of the oldest open transaction.
    pub first_open: Option<Offset>,
    pub damaged_from: Option<Offset>,
    pub may_have_lost_writes: bool,
}

impl LogEnds {
    pub(crate) fn of(log: &PartitionLog, high_watermark: Offset) -> LogEnds {
        let end = log.log_end();
        LogEnds {
            last_epoch: epoch_before(log, end),
            start: log.log_start(),
            end,
            high_watermark,
            first_open: Some(log.last_stable(end)).filter(|stable| *stable < end),
            damaged_from: log.damage().map(|damage| damage.from),
            may_have_lost_writes: false,
        }
    }
}
