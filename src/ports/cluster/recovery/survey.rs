//! Collects the facts of a recovery: this node's own, and those of the other members.

use super::recoverer::Recoverer;
use futures::future::{join_all, try_join_all};
use highwater_client::peers;
use highwater_controller::recovery::plan::{PlanFacts, recovered_level};
use highwater_controller::recovery::roster::{Response, Roster};
use highwater_ids::TopicId;
use highwater_metadata::levels::Level;
use highwater_metadata::quorum::recovery::WholeLog;
use highwater_metadata::raft::types::{LogId, RaftNodeId};
use highwater_platform::address::host_and_port;
use highwater_proto::cluster::{
    Examination, ExamineRequest, LogPosition, Member, ReplicaEnds, TopicReplicas, VoterSet,
};
use highwater_replica::partition::ends::LogEnds;
use highwater_tier::backup::recovery::BucketView;
use highwater_wire::grpc_error;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tonic::{Code, Status};

const LOGS_CLOSED: &str = "it is still opening them, or lacks disk space or open files, as its log says; give it what it \
                           lacks, and repeat the command";

/// A node that takes longer counts as silent.
const EXAMINE_TIMEOUT: Duration = Duration::from_secs(3);
/// After a crash a node first recovers its logs.
const REPLICAS_TIMEOUT: Duration = Duration::from_secs(600);

impl Recoverer {
    pub(super) async fn whole_log(&self) -> Result<WholeLog, Status> {
        self.node
            .quorum
            .whole_log()
            .await
            .map_err(|error| Status::unavailable(format!("cannot read the metadata: {error}")))
    }

    pub(super) async fn examine(&self, with_replicas: bool) -> Result<Examination, Status> {
        let (node, log) = (self.greeting(), self.whole_log().await?);
        let brokers = log.image.brokers.values().map(|broker| &broker.registration).map(|broker| {
            let address = host_and_port(&broker.cluster_endpoint.host, broker.cluster_endpoint.port);
            (RaftNodeId { node: broker.broker, directory: broker.directory }, address)
        });
        let members: BTreeMap<RaftNodeId, String> = brokers.chain(log.members).collect();
        let member = |(id, address): (RaftNodeId, String)| Member {
            node_id: id.node.0,
            directory_id: id.directory.to_string(),
            address,
        };
        let voter_set = |voters: &BTreeSet<RaftNodeId>| VoterSet {
            directory_ids: voters.iter().map(|id| id.directory.to_string()).collect(),
        };
        let mut topics = BTreeMap::<TopicId, Vec<ReplicaEnds>>::new();
        if with_replicas {
            let opening = || Status::unavailable(LOGS_CLOSED);
            let logs =
                self.replicas.local_partitions().ok_or_else(opening)?.survey(log.image).await.ok_or_else(opening)?;
            logs.iter()
                .for_each(|(id, ends)| topics.entry(id.topic).or_default().push(encode_ends(id.partition, *ends)));
        }
        Ok(Examination {
            node: Some(node),
            members: members.into_iter().map(member).collect(),
            voter_sets: log.voter_sets.iter().map(voter_set).collect(),
            committed: log.committed.map(position),
            run_ends: log.run_ends.into_iter().map(position).collect(),
            is_frozen: self.node.quorum.is_frozen(),
            boot_id: self.boot_id.clone(),
            clean_stop: self.clean_stop,
            newest_level: Some(Level::newest().0.into()),
            saved_configs: Some(self.replicas.answer_saved_configs()),
            topics: topics
                .into_iter()
                .map(|(id, replicas)| TopicReplicas { topic_id: id.to_string(), replicas })
                .collect(),
        })
    }

    /// Asks every member that any responding node knows, and the controllers of this node's configuration.
    pub(super) async fn ask_members(&self) -> Result<Vec<Response>, Status> {
        let own = self.examine(false).await?;
        let listed =
            self.config.controllers.iter().map(|(_, address)| address).chain(&self.config.bootstrap_controllers);
        let mut asked = BTreeSet::from([self.config.cluster_listener.advertised.clone()]);
        let mut known: BTreeSet<String> = listed.cloned().collect();
        let (mut responses, mut new) = (Vec::new(), vec![Response::Examined(Box::new(own))]);
        while !new.is_empty() {
            for response in &new {
                if let Response::Examined(examined) = response {
                    known.extend(examined.members.iter().map(|member| member.address.clone()));
                }
            }
            responses.append(&mut new);
            new = join_all(known.difference(&asked).map(|address| self.ask_member(address)))
                .await
                .into_iter()
                .collect::<Result<_, _>>()?;
            asked.extend(known.iter().cloned());
        }
        Ok(responses)
    }

    async fn ask_member(&self, address: &str) -> Result<Response, Status> {
        Ok(match self.examine_at(address, false).await {
            Ok(examined) => Response::Examined(Box::new(examined)),
            Err(status) if status.code() == Code::Unimplemented => {
                let described = peers::describe(self.node.quorum.connector(), address, String::new()).await;
                described.map_or(Response::Silent, |node| Response::Older(node.directory_id))
            }
            Err(status) if peers::is_own_shortage(&status) => {
                return Err(Status::unavailable("the node lacks open files to ask the other nodes; try again"));
            }
            Err(_) => Response::Silent,
        })
    }

    /// Collects the facts of a plan. This node must be the roster's source.
    pub(super) async fn plan_facts(&self, roster: Roster) -> Result<PlanFacts, Status> {
        let examine = async |survivor: &Member| {
            let examined = match *survivor == roster.source {
                true => self.examine(true).await,
                false => self.examine_at(&survivor.address, true).await,
            };
            let failed =
                |why| Status::unavailable(format!("node {} does not report its logs: {why}", survivor.node_id));
            let examined = examined.map_err(|status| failed(grpc_error::reason(&status)))?;
            let is_same = examined.node.as_ref().is_some_and(|node| node.directory_id == survivor.directory_id);
            if is_same { Ok(examined) } else { Err(failed("it has another data directory now".to_string())) }
        };
        let examinations = try_join_all(roster.survivors.iter().map(examine)).await?;
        let (last_contact_ms, image) = (self.node.quorum.last_contact_ms(), self.whole_log().await?.image);
        let bucket = self.replicas.bucket.get().ok_or_else(|| Status::unavailable("the node is starting"))?;
        let bucket = BucketView::read(bucket.as_ref(), &image).await;
        let level = recovered_level(&image, &examinations);
        Ok(PlanFacts { roster, image, last_contact_ms, examinations, bucket, level, file: self.config.kafka.clone() })
    }

    async fn examine_at(&self, address: &str, with_replicas: bool) -> Result<Examination, Status> {
        let request = ExamineRequest { cluster_id: self.greeting().cluster_id, with_replicas };
        let timeout = if with_replicas { REPLICAS_TIMEOUT } else { EXAMINE_TIMEOUT };
        let examined = tokio::time::timeout(timeout, self.client(address)?.examine(request)).await;
        let examined = examined.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")));
        Ok(examined.inspect_err(|_| self.forget(address))?.into_inner())
    }
}

fn position(id: LogId) -> LogPosition {
    let leader = id.leader_id.node_id;
    LogPosition {
        term: id.leader_id.term,
        leader_id: leader.node.0,
        leader_directory_id: leader.directory.to_string(),
        index: id.index,
    }
}

fn encode_ends(partition: i32, ends: Option<LogEnds>) -> ReplicaEnds {
    let Some(ends) = ends else { return ReplicaEnds { partition, is_missing: true, ..ReplicaEnds::default() } };
    ReplicaEnds {
        partition,
        is_missing: false,
        last_epoch: ends.last_epoch.0,
        start: ends.start.0,
        end: ends.end.0,
        high_watermark: ends.high_watermark.0,
        first_open: ends.first_open.map(|offset| offset.0),
        damaged_from: ends.damaged_from.map(|offset| offset.0),
        may_have_lost_writes: ends.may_have_lost_writes,
    }
}
