//! The `Events` service: sends the kept history and then new events, as fast as the watcher reads.
//!
//! Nothing is queued for a watcher: a message is made when its connection has room. If the node's bounded channel of
//! updates overflows, the watcher continues from the kept history. If that is gone too, it is told where to resume.

use super::gate::service::Recheck;
use crate::context::errors::{self, Reply};
use futures::stream;
use futures::{Stream, StreamExt};
use highwater_ids::RaftIndex;
use highwater_metadata::event::{Event, IndexedEvent};
use highwater_metadata::quorum::Quorum;
use highwater_metadata::update::{Update, Updates};
use highwater_platform::stop::stopped;
use highwater_proto::admin::events_server::Events;
use highwater_proto::admin::{WatchRequest, WatchResponse};
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Interval, MissedTickBehavior, interval};
use tonic::{Request, Response, Status};

mod messages;

/// Watchers at one time. Each may hold one read of the kept history in memory.
const WATCHERS_MAX: usize = 128;
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct EventsService {
    quorum: Quorum,
    stop: watch::Receiver<bool>,
    places: Arc<Semaphore>,
}

impl EventsService {
    pub(crate) fn new(quorum: Quorum, stop: watch::Receiver<bool>) -> EventsService {
        EventsService { quorum, stop, places: Arc::new(Semaphore::new(WATCHERS_MAX)) }
    }
}

impl Events for EventsService {
    type WatchStream = Pin<Box<dyn Stream<Item = Result<WatchResponse, Status>> + Send>>;

    async fn watch(&self, request: Request<WatchRequest>) -> Reply<Self::WatchStream> {
        let recheck = request.extensions().get::<Recheck>().cloned();
        let from = request.into_inner().from_index.map(RaftIndex);
        let place = self.places.clone().try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!(
                "this node already serves {WATCHERS_MAX} watchers; resume later, or on another node"
            ))
        })?;
        // Subscribe before reading the image and the history, so that no event is missed between them.
        let updates = self.quorum.subscribe();
        let applied = self.quorum.image().index;
        let mut cursor = Cursor { sent_until: from.unwrap_or(applied), term: (0, false) };
        let mut pending = VecDeque::new();
        if let Some(from) = from {
            let kept = self.quorum.events_since(from).map_err(|gone| errors::of_gone(&gone))?;
            pending.extend(cursor.advance(&kept, applied));
        }
        let leadership = *self.quorum.leadership().borrow();
        cursor.term = cursor.term.max((leadership.term, leadership.leader.is_some()));
        let mut ticks = interval(PROGRESS_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let watcher_stream = WatcherStream {
            quorum: self.quorum.clone(),
            updates,
            cursor,
            pending,
            ticks,
            stop: self.stop.clone(),
            ended: false,
            _place: place,
        };
        let messages = stream::unfold(watcher_stream, |mut watcher_stream| async move {
            let item = watcher_stream.next().await?;
            let item = item.map(|message| WatchResponse { stale_ms: watcher_stream.quorum.stale_ms(), ..message });
            Some((item, watcher_stream))
        });
        let while_allowed = move |message: Result<WatchResponse, Status>| {
            let acls = recheck.as_ref().map(|Recheck(check)| check()).transpose()?.unwrap_or_default();
            let mut message = message?;
            message.events.retain(|event| messages::subject_of(event).is_none_or(|resource| acls.sees(resource)));
            Ok(message)
        };
        Ok(Response::new(Box::pin(messages.map(while_allowed))))
    }
}

/// The position of one watcher.
///
/// Invariant: every event of an index ≤ `sent_until` was sent, or was not asked for.
#[derive(Debug)]
struct Cursor {
    sent_until: RaftIndex,
    /// The newest term that was sent, and whether its controller was sent too. A node learns of both outside the log,
    /// so their indexes do not order them, and it may learn of a term before it learns which node won it.
    term: (u64, bool),
}

impl Cursor {
    /// Returns messages for those `events` that this watcher does not know yet. The node has applied the log up to
    /// `applied`.
    fn advance(&mut self, events: &[IndexedEvent], applied: RaftIndex) -> Vec<WatchResponse> {
        let mut told = Vec::new();
        for same in events.chunk_by(|a, b| a.index == b.index) {
            let index = same[0].index;
            let news: Vec<_> = same
                .iter()
                .filter(|indexed| match indexed.event {
                    Event::ControllerElected { term, controller } => {
                        let known = (term, controller.is_some());
                        let newer = known > self.term;
                        self.term = self.term.max(known);
                        newer
                    }
                    _ => index > self.sent_until,
                })
                .map(messages::event)
                .collect();
            self.sent_until = self.sent_until.max(index);
            if !news.is_empty() {
                told.extend(messages::messages(self.sent_until, news));
            }
        }
        self.sent_until = self.sent_until.max(applied);
        told
    }

    fn take(&mut self, update: &Update) -> Result<Vec<WatchResponse>, Status> {
        if update.resync && update.image.index > self.sent_until {
            return Err(errors::of_resync(update.image.index.0));
        }
        Ok(self.advance(&update.events, update.image.index))
    }
}

/// The stream of one watcher.
struct WatcherStream {
    quorum: Quorum,
    updates: Updates,
    cursor: Cursor,
    pending: VecDeque<WatchResponse>,
    ticks: Interval,
    stop: watch::Receiver<bool>,
    ended: bool,
    _place: OwnedSemaphorePermit,
}

impl WatcherStream {
    async fn next(&mut self) -> Option<Result<WatchResponse, Status>> {
        if self.ended {
            return None;
        }
        let item = self.message().await;
        self.ended = item.is_err();
        Some(item)
    }

    async fn message(&mut self) -> Result<WatchResponse, Status> {
        loop {
            if let Some(message) = self.pending.pop_front() {
                return Ok(message);
            }
            tokio::select! {
                biased;
                () = stopped(&mut self.stop) => {
                    let told = self.cursor.sent_until;
                    return Err(Status::unavailable(format!("this node is stopping; resume from {told} on another")));
                }
                update = self.updates.recv() => match update {
                    Ok(update) => self.pending.extend(self.cursor.take(&update)?),
                    Err(RecvError::Lagged(_)) => self.catch_up()?,
                    Err(RecvError::Closed) => return Err(Status::unavailable("this node's metadata log stopped")),
                },
                _ = self.ticks.tick() => return Ok(messages::progress(self.cursor.sent_until)),
            }
        }
    }

    /// Continues from the kept history after updates were missed. Fails if the history no longer reaches back far
    /// enough.
    fn catch_up(&mut self) -> Result<(), Status> {
        let applied = self.quorum.image().index;
        let kept = self.quorum.events_since(self.cursor.sent_until).map_err(|gone| errors::of_slow_watcher(&gone))?;
        self.pending.extend(self.cursor.advance(&kept, applied));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::{BrokerEpoch, BrokerId};
    use highwater_metadata::image::Image;

    fn fact(index: u64, broker: i32) -> IndexedEvent {
        let event = Event::BrokerUnfenced { broker: BrokerId(broker), epoch: BrokerEpoch(1) };
        IndexedEvent { index: RaftIndex(index), at_ms: None, event }
    }

    fn elected(index: u64, term: u64, controller: Option<i32>) -> IndexedEvent {
        let event = Event::ControllerElected { controller: controller.map(BrokerId), term };
        IndexedEvent { index: RaftIndex(index), at_ms: None, event }
    }

    fn indexes(messages: &[WatchResponse]) -> Vec<(u64, usize)> {
        messages.iter().map(|message| (message.index, message.events.len())).collect()
    }

    #[test]
    fn history_and_updates_that_overlap_tell_each_event_once() {
        let mut cursor = Cursor { sent_until: RaftIndex(4), term: (0, false) };
        let history = [fact(5, 1), fact(5, 2), fact(7, 1)];
        assert_eq!(indexes(&cursor.advance(&history, RaftIndex(7))), [(5, 2), (7, 1)]);
        assert_eq!(indexes(&cursor.advance(&[fact(7, 1), fact(8, 1)], RaftIndex(8))), [(8, 1)]);
    }

    #[test]
    fn an_index_without_events_moves_the_place_to_resume() {
        let mut cursor = Cursor { sent_until: RaftIndex(4), term: (0, false) };
        assert!(cursor.advance(&[], RaftIndex(9)).is_empty());
        assert_eq!(cursor.sent_until, RaftIndex(9));
        assert!(cursor.advance(&[], RaftIndex(8)).is_empty());
        assert_eq!(cursor.sent_until, RaftIndex(9), "an older image never moves it back");
    }

    #[test]
    fn each_term_and_its_controller_are_sent_once_at_any_index() {
        let mut cursor = Cursor { sent_until: RaftIndex(9), term: (3, true) };
        let mut told = |term, controller| cursor.advance(&[elected(9, term, controller)], RaftIndex(9)).len();
        assert_eq!(told(4, None), 1);
        assert_eq!(told(4, Some(1)), 1);
        assert_eq!(told(4, Some(1)), 0);
        assert_eq!(told(4, None), 0);
        assert_eq!(told(3, Some(1)), 0);
    }

    #[test]
    fn a_snapshot_ends_the_watch_and_names_the_index_to_resume_from() {
        let mut cursor = Cursor { sent_until: RaftIndex(4), term: (0, false) };
        let at = |index: u64, resync: bool| Update {
            image: Arc::new(Image { index: RaftIndex(index), ..Image::default() }),
            events: Arc::from([]),
            resync,
        };
        let refused = cursor.take(&at(20, true)).unwrap_err();
        assert_eq!(refused.code(), tonic::Code::OutOfRange);
        assert!(refused.message().contains("20"));
        assert!(cursor.take(&at(4, true)).is_ok(), "nothing was missed");
        assert!(cursor.take(&at(20, false)).is_ok());
    }
}
