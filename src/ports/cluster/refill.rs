//! Tells the operator about a node that came back with an empty data folder. The log says which data is lost, which of
//! it recovers without help, and which command restores the rest.

use super::membership::REPLACED_AFTER;
use super::node::ClusterMember;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::quorum::status::QuorumStatus;
use highwater_metadata::raft::types::RaftNodeId;
use highwater_platform::clock;
use highwater_platform::stop::stopped;
use std::time::{Duration, Instant};
use tokio::sync::watch;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Interval at which an unfinished recovery is logged again.
const REPORT_EVERY: Duration = Duration::from_secs(15);

/// The earlier data folders of this node, as the controller knew them when the new folder joined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LostFolder {
    /// The folder that voted.
    pub(crate) voter: Option<DirectoryId>,
    /// The folder that hosted a broker.
    pub(crate) broker: Option<DirectoryId>,
}

/// Progress of the new folder in replacing the lost one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Progress {
    /// Whether this folder has the vote of its node.
    votes: bool,
    /// Replicas that this node should have.
    replicas: usize,
    in_sync: usize,
    /// Replicas that cannot be fetched, because their partition has no leader.
    stranded: usize,
    /// Whether this folder's broker is registered. Until then the image still describes the lost one.
    registered: bool,
}

impl Progress {
    fn of(me: RaftNodeId, image: &Image, status: &QuorumStatus) -> Progress {
        let mut progress = Progress {
            votes: status.members.iter().any(|m| m.voter && m.node == me),
            registered: image.brokers.get(&me.node).is_some_and(|b| b.registration.directory == me.directory),
            ..Progress::default()
        };
        // This visits all partitions. It runs only while a lost folder is refilled.
        for partition in image.topics.values().flat_map(|topic| topic.partitions.iter()) {
            if partition.replicas.contains(&me.node) {
                progress.replicas += 1;
                progress.in_sync += usize::from(partition.isr.contains(&me.node) && partition.leader.is_some());
                progress.stranded += usize::from(partition.leader.is_none());
            }
        }
        progress
    }

    fn is_done(&self, lost: LostFolder) -> bool {
        (self.votes || lost.voter.is_none()) && (self.is_refilled() || lost.broker.is_none())
    }

    fn is_refilled(&self) -> bool {
        self.registered && self.in_sync == self.replicas
    }
}

/// Logs the loss of the folder and the progress of the recovery, until the recovery is complete.
pub async fn follow(node: ClusterMember, lost: LostFolder, mut stop: watch::Receiver<bool>) {
    let id = node.me.node;
    announce(id, lost);
    let (began, mut last_report) = (clock::now(), clock::now());
    let mut before = Progress::default();
    loop {
        let now = Progress::of(node.me, &node.quorum.image(), &node.quorum.status());
        if now.votes && !before.votes && lost.voter.is_some() {
            logging::info!("this data folder votes now, in place of the lost one");
        }
        if now.is_refilled() && !before.is_refilled() && lost.broker.is_some() {
            let seconds = clock::now().saturating_duration_since(began).as_secs();
            logging::info!(replicas = now.replicas, seconds, "every replica of this node is in sync again");
        }
        if now.is_done(lost) {
            return;
        }
        if is_due(&mut last_report) {
            report(id, lost, now);
        }
        before = now;
        tokio::select! {
            () = stopped(&mut stop) => return,
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
    }
}

fn announce(id: BrokerId, lost: LostFolder) {
    if let Some(old) = lost.broker {
        logging::warn!(
            %old,
            "this data folder is empty, but node {id} had replicas in another one. They are out of sync now, and are \
             fetched again from their leaders. You need to do nothing for this"
        );
    }
    if let Some(old) = lost.voter {
        logging::warn!(
            %old,
            "this data folder is empty, but node {id} voted with another one. This folder gets the vote \
             {REPLACED_AFTER:?} after it has caught up, if a majority of the voters runs and the old folder is not in \
             use. To pass the vote at once, run `highwater quorum replace {id}`"
        );
    }
}

fn report(id: BrokerId, lost: LostFolder, now: Progress) {
    if lost.voter.is_some() && !now.votes {
        logging::warn!(
            "this data folder has no vote yet. Run `highwater quorum replace {id}`: it passes the vote of the lost \
             folder to this one, or says why it cannot"
        );
    }
    if lost.broker.is_some() && !now.is_refilled() {
        let Progress { replicas, in_sync, stranded, .. } = now;
        logging::info!(replicas, in_sync, "this node fetches its lost replicas from their leaders");
        if stranded > 0 {
            logging::warn!(
                stranded,
                "some partitions of this node have no leader, so their records cannot be fetched. Start the nodes that \
                 have their other replicas. If there are none, the records were lost with the folder"
            );
        }
    }
}

fn is_due(last: &mut Instant) -> bool {
    let now = clock::now();
    let due = now.saturating_duration_since(*last) >= REPORT_EVERY;
    if due {
        *last = now;
    }
    due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refill_is_done_when_all_that_was_lost_is_back() {
        let folder = Some(DirectoryId::default());
        let (voter, broker) = (LostFolder { voter: folder, broker: None }, LostFolder { voter: None, broker: folder });
        let all = Progress { votes: true, registered: true, replicas: 4, in_sync: 4, stranded: 0 };
        assert!(all.is_done(voter) && all.is_done(broker));
        let no_vote = Progress { votes: false, ..all };
        assert!(!no_vote.is_done(voter) && no_vote.is_done(broker), "a broker has no vote to wait for");
        let behind = Progress { in_sync: 3, ..all };
        assert!(behind.is_done(voter) && !behind.is_done(broker));
        assert!(!Progress { registered: false, ..all }.is_done(broker), "the image still tells of the lost folder");
        assert!(Progress::default().is_done(LostFolder::default()), "nothing was lost");
    }
}
