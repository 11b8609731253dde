//! Tells every member which instance holds the state of which partitions, for interactive queries.

use super::group::Group;
use super::requests::Endpoints;
use highwater_metadata::raft::types::digest;
use highwater_metadata::streams_group::Task;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Group {
    /// Returns the endpoints and their epoch. The epoch is a hash of them and not a counter, so that it means the same
    /// to the next coordinator. It is 0 if no member has an endpoint.
    pub(super) fn endpoints(&mut self) -> (i32, Arc<Endpoints>) {
        if let Some(known) = &self.endpoints {
            return known.clone();
        }
        let mut endpoints = Endpoints::new();
        for member in self.members.values().map(|member| &member.stored) {
            let Some(endpoint) = &member.endpoint else { continue };
            // The threads of an instance share one entry, because the client keeps only the last for each endpoint.
            let hosted = endpoints.entry(endpoint.clone()).or_default();
            self.add_partitions(&member.assigned.active, &mut hosted.active);
            self.add_partitions(&member.assigned.standby, &mut hosted.standby);
        }
        let epoch = if endpoints.is_empty() { 0 } else { i32::try_from(digest(&endpoints) >> 33).unwrap_or(1).max(1) };
        self.endpoints.insert((epoch, Arc::new(endpoints))).clone()
    }

    fn add_partitions(&self, tasks: &BTreeSet<Task>, partitions: &mut BTreeMap<String, BTreeSet<i32>>) {
        for (topic, numbers) in self.topology.input_partitions(tasks, |topic| self.plan.partitions.get(topic).copied())
        {
            partitions.entry(topic).or_default().extend(numbers);
        }
    }
}
