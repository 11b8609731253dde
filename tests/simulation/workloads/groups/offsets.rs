//! Fetches and commits a member's offsets.

use super::commits::{CommitState, Fetch};
use super::group::SIDE_TOPIC;
use super::member::Member;
use super::owners::Claim;
use crate::clients::group_member::{LEASE_MS, Row};
use crate::machine::now_ms;
use crate::report;
use chaos_checker::checker::Kind;
use kafka_protocol::error::ResponseError::*;

/// More than `offset.metadata.max.bytes`.
const OVERSIZED_METADATA_BYTES: usize = 4_097;

impl Member {
    /// Asks for the offsets of the member's new partitions, and starts reading there.
    pub async fn fetch_positions(&mut self) {
        let owned = self.owned();
        let is_new = |partition: &i32| self.held[&Claim::Partition(*partition)].position.get().is_none();
        let side = Vec::from_iter(owned.side.difference(&self.side_fetched).copied());
        let new = Vec::from_iter(owned.partitions.iter().copied().filter(is_new));
        if new.is_empty() && side.is_empty() {
            return;
        }
        let wanted = [(self.group.name, new), (SIDE_TOPIC, side.iter().map(|it| it.1).collect())];
        let (version, asked_ms) = (self.coordinator.version(1, 9), now_ms());
        let rows = match self.identity.fetch(&self.coordinator, version, Some(&wanted), version >= 7).await {
            Some((None, rows)) => rows,
            None | Some((Some(UnknownMemberId | StaleMemberEpoch), _)) => return,
            Some((Some(error), _)) => return self.meet_fatal_error(error, "OffsetFetch"),
        };
        let (broker, is_current) = (self.coordinator.broker.get(), version >= 7 && self.group.has_transactions);
        for row in rows {
            if row.topic == SIDE_TOPIC {
                let id = side.iter().find(|it| it.1 == row.partition).and_then(|it| it.0);
                if let Some(id) = id.filter(|_| is_current || broker == self.assigned_by) {
                    self.group.side_commits.borrow().check(id, &row.metadata);
                }
                self.side_fetched.insert((id, row.partition));
                continue;
            }
            let grant = self.held[&Claim::Partition(row.partition)].grant;
            let fetch =
                Fetch { owner: Some(grant), ..Fetch::new(format!("{grant}, and it"), asked_ms, broker, is_current) };
            self.group.commits.borrow_mut().check(&row, &fetch, Kind::WentBack);
            self.start_reading(row.partition, row.offset.max(0));
        }
    }

    /// Commits the member's positions once. Its next heartbeat tells it if the group has gone on without it.
    pub async fn commit(&mut self) {
        let group = self.group.clone();
        if self.side_fetched.is_empty() && self.held.values().all(|holding| holding.position.get().is_none()) {
            return;
        }
        let is_transactional = group.has_transactions && group.has_faults() && self.client.chance().one_in(2);
        if is_transactional && !self.transactions.begin(group.name).await {
            return;
        }
        let version = self.identity.commit_version(&self.coordinator);
        let (mut rows, commits) = self.main_rows(is_transactional, is_transactional || version >= 6);
        let side_commits = if is_transactional { Vec::new() } else { self.add_side_rows(&mut rows) };
        let odd_row = self.add_odd_row(&mut rows);
        let mut positioned = self.held.values().filter(|holding| holding.position.get().is_some());
        let successor = positioned.find_map(|holding| group.owners.borrow().successor(&holding.grant));

        let outcome = match is_transactional {
            true => self.transactions.commit(&self.identity, &self.coordinator, &rows).await,
            false => self.identity.commit(&self.coordinator, version, &rows, None).await,
        };
        let is_accepted = matches!(outcome, Some((None, _)));
        commits.iter().for_each(|(_, index)| group.commits.borrow_mut().settle(*index, &self.coordinator, is_accepted));
        let Some((error, codes)) = outcome else { return };
        if codes.len() != rows.len() || odd_row.is_some_and(|row| codes[row] == 0) {
            report::fail("bad offset accepted", format_args!("{} got {codes:?}", self.client.name));
        }
        for (_, index) in side_commits.into_iter().filter(|(row, _)| codes[*row] == 0) {
            group.side_commits.borrow_mut().all[index].0 = Some(now_ms());
        }
        if let Some(error) = error {
            self.set_states(&commits, CommitState::Invisible);
            report::count("zombie commits refused", successor.into_iter().count());
            let is_of_epoch = matches!(error, IllegalGeneration | RebalanceInProgress | StaleMemberEpoch);
            let is_of_producer = is_transactional && !matches!(error, UnknownMemberId | FencedInstanceId);
            match error {
                _ if is_of_epoch || is_of_producer => {}
                UnknownMemberId if !self.seat.has_lease() => {}
                error => self.meet_fatal_error(error, "OffsetCommit"),
            }
            return;
        }
        if let Some(successor) = successor {
            let (name, epoch) = (&self.client.name, self.identity.epoch);
            report::fail(
                Kind::ZombieCommit.name(),
                format_args!("{name} committed in epoch {epoch} after {successor}"),
            );
        }
        if !commits.is_empty() {
            self.renew_leases();
        }
        if is_transactional {
            self.end_transaction(&commits).await;
        } else {
            self.set_states(&commits, CommitState::Confirmed);
        }
    }

    /// Returns the rows for the main topic, and the partition and the ledger's index of each.
    fn main_rows(&self, is_transactional: bool, has_leader_epochs: bool) -> (Vec<Row>, Vec<(i32, usize)>) {
        let (mut rows, mut commits) = (Vec::new(), Vec::new());
        for (claim, holding) in &self.held {
            let (Claim::Partition(partition), Some(offset)) = (*claim, holding.position.get()) else { continue };
            let leader_epoch = has_leader_epochs.then(|| self.client.chance().between(0, 4) as i32 - 1);
            let mut row = Row { leader_epoch, ..Row::new(self.group.name, partition, offset) };
            commits.push((partition, self.group.commits.borrow_mut().begin(holding.grant, &mut row, is_transactional)));
            rows.push(row);
        }
        (rows, commits)
    }

    /// Returns the place of each added row, and its index in the ledger.
    fn add_side_rows(&self, rows: &mut Vec<Row>) -> Vec<(usize, usize)> {
        let ledger = &mut *self.group.side_commits.borrow_mut();
        let add = |partition| {
            let index = ledger.all.len();
            ledger.all.push((None, ledger.store_topic_id));
            rows.push(Row { metadata: index.to_string(), decides: false, ..Row::new(SIDE_TOPIC, partition, 0) });
            (rows.len() - 1, index)
        };
        self.side_fetched.iter().map(|(_, partition)| *partition).map(add).collect()
    }

    /// Now and then adds a row that the coordinator must refuse on its own, and returns its place.
    fn add_odd_row(&self, rows: &mut Vec<Row>) -> Option<usize> {
        let row = |partition| Row { decides: false, ..Row::new(self.group.name, partition, 1 << 40) };
        rows.push(match self.client.chance().between(0, 16) {
            0 => row(self.group.traffic.partitions),
            1 => row(-1),
            2 => Row { metadata: "x".repeat(OVERSIZED_METADATA_BYTES), ..row(0) },
            _ => return None,
        });
        Some(rows.len() - 1)
    }

    /// An accepted commit proves that its broker was not deposed at the heartbeat before.
    fn renew_leases(&self) {
        let heartbeat = self.quiet_heartbeat.filter(|(broker, _)| *broker == self.coordinator.broker.get());
        let Some((_, sent_ms)) = heartbeat.filter(|_| !self.may_be_disturbed()) else { return };
        self.seat.lease_ms.set(sent_ms + LEASE_MS);
        self.held.values().for_each(|it| self.group.owners.borrow_mut().lease(it.grant, sent_ms + LEASE_MS));
    }

    /// Keeps the transaction open for a while, so that others fetch beside it. It may then commit, abort or time out.
    async fn end_transaction(&mut self, commits: &[(i32, usize)]) {
        let pause_ms_max = *self.client.chance().choose(&[1, 100, 100, 1_500]);
        self.client.pause(0, pause_ms_max).await;
        if self.client.chance().one_in(5) {
            self.transactions.end(false).await;
            return;
        }
        self.set_states(commits, CommitState::Unknown);
        if self.transactions.end(true).await {
            self.set_states(commits, CommitState::Confirmed);
        }
    }

    fn set_states(&self, commits: &[(i32, usize)], state: CommitState) {
        for (partition, index) in commits {
            if self.group.commits.borrow_mut().set_state(*index, state) {
                self.group.progress[*partition as usize].made();
            }
        }
    }
}
