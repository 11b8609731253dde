//! Sends one fetch of a session, and checks that its response withholds nothing.

use super::subscription::Subscription;
use super::visit::SessionReader;
use crate::clients::batches::{self, Record};
use crate::clients::client::{Failure, check};
use crate::clients::log_questions::{LATEST, Question};
use crate::machine::{self, disk};
use crate::report;
use futures::FutureExt;
use highwater_client::messages::{FETCH_BY_ID, fetch_topic};
use highwater_platform::simulated;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
const LONG_WAIT_MS: i32 = 400;
/// Larger responses are not checked for news.
const CHECKED_BYTES_MAX: usize = 2_048;
/// The smallest broker calls a response full from this size on when its tables are full, unless its buffers are divided.
const FULL_BYTES_MIN: usize = 64 << 10;

/// The ends that ListOffsets has told, by the places of their partitions.
type KnownEnds = BTreeMap<usize, i64>;

impl SessionReader {
    pub(super) async fn fetch(&mut self, on_record: &mut impl FnMut(usize, Record)) -> Result<(), Failure> {
        let (is_full, request) = (self.session.is_new(), self.next_request());
        if !is_full && self.client.chance().one_in(15) {
            self.send_in_wrong_epoch(request.clone()).await?;
        }
        let asks_first = self.client.chance().one_in(2);
        let mut known_ends = if asks_first { self.ask_for_ends().await } else { KnownEnds::new() };
        let (response, ends_meanwhile) = self.call_and_ask(&request).await?;
        if check(response.error_code) == Err(Failure::Refused(ResponseError::InvalidFetchSessionEpoch)) {
            report::fail(
                "fatal error",
                format_args!("{} was refused the right epoch of its session", self.client.name),
            );
        }
        check(response.error_code)?;
        self.session.note_response(response.session_id);
        report::count(if is_full { "full fetches of many partitions" } else { "incremental fetches" }, 1);
        if response.throttle_time_ms > 0 {
            return Err(Failure::NoResponse);
        }

        let (bytes, has_errors) = self.receive(&response, is_full, on_record);
        if bytes > 0 {
            self.subscriptions.values_mut().for_each(|it| it.fruitless_waits = 0);
        } else if !has_errors && request.max_wait_ms >= LONG_WAIT_MS && request.min_bytes > 0 {
            let has_slow_disk = self.has_slow_disk();
            self.subscriptions.values_mut().for_each(|it| it.note_fruitless_wait(has_slow_disk));
            // A fetch that waits for the disk need not look at its other partitions again.
            if !self.subscriptions.values().any(Subscription::has_unread_records) {
                known_ends.extend(ends_meanwhile);
            }
        }
        // A response that is full leaves the other partitions to the next one.
        let full_bytes = FULL_BYTES_MIN / simulated::limit("buffer divisor", 1) as usize;
        if bytes < full_bytes.min(request.max_bytes as usize).min(CHECKED_BYTES_MAX) {
            self.subscriptions.iter().for_each(|(place, it)| it.check_news(known_ends.get(place).copied()));
        }
        Ok(())
    }

    fn has_slow_disk(&self) -> bool {
        let is_slow = |host| disk::of(host, |disk| disk.mounts.iter().any(|mount| !mount.slowness.get().is_zero()));
        self.client.cluster.node(self.broker).is_some_and(|node| is_slow(node.host))
    }

    fn next_request(&mut self) -> FetchRequest {
        for (place, subscription) in &self.subscriptions {
            let topic =
                fetch_topic(self.client.versions.fetch, &self.partitions[*place].0, subscription.leader.topic_id);
            let partition = FetchPartition::default()
                .with_current_leader_epoch(subscription.leader.epoch)
                .with_fetch_offset(subscription.position)
                .with_partition_max_bytes(subscription.bytes_max);
            self.session.insert(self.key(*place), (topic, partition));
        }
        let mut chance = self.client.chance();
        self.session
            .next_request(|_, (topic, _)| topic.clone(), |(_, partition)| partition.clone())
            .with_isolation_level(self.is_read_committed.into())
            .with_max_wait_ms(*chance.choose(&[0, 100, LONG_WAIT_MS, LONG_WAIT_MS, 900]))
            .with_min_bytes(*chance.choose(&[0, 1, 1, 1, 3_000]))
            .with_max_bytes(*chance.choose(&[1 << 20, 1 << 20, 1_500, 1]))
    }

    /// A late or early request must be refused, and must leave the session as it is.
    async fn send_in_wrong_epoch(&self, mut request: FetchRequest) -> Result<(), Failure> {
        let is_late = request.session_epoch > 1 && self.client.chance().one_in(2);
        request.session_epoch += if is_late { -1 } else { 1 };
        request.topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|it| it.fetch_offset = 0);
        let response = self.client.call(self.broker, self.client.versions.fetch, &request, REQUEST_TIMEOUT).await?;
        match check(response.error_code) {
            Err(Failure::Refused(ResponseError::InvalidFetchSessionEpoch)) => Ok(()),
            Err(failure) => Err(failure),
            Ok(()) => {
                report::fail("wrong epoch served", format_args!("{} by broker {}", self.client.name, self.broker))
            }
        }
    }

    /// Sends the fetch. Also returns ends that the broker has told early in a wait which then ran out.
    async fn call_and_ask(&self, request: &FetchRequest) -> Result<(FetchResponse, KnownEnds), Failure> {
        let (sent_at, wait) = (machine::now(), Duration::from_millis(request.max_wait_ms as u64));
        let mut call = pin!(self.client.call(self.broker, self.client.versions.fetch, request, REQUEST_TIMEOUT));
        let ask = async {
            machine::sleep(wait / 3).await;
            let ends = if request.max_wait_ms >= LONG_WAIT_MS { self.ask_for_ends().await } else { KnownEnds::new() };
            // A broker's clock may be fast, but not twice as fast.
            if machine::now() - sent_at < wait / 2 { ends } else { KnownEnds::new() }
        };
        let (mut ask, mut ends) = (pin!(ask.fuse()), KnownEnds::new());
        loop {
            tokio::select! {
                biased;
                response = &mut call => {
                    ends.retain(|_, _| machine::now() - sent_at > wait * 3 / 4);
                    return Ok((response?, ends));
                }
                told = &mut ask => ends = told,
            }
        }
    }

    /// Without an epoch, the two requests might meet different leaderships of the broker.
    async fn ask_for_ends(&self) -> KnownEnds {
        if !self.client.versions.names_epochs {
            return KnownEnds::new();
        }
        let questions = Vec::from_iter(self.subscriptions.iter().map(|(place, subscription)| {
            let (topic, partition) = &self.partitions[*place];
            Question { topic, partition: *partition, leader_epoch: subscription.leader.epoch, wanted: LATEST }
        }));
        let found = self.client.list_offsets(self.broker, self.is_read_committed, &questions).await;
        self.subscriptions.keys().zip(found).filter_map(|(place, found)| Some((*place, found.ok()?.offset))).collect()
    }

    /// Delivers the records, and forgets failed partitions. Returns the bytes, and whether a partition has failed.
    fn receive(
        &mut self,
        response: &FetchResponse,
        is_full: bool,
        on_record: &mut impl FnMut(usize, Record),
    ) -> (usize, bool) {
        let (mut unnamed, mut bytes, mut has_errors) = (Vec::from_iter(self.subscriptions.keys().copied()), 0, false);
        for (topic, data) in
            response.responses.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
        {
            let is_named = |place: &usize| {
                let (name, partition) = &self.partitions[*place];
                *partition == data.partition_index
                    && match self.client.versions.fetch >= FETCH_BY_ID {
                        true => topic.topic_id == self.subscriptions[place].leader.topic_id,
                        false => topic.topic.as_str() == name,
                    }
            };
            let Some(place) = unnamed.iter().position(is_named).map(|index| unnamed.swap_remove(index)) else {
                let (name, partition) = (&self.client.name, data.partition_index);
                report::fail("malformed response", format_args!("{name} got partition {partition} twice, or unasked"))
            };
            let subscription = self.subscriptions.get_mut(&place).expect("the place was subscribed");
            match check(data.error_code) {
                Ok(()) => {
                    let records = subscription.receive(data).into_iter();
                    records.filter(|record| record.offset >= self.delivered[place]).for_each(|it| on_record(place, it));
                    self.delivered[place] = self.delivered[place].max(subscription.position);
                    bytes += batches::bytes_of(data).len();
                }
                Err(failure @ Failure::Refused(error)) if !error.is_retriable() => {
                    subscription.fail("fatal error", failure)
                }
                Err(_) => {
                    self.client.forget_leader(&self.partitions[place].0, self.partitions[place].1);
                    self.unsubscribe(place);
                    has_errors = true;
                }
            }
        }
        if let Some(place) = unnamed.first().filter(|_| is_full) {
            self.subscriptions[place].fail("malformed response", "no part of a full response");
        }
        (bytes, has_errors)
    }
}
