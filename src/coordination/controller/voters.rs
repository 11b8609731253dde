//! Changes the set of voters, one change at a time: checks the change against this controller's view, then commits it.

use super::error::{ControllerError, PROPOSE_TIMEOUT, check_leads};
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::quorum::Quorum;
use highwater_metadata::quorum::error::MembershipError;
use highwater_metadata::raft::types::RaftNodeId;
use highwater_metadata::voters::request::{VoterChange, VoterError, VoterOutcome};
use highwater_metadata::voters::rules::{self, NextVoters, REACHABLE_WITHIN};
use highwater_platform::clock;
use highwater_proto::metadata::change::Kind;
use std::time::Duration;
use tokio::sync::Mutex;

/// Interval at which the voters' answers are checked. Their heartbeats come every 50 ms.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The lock is held during a change. A second change is refused and does not wait.
#[derive(Default)]
pub(super) struct VoterChanges {
    one_at_a_time: Mutex<()>,
}

impl VoterChanges {
    /// Carries out a change. The inner error is the answer to the request; the outer one means that this node cannot
    /// answer it.
    pub(crate) async fn make(
        &self,
        quorum: &Quorum,
        change: VoterChange,
    ) -> Result<Result<VoterOutcome, VoterError>, ControllerError> {
        let Ok(_turn) = self.one_at_a_time.try_lock() else { return Ok(Err(VoterError::InProgress)) };
        if let Some(learner) = rules::learner_to_forget(&quorum.status(), &quorum.image(), &change) {
            return forget(quorum, learner).await;
        }
        if let VoterChange::Remove { node, .. } = change
            && quorum.image().recoveries.awaited_voters.contains(&node.0)
            && quorum.status().members.iter().all(|member| !member.voter || member.node.node != node)
        {
            quorum.propose(Kind::EndWaitForVoter(node.0).into(), PROPOSE_TIMEOUT).await?;
            logging::info!(%node, "this lost voter does not get its vote back if it returns");
            return Ok(Ok(unchanged(quorum)));
        }
        let next = match plan_change(quorum, &change).await {
            Ok(next) => next,
            // A node that lost the leadership hears no voter, which says nothing about them. So report the lost
            // leadership instead.
            Err(error) => return check_leads(quorum).map(|()| Err(error)),
        };
        check_leads(quorum)?;
        let keep = stays_a_learner(&quorum.image(), &next);
        logging::info!(?change, voters = ?names(&next), "changing the voters of the quorum");
        let outcome = match quorum.change_voters(next.voters.clone(), keep).await {
            Ok(()) => Ok(VoterOutcome {
                voters: next.voters.iter().copied().collect(),
                warning: rules::even_number_warning(next.voters.len()),
            }),
            // The first step may be in the log. The next controller would finish it, and refuse a retry as a second change.
            Err(MembershipError::NotController(_)) => Err(VoterError::Unknown),
            Err(error) => Err(refusal(error)?),
        };
        match &outcome {
            Ok(_) => logging::info!(voters = ?names(&next), "the voters of the quorum changed"),
            Err(error) => logging::warn!(%error, "the voters of the quorum were not changed"),
        }
        if next.leaves == Some(quorum.me()) && outcome.is_ok() {
            logging::info!("this controller lost its vote; it hands the leadership over to a voter");
        }
        Ok(outcome)
    }
}

async fn forget(quorum: &Quorum, learner: RaftNodeId) -> Result<Result<VoterOutcome, VoterError>, ControllerError> {
    if let Err(error) = quorum.remove_learner(learner).await {
        return refusal(error).map(Err);
    }
    logging::info!(%learner, "removed a learner from the quorum; it joins again if it is started");
    Ok(Ok(unchanged(quorum)))
}

fn unchanged(quorum: &Quorum) -> VoterOutcome {
    let voters = quorum.status().members.into_iter().filter(|m| m.voter).map(|m| m.node).collect();
    VoterOutcome { voters, warning: None }
}

/// Warns if a broker that was unregistered leaves its vote behind.
pub(super) fn warn_of_remaining_vote(quorum: &Quorum, broker: BrokerId) {
    if quorum.status().members.iter().any(|m| m.voter && m.node.node == broker) {
        logging::warn!(%broker, "an unregistered broker is still a voter; `highwater broker remove` hands its vote over");
    }
}

/// Plans the change. If it seems to lose the majority, waits for the next heartbeats first, so that only answers since
/// the request count.
async fn plan_change(quorum: &Quorum, change: &VoterChange) -> Result<NextVoters, VoterError> {
    let asked = clock::now();
    loop {
        let passed = clock::now().saturating_duration_since(asked);
        match rules::plan(&quorum.status(), change, passed) {
            Err(VoterError::WouldLoseMajority { .. } | VoterError::NoMajority { .. }) if passed < REACHABLE_WITHIN => {
                tokio::time::sleep(LOOK_EVERY).await;
            }
            result => return result,
        }
    }
}

/// Tells whether the removed voter stays as a learner. It does if it hosts a broker, which has to follow the log. A
/// lost folder, or a node that only voted, is forgotten.
fn stays_a_learner(image: &Image, next: &NextVoters) -> bool {
    let hosts_broker = |id: RaftNodeId| {
        image.brokers.get(&id.node).is_some_and(|broker| broker.registration.directory == id.directory)
    };
    !next.forget && next.leaves.is_some_and(hosts_broker)
}

fn names(next: &NextVoters) -> Vec<BrokerId> {
    next.voters.iter().map(|id| id.node).collect()
}

fn refusal(error: MembershipError) -> Result<VoterError, ControllerError> {
    Ok(match error {
        MembershipError::NotController(leader) => return Err(ControllerError::NotController(leader)),
        MembershipError::Fatal(why) => return Err(ControllerError::Stopped(why)),
        MembershipError::InProgress => VoterError::InProgress,
        MembershipError::Unknown(_) => VoterError::Unknown,
        MembershipError::NotAMember(id) => VoterError::NotAMember(id.node),
        MembershipError::NotCaughtUp { node, matched, last } => {
            VoterError::NotCaughtUp { node, matched: matched.unwrap_or_default(), last }
        }
        error @ (MembershipError::AlreadyFormed | MembershipError::WrongCluster(_) | MembershipError::Refused(_)) => {
            VoterError::Refused(error.to_string())
        }
    })
}
