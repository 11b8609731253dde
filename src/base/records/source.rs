//! The bytes of a batch's records, read in order. A compressed batch is never in memory as a whole.

use super::decoder::Decoder;
use super::error::RecordError;
use super::window::Window;

/// Bytes that are read in order.
pub(super) trait Source {
    /// The next bytes: at least `count`, or all that are left.
    fn peek(&mut self, count: usize) -> Result<&[u8], RecordError>;

    /// Moves on by `count` bytes. False if there are fewer.
    fn skip(&mut self, count: usize) -> Result<bool, RecordError>;
}

impl Source for &[u8] {
    #[inline]
    fn peek(&mut self, _count: usize) -> Result<&[u8], RecordError> {
        Ok(self)
    }

    #[inline]
    fn skip(&mut self, count: usize) -> Result<bool, RecordError> {
        let rest = self.get(count..);
        *self = rest.unwrap_or_default();
        Ok(rest.is_some())
    }
}

pub(super) struct Decompressed<'a> {
    pub decoder: Decoder<'a>,
    pub window: &'a mut Window,
}

impl Source for Decompressed<'_> {
    #[inline]
    fn peek(&mut self, count: usize) -> Result<&[u8], RecordError> {
        while self.window.unread().len() < count && self.decoder.fill(self.window)? {}
        Ok(self.window.unread())
    }

    #[inline]
    fn skip(&mut self, count: usize) -> Result<bool, RecordError> {
        let mut left = count;
        loop {
            let there = self.window.unread().len();
            self.window.consume(left.min(there));
            if left <= there {
                return Ok(true);
            }
            left -= there;
            // Refuse a length beyond the bound here, and not only after the stream has given all its bytes.
            self.decoder.check_room(left)?;
            if !self.decoder.fill(self.window)? {
                return Ok(false);
            }
        }
    }
}
