//! The steps of a broker's removal. They keep no state: the image shows which step is next.

use super::survey::{Survey, Targets};
use crate::brokers::BrokersService;
use crate::cluster::ClusterService;
use crate::context::errors;
use crate::context::nodes::CallTerms;
use crate::context::parts::AdminParts;
use crate::doctor::examiner::Examiner;
use crate::quorum::QuorumService;
use highwater_admin_api::vote;
use highwater_controller::{moves, placement};
use highwater_ids::BrokerId;
use highwater_metadata::command::Command;
use highwater_metadata::image::Image;
use highwater_platform::threads;
use highwater_proto::admin::brokers_server::Brokers;
use highwater_proto::admin::cluster_server::Cluster;
use highwater_proto::admin::quorum_server::Quorum;
use highwater_proto::admin::*;
use highwater_proto::rpc;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Status};

const STOP_CALL: CallTerms = CallTerms::wait(Duration::from_secs(20));

pub(crate) struct Removal {
    pub parts: Arc<AdminParts>,
    pub brokers: BrokersService,
    pub cluster: ClusterService,
    pub voters: QuorumService,
    pub examiner: Arc<Examiner>,
}

impl Removal {
    pub(crate) async fn plan(&self, image: &Image, broker: i32) -> Result<MovePlan, Status> {
        let partitions = Vec::from_iter(image.partitions_on(BrokerId(broker)));
        let survey = Survey::take(image, &*self.parts.replicas, &self.examiner, &partitions).await;
        let targets = threads::blocking(|| targets(image, &survey.unfit, BrokerId(broker)))?;
        let mut plan = threads::blocking(|| survey.plan(image, &placement::count_loads(image), &targets));
        plan.remarks.extend(vote::forecast(&self.report().await?, &self.all_nodes().await?, broker));
        Ok(plan)
    }

    /// Moves replicas first, so that a broker that cannot be removed is not drained for nothing.
    pub(crate) async fn begin(&self, broker: i32) -> Result<(), Status> {
        self.brokers.move_away(Request::new(MoveAwayRequest { broker })).await?;
        self.set_draining(broker, true).await?;
        // This moves the partitions that changed or were created between the two calls.
        self.brokers.move_away(Request::new(MoveAwayRequest { broker })).await.map(drop)
    }

    pub(crate) async fn set_draining(&self, broker: i32, draining: bool) -> Result<(), Status> {
        self.brokers.set_draining(Request::new(SetDrainingRequest { broker, draining })).await.map(drop)
    }

    pub(crate) async fn stop(&self, broker: i32) -> Result<StopBrokerResponse, Status> {
        let here = |request| async move { Ok(self.brokers.stop(Request::new(request)).await?.into_inner()) };
        Ok(self
            .parts
            .nodes
            .ask(BrokerId(broker), rpc::brokers::STOP, StopBrokerRequest { broker }, STOP_CALL, here)
            .await?)
    }

    pub(crate) async fn finish(&self, broker: i32) -> Result<FinishRemovalResponse, Status> {
        self.brokers.unregister(Request::new(UnregisterBrokerRequest { broker, force: false })).await?;
        self.hand_vote_over(broker).await.map_err(|status| {
            let left = format!("broker {broker} is unregistered, but still a member of the quorum");
            Status::new(status.code(), format!("{left} ({}); run `highwater broker remove {broker}`", status.message()))
        })
    }

    async fn hand_vote_over(&self, node: i32) -> Result<FinishRemovalResponse, Status> {
        let report = vote::wait_until_silent(node, || self.report()).await?;
        let outcome = vote::decide(&report, &self.all_nodes().await?, node);
        if let Some(node) = outcome.successor {
            self.voters.add(Request::new(AddVoterRequest { node, ..Default::default() })).await?;
        }
        for _ in 0..outcome.removals {
            self.voters.remove(Request::new(RemoveVoterRequest { node, ..Default::default() })).await?;
        }
        Ok(FinishRemovalResponse { vote_to: outcome.successor, warning: outcome.warning })
    }

    async fn report(&self) -> Result<DescribeQuorumResponse, Status> {
        Ok(self.voters.describe(Request::new(DescribeQuorumRequest {})).await?.into_inner())
    }

    async fn all_nodes(&self) -> Result<Vec<Node>, Status> {
        Ok(self.cluster.describe(Request::new(DescribeClusterRequest::default())).await?.into_inner().nodes)
    }
}

/// Returns the moves away from a broker: those under way, and those that the controller would begin.
fn targets(image: &Image, unfit: &BTreeSet<BrokerId>, broker: BrokerId) -> Result<Targets, Status> {
    let plan = moves::away(image, unfit, &mut placement::count_loads(image), broker)
        .map_err(|error| errors::of_intent(&error))?;
    let present = image.partitions_on(broker).filter_map(|id| Some((id, image.partition(id)?.target())));
    let mut targets: Targets = present.filter(|(_, target)| !target.contains(&broker)).collect();
    for command in plan.commands {
        if let Command::AlterReassignments { changes } = command {
            targets.extend(changes.into_iter().filter_map(|change| Some((change.partition, change.replicas?))));
        }
    }
    Ok(targets)
}
