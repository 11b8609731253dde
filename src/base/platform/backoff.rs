//! Pauses that double after each failure, up to a limit.

use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    doublings: u32,
}

impl Backoff {
    pub const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max, doublings: 0 }
    }

    pub const fn from_millis(first: u64, max: u64) -> Backoff {
        Backoff::new(Duration::from_millis(first), Duration::from_millis(max))
    }

    /// Returns the pause after the failed attempt with this number, for a caller that counts itself. The first is 0.
    pub fn pause(&self, attempt: u32) -> Duration {
        self.first.saturating_mul(2u32.saturating_pow(attempt)).min(self.max)
    }

    /// Returns the pause that is due, and doubles the next one.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.pause(self.doublings);
        self.doublings = self.doublings.saturating_add(1);
        pause
    }

    pub fn reset(&mut self) {
        self.doublings = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit_until_a_reset() {
        let mut backoff = Backoff::from_millis(20, 100);
        assert_eq!([(); 5].map(|()| backoff.next_pause().as_millis()), [20, 40, 80, 100, 100]);
        backoff.reset();
        assert_eq!((backoff.next_pause().as_millis(), backoff.pause(u32::MAX).as_millis()), (20, 100));
    }
}
