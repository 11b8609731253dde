//! This node's part in a recovery from a lost majority: reads its whole log, and stores orders and recovered metadata.

use super::Quorum;
use crate::image::Image;
use crate::image::recovering::EPOCH_JUMP;
use crate::raft::recovery_files;
use crate::raft::snapshot::SnapshotError;
use crate::raft::types::{LeaderId, LogId, Membership, RaftNode, RaftNodeId, SnapshotMeta, WatchReceiver};
use highwater_ids::RaftIndex;
use highwater_platform::threads;
use highwater_proto::cluster::Order;
use openraft::EntryPayload;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// The metadata at the end of a node's Raft log. The entries behind `committed` are applied too, because the lost nodes
/// may have committed them.
pub struct WholeLog {
    pub image: Image,
    /// The newest entry that this node knows to be committed.
    pub committed: Option<LogId>,
    /// Behind that entry: the last entry of each leader, in the order of the log.
    pub run_ends: Vec<LogId>,
    /// The address of each member.
    pub members: BTreeMap<RaftNodeId, String>,
    /// Each set needs a majority. There are two during a change of the voters.
    pub voter_sets: Vec<BTreeSet<RaftNodeId>>,
}

impl Quorum {
    /// Whether this node has started with the order of a recovery, and so exchanges no Raft message.
    pub fn is_frozen(&self) -> bool {
        self.core.cluster.is_frozen
    }

    /// Returns the recovery that this node takes part in.
    pub fn pending_order(&self) -> Option<Order> {
        self.core.order.lock().clone()
    }

    /// Returns the last time at which this node's log certainly held all committed metadata.
    pub fn last_contact_ms(&self) -> Option<i64> {
        self.core.last_contact.get()
    }

    pub async fn whole_log(&self) -> io::Result<WholeLog> {
        // The image is published before the metrics, so it is at least as new as `committed`.
        let metrics = self.core.raft.metrics().borrow_watched().clone();
        let (mut image, reader) = (Image::clone(&self.image()), self.core.reader.clone());
        let reading = threads::spawn_blocking(move || {
            let (committed, mut run_ends) = (metrics.last_applied, Vec::<LogId>::new());
            let (first, mut membership) =
                (committed.map_or(0, |id| id.index + 1), metrics.membership_config.membership().clone());
            for (index, entry) in (first..).zip(reader.entries_from(first).map_err(io::Error::other)?) {
                if entry.log_id.index != index {
                    return Err(io::Error::other("the metadata log has changed meanwhile; try again"));
                }
                run_ends.pop_if(|end| end.leader_id == entry.log_id.leader_id);
                run_ends.push(entry.log_id);
                match entry.payload {
                    EntryPayload::Normal(command) if index > image.index.0 => {
                        drop(image.apply(RaftIndex(index), &command))
                    }
                    EntryPayload::Membership(newer) => membership = newer,
                    EntryPayload::Normal(_) | EntryPayload::Blank => image.index = image.index.max(RaftIndex(index)),
                }
            }
            let members = membership.nodes().map(|(id, node)| (*id, node.address.clone())).collect();
            Ok(WholeLog { image, committed, run_ends, members, voter_sets: membership.get_joint_config().clone() })
        });
        reading.await?
    }

    /// Stores an order, durably; `None` removes it. It freezes the node from its next start on. One call at a time.
    pub async fn store_order(&self, order: Option<Order>) -> io::Result<()> {
        let core = self.core.clone();
        let storing = threads::spawn_blocking(move || {
            let _only_a_hint = core.last_contact.store();
            core.reserve.make_room(0);
            recovery_files::store_order(&core.dir, order.as_ref())?;
            *core.order.lock() = order;
            Ok(())
        });
        storing.await?
    }

    /// Stages the first snapshot of a new history, in which this node is the only voter among `members`.
    pub async fn stage_image(&self, image: Image, members: BTreeMap<RaftNodeId, String>) -> Result<(), SnapshotError> {
        let (me, term) = (self.core.me, self.core.raft.metrics().borrow_watched().current_term);
        let leader = LeaderId { term: term.saturating_add(EPOCH_JUMP.unsigned_abs().into()), node_id: me };
        let last_log_id = Some(LogId::new(leader, image.index.0));
        let nodes: BTreeMap<_, _> = members.into_iter().map(|(id, address)| (id, RaftNode { address })).collect();
        let membership = openraft::Membership::new(vec![BTreeSet::from([me])], nodes).map_err(io::Error::other)?;
        let meta = SnapshotMeta { last_log_id, last_membership: Membership::new(last_log_id, membership) };
        let encoding = threads::spawn_blocking(move || recovery_files::snapshot_file(&meta, &image));
        self.stage_snapshot_file(encoding.await.map_err(io::Error::from)??).await
    }

    /// Stages the snapshot of a node that has recovered. This node goes on with it from its next start on.
    pub async fn stage_snapshot_file(&self, file: Vec<u8>) -> Result<(), SnapshotError> {
        let core = self.core.clone();
        let staging = threads::spawn_blocking(move || {
            core.reserve.make_room(file.len() as u64);
            recovery_files::stage(&core.dir, &file)
        });
        staging.await.map_err(io::Error::from)?
    }

    pub fn has_staged(&self) -> bool {
        recovery_files::has_staged(&self.core.dir)
    }

    pub async fn snapshot_file(&self) -> io::Result<Option<Vec<u8>>> {
        let core = self.core.clone();
        threads::spawn_blocking(move || recovery_files::read_snapshot_file(&core.dir)).await?
    }
}
