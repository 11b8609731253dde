//! Latencies and errors of requests in Kafka's protocol, by API.

use super::shards::{self, Padded, SHARDS};
use crate::histogram::{Buckets, Histogram};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// API keys are below this number. Requests with other keys are not served, and not counted.
const KEYS: usize = 96;
/// Error codes from −1 on have a counter each. The first, UNKNOWN_SERVER_ERROR, also counts codes beyond the last.
const CODES: usize = 160;

/// An API, and whether the request came from another broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Api {
    pub key: i16,
    pub is_from_broker: bool,
}

impl Api {
    pub const PRODUCE: Api = Api { key: 0, is_from_broker: false };
    pub const FETCH: Api = Api { key: 1, is_from_broker: false };
    const REPLICA_FETCH: Api = Api { key: 1, is_from_broker: true };
    /// The APIs that carry records. Each has histograms of its stages, and all other APIs share one set.
    pub const STAGED: [Api; 3] = [Api::PRODUCE, Api::FETCH, Api::REPLICA_FETCH];

    pub fn all() -> impl Iterator<Item = Api> {
        [false, true]
            .into_iter()
            .flat_map(|is_from_broker| (0..).take(KEYS).map(move |key| Api { key, is_from_broker }))
    }

    fn index(self) -> usize {
        usize::try_from(self.key).map_or(KEYS - 1, |key| key.min(KEYS - 1)) + KEYS * usize::from(self.is_from_broker)
    }

    fn stages_index(api: Option<Api>) -> usize {
        Api::STAGED.iter().position(|staged| Some(*staged) == api).unwrap_or(Api::STAGED.len())
    }
}

/// A part of a request's time on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The request has arrived, and cannot begin yet.
    Queue,
    /// A produce is checked and written to the page cache.
    Append,
    /// A produce waits for the leader's disk.
    Sync,
    /// A produce is on the leader's disk, and waits for the followers.
    Replicas,
    /// The work of any request other than a produce.
    Handle,
    /// A wait that the client asked for or caused: for new records, for other members, or behind such a request.
    Wait,
    /// The response is ready, and the socket has not taken all of it.
    Send,
}

impl Stage {
    pub const ALL: [Stage; 7] =
        [Stage::Queue, Stage::Append, Stage::Sync, Stage::Replicas, Stage::Handle, Stage::Wait, Stage::Send];

    pub fn name(self) -> &'static str {
        match self {
            Stage::Queue => "queue",
            Stage::Append => "append",
            Stage::Sync => "sync",
            Stage::Replicas => "replicas",
            Stage::Handle => "handle",
            Stage::Wait => "wait",
            Stage::Send => "send",
        }
    }
}

/// The time of one request in each stage that it went through.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StageTimes([Option<Duration>; Stage::ALL.len()]);

impl StageTimes {
    pub fn add(&mut self, stage: Stage, time: Duration) {
        *self.0[stage as usize].get_or_insert_default() += time;
    }

    pub fn iter(&self) -> impl Iterator<Item = (Stage, Duration)> {
        Stage::ALL.into_iter().zip(self.0).filter_map(|(stage, time)| Some((stage, time?)))
    }

    /// Returns the stages that count as latency: all but [`Stage::Wait`].
    pub fn involuntary(&self) -> impl Iterator<Item = (Stage, Duration)> {
        self.iter().filter(|(stage, _)| *stage != Stage::Wait)
    }
}

struct Shard {
    latencies: [Histogram; 2 * KEYS],
    stages: [[Histogram; Stage::ALL.len()]; Api::STAGED.len() + 1],
}

/// About 1 MiB of zeros. Only the pages that are written take memory.
static TIMES: [Padded<Shard>; SHARDS] = [const {
    Padded(Shard {
        latencies: [const { Histogram::new() }; 2 * KEYS],
        stages: [const { [const { Histogram::new() }; Stage::ALL.len()] }; Api::STAGED.len() + 1],
    })
}; SHARDS];
highwater_platform::per_process! {
    static ERRORS: [[AtomicU64; CODES]; 2 * KEYS] = [const { [const { AtomicU64::new(0) }; CODES] }; 2 * KEYS];
}
static SLOW: [AtomicU64; Stage::ALL.len()] = [const { AtomicU64::new(0) }; _];
static FAILED_FOR_CLIENTS: AtomicU64 = AtomicU64::new(0);

/// Counts a request that has ended, and returns its latency.
pub fn record(api: Api, times: &StageTimes) -> Duration {
    let shard = shards::own(&TIMES);
    let stages = &shard.stages[Api::stages_index(Some(api))];
    times.iter().for_each(|(stage, time)| stages[stage as usize].record(time));
    let latency = times.involuntary().map(|(_, time)| time).sum();
    shard.latencies[api.index()].record(latency);
    latency
}

/// Counts a request that took too long, by its longest stage.
pub fn add_slow(stage: Stage) {
    SLOW[stage as usize].fetch_add(1, Relaxed);
}

pub fn slow(stage: Stage) -> u64 {
    SLOW[stage as usize].load(Relaxed)
}

/// Counts the error codes of one response. A code counts once, however many partitions have it.
#[derive(Debug)]
pub struct ResponseErrors {
    api: Api,
    seen: [u64; CODES.div_ceil(64)],
}

impl ResponseErrors {
    pub fn of(api: Api) -> ResponseErrors {
        ResponseErrors { api, seen: Default::default() }
    }

    /// Does nothing for 0, the code of success.
    #[inline]
    pub fn add(&mut self, code: i16) {
        if code != 0 {
            self.add_error(code);
        }
    }

    fn add_error(&mut self, code: i16) {
        if !self.api.is_from_broker && self.seen.iter().all(|bits| *bits == 0) {
            FAILED_FOR_CLIENTS.fetch_add(1, Relaxed);
        }
        let index = usize::try_from(i32::from(code) + 1).ok().filter(|index| *index < CODES).unwrap_or(0);
        let (bits, bit) = (&mut self.seen[index / 64], 1 << (index % 64));
        if *bits & bit == 0 {
            *bits |= bit;
            ERRORS[self.api.index()][index].fetch_add(1, Relaxed);
        }
    }
}

/// Returns the latencies of Produce, from a request's arrival until its response is written.
pub fn produce_latency() -> Buckets {
    latency(Api::PRODUCE)
}

pub fn latency(api: Api) -> Buckets {
    TIMES.iter().map(|shard| shard.0.latencies[api.index()].read()).sum()
}

/// Returns the times of one stage. `None` stands for all APIs that are not in [`Api::STAGED`].
pub fn stage_times(api: Option<Api>, stage: Stage) -> Buckets {
    TIMES.iter().map(|shard| shard.0.stages[Api::stages_index(api)][stage as usize].read()).sum()
}

/// Returns each error code that has occurred, with the number of its responses.
pub fn errors(api: Api) -> impl Iterator<Item = (i16, u64)> {
    (-1..).zip(&ERRORS[api.index()]).map(|(code, count)| (code, count.load(Relaxed))).filter(|(_, count)| *count > 0)
}

/// Returns the number of clients' requests, and of the responses with an error.
pub(super) fn of_clients() -> (u64, u64) {
    let requests = Api::all().filter(|api| !api.is_from_broker).map(|api| latency(api).count()).sum();
    (requests, FAILED_FOR_CLIENTS.load(Relaxed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voluntary_wait_is_no_latency() {
        let (api, mut times) = (Api { key: 93, is_from_broker: true }, StageTimes::default());
        times.add(Stage::Wait, Duration::from_secs(9));
        times.add(Stage::Handle, Duration::from_millis(2));
        times.add(Stage::Handle, Duration::from_millis(1));
        assert_eq!(record(api, &times), Duration::from_millis(3));
        assert_eq!((latency(api).count(), latency(api).sum_us), (1, 3_000));
    }

    #[test]
    fn a_code_counts_once_for_each_response() {
        let api = Api { key: 94, is_from_broker: true };
        for codes in [&[0, 6, 6, 3][..], &[6], &[0], &[-1, i16::MAX, i16::MIN]] {
            let mut response = ResponseErrors::of(api);
            codes.iter().for_each(|code| response.add(*code));
        }
        assert_eq!(errors(api).collect::<Vec<_>>(), [(-1, 1), (3, 1), (6, 2)]);
    }
}
