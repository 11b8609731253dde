use super::*;
use crate::reply::postponed::DroppedRun;
use crate::reply::{Reply, samples};
use bytes::{BufMut, BytesMut};
use highwater_telemetry::traffic::clients::ConnectionTraffic;
use std::collections::HashMap;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf};
use tokio::sync::{mpsc, oneshot};

const LIMITS: FrameLimits = FrameLimits { size_max: 1 << 20, frame_deadline: Duration::from_secs(5), idle: None };
const METADATA: i16 = apis::METADATA;
const PRODUCE: i16 = apis::PRODUCE;

fn request(key: i16, correlation_id: i32) -> Vec<u8> {
    let mut frame = BytesMut::new();
    frame.put_i32(10);
    frame.put_i16(key);
    frame.put_i16(3);
    frame.put_i32(correlation_id);
    frame.put_i16(-1);
    frame.to_vec()
}

fn answer(correlation_id: i32) -> Outcome {
    Outcome::Reply(Reply::of(Bytes::copy_from_slice(&correlation_id.to_be_bytes())))
}

/// Serves a connection. Its dropped records come back from `samples::log(20, 50_000)`.
fn spawn<W: AsyncWrite + Unpin + Send + 'static>(
    (frames, writer): (FrameReader<ReadHalf<DuplexStream>>, W),
    start: Starter,
    (throttle, pools): (Arc<ThrottleState>, Pools),
    unread_max: Duration,
    stop: watch::Receiver<bool>,
) -> tokio::task::JoinHandle<Result<(), CloseReason>> {
    let peer = std::net::SocketAddr::from(([127, 0, 0, 1], 1));
    let timers = RequestTimers::new(ConnectionTraffic::new(peer.ip(), true), Arc::default(), peer, false);
    let responses = pools.responses.clone();
    let reload = move |run: DroppedRun| {
        let responses = responses.clone();
        async move { Some((samples::read(&samples::log(20, 50_000), run), responses.lease(run.bytes).await)) }.boxed()
    };
    let sender = Sender::new(writer, pools.clone(), Box::new(reload), unread_max);
    let (note_memory, holds_records) = (Box::new(|_| ()), Box::new(|| false));
    let shared = Shared { throttle, pools, timers, activity: Arc::default(), note_memory, holds_records };
    tokio::spawn(async move { Connection::new(frames, sender, start, shared).serve(stop).await })
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(20), future).await.expect("the wait ends")
}

async fn until(condition: impl Fn() -> bool) {
    soon(async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

/// A served connection whose requests wait until the test lets them go on.
struct Harness {
    near: DuplexStream,
    started: mpsc::UnboundedReceiver<(i32, oneshot::Sender<Outcome>)>,
    waiting: HashMap<i32, oneshot::Sender<Outcome>>,
    stop: watch::Sender<bool>,
    task: tokio::task::JoinHandle<Result<(), CloseReason>>,
    pools: Pools,
}

impl Harness {
    fn new() -> Harness {
        Harness::with(WRITE_DEADLINE, |_| None)
    }

    /// `not_yet` returns the future that a request waits for before it begins, if there is one.
    fn with(unread_max: Duration, not_yet: impl Fn(i32) -> Option<BoxFuture<'static, ()>> + Send + 'static) -> Harness {
        let (near, far) = tokio::io::duplex(1 << 16);
        let (reader, writer) = tokio::io::split(far);
        let (tell, started) = mpsc::unbounded_channel();
        let (stop, stopped) = watch::channel(false);
        let pools = Pools::with_limit(1 << 20);
        let start: Starter = Box::new(move |header, _| {
            let (id, tell) = (header.correlation_id, tell.clone());
            let begin = move || {
                let (go_on, wait) = oneshot::channel();
                tell.send((id, go_on)).ok();
                Started::Later(Box::pin(async move { wait.await.unwrap_or_else(|_| answer(id)) }))
            };
            Ok(match not_yet(id) {
                Some(wait) => Started::Appending(wait.map(move |()| begin()).boxed()),
                None => begin(),
            })
        });
        let socket = (FrameReader::new(reader, LIMITS), writer);
        let task = spawn(socket, start, (Arc::default(), pools.clone()), unread_max, stopped);
        Harness { near, started, waiting: HashMap::new(), stop, task, pools }
    }

    async fn send(&mut self, key: i16, correlation_id: i32) {
        self.near.write_all(&request(key, correlation_id)).await.unwrap();
    }

    /// Waits until the next request has begun, and returns its id.
    async fn begun(&mut self) -> i32 {
        let next = tokio::time::timeout(Duration::from_secs(5), self.started.recv());
        let (id, go_on) = next.await.expect("a request begins").expect("the connection lives");
        self.waiting.insert(id, go_on);
        id
    }

    fn finish(&mut self, id: i32, outcome: Outcome) {
        self.waiting.remove(&id).expect("it has begun").send(outcome).ok();
    }

    async fn reply(&mut self) -> i32 {
        tokio::time::timeout(Duration::from_secs(5), self.near.read_i32()).await.expect("a reply").unwrap()
    }
}

#[tokio::test]
async fn produces_overlap_and_replies_keep_the_order() {
    let mut harness = Harness::new();
    for id in 1..=3 {
        harness.send(PRODUCE, id).await;
    }
    for id in 1..=3 {
        assert_eq!(harness.begun().await, id);
    }
    for id in [3, 2, 1] {
        harness.finish(id, answer(id));
    }
    for id in 1..=3 {
        assert_eq!(harness.reply().await, id);
    }
    assert_eq!(harness.pools.requests.available(), 1 << 20, "nothing is counted when nothing is there");
}

/// A produce begins later like this while its records are decompressed on another thread.
#[tokio::test]
async fn a_produce_that_begins_later_does_not_wait_for_the_answers_before_it() {
    let mut harness = Harness::with(WRITE_DEADLINE, |id| (id == 2).then(|| tokio::task::yield_now().boxed()));
    for id in 1..=3 {
        harness.send(PRODUCE, id).await;
    }
    for id in 1..=3 {
        assert_eq!(harness.begun().await, id);
    }
    for id in [3, 2, 1] {
        harness.finish(id, answer(id));
    }
    for id in 1..=3 {
        assert_eq!(harness.reply().await, id);
    }
}

#[tokio::test]
async fn other_requests_wait_for_each_other_but_not_for_produces() {
    let mut harness = Harness::new();
    harness.send(PRODUCE, 1).await;
    harness.send(METADATA, 2).await;
    harness.send(PRODUCE, 3).await;
    harness.send(METADATA, 4).await;
    harness.send(PRODUCE, 5).await;
    for id in 1..=3 {
        assert_eq!(harness.begun().await, id);
    }
    harness.finish(1, answer(1));
    assert_eq!(harness.reply().await, 1);
    assert!(harness.started.try_recv().is_err(), "request 4 waits for request 2, and request 5 waits behind it");
    harness.finish(2, answer(2));
    assert_eq!(harness.reply().await, 2);
    assert_eq!(harness.begun().await, 4);
    assert_eq!(harness.begun().await, 5);
    for id in 3..=5 {
        harness.finish(id, answer(id));
        assert_eq!(harness.reply().await, id);
    }
}

#[tokio::test]
async fn no_more_than_the_bound_are_in_flight() {
    let mut harness = Harness::new();
    let all = i32::try_from(IN_FLIGHT_MAX).unwrap() + 5;
    for id in 0..all {
        harness.send(PRODUCE, id).await;
    }
    for id in 0..all - 5 {
        assert_eq!(harness.begun().await, id);
    }
    assert!(harness.started.try_recv().is_err());
    harness.finish(0, answer(0));
    assert_eq!(harness.reply().await, 0);
    assert_eq!(harness.begun().await, all - 5);
}

#[tokio::test]
async fn a_closing_produce_ends_the_connection_without_the_replies_behind_it() {
    let mut harness = Harness::new();
    for id in 1..=3 {
        harness.send(PRODUCE, id).await;
        harness.begun().await;
    }
    harness.finish(3, answer(3));
    harness.finish(2, Outcome::Close(CloseReason::Unacknowledged("moved".to_string())));
    harness.finish(1, answer(1));
    assert_eq!(harness.reply().await, 1);
    assert!(harness.near.read_i32().await.is_err(), "nothing follows");
    let closed = harness.task.await.unwrap().unwrap_err();
    assert!(matches!(closed, CloseReason::Unacknowledged(_)) && closed.is_ordinary());
}

#[tokio::test]
async fn a_malformed_frame_closes_after_the_replies_before_it() {
    let mut harness = Harness::new();
    harness.send(PRODUCE, 1).await;
    harness.near.write_all(&[0, 0, 0, 1, 7]).await.unwrap();
    harness.begun().await;
    harness.finish(1, answer(1));
    assert_eq!(harness.reply().await, 1);
    let closed = harness.task.await.unwrap().unwrap_err();
    assert!(matches!(closed, CloseReason::Codec(_)) && !closed.is_ordinary(), "{closed}");
}

#[tokio::test]
async fn a_stop_lets_what_has_begun_finish() {
    let mut harness = Harness::new();
    harness.send(PRODUCE, 1).await;
    harness.begun().await;
    harness.stop.send(true).unwrap();
    harness.finish(1, answer(1));
    assert_eq!(harness.reply().await, 1);
    harness.task.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_peer_that_reads_nothing_is_cut_off() {
    let mut harness = Harness::with(Duration::from_millis(300), |_| None);
    for id in 1..=2 {
        harness.send(PRODUCE, id).await;
        harness.begun().await;
        let large = Reply::of(Bytes::from(vec![0; 100_000]));
        harness.finish(id, Outcome::Reply(large));
    }
    let closed = harness.task.await.unwrap().unwrap_err();
    assert!(matches!(closed, CloseReason::NotReading(_)), "{closed}");
}

fn large_produce(correlation_id: i32) -> Vec<u8> {
    let mut frame = request(PRODUCE, correlation_id);
    frame.resize(60_004, 0);
    frame[..4].copy_from_slice(&60_000u32.to_be_bytes());
    frame
}

#[tokio::test]
async fn a_large_request_waits_for_memory_and_small_ones_pass() {
    let mut harness = Harness::new();
    let others = harness.pools.requests.charge(1 << 20);
    harness.send(PRODUCE, 1).await;
    harness.near.write_all(&large_produce(2)).await.unwrap();
    assert_eq!(harness.begun().await, 1);
    until(|| harness.pools.requests.waiting() == 1).await;
    harness.finish(1, answer(1));
    assert_eq!(harness.reply().await, 1);
    assert!(harness.started.try_recv().is_err());
    drop(others);
    assert_eq!(harness.begun().await, 2);
    assert!(harness.pools.requests.used() < COVERED_BYTES, "an appended produce holds no records");
}

#[tokio::test]
async fn half_a_request_gives_its_memory_to_others_that_wait() {
    let mut harness = Harness::new();
    let _others = harness.pools.requests.charge(900_000);
    harness.near.write_all(&large_produce(1)[..50_000]).await.unwrap();
    until(|| harness.pools.requests.used() == 960_000).await;
    drop(soon(harness.pools.requests.lease(100_000)).await);
    assert!(matches!(harness.task.await.unwrap(), Err(CloseReason::SlowInShortage(_))));
}

#[tokio::test]
async fn unread_records_give_their_memory_to_others_and_still_arrive_whole() {
    let mut harness = Harness::new();
    harness.send(apis::FETCH, 1).await;
    harness.begun().await;
    let reply = samples::reply_with(&samples::log(20, 50_000), &harness.pools);
    let expected = Vec::from_iter(reply.segments.clone()).concat();
    harness.finish(1, Outcome::Reply(reply));
    drop(soon(harness.pools.responses.lease(1 << 20)).await);
    let mut read = vec![0; expected.len()];
    soon(harness.near.read_exact(&mut read)).await.unwrap();
    assert!(read == expected);
}

#[tokio::test]
async fn an_unread_listing_ends_its_connection_while_others_wait_for_memory() {
    let mut harness = Harness::new();
    harness.send(METADATA, 1).await;
    harness.begun().await;
    harness.finish(1, Outcome::Reply(Reply::of(vec![0; 900_000].into())));
    until(|| harness.pools.handlers.used() == 900_000).await;
    drop(soon(harness.pools.handlers.lease(500_000)).await);
    assert!(matches!(harness.task.await.unwrap(), Err(CloseReason::SlowInShortage(_))));
}

/// Serves a connection that answers at once, through a writer that buffers as TLS does. Each request mutes it.
fn serve_buffered(mute: Duration, limits: FrameLimits) -> (DuplexStream, watch::Sender<bool>) {
    let (near, far) = tokio::io::duplex(64);
    let (reader, writer) = tokio::io::split(far);
    let ((stop, stopped), throttle) = (watch::channel(false), Arc::new(ThrottleState::default()));
    let shared = throttle.clone();
    let start: Starter = Box::new(move |_, _| {
        shared.mute.raise_to(mute);
        Ok(Started::Ready(Outcome::Reply(Reply::of(vec![0; 1_000].into()))))
    });
    let socket = (FrameReader::new(reader, limits), tokio::io::BufWriter::new(writer));
    spawn(socket, start, (throttle, Pools::with_limit(1 << 20)), WRITE_DEADLINE, stopped);
    (near, stop)
}

#[tokio::test]
async fn a_muted_connection_flushes_its_reply_and_does_not_delay_a_stop() {
    let (mut near, stop) = serve_buffered(Duration::from_secs(300), LIMITS);
    near.write_all(&[request(PRODUCE, 1), request(PRODUCE, 2)].concat()).await.unwrap();
    let reading = async {
        near.read_u8().await.unwrap();
        stop.send(true).unwrap();
        near.read_to_end(&mut Vec::new()).await.unwrap()
    };
    assert_eq!(tokio::time::timeout(Duration::from_secs(30), reading).await, Ok(999), "exactly one whole reply");
}

#[tokio::test]
async fn muted_time_does_not_count_as_idle() {
    let (pause, begun) = (Duration::from_millis(200), Instant::now());
    let (mut near, _stop) = serve_buffered(pause, FrameLimits { idle: Some(pause), ..LIMITS });
    near.write_all(&request(METADATA, 1)).await.unwrap();
    assert_eq!(near.read_to_end(&mut Vec::new()).await.unwrap(), 1_000);
    assert!(begun.elapsed() >= 2 * pause);
}

#[tokio::test]
async fn large_produces_go_one_by_one_while_the_followers_have_much_to_copy() {
    let mut harness = Harness::new();
    let _of_others = harness.pools.unreplicated.charge(1 << 20);
    for id in 1..=2 {
        let mut frame = [request(PRODUCE, id), vec![0; 40_000]].concat();
        frame[..4].copy_from_slice(&40_010i32.to_be_bytes());
        harness.near.write_all(&frame).await.unwrap();
    }
    assert_eq!(harness.begun().await, 1);
    tokio::task::yield_now().await;
    // The connection takes all frames that have arrived before it lets this task run.
    assert!(harness.started.try_recv().is_err());
    harness.finish(1, answer(1));
    assert_eq!(harness.begun().await, 2);
}
