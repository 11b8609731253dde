//! Calls the present leader of one partition.

use super::metadata::Metadata;
use highwater_wire::client::Connection;
use kafka_protocol::protocol::Request;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(20);

/// One partition's leader, with a connection of its own.
pub struct Leader {
    pub metadata: Metadata,
    pub partition: usize,
    /// The leader's id and epoch, and the connection to it.
    open: Option<(i32, i32, Connection)>,
    /// The time by which to replace the connection, before its login expires.
    replace_at: Option<Instant>,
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
        Leader { metadata, partition, open: None, replace_at: None }
    }

    /// Returns the leader epoch for the next call; −1 before the first.
    pub fn epoch(&self) -> i32 {
        self.open.as_ref().map_or(-1, |(_, epoch, _)| *epoch)
    }

    /// Opens a connection to the leader that the metadata names now. If there is none, pauses and fails.
    pub async fn reach(&mut self) -> Result<(), NoAnswer> {
        let view = self.metadata.view();
        let Some((leader, epoch, address)) = view.leader(self.partition) else {
            return self.refresh_metadata().await;
        };
        let is_fresh = self.replace_at.is_none_or(|at| Instant::now() < at);
        if is_fresh && matches!(&self.open, Some((l, e, open)) if (*l, *e) == (leader, epoch) && !open.is_broken()) {
            return Ok(());
        }
        self.open = None;
        match self.metadata.dialer.open(address, CONNECT_TIMEOUT).await {
            Ok((open, replace_at)) => {
                self.replace_at = replace_at;
                self.open = Some((leader, epoch, open));
                Ok(())
            }
            Err(_) => self.refresh_metadata().await,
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
            None => self.refresh_metadata().await,
        }
    }

    /// Hands over a connection to the leader. The future ends when the caller should replace that connection.
    pub async fn detach(&mut self) -> Result<(Connection, impl Future<Output = Outdated> + use<>), NoAnswer> {
        self.reach().await?;
        let (leader, _, connection) = self.open.take().ok_or(NoAnswer)?;
        let (mut views, partition, replace_at) = (self.metadata.watch(), self.partition, self.replace_at);
        let outdated = async move {
            let moved = views.wait_for(|view| view.leader(partition).is_some_and(|(present, ..)| present != leader));
            match replace_at {
                Some(at) => timeout_at(at, moved).await.map_or(Outdated::LoginExpires, |_| Outdated::LeaderMoved),
                None => {
                    drop(moved.await);
                    Outdated::LeaderMoved
                }
            }
        };
        Ok((connection, outdated))
    }

    /// Sends a request that has no answer.
    pub async fn send<T: Request>(&mut self, version: i16, request: &T, limit: Duration) -> Result<(), NoAnswer> {
        self.reach().await?;
        let Some((_, _, connection)) = &mut self.open else { return Err(NoAnswer) };
        if matches!(timeout(limit, connection.send_one_way(version, request)).await, Ok(Ok(()))) {
            return Ok(());
        }
        self.open = None;
        self.refresh_metadata().await
    }

    /// Asks for new metadata, and waits for it.
    pub async fn refresh_metadata<R>(&mut self) -> Result<R, NoAnswer> {
        self.metadata.refresh(self.metadata.view().version).await;
        sleep(PAUSE).await;
        Err(NoAnswer)
    }
}
