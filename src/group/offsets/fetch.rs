//! Handles OffsetFetch.

use super::records::{OffsetKey, OffsetRecord};
use super::requests::{FetchedOffsets, WantedOffsets};
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use highwater_metadata::group_partition::TRANSACTIONS_TOPIC;
use highwater_platform::clock;
use std::collections::BTreeMap;

impl Coordinator {
    /// Waits until the group's offsets may be fetched. `is_leader` proves through the controller that this broker has
    /// not been deposed. It is awaited only if the group's partition takes no write, such as below its minimum ISR.
    pub async fn wait_for_current_offsets(
        &self,
        group: &str,
        require_stable: bool,
        is_leader: impl Future<Output = bool>,
    ) -> Result<(), GroupError> {
        // Without transactions an old offset only repeats records, which consumers must expect anyway.
        if require_stable && self.runtime.image().topic_by_name(TRANSACTIONS_TOPIC).is_some() {
            match self.confirm_leadership(group).await {
                // A consumer of librdkafka would give up after a few errors, and then read nothing.
                Err(GroupError::NotAvailable) if is_leader.await => {}
                confirmed => confirmed?,
            }
        }
        self.wait_for_markers(group).await
    }

    /// Proves that no other broker has become the group's coordinator. A broker that is cut off does not hear of its
    /// successor, and its old offsets would make a consumer process records twice.
    ///
    /// The proof is a write, because a deposed leader gets none replicated. It deletes a key that no offset has.
    async fn confirm_leadership(&self, group: &str) -> Result<(), GroupError> {
        let partition = self.runtime.partition_of(group)?;
        let key = OffsetKey { group: "".into(), topic: "".into(), partition: 0 };
        let written =
            partition.log.append(partition.epoch, &[OffsetRecord { key, value: None }], None, clock::wall_ms())?;
        let replicated = tokio::time::timeout(self.runtime.settings.commit_timeout, written.replicated).await;
        replicated.unwrap_or(Err(GroupError::NotAvailable))
    }

    /// Checks that this member may fetch offsets; `None` if the request names no member.
    pub fn check_offset_fetch(&self, group: &str, member: Option<&str>, epoch: i32) -> Result<(), GroupError> {
        match self.find(group)? {
            Some((_, handle)) => self.runtime.inspect(&handle, |machine| machine.check_offset_fetch(member, epoch)),
            None => Ok(()),
        }
    }

    /// Returns committed offsets. With `require_stable`, a partition gives an error instead of the older offset while
    /// a commit waits for its replication, or for the end of its transaction.
    pub fn fetch_offsets(
        &self,
        group: &str,
        wanted: WantedOffsets<'_>,
        require_stable: bool,
    ) -> Result<FetchedOffsets, GroupError> {
        let found = self.find(group)?;
        let state = found.as_ref().map(|(_, handle)| handle.lock());
        let (offsets, image) = (state.as_ref().map(|state| &state.offsets), self.runtime.image());
        let fetch = |topic: &str, partition: i32| {
            if require_stable && offsets.is_some_and(|offsets| offsets.is_pending(topic, partition)) {
                return (partition, Err(GroupError::UnstableOffset));
            }
            (partition, Ok(offsets.and_then(|offsets| offsets.get_current(&image, topic, partition))))
        };
        Ok(match wanted {
            Some(wanted) => wanted
                .iter()
                .map(|(topic, partitions)| (topic.clone(), partitions.iter().map(|p| fetch(topic, *p)).collect()))
                .collect(),
            None => {
                let mut all: BTreeMap<&str, Vec<_>> = BTreeMap::new();
                for (topic, partition, _) in offsets.into_iter().flat_map(|offsets| offsets.all_current(&image)) {
                    all.entry(topic).or_default().push(fetch(topic, partition));
                }
                all.into_iter().map(|(topic, partitions)| (topic.to_string(), partitions)).collect()
            }
        })
    }
}
