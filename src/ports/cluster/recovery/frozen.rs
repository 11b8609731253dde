//! The work of a node that has started with the order of a recovery. It needs no operator, so a recovery goes on after
//! its command was interrupted, and after a power cut.
//!
//! Only the source decides. Until it has staged the recovered image, it may give the recovery up. Afterwards it never does.

use super::command::make_plan;
use super::hearing;
use super::recoverer::{Ending, Recoverer, ordered_level};
use futures::future::join_all;
use highwater_controller::producer_ids;
use highwater_controller::recovery::plan::{Plan, PlanFacts};
use highwater_controller::recovery::roster::{self, RosterRefusal};
use highwater_ids::*;
use highwater_metadata::raft::snapshot::FILE_BYTES_MAX;
use highwater_metadata::raft::types::RaftNodeId;
use highwater_platform::{clock, simulated, threads};
use highwater_proto::cluster::{Examination, Greeting, Member, Order, ReadSnapshotRequest};
use highwater_proto::metadata::Recovery;
use highwater_wire::grpc_error;
use std::convert::Infallible;
use std::time::Duration;
use tonic::{Code, Status};

const ROUND_PAUSE: Duration = Duration::from_millis(100);
const FREEZE_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why a round has not completed the recovery.
enum Setback {
    /// For people: what the next round waits for.
    Waiting(String),
    /// The plan does not hold any more.
    Void(String),
}

impl From<Status> for Setback {
    fn from(status: Status) -> Setback {
        Setback::Waiting(grpc_error::reason(&status))
    }
}

impl Recoverer {
    /// Runs until the process ends, which each outcome asks for.
    pub async fn run_frozen(&self) -> Infallible {
        while let Some(order) = self.node.quorum.pending_order().filter(|_| self.ending.borrow().is_none()) {
            let source = order.source.clone().unwrap_or_default();
            let is_source = source.directory_id == self.node.me.directory.to_string();
            let round = if is_source { self.lead(&order).await } else { self.follow(&order, &source).await };
            match round {
                Ok(()) => {}
                Err(Setback::Waiting(step)) => self.set_step(step),
                Err(Setback::Void(why)) => {
                    simulated::reached("recovery given up");
                    if let Err(status) = self.give_up(&order, why).await {
                        self.set_step(grpc_error::reason(&status));
                    }
                }
            }
            tokio::time::sleep(ROUND_PAUSE).await;
        }
        std::future::pending().await
    }

    async fn lead(&self, order: &Order) -> Result<(), Setback> {
        let others = order.survivors.iter().filter(|survivor| Some(*survivor) != order.source.as_ref());
        let (frozen, responses) =
            tokio::join!(join_all(others.map(|survivor| self.freeze(survivor, order))), self.ask_members());
        let roster = match roster::decide(&self.greeting(), &responses?, &order.lost.iter().copied().collect()) {
            Ok(roster) => roster,
            Err(RosterRefusal::NotNamed { missing, .. }) => {
                frozen.into_iter().collect::<Result<(), Setback>>()?;
                return Err(absent(missing[0]));
            }
            // A survivor that has been told a moment ago may still run in its old role.
            Err(refusal @ RosterRefusal::HasQuorum(_)) if frozen.iter().all(Result::is_ok) => {
                return Err(Setback::Waiting(refusal.to_string()));
            }
            Err(refusal) => return Err(Setback::Void(refusal.to_string())),
        };
        frozen.into_iter().collect::<Result<(), Setback>>()?;
        let directories = |members: &[Member]| Vec::from_iter(members.iter().map(|member| member.directory_id.clone()));
        if roster.source.directory_id != self.node.me.directory.to_string()
            || directories(&roster.survivors) != directories(&order.survivors)
        {
            return Err(Setback::Void("the members or their metadata have changed since the plan".to_string()));
        }

        let facts = PlanFacts { level: ordered_level(order), ..self.plan_facts(roster).await? };
        let is_frozen = |examined: &Examination| {
            examined.is_frozen
                && examined.node.as_ref().and_then(|node| node.pending.as_ref()).is_some_and(|it| it.id == order.id)
        };
        if !facts.examinations.iter().all(is_frozen) {
            return Err(Setback::Waiting("the survivors stop serving, and restart".to_string()));
        }
        // Release 0.5 drops the order's level, and does not prepare its directory for it.
        let is_unprepared = |node: &&Greeting| node.pending.as_ref().is_some_and(|it| it.level != order.level);
        if let Some(node) = facts.examinations.iter().filter_map(|it| it.node.as_ref()).find(is_unprepared) {
            return Err(Setback::Void(format!("node {} took the order with an older release", node.node_id)));
        }
        // The survivors' Raft logs stand still only now.
        let examined = facts
            .examinations
            .iter()
            .map(|it| roster::Response::Examined(Box::new(Examination { topics: Vec::new(), ..it.clone() })));
        match roster::decide(&self.greeting(), &Vec::from_iter(examined), &order.lost.iter().copied().collect()) {
            Ok(roster) if roster.source == facts.roster.source => {}
            _ => return Err(Setback::Void("a survivor has got newer metadata since the plan".to_string())),
        }
        match (order.checkpoint, facts.bucket.newest_number()) {
            (Some(_), None) => return Err(Setback::Waiting("the bucket does not respond".to_string())),
            (Some(planned), Some(newest)) if newest > planned && facts.bucket.unseen_at_ms().is_some() => {
                return Err(Setback::Void(
                    "a new checkpoint has appeared in the bucket, so a controller still runs".to_string(),
                ));
            }
            _ => {}
        }
        self.set_step("writing the recovered metadata".to_string());
        Ok(self.stage(order, make_plan(facts).await?).await?)
    }

    async fn freeze(&self, survivor: &Member, order: &Order) -> Result<(), Setback> {
        match tokio::time::timeout(FREEZE_TIMEOUT, self.client(&survivor.address)?.freeze(order.clone())).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) if status.code() == Code::FailedPrecondition => {
                Err(Setback::Void(format!("node {} cannot take part, because {}", survivor.node_id, status.message())))
            }
            Ok(Err(_)) | Err(_) => {
                self.forget(&survivor.address);
                Err(absent(survivor.node_id))
            }
        }
    }

    async fn stage(&self, order: &Order, Plan { recovery, mut image }: Plan) -> Result<(), Status> {
        let voters =
            self.whole_log().await?.voter_sets.pop().unwrap_or_default().iter().map(|voter| voter.node).collect();
        let members = recovery.survivors.iter().filter_map(|node| {
            let id = RaftNodeId { node: BrokerId(node.id), directory: DirectoryId(node.directory_id.parse().ok()?) };
            Some((id, node.address.clone()))
        });
        let (members, id) = (members.collect(), order.id.clone());
        let producer_id_base = producer_ids::distant_base(&image);
        let recovery = Recovery {
            id: id.clone(),
            token: order.token.clone(),
            at_ms: clock::wall_ms(),
            producer_id_base,
            ..recovery
        };
        let recovering = threads::spawn_blocking(move || {
            image.recover(recovery, &voters);
            image
        });
        let image = recovering.await.map_err(|_| Status::unavailable("the node is stopping"))?;
        self.change(async move |own| {
            if own.is_pending(&id) {
                own.finish(own.node.quorum.stage_image(image, members).await)?;
            }
            Ok(())
        })
        .await
    }

    async fn follow(&self, order: &Order, source: &Member) -> Result<(), Setback> {
        let me = self.greeting();
        let is_source = |peer: &Greeting| peer.cluster_id == me.cluster_id && peer.directory_id == source.directory_id;
        let peer = self.greet(&source.address, None).await.filter(is_source).ok_or_else(|| absent(source.node_id))?;
        if hearing::has_recovered_with(&me, &peer) {
            self.set_step(format!("copying the recovered metadata from node {}", source.node_id));
            let file = self.read_snapshot(&source.address).await.inspect_err(|_| self.forget(&source.address))?;
            let id = order.id.clone();
            let staged = self.change(async move |own| {
                if own.is_pending(&id) {
                    own.finish(own.node.quorum.stage_snapshot_file(file).await)?;
                }
                Ok(())
            });
            return Ok(staged.await?);
        }
        match peer.pending {
            Some(_) => Err(Setback::Waiting(peer.step)),
            None if peer.recoveries == me.recoveries => {
                Err(Setback::Void(format!("node {} has given it up", source.node_id)))
            }
            None => Err(Setback::Waiting(format!("node {} has been through another recovery", source.node_id))),
        }
    }

    async fn read_snapshot(&self, address: &str) -> Result<Vec<u8>, Status> {
        let request = ReadSnapshotRequest { cluster_id: self.greeting().cluster_id };
        let (mut pieces, mut file) = (self.client(address)?.read_snapshot(request).await?.into_inner(), Vec::new());
        while let Some(piece) = pieces.message().await? {
            file.extend(piece.data);
            if file.len() > FILE_BYTES_MAX {
                return Err(Status::resource_exhausted("the snapshot is larger than this release takes"));
            }
        }
        Ok(file)
    }

    /// Restarts the node once it has staged metadata. The file may be there after an error too, and then counts.
    fn finish(&self, staged: Result<(), impl std::error::Error>) -> Result<(), Status> {
        match staged {
            Ok(()) => self.end(Ending::Restart { has_recovered: true }),
            Err(_) if self.node.quorum.has_staged() => self.end(Ending::Restart { has_recovered: false }),
            Err(error) => return Err(Status::unavailable(format!("cannot store the recovered metadata: {error}"))),
        }
        Ok(())
    }
}

fn absent(node: i32) -> Setback {
    Setback::Waiting(format!("waiting for node {node}; if it is lost too, run the command again with it in --lost"))
}
