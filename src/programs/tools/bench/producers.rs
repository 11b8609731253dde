//! The producers of a run. Each connection writes to the leader of one partition, and follows it to another broker.
//!
//! ```text
//! a task for each connection: dials, reads responses, sends ─┐
//! at a fixed rate, the pacer's thread: sends ────────────────┴→ one lock ─→ schedule, pipelines, tally
//! ```
//!
//! The pacer is a thread, because the runtime's timers round up to a millisecond. It writes to the sockets itself,
//! because the time to wake a task would count as latency too. A failed request is counted and not repeated.

use super::batches::{Batches, Stamps};
use super::pipeline::{Pipeline, RequestHead};
use super::schedule::Schedule;
use super::tally::{Counts, Tally};
use super::workload::{Limits, Shape};
use anyhow::{anyhow, ensure};
use highwater_client::errors::{self, Reaction};
use highwater_client::leader::{Leader, Outdated};
use highwater_client::metadata::Metadata;
use highwater_client::producer::Acks;
use highwater_platform::clock;
use highwater_platform::threads::worker::{self, Next, Signal};
use highwater_wire::error_code::ErrorCode;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const CONNECT_DEADLINE: Duration = Duration::from_secs(60);
const CONNECT_PAUSE: Duration = Duration::from_millis(10);
/// More dials at once would overflow the queue of a broker's listener.
const DIALS_MAX: usize = 32;
/// How long a connection waits for its last responses before it is replaced. A former leader may hang.
const FORMER_LEADER_TIMEOUT: Duration = Duration::from_millis(100);
const NEW_LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Dropping the producers closes their connections.
pub(crate) struct Producers {
    state: Arc<Mutex<State>>,
    _tasks: JoinSet<()>,
}

struct State {
    shape: Shape,
    batches: Batches,
    /// `None` until the run begins.
    schedule: Option<Schedule>,
    tally: Tally,
    /// `None` while a connection is being dialed.
    connections: Vec<Option<Open>>,
    /// An error that ends the run.
    failure: Option<anyhow::Error>,
}

struct Open {
    pipeline: Pipeline,
    /// Set when the connection is to be replaced. It then only waits for its responses.
    is_closing: bool,
    is_broken: bool,
}

/// The records that producers did not get acked.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Shortfall {
    /// Records that were sent, and got an error or no response.
    pub failed: u64,
    /// Records that were due, and were still waiting for their connection.
    pub unsent: u64,
}

impl Producers {
    /// Opens all connections, and sends nothing yet.
    pub(crate) async fn connect(
        metadata: &Metadata,
        partitions: usize,
        shape: Shape,
        stamps: Option<Stamps>,
    ) -> anyhow::Result<Producers> {
        let (began, count) = (clock::now(), shape.connections.map_or(partitions, |count| count as usize));
        let mut batches = Batches::new(shape, stamps);
        let head = RequestHead::new(&metadata.topic, shape.acks, batches.batch(began))?;
        let (tally, connections) = (Tally::new(began, Limits::default()), (0..count).map(|_| None).collect());
        let state = Arc::new(Mutex::new(State { shape, batches, schedule: None, tally, connections, failure: None }));
        let (mut tasks, dials) = (JoinSet::new(), Arc::new(Semaphore::new(DIALS_MAX)));
        for index in 0..count {
            let leader = Leader::new(metadata.clone(), index % partitions);
            tasks.spawn(follow_leader(
                state.clone(),
                index,
                head.for_partition(leader.partition),
                leader,
                dials.clone(),
            ));
        }
        loop {
            let open = state.lock().connections.iter().flatten().count();
            if open == count {
                return Ok(Producers { state, _tasks: tasks });
            }
            metadata.check_login()?;
            ensure!(
                began.elapsed() < CONNECT_DEADLINE,
                "only {open} of {count} connections opened within {CONNECT_DEADLINE:?}; check the partitions' \
                 leaders, their advertised addresses, and the limits on connections and open files"
            );
            sleep(CONNECT_PAUSE).await;
        }
    }

    pub(crate) fn start(&self, begin: Instant, limits: Limits) -> anyhow::Result<()> {
        let mut state = self.state.lock();
        state.schedule = Some(Schedule::new(begin, limits, state.shape.batch_records, state.connections.len()));
        state.tally = Tally::new(begin, limits);
        if limits.rate.is_none() {
            state.connections.iter().flatten().for_each(|open| open.pipeline.wake());
            return Ok(());
        }
        let (shared, mut announced) = (Arc::downgrade(&self.state), 0);
        let pacer = move || {
            let Some(state) = shared.upgrade() else { return Next::Done };
            state.lock().send_newly_due(&mut announced).map_or(Next::Done, Next::At)
        };
        clock::request_exact_waits();
        worker::start("pacer", &Signal::default(), pacer)?;
        Ok(())
    }

    pub(crate) fn with_tally<T>(&self, read: impl FnOnce(&mut Tally) -> T) -> T {
        read(&mut self.state.lock().tally)
    }

    /// Returns whether all batches are sent and have their responses. Fails after an error that will not pass.
    pub(crate) fn is_done(&self, now: Instant) -> anyhow::Result<bool> {
        let mut state = self.state.lock();
        state.failure.take().map_or(Ok(()), Err)?;
        Ok(state.schedule.as_ref().is_some_and(|schedule| schedule.is_exhausted(now)) && state.in_flight() == 0)
    }

    /// Ends the run. Requests in flight count as errors only if `is_overdue`, because an interrupted run gave them no
    /// time.
    pub(crate) fn finish(self, now: Instant, is_overdue: bool) -> (Tally, Shortfall) {
        let mut state = self.state.lock();
        let (in_flight, batch_records) = (state.in_flight(), u64::from(state.shape.batch_records));
        let (taken, backlog) =
            state.schedule.take().map_or((0, 0), |schedule| (schedule.taken_total(), schedule.backlog(now)));
        let excused = if is_overdue { 0 } else { in_flight };
        state.tally.count_errors("no response", in_flight - excused);
        let failed = taken - state.tally.total.requests - excused as u64;
        (state.tally.clone(), Shortfall { failed: failed * batch_records, unsent: backlog * batch_records })
    }
}

/// Keeps connection `index` open to the leader of its partition, and serves it.
async fn follow_leader(
    state: Arc<Mutex<State>>,
    index: usize,
    head: RequestHead,
    mut leader: Leader,
    dials: Arc<Semaphore>,
) {
    loop {
        let permit = dials.acquire().await;
        let detached = leader.detach().await;
        drop(permit);
        let Ok((connection, outdated)) = detached else {
            let mut state = state.lock();
            state.tally.count_errors("no connection to the leader", 1);
            if let Err(refusal) = leader.metadata.check_login() {
                state.failure = Some(refusal);
            }
            continue;
        };
        let waker = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let pipeline = Pipeline::new(connection.into_frames(), head.clone(), waker);
        state.lock().connections[index] = Some(Open { pipeline, is_closing: false, is_broken: false });
        let reason = tokio::select! {
            biased;
            () = poll_fn(|_| state.lock().poll_connection(index)) => None,
            reason = outdated => Some(reason),
        };
        if let Some(reason) = reason {
            let limit = match reason {
                Outdated::LeaderMoved => FORMER_LEADER_TIMEOUT,
                Outdated::LoginExpires => NEW_LOGIN_TIMEOUT,
            };
            state.lock().connections[index].iter_mut().for_each(|open| open.is_closing = true);
            let _ = timeout(limit, poll_fn(|_| state.lock().poll_connection(index))).await;
        }
        state.lock().close(index);
        if reason.is_none() {
            leader.refresh_metadata().await;
        }
    }
}

impl State {
    /// Reads the responses that have arrived, and sends the batches that are due. Ready once the connection has ended.
    fn poll_connection(&mut self, index: usize) -> Poll<()> {
        while let Some(open) = self.connections[index].as_mut().filter(|open| !open.is_broken) {
            match open.pipeline.poll_response() {
                Poll::Pending => break,
                Poll::Ready(Err(_)) => open.is_broken = true,
                Poll::Ready(Ok((due, 0))) => {
                    let now = clock::now();
                    self.tally.count(now, one_batch(self.shape));
                    self.tally.time(due, now);
                }
                Poll::Ready(Ok((_, code))) => {
                    // A new connection follows a pause, so a broker that refuses everything is not flooded.
                    open.is_closing = true;
                    self.count_refusal(code);
                }
            }
        }
        self.send(index, clock::now());
        match &self.connections[index] {
            Some(open) if !open.is_broken && (!open.is_closing || open.pipeline.in_flight() > 0) => Poll::Pending,
            _ => Poll::Ready(()),
        }
    }

    /// Sends batches on one connection, as long as they are due and the connection takes them.
    fn send(&mut self, index: usize, now: Instant) {
        let (Some(open), Some(schedule)) = (&mut self.connections[index], &mut self.schedule) else { return };
        while !open.is_broken {
            match open.pipeline.poll_write() {
                Poll::Pending => return,
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(_)) => {
                    open.is_broken = true;
                    return open.pipeline.wake();
                }
            }
            if self.shape.acks == Acks::None && open.pipeline.forget_oldest() {
                self.tally.count(clock::now(), one_batch(self.shape));
            }
            if open.is_closing || open.pipeline.in_flight() >= self.shape.in_flight as usize {
                return;
            }
            let Some(due) = schedule.take(index, now) else { return };
            open.pipeline.begin(self.batches.batch(due), due);
        }
    }

    /// Sends the due batches from number `announced` on, where their connections have room. Returns the next moment.
    fn send_newly_due(&mut self, announced: &mut u64) -> Option<Instant> {
        let (now, count) = (clock::now(), self.connections.len());
        let due = self.schedule.as_ref()?.count_due(now);
        for number in (*announced..due).take(count) {
            self.send((number % count as u64) as usize, now);
        }
        *announced = due;
        self.schedule.as_ref()?.due_at(due)
    }

    fn count_refusal(&mut self, code: i16) {
        let name = errors::code_name(code);
        self.tally.count_errors(&name, 1);
        if errors::reaction(code) == Reaction::Final {
            let advice = match ErrorCode::try_from_code(code) {
                Some(ErrorCode::MessageTooLarge) => {
                    "; lower --batch-records or --record-size, or raise max.message.bytes"
                }
                Some(ErrorCode::InvalidRecord) => "; a compacted topic does not take these records, which have no keys",
                _ => "",
            };
            self.failure = Some(anyhow!("the broker refuses the records: {name}{advice}"));
        }
    }

    fn close(&mut self, index: usize) {
        let Some(open) = self.connections[index].take() else { return };
        // With acks=0 a broker can report an error only by closing the connection.
        let at_least = usize::from(self.shape.acks == Acks::None && open.is_broken);
        self.tally.count_errors("connection lost", open.pipeline.in_flight().max(at_least));
    }

    fn in_flight(&self) -> usize {
        self.connections.iter().flatten().map(|open| open.pipeline.in_flight()).sum()
    }
}

fn one_batch(shape: Shape) -> Counts {
    Counts { requests: 1, records: shape.batch_records.into(), bytes: shape.batch_bytes() }
}
