//! The methods of the `Doctor` service.

use super::bundle;
use crate::context::errors::{Reply, stopping};
use crate::context::nodes::CallTerms;
use crate::doctor::examiner::Examiner;
use crate::metrics::Metrics;
use highwater_config::node::NodeConfig;
use highwater_ids::BrokerId;
use highwater_platform::threads;
use highwater_proto::admin::doctor_server::Doctor;
use highwater_proto::admin::{
    DescribeNodeRequest, FindProblemsRequest, FindProblemsResponse, ListBundleFilesRequest, ListBundleFilesResponse,
    NodeFacts,
};
use highwater_proto::rpc;
use highwater_telemetry::recent_log;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

/// How long a bundle waits for a part that needs the disks, and for another node.
const PART_WAIT: Duration = Duration::from_secs(3);
const NODE_CALL: CallTerms = CallTerms::wait(Duration::from_secs(8));

pub(crate) struct DoctorService {
    pub config: Arc<NodeConfig>,
    pub metrics: Arc<Metrics>,
    pub examiner: Arc<Examiner>,
}

impl DoctorService {
    async fn own_bundle_files(&self) -> Result<ListBundleFilesResponse, Status> {
        let (metrics, facts) = tokio::join!(
            timeout(PART_WAIT, self.metrics.clone().page()),
            timeout(PART_WAIT, self.examiner.gatherer.local.clone().facts(true))
        );
        let (image, config) = (self.examiner.gatherer.quorum.image(), self.config.clone());
        let writing = threads::spawn_blocking(move || ListBundleFilesResponse {
            node: config.node_id.0,
            log: recent_log::text(),
            configs: bundle::configs(&image, &config),
            metrics: metrics
                .ok()
                .flatten()
                .unwrap_or_else(|| "# The node did not compute its metrics in time.\n".into()),
            facts: facts.ok().flatten(),
        });
        writing.await.map_err(|_| stopping())
    }
}

impl Doctor for DoctorService {
    async fn find_problems(&self, request: Request<FindProblemsRequest>) -> Reply<FindProblemsResponse> {
        self.examiner.examine(request.into_inner().thorough).await.map(Response::new).ok_or_else(stopping)
    }

    async fn describe_node(&self, request: Request<DescribeNodeRequest>) -> Reply<NodeFacts> {
        let facts = self.examiner.gatherer.local.clone().facts(request.into_inner().thorough).await;
        facts.map(Response::new).ok_or_else(stopping)
    }

    async fn list_bundle_files(&self, request: Request<ListBundleFilesRequest>) -> Reply<ListBundleFilesResponse> {
        let (request, nodes) = (request.into_inner(), &self.examiner.gatherer.nodes);
        let node = request.node.map_or(nodes.me, BrokerId);
        if node == nodes.me {
            return self.own_bundle_files().await.map(Response::new);
        }
        if request.forwarded {
            return Err(nodes.misdirected());
        }
        // A fenced broker is asked too. If it runs, its log says why it is fenced.
        let request = ListBundleFilesRequest { forwarded: true, ..request };
        Ok(Response::new(nodes.call(node, rpc::doctor::LIST_BUNDLE_FILES, request, NODE_CALL).await?))
    }
}
