//! The topics and partitions of a produce, as they pass from step to step.

use super::failure::Failure;
use highwater_config::schemas::Validation;
use highwater_ids::{TopicId, TopicPartition};
use highwater_records::validate::ValidBatches;
use highwater_replica::partition::Partition;
use highwater_replica::produce::checks::UncheckedRecords;
use highwater_replica::request::TransactionGuard;
use kafka_protocol::messages::TopicName;
use std::sync::Arc;
use uuid::Uuid;

/// A topic as the request names it: by name, or from version 13 on by id.
pub(crate) struct RequestedTopic {
    pub name: TopicName,
    pub id: Uuid,
    /// The topic's partitions are this many consecutive entries.
    pub entry_count: usize,
}

/// One partition of a produce. `T` is the result of the last step.
pub(crate) struct Entry<T> {
    pub index: i32,
    /// `None` if the topic is unknown.
    pub id: Option<TopicPartition>,
    pub outcome: Result<T, Failure>,
}

impl<T> Entry<T> {
    /// Takes the next step, unless an earlier one has failed.
    pub(crate) fn and_then<U>(self, step: impl FnOnce(T) -> Result<U, Failure>) -> Entry<U> {
        Entry { index: self.index, id: self.id, outcome: self.outcome.and_then(step) }
    }
}

/// A replica on this broker, and the client's bytes for it.
pub(crate) struct Resolved {
    pub partition: Arc<Partition>,
    pub records: UncheckedRecords,
}

/// A replica on this broker, and batches that its topic accepts.
pub(crate) struct Checked {
    pub partition: Arc<Partition>,
    pub batches: ValidBatches,
    /// The topic's demands on the schemas of the records, which a step of their own checks.
    pub schemas: Validation,
    /// The topic that names the schemas' subjects, if that is the target of this one.
    pub schemas_of: Option<TopicId>,
    /// The verdict on the batches of a transaction. `None` for other batches, and before the verification.
    pub verdict: Option<Result<TransactionGuard, Failure>>,
}
