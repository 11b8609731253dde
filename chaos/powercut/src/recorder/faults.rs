//! The faults that the control file sets now. Without faults a check is one load.

use super::data::Span;
use super::{below, lock_mutex};
use crate::control::{Fault, LINES_START, SIZE};
use crate::sys;
use std::io;
use std::ops::Range;
use std::os::fd::RawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

const PAGE_BYTES: u64 = 4096;
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Faults {
    /// The mapped control file, which another process writes.
    page: *const u8,
    seen: AtomicU64,
    any: AtomicBool,
    active_faults: Mutex<Vec<Fault>>,
    /// When the slow disk will have served all reads so far.
    busy_until: Mutex<Option<Instant>>,
}

// SAFETY: the mapping lives as long as the process and is only read, its generation atomically.
unsafe impl Send for Faults {}
// SAFETY: as above.
unsafe impl Sync for Faults {}

impl Faults {
    pub fn open(control: &Path) -> io::Result<Faults> {
        let file = sys::open(control, sys::O_RDWR | sys::O_CREAT)?;
        sys::set_len(file.0, SIZE as u64)?;
        // SAFETY: a fresh shared mapping of a file of this length, never unmapped.
        let page = unsafe { libc::mmap(std::ptr::null_mut(), SIZE, libc::PROT_READ, libc::MAP_SHARED, file.0, 0) };
        if page == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let (seen, any) = (AtomicU64::new(0), AtomicBool::new(false));
        let page = page.cast();
        Ok(Faults { page, seen, any, active_faults: Mutex::default(), busy_until: Mutex::default() })
    }

    fn number(&self, at: usize) -> u64 {
        // SAFETY: within the mapping and aligned, since the mapping is page-aligned.
        unsafe { &*self.page.add(at).cast::<AtomicU64>() }.load(Ordering::Acquire)
    }

    fn are_any(&self) -> bool {
        let generation = self.number(0);
        if generation != self.seen.load(Ordering::Acquire) && generation.is_multiple_of(2) {
            let mut active_faults = lock_mutex(&self.active_faults);
            let length = (self.number(8) as usize).min(SIZE - LINES_START);
            let mut lines = vec![0u8; length];
            // SAFETY: within the mapping; a torn read is noticed by the generation and read again at the next call.
            unsafe { std::ptr::copy_nonoverlapping(self.page.add(LINES_START), lines.as_mut_ptr(), length) };
            if self.number(0) == generation {
                *active_faults = lines.split(|byte| *byte == b'\n').filter_map(Fault::parse).collect();
                self.any.store(!active_faults.is_empty(), Ordering::Release);
                self.seen.store(generation, Ordering::Release);
            }
        }
        self.any.load(Ordering::Acquire)
    }

    /// Returns the errno with which a change of an open file must fail, if it must.
    pub fn on_change(&self, fd: RawFd, span: &Span, size: u64) -> Option<i32> {
        if !self.are_any() {
            return None;
        }
        let path = sys::path_of(fd).ok()?;
        let freezes = |fault: &Fault| matches!(fault, Fault::Frozen { below: folder } if below(&path, folder.as_os_str().as_bytes()));
        while self.are_any() && lock_mutex(&self.active_faults).iter().any(freezes) {
            std::thread::sleep(STALL_CHECK_INTERVAL);
        }
        let end = match span {
            Span::At { offset, length } => offset.saturating_add(*length),
            Span::Length(end) | Span::Reach(end) => *end,
            Span::Cursor { .. } => 0,
        };
        let mut active_faults = lock_mutex(&self.active_faults);
        active_faults.retain(|fault| bad_page(fault, &path).is_none_or(|bad| !replaces(span, size, &bad)));
        if active_faults.iter().filter_map(|fault| bad_page(fault, &path)).any(|bad| touches(span, &bad)) {
            return Some(libc::EIO);
        }
        for fault in active_faults.iter_mut() {
            match fault {
                Fault::Write { below: folder } if below(&path, folder.as_os_str().as_bytes()) => {
                    return Some(libc::EIO);
                }
                Fault::Full { below: folder, bytes } if below(&path, folder.as_os_str().as_bytes()) => {
                    let growth = end.saturating_sub(size);
                    if growth > *bytes {
                        return Some(libc::ENOSPC);
                    }
                    *bytes -= growth;
                    if matches!(span, Span::Length(_)) {
                        *bytes = bytes.saturating_add(size.saturating_sub(end));
                    }
                }
                _ => {}
            }
        }
        None
    }

    /// Returns the errno with which a sync of an open file or folder must fail, if it must.
    pub fn on_sync(&self, fd: RawFd) -> Option<i32> {
        if !self.are_any() {
            return None;
        }
        let path = sys::path_of(fd).ok()?;
        let fails = |fault: &Fault| matches!(fault, Fault::Sync { below: folder } if below(&path, folder.as_os_str().as_bytes()));
        lock_mutex(&self.active_faults).iter().any(fails).then_some(libc::EIO)
    }

    /// Waits as long as a slow disk takes for a sync of an open file or folder.
    pub fn delay_sync(&self, fd: RawFd) {
        let Some(path) = self.are_any().then(|| sys::path_of(fd).ok()).flatten() else { return };
        let delay_ms = lock_mutex(&self.active_faults).iter().find_map(|fault| match fault {
            Fault::SlowSync { below: folder, ms } if below(&path, folder.as_os_str().as_bytes()) => Some(*ms),
            _ => None,
        });
        std::thread::sleep(Duration::from_millis(delay_ms.unwrap_or(0)));
    }

    /// Returns whether an open file holds an old error, and forgets that error.
    pub fn take_old_error(&self, fd: RawFd) -> bool {
        let Some(path) = self.are_any().then(|| sys::path_of(fd).ok()).flatten() else { return false };
        let mut active_faults = lock_mutex(&self.active_faults);
        let before = active_faults.len();
        active_faults.retain(|fault| !matches!(fault, Fault::OldError { file } if file.as_os_str().as_bytes() == path));
        active_faults.len() < before
    }

    /// Waits while a syncfs through `path` is stalled. Returns whether it then takes effect.
    pub fn on_syncfs(&self, path: &[u8]) -> bool {
        let is_set =
            |is_it: &dyn Fn(&Fault) -> bool| self.are_any() && lock_mutex(&self.active_faults).iter().any(is_it);
        let covers = |folder: &Path| below(path, folder.as_os_str().as_bytes());
        while is_set(&|fault| matches!(fault, Fault::StalledSyncfs { below } if covers(below))) {
            std::thread::sleep(STALL_CHECK_INTERVAL);
        }
        !is_set(&|fault| matches!(fault, Fault::IgnoredSyncfs { below } if covers(below)))
    }

    /// Returns the paths below which syncs fail.
    pub fn failing_syncs(&self) -> Vec<PathBuf> {
        if !self.are_any() {
            return Vec::new();
        }
        let path_of = |fault: &Fault| if let Fault::Sync { below } = fault { Some(below.clone()) } else { None };
        lock_mutex(&self.active_faults).iter().filter_map(path_of).collect()
    }

    /// Waits as long as a slow disk takes for a read, behind earlier reads. Returns false if the read may not wait;
    /// it must then fail with EAGAIN.
    pub fn on_read(&self, fd: RawFd, bytes: u64, may_wait: bool) -> bool {
        if !self.are_any() {
            return true;
        }
        let Ok(path) = sys::path_of(fd) else { return true };
        let rate = lock_mutex(&self.active_faults).iter().find_map(|fault| match fault {
            Fault::SlowRead { below: folder, bytes_per_second } if below(&path, folder.as_os_str().as_bytes()) => {
                Some(*bytes_per_second)
            }
            _ => None,
        });
        let Some(rate) = rate else { return true };
        if may_wait {
            let until = {
                let (mut busy_until, now) = (lock_mutex(&self.busy_until), Instant::now());
                let takes = Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
                let until = busy_until.map_or(now, |until| until.max(now)) + takes;
                *busy_until = Some(until);
                until
            };
            std::thread::sleep(until.saturating_duration_since(Instant::now()));
        }
        may_wait
    }

    /// Returns how many of the bytes at `offset` lie before the first bad page.
    pub fn readable(&self, fd: RawFd, offset: u64, bytes: u64) -> u64 {
        let Some(path) = self.are_any().then(|| sys::path_of(fd).ok()).flatten() else { return bytes };
        let active_faults = lock_mutex(&self.active_faults);
        let ahead = active_faults.iter().filter_map(|fault| bad_page(fault, &path)).filter(|bad| offset < bad.end);
        ahead.map(|bad| bad.start.saturating_sub(offset)).fold(bytes, u64::min)
    }

    /// Whether a read through this descriptor goes to a disk that lacks the file's bytes.
    pub fn finds_nothing(&self, fd: RawFd) -> bool {
        let Some(path) = self.are_any().then(|| sys::path_of(fd).ok()).flatten() else { return false };
        let is_it = |fault: &Fault| matches!(fault, Fault::OnlyCached { file } if file.as_os_str().as_bytes() == path);
        lock_mutex(&self.active_faults).iter().any(is_it)
            && crate::call!(SYS_fcntl, fd, libc::F_GETFL) & libc::O_DIRECT as isize != 0
    }

    /// Gives back the space of a removed file.
    pub fn give_back(&self, bytes: u64) {
        if self.are_any() {
            for fault in lock_mutex(&self.active_faults).iter_mut() {
                if let Fault::Full { bytes: left, .. } = fault {
                    *left = left.saturating_add(bytes);
                }
            }
        }
    }
}

/// Returns the bytes of the file at `path` that this fault makes unreadable.
fn bad_page(fault: &Fault, path: &[u8]) -> Option<Range<u64>> {
    let Fault::BadPage { file, page } = fault else { return None };
    (file.as_os_str().as_bytes() == path).then(|| page * PAGE_BYTES..(page + 1) * PAGE_BYTES)
}

/// Whether a file of `size` bytes has none of the page's old bytes after this change.
fn replaces(span: &Span, size: u64, page: &Range<u64>) -> bool {
    match *span {
        _ if size <= page.start => true,
        Span::At { offset, length } => offset <= page.start && offset + length >= page.end,
        Span::Length(length) => length <= page.start,
        Span::Cursor { .. } | Span::Reach(_) => false,
    }
}

fn touches(span: &Span, page: &Range<u64>) -> bool {
    match *span {
        Span::At { offset, length } => offset < page.end && offset + length > page.start,
        Span::Length(length) => page.contains(&length),
        Span::Cursor { .. } | Span::Reach(_) => false,
    }
}
