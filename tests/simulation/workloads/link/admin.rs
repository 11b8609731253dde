//! Calls the admin API of one cluster as an impatient operator does: on any node, with short timeouts, and sometimes
//! twice at once.

use super::ledger::Ledger;
use crate::cluster::Cluster;
use crate::machine::{self, trace};
use crate::report;
use crate::run::{Phase, Run};
use chaos_checker::chance::Random;
use highwater_proto::admin::groups_client::GroupsClient;
use highwater_proto::admin::mirrors_client::MirrorsClient;
use highwater_proto::admin::topics_client::TopicsClient;
use highwater_proto::admin::*;
use std::cell::RefCell;
use std::fmt::Debug;
use std::rc::Rc;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

const TIMEOUTS_MS: [u64; 5] = [200, 1_500, 4_000, 4_000, 12_000];
/// The timeout once the faults have ended.
const PATIENT_TIMEOUT: Duration = Duration::from_secs(45);
const READ_TIMEOUT: Duration = Duration::from_secs(4);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub struct Admin {
    run: Rc<Run>,
    pub cluster: Rc<Cluster>,
    chance: RefCell<Random>,
    /// The commands with a call that may take effect at any later time.
    doubts: RefCell<Vec<&'static str>>,
}

macro_rules! commands {
    ($($client:ident::$method:ident($request:ty) -> $response:ty;)*) => {$(
        pub async fn $method(&self, request: &$request) -> Result<$response, Status> {
            let call = |channel, request| async move { $client::new(channel).$method(request).await };
            self.call::<$request, _, _>(stringify!($method), request, call).await
        }
    )*};
}

impl Admin {
    pub fn new(run: &Rc<Run>, cluster: &Rc<Cluster>) -> Rc<Admin> {
        let chance = RefCell::new(machine::stream(&format!("link-admin of {}", cluster.name)));
        Rc::new(Admin { run: run.clone(), cluster: cluster.clone(), chance, doubts: RefCell::default() })
    }

    commands! {
        MirrorsClient::create(CreateMirrorRequest) -> MirrorReport;
        MirrorsClient::pause(ChangeMirrorRequest) -> ChangeMirrorResponse;
        MirrorsClient::resume(ChangeMirrorRequest) -> ChangeMirrorResponse;
        MirrorsClient::promote(PromoteMirrorRequest) -> ChangeMirrorResponse;
        MirrorsClient::failover(ChangeMirrorRequest) -> ChangeMirrorResponse;
        MirrorsClient::reverse(ReverseMirrorRequest) -> MirrorReport;
        MirrorsClient::delete(DeleteMirrorRequest) -> ChangeMirrorResponse;
        TopicsClient::create_partitions(CreatePartitionsRequest) -> CreatePartitionsResponse;
        TopicsClient::purge(PurgeTopicRequest) -> PurgeTopicResponse;
    }

    /// Whether a call of this command has failed or run twice, so that it may still take effect.
    pub fn is_in_doubt(&self, command: &str) -> bool {
        self.doubts.borrow().contains(&command)
    }

    /// Counts an excuse if a late call of one of these commands may have undone another. Returns whether it may.
    pub fn may_have_undone(&self, commands: &[&str]) -> bool {
        let is_in_doubt = commands.iter().any(|command| self.is_in_doubt(command));
        if is_in_doubt {
            report::excuse("late command of a link");
        }
        is_in_doubt
    }

    /// Forgets the doubts, because the commands go to a link with another name from now on.
    pub fn forget_doubts(&self) {
        self.doubts.take();
    }

    /// Returns the newest state of a link, or `None` if it does not exist.
    pub async fn link(&self, name: &str) -> Option<MirrorLink> {
        let request = DescribeMirrorsRequest { name: name.into(), topics: Vec::new(), with_partitions: true };
        let describe = async |channel| MirrorsClient::new(channel).describe(request.clone()).await;
        self.read(describe).await?.links.pop()
    }

    /// Returns the newest state of a topic, or `None` if it does not exist.
    pub async fn topic(&self, name: &str) -> Option<DescribeTopicResponse> {
        let request = DescribeTopicRequest { name: name.into(), local_only: true };
        self.read(async |channel| TopicsClient::new(channel).describe(request.clone()).await).await
    }

    /// Returns the offset of a group, as its newest coordinator has it. An OffsetFetch may reach a deposed one.
    pub async fn group_offset(&self, group: &str, ledger: &Ledger) -> Option<i64> {
        let request = DescribeGroupRequest { name: group.into(), local_only: false };
        let rows =
            self.read(async |channel| GroupsClient::new(channel).describe(request.clone()).await).await?.partitions;
        rows.iter().find(|row| row.topic == ledger.topic && row.partition == ledger.partition)?.committed
    }

    /// Opens a channel to some node, with a timeout that depends on the phase.
    pub fn channel(&self) -> Channel {
        let impatient = Duration::from_millis(*self.chance.borrow_mut().choose(&TIMEOUTS_MS));
        self.open(if self.run.phase() == Phase::Faults { impatient } else { PATIENT_TIMEOUT })
    }

    fn open(&self, timeout: Duration) -> Channel {
        let (mut chance, nodes) = (self.chance.borrow_mut(), self.cluster.nodes());
        let ready = Vec::from_iter(nodes.iter().filter(|node| node.is_ready()).cloned());
        let is_blind = ready.is_empty() || (self.run.phase() == Phase::Faults && chance.one_in(4));
        chance.choose(if is_blind { &nodes } else { &ready }).admin(timeout)
    }

    async fn call<R: Clone + Debug + 'static, T: Debug, F>(
        &self,
        command: &'static str,
        request: &R,
        call: impl Fn(Channel, R) -> F + Copy + 'static,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>> + 'static,
    {
        let cluster = self.cluster.name.clone();
        trace::tell(format_args!("link-operator: {command} at {cluster}: {request:?}"));
        let has_twin = self.run.phase() == Phase::Faults && self.chance.borrow_mut().one_in(4);
        if has_twin {
            let (channel, request) = (self.channel(), request.clone());
            let delay = Duration::from_millis(*self.chance.borrow_mut().choose(&[0, 0, 5, 300, 1_000]));
            tokio::task::spawn_local(async move {
                machine::sleep(delay).await;
                let outcome = call(channel, request).await.map(drop).map_err(|status| status.message().to_string());
                trace::tell(format_args!("link-operator: a second {command} at {cluster} ends with {outcome:?}"));
            });
        }
        let outcome = call(self.channel(), request.clone()).await.map(Response::into_inner);
        if has_twin || outcome.is_err() {
            self.doubts.borrow_mut().push(command);
        }
        match &outcome {
            Ok(response) => {
                trace::tell(format_args!("link-operator: {command} returns {response:?}"));
                report::count(&format!("link: {command} returned"), 1);
            }
            Err(status) => {
                trace::tell(format_args!("link-operator: {command} fails: {:?}: {}", status.code(), status.message()));
                machine::sleep(RETRY_PAUSE).await;
            }
        }
        outcome
    }

    /// Asks a node that has just caught up with the controller, for as long as that takes.
    async fn read<T>(&self, call: impl AsyncFn(Channel) -> Result<Response<T>, Status>) -> Option<T> {
        loop {
            let channel = self.open(READ_TIMEOUT);
            // A node catches up before it looks for the link of a verification, and no link has an empty name.
            let probe =
                MirrorsClient::new(channel.clone()).verify_metadata(VerifyMirrorMetadataRequest::default()).await;
            if probe.is_err_and(|status| status.code() == Code::NotFound) {
                match call(channel).await {
                    Ok(response) => return Some(response.into_inner()),
                    Err(status) if status.code() == Code::NotFound => return None,
                    Err(_) => {}
                }
            }
            machine::sleep(RETRY_PAUSE).await;
        }
    }
}
