//! An upgrade that skips a release needs a full stop. This build refuses to run beside the nodes of such a release.

use super::cluster::{DEADLINE, FixedNodes, Format};
use super::rollback::{LAST_RELEASE, PARTITIONS, start_under_load, type_in, wait_ready};
use super::{released, story, unpack};
use crate::support::load::{assert_exactly_once, read_all};
use crate::support::{HIGHWATER, have, wait_for};
use highwater::proto::cluster::cluster_client::ClusterClient;
use highwater::proto::cluster::join_answer::Outcome;
use highwater::proto::cluster::{DescribeAnswer, DescribeRequest, JoinRequest};
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::path::{Path, PathBuf};
use std::task::{Context, Poll};
use tokio::runtime::Runtime;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::{Grpc, NamedService, UnaryService};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

/// `.ci/released 0.4.0` builds it.
const SKIPPED_RELEASE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/highwater-0.4.0");
const STEP: &str = "first, or stop all nodes and start them all with 0.6";

#[test]
fn a_node_does_not_start_beside_an_old_one_which_is_refused_after_a_full_stop() {
    let folder = unpack(&release("0.1.0"));
    let mut nodes = FixedNodes::new(Path::new(HIGHWATER), folder.path(), Format::One);
    let directory_id = nodes.identity(3)["directory_id"].as_str().expect("an id").to_string();
    let (runtime, address) = (Runtime::new().expect("a runtime"), nodes.cluster_address(3));
    let old = OldNode(DescribeAnswer { node_id: 3, directory_id: directory_id.clone(), ..Default::default() });
    old.serve(&runtime, &address);
    assert_start_refused(&mut nodes, "node 3 runs a release before 0.5");
    drop(runtime);

    start_majority(&mut nodes);
    let request = JoinRequest { node_id: 3, directory_id, address, ..Default::default() };
    let runtime = Runtime::new().expect("a runtime");
    let join_at = async |node| {
        let mut client = ClusterClient::connect(format!("http://{}", nodes.cluster_address(node))).await.ok()?;
        match client.join(request.clone()).await.ok()?.into_inner().outcome? {
            Outcome::NotController(_) => None,
            outcome => Some(outcome),
        }
    };
    let outcome =
        wait_for("the controller responds", DEADLINE, || (1..=2).find_map(|it| runtime.block_on(join_at(it))));
    assert!(matches!(&outcome, Outcome::Refused(why) if why.contains("upgrade node 3 to release 0.5")), "{outcome:?}");

    // Its registration still names the old release. Another old node, which is shut out as well, must not hold it back.
    let directory_id = nodes.identity(2)["directory_id"].as_str().expect("an id").to_string();
    nodes.kill(2);
    OldNode(DescribeAnswer { node_id: 2, directory_id, ..Default::default() })
        .serve(&runtime, &nodes.cluster_address(2));
    nodes.start(3);
    wait_for("node 3 serves", DEADLINE, || nodes.log(3).contains("health: ready").then_some(()));
    drop(runtime);
    nodes.start(2);
    wait_ready(&nodes, 2);
    story::check_writes(&nodes);
}

#[test]
#[ignore = "slow upgrade: needs the binary of .ci/released"]
fn the_last_release_must_be_finalized_before_a_rolling_upgrade() {
    if !have(LAST_RELEASE, &["--version"]) {
        return;
    }
    let folder = unpack(&release("0.4.0"));
    let mut nodes = FixedNodes::new(Path::new(LAST_RELEASE), folder.path(), Format::Three);
    nodes.start_all();
    assert_refused_and_taken_back(&mut nodes, LAST_RELEASE, "runs release 0.5.0");
    type_in(&nodes, "cluster upgrade finalize").assert_ok("finalize");
    nodes.stop(1);
    nodes.binary = HIGHWATER.into();
    nodes.start(1);
    wait_ready(&nodes, 1);
}

/// The level rises only to 5, so the last release can take over.
#[test]
#[ignore = "slow upgrade: needs the binary of .ci/released"]
fn the_last_release_runs_after_an_upgrade_with_a_full_stop() {
    if !have(LAST_RELEASE, &["--version"]) {
        return;
    }
    let folder = unpack(&release("0.2.0"));
    let mut nodes = FixedNodes::new(Path::new(HIGHWATER), folder.path(), Format::Two);
    start_majority(&mut nodes);
    nodes.binary = LAST_RELEASE.into();
    for node in [3, 1, 2] {
        if node != 3 {
            nodes.stop(node);
        }
        nodes.start(node);
        wait_ready(&nodes, node);
    }
    story::check_writes(&nodes);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_skipped_release_is_refused_and_upgraded_with_a_full_stop() {
    if !have(SKIPPED_RELEASE, &["--version"]) {
        return;
    }
    let folder = tempfile::tempdir().expect("a folder");
    let mut nodes = FixedNodes::in_network(86, Path::new(SKIPPED_RELEASE), folder.path(), Format::Three);
    let mut load = start_under_load(&mut nodes);
    assert_refused_and_taken_back(&mut nodes, SKIPPED_RELEASE, "runs release 0.4.0");
    load.wait_acked(200, DEADLINE);
    load.finish();

    // This build replays the old release's journals.
    (1..=3).for_each(|node| nodes.kill(node));
    start_majority(&mut nodes);
    nodes.binary = SKIPPED_RELEASE.into();
    nodes.start(3);
    wait_for("the old node is told its step", DEADLINE, || {
        nodes.log(3).contains("upgrade node 3 to release 0.5").then_some(())
    });
    nodes.binary = HIGHWATER.into();
    // It answers heartbeats, but cannot help to commit anything.
    wait_for("the old voter counts as silent", DEADLINE, || {
        let status = type_in(&nodes, "cluster status").stdout();
        (status.contains("1,2,3") && !status.contains("all answer")).then_some(())
    });
    // Elections take place beside the old node.
    for node in 1..=2 {
        nodes.kill(node);
        nodes.start(node);
    }
    nodes.kill(3);
    nodes.start(3);
    (1..=3).for_each(|node| wait_ready(&nodes, node));
    assert!(type_in(&nodes, "cluster upgrade finalize").assert_ok("finalize").stdout().contains("feature level 6"));
    assert_exactly_once(&load.acks, &read_all(&nodes.bootstrap(), "t", PARTITIONS));
}

fn release(version: &str) -> PathBuf {
    released().into_iter().find(|path| path.ends_with(version)).expect("a release")
}

/// Starts this build on node 1, which must name an old node and leave its directory's format.
fn assert_start_refused(nodes: &mut FixedNodes, words: &str) {
    let identity = nodes.identity(1);
    nodes.binary = HIGHWATER.into();
    nodes.start(1);
    nodes.wait_for_failure(1);
    assert!(nodes.log(1).contains(words) && nodes.log(1).contains(STEP), "{}", nodes.log(1));
    assert_eq!(nodes.identity(1), identity);
}

/// Tries a rolling upgrade of node 1, and returns it to its release.
fn assert_refused_and_taken_back(nodes: &mut FixedNodes, release: &str, words: &str) {
    nodes.kill(1);
    assert_start_refused(nodes, words);
    nodes.binary = release.into();
    nodes.start(1);
    wait_ready(nodes, 1);
}

/// Starts this build on the nodes 1 and 2, and waits until they serve at level 5.
fn start_majority(nodes: &mut FixedNodes) {
    nodes.binary = HIGHWATER.into();
    let ready_count = |nodes: &FixedNodes| [1, 2].map(|node| nodes.log(node).matches("health: ready").count());
    let before = ready_count(nodes);
    (1..=2).for_each(|node| nodes.start(node));
    wait_for("two nodes serve", DEADLINE, || {
        ready_count(nodes).iter().zip(before).all(|(now, before)| *now > before).then_some(())
    });
    let status = nodes.json(&["cluster", "upgrade", "status"]);
    assert!(status["level"] == 5 && status["is_finalized"] == false, "{status}");
    assert!(nodes.identity(1)["version"].to_string().contains("needs Highwater 0.5 or later"));
}

/// The cluster port of a node that announces no levels. It takes every call for `Describe`.
#[derive(Clone)]
struct OldNode(DescribeAnswer);

impl OldNode {
    fn serve(self, runtime: &Runtime, address: &str) {
        let listener = runtime.block_on(tokio::net::TcpListener::bind(address)).expect("a port");
        runtime.spawn(Server::builder().add_service(self).serve_with_incoming(TcpIncoming::from(listener)));
    }
}

impl NamedService for OldNode {
    const NAME: &'static str = "highwater.cluster.v1.Cluster";
}

impl Service<http::Request<Body>> for OldNode {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let describe = Describe(self.0.clone());
        Box::pin(async { Ok(Grpc::new(tonic_prost::ProstCodec::default()).unary(describe, request).await) })
    }
}

struct Describe(DescribeAnswer);

impl UnaryService<DescribeRequest> for Describe {
    type Response = DescribeAnswer;
    type Future = Ready<Result<Response<DescribeAnswer>, Status>>;

    fn call(&mut self, _: Request<DescribeRequest>) -> Self::Future {
        ready(Ok(Response::new(self.0.clone())))
    }
}
