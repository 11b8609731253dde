//! Divides the free space of a file system: a part is kept for the metadata store, and partition logs share the rest.
//!
//! ```text
//! free space  ├── the metadata store (`keep`) ──┤── the reserve (`ask`) ──┤── records (`ask_above_reserve`) ──┤
//! ```
//!
//! So a full disk refuses produce requests, while the node can still commit metadata. In the reserve, logs can still be
//! compacted, rolled and closed.
//!
//! The free space is measured at most every few milliseconds, because each measurement is a system call. In between,
//! granted bytes are subtracted from the last measurement, so an append hardly notices that it asks. Disk quotas do not
//! show in the free space. A write beyond the quota fails by itself.

use super::free_space;
use crate::clock;
use parking_lot::Mutex;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// How long a measurement that shows free space is used.
const MEASURE_EVERY: Duration = Duration::from_millis(5);
/// How long a measurement that shows no free space is used. If there were no such time, each refusal would measure
/// again.
const MEASURE_EVERY_FULL: Duration = Duration::from_millis(1);
/// The most of the reserve that is left to small writes. A large reserve must not stop compaction, which frees space.
const SMALL_WRITES_BYTES_MAX: u64 = 16 << 20;

type Measure = Box<dyn Fn() -> io::Result<u64> + Send + Sync>;

/// The free space of one file system.
///
/// Invariant: `left` is at most the free space of the last measurement, minus the kept bytes and the bytes that were
/// granted since.
pub struct FreeSpace {
    measure: Measure,
    began: Instant,
    /// Bytes that [`ask`](Self::ask) does not give away.
    kept: AtomicU64,
    /// Further bytes that [`ask_above_reserve`](Self::ask_above_reserve) does not give away.
    reserve: AtomicU64,
    /// Bytes that `ask` may still grant before the next measurement.
    left: AtomicI64,
    /// Nanoseconds since `began` until which `left` is valid.
    valid_until: AtomicU64,
    /// When the free space was last measured. The lock is held during a measurement. Callers that arrive meanwhile wait
    /// for it and use its result.
    measured_at: Mutex<Option<Instant>>,
}

impl std::fmt::Debug for FreeSpace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FreeSpace").field("kept", &self.kept).field("left", &self.left).finish_non_exhaustive()
    }
}

impl FreeSpace {
    /// Watches the file system that holds `path`. No bytes are kept at first.
    pub fn of(path: &Path) -> Arc<FreeSpace> {
        let path = path.to_path_buf();
        FreeSpace::measured_by(move || free_space(&path))
    }

    /// As [`FreeSpace::of`], but `measure` returns the free bytes.
    pub fn measured_by(measure: impl Fn() -> io::Result<u64> + Send + Sync + 'static) -> Arc<FreeSpace> {
        Arc::new(FreeSpace {
            measure: Box::new(measure),
            began: clock::now(),
            kept: AtomicU64::new(0),
            reserve: AtomicU64::new(0),
            left: AtomicI64::new(0),
            valid_until: AtomicU64::new(0),
            measured_at: Mutex::new(None),
        })
    }

    /// Measures the free bytes now. The kept bytes are part of them.
    pub fn free(&self) -> io::Result<u64> {
        (self.measure)()
    }

    /// Keeps `bytes` for the caller. From now on [`ask`](FreeSpace::ask) refuses requests that would leave less free
    /// space than that.
    pub fn keep(&self, bytes: u64) {
        let mut measured_at = self.measured_at.lock();
        self.kept.store(bytes, Ordering::Relaxed);
        self.valid_until.store(0, Ordering::Release);
        *measured_at = None;
    }

    /// Grants `bytes` of the space that is not kept, or fails with `StorageFull`. Call it before a write that makes a
    /// file grow.
    pub fn ask(&self, bytes: u64) -> io::Result<()> {
        self.ask_leaving(bytes, 0)
    }

    /// As [`ask`](FreeSpace::ask), but leaves the reserve free too.
    pub fn ask_above_reserve(&self, bytes: u64) -> io::Result<()> {
        self.ask_leaving(bytes, i64::try_from(self.reserve.load(Ordering::Relaxed)).unwrap_or(i64::MAX))
    }

    /// As [`ask`](FreeSpace::ask), for large writes. Leaves a part of the reserve to small ones, such as markers.
    pub fn ask_most_of_reserve(&self, bytes: u64) -> io::Result<()> {
        self.ask_leaving(bytes, i64::try_from(self.left_to_small_writes()).unwrap_or(i64::MAX))
    }

    /// Measures how many bytes [`ask_most_of_reserve`](FreeSpace::ask_most_of_reserve) can grant now.
    pub fn room_for_large_writes(&self) -> u64 {
        let withheld = self.kept.load(Ordering::Relaxed).saturating_add(self.left_to_small_writes());
        // The next request measures again too, so that it sees the space that was freed just now.
        *self.measured_at.lock() = None;
        self.free().map_or(u64::MAX, |free| free.saturating_sub(withheld))
    }

    fn left_to_small_writes(&self) -> u64 {
        (self.reserve.load(Ordering::Relaxed) / 8).min(SMALL_WRITES_BYTES_MAX)
    }

    pub fn set_reserve(&self, bytes: u64) {
        self.reserve.store(bytes, Ordering::Relaxed);
    }

    /// Returns the kept bytes and the reserve together.
    pub fn withheld(&self) -> u64 {
        self.kept.load(Ordering::Relaxed).saturating_add(self.reserve.load(Ordering::Relaxed))
    }

    fn ask_leaving(&self, bytes: u64, floor: i64) -> io::Result<()> {
        let wanted = i64::try_from(bytes).unwrap_or(i64::MAX);
        if self.is_valid() && self.take(wanted, floor) {
            return Ok(());
        }
        let mut measured_at = self.measured_at.lock();
        let now = clock::now();
        let age_max = if self.is_valid() { MEASURE_EVERY_FULL } else { MEASURE_EVERY };
        if measured_at.is_none_or(|at| now.saturating_duration_since(at) >= age_max) {
            // If the free space cannot be measured, leave it to the write to fail.
            let Ok(free) = self.free() else { return Ok(()) };
            let kept = i64::try_from(self.kept.load(Ordering::Relaxed)).unwrap_or(i64::MAX);
            self.left.store(i64::try_from(free).unwrap_or(i64::MAX).saturating_sub(kept), Ordering::Release);
            let until = now.saturating_duration_since(self.began) + MEASURE_EVERY;
            self.valid_until.store(nanoseconds(until), Ordering::Release);
            *measured_at = Some(now);
        }
        if self.take(wanted, floor) { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    fn is_valid(&self) -> bool {
        nanoseconds(clock::now().saturating_duration_since(self.began)) < self.valid_until.load(Ordering::Acquire)
    }

    /// Subtracts `wanted` from the bytes left. Returns false, and subtracts nothing, if less than `floor` would stay.
    fn take(&self, wanted: i64, floor: i64) -> bool {
        if self.left.fetch_sub(wanted, Ordering::Relaxed) >= wanted.saturating_add(floor) {
            return true;
        }
        self.left.fetch_add(wanted, Ordering::Relaxed);
        false
    }
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::is_full;

    /// Returns a file system with so many free bytes, these bytes, and a count of the measurements.
    fn disk(free: u64) -> (Arc<FreeSpace>, Arc<AtomicU64>, Arc<AtomicU64>) {
        let (free, looks) = (Arc::new(AtomicU64::new(free)), Arc::new(AtomicU64::new(0)));
        let (now, count) = (free.clone(), looks.clone());
        let space = FreeSpace::measured_by(move || {
            count.fetch_add(1, Ordering::Relaxed);
            Ok(now.load(Ordering::Relaxed))
        });
        (space, free, looks)
    }

    /// Asks until the answer is the expected one, because an old measurement may hold for some milliseconds.
    fn soon(space: &FreeSpace, bytes: u64, granted: bool) {
        let until = clock::now() + Duration::from_secs(10);
        while space.ask(bytes).is_ok() != granted {
            assert!(clock::now() < until, "asked for {bytes} bytes, expected granted = {granted}: {space:?}");
            std::thread::yield_now();
        }
    }

    #[test]
    fn kept_space_is_refused_to_others() {
        let (space, free, _) = disk(1000);
        space.ask(1000).unwrap();
        space.keep(600);
        assert!(is_full(&space.ask(401).unwrap_err()));
        soon(&space, 400, true);
        free.store(599, Ordering::Relaxed);
        soon(&space, 1, false);
        free.store(700, Ordering::Relaxed);
        soon(&space, 100, true);
    }

    #[test]
    fn bytes_granted_since_the_last_measurement_count() {
        let (space, free, _) = disk(100);
        space.ask(60).unwrap();
        free.store(40, Ordering::Relaxed);
        assert!(space.ask(60).is_err(), "60 of the 100 bytes were granted already");
    }

    #[test]
    fn frequent_requests_measure_rarely() {
        let (space, _, looks) = disk(1 << 40);
        let began = clock::now();
        (0..100_000).for_each(|_| space.ask(1).unwrap());
        let most = began.elapsed().as_millis() / MEASURE_EVERY.as_millis() + 2;
        assert!(u128::from(looks.load(Ordering::Relaxed)) <= most);
    }

    #[test]
    fn a_disk_that_cannot_be_measured_refuses_nothing() {
        FreeSpace::measured_by(|| Err(io::ErrorKind::Other.into())).ask(u64::MAX).unwrap();
        let folder = tempfile::tempdir().unwrap();
        FreeSpace::of(folder.path()).ask(1).unwrap();
        assert!(FreeSpace::of(folder.path()).ask(1 << 62).is_err());
    }
}
