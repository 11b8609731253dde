//! A step of the image, as the `publisher` sends it to the rest of the node.

use super::event::IndexedEvent;
use super::image::Image;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};

/// Updates that a slow subscriber may fall behind by. Beyond that it must compare with the whole image.
const UPDATES_MAX: usize = 1_024;
/// Updates that wait whatever their size is, so that one large change does not make every subscriber lag.
const UPDATES_MIN: usize = 4;

/// A new image, and the events that led to it. A subscriber that missed some, because it lagged or a snapshot was
/// installed (`resync`), compares with the whole image once.
#[derive(Clone)]
pub struct Update {
    pub image: Arc<Image>,
    pub events: Arc<[IndexedEvent]>,
    /// A snapshot was installed, so `events` does not tell all changes.
    pub resync: bool,
}

/// Sends updates to all subscribers. Each waiting update keeps an old image alive, so they are bounded in bytes too.
pub struct UpdateSender {
    channel: broadcast::Sender<Weak<Update>>,
    /// The updates that a subscriber may still receive, each with its bytes.
    waiting: VecDeque<(Arc<Update>, usize)>,
    pub(crate) bytes: usize,
    bytes_max: usize,
}

impl UpdateSender {
    pub fn new(bytes_max: usize) -> UpdateSender {
        UpdateSender { channel: broadcast::Sender::new(UPDATES_MAX), waiting: VecDeque::new(), bytes: 0, bytes_max }
    }

    pub fn subscribe(&self) -> Updates {
        Updates { channel: self.channel.subscribe(), after_gap: None }
    }

    /// `bytes` is the memory that the update does not share with the one before it.
    pub fn send(&mut self, update: Update, bytes: usize) {
        let update = Arc::new(update);
        // Sending fails only while nobody listens, which is fine.
        let _ = self.channel.send(Arc::downgrade(&update));
        self.waiting.push_back((update, bytes));
        self.bytes += bytes;
        // An update without a weak reference has reached all subscribers.
        while let Some((oldest, bytes)) = self.waiting.front()
            && (Arc::weak_count(oldest) == 0 || self.bytes > self.bytes_max && self.waiting.len() > UPDATES_MIN)
        {
            self.bytes -= bytes;
            self.waiting.pop_front();
        }
    }
}

/// One subscription. It behaves like a receiver of tokio's broadcast channel.
pub struct Updates {
    channel: broadcast::Receiver<Weak<Update>>,
    after_gap: Option<Weak<Update>>,
}

impl Updates {
    pub async fn recv(&mut self) -> Result<Update, RecvError> {
        let next = match self.after_gap.take() {
            Some(next) => next,
            None => self.channel.recv().await?,
        };
        self.take(&next).map_err(RecvError::Lagged)
    }

    pub fn try_recv(&mut self) -> Result<Update, TryRecvError> {
        let next = self.after_gap.take().map_or_else(|| self.channel.try_recv(), Ok)?;
        self.take(&next).map_err(TryRecvError::Lagged)
    }

    /// Returns a subscription that begins now.
    pub fn resubscribe(&self) -> Updates {
        Updates { channel: self.channel.resubscribe(), after_gap: None }
    }

    /// Returns the update, or skips all that were dropped and returns their number.
    fn take(&mut self, next: &Weak<Update>) -> Result<Update, u64> {
        if let Some(update) = next.upgrade() {
            return Ok(Update::clone(&update));
        }
        let mut missed = 1;
        while let Ok(later) = self.channel.try_recv() {
            if later.strong_count() > 0 {
                self.after_gap = Some(later);
                break;
            }
            missed += 1;
        }
        Err(missed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::RaftIndex;

    #[test]
    fn a_stuck_subscriber_keeps_few_images_and_lags_once() {
        let mut sender = UpdateSender::new(10);
        let (mut stuck, mut quick) = (sender.subscribe(), sender.subscribe());
        let images =
            Vec::from_iter((0..100).map(|index| Arc::new(Image { index: RaftIndex(index), ..Image::default() })));
        let update = |image: &Arc<Image>| Update { image: image.clone(), events: Arc::new([]), resync: false };
        let kept = || images.iter().filter(|image| Arc::strong_count(image) > 1).count();
        for image in &images {
            sender.send(update(image), 1);
            assert_eq!(quick.try_recv().unwrap().image.index, image.index);
        }
        assert_eq!((kept(), stuck.try_recv().err()), (10, Some(TryRecvError::Lagged(90))));
        (90..100).for_each(|index| assert_eq!(stuck.try_recv().unwrap().image.index, RaftIndex(index)));
        sender.send(update(&images[99]), 1);
        assert_eq!(kept(), 1);
    }
}
