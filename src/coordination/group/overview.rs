//! Shows groups to clients, operators and metrics: lists, descriptions, histories, gauges and lags.

use super::coordinator::Coordinator;
use super::counts::Gauges;
use super::error::GroupError;
use super::lag::Lags;
use super::lag_watch::group_positions;
use super::log_ends::{self, LogEnds, Question};
use super::machine::Machine;
use super::offsets::requests::Committed;
use super::{classic, consumer};
use highwater_ids::*;
use highwater_telemetry::limits;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The groups that this broker coordinates; incomplete while a partition is loading.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    pub groups: Vec<ListedGroup>,
    pub is_loading: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedGroup {
    pub group: String,
    pub protocol_type: String,
    /// The group's state, by Kafka's name.
    pub state: &'static str,
    /// The group's type, by Kafka's name.
    pub kind: &'static str,
}

/// A group of either protocol with its offsets, for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overview {
    pub protocol_type: String,
    /// The group's state and type, by Kafka's names.
    pub state: &'static str,
    pub kind: &'static str,
    /// The group has no members, so an operator may change its offsets.
    pub is_empty: bool,
    /// Committed offsets, or a share group's start offsets, sorted by topic and partition.
    pub offsets: Vec<(Arc<str>, i32, Committed)>,
}

impl Coordinator {
    /// Lists the groups of either protocol.
    pub fn list(&self) -> Listing {
        let mut listing = Listing { is_loading: self.runtime.awaits_partition(), ..Listing::default() };
        for partition in self.runtime.partitions() {
            let Some(handles) = partition.groups() else {
                listing.is_loading = true;
                continue;
            };
            for handle in handles {
                let state = handle.lock();
                if !state.machine.is_dead() {
                    listing.groups.push(ListedGroup {
                        group: handle.group.clone(),
                        protocol_type: state.machine.protocol_type().to_string(),
                        state: state.machine.state_name(),
                        kind: state.machine.type_name(),
                    });
                }
            }
        }
        listing
    }

    /// Whether this broker is still loading some of its groups.
    pub fn is_loading(&self) -> bool {
        self.runtime.partitions().iter().any(|partition| partition.group("").is_err())
    }

    /// Describes a group of the classic protocol; other groups are not found.
    pub fn describe(&self, group: &str) -> Result<classic::Description, GroupError> {
        let (_, handle) = self.find(group)?.ok_or(GroupError::GroupNotFound)?;
        let description = self.runtime.inspect(&handle, Machine::describe).ok_or(GroupError::GroupNotFound)?;
        if description.phase == classic::Phase::Dead { Err(GroupError::GroupNotFound) } else { Ok(description) }
    }

    /// Describes a group of the consumer protocol; other groups are not found.
    pub fn describe_consumer(&self, group: &str) -> Result<consumer::Description, GroupError> {
        let (_, handle) = self.find(group)?.ok_or(GroupError::GroupNotFound)?;
        self.runtime.inspect(&handle, Machine::describe_consumer).ok_or(GroupError::GroupNotFound)
    }

    /// Describes a group. Fails with [`GroupError::GroupNotFound`], and if another broker coordinates the group or this
    /// one is still loading it.
    pub fn overview(&self, group: &str) -> Result<Overview, GroupError> {
        self.check_group_id_length(group)?;
        let (_, handle) = self.find(group)?.ok_or(GroupError::GroupNotFound)?;
        let state = handle.lock();
        if state.machine.is_dead() {
            return Err(GroupError::GroupNotFound);
        }
        Ok(Overview {
            protocol_type: state.machine.protocol_type().to_string(),
            state: state.machine.state_name(),
            kind: state.machine.type_name(),
            is_empty: state.machine.is_empty(),
            offsets: state.offsets.all_with_starts(&self.runtime.image()).collect(),
        })
    }

    /// Tells whether the group may have read topics or partitions in which it has no progress now.
    pub fn has_lost_progress(&self, group: &str) -> bool {
        self.runtime.partition_of(group).is_ok_and(|partition| self.runtime.has_lost_progress(&partition, group))
    }

    /// Returns the group's last rebalances, the newest last, including those under former coordinators.
    #[cfg(test)]
    pub(crate) fn history(&self, group: &str) -> Vec<highwater_metadata::group_change::Rebalance> {
        let image = self.runtime.image();
        image.groups.groups.get(group).map(|group| group.history.to_vec()).unwrap_or_default()
    }

    /// Collects the gauges for metrics, and reports the fill levels of limits. Visits every member.
    pub fn gauges(&self) -> Gauges {
        let runtime = &self.runtime;
        let mut gauges = Gauges { bytes: runtime.memory.member_bytes() as u64, ..runtime.counts.gauges() };
        let max = &runtime.settings.rules.limits;
        limits::GROUP_MEMORY_BYTES.note_usage(runtime.memory.member_bytes(), max.memory_bytes);
        let partitions = runtime.partitions().into_iter().filter_map(|partition| partition.groups());
        for handle in partitions.inspect(|groups| limits::GROUPS.note_usage(groups.len(), max.groups)).flatten() {
            let state = handle.lock();
            if state.machine.is_dead() {
                continue;
            }
            limits::GROUP_ID_BYTES.note_usage(handle.group.len(), max.group_id_bytes);
            state.machine.note_usage();
            *gauges.by_state.entry(state.machine.state_label()).or_default() += 1;
            gauges.members += state.machine.member_count() as u64;
            gauges.parked_joins += state.parked_joins() as u64;
        }
        gauges
    }

    /// Returns the lags as last measured.
    pub fn lags(&self) -> Arc<Lags> {
        self.lag.newest.load_full()
    }

    /// Measures the lag of one group now.
    pub async fn measure(&self, group: &str) -> Result<Lags, GroupError> {
        let image = self.runtime.image();
        let max = self.runtime.settings.rules.limits.lag_offsets;
        let (positions, unmeasured) = match self.find(group)? {
            None => (Vec::new(), 0),
            Some((_, handle)) => group_positions(&group.into(), &handle, &image, max),
        };
        let none = Lags::default();
        let questions = none.questions(&positions, max, 0);
        let ends = self.log_ends(questions.clone()).await;
        let mut lags = none.updated(&positions, &ends, &questions);
        lags.unmeasured.insert(group.into(), unmeasured);
        Ok(lags)
    }

    /// Asks the leaders now. Partitions whose leaders do not answer are missing from the result.
    pub async fn log_ends(&self, questions: Vec<Question>) -> BTreeMap<TopicPartition, LogEnds> {
        match &self.lag.source {
            Some(source) => log_ends::ask_leaders(&**source, &self.runtime.image(), questions).await,
            None => BTreeMap::new(),
        }
    }
}
