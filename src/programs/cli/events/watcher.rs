//! Watches a cluster through any node that answers. If that node is lost, it continues at another from the same place.

use crate::cluster_access::{self, ClusterAccess, call_error};
use highwater_proto::admin::events_client::EventsClient;
use highwater_proto::admin::{WatchRequest, WatchResponse};
use highwater_wire::grpc_error;
use std::time::Duration;
use tonic::{Code, Status, Streaming};

/// Nodes report their progress every second, so one that is silent for this long hangs.
const SILENCE_MAX: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// The place to resume from, and how much of the unfinished index was already passed on.
#[derive(Debug, Default, PartialEq, Eq)]
struct Resume {
    from: Option<u64>,
    /// An index whose last message is still missing, with the number of its events that were passed on.
    unfinished: Option<(u64, usize)>,
    /// Number of events of `unfinished` seen since the last reconnect.
    seen: usize,
}

impl Resume {
    /// Notes that a new stream begins at `from`.
    fn reconnected(&mut self) {
        self.seen = 0;
    }

    /// Notes a message, and removes the events from it that were passed on before the reconnect.
    fn accept(&mut self, mut message: WatchResponse) -> WatchResponse {
        let passed = match self.unfinished {
            Some((index, passed)) if index == message.index => passed,
            _ => {
                self.seen = 0;
                0
            }
        };
        let again = passed.saturating_sub(self.seen).min(message.events.len());
        self.seen += message.events.len();
        message.events.drain(..again);
        if message.partial {
            self.unfinished = Some((message.index, passed.max(self.seen)));
        } else {
            self.unfinished = None;
            self.seen = 0;
            self.from = Some(self.from.map_or(message.index, |from| from.max(message.index)));
        }
        message
    }
}

pub struct Watcher {
    access: ClusterAccess,
    /// The index of the address in use, or of the next to try.
    at: usize,
    resume: Resume,
    stream: Option<Streaming<WatchResponse>>,
}

impl Watcher {
    /// Connects to the first address that answers. `from` is the same as in the admin API.
    pub async fn connect(access: ClusterAccess, from: Option<u64>) -> anyhow::Result<Watcher> {
        let resume = Resume { from, ..Resume::default() };
        let mut watcher = Watcher { access, at: 0, resume, stream: None };
        let mut failures = Vec::new();
        for at in 0..watcher.access.admin.len() {
            watcher.at = at;
            match watcher.open().await {
                Ok(()) => return Ok(watcher),
                Err(status) if is_final(&status) => return Err(call_error(status)),
                Err(status) => failures.push(format!("{}: {}", watcher.address(), grpc_error::reason(&status))),
            }
        }
        anyhow::bail!("no node sends events\n  {}\n{}", failures.join("\n  "), watcher.access.advice())
    }

    pub(crate) fn address(&self) -> &str {
        &self.access.admin[self.at]
    }

    /// Forgets the place, and continues with events from now on.
    pub fn skip_to_now(&mut self) {
        self.resume = Resume::default();
        self.stream = None;
    }

    /// Returns the next message, from this node or another. Errors are final: no other node could help, for example
    /// because the events are no longer kept. `lost` is called at each change of node. Cancel-safe: a message is
    /// returned whole or not taken at all.
    pub async fn next(&mut self, mut lost: impl FnMut(&str)) -> Result<WatchResponse, Status> {
        loop {
            if let Some(stream) = &mut self.stream {
                let failure = match tokio::time::timeout(SILENCE_MAX, stream.message()).await {
                    Ok(Ok(Some(message))) => return Ok(self.resume.accept(message)),
                    Ok(Ok(None)) => "the stream ended".to_string(),
                    // A stream ends with its token. A new one gets the renewed token, or the final refusal.
                    Ok(Err(status)) if status.code() == Code::Unauthenticated => {
                        self.stream = None;
                        continue;
                    }
                    Ok(Err(status)) if is_final(&status) => return Err(status),
                    Ok(Err(status)) => grpc_error::reason(&status),
                    Err(_) => "the node is silent".to_string(),
                };
                lost(&format!("{}: {failure}; continuing at another node", self.address()));
                self.stream = None;
                self.at = (self.at + 1) % self.access.admin.len();
            }
            match self.open().await {
                Ok(()) => {}
                Err(status) if is_final(&status) => return Err(status),
                Err(_) => {
                    self.at = (self.at + 1) % self.access.admin.len();
                    tokio::time::sleep(RETRY_AFTER).await;
                }
            }
        }
    }

    async fn open(&mut self) -> Result<(), Status> {
        let opened = async {
            let channel = self.access.stream_channel(self.address()).await.map_err(Status::unavailable)?;
            let mut client = EventsClient::new(channel).max_decoding_message_size(cluster_access::MESSAGE_BYTES_MAX);
            Ok(client.watch(WatchRequest { from_index: self.resume.from }).await?.into_inner())
        };
        let opened = tokio::time::timeout(CONNECT_TIMEOUT, opened).await;
        self.stream = Some(opened.unwrap_or_else(|_| Err(Status::unavailable("no answer")))?);
        self.resume.reconnected();
        Ok(())
    }
}

/// Tells whether other nodes would give the same error.
fn is_final(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::OutOfRange | Code::InvalidArgument | Code::Unimplemented | Code::Unauthenticated | Code::PermissionDenied
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::event::Kind;
    use highwater_proto::admin::{BrokerShuttingDown, Event};

    fn message(index: u64, events: std::ops::Range<i32>, partial: bool) -> WatchResponse {
        let event = |broker| Event { kind: Some(Kind::BrokerShuttingDown(BrokerShuttingDown { broker })), at_ms: None };
        WatchResponse { index, events: events.map(event).collect(), partial, stale_ms: None }
    }

    #[test]
    fn whole_indexes_and_progress_move_the_place_to_resume() {
        let mut resume = Resume::default();
        assert_eq!(resume.accept(message(5, 0..2, false)).events.len(), 2);
        assert_eq!(resume.from, Some(5));
        resume.accept(message(9, 0..0, false));
        assert_eq!(resume.from, Some(9));
        resume.accept(message(7, 0..0, false));
        assert_eq!(resume.from, Some(9), "a node that lags behind does not move it back");
    }

    #[test]
    fn an_index_cut_in_the_middle_is_asked_for_again_and_passed_on_once() {
        let mut resume = Resume { from: Some(4), ..Resume::default() };
        assert_eq!(resume.accept(message(5, 0..3, true)).events.len(), 3);
        assert_eq!(resume.from, Some(4), "not before its last message");
        resume.reconnected();
        assert_eq!(resume.accept(message(5, 0..2, true)).events.len(), 0);
        assert_eq!(resume.accept(message(5, 2..5, true)).events, message(5, 3..5, true).events);
        assert_eq!(resume.accept(message(5, 5..6, false)).events.len(), 1);
        assert_eq!(resume, Resume { from: Some(5), unfinished: None, seen: 0 });
        assert_eq!(resume.accept(message(6, 0..1, false)).events.len(), 1);
    }
}
