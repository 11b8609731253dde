//! Writes the responses of a connection, and keeps a client that does not read from holding memory that others need.

use crate::memory::{Pools, TURN, is_short};
use crate::outcome::CloseReason;
use crate::reply::postponed::DroppedRun;
use crate::reply::{Outbox, Reply};
use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_budget::{Lease, node};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::AsyncWrite;
use tokio::time::{Instant, sleep_until};

/// The most slices in one vectored write.
const SLICES_MAX: usize = 64;
/// How long a client may read nothing, while others wait for memory that its responses cannot give back.
const UNREAD_IN_SHORTAGE_MAX: Duration = Duration::from_secs(2);
/// A batch gets one turn for so many of its bytes.
const BYTES_PER_TURN: usize = 256 << 10;
/// How often a connection that holds no memory looks at its deadline.
const CALM_CHECK_INTERVAL: Duration = Duration::from_secs(1);

type Reloading = BoxFuture<'static, Option<(Bytes, Lease)>>;
/// Reads dropped records again. The result is `None` if they are gone.
pub(super) type Reloader = Box<dyn Fn(DroppedRun) -> Reloading + Send>;

pub(super) struct Sender<W> {
    writer: W,
    outbox: Outbox,
    pools: Pools,
    /// Whether the writer may hold bytes that the socket has not taken. TLS buffers them.
    is_unflushed: bool,
    reload: Reloader,
    reloading: Option<Reloading>,
    /// How long a peer may go without reading any of its replies.
    unread_max: Duration,
    progressed_at: Instant,
    check_at: Instant,
    turn_began_at: Instant,
}

impl<W: AsyncWrite + Unpin> Sender<W> {
    pub(super) fn new(writer: W, pools: Pools, reload: Reloader, unread_max: Duration) -> Sender<W> {
        let (outbox, now) = (Outbox::default(), Instant::now());
        let (progressed_at, check_at) = (now, now);
        Sender {
            writer,
            outbox,
            pools,
            is_unflushed: false,
            reload,
            reloading: None,
            unread_max,
            progressed_at,
            check_at,
            turn_began_at: now,
        }
    }

    pub(super) fn push(&mut self, reply: Reply) -> Result<(), CloseReason> {
        let (now, bytes) = (Instant::now(), reply.len());
        if self.has_unsent_bytes() {
            self.check_at = self.check_at.min(now + TURN);
        } else {
            self.begin_turn(now);
        }
        if self.outbox.push(reply, &self.pools) { Ok(()) } else { Err(CloseReason::NoRoomForReply(bytes)) }
    }

    pub(super) fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    pub(super) fn has_unsent_bytes(&self) -> bool {
        !self.outbox.is_empty() || self.is_unflushed
    }

    /// Waits until some bytes are written, or until it is time to look at the client. Returns the time. Cancel-safe.
    pub(super) async fn step(&mut self) -> Result<Instant, CloseReason> {
        let check_at = self.check_at;
        tokio::select! {
            biased;
            written = std::future::poll_fn(|cx| self.poll_write(cx)) => {
                written?;
                self.progressed_at = Instant::now();
                Ok(self.progressed_at)
            }
            () = async { sleep_until(check_at).await } => self.check(Instant::now()),
        }
    }

    fn begin_turn(&mut self, now: Instant) {
        (self.turn_began_at, self.progressed_at, self.check_at) = (now, now, now + TURN);
    }

    /// A batch can only be read again as a whole, so a large one has a longer turn while its client takes it.
    fn is_turn_over(&self, now: Instant) -> bool {
        let turn = TURN * (self.outbox.largest_batch_bytes() / BYTES_PER_TURN) as u32;
        now - self.turn_began_at >= turn || now - self.progressed_at >= turn / 4
    }

    /// Writes the front of the outbox with one vectored write, or else flushes, or else reads dropped records again.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CloseReason>> {
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let (filled, mut writer) = (self.outbox.fill(&mut slices), Pin::new(&mut self.writer));
        if filled > 0 {
            let written = ready!(writer.as_mut().poll_write_vectored(cx, &slices[..filled]));
            match written.map_err(CloseReason::Write)? {
                0 => return Poll::Ready(Err(CloseReason::Write(io::ErrorKind::WriteZero.into()))),
                written => self.outbox.advance(written),
            }
            self.is_unflushed = writer.poll_flush(cx).map_err(CloseReason::Write)?.is_pending();
        } else if self.is_unflushed {
            ready!(writer.poll_flush(cx)).map_err(CloseReason::Write)?;
            self.is_unflushed = false;
        } else if let Some(run) = self.outbox.missing_records() {
            let reloaded = ready!(self.reloading.get_or_insert_with(|| (self.reload)(run)).as_mut().poll(cx));
            self.reloading = None;
            let (batches, lease) = reloaded.ok_or(CloseReason::RecordsGone)?;
            self.outbox.restore(batches, lease);
            self.begin_turn(Instant::now());
        }
        Poll::Ready(Ok(()))
    }

    /// Ends the client's turn if others wait, and fails if the connection must give way.
    fn check(&mut self, now: Instant) -> Result<Instant, CloseReason> {
        let (unread, is_client) = (now - self.progressed_at, !self.pools.is_of_brokers);
        if unread >= self.unread_max {
            return Err(CloseReason::NotReading(self.unread_max));
        }
        if is_client && is_short(&self.pools.responses) && self.is_turn_over(now) {
            self.outbox.drop_records(&self.pools);
        }
        if is_client && self.reloading.is_none() {
            let blocked = self.outbox.blocked_pool().filter(|_| unread >= UNREAD_IN_SHORTAGE_MAX);
            // The buffers of TLS and of the kernel are freed only with the connection.
            let shed = || (unread >= TURN && node::must_shed_client()).then_some(&self.pools.responses);
            if let Some(pool) = blocked.or_else(shed) {
                return Err(CloseReason::SlowInShortage(pool.refuse()));
            }
        }
        let holds_memory = self.outbox.leased_bytes() > crate::memory::COVERED_BYTES;
        self.check_at = now + if holds_memory { TURN } else { CALM_CHECK_INTERVAL };
        Ok(now)
    }
}
