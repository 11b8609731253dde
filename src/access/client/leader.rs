//! Calls the present leader of one partition.

use super::connection::Connection;
use super::errors::{Reaction, reaction};
use super::messages::{fetch_one, topic_name};
use super::metadata::Metadata;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use kafka_protocol::protocol::Request;
use std::time::Duration;
use tokio::time::{sleep, timeout, timeout_at};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(20);

/// One partition's leader, with a connection of its own.
pub struct Leader {
    pub metadata: Metadata,
    pub partition: usize,
    /// The leader's id and epoch, and the connection to it.
    open: Option<(i32, i32, Connection)>,
}

/// There was no answer, and the caller tries again. The request may or may not have arrived.
#[derive(Debug)]
pub struct NoAnswer;

/// The reason to replace a connection that still works.
#[derive(Clone, Copy, Debug)]
pub enum Outdated {
    LeaderMoved,
    LoginExpires,
}

impl Leader {
    pub fn new(metadata: Metadata, partition: usize) -> Leader {
        Leader { metadata, partition, open: None }
    }

    /// Returns the leader epoch for the next call; −1 before the first.
    pub(crate) fn epoch(&self) -> i32 {
        self.open.as_ref().map_or(-1, |(_, epoch, _)| *epoch)
    }

    /// Returns the partition's number as Kafka's messages have it.
    pub(crate) fn index(&self) -> i32 {
        i32::try_from(self.partition).expect("Kafka counts partitions in an i32")
    }

    /// Returns a request for the partition's records from `offset` on, in a version that names topics.
    pub fn fetch_request(&self, epoch: i32, offset: i64, bytes_max: i32) -> FetchRequest {
        let topic = FetchTopic::default().with_topic(topic_name(&self.metadata.topic));
        let partition = FetchPartition::default().with_partition(self.index()).with_current_leader_epoch(epoch);
        fetch_one(topic, partition.with_fetch_offset(offset), bytes_max)
    }

    /// Opens a connection to the leader that the metadata names now. If there is none, pauses and fails.
    pub async fn reach(&mut self) -> Result<(), NoAnswer> {
        let view = self.metadata.view();
        let Some((leader, epoch, address)) = view.leader(self.partition) else {
            return Err(self.refresh_metadata().await);
        };
        let is_usable = |open: &Connection| !open.is_broken() && !open.is_login_due();
        if matches!(&self.open, Some((l, e, open)) if (*l, *e) == (leader, epoch) && is_usable(open)) {
            return Ok(());
        }
        self.open = None;
        match self.metadata.dialer.open(address, CONNECT_TIMEOUT).await {
            Ok(open) => {
                self.open = Some((leader, epoch, open));
                Ok(())
            }
            Err(_) => Err(self.refresh_metadata().await),
        }
    }

    /// Calls the leader. Gives up early when another leader is elected, because a hanging one would block the caller
    /// until `limit`.
    pub async fn call<T: Request>(
        &mut self,
        version: i16,
        request: &T,
        limit: Duration,
    ) -> Result<T::Response, NoAnswer> {
        self.reach().await?;
        let Some((leader, epoch, mut connection)) = self.open.take() else { return Err(NoAnswer) };
        let mut views = self.metadata.watch();
        let partition = self.partition;
        let moved = views.wait_for(|view| view.leader(partition).is_some_and(|(l, e, _)| (l, e) != (leader, epoch)));
        let answer = tokio::select! {
            answer = connection.call(version, request, limit) => answer.ok(),
            _ = moved => None,
        };
        match answer {
            Some(answer) => {
                self.open = Some((leader, epoch, connection));
                Ok(answer)
            }
            None => Err(self.refresh_metadata().await),
        }
    }

    /// Hands over a connection to the leader. The future ends when the caller should replace that connection.
    pub async fn detach(&mut self) -> Result<(Connection, impl Future<Output = Outdated> + use<>), NoAnswer> {
        self.reach().await?;
        let (leader, _, connection) = self.open.take().ok_or(NoAnswer)?;
        let (mut views, partition, replace_at) = (self.metadata.watch(), self.partition, connection.login_due_at);
        let outdated = async move {
            let moved = views.wait_for(|view| view.leader(partition).is_some_and(|(present, ..)| present != leader));
            match replace_at {
                Some(at) => {
                    timeout_at(at.into(), moved).await.map_or(Outdated::LoginExpires, |_| Outdated::LeaderMoved)
                }
                None => {
                    drop(moved.await);
                    Outdated::LeaderMoved
                }
            }
        };
        Ok((connection, outdated))
    }

    /// Sends a request that has no answer.
    pub(crate) async fn send<T: Request>(
        &mut self,
        version: i16,
        request: &T,
        limit: Duration,
    ) -> Result<(), NoAnswer> {
        self.reach().await?;
        let Some((_, _, connection)) = &mut self.open else { return Err(NoAnswer) };
        if matches!(timeout(limit, connection.send_one_way(version, request)).await, Ok(Ok(()))) {
            return Ok(());
        }
        self.open = None;
        Err(self.refresh_metadata().await)
    }

    /// Returns the reaction to an error code. Before another attempt, waits for new metadata or pauses.
    pub(crate) async fn react(&mut self, code: i16) -> Reaction {
        let reaction = reaction(code);
        match reaction {
            Reaction::AskMetadata => _ = self.refresh_metadata().await,
            Reaction::Retry => sleep(PAUSE).await,
            Reaction::Done | Reaction::OutOfRange | Reaction::Final => {}
        }
        reaction
    }

    /// Asks for new metadata, and waits for it.
    pub async fn refresh_metadata(&mut self) -> NoAnswer {
        self.metadata.refresh(self.metadata.view().version).await;
        sleep(PAUSE).await;
        NoAnswer
    }
}
