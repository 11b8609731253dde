//! Takes requests off a socket, each once the node has memory for it.
//!
//! ```text
//! the head of a frame ─→ a lease, in turn ─→ the rest of the frame ─→ the lease for its decoded size
//! ```
//!
//! A request that waits stays in the socket, so TCP slows its client. A whole frame is leased at once, because
//! connections with half a frame each would wait for each other.

use crate::memory::{COVERED_BYTES, LITTLE_BYTES_MAX, Pools, has_slack, is_short};
use crate::outcome::CloseReason;
use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_budget::{Lease, Piece, Pool, node};
use highwater_wire::apis::*;
use highwater_wire::codec::{self, Header};
use highwater_wire::frame::{FrameError, FrameHead, FrameReader};
use highwater_wire::guard::{self, Weight};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncRead;
use tokio::time::{Instant, sleep_until};

/// The memory of one array element of a request: decoded, in its handler, and in the response.
const ELEMENT_BYTES: usize = 256;
/// The same for a partition of a fetch, which also has an entry in a session.
const FETCH_ELEMENT_BYTES: usize = 640;
/// About the fewest bytes that clients send for one element.
const SENT_ELEMENT_BYTES: usize = 24;
/// A request up to this size consists mostly of names.
const NAMES_BYTES: usize = 350;
/// How often a request that is not complete looks whether it must give way.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// While others wait for its memory, a frame must arrive at a pace that completes it in this time.
const ARRIVAL_TIME_MAX: Duration = Duration::from_secs(10);
/// A frame may fall this far behind that pace, or pause for this long.
const ARRIVAL_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Another broker may always send a request of this size.
const BROKER_BYTES_FREE: usize = 1 << 20;

pub(super) struct Request {
    pub header: Header,
    pub body: Bytes,
    pub lease: Option<Lease>,
}

pub(super) struct Intake<R> {
    pub frames: FrameReader<R>,
    pools: Pools,
    /// The state of the frame at the front, if it could not be taken at once.
    awaited: Option<Box<AwaitedFrame>>,
}

struct AwaitedFrame {
    head: FrameHead,
    checked_at: Instant,
    stage: Stage,
}

enum Stage {
    Queued(BoxFuture<'static, Lease>),
    Arriving { lease: Lease, since: Instant, last_progress: (usize, Instant) },
}

impl<R: AsyncRead + Unpin> Intake<R> {
    pub(super) fn new(frames: FrameReader<R>, pools: Pools) -> Intake<R> {
        Intake { frames, pools, awaited: None }
    }

    /// Takes the frame at the front if that needs no wait. Otherwise the caller must poll [`Intake::finish`].
    pub(super) fn begin(&mut self, head: FrameHead) -> Result<Option<Request>, CloseReason> {
        let (pool, guess) = (self.pool(head.api_key), guessed_bytes(head));
        let passes = match head.api_key {
            _ if self.pools.is_of_brokers => true,
            // A connection has only one produce before its appends.
            PRODUCE => head.is_whole || head.length <= LITTLE_BYTES_MAX && has_slack(pool),
            // Many fetches are parked at a time, so they must not take the slack of other requests.
            FETCH | SHARE_FETCH => guess <= COVERED_BYTES,
            key => head.is_whole && (has_slack(pool) || guess <= COVERED_BYTES && keeps_client_alive(key)),
        };
        if passes && head.is_whole {
            let frame = self.frames.next_arrived()?.expect("the head says that the frame is whole");
            return self.weigh(frame, head, None).map(Some);
        }
        let lease = match passes {
            true if head.length > BROKER_BYTES_FREE && !has_slack(pool) => return Err(pool.refuse().into()),
            true => Some(pool.charge(head.length)),
            false => pool.try_lease(guess),
        };
        let (pool, now) = (pool.clone(), Instant::now());
        let stage = match lease {
            Some(lease) => match self.frames.next_arrived()? {
                Some(frame) => return self.weigh(frame, head, Some(lease)).map(Some),
                None => self.arriving(lease),
            },
            None => Stage::Queued(Box::pin(async move { pool.lease(guess).await })),
        };
        self.awaited = Some(Box::new(AwaitedFrame { head, checked_at: now, stage }));
        Ok(None)
    }

    /// Waits for the memory of the begun frame, and for its bytes. Cancel-safe.
    pub(super) async fn finish(&mut self) -> Result<Request, CloseReason> {
        loop {
            let awaited = self.awaited.as_mut().expect("a frame has begun");
            let (head, check) = (awaited.head, sleep_until(awaited.checked_at + CHECK_INTERVAL));
            match &mut awaited.stage {
                Stage::Queued(turn) => tokio::select! {
                    biased;
                    lease = turn => {
                        let stage = self.arriving(lease);
                        self.awaited = Some(Box::new(AwaitedFrame { head, checked_at: Instant::now(), stage }));
                    }
                    () = check => self.check()?,
                },
                Stage::Arriving { lease, .. } => tokio::select! {
                    biased;
                    frame = self.frames.next() => {
                        let (frame, lease) = (frame?.ok_or(FrameError::Truncated(0))?, lease.split(usize::MAX));
                        self.awaited = None;
                        return self.weigh(frame, head, Some(lease));
                    }
                    () = check => self.check()?,
                },
            }
        }
    }

    pub(super) fn has_begun(&self) -> bool {
        self.awaited.is_some()
    }

    pub(super) fn is_queued(&self) -> bool {
        self.awaited.as_ref().is_some_and(|awaited| matches!(awaited.stage, Stage::Queued(_)))
    }

    /// Leaves the queue, which would otherwise wait for this connection.
    pub(super) fn abandon(&mut self) {
        self.awaited = None;
    }

    pub(super) fn leased_bytes(&self) -> usize {
        match self.awaited.as_deref() {
            Some(AwaitedFrame { stage: Stage::Arriving { lease, .. }, .. }) => lease.bytes(),
            _ => 0,
        }
    }

    fn arriving(&mut self, lease: Lease) -> Stage {
        self.frames.restart_deadlines();
        let since = Instant::now();
        Stage::Arriving { lease, since, last_progress: (self.frames.arrived_bytes(), since) }
    }

    /// Fails if the begun frame must give way to others.
    fn check(&mut self) -> Result<(), CloseReason> {
        let Some(awaited) = &mut self.awaited else { return Ok(()) };
        let (now, arrived) = (Instant::now(), self.frames.arrived_bytes());
        awaited.checked_at = now;
        match &mut awaited.stage {
            _ if self.pools.is_of_brokers => Ok(()),
            // The kernel's buffer of the socket counts against the node's limit too.
            Stage::Queued(_) if !awaited.head.is_whole && node::must_shed_client() => {
                Err(self.pools.requests.refuse().into())
            }
            Stage::Queued(_) => Ok(()),
            Stage::Arriving { lease, since, last_progress } => {
                if arrived > last_progress.0 {
                    *last_progress = (arrived, now);
                }
                let on_pace = *since + ARRIVAL_TIME_MAX.mul_f64(arrived as f64 / awaited.head.length as f64);
                let is_late = now >= on_pace.min(last_progress.1) + ARRIVAL_PAUSE_MAX;
                if is_late && is_short(lease.pool()) {
                    return Err(CloseReason::SlowInShortage(lease.pool().refuse()));
                }
                Ok(())
            }
        }
    }

    /// Replaces the guessed lease of a whole frame with one for the memory that its request will take.
    fn weigh(&self, mut body: Bytes, head: FrameHead, guessed: Option<Lease>) -> Result<Request, CloseReason> {
        if self.pools.is_of_brokers {
            return Ok(Request { header: codec::decode_header(&mut body)?, body, lease: guessed });
        }
        if head.is_whole && head.api_key != PRODUCE {
            // A parked request would keep the whole buffer that it arrived in.
            body = Bytes::copy_from_slice(&body);
        }
        let (header, pool) = (codec::decode_header(&mut body)?, self.pool(head.api_key));
        // The decoder reports a malformed request.
        let Weight { elements, growth_bytes } =
            guard::weigh_request(header.api_key, header.version, &body).unwrap_or_default();
        let decoded_bytes = elements * element_bytes(head.api_key) + growth_bytes;
        let copied_bytes = if growth_bytes > 0 { body.len() } else { 0 };
        let bytes = head.length + copied_bytes + decoded_bytes;
        if bytes <= COVERED_BYTES {
            return Ok(Request { header, body, lease: None });
        }
        if decoded_bytes > Piece::Message.bytes_max() {
            pool.refuse();
            return Err(CloseReason::TooManyElements(elements));
        }
        let mut lease = guessed.unwrap_or_else(|| pool.charge(0));
        if bytes > 4 * guessed_bytes(head) && head.length > NAMES_BYTES && !has_slack(pool) {
            return Err(pool.refuse().into());
        }
        lease.resize(bytes);
        Ok(Request { header, body, lease: Some(lease) })
    }

    fn pool(&self, api_key: i16) -> &Arc<Pool> {
        if api_key == PRODUCE { &self.pools.requests } else { &self.pools.handlers }
    }
}

/// Returns the memory that a request will probably take.
fn guessed_bytes(head: FrameHead) -> usize {
    match head.api_key {
        // These are large because of a few blobs.
        PRODUCE | JOIN_GROUP | SYNC_GROUP | PUSH_TELEMETRY => head.length,
        // These list partitions as plain numbers.
        OFFSET_FETCH | DESCRIBE_PRODUCERS | DESCRIBE_LOG_DIRS | ADD_PARTITIONS_TO_TXN | CONSUMER_GROUP_HEARTBEAT
            if head.length > NAMES_BYTES =>
        {
            head.length + (head.length / 4).min(guard::REQUEST_ELEMENTS_MAX) * ELEMENT_BYTES
        }
        key => head.length + (head.length / SENT_ELEMENT_BYTES).min(guard::REQUEST_ELEMENTS_MAX) * element_bytes(key),
    }
}

fn element_bytes(api_key: i16) -> usize {
    if api_key == FETCH { FETCH_ELEMENT_BYTES } else { ELEMENT_BYTES }
}

/// Tells whether a delay of this request would cost its client a session or a transaction.
fn keeps_client_alive(api_key: i16) -> bool {
    let heartbeats = [HEARTBEAT, CONSUMER_GROUP_HEARTBEAT, SHARE_GROUP_HEARTBEAT, STREAMS_GROUP_HEARTBEAT];
    heartbeats.contains(&api_key)
        || matches!(api_key, API_VERSIONS | JOIN_GROUP | SYNC_GROUP | LEAVE_GROUP | OFFSET_COMMIT | END_TXN)
        || matches!(api_key, SHARE_ACKNOWLEDGE | SASL_HANDSHAKE | SASL_AUTHENTICATE)
}
