//! Publishes each new image to the rest of the node, with the events that led to it.

use super::event::{Event, IndexedEvent};
use super::event_history::{History, HistoryGone};
use super::image::Image;
use super::update::{Update, UpdateSender, Updates};
use arc_swap::ArcSwap;
use highwater_budget::{Lease, Share, pool};
use highwater_ids::RaftIndex;
use highwater_platform::{clock, simulated, threads};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::watch;

/// The parts of the image that an update copies: the roots of its maps, and some nodes for each event.
const UPDATE_BYTES: usize = 4 << 10;
const UPDATE_BYTES_PER_EVENT: usize = 2 << 10;
/// Raft entries between two hashes of the image. A hash takes as long as writing the image out.
const HASHED_EVERY: u64 = 1_000;

/// The current image, its history, and the channel for updates.
///
/// Invariant: all three change together, under the history's lock. So a subscriber that subscribes first and takes the
/// image next misses nothing.
pub(crate) struct Publisher {
    image: ArcSwap<Image>,
    history: Mutex<History>,
    /// The lease is for the history and the waiting updates.
    updates: Mutex<(UpdateSender, Lease)>,
    image_lease: Mutex<Lease>,
    applied: watch::Sender<RaftIndex>,
    /// The newest hash with its index. At the same index every node has the same hash.
    newest_hash: Mutex<Option<(RaftIndex, u64)>>,
}

impl Publisher {
    pub(crate) fn new() -> Publisher {
        let raft = pool(Share::Raft);
        Publisher {
            image: ArcSwap::from_pointee(Image::default()),
            history: Mutex::new(History::new(raft.capacity() / 8)),
            updates: Mutex::new((UpdateSender::new(raft.capacity() / 4), raft.charge(0))),
            image_lease: Mutex::new(pool(Share::Metadata).charge(0)),
            applied: watch::Sender::new(RaftIndex(0)),
            newest_hash: Mutex::default(),
        }
    }

    /// Hashes the image at every [`HASHED_EVERY`]th entry, in the background. Called with the image after each entry.
    pub(crate) fn hash_when_due(self: &Arc<Self>, image: &Image) {
        if image.index.0 > 0 && image.index.0.is_multiple_of(simulated::limit("hashed entries", HASHED_EVERY)) {
            let (own, image) = (self.clone(), image.clone());
            threads::spawn_blocking(move || own.keep_hash(image.index, image.hash()));
        }
    }

    fn keep_hash(&self, index: RaftIndex, hash: u64) {
        let mut newest = self.newest_hash.lock();
        if newest.is_none_or(|(known, _)| known < index) {
            *newest = Some((index, hash));
        }
    }

    /// The newest hash taken, and its index.
    pub(crate) fn newest_hash(&self) -> Option<(RaftIndex, u64)> {
        *self.newest_hash.lock()
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    pub(crate) fn image_bytes(&self) -> usize {
        self.image_lease.lock().bytes()
    }

    pub(crate) fn subscribe(&self) -> Updates {
        self.updates.lock().0.subscribe()
    }

    pub(crate) fn applied(&self) -> watch::Receiver<RaftIndex> {
        self.applied.subscribe()
    }

    pub(crate) fn events_since(&self, index: RaftIndex) -> Result<Vec<IndexedEvent>, HistoryGone> {
        self.history.lock().since(index)
    }

    /// The kept events that `is_wanted` accepts.
    pub(crate) fn events_matching(&self, is_wanted: fn(&Event) -> bool) -> Vec<IndexedEvent> {
        self.history.lock().matching(is_wanted)
    }

    /// Publishes the next image, and the events that led to it.
    pub(crate) fn advance(&self, image: Image, events: Vec<IndexedEvent>, command_bytes: usize) {
        let bytes = self.image_bytes().saturating_add_signed(image.bytes_since(&self.image()));
        self.image_lease.lock().resize(bytes);
        let mut history = self.history.lock();
        events.iter().for_each(|event| history.push(event.clone()));
        self.publish(&history, Arc::new(image), events, false, command_bytes);
    }

    /// Publishes an image from a snapshot. The events that led to it are not known.
    pub(crate) fn replace(&self, image: Image) {
        let (bytes, old_bytes) = (image.bytes_since(&Image::default()).unsigned_abs(), self.image_bytes());
        self.image_lease.lock().resize(bytes);
        let mut history = self.history.lock();
        history.restart_at(image.index);
        self.publish(&history, Arc::new(image), Vec::new(), true, old_bytes + pool(Share::Groups).used());
    }

    /// Records an event that no command caused, such as a new controller. The event gets the next index, before the
    /// entry that will have it. So a reader that resumes from the newest index it saw may get the event twice, but
    /// never misses it.
    pub(crate) fn record(&self, event: Event) {
        let mut history = self.history.lock();
        let image = self.image.load_full();
        let event = IndexedEvent { index: RaftIndex(image.index.0 + 1), at_ms: Some(clock::wall_ms()), event };
        history.push(event.clone());
        self.publish(&history, image, vec![event], false, 0);
    }

    /// `replaced_bytes` is the content of the image before that this one may have replaced.
    fn publish(
        &self,
        history: &History,
        image: Arc<Image>,
        events: Vec<IndexedEvent>,
        resync: bool,
        replaced_bytes: usize,
    ) {
        self.image.store(image.clone());
        self.applied.send_replace(image.index);
        let bytes = UPDATE_BYTES + events.len() * UPDATE_BYTES_PER_EVENT + replaced_bytes;
        let (updates, lease) = &mut *self.updates.lock();
        updates.send(Update { image, events: events.into(), resync }, bytes);
        // The newest update holds no old image.
        lease.resize(history.bytes + updates.bytes.saturating_sub(bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;

    fn image(entries: u64, odd: bool) -> Image {
        let mut image = Image::default();
        for index in 1..=entries {
            image.apply(RaftIndex(index), &Command::FinalizeFeature { name: "f".into(), level: (index % 7) as i16 });
        }
        if odd {
            image.next_producer_id += 1;
        }
        image
    }

    #[tokio::test]
    async fn images_that_differ_have_different_hashes() {
        let hashed = |image: Image| async move {
            let publisher = Arc::new(Publisher::new());
            publisher.hash_when_due(&image);
            publisher.hash_when_due(&Image { index: RaftIndex(1_001), ..image.clone() });
            let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(10);
            while publisher.newest_hash().is_none() {
                assert!(tokio::time::Instant::now() < deadline, "no hash was taken");
                tokio::task::yield_now().await;
            }
            publisher
        };
        let (ours, same, other) =
            (hashed(image(1_000, false)).await, hashed(image(1_000, false)).await, hashed(image(1_000, true)).await);
        let (index, hash) = same.newest_hash().unwrap();
        assert_eq!(index, RaftIndex(1_000), "every thousandth");
        assert_eq!(ours.newest_hash(), Some((index, hash)));
        let (index, hash) = other.newest_hash().unwrap();
        assert_ne!(ours.newest_hash(), Some((index, hash)));
    }

    #[tokio::test]
    async fn nothing_is_hashed_before_there_is_anything() {
        let publisher = Arc::new(Publisher::new());
        publisher.hash_when_due(&Image::default());
        tokio::task::yield_now().await;
        assert_eq!(publisher.newest_hash(), None, "index 0 stands for no hash");
    }

    #[test]
    fn the_newest_hash_stays() {
        let publisher = Publisher::new();
        [1_000, 3_000, 2_000].into_iter().for_each(|index| publisher.keep_hash(RaftIndex(index), index));
        assert_eq!(publisher.newest_hash(), Some((RaftIndex(3_000), 3_000)));
    }
}
