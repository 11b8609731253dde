//! Checks that purges remove the records that they name, and no others.

use super::ledger::{Ledger, LogId, Purged, log_id};
use crate::machine::seam;
use crate::report;
use crate::workloads::commands::sender::Outcome;
use chaos_checker::chance::Random;
use highwater_proto::admin::{DescribeTopicResponse, PurgeTopicRequest, PurgeTopicResponse};
use std::collections::BTreeMap;

/// The records that purges may have removed.
#[derive(Default)]
pub struct Purges {
    /// The highest log start that a purge has reported.
    reported: BTreeMap<LogId, i64>,
    /// The highest offset of the purges that may still come, by partition. They hit any topic of the name.
    open: BTreeMap<i32, i64>,
}

/// A purge that is about to be sent.
pub struct Purge {
    pub request: PurgeTopicRequest,
    /// The offset below which each partition's records must go.
    required: BTreeMap<i32, i64>,
    /// Whether the cluster had feature level 6 before the purge.
    is_stored: bool,
    /// The leader epochs before the purge, and the elections from any ELR until then.
    epochs: Vec<i32>,
    elr_elections: u64,
}

impl Purge {
    pub fn choose(topic: &DescribeTopicResponse, is_stored: bool, ledger: &mut Ledger, chance: &mut Random) -> Purge {
        let partitions = topic.partitions.iter().map(|partition| partition.partition);
        let mut required = BTreeMap::from_iter(partitions.map(|at| (at, ledger.log(log_id(topic, at)).end())));
        let mut request = PurgeTopicRequest { name: topic.name.clone(), ..Default::default() };
        if !chance.one_in(4) {
            let partition = chance.choose(&topic.partitions).partition;
            let offset = (required[&partition] - chance.between(0, 10) as i64).max(0);
            (request.partitions, request.before_offset) = (vec![partition], Some(offset));
            required = BTreeMap::from([(partition, offset)]);
        }
        let epochs = topic.partitions.iter().map(|partition| partition.leader_epoch).collect();
        Purge { request, required, is_stored, epochs, elr_elections: elr_elections() }
    }
}

impl Purges {
    /// Checks the results. `topic` is the view afterwards, or `None` if the purged topic has been deleted since.
    pub fn note(
        &mut self,
        purge: &Purge,
        outcome: &Outcome<PurgeTopicResponse>,
        topic: Option<&DescribeTopicResponse>,
        ledger: &mut Ledger,
    ) {
        let (request, results) = (&purge.request, outcome.responses.iter().flat_map(|response| &response.results));
        let limit = request.before_offset.unwrap_or(i64::MAX);
        for partition in 0..super::traffic::PARTITIONS_MAX {
            let is_named = request.partitions.is_empty() || request.partitions.contains(&partition);
            let is_unsure = results.clone().any(|result| result.partition == partition && result.log_start.is_none());
            if is_named && (outcome.open > 0 || is_unsure || topic.is_none()) {
                self.open.entry(partition).and_modify(|open| *open = limit.max(*open)).or_insert(limit);
            }
        }
        let Some(topic) = topic else { return };
        for (partition, start) in results.filter_map(|result| Some((result.partition, result.log_start?))) {
            let (id, required) = (log_id(topic, partition), purge.required.get(&partition).copied().unwrap_or(0));
            if start < required {
                report::fail("false success", format_args!("{request:?} left {id:?} from {start}, not {required}"));
            }
            let reported = self.reported.entry(id).or_default();
            *reported = start.min(limit).max(*reported);
            self.check_start(id, start);
            // A replica in the ELR, which was away during the purge, undoes one that the image does not store.
            let state = &topic.partitions[partition as usize];
            let has_new_leader = purge.epochs.get(partition as usize) != Some(&state.leader_epoch);
            let may_be_missed = !state.elr.is_empty() || (has_new_leader && purge.elr_elections != elr_elections());
            if may_be_missed && !purge.is_stored {
                report::excuse("purge below level 6 beside an ELR");
                continue;
            }
            let start = ledger.log(id).purged.map_or(0, |purged| purged.start).max(start.min(limit));
            ledger.log(id).purged = Some(Purged { start, epoch: state.leader_epoch });
            report::count("purges verified", 1);
        }
    }

    /// Returns the highest offset below which a purge may have removed records.
    pub fn reach(&self, id: LogId) -> i64 {
        self.reported.get(&id).max(self.open.get(&id.1)).copied().unwrap_or(0)
    }

    /// Fails the run if a log begins later than any purge has asked.
    pub fn check_start(&self, id: LogId, start: i64) {
        let allowed = self.reach(id);
        if start > allowed {
            report::fail("purged too much", format_args!("{id:?} begins at {start}; purges reached {allowed}"));
        }
    }
}

fn elr_elections() -> u64 {
    seam::reached().get("election from the ELR").copied().unwrap_or(0)
}
