//! Sends commands of the admin API from the clients' hosts, as an impatient operator would.

use crate::cluster::node::Node;
use crate::machine::{self, trace};
use crate::report;
use crate::run::{Needs, Progress, Run};
use chaos_checker::chance::Random;
use futures::future::join_all;
use highwater_client::peers::never_sent;
use highwater_proto::admin::AlterConfigsRequest;
use highwater_proto::rpc::{self, Rpc};
use prost::Message;
use std::error::Error;
use std::fmt::Debug;
use std::rc::Rc;
use std::time::Duration;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

const TIMEOUTS_MS: &[u64] = &[10, 300, 1_500, 1_500, 4_000, 4_000, 4_000, 4_000, 4_000, 16_000];
/// A rate for moves, in bytes a second, that holds none back.
pub const FULL_RATE: u64 = 50_000_000;
const ROUNDS_MAX: usize = 3;
/// The time after a healing within which some command succeeds.
const SUCCESS_MAX: Duration = Duration::from_secs(90);

pub struct Sender {
    run: Rc<Run>,
    name: &'static str,
    pub chance: Random,
    progress: Rc<Progress>,
}

/// The results of all attempts of one command.
pub struct Outcome<R> {
    pub responses: Vec<R>,
    /// The errors that promise that nothing was changed.
    pub refusals: Vec<Status>,
    /// The number of attempts that may have taken effect, or may do so at any later time.
    pub open: usize,
}

impl<R> Outcome<R> {
    pub fn is_done(&self) -> bool {
        !self.responses.is_empty()
    }

    pub fn is_refused_with(&self, code: Code) -> bool {
        self.refusals.iter().any(|refusal| refusal.code() == code)
    }
}

impl Sender {
    pub fn new(run: &Rc<Run>, name: &'static str) -> Sender {
        let progress = run.progress(format_args!("successful commands of {name}"), Needs::Several, SUCCESS_MAX);
        Sender { run: run.clone(), name, chance: machine::stream(name), progress }
    }

    pub async fn pause(&mut self, longest_ms: u64) {
        machine::sleep(Duration::from_millis(self.chance.between(0, longest_ms))).await;
    }

    /// Sets the rate of all moves. A low one lets them last, so that faults and cancellations meet them.
    pub async fn set_throttle(&mut self, rate: u64) {
        let names = ["follower.replication.throttled.rate", "replica.alter.log.dirs.io.max.bytes.per.second"];
        let set = names.map(|name| (name.into(), rate.to_string())).into();
        let request = AlterConfigsRequest { set, ..Default::default() };
        while !self.send(rpc::configs::ALTER, request.clone()).await.is_done() {
            self.pause(200).await;
        }
    }

    pub async fn send<Q, R>(&mut self, rpc: &Rpc<Q, R>, request: Q) -> Outcome<R>
    where
        Q: Message + Clone + Debug + 'static,
        R: Message + Default + Debug + 'static,
    {
        self.send_to_path(rpc.path, request).await
    }

    /// Sends a command to any node, or to two at once. Often repeats a command that failed, and sometimes one that
    /// succeeded.
    pub async fn send_to_path<Q, R>(&mut self, path: &'static str, request: Q) -> Outcome<R>
    where
        Q: Message + Clone + Debug + 'static,
        R: Message + Default + Debug + 'static,
    {
        let mut outcome = Outcome { responses: Vec::new(), refusals: Vec::new(), open: 0 };
        let method = path.rsplit('.').next().unwrap_or(path);
        for _ in 0..ROUNDS_MAX {
            let count = if self.chance.one_in(5) { 2 } else { 1 };
            let attempts = self.chance.some(&self.run.cluster.nodes(), count).into_iter().map(|node| {
                let (name, timeout) = (self.name, Duration::from_millis(*self.chance.choose(TIMEOUTS_MS)));
                let request = request.clone();
                self.run.spawn_client(self.chance.between(0, 2) as usize, async move {
                    trace::tell(format_args!("{name}: {method} to {} within {timeout:?}: {request:?}", node.host));
                    let result = call::<Q, R>(&node, path, request, timeout).await;
                    let shown = result.as_ref().map_err(|status| (status.code(), status.message()));
                    trace::tell(format_args!("{name}: {method} from {}: {:.400}", node.host, format!("{shown:?}")));
                    result
                })
            });
            for result in join_all(Vec::from_iter(attempts)).await {
                self.classify(method, result, &mut outcome);
            }
            if !self.chance.one_in(if outcome.is_done() { 8 } else { 2 }) {
                break;
            }
        }
        outcome
    }

    /// Reads a result by the table of errors in `admin.proto`. Only the errors of the transport have a source.
    fn classify<R>(&self, method: &str, result: Result<R, Status>, outcome: &mut Outcome<R>) {
        match result {
            Ok(response) => {
                self.progress.made();
                report::count(&format!("commands done: {method}"), 1);
                outcome.responses.push(response);
            }
            Err(status) if never_sent(&status) => {}
            Err(status)
                if status.source().is_some()
                    || matches!(status.code(), Code::DeadlineExceeded | Code::Unknown | Code::Cancelled) =>
            {
                report::count("commands with an unknown outcome", 1);
                outcome.open += 1;
            }
            Err(status) if status.code() == Code::Internal => {
                report::fail("internal error", format_args!("{method}: {}", status.message()))
            }
            Err(status) => {
                report::count("commands refused", 1);
                outcome.refusals.push(status);
            }
        }
    }
}

/// Calls one node. Returns the last message of a method that streams.
async fn call<Q, R>(node: &Node, path: &'static str, request: Q, timeout: Duration) -> Result<R, Status>
where
    Q: Message + 'static,
    R: Message + Default + 'static,
{
    call_on(&mut Grpc::new(node.admin(2 * timeout)), path, request, timeout).await
}

pub(super) async fn call_on<Q, R>(
    grpc: &mut Grpc<tonic::transport::Channel>,
    path: &'static str,
    request: Q,
    timeout: Duration,
) -> Result<R, Status>
where
    Q: Message + 'static,
    R: Message + Default + 'static,
{
    let exchange = async {
        grpc.ready().await.map_err(|error| Status::unknown(error.to_string()))?;
        let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::<Q, R>::default());
        let mut messages = grpc.server_streaming(Request::new(request), path, codec).await?.into_inner();
        let mut last = None;
        while let Some(message) = messages.message().await? {
            last = Some(message);
        }
        last.ok_or_else(|| Status::unknown("the response has no message"))
    };
    tokio::time::timeout(timeout, exchange).await.unwrap_or_else(|_| Err(Status::cancelled("no response in time")))
}
