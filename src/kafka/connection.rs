//! One connection: requests in, replies out, in order.
//!
//! ```text
//! frames ─→ start ─→ a produce appends, before the next frame is looked at ─→ in flight ─→ outbox ─→ socket
//! ```
//!
//! Produce requests overlap: while one waits for its replicas, the next is appended. Any other request starts only
//! when no request but Produce is in flight. Kafka does the same, and clients rely on it: a LeaveGroup must not
//! overtake the OffsetCommit before it.
//!
//! A connection whose client has exceeded a quota is muted: it writes its replies, but begins no request.

use super::budget::{Budget, Lease};
use super::context::RequestContext;
use super::dispatch;
use super::login;
use super::outcome::{CloseReason, Outcome, Started};
use super::reply::Outbox;
use super::throttle;
use super::throttle_state::ThrottleState;
use super::timers::RequestTimers;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, StreamExt};
use highwater_platform::clock;
use highwater_platform::stop::stopped;
use highwater_wire::apis;
use highwater_wire::codec::{self, Header};
use highwater_wire::frame::{FrameError, FrameLimits, FrameReader};
use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// The most requests that have begun and whose reply is not yet written.
const IN_FLIGHT_MAX: usize = 64;
/// Bytes of unwritten replies above which no more requests are read, until the peer has read some of them.
const UNWRITTEN_BYTES_MAX: usize = 1 << 20;
/// How long a peer may go without reading any of its replies.
const WRITE_DEADLINE: Duration = Duration::from_secs(30);
/// How long requests in flight may still run once the node stops.
const STOP_GRACE: Duration = Duration::from_secs(1);
/// The most slices in one vectored write.
const SLICES_MAX: usize = 64;
/// Bytes of unfinished frames that every connection may hold, even when the node's budget is used up.
const UNREAD_BYTES_FREE: usize = 1 << 20;

/// Serves one connection until the peer closes it, something is wrong, or `stop` is true.
pub(crate) async fn run<R, W>(
    mut reader: R,
    mut writer: W,
    mut context: RequestContext,
    limits: FrameLimits,
    stop: watch::Receiver<bool>,
) -> Result<(), CloseReason>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let Some(session) = login::first::run(&mut reader, &mut writer, &mut context, stop.clone()).await? else {
        return Ok(());
    };
    let node = &context.services.state;
    let budget = |of_clients| Arc::clone(if context.is_replica_listener { &node.replica_bytes } else { of_clients });
    let (reader, reply_bytes) = (CountedReader::new(reader, budget(&node.request_bytes)), budget(&node.reply_bytes));
    let charged = context.clone();
    let start: Starter = Box::new(move |header, body| match session.intercept(&context, header, &body)? {
        Some(started) => Ok(started),
        None => dispatch::start(&context, header, body),
    });
    let slow_log = charged.services.state.slow_log.clone();
    charged.traffic.set_principal(&charged.identity.principal.to_string());
    let timers = RequestTimers::new(charged.traffic.clone(), slow_log, charged.peer, charged.is_replica_listener);
    let (shares, number) = (charged.services.shares.clone(), charged.connection);
    let holds_records = Box::new(move || shares.holds_records(number));
    let shared = Shared { throttle: charged.throttle.clone(), reply_bytes, timers, holds_records };
    let frames = FrameReader::new(reader, limits);
    serve(frames, writer, with_quotas(charged, start), shared, WRITE_DEADLINE, stop).await
}

fn with_quotas(context: RequestContext, mut start: Starter) -> Starter {
    Box::new(move |header, body| throttle::metered(&context, header, body.len(), || start(header, body)))
}

/// Starts one request: [`dispatch::start`], or in tests a stand-in that shows the order of events.
type Starter = Box<dyn FnMut(&Header, Bytes) -> Result<Started, CloseReason> + Send>;

/// The ways in which a connection reports to the rest of the node.
struct Shared {
    throttle: Arc<ThrottleState>,
    reply_bytes: Arc<Budget>,
    timers: RequestTimers,
    /// Whether a member of a share group has locked records through this connection.
    holds_records: Box<dyn Fn() -> bool + Send>,
}

async fn serve<R, W>(
    frames: FrameReader<CountedReader<R>>,
    mut writer: W,
    start: Starter,
    Shared { throttle, reply_bytes, timers, holds_records }: Shared,
    unread_max: Duration,
    mut stop: watch::Receiver<bool>,
) -> Result<(), CloseReason>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let mut state = Connection {
        frames,
        start,
        in_flight: FuturesOrdered::new(),
        serial: 0,
        held_back: None,
        appending: None,
        outbox: Outbox::default(),
        reply_bytes,
        is_unflushed: false,
        throttle,
        muted_until: None,
        ending: None,
        timers,
    };
    let mut write_deadline = Instant::now() + unread_max;
    let mut stop_deadline = None;
    let mut stopping = pin!(stopped(&mut stop));
    loop {
        state.advance();
        if state.is_over() {
            return state.ending.take().unwrap_or(Ok(()));
        }
        let had_bytes = state.has_unsent_bytes();
        if !had_bytes {
            write_deadline = Instant::now() + unread_max;
        }
        let (may_read, muted_until) = (state.may_read(), state.muted_until);
        let Connection { frames, in_flight, outbox, appending, is_unflushed, timers, .. } = &mut state;
        tokio::select! {
            biased;
            Some(ended) = in_flight.next(), if !in_flight.is_empty() => state.finish_in_flight(ended),
            (started, lease) = appended(appending, timers) => state.go_on(apis::PRODUCE, started, lease),
            written = write_some(&mut writer, outbox, is_unflushed), if had_bytes => {
                outbox.advance(written.map_err(CloseReason::Write)?);
                let now = Instant::now();
                state.timers.written(state.outbox.count(), now.into_std());
                write_deadline = now + unread_max;
            }
            () = wait_until(muted_until) => state.unmute(),
            frame = frames.next(), if may_read => match frame {
                Ok(Some(frame)) => state.accept(frame),
                Ok(None) => {
                    // The peer has closed the connection, so nobody would read an answer.
                    return Ok(());
                }
                // A job may take longer than connections.max.idle.ms, and its lock would end with the connection.
                Err(FrameError::Idle(_)) if holds_records() => state.frames.restart_deadlines(),
                Err(error) => return Err(error.into()),
            },
            () = wait_until(had_bytes.then_some(write_deadline)) => return Err(CloseReason::NotReading(unread_max)),
            () = &mut stopping, if stop_deadline.is_none() => {
                stop_deadline = Some(Instant::now() + STOP_GRACE);
                state.end(Ok(()));
            }
            () = wait_until(stop_deadline) => return Ok(()),
        }
    }
}

/// Invariants: `serial` counts the requests in flight that are not Produce; there is at most one. No frame is read
/// while a request is held back or appending, or while the connection is muted or ending.
struct Connection<R> {
    frames: FrameReader<CountedReader<R>>,
    start: Starter,
    in_flight: FuturesOrdered<InFlight>,
    serial: usize,
    held_back: Option<HeldBack>,
    /// A produce that waits before its appends. It stands apart from the requests in flight, because those end in
    /// order, and this produce must not wait for the replicas of earlier ones.
    appending: Option<(BoxFuture<'static, Started>, Lease)>,
    outbox: Outbox,
    reply_bytes: Arc<Budget>,
    /// Whether the writer may hold bytes that the socket has not taken. TLS buffers them.
    is_unflushed: bool,
    throttle: Arc<ThrottleState>,
    muted_until: Option<Instant>,
    /// Set once no more requests are taken. The connection closes with this result after the replies before it are
    /// written.
    ending: Option<Result<(), CloseReason>>,
    timers: RequestTimers,
}

/// A request that is to begin later.
struct HeldBack {
    header: Header,
    body: Bytes,
    /// Counts the request's bytes against the node's memory budget.
    lease: Lease,
    until: Until,
}

enum Until {
    /// Begins when no request other than Produce is in flight.
    OthersEnd,
    /// Begins when no request is in flight.
    AllEnd,
}

/// Resolves when the waiting produce has appended. Never resolves if there is none.
async fn appended(
    appending: &mut Option<(BoxFuture<'static, Started>, Lease)>,
    timers: &mut RequestTimers,
) -> (Started, Lease) {
    std::future::poll_fn(|cx| {
        let Some((future, lease)) = appending else { return Poll::Pending };
        timers.resumed(clock::now());
        let started = ready!(future.as_mut().poll(cx));
        let lease = lease.split(usize::MAX);
        *appending = None;
        Poll::Ready((started, lease))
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

impl<R: AsyncRead + Unpin> Connection<R> {
    /// Does all work that needs no waiting, so that small replies share one write.
    fn advance(&mut self) {
        loop {
            while let Some(Some(ended)) = self.in_flight.next().now_or_never() {
                self.finish_in_flight(ended);
            }
            if let Some(wait) = self.throttle.mute.take() {
                let now = Instant::now();
                let muted_from = self.muted_until.map_or(now, |until| until.max(now));
                self.timers.muted((now + wait).saturating_duration_since(muted_from));
                self.muted_until = self.muted_until.max(Some(now + wait));
            }
            let is_due = |held: &mut HeldBack| match held.until {
                Until::OthersEnd => self.serial == 0 && self.muted_until.is_none(),
                Until::AllEnd => self.in_flight.is_empty() && self.muted_until.is_none(),
            };
            if self.ending.is_none()
                && let Some(HeldBack { header, body, lease, .. }) = self.held_back.take_if(is_due)
            {
                self.timers.resumed(clock::now());
                self.begin(header, body, lease);
                continue;
            }
            if !self.may_read() {
                return;
            }
            match self.frames.next_arrived() {
                Ok(Some(frame)) => self.accept(frame),
                Ok(None) => return,
                Err(error) => self.end(Err(error.into())),
            }
        }
    }

    fn may_read(&self) -> bool {
        self.ending.is_none()
            && self.held_back.is_none()
            && self.appending.is_none()
            && self.muted_until.is_none()
            && self.in_flight.len() + self.outbox.count() < IN_FLIGHT_MAX
            && self.outbox.bytes() < UNWRITTEN_BYTES_MAX
    }

    fn unmute(&mut self) {
        self.muted_until = None;
        self.frames.restart_deadlines();
    }

    fn has_unsent_bytes(&self) -> bool {
        !self.outbox.is_empty() || self.is_unflushed
    }

    fn is_over(&self) -> bool {
        let cut_short = self.is_cut_short();
        self.ending.is_some() && !self.has_unsent_bytes() && (cut_short || self.in_flight.is_empty())
    }

    fn end(&mut self, how: Result<(), CloseReason>) {
        (self.held_back, self.appending) = (None, None);
        self.ending.get_or_insert(how);
    }

    fn accept(&mut self, mut frame: Bytes) {
        let lease = self.frames.get_mut().frame_done(4 + frame.len());
        match codec::decode_header(&mut frame).inspect(|header| self.timers.arrived(header, clock::now())) {
            // The pause before a handshake's answer must begin after the earlier answers; see `login/session.rs`.
            Ok(header) if header.api_key == apis::SASL_HANDSHAKE && !self.in_flight.is_empty() => {
                self.held_back = Some(HeldBack { header, body: frame, lease, until: Until::AllEnd });
            }
            Ok(header) if header.api_key != apis::PRODUCE && self.serial > 0 => {
                self.held_back = Some(HeldBack { header, body: frame, lease, until: Until::OthersEnd });
            }
            Ok(header) => self.begin(header, frame, lease),
            Err(error) => self.end(Err(error.into())),
        }
    }

    fn begin(&mut self, header: Header, body: Bytes, lease: Lease) {
        match (self.start)(&header, body) {
            Ok(started) => self.go_on(header.api_key, started, lease),
            // Requests that began before this one still get their answers.
            Err(closed) => self.end(Err(closed)),
        }
    }

    /// Takes a request as far as it goes without waiting.
    fn go_on(&mut self, api_key: i16, started: Started, lease: Lease) {
        let work = match started {
            // Most produces append in this first poll. The others are polled again with the task's waker.
            Started::Appending(mut future) => {
                match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                    Poll::Ready(started) => self.go_on(api_key, started, lease),
                    Poll::Pending => self.appending = Some((future, lease)),
                }
                return;
            }
            Started::Ready(outcome) => Work::Ready(Some(outcome)),
            Started::Later(future) => Work::Later(future),
        };
        self.timers.started(self.serial > 0, clock::now());
        match work {
            Work::Ready(Some(outcome)) if self.in_flight.is_empty() => self.finish_request(outcome, None),
            work => {
                let is_serial = api_key != apis::PRODUCE;
                self.serial += usize::from(is_serial);
                // A produce's bytes are in the log by now. Other requests keep their lease while they run.
                // So does a produce behind one of them, because its reply may wait for long.
                let held = (self.serial > 0).then_some(lease);
                self.in_flight.push_back(InFlight { is_serial, work, _held: held });
            }
        }
    }

    fn finish_in_flight(&mut self, ended: Ended) {
        self.serial -= usize::from(ended.is_serial);
        self.finish_request(ended.outcome, ended.at);
    }

    fn finish_request(&mut self, outcome: Outcome, ended_at: Option<std::time::Instant>) {
        let timing = match &outcome {
            Outcome::Reply(reply) | Outcome::LastReply(reply, _) => Some(reply.timing),
            Outcome::Silence | Outcome::Close(_) => None,
        };
        self.timers.ended(timing, ended_at);
        match outcome {
            _ if self.is_cut_short() => {}
            Outcome::Reply(mut reply) => {
                if reply.reserve(&self.reply_bytes) {
                    self.outbox.push(reply);
                } else {
                    self.ending = Some(Err(CloseReason::NoRoomForReply(reply.len())));
                }
            }
            Outcome::LastReply(reply, closed) => {
                self.outbox.push(reply);
                self.ending.get_or_insert(Err(closed));
            }
            Outcome::Silence => {}
            Outcome::Close(closed) => {
                self.ending.get_or_insert(Err(closed));
            }
        }
        if self.ending.is_some() {
            self.appending = None;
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
    _held: Option<Lease>,
}

struct Ended {
    is_serial: bool,
    outcome: Outcome,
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
        Poll::Ready(Ended { is_serial: self.is_serial, outcome, at })
    }
}

/// Writes the front of the outbox with one vectored write, or flushes the writer if the outbox is empty. If this is
/// dropped before it is ready, nothing was taken from the outbox.
async fn write_some<W: AsyncWrite + Unpin>(
    writer: &mut W,
    outbox: &Outbox,
    is_unflushed: &mut bool,
) -> io::Result<usize> {
    std::future::poll_fn(|cx| {
        if outbox.is_empty() {
            ready!(Pin::new(&mut *writer).poll_flush(cx))?;
            *is_unflushed = false;
            return Poll::Ready(Ok(0));
        }
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let filled = outbox.fill(&mut slices);
        match ready!(Pin::new(&mut *writer).poll_write_vectored(cx, &slices[..filled]))? {
            0 => Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            written => {
                *is_unflushed = Pin::new(&mut *writer).poll_flush(cx)?.is_pending();
                Poll::Ready(Ok(written))
            }
        }
    })
    .await
}

/// Counts the bytes of unfinished frames against the node's budget.
///
/// When the budget is used up, a peer that goes on sending is cut off. Waiting for other connections would help
/// nobody, because they may be waiting for this one.
struct CountedReader<R> {
    reader: R,
    budget: Arc<Budget>,
    unread: Lease,
}

impl<R> CountedReader<R> {
    fn new(reader: R, budget: Arc<Budget>) -> Self {
        let unread = budget.lease(0);
        Self { reader, budget, unread }
    }

    /// Hands the bytes of a finished frame over to its request, as a lease of their own.
    fn frame_done(&mut self, bytes: usize) -> Lease {
        self.unread.split(bytes)
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for CountedReader<R> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.unread.bytes() > UNREAD_BYTES_FREE && this.budget.available() == 0 {
            return Poll::Ready(Err(io::Error::new(
                io::ErrorKind::OutOfMemory,
                "the node's memory for incomplete requests is used up",
            )));
        }
        let before = buf.filled().len();
        ready!(Pin::new(&mut this.reader).poll_read(cx, buf))?;
        this.unread.grow(buf.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests;
