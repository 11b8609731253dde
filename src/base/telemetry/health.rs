//! The health of this node, as `/readyz`, gRPC health and the log report it.

use futures::future::BoxFuture;
use std::fmt;
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// Returns this node's encoded facts for the verdict on health. The argument asks for thorough ones. The admin port
/// sets it, and the cluster port calls it.
pub type HealthFactsSource = Arc<OnceLock<Box<dyn Fn(bool) -> BoxFuture<'static, Option<Vec<u8>>> + Send + Sync>>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HealthState {
    /// The node does not serve clients yet. The text says what it waits for.
    Starting(String),
    Ready,
    /// The node no longer serves clients. The text says what it still does.
    Stopping(String),
}

impl HealthState {
    pub fn is_ready(&self) -> bool {
        matches!(self, HealthState::Ready)
    }
}

impl fmt::Display for HealthState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HealthState::Starting(reason) => write!(f, "starting: {reason}"),
            HealthState::Ready => f.write_str("ready"),
            HealthState::Stopping(reason) => write!(f, "stopping: {reason}"),
        }
    }
}

/// The health of this node. Cheap to clone; all clones share one state. Invariant: a stopping node never becomes ready
/// again.
#[derive(Clone)]
pub struct Health {
    state: watch::Sender<HealthState>,
}

impl Default for Health {
    fn default() -> Self {
        Health { state: watch::Sender::new(HealthState::Starting("the process has just begun".to_string())) }
    }
}

impl Health {
    pub fn watch(&self) -> watch::Receiver<HealthState> {
        self.state.subscribe()
    }

    pub fn starting(&self, reason: impl Into<String>) {
        self.set(HealthState::Starting(reason.into()));
    }

    pub fn ready(&self) {
        self.set(HealthState::Ready);
    }

    pub fn stopping(&self, reason: impl Into<String>) {
        self.set(HealthState::Stopping(reason.into()));
    }

    fn set(&self, new: HealthState) {
        self.state.send_if_modified(|state| {
            let stopping = matches!(state, HealthState::Stopping(_)) && !matches!(new, HealthState::Stopping(_));
            let changed = !stopping && *state != new;
            if changed {
                logging::info!("{new}");
                *state = new;
            }
            changed
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopping_node_is_never_ready_again() {
        let health = Health::default();
        assert!(!health.watch().borrow().is_ready());
        health.ready();
        assert!(health.watch().borrow().is_ready());
        health.stopping("handing over leaders");
        health.ready();
        assert_eq!(*health.watch().borrow(), HealthState::Stopping("handing over leaders".into()));
    }
}
