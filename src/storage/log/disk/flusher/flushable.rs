//! A log as the flusher sees it.

use crate::partition::flush::FlushTask;
use highwater_platform::simulated;
use std::io;

/// A log with unflushed bytes. `replica::partition` implements it: all methods take the partition's lock.
///
/// `begin_flush` returns no task while another flush of the same log is under way. The kernel reports a write-back
/// error once per open file. Of two fdatasyncs on one descriptor, the one that misses the error would call lost pages
/// durable.
pub trait Flushable: Send + Sync + 'static {
    /// Returns about how many bytes a flush would write now. After `None` the flusher drops the log, which queues
    /// itself again when its flush under way has ended.
    fn plan_flush(&self) -> Option<u64> {
        Some(0)
    }
    /// Begins a flush through the journal. After `None` the flusher calls `begin_flush`, on another thread.
    fn begin_journaled_flush(&self) -> Option<FlushTask> {
        None
    }
    fn begin_flush(&self) -> Option<FlushTask>;
    fn end_flush(&self, task: FlushTask, result: io::Result<()>);
    /// Whether `end_flush` would have to wait long, as it does during a truncation.
    fn is_busy(&self) -> bool {
        false
    }
}

/// Makes a flush durable. Appends and truncations go on meanwhile.
pub(super) fn sync(task: &FlushTask) -> io::Result<()> {
    simulated::let_others_run();
    let result = task.sync();
    simulated::let_others_run();
    result
}
