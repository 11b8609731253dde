//! The log's part of a move to another log directory: it shows its layout to the copy, and hands its state over.

use super::log::PartitionLog;
use highwater_ids::Offset;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// The segments of a log at one moment.
pub struct Layout {
    pub(crate) folder: Arc<Path>,
    /// Counts the truncations and the repairs.
    pub(crate) version: (u64, u64),
    /// Id and size by base offset.
    pub(crate) segments: BTreeMap<Offset, (u64, u64)>,
    pub(crate) log_end: Offset,
}

impl PartitionLog {
    pub fn layout(&self) -> Layout {
        Layout {
            folder: self.folder.clone(),
            version: (self.generation, self.integrity.patches()),
            segments: self.segments.iter().map(|segment| (segment.base, (segment.id, segment.size()))).collect(),
            log_end: self.log_end(),
        }
    }

    /// Makes this copy look like `original`, whose end it has. Readers keep their handles.
    pub(crate) fn continue_from(&mut self, original: &PartitionLog) {
        self.segments.raise_start(original.log_start());
        self.epochs = original.epochs.clone();
        self.published = original.published.clone();
    }

    /// Makes the readers use this log's segments.
    pub(crate) fn show_to_readers(&self) {
        self.publish_view();
        self.published.restart_reads();
    }

    /// Replaces this log by its copy, and hands over the state that no file holds.
    pub(crate) fn hand_over_to(&mut self, mut copy: PartitionLog) {
        copy.may_use_reserve = self.may_use_reserve;
        copy.writer.age.inherit(&self.writer.age);
        copy.producers = std::mem::take(&mut self.producers);
        copy.integrity.inherit(&mut self.integrity);
        *self = copy;
    }
}
