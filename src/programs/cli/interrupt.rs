//! Lets a command finish its present step after Ctrl-C, SIGTERM or SIGHUP.

use std::io;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// Waits for Ctrl-C, SIGTERM, or the end of the terminal.
pub struct StopSignals {
    signals: [tokio::signal::unix::Signal; 3],
}

impl StopSignals {
    pub fn new() -> io::Result<StopSignals> {
        let signals =
            [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?, signal(SignalKind::hangup())?];
        Ok(StopSignals { signals })
    }

    pub async fn next(&mut self) {
        let [interrupt, terminate, hangup] = &mut self.signals;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    }
}

pub(crate) struct Interrupt(watch::Receiver<bool>);

impl Interrupt {
    /// From now on, these signals no longer end the process.
    pub(crate) fn catch() -> io::Result<Interrupt> {
        let mut signals = StopSignals::new()?;
        let (flag, watcher) = watch::channel(false);
        tokio::spawn(async move {
            signals.next().await;
            flag.send_replace(true);
        });
        Ok(Interrupt(watcher))
    }

    pub(crate) fn has_come(&self) -> bool {
        *self.0.borrow()
    }

    pub(crate) async fn wait(&mut self) {
        let _ = self.0.wait_for(|has_come| *has_come).await;
    }
}
