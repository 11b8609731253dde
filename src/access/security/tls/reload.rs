//! Replaces a port's certificates when its files change.
//!
//! The contents are compared, because times and file events miss the swapped links of Kubernetes' secrets.

use super::credentials::{Contents, Credentials, PortSettings};
use arc_swap::ArcSwap;
use highwater_platform::clock;
use highwater_platform::tls::error::TlsError;
use parking_lot::Mutex;
use std::sync::Arc;

const DAY_SECONDS: i64 = 86_400;
/// The log warns once a day when less time than this is left.
const EXPIRY_WARNING_SECONDS: i64 = 14 * DAY_SECONDS;

/// The current credentials of one port.
pub struct WatchedCredentials {
    pub settings: PortSettings,
    current: ArcSwap<Credentials>,
    history: Mutex<History>,
}

struct History {
    in_use: Contents,
    /// The result of the last read; `None` if it failed.
    last_read: Option<Contents>,
    is_failure_reported: bool,
    expiry_warned_seconds: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reload {
    Unchanged,
    Done,
    /// Returned once for each bad content.
    Failed,
}

impl WatchedCredentials {
    pub(crate) fn load(settings: PortSettings) -> Result<Arc<WatchedCredentials>, TlsError> {
        let in_use = settings.read()?;
        let current = ArcSwap::from_pointee(settings.credentials(&in_use, None)?);
        let last_read = Some(in_use.clone());
        let history = Mutex::new(History { in_use, last_read, is_failure_reported: false, expiry_warned_seconds: 0 });
        Ok(Arc::new(WatchedCredentials { settings, current, history }))
    }

    pub fn current(&self) -> Arc<Credentials> {
        self.current.load_full()
    }

    /// Tells whether the files hold something that was refused, so that the old content is still in use.
    pub fn is_reload_failing(&self) -> bool {
        self.history.lock().is_failure_reported
    }

    /// Reads the files, which blocks. A change counts only when two reads in a row agree, because the files are
    /// replaced one by one. Refused files are tried again, because a certificate may become valid later.
    pub(crate) fn reload(&self) -> Reload {
        let (read, listener) = (self.settings.read(), &self.settings.name);
        let mut history = self.history.lock();
        self.warn_of_expiry(&mut history);
        if read.as_ref().ok() != history.last_read.as_ref() {
            (history.last_read, history.is_failure_reported) = (read.ok(), false);
            return Reload::Unchanged;
        }
        if read.as_ref().is_ok_and(|contents| *contents == history.in_use) {
            return Reload::Unchanged;
        }
        match read.and_then(|contents| Ok((self.settings.credentials(&contents, Some(&self.current()))?, contents))) {
            Ok((credentials, contents)) => {
                self.current.store(Arc::new(credentials));
                history.in_use = contents;
                logging::info!(listener, "reloaded the TLS files; new connections use them");
                Reload::Done
            }
            Err(_) if history.is_failure_reported => Reload::Unchanged,
            Err(error) => {
                history.is_failure_reported = true;
                logging::warn!(listener, %error, "cannot reload the TLS files; the old ones stay in use");
                Reload::Failed
            }
        }
    }

    fn warn_of_expiry(&self, history: &mut History) {
        let now = clock::wall_ms() / 1_000;
        let left = self.current().expiry_seconds - now;
        if left < EXPIRY_WARNING_SECONDS && now - history.expiry_warned_seconds >= DAY_SECONDS {
            history.expiry_warned_seconds = now;
            let (listener, hours_left) = (&self.settings.name, left / 3_600);
            logging::warn!(listener, hours_left, "renew the certificate or its CA, because one of them expires");
        }
    }
}
