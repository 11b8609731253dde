//! The role of a replica, and the facts of the metadata image that it rests on.

use crate::error::{LeaderHint, PartitionError};
use crate::leader::LeaderState;
use crate::request::Fetched;
use crate::status::RoleSnapshot;
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::image::topics::Partition as PartitionImage;
use highwater_platform::bugs::{self, Bug};

/// Invariants: all facts come from one image, the epochs never fall, and a stopped replica accepts no further image.
pub(crate) struct Role {
    kind: Kind,
    /// Its epoch is −1 until the first image is shown.
    hint: LeaderHint,
    partition_epoch: PartitionEpoch,
    unclean_epoch: Option<LeaderEpoch>,
    in_sync: bool,
    /// `None` until the leader of this epoch has accepted a fetch of this replica.
    leader_log: Option<LeaderLog>,
}

/// The leader's log, as its responses in one leader epoch show it.
#[derive(Clone, Copy)]
pub(crate) struct LeaderLog {
    /// The local start in the first response, and in the newest one.
    pub first_start: Offset,
    pub start: Offset,
    pub removed_tombstones_end: Offset,
    pub high_watermark: Offset,
}

enum Kind {
    Leader(Box<LeaderState>),
    /// Also the role of a replica whose partition has no leader, and of one that failed to become leader.
    Follower,
    /// Closed or deleted, for good.
    Stopped,
}

impl Role {
    pub(super) fn new() -> Role {
        let hint = LeaderHint { leader: None, epoch: LeaderEpoch::NONE };
        Role {
            kind: Kind::Follower,
            hint,
            partition_epoch: PartitionEpoch(-1),
            unclean_epoch: None,
            in_sync: false,
            leader_log: None,
        }
    }

    /// Takes the facts of an image, or returns `None` if it is refused. The caller must then lead or follow.
    ///
    /// Returns true if the leader or its epoch has changed, or if this replica has left the ISR.
    pub(crate) fn show(&mut self, view: &PartitionImage, me: BrokerId) -> Option<bool> {
        let is_old = view.leader_epoch < self.hint.epoch || view.partition_epoch < self.partition_epoch;
        if is_old || matches!(self.kind, Kind::Stopped) {
            return None;
        }
        let (hint, in_sync) = (LeaderHint { leader: view.leader, epoch: view.leader_epoch }, view.isr.contains(&me));
        let has_changed = hint != self.hint || (self.in_sync && !in_sync);
        self.leader_log = self.leader_log.filter(|_| hint == self.hint);
        (self.hint, self.in_sync) = (hint, in_sync);
        (self.partition_epoch, self.unclean_epoch) = (view.partition_epoch, view.unclean_epoch);
        Some(has_changed)
    }

    pub(crate) fn lead(&mut self, leader: LeaderState) {
        assert_eq!(leader.epoch(), self.hint.epoch, "a replica leads only in the newest epoch that it has seen");
        self.kind = Kind::Leader(Box::new(leader));
    }
    pub(crate) fn follow(&mut self) {
        self.kind = Kind::Follower;
    }
    pub(crate) fn stop(&mut self) {
        self.kind = Kind::Stopped;
    }

    pub(crate) fn note_leader_log(&mut self, epoch: LeaderEpoch, fetched: &Fetched) {
        if self.follows_in(epoch) {
            let (start, high_watermark) = (fetched.log_start, fetched.high_watermark);
            let removed_tombstones_end = fetched.compaction.removed_tombstones_end;
            let first_start = self.leader_log.map_or(start, |known| known.first_start);
            self.leader_log = Some(LeaderLog { first_start, start, removed_tombstones_end, high_watermark });
        }
    }
    pub(crate) fn leader_log(&self) -> Option<LeaderLog> {
        self.leader_log
    }

    pub(crate) fn hint(&self) -> LeaderHint {
        self.hint
    }
    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.hint.epoch
    }
    /// The leader epoch of the last unclean election.
    pub(crate) fn unclean_epoch(&self) -> Option<LeaderEpoch> {
        self.unclean_epoch
    }
    /// Whether this replica is in the committed ISR.
    pub(crate) fn is_in_sync(&self) -> bool {
        self.in_sync
    }
    pub(crate) fn is_leader(&self) -> bool {
        self.leader().is_some()
    }
    pub(crate) fn is_follower(&self) -> bool {
        matches!(self.kind, Kind::Follower)
    }
    pub(crate) fn follows_in(&self, epoch: LeaderEpoch) -> bool {
        self.is_follower() && self.hint.epoch == epoch
    }
    pub(crate) fn leader(&self) -> Option<&LeaderState> {
        if let Kind::Leader(leader) = &self.kind { Some(leader) } else { None }
    }
    pub(crate) fn leader_mut(&mut self) -> Option<&mut LeaderState> {
        if let Kind::Leader(leader) = &mut self.kind { Some(leader) } else { None }
    }

    /// Returns the leader's state if this node leads and `given` is the current epoch. An epoch of −1 is not checked.
    pub(crate) fn leading(&self, given: LeaderEpoch) -> Result<&LeaderState, PartitionError> {
        if given != LeaderEpoch::NONE && given != self.hint.epoch && !bugs::is(Bug::FenceWithoutEpoch) {
            let is_old = given < self.hint.epoch;
            return Err(if is_old { PartitionError::FencedEpoch(self.hint) } else { PartitionError::UnknownEpoch });
        }
        self.leader().ok_or(PartitionError::NotLeader(self.hint))
    }

    /// Whether an unclean election came after this log's last epoch. If so, records above the common part are given up.
    pub(crate) fn is_unclean_since(&self, log: &PartitionLog) -> bool {
        self.unclean_epoch.is_some_and(|unclean| log.latest_epoch().is_none_or(|(last, _)| unclean > last))
    }

    pub(crate) fn snapshot(&self) -> RoleSnapshot {
        match &self.kind {
            Kind::Leader(leader) => RoleSnapshot::Leading(leader.epoch()),
            Kind::Follower => RoleSnapshot::Following { leader: self.hint.leader, epoch: self.hint.epoch },
            Kind::Stopped => RoleSnapshot::Stopped,
        }
    }
}
