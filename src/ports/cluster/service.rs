//! Serves the gRPC service `highwater.cluster.v1.Cluster`.

use super::admission;
use super::agreement::{Agreement, Finding};
use super::confirmation::has_applied;
use super::format_guard::FormatGuard;
use super::late_attempts::LateAttempts;
use super::node::{ClusterMember, parse_uuid};
use super::sessions::Sessions;
use super::states::LocalReplicas;
use super::{delays, disk_space, handicaps, handover, new_address, old_nodes};
use highwater_controller::controller::Controller;
use highwater_controller::error::ControllerError;
use highwater_controller::liveness::{self, Verdict};
use highwater_ids::*;
use highwater_metadata::command::{Answer, BrokerRegistration, MetadataError};
use highwater_metadata::intent::Intent;
use highwater_metadata::levels::{self, Level};
use highwater_metadata::raft::types::{decode_message, encode_message};
use highwater_platform::clock;
use highwater_platform::tls::connections::ConnectionInfo;
use highwater_proto::cluster::*;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// Answers to heartbeats that the broker has not read yet. When there are more, its stream waits.
const ANSWERS_MAX: usize = 8;

pub(crate) struct ClusterService {
    node: ClusterMember,
    controller: Arc<Controller>,
    sessions: Sessions,
    replicas: LocalReplicas,
    format: FormatGuard,
    connections: AtomicU64,
    agreement: Arc<Mutex<Agreement>>,
    late_attempts: Mutex<LateAttempts>,
}

impl ClusterService {
    pub(crate) fn new(
        node: ClusterMember,
        controller: Arc<Controller>,
        sessions: Sessions,
        replicas: LocalReplicas,
        format: FormatGuard,
    ) -> ClusterService {
        ClusterService {
            node,
            controller,
            sessions,
            replicas,
            format,
            connections: AtomicU64::new(0),
            agreement: Arc::default(),
            late_attempts: Mutex::default(),
        }
    }

    async fn is_initialized(&self) -> Result<bool, Status> {
        self.node.quorum.is_initialized().await.map_err(|e| Status::internal(e.to_string()))
    }

    async fn register_checked(
        &self,
        registration: BrokerRegistration,
        levels: Option<LevelRange>,
    ) -> register_answer::Outcome {
        use register_answer::Outcome;
        if !self.node.leadership().is_controller {
            return Outcome::NotController(self.node.not_controller());
        }
        let broker = registration.broker;
        let duplicate = || {
            Outcome::Duplicate(format!(
                "another process of broker {broker} still answers: give each node its own node.id, or wait for the \
                 other one to stop"
            ))
        };
        if !self.sessions.may_register(broker, registration.incarnation).await {
            return duplicate();
        }
        let _level_stays = match self.controller.admit_release(broker, levels).await {
            Ok(guard) => guard,
            Err(ControllerError::NotController(_)) => return Outcome::NotController(self.node.not_controller()),
            Err(error) => return Outcome::Refused(error.to_string()),
        };
        if let Err(error) = admission::readmit(&self.node, &registration).await {
            return Outcome::Refused(format!("cannot make the broker a member of the quorum again: {error}"));
        }
        match self.controller.register(registration).await {
            Ok((_, Answer::Registered { epoch })) => Outcome::BrokerEpoch(epoch.0),
            Ok((_, Answer::Refused(MetadataError::DuplicateBroker(_)))) => duplicate(),
            Ok((_, Answer::Refused(error))) => Outcome::Refused(error.to_string()),
            Ok((_, other)) => {
                Outcome::Refused(format!("the controller gave a wrong kind of answer to the registration: {other:?}"))
            }
            Err(ControllerError::NotController(_)) => Outcome::NotController(self.node.not_controller()),
            Err(error) => Outcome::Refused(error.to_string()),
        }
    }

    async fn submit_checked(&self, intent: Intent) -> submit_answer::Outcome {
        use submit_answer::Outcome;
        match self.controller.handle(intent).await {
            Ok((index, answer)) => match encode_message(&answer) {
                Ok(answer) => Outcome::Answered(Answered { raft_index: index.0, answer }),
                // The intent is committed, but its answer cannot be sent.
                Err(error) => Outcome::Unknown(error.to_string()),
            },
            Err(ControllerError::NotController(_)) => Outcome::NotController(self.node.not_controller()),
            Err(ControllerError::Refused(why)) => Outcome::Refused(why),
            Err(error @ (ControllerError::Unknown(_) | ControllerError::Stopped(_))) => {
                Outcome::Unknown(error.to_string())
            }
        }
    }
}

impl cluster_server::Cluster for ClusterService {
    async fn describe(&self, request: Request<DescribeRequest>) -> Result<Response<DescribeAnswer>, Status> {
        self.node.cluster.check_if_given(&request.get_ref().cluster_id)?;
        let image = self.node.quorum.image();
        Ok(Response::new(DescribeAnswer {
            applied_index: image.index.0,
            fenced_brokers: image.brokers.iter().filter(|(_, broker)| broker.fenced).map(|(id, _)| id.0).collect(),
            admin_address: self.controller.config.admin_listener.advertised.clone(),
            cluster_id: self.node.cluster.known().map(|known| known.cluster.to_string()).unwrap_or_default(),
            node_id: self.node.me.node.0,
            directory_id: self.node.me.directory.to_string(),
            initialized: self.is_initialized().await?,
            controller: self.node.controller_hint(),
            version: levels::own_version(),
            levels: levels::own_range(),
            has_level: image.stored_level().is_some(),
            has_existing_cluster: self.controller.config.existing_cluster.is_some(),
            called_by: self.node.caller().unwrap_or_default(),
            saved_configs: (!request.get_ref().cluster_id.is_empty()).then(|| self.replicas.answer_saved_configs()),
        }))
    }

    async fn tell_address(&self, request: Request<TellAddressRequest>) -> Result<Response<TellAddressAnswer>, Status> {
        self.node.cluster.check_if_given(&request.get_ref().cluster_id)?;
        if let Some(connection) = request.extensions().get::<ConnectionInfo>() {
            new_address::accept(request.get_ref(), connection.peer.address.ip());
        }
        Ok(Response::new(TellAddressAnswer {}))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinAnswer>, Status> {
        let request = request.into_inner();
        self.node.cluster.check_if_given(&request.cluster_id)?;
        Ok(Response::new(admission::join(&self.node, (&self.controller, &self.sessions), request).await?))
    }

    async fn register(&self, request: Request<RegisterRequest>) -> Result<Response<RegisterAnswer>, Status> {
        let request = request.into_inner();
        self.node.cluster.check(&request.cluster_id)?;
        let registration =
            decode_message(&request.registration).map_err(|e| Status::invalid_argument(e.to_string()))?;
        let outcome = Some(self.register_checked(registration, request.levels).await);
        Ok(Response::new(RegisterAnswer { cluster_id: self.node.cluster.text(), outcome }))
    }

    type SessionStream = ReceiverStream<Result<HeartbeatAnswer, Status>>;

    async fn session(&self, request: Request<Streaming<Heartbeat>>) -> Result<Response<Self::SessionStream>, Status> {
        let peer = request.extensions().get::<ConnectionInfo>().map(|connection| connection.peer.address);
        let mut inbound = request.into_inner();
        let connection = self.connections.fetch_add(1, Ordering::Relaxed);
        let (node, sessions, agreement) = (self.node.clone(), self.sessions.clone(), self.agreement.clone());
        let controller = self.controller.clone();
        let (answers, outbound) = mpsc::channel(ANSWERS_MAX);
        tokio::spawn(async move {
            let mut heard: Option<(BrokerId, BrokerEpoch)> = None;
            // An error ends this loop, too. In either case the end of the stream is a hint that the broker may be gone.
            while let Ok(Some(message)) = inbound.message().await {
                let answer = match checked_beat(&node, &message, connection) {
                    // The broker then registers again, and that refusal names its step.
                    Ok(beat) if old_nodes::is_shut_out(&node.quorum, beat.broker) => {
                        Ok(answer_of(&node, Verdict::UnknownEpoch, None))
                    }
                    Ok(_) if differs(&node, &agreement, &message) => {
                        logging::error!(
                            broker = message.broker_id,
                            index = message.hashed_index,
                            "the metadata of this broker differs from that of most other nodes; telling it to stop"
                        );
                        Ok(HeartbeatAnswer {
                            cluster_id: node.cluster.text(),
                            verdict: heartbeat_answer::Verdict::Diverged.into(),
                            fenced: true,
                            ..HeartbeatAnswer::default()
                        })
                    }
                    Ok(beat) => {
                        heard = Some((beat.broker, beat.epoch));
                        let (image, news) = (node.quorum.image(), message.handicaps.as_ref().map(handicaps::decode));
                        let peers = controller.fitness.note(&image, &beat, message.write_micros, news);
                        let slow_brokers = slow_brokers(&node, &controller, &beat, &message);
                        Ok(HeartbeatAnswer { slow_brokers, ..answer_of(&node, sessions.heartbeat(beat).await, peers) })
                    }
                    Err(status) => Err(status),
                };
                let refused = answer.is_err();
                if answers.send(answer).await.is_err() || refused {
                    break;
                }
            }
            if let Some((broker, epoch)) = heard {
                sessions.lost(broker, epoch, connection, peer).await;
            }
        });
        Ok(Response::new(ReceiverStream::new(outbound)))
    }

    async fn campaign(&self, request: Request<CampaignRequest>) -> Result<Response<CampaignAnswer>, Status> {
        let request = request.into_inner();
        self.node.cluster.check(&request.cluster_id)?;
        if request.if_reaches_brokers && !handover::reaches_most_brokers(&self.node).await {
            return Err(Status::failed_precondition("this node does not reach most brokers either"));
        }
        // A delayed request must not depose a newer leader.
        if self.node.leadership().term != request.term {
            return Err(Status::failed_precondition("the request is from an earlier or later term"));
        }
        self.node.quorum.campaign().await.map_err(|e| Status::unavailable(e.to_string()))?;
        Ok(Response::new(CampaignAnswer { cluster_id: self.node.cluster.text() }))
    }

    async fn submit(&self, request: Request<SubmitRequest>) -> Result<Response<SubmitAnswer>, Status> {
        let request = request.into_inner();
        self.node.cluster.check(&request.cluster_id)?;
        let intent = decode_message(&request.intent).map_err(|e| Status::invalid_argument(e.to_string()))?;
        let term = self.node.leadership().term;
        let outcome = match request.attempt.is_some_and(|attempt| self.late_attempts.lock().is_late(attempt, term)) {
            // A sender that still waits has only missed an election, and tries again.
            true => Some(submit_answer::Outcome::NotController(self.node.not_controller())),
            false => Some(self.submit_checked(intent).await),
        };
        Ok(Response::new(SubmitAnswer { cluster_id: self.node.cluster.text(), outcome }))
    }

    async fn partition_states(
        &self,
        request: Request<PartitionStatesRequest>,
    ) -> Result<Response<PartitionStatesAnswer>, Status> {
        self.node.cluster.check(&request.get_ref().cluster_id)?;
        Ok(Response::new(self.replicas.answer(&self.node, request.get_ref()).await?))
    }

    async fn log_ends(&self, request: Request<LogEndsRequest>) -> Result<Response<LogEndsAnswer>, Status> {
        self.node.cluster.check(&request.get_ref().cluster_id)?;
        Ok(Response::new(self.replicas.answer_log_ends(&self.node, request.get_ref()).await?))
    }

    async fn load_shares(&self, request: Request<LoadSharesRequest>) -> Result<Response<LoadSharesAnswer>, Status> {
        self.node.cluster.check(&request.get_ref().cluster_id)?;
        self.replicas.answer_load_shares(request.get_ref())?;
        Ok(Response::new(LoadSharesAnswer { cluster_id: self.node.cluster.text() }))
    }

    async fn read_clock(&self, request: Request<ReadClockRequest>) -> Result<Response<ReadClockAnswer>, Status> {
        self.node.cluster.check(&request.get_ref().cluster_id)?;
        Ok(Response::new(ReadClockAnswer { cluster_id: self.node.cluster.text(), now_ms: clock::wall_ms() }))
    }

    async fn disk_space(&self, request: Request<DiskSpaceRequest>) -> Result<Response<DiskSpaceAnswer>, Status> {
        self.node.cluster.check(&request.get_ref().cluster_id)?;
        let folders = disk_space::of_local(self.replicas.local_partitions())?;
        Ok(Response::new(DiskSpaceAnswer { cluster_id: self.node.cluster.text(), folders }))
    }

    async fn group_offsets(
        &self,
        request: Request<GroupOffsetsRequest>,
    ) -> Result<Response<GroupOffsetsAnswer>, Status> {
        self.node.cluster.check(&request.get_ref().cluster_id)?;
        Ok(Response::new(self.replicas.answer_group_offsets(request.into_inner()).await?))
    }

    async fn find_mark(&self, request: Request<FindMarkRequest>) -> Result<Response<FindMarkAnswer>, Status> {
        self.node.cluster.check(&request.get_ref().cluster_id)?;
        Ok(Response::new(self.replicas.answer_find_mark(request.into_inner()).await?))
    }

    async fn health_facts(&self, request: Request<HealthFactsRequest>) -> Result<Response<HealthFactsAnswer>, Status> {
        self.node.cluster.check(&request.get_ref().cluster_id)?;
        Ok(Response::new(self.replicas.answer_health_facts(request.into_inner().thorough).await?))
    }

    async fn prepare_level(
        &self,
        request: Request<PrepareLevelRequest>,
    ) -> Result<Response<PrepareLevelAnswer>, Status> {
        let request = request.into_inner();
        self.node.cluster.check(&request.cluster_id)?;
        let level = Level::of_field(request.level);
        if DirectoryId(parse_uuid(&request.directory_id)?) != self.node.me.directory || level > Level::newest() {
            return Err(Status::failed_precondition("it has another data directory or an older release now"));
        }
        self.format.prepare(level).await.map_err(Status::internal)?;
        Ok(Response::new(PrepareLevelAnswer {}))
    }

    async fn await_applied(
        &self,
        request: Request<AwaitAppliedRequest>,
    ) -> Result<Response<AwaitAppliedAnswer>, Status> {
        let request = request.into_inner();
        self.node.cluster.check(&request.cluster_id)?;
        let replicas = request.with_replicas.then_some(&self.replicas);
        if !has_applied(&self.node, replicas, RaftIndex(request.raft_index)).await {
            return Err(Status::deadline_exceeded("the node's metadata is behind the controller's"));
        }
        Ok(Response::new(AwaitAppliedAnswer { cluster_id: self.node.cluster.text() }))
    }
}

/// Tells whether the metadata of the heartbeat's broker differs from that of most others. Only the controller judges,
/// because other nodes may lack the reports of some brokers.
fn differs(node: &ClusterMember, agreement: &Mutex<Agreement>, beat: &Heartbeat) -> bool {
    let image = node.quorum.image();
    let Some(broker) = image.brokers.get(&BrokerId(beat.broker_id)) else { return false };
    if !node.leadership().is_controller || broker.epoch.0 != beat.broker_epoch {
        return false;
    }
    let mut agreement = agreement.lock();
    agreement.retain(|broker| image.brokers.contains_key(&broker));
    let index = RaftIndex(beat.hashed_index);
    match agreement.report(BrokerId(beat.broker_id), index, beat.image_hash, &broker.registration.version) {
        Finding::Agrees => false,
        Finding::Differs => true,
        Finding::Disputed { is_new } => {
            if is_new {
                logging::error!(
                    broker = beat.broker_id,
                    %index,
                    "two nodes hold different metadata, and no majority holds either"
                );
            }
            false
        }
    }
}

fn checked_beat(node: &ClusterMember, message: &Heartbeat, connection: u64) -> Result<liveness::Heartbeat, Status> {
    node.cluster.check(&message.cluster_id)?;
    Ok(liveness::Heartbeat {
        broker: BrokerId(message.broker_id),
        epoch: BrokerEpoch(message.broker_epoch),
        incarnation: IncarnationId(parse_uuid(&message.incarnation_id)?),
        connection,
        applied: RaftIndex(message.applied_index),
        ready: message.ready,
        wants_shutdown: message.wants_shutdown,
        is_reached: node.quorum.is_reached(BrokerId(message.broker_id), liveness::RESPONSE_AGE_MAX),
    })
}

/// Passes a heartbeat's delays on to the controller, and returns its verdicts.
fn slow_brokers(
    node: &ClusterMember,
    controller: &Controller,
    beat: &liveness::Heartbeat,
    message: &Heartbeat,
) -> Vec<SlowBroker> {
    let leadership = node.leadership();
    if !leadership.is_controller {
        // This node may be elected before it answers, and an empty list would end the verdicts.
        return message.slow_brokers.clone();
    }
    let (report, heard) =
        (message.delays.as_ref().map(delays::decode_report), delays::decode_verdicts(&message.slow_brokers));
    let image = node.quorum.image();
    delays::encode_verdicts(&controller.fitness.note_delays(
        &image,
        beat,
        (report, &heard),
        leadership.term,
        clock::now(),
    ))
}

fn answer_of(node: &ClusterMember, verdict: Verdict, peers_write_micros: Option<u32>) -> HeartbeatAnswer {
    use heartbeat_answer::Verdict as Wire;
    let (verdict, fenced) = match verdict {
        Verdict::Renewed { fenced } => (Wire::Renewed, fenced),
        Verdict::UnknownEpoch => (Wire::UnknownEpoch, true),
        Verdict::NotController => (Wire::NotController, true),
    };
    HeartbeatAnswer {
        cluster_id: node.cluster.text(),
        verdict: verdict.into(),
        fenced,
        peers_write_micros,
        slow_brokers: Vec::new(),
    }
}
