//! Submits intents to the controller: directly on this node, or over gRPC. Retries where that is safe.

use super::confirmation::{CONFIRMATION_WAIT, Change, Confirmation};
use super::node::ClusterMember;
use super::split;
use super::states::LocalReplicas;
use highwater_budget::{Lease, Pool, Share};
use highwater_client::peers;
use highwater_controller::controller::Controller;
use highwater_controller::error::{ControllerError, PROPOSE_TIMEOUT};
use highwater_ids::RaftIndex;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, SubmitError, SubmitFuture};
use highwater_metadata::raft::types::{RaftNodeId, decode_message, encode_message, encoded_size};
use highwater_platform::clock;
use highwater_platform::stop::stopped;
use highwater_platform::tls::grpc::ChannelPool;
use highwater_proto::cluster::submit_answer::Outcome;
use highwater_proto::cluster::{SubmitAttempt, SubmitRequest};
use highwater_wire::grpc_error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

/// Wait between two attempts while there is no controller.
const BACK_OFF: Duration = Duration::from_millis(20);
/// Time for which a replaced controller may still answer an earlier request. The round trip is added.
const REPLACED_GRACE: Duration = Duration::from_millis(200);

/// The most intents of clients that one node has under way. Further ones wait with their requests.
const CLIENT_INTENTS_MAX: usize = 64;
/// The most bytes of those intents, unless one alone is larger. They are copied several times on their way.
const CLIENT_BYTES_MAX: usize = 1 << 20;

/// Outcome of one attempt.
#[derive(Debug, Clone, PartialEq)]
enum Attempt {
    Answered(RaftIndex, IntentAnswer),
    /// The attempt certainly had no effect: no controller, the wrong one, or no connection to it.
    NoEffect,
    /// The attempt may have had an effect.
    Unknown(String),
    /// A retry would fail the same way.
    Refused(String),
}

/// The step after an attempt.
#[derive(Debug, Clone, PartialEq)]
enum Next {
    Answer(RaftIndex, IntentAnswer),
    Retry,
    Fail(SubmitError),
}

/// Applies the retry rules. An attempt with an unknown outcome is retried only if the intent may safely run twice.
fn next(attempt: Attempt, idempotent: bool) -> Next {
    match attempt {
        Attempt::Answered(index, answer) => Next::Answer(index, answer),
        Attempt::NoEffect => Next::Retry,
        Attempt::Unknown(_) if idempotent => Next::Retry,
        Attempt::Unknown(why) => Next::Fail(SubmitError::Unreachable(why)),
        Attempt::Refused(why) => Next::Fail(SubmitError::Refused(why)),
    }
}

/// Adapts the error of a part that follows committed ones. "Without effect" is true of that part only, and not of the
/// whole intent.
fn after_committed_parts(error: SubmitError) -> SubmitError {
    match error {
        SubmitError::NoController | SubmitError::Refused(_) | SubmitError::NeedsLevel(_) => {
            SubmitError::Unreachable(format!("a part of the request was carried out before this error: {error}"))
        }
        error @ (SubmitError::Timeout(_) | SubmitError::Unreachable(_) | SubmitError::Stopping) => error,
    }
}

/// Tells whether a late attempt of an intent could undo what an operator has changed since.
fn may_undo_others(intent: &Intent) -> bool {
    matches!(
        intent,
        Intent::SetConfigs { .. }
            | Intent::ChangeAccess(_)
            | Intent::SetDraining { .. }
            | Intent::MoveAway { .. }
            | Intent::EndHold(_)
            | Intent::ChangeMirrors(_)
            | Intent::Balance(_)
            | Intent::ChangeBucket(_)
    )
}

/// Tells whether an intent may run twice with the effect and the answer of running once.
///
/// Creations and compare-and-set changes may not: the second attempt would answer "exists" or "stale" for a change that
/// succeeded. Nor may ISR proposals: the refusal of a second attempt says nothing about the first, so the leader has to
/// know that there was one. A block of producer ids that is allocated twice only leaves a gap.
fn is_idempotent(intent: &Intent) -> bool {
    match intent {
        Intent::SetConfigs { .. }
        | Intent::ChangeAccess(_)
        | Intent::AllocateProducerIds { .. }
        | Intent::BeginShutdown { .. }
        | Intent::FenceSelf { .. }
        | Intent::ElectPreferred { .. }
        | Intent::SetDraining { .. }
        | Intent::MoveAway { .. }
        | Intent::DescribeQuorum
        | Intent::EndHold(_)
        | Intent::Barrier
        | Intent::EnableGroups(_)
        | Intent::Upgrade(_)
        | Intent::ChangeMirrors(_)
        | Intent::Balance(_)
        | Intent::ChangeBucket(_)
        | Intent::ChangeByLeaders(_)
        | Intent::ReportLoss { .. }
        | Intent::ReportDamage { .. } => true,
        Intent::CreateTopics { validate_only, .. } | Intent::CreatePartitions { validate_only, .. } => *validate_only,
        Intent::AlterIsr { .. }
        | Intent::DeleteTopics { .. }
        | Intent::ChangeGroups(_)
        | Intent::ChangeSchemas(_)
        | Intent::ChangeHistory(_)
        | Intent::ChangeSet(_)
        | Intent::CreateMirrorTopics { .. }
        | Intent::GrowMirrorTopics { .. }
        | Intent::CommitTier { .. }
        | Intent::AlterReassignments { .. }
        | Intent::ReportDisks(_)
        | Intent::ElectUnclean { .. }
        | Intent::UnregisterBroker { .. }
        | Intent::ChangeVoters(_) => false,
    }
}

/// Tells whether clients can cause many such intents. The others, such as ISR changes, never wait behind them.
fn is_of_clients(intent: &Intent) -> bool {
    matches!(
        intent,
        Intent::CreateTopics { .. }
            | Intent::DeleteTopics { .. }
            | Intent::CreatePartitions { .. }
            | Intent::SetConfigs { .. }
            | Intent::ChangeGroups(_)
            | Intent::ChangeAccess(_)
            | Intent::ChangeSchemas(_)
            | Intent::ChangeByLeaders(_)
            | Intent::AlterReassignments { .. }
            | Intent::ElectPreferred { .. }
            | Intent::CreateMirrorTopics { .. }
            | Intent::GrowMirrorTopics { .. }
            | Intent::CommitTier { .. }
    )
}

/// The channel to the controller. Cheap to clone. It works on the control runtime, so that data load does not starve
/// it.
#[derive(Clone)]
pub struct Channel {
    inner: Arc<Inner>,
    runtime: Handle,
}

struct Inner {
    node: ClusterMember,
    controller: Arc<Controller>,
    replicas: LocalReplicas,
    /// The intents of clients have connections of their own.
    clients_pool: ChannelPool,
    urgent_pool: ChannelPool,
    clients_bytes: Arc<Pool>,
    stop: watch::Receiver<bool>,
    /// Begins at the time in microseconds, so that it lies above the numbers of an earlier process.
    next_submission: AtomicU64,
}

impl Channel {
    /// When `stop` becomes true, waiting intents end with [`SubmitError::Stopping`].
    pub fn new(
        node: ClusterMember,
        controller: Arc<Controller>,
        replicas: LocalReplicas,
        runtime: Handle,
        stop: watch::Receiver<bool>,
    ) -> Channel {
        let [clients_pool, urgent_pool] = [(); 2].map(|()| peers::pool(node.quorum.connector()));
        let clients_bytes = Pool::new(Share::Raft, CLIENT_BYTES_MAX);
        let next_submission = AtomicU64::new(clock::wall_ms().unsigned_abs() * 1_000);
        let inner =
            Inner { node, controller, replicas, clients_pool, urgent_pool, clients_bytes, stop, next_submission };
        Channel { inner: Arc::new(inner), runtime }
    }

    fn start(&self, intent: Intent, lease: Lease, timeout: Duration) -> SubmitFuture<'_> {
        let inner = self.inner.clone();
        let work = self.runtime.spawn(async move { inner.submit(intent, lease, timeout).await });
        Box::pin(async move { work.await.unwrap_or(Err(SubmitError::Stopping)) })
    }
}

impl ControllerChannel for Channel {
    fn submit(&self, intent: Intent, timeout: Duration) -> SubmitFuture<'_> {
        let size = || (encoded_size(&intent).unwrap_or_default() as usize).max(CLIENT_BYTES_MAX / CLIENT_INTENTS_MAX);
        let (bytes, deadline) = (if is_of_clients(&intent) { size() } else { 0 }, clock::now() + timeout);
        if let Some(lease) = self.inner.clients_bytes.try_lease(bytes) {
            return self.start(intent, lease, timeout);
        }
        // The wait has a task of its own, because a caller that does not poll would hold up all behind it. The task ends
        // with the caller.
        let (channel, (mut caller, outcome)) = (self.clone(), oneshot::channel());
        self.runtime.spawn(async move {
            let lease = tokio::select! {
                () = caller.closed() => return,
                lease = tokio::time::timeout(timeout, channel.inner.clients_bytes.lease(bytes)) => lease,
            };
            let result = match lease {
                Ok(lease) => channel.start(intent, lease, left(deadline)).await,
                Err(_) => Err(SubmitError::Timeout(timeout)),
            };
            let _ = caller.send(result);
        });
        Box::pin(async move { outcome.await.unwrap_or(Err(SubmitError::Stopping)) })
    }
}

impl Inner {
    async fn submit(&self, intent: Intent, lease: Lease, timeout: Duration) -> Result<IntentAnswer, SubmitError> {
        let (change, deadline) = (Change::of(&intent), clock::now() + timeout);
        // The controller checks this too, but one of an older release may be unable to decode the intent.
        intent.feature().map_or(Ok(()), |feature| self.node.quorum.image().require(feature))?;
        let mut stop = self.stop.clone();
        let (index, answer) = tokio::select! {
            () = stopped(&mut stop) => return Err(SubmitError::Stopping),
            result = self.submit_parts(intent, timeout) => result?,
        };
        drop(lease);
        if let Some(change) = change {
            // The client must get its response before its own timeout.
            let wait =
                if change == Change::Access { CONFIRMATION_WAIT } else { CONFIRMATION_WAIT.min(left(deadline) / 2) };
            let confirmation =
                Confirmation { node: &self.node, replicas: &self.replicas, pool: &self.clients_pool, change, index };
            tokio::select! {
                () = stopped(&mut stop) => {}
                () = confirmation.wait_for_brokers(wait) => {}
            }
        }
        Ok(answer)
    }

    /// Returns the index of the last part, and the answer to all parts.
    async fn submit_parts(&self, intent: Intent, timeout: Duration) -> Result<(RaftIndex, IntentAnswer), SubmitError> {
        let deadline = clock::now() + timeout;
        let mut answer = None;
        for part in split::parts(intent) {
            let (index, next) = match self.submit_until(part, deadline, timeout).await {
                Ok(next) => next,
                Err(error) => return Err(if answer.is_some() { after_committed_parts(error) } else { error }),
            };
            answer = Some((index, split::join(answer.map(|(_, so_far)| so_far), next)));
        }
        Ok(answer.expect("every intent has at least one part"))
    }

    async fn submit_until(
        &self,
        intent: Intent,
        deadline: Instant,
        timeout: Duration,
    ) -> Result<(RaftIndex, IntentAnswer), SubmitError> {
        let idempotent = is_idempotent(&intent);
        let mut leadership = self.node.quorum.leadership();
        let (submission, mut unknown) = (self.next_submission.fetch_add(1, Ordering::Relaxed), 0);
        loop {
            let term = leadership.borrow_and_update().term;
            let mark = SubmitAttempt { node: self.node.me.node.0, submission, number: unknown, term };
            let mark = may_undo_others(&intent).then_some(mark);
            let attempt = match tokio::time::timeout(left(deadline), self.attempt(&intent, mark)).await {
                Ok(attempt) => attempt,
                Err(_) => return Err(SubmitError::Timeout(timeout)),
            };
            unknown += u32::from(matches!(attempt, Attempt::Unknown(_)));
            match next(attempt, idempotent) {
                Next::Answer(index, answer) => {
                    // The intent is committed. If the deadline passes here the answer is still true, and only this
                    // node's image is behind.
                    self.node.quorum.await_applied(index, left(deadline)).await;
                    return Ok((index, answer));
                }
                Next::Fail(error) => return Err(error),
                Next::Retry => {}
            }
            if left(deadline).is_zero() {
                return Err(if unknown > 0 { SubmitError::Timeout(timeout) } else { SubmitError::NoController });
            }
            let wait = BACK_OFF.min(left(deadline));
            let _ = tokio::time::timeout(wait, leadership.changed()).await;
        }
    }

    async fn attempt(&self, intent: &Intent, mark: Option<SubmitAttempt>) -> Attempt {
        let leadership = self.node.leadership();
        if leadership.is_controller {
            return match self.controller.handle(intent.clone()).await {
                Ok((index, answer)) => Attempt::Answered(index, answer),
                Err(ControllerError::NotController(_)) => Attempt::NoEffect,
                Err(ControllerError::Refused(why)) => Attempt::Refused(why),
                Err(error @ (ControllerError::Unknown(_) | ControllerError::Stopped(_))) => {
                    Attempt::Unknown(error.to_string())
                }
            };
        }
        match self.node.leader() {
            Some((leader, address)) if leader != self.node.me => {
                self.attempt_remote(intent, mark, leader, &address).await
            }
            _ => Attempt::NoEffect,
        }
    }

    async fn attempt_remote(
        &self,
        intent: &Intent,
        attempt: Option<SubmitAttempt>,
        leader: RaftNodeId,
        address: &str,
    ) -> Attempt {
        let pool = if is_of_clients(intent) { &self.clients_pool } else { &self.urgent_pool };
        let (mut client, intent) = match (peers::pooled_client(pool, address), encode_message(intent)) {
            (Ok(client), Ok(intent)) => (client, intent),
            (Err(status), _) => return Attempt::Refused(grpc_error::reason(&status)),
            (_, Err(error)) => return Attempt::Refused(error.to_string()),
        };
        let request = SubmitRequest { cluster_id: self.node.cluster.text(), intent, attempt };
        let answer = tokio::select! {
            answer = client.submit(request) => answer,
            () = self.replaced(leader) => {
                pool.forget(address);
                return Attempt::Unknown(format!("controller {leader} was replaced before it answered"));
            }
            () = tokio::time::sleep(PROPOSE_TIMEOUT + Duration::from_secs(1)) => {
                pool.forget(address);
                return Attempt::Unknown(format!("controller {leader} at {address} does not answer"));
            }
        };
        match answer {
            Ok(answer) => match answer.into_inner().outcome {
                Some(Outcome::Answered(answered)) => match decode_message(&answered.answer) {
                    Ok(answer) => Attempt::Answered(RaftIndex(answered.raft_index), answer),
                    Err(error) => Attempt::Unknown(error.to_string()),
                },
                Some(Outcome::NotController(_)) => Attempt::NoEffect,
                Some(Outcome::Unknown(why)) => Attempt::Unknown(why),
                Some(Outcome::Refused(why)) => Attempt::Refused(why),
                None => Attempt::Refused(format!("controller {leader} answered in a way this version does not know")),
            },
            Err(status) => {
                pool.forget(address);
                match status.code() {
                    _ if peers::never_sent(&status) => Attempt::NoEffect,
                    // These errors are returned before the controller handles the intent.
                    tonic::Code::FailedPrecondition => Attempt::Refused(grpc_error::reason(&status)),
                    tonic::Code::InvalidArgument => Attempt::Refused(format!(
                        "the controller, node {}, runs an older release that lacks this request; upgrade all nodes first",
                        leader.node
                    )),
                    _ => Attempt::Unknown(grpc_error::reason(&status)),
                }
            }
        }
    }

    /// Resolves a little after this node knows another leader than `leader`.
    async fn replaced(&self, leader: RaftNodeId) {
        let mut leadership = self.node.quorum.leadership();
        let other = leadership.wait_for(|now| now.leader.is_some_and(|l| l != leader)).await.is_ok();
        if !other {
            std::future::pending::<()>().await;
        }
        let way = self.node.quorum.round_trip(leader.node).unwrap_or_default();
        tokio::time::sleep(REPLACED_GRACE + way * 2).await;
    }
}

fn left(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(clock::now())
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::*;
    use highwater_metadata::command::GroupChange;

    #[test]
    fn only_safe_attempts_are_retried() {
        let unknown = || Attempt::Unknown("broken pipe".into());
        let answered = Attempt::Answered(RaftIndex(7), IntentAnswer::Done);
        assert_eq!(next(answered, false), Next::Answer(RaftIndex(7), IntentAnswer::Done));
        assert_eq!(next(Attempt::NoEffect, false), Next::Retry, "nothing happened: safe for all");
        assert_eq!(next(unknown(), true), Next::Retry);
        assert_eq!(next(unknown(), false), Next::Fail(SubmitError::Unreachable("broken pipe".into())));
        let refused = || SubmitError::Refused("wrong cluster".into());
        assert_eq!(next(Attempt::Refused("wrong cluster".into()), true), Next::Fail(refused()), "never gets better");
        assert!(matches!(after_committed_parts(refused()), SubmitError::Unreachable(_)), "parts before it took effect");
    }

    #[test]
    fn which_intents_may_run_twice() {
        let create = |validate_only| Intent::CreateTopics { topics: Vec::new(), validate_only };
        assert!(!is_idempotent(&create(false)), "the second would answer 'exists' for what succeeded");
        assert!(is_idempotent(&create(true)));
        let change = GroupChange {
            group: "g".into(),
            coordinator: TopicPartition::new(TopicId::default(), 0),
            leader_epoch: LeaderEpoch(0),
            expected: 1,
            revision: 2,
            write: None,
        };
        assert!(!is_idempotent(&Intent::ChangeGroups(vec![change])));
        let isr = Intent::AlterIsr { broker: BrokerId(1), epoch: BrokerEpoch(1), proposals: Vec::new() };
        assert!(!is_idempotent(&isr), "its leader must know that an earlier attempt may still land");
        assert!(is_idempotent(&Intent::FenceSelf { broker: BrokerId(1), epoch: BrokerEpoch(1) }));
    }
}
