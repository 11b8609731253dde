//! Opens a session at one broker after another, and changes it between the fetches.

use super::subscription::Subscription;
use crate::clients::batches::Record;
use crate::clients::client::{Client, Failure};
use highwater_client::fetch_session::FetchSession;
use highwater_ids::{TopicId, TopicPartition};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use std::collections::BTreeMap;
use std::rc::Rc;
use uuid::Uuid;

/// A partition's *place* is its index in `partitions`.
pub struct SessionReader {
    pub(super) client: Rc<Client>,
    pub(super) is_read_committed: bool,
    /// Sorted by topic.
    pub(super) partitions: Vec<(String, i32)>,
    /// The offset behind the records that each partition has delivered.
    pub(super) delivered: Vec<i64>,
    pub(super) broker: i32,
    pub(super) session: FetchSession<(FetchTopic, FetchPartition)>,
    pub(super) subscriptions: BTreeMap<usize, Subscription>,
}

impl SessionReader {
    /// The partitions' logs must begin at offset 0, and have no gaps.
    pub fn new(client: &Rc<Client>, partitions: Vec<(String, i32)>, is_read_committed: bool) -> SessionReader {
        let (client, delivered, (session, subscriptions)) =
            (client.clone(), vec![0; partitions.len()], Default::default());
        SessionReader { client, is_read_committed, partitions, delivered, broker: -1, session, subscriptions }
    }

    /// Fetches from the leader of some partition for a while. `on_record` gets each record once, with its place.
    pub async fn visit(&mut self, is_done: impl Fn() -> bool, mut on_record: impl FnMut(usize, Record)) {
        let fetches = self.client.chance().between(3, 40);
        let mut outcome = self.open().await;
        for _ in 0..fetches {
            if outcome.is_err() || self.subscriptions.is_empty() || is_done() {
                break;
            }
            outcome = self.fetch(&mut on_record).await;
            self.client.pause(0, 120).await;
            self.change().await;
        }
        if let Err(failure) = outcome {
            self.subscriptions
                .keys()
                .map(|at| &self.partitions[*at])
                .for_each(|it| self.client.forget_leader(&it.0, it.1));
            self.client.retry_after(failure, "Fetch in a session").await;
        }
    }

    async fn open(&mut self) -> Result<(), Failure> {
        let (topic, partition) = self.client.chance().choose(&self.partitions).clone();
        self.subscriptions.clear();
        let broker = self.client.leader(&topic, partition).await?.broker;
        // At the same broker, the first request closes the former session.
        if std::mem::replace(&mut self.broker, broker) == broker {
            self.session.clear();
        } else {
            self.session = FetchSession::default();
        }
        for place in 0..self.partitions.len() {
            self.subscribe(place).await;
        }
        Ok(())
    }

    /// Adds, forgets or rewinds one partition, or changes nothing.
    async fn change(&mut self) {
        let place = self.client.chance().between(0, self.partitions.len() as u64) as usize;
        let choice = self.client.chance().between(0, 8);
        let back = self.client.chance().between(1, 30) as i64;
        match (self.subscriptions.get_mut(&place), choice) {
            (None, 0..4) => self.subscribe(place).await,
            (Some(_), 0) => self.unsubscribe(place),
            (Some(subscription), 1) => subscription.position = (subscription.position - back).max(0),
            (Some(subscription), 2) => subscription.position = self.delivered[place],
            _ => {}
        }
    }

    /// Adds a partition that the broker leads, or now and then another one.
    async fn subscribe(&mut self, place: usize) {
        let (topic, partition) = &self.partitions[place];
        let Ok(leader) = self.client.leader(topic, *partition).await else { return };
        if leader.broker == self.broker || self.client.chance().one_in(6) {
            let subscription = Subscription {
                name: format!("{}'s session for {topic}-{partition} at broker {}", self.client.name, self.broker),
                leader,
                position: self.delivered[place],
                bytes_max: *self.client.chance().choose(&[1 << 20, 1 << 20, 700]),
                is_read_committed: self.is_read_committed,
                told_end: None,
                fruitless_waits: 0,
            };
            self.subscriptions.insert(place, subscription);
        }
    }

    pub(super) fn unsubscribe(&mut self, place: usize) {
        self.subscriptions.remove(&place);
        self.session.remove(self.key(place));
    }

    /// Older clients know no topic ids, so the session's key for a topic is the place of its first partition.
    pub(super) fn key(&self, place: usize) -> TopicPartition {
        let (topic, partition) = &self.partitions[place];
        let first = self.partitions.partition_point(|(other, _)| other < topic);
        TopicPartition::new(TopicId(Uuid::from_u128(first as u128)), *partition)
    }
}
