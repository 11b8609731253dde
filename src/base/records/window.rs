//! The buffer between a decoder, which writes to its end, and a reader, which consumes from its start.

/// Decompressed bytes that nobody has read yet.
///
/// Invariant: `start <= end <= bytes.len()`. The bytes behind `end` are free to be written to.
#[derive(Default)]
pub(crate) struct Window {
    bytes: Vec<u8>,
    start: usize,
    end: usize,
}

impl Window {
    pub(crate) fn unread(&self) -> &[u8] {
        &self.bytes[self.start..self.end]
    }

    pub(crate) fn consume(&mut self, count: usize) {
        self.start += count;
        assert!(self.start <= self.end, "no more than the unread bytes is consumed");
    }

    /// Returns at least `count` bytes to write to, right behind the unread ones.
    pub(crate) fn room(&mut self, count: usize) -> &mut [u8] {
        if self.bytes.len() - self.end < count {
            self.bytes.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
            if self.bytes.len() < self.end + count {
                self.bytes.resize(self.end + count, 0);
            }
        }
        &mut self.bytes[self.end..]
    }

    /// Adds `count` bytes to the unread ones, after they were written to the start of the room.
    pub(crate) fn grow(&mut self, count: usize) {
        self.end += count;
        assert!(self.end <= self.bytes.len(), "a window grows only by the bytes that `room` returned");
    }

    /// Drops the unread bytes. The buffer stays.
    pub(crate) fn clear(&mut self) {
        (self.start, self.end) = (0, 0);
    }

    /// Size of the buffer, which holds read, unread and free bytes.
    pub(crate) fn buffer_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the unread bytes alone.
    pub(crate) fn into_vec(mut self) -> Vec<u8> {
        self.bytes.truncate(self.end);
        self.bytes.drain(..self.start);
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_moves_what_is_unread_to_its_front() {
        let mut window = Window::default();
        window.room(10)[..10].copy_from_slice(b"0123456789");
        window.grow(10);
        window.consume(7);
        assert_eq!(window.room(7).len(), 7);
        assert_eq!(window.unread(), b"789");
        window.room(2)[..2].copy_from_slice(b"ab");
        window.grow(2);
        assert_eq!(window.unread(), b"789ab");
        assert_eq!(window.into_vec(), b"789ab");
    }
}
