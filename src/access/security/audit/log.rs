//! Queues audit lines for a worker that writes them. A call never waits for the disk, because operators need the admin
//! port most when a disk fails.

use super::entry::{Class, Entry};
use super::files::AuditFiles;
use super::queue::Queue;
use highwater_config::admin::{AUDIT_FILE, AUDIT_FILE_BYTES};
use highwater_config::node::NodeConfig;
use highwater_platform::threads::inbox::{self, Inbox, Sender, Taken};
use highwater_platform::threads::worker::{self, Next, Worker};
use highwater_platform::{clock, disk, simulated};
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

const BUDGET_PERIOD: Duration = Duration::from_secs(10);

/// Cheap to clone. The worker ends with the last clone.
#[derive(Clone)]
pub struct AuditLog {
    queue: Arc<Mutex<Queue>>,
    wake: Arc<Sender<()>>,
    path: Arc<Path>,
}

impl AuditLog {
    /// Starts the log if any port is protected or a file is configured. Fails if the file cannot be written.
    pub fn start(config: &NodeConfig, is_protected: bool) -> Result<Option<AuditLog>, String> {
        let path = match config.kafka.text(AUDIT_FILE) {
            // The log is appended to outside the platform's seam, and a simulated node has no real directory.
            "" if is_protected && !simulated::is_running() => config.data_dir.join("audit.log"),
            "" => return Ok(None),
            path => path.into(),
        };
        let files = AuditFiles { path, file_bytes: config.kafka.get(AUDIT_FILE_BYTES) };
        // A node must be able to start on a full disk.
        if let Err(error) = files.append("")
            && !disk::is_full(&error)
        {
            return Err(format!("{AUDIT_FILE}: cannot write {}: {error}", files.path.display()));
        }
        let (wake, woken) = inbox::bounded(1);
        let log = AuditLog { queue: Arc::default(), wake: Arc::new(wake), path: files.path.as_path().into() };
        let writer = Writer { files, queue: log.queue.clone(), woken, period_end: clock::now() + BUDGET_PERIOD };
        worker::start("audit", log.wake.signal(), writer)
            .map_err(|error| format!("cannot start the thread of the audit log: {error}"))?;
        Ok(Some(log))
    }

    /// Returns the path of the newest file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn begin(self, entry: Entry) -> AuditedCall {
        AuditedCall { entry, log: self }
    }

    /// Queues a line. `entry` gets the caller, and runs only if the line is not omitted, so a flood costs little.
    /// Lines with the same fingerprint repeat each other, and only the first one of a period is written.
    pub fn record(&self, class: Class, caller: &str, fingerprint: Option<u64>, entry: impl FnOnce(&str) -> Entry) {
        let is_admitted = self.queue.lock().admit(class, caller, fingerprint);
        if is_admitted {
            self.push(&entry(caller));
        }
    }

    fn push(&self, entry: &Entry) {
        let line = entry.line();
        self.queue.lock().push(&line);
        self.wake.try_send(());
    }
}

/// A call under way. Its line is queued when it is dropped, so a caller cannot avoid the log by hanging up.
pub struct AuditedCall {
    pub entry: Entry,
    log: AuditLog,
}

impl Drop for AuditedCall {
    fn drop(&mut self) {
        let Entry { class, caller, is_polled, .. } = &self.entry;
        let is_admitted = match is_polled.then(|| self.entry.call()) {
            Some(call) => self.log.queue.lock().admit_poll(*class, caller, call),
            None => self.log.queue.lock().admit(*class, caller, None),
        };
        if is_admitted {
            self.log.push(&self.entry);
        }
    }
}

struct Writer {
    files: AuditFiles,
    queue: Arc<Mutex<Queue>>,
    woken: Inbox<()>,
    period_end: Instant,
}

impl Worker for Writer {
    fn step(&mut self) -> Next {
        let taken = self.woken.take();
        if taken == Taken::Closed || clock::now() >= self.period_end {
            self.queue.lock().end_period();
            self.period_end = clock::now() + BUDGET_PERIOD;
        }
        let lines = std::mem::take(&mut self.queue.lock().lines);
        if !lines.is_empty()
            && let Err(error) = self.files.append(&lines)
        {
            let path = self.files.path.display();
            for line in lines.lines() {
                logging::error!("cannot write to the audit log {path}: {error}; the line is {line}");
            }
        }
        match taken {
            Taken::Item(()) => Next::Now,
            Taken::Empty => Next::At(self.period_end),
            Taken::Closed => Next::Done,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_polled_call_has_one_line_a_minute_for_each_object() {
        let log = AuditLog {
            queue: Arc::default(),
            wake: Arc::new(inbox::bounded(1).0),
            path: Path::new("audit.log").into(),
        };
        for period in 0..12 {
            for topic in ["orders", "orders", "payments"] {
                let from = ([127, 0, 0, 1], 1_000 + period).into();
                let mut call = log.clone().begin(Entry::new(Class::Read, "ann", from, "Records/Read"));
                call.entry.is_polled = true;
                call.entry.set_object(Some(json!({ "topic": topic })));
            }
            log.queue.lock().end_period();
        }
        assert_eq!(log.queue.lock().lines.lines().count(), 4);
    }

    #[test]
    fn an_abandoned_call_leaves_one_short_line() {
        let log = AuditLog {
            queue: Arc::default(),
            wake: Arc::new(inbox::bounded(1).0),
            path: Path::new("audit.log").into(),
        };
        let mut call =
            log.clone().begin(Entry::new(Class::Change, "a\nb", ([127, 0, 0, 1], 1).into(), "Topics/Delete"));
        call.entry.set_object(Some(json!({ "name": "€".repeat(10_000) })));
        drop(call);
        let lines = &log.queue.lock().lines;
        assert!(lines.len() < 1_000 && lines.lines().count() == 1 && lines.contains("Cancelled"), "{lines}");
    }
}
