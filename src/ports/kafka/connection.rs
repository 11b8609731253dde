//! One connection: requests in, replies out, in order.
//!
//! ```text
//! intake ─→ start ─→ a produce appends, before the next frame is looked at ─→ in flight ─→ sender ─→ socket
//! ```
//!
//! Produce requests overlap: while one waits for its replicas, the next is appended. Any other request starts only
//! when no request but Produce is in flight. Kafka does the same, and clients rely on it: a LeaveGroup must not
//! overtake the OffsetCommit before it.
//!
//! A connection whose client has exceeded a quota is muted: it writes its replies, but begins no request.

use self::intake::{Intake, Request};
use self::sender::Sender;
use super::context::RequestContext;
use super::dispatch;
use super::login;
use super::memory::{COVERED_BYTES, LITTLE_BYTES_MAX, Pools, has_slack};
use super::outcome::{CloseReason, Outcome, Started};
use super::throttle;
use super::throttle_state::ThrottleState;
use super::timers::RequestTimers;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, StreamExt};
use highwater_budget::{Lease, Share, pool};
use highwater_platform::clock;
use highwater_platform::stop::stopped;
use highwater_quota::places::Activity;
use highwater_wire::apis;
use highwater_wire::codec::Header;
use highwater_wire::frame::{FrameError, FrameHead, FrameLimits, FrameReader};
use std::collections::VecDeque;
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

mod intake;
mod reload;
mod sender;

/// The most requests that have begun and whose reply is not yet written.
const IN_FLIGHT_MAX: usize = 64;
/// The same while more than half of the memory for produces is in use. Idempotent producers send no more anyway.
const IN_FLIGHT_MIN: usize = 5;
/// The memory of a small produce that waits for its replicas.
const APPENDED_BYTES: usize = 1_536;
/// Bytes of unwritten replies above which no more requests are read, until the peer has read some of them.
const UNWRITTEN_BYTES_MAX: usize = 1 << 20;
/// How long a peer may go without reading any of its replies.
const WRITE_DEADLINE: Duration = Duration::from_secs(30);
/// How long requests in flight may still run once the node stops.
const STOP_GRACE: Duration = Duration::from_secs(1);

/// The facts about a connection that its listener has.
pub(crate) struct Accepted {
    pub limits: FrameLimits,
    /// The memory of the connection itself.
    pub own_bytes: usize,
    pub activity: Arc<Activity>,
}

/// Serves one connection until the peer closes it, something is wrong, or `stop` is true.
pub(crate) async fn run<R, W>(
    mut reader: R,
    mut writer: W,
    mut context: RequestContext,
    Accepted { limits, own_bytes, activity }: Accepted,
    stop: watch::Receiver<bool>,
) -> Result<(), CloseReason>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let Some(session) = login::first::run(&mut reader, &mut writer, &mut context, stop.clone()).await? else {
        return Ok(());
    };
    let (pools, services, charged) = (context.pools().clone(), context.services.clone(), context.clone());
    let start: Starter = Box::new(move |header, body| match session.intercept(&mut context, header, &body)? {
        Some(started) => Ok(started),
        None => dispatch::start(&context, header, body),
    });
    let (slow_log, traffic) = (services.state.slow_log.clone(), charged.traffic.clone());
    traffic.set_principal(&charged.identity.principal.to_string());
    let timers = RequestTimers::new(traffic.clone(), slow_log, charged.peer, charged.is_replica_listener);
    let (shares, number) = (services.shares.clone(), charged.connection);
    let shared = Shared {
        throttle: charged.throttle.clone(),
        pools: pools.clone(),
        timers,
        activity,
        note_memory: Box::new(move |bytes| traffic.set_memory(own_bytes + bytes)),
        holds_records: Box::new(move || shares.holds_records(number)),
    };
    let reload = Box::new(move |run| reload::read_again(services.clone(), run).boxed());
    let sender = Sender::new(writer, pools, reload, WRITE_DEADLINE);
    Connection::new(FrameReader::new(reader, limits), sender, with_quotas(charged, start), shared).serve(stop).await
}

fn with_quotas(context: RequestContext, mut start: Starter) -> Starter {
    Box::new(move |header, body| throttle::metered(&context, header, body.len(), || start(header, body)))
}

/// Starts one request: [`dispatch::start`], or in tests a stand-in that shows the order of events.
type Starter = Box<dyn FnMut(&Header, Bytes) -> Result<Started, CloseReason> + Send>;

/// The ways in which a connection reports to the rest of the node.
struct Shared {
    throttle: Arc<ThrottleState>,
    pools: Pools,
    timers: RequestTimers,
    activity: Arc<Activity>,
    /// Takes the bytes that the connection's requests and responses hold.
    note_memory: Box<dyn Fn(usize) + Send>,
    /// Whether a member of a share group has locked records through this connection.
    holds_records: Box<dyn Fn() -> bool + Send>,
}

/// Invariants: `serial` counts the requests in flight that are not Produce; there is at most one. No frame begins
/// while a request is appending, or while the connection is muted or ending.
struct Connection<R, W> {
    intake: Intake<R>,
    sender: Sender<W>,
    start: Starter,
    shared: Shared,
    in_flight: FuturesOrdered<InFlight>,
    /// The sum of the leases in `in_flight`.
    in_flight_bytes: usize,
    /// For each request in flight: its part of [`Pools::unreplicated`].
    unreplicated: VecDeque<Option<Lease>>,
    serial: usize,
    /// Since when the next request waits, for earlier ones or for memory.
    held_back_since: Option<std::time::Instant>,
    /// A produce that waits before its appends. It stands apart from the requests in flight, because those end in
    /// order, and this produce must not wait for the replicas of earlier ones.
    appending: Option<(BoxFuture<'static, Started>, RequestMemory)>,
    muted_until: Option<Instant>,
    /// Whether the connection has ever fetched for a share group.
    is_of_share_member: bool,
    /// Set once no more requests are taken. The connection closes with this result after the replies before it are
    /// written.
    ending: Option<Result<(), CloseReason>>,
}

#[derive(Default)]
struct RequestMemory {
    lease: Option<Lease>,
    /// The part of the lease that the frame takes.
    frame_bytes: usize,
}

/// Resolves when the waiting produce has appended. Never resolves if there is none.
async fn appended(
    appending: &mut Option<(BoxFuture<'static, Started>, RequestMemory)>,
    timers: &mut RequestTimers,
) -> (Started, RequestMemory) {
    std::future::poll_fn(|cx| {
        let Some((future, memory)) = appending else { return Poll::Pending };
        timers.resumed(clock::now());
        let started = ready!(future.as_mut().poll(cx));
        let memory = std::mem::take(memory);
        *appending = None;
        Poll::Ready((started, memory))
    })
    .await
}

/// Never resolves without a deadline, and makes no timer then.
async fn wait_until(deadline: Option<Instant>) {
    match deadline {
        Some(until) => sleep_until(until).await,
        None => std::future::pending().await,
    }
}

/// The result of a wait for the peer's bytes.
enum Arrival {
    Head,
    Request(Request),
    Closed,
}

async fn arrival<R: AsyncRead + Unpin>(intake: &mut Intake<R>) -> Result<Arrival, CloseReason> {
    if intake.has_begun() {
        return intake.finish().await.map(Arrival::Request);
    }
    Ok(if intake.frames.read_head().await? { Arrival::Head } else { Arrival::Closed })
}

impl<R: AsyncRead + Unpin, W: AsyncWrite + Unpin> Connection<R, W> {
    fn new(frames: FrameReader<R>, sender: Sender<W>, start: Starter, shared: Shared) -> Self {
        Connection {
            intake: Intake::new(frames, shared.pools.clone()),
            sender,
            start,
            shared,
            in_flight: FuturesOrdered::new(),
            in_flight_bytes: 0,
            unreplicated: VecDeque::new(),
            serial: 0,
            held_back_since: None,
            appending: None,
            muted_until: None,
            is_of_share_member: false,
            ending: None,
        }
    }

    async fn serve(&mut self, mut stop: watch::Receiver<bool>) -> Result<(), CloseReason> {
        let mut stop_deadline = None;
        let mut stopping = pin!(stopped(&mut stop));
        loop {
            self.advance();
            if self.is_over() {
                return self.ending.take().unwrap_or(Ok(()));
            }
            self.report();
            let reads = self.intake.has_begun() || self.held_back_since.is_none() && self.may_begin();
            let (writes, muted_until) = (self.sender.has_unsent_bytes(), self.muted_until);
            let Connection { intake, sender, in_flight, appending, shared, .. } = self;
            tokio::select! {
                biased;
                Some(ended) = in_flight.next(), if !in_flight.is_empty() => self.finish_in_flight(ended),
                (started, memory) = appended(appending, &mut shared.timers) => self.go_on(apis::PRODUCE, started, memory),
                now = sender.step(), if writes => match now {
                    Ok(now) => self.shared.timers.written(self.sender.outbox().count(), now.into_std()),
                    // A refused client may hang up before it has read the earlier replies.
                    Err(unwritten) => return self.ending.take().unwrap_or(Ok(())).and(Err(unwritten)),
                },
                () = wait_until(muted_until) => self.unmute(),
                arrived = arrival(intake), if reads => match arrived {
                    Ok(Arrival::Head) => {}
                    Ok(Arrival::Request(request)) => self.begin(request),
                    // Nobody would read a response.
                    Ok(Arrival::Closed) => return Ok(()),
                    // A job may take longer than connections.max.idle.ms, and its lock would end with the connection.
                    Err(CloseReason::Frame(FrameError::Idle(_))) if (self.shared.holds_records)() => {
                        self.intake.frames.restart_deadlines();
                    }
                    Err(malformed @ CloseReason::Codec(_)) => self.end(Err(malformed)),
                    Err(reason) => return Err(reason),
                },
                () = &mut stopping, if stop_deadline.is_none() => {
                    stop_deadline = Some(Instant::now() + STOP_GRACE);
                    self.end(Ok(()));
                }
                () = wait_until(stop_deadline) => return Ok(()),
            }
        }
    }

    /// Does all work that needs no waiting, so that small replies share one write.
    fn advance(&mut self) {
        loop {
            while let Some(Some(ended)) = self.in_flight.next().now_or_never() {
                self.finish_in_flight(ended);
            }
            if let Some(wait) = self.shared.throttle.mute.take() {
                let now = Instant::now();
                let muted_from = self.muted_until.map_or(now, |until| until.max(now));
                self.shared.timers.muted((now + wait).saturating_duration_since(muted_from));
                self.muted_until = self.muted_until.max(Some(now + wait));
            }
            if self.intake.has_begun() || !self.may_begin() {
                return;
            }
            match self.next_request() {
                Ok(Some(request)) => self.begin(request),
                Ok(None) => return,
                Err(reason) => self.end(Err(reason)),
            }
        }
    }

    /// Returns the next request if it has arrived, is due, and has its memory.
    fn next_request(&mut self) -> Result<Option<Request>, CloseReason> {
        let Some(head) = self.intake.frames.head()? else { return Ok(None) };
        let is_due = self.is_due(head);
        let request = if is_due { self.intake.begin(head)? } else { None };
        if !is_due || self.intake.is_queued() {
            self.held_back_since.get_or_insert_with(clock::now);
        }
        Ok(request)
    }

    fn is_due(&self, head: FrameHead) -> bool {
        match head.api_key {
            // Producers would otherwise append faster than followers copy, until those leave the ISR.
            apis::PRODUCE => {
                head.length <= LITTLE_BYTES_MAX
                    || self.shared.pools.unreplicated.available() > 0
                    || self.unreplicated.iter().all(Option::is_none)
            }
            // The pause before a handshake's answer must begin after the earlier answers; see `login/session.rs`.
            apis::SASL_HANDSHAKE => self.in_flight.is_empty(),
            _ => self.serial == 0,
        }
    }

    fn may_begin(&self) -> bool {
        let (outbox, pools) = (self.sender.outbox(), &self.shared.pools);
        let unfinished = self.in_flight.len() + outbox.count();
        let has_spare_memory = || pools.requests.used() < pools.requests.limit() / 2;
        self.ending.is_none()
            && self.appending.is_none()
            && self.muted_until.is_none()
            && (unfinished < IN_FLIGHT_MIN || unfinished < IN_FLIGHT_MAX && has_spare_memory())
            && (outbox.bytes() < COVERED_BYTES || outbox.bytes() < UNWRITTEN_BYTES_MAX && has_slack(&pools.handlers))
    }

    /// Tells the node how much memory the connection holds, and whether it may give its place to a new one.
    fn report(&self) {
        let appending = self.appending.as_ref().and_then(|(_, memory)| memory.lease.as_ref()).map_or(0, Lease::bytes);
        let requests = self.intake.leased_bytes() + appending + self.in_flight_bytes;
        (self.shared.note_memory)(requests + self.sender.outbox().leased_bytes());
        let is_busy = !self.in_flight.is_empty()
            || self.appending.is_some()
            || self.muted_until.is_some()
            || self.intake.has_begun()
            || self.sender.has_unsent_bytes()
            || self.is_of_share_member && (self.shared.holds_records)();
        self.shared.activity.set_idle_since((!is_busy).then(clock::now));
    }

    fn unmute(&mut self) {
        self.muted_until = None;
        self.intake.frames.restart_deadlines();
    }

    fn is_over(&self) -> bool {
        self.ending.is_some() && !self.sender.has_unsent_bytes() && (self.is_cut_short() || self.in_flight.is_empty())
    }

    fn end(&mut self, how: Result<(), CloseReason>) {
        self.intake.abandon();
        self.appending = None;
        self.ending.get_or_insert(how);
    }

    fn begin(&mut self, Request { header, body, lease }: Request) {
        let now = clock::now();
        self.shared.timers.arrived(&header, self.held_back_since.unwrap_or(now));
        if self.held_back_since.take().is_some() {
            self.shared.timers.resumed(now);
        }
        self.is_of_share_member |= header.api_key == apis::SHARE_FETCH;
        let memory = RequestMemory { lease, frame_bytes: body.len() };
        match (self.start)(&header, body) {
            Ok(started) => self.go_on(header.api_key, started, memory),
            // Requests that began before this one still get their answers.
            Err(closed) => self.end(Err(closed)),
        }
    }

    /// Takes a request as far as it goes without waiting.
    fn go_on(&mut self, api_key: i16, started: Started, memory: RequestMemory) {
        let work = match started {
            // Most produces append in this first poll. The others are polled again with the task's waker.
            Started::Appending(mut future) => {
                match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                    Poll::Ready(started) => self.go_on(api_key, started, memory),
                    Poll::Pending => self.appending = Some((future, memory)),
                }
                return;
            }
            Started::Ready(outcome) => Work::Ready(Some(outcome)),
            Started::Later(future) => Work::Later(future),
        };
        self.shared.timers.started(self.serial > 0, clock::now());
        match work {
            Work::Ready(Some(outcome)) if self.in_flight.is_empty() => self.finish_request(outcome, None),
            work => {
                let is_large_produce = api_key == apis::PRODUCE && memory.frame_bytes > LITTLE_BYTES_MAX;
                self.unreplicated
                    .push_back(is_large_produce.then(|| self.shared.pools.unreplicated.charge(memory.frame_bytes)));
                let (is_serial, lease) = (api_key != apis::PRODUCE, self.lease_in_flight(api_key, memory));
                self.serial += usize::from(is_serial);
                self.in_flight_bytes += lease.as_ref().map_or(0, Lease::bytes);
                self.in_flight.push_back(InFlight { is_serial, work, lease });
            }
        }
    }

    /// Returns the lease that a request keeps until it has its response.
    fn lease_in_flight(&self, api_key: i16, RequestMemory { lease, frame_bytes }: RequestMemory) -> Option<Lease> {
        match (api_key, lease) {
            // The records are in the log by now.
            (apis::PRODUCE, Some(mut lease)) => {
                lease.resize(lease.bytes().saturating_sub(frame_bytes) + APPENDED_BYTES);
                Some(lease)
            }
            (apis::PRODUCE, None) if self.in_flight.len() >= IN_FLIGHT_MIN => {
                Some(self.shared.pools.requests.charge(APPENDED_BYTES))
            }
            // These wait for other members, whose requests must not wait for this memory.
            (apis::JOIN_GROUP | apis::SYNC_GROUP, Some(lease)) => {
                pool(Share::Connections).try_lease(lease.bytes()).or(Some(lease))
            }
            (_, lease) => lease,
        }
    }

    fn finish_in_flight(&mut self, ended: Ended) {
        self.unreplicated.pop_front();
        self.serial -= usize::from(ended.is_serial);
        self.in_flight_bytes -= ended.lease.as_ref().map_or(0, Lease::bytes);
        self.finish_request(ended.outcome, ended.at);
    }

    fn finish_request(&mut self, outcome: Outcome, ended_at: Option<std::time::Instant>) {
        let (reply, closed) = match outcome {
            Outcome::Reply(reply) => (Some(reply), None),
            Outcome::LastReply(reply, closed) => (Some(reply), Some(closed)),
            Outcome::Silence => (None, None),
            Outcome::Close(closed) => (None, Some(closed)),
        };
        self.shared.timers.ended(reply.as_ref().map(|reply| reply.timing), ended_at);
        if self.is_cut_short() {
            return;
        }
        if let Some(Err(no_room)) = reply.map(|reply| self.sender.push(reply)) {
            self.ending = None;
            self.end(Err(no_room));
        } else if let Some(closed) = closed {
            self.end(Err(closed));
        }
    }

    /// After a failed produce with acks=0 or a dropped reply, the peer must not see answers to later requests.
    fn is_cut_short(&self) -> bool {
        matches!(self.ending, Some(Err(CloseReason::Unacknowledged(_) | CloseReason::NoRoomForReply(_))))
    }
}

enum Work {
    Ready(Option<Outcome>),
    Later(BoxFuture<'static, Outcome>),
}

struct InFlight {
    is_serial: bool,
    work: Work,
    lease: Option<Lease>,
}

struct Ended {
    is_serial: bool,
    outcome: Outcome,
    lease: Option<Lease>,
    /// `None` if the request had its outcome when it began.
    at: Option<std::time::Instant>,
}

impl Future for InFlight {
    type Output = Ended;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Ended> {
        let (outcome, at) = match &mut self.work {
            Work::Ready(outcome) => (outcome.take().expect("a future is not polled after it was ready"), None),
            Work::Later(future) => (ready!(future.as_mut().poll(cx)), Some(clock::now())),
        };
        Poll::Ready(Ended { is_serial: self.is_serial, outcome, lease: self.lease.take(), at })
    }
}

#[cfg(test)]
mod tests;
