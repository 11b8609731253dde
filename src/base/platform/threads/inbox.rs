//! The queue from an owner to its worker. Each item wakes the worker, and so does the end of the owner.

use super::condition::Condition;
use super::worker::Signal;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

/// The owner's end. Dropping it closes the queue.
pub struct Sender<T>(Arc<Shared<T>>);

/// The worker's end. Dropping it drops the waiting items, and refuses later ones.
pub struct Inbox<T>(Arc<Shared<T>>);

#[derive(Debug, PartialEq, Eq)]
pub enum Taken<T> {
    Item(T),
    Empty,
    /// The sender is gone, and all its items were taken.
    Closed,
}

struct Shared<T> {
    queue: Mutex<Queue<T>>,
    items_max: usize,
    has_room: Condition,
    signal: Signal,
}

struct Queue<T> {
    items: VecDeque<T>,
    is_closed: bool,
}

/// Makes a queue in which up to `items_max` items wait.
pub fn bounded<T>(items_max: usize) -> (Sender<T>, Inbox<T>) {
    let queue = Mutex::new(Queue { items: VecDeque::new(), is_closed: false });
    let shared = Arc::new(Shared { queue, items_max, has_room: Condition::default(), signal: Signal::default() });
    (Sender(shared.clone()), Inbox(shared))
}

impl<T> Sender<T> {
    /// Returns the signal to start the worker with.
    pub fn signal(&self) -> &Signal {
        &self.0.signal
    }

    /// Queues an item, after a wait for room. Returns false if the worker has ended.
    pub fn send(&self, item: T) -> bool {
        self.push(item, true)
    }

    /// Queues an item. Returns false if the queue is full, or the worker has ended.
    pub fn try_send(&self, item: T) -> bool {
        self.push(item, false)
    }

    fn push(&self, item: T, may_wait: bool) -> bool {
        let is_full = |queue: &Queue<T>| queue.items.len() >= self.0.items_max;
        let mut queue = self.0.queue.lock();
        self.0.has_room.wait_while(&mut queue, |queue| may_wait && is_full(queue) && !queue.is_closed);
        if queue.is_closed || is_full(&queue) {
            return false;
        }
        queue.items.push_back(item);
        drop(queue);
        self.0.signal.wake();
        true
    }
}

impl<T> Inbox<T> {
    /// Takes the oldest item, without a wait.
    pub fn take(&self) -> Taken<T> {
        let mut queue = self.0.queue.lock();
        self.0.has_room.notify_one();
        match queue.items.pop_front() {
            Some(item) => Taken::Item(item),
            None if queue.is_closed => Taken::Closed,
            None => Taken::Empty,
        }
    }

    /// Takes all waiting items, without a wait.
    pub fn take_all(&self) -> Taken<Vec<T>> {
        let mut queue = self.0.queue.lock();
        self.0.has_room.notify_all();
        match (queue.items.is_empty(), queue.is_closed) {
            (false, _) => Taken::Item(queue.items.drain(..).collect()),
            (true, true) => Taken::Closed,
            (true, false) => Taken::Empty,
        }
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        self.0.queue.lock().is_closed = true;
        self.0.signal.wake();
    }
}

impl<T> Drop for Inbox<T> {
    fn drop(&mut self) {
        let closed = Queue { items: VecDeque::new(), is_closed: true };
        let _dropped_without_the_lock = std::mem::replace(&mut *self.0.queue.lock(), closed);
        self.0.has_room.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::super::worker::{self, Next};
    use super::*;

    #[test]
    fn a_worker_gets_all_items_in_order_and_ends_with_its_sender() {
        let (sender, inbox) = bounded(2);
        let seen = Arc::new(Mutex::new(Vec::new()));
        let own = seen.clone();
        let step = move || match inbox.take() {
            Taken::Item(number) => {
                own.lock().push(number);
                Next::Now
            }
            Taken::Empty => Next::WhenWoken,
            Taken::Closed => Next::Done,
        };
        let worker = worker::start("test", sender.signal(), step).unwrap();
        assert!((0..500).all(|number| sender.send(number)));
        drop(sender);
        worker.join();
        assert_eq!(*seen.lock(), Vec::from_iter(0..500));
    }

    #[test]
    fn a_full_queue_and_an_ended_worker_refuse_items() {
        let (sender, inbox) = bounded(2);
        assert_eq!([1, 2, 3].map(|number| sender.try_send(number)), [true, true, false]);
        assert_eq!((inbox.take_all(), inbox.take_all()), (Taken::Item(vec![1, 2]), Taken::Empty));
        drop(inbox);
        assert!(!sender.send(4));
    }
}
