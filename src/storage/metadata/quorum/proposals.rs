//! Lets commands into the Raft core one at a time, and the cluster's own before those of clients.
//!
//! The core's queue is long. The core writes all commands in it, each with a flush, before it commits any of them or
//! sends a heartbeat. So commands wait here instead.
//!
//! ```text
//! topics, groups, configs … ─→ the clients' permits ─→ first of the clients ─┐
//! fences, ISR changes …     ─→ the urgent permits ───────────────────────────┴→ turn ─→ the core has written it
//! ```

use super::error::ProposeError;
use crate::command::{Answer, Command};
use crate::raft::state_machine::Raft;
use crate::raft::types::{RaftMetrics, WatchReceiver};
use highwater_ids::RaftIndex;
use highwater_platform::clock;
use highwater_telemetry::timings;
use openraft::ServerState;
use openraft::errors::{ClientWriteError, RaftError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore, oneshot, watch};

/// The uncommitted commands of one lane, in KiB. One AppendEntries can carry them.
const LANE_KIB_MAX: usize = 1 << 10;
/// A command counts as at least this large.
const COMMAND_KIB_MIN: u32 = 4;

type Outcome = Result<(RaftIndex, Answer), ProposeError>;

pub(super) struct Proposals {
    raft: Raft,
    urgent_kib: Semaphore,
    clients_kib: Semaphore,
    are_clients_held: watch::Sender<bool>,
    first_client: Mutex<()>,
    turn: Mutex<()>,
}

impl Proposals {
    pub(super) fn new(raft: Raft) -> Proposals {
        Proposals {
            raft,
            urgent_kib: Semaphore::new(LANE_KIB_MAX),
            clients_kib: Semaphore::new(LANE_KIB_MAX),
            are_clients_held: watch::Sender::new(false),
            first_client: Mutex::new(()),
            turn: Mutex::new(()),
        }
    }

    /// Makes the commands of clients wait, except for those that can free disk space.
    pub(super) fn hold_clients(&self, are_held: bool) {
        self.are_clients_held.send_if_modified(|held| std::mem::replace(held, are_held) != are_held);
    }

    /// The work has a task of its own, so that it keeps its permits until the core has answered.
    pub(super) async fn commit(self: Arc<Self>, command: Command, bytes: u64, timeout: Duration) -> Outcome {
        let ((mut caller, outcome), term) = (oneshot::channel(), self.raft.metrics().borrow_watched().current_term);
        let kib = u32::try_from(bytes.div_ceil(1_024)).unwrap_or(u32::MAX).max(COMMAND_KIB_MIN);
        tokio::spawn(async move {
            let (_permits, turn) = tokio::select! {
                biased;
                () = caller.closed() => return,
                admitted = self.admit(&command, kib) => admitted,
            };
            let _ = caller.send(self.write(command, turn, term, timeout).await);
        });
        match tokio::time::timeout(timeout, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(ProposeError::Fatal("the node is stopping".to_string())),
            Err(_) => Err(ProposeError::Unknown(timeout)),
        }
    }

    /// Returns the command's permits, and its turn.
    async fn admit<'a>(&'a self, command: &Command, kib: u32) -> (impl Send + use<'a>, impl Send + use<'a>) {
        let (permits, first_client) = if is_urgent(command) {
            (self.urgent_kib.acquire_many(kib).await, None)
        } else {
            if !matches!(
                command,
                Command::DeleteTopics { .. } | Command::SetConfigs { .. } | Command::CommitTier { .. }
            ) {
                drop(self.are_clients_held.subscribe().wait_for(|are_held| !are_held).await);
            }
            (self.clients_kib.acquire_many(kib).await, Some(self.first_client.lock().await))
        };
        (permits, (self.turn.lock().await, first_client))
    }

    async fn write(&self, command: Command, turn: impl Send, term: u64, timeout: Duration) -> Outcome {
        let (mut metrics, begun) = (self.raft.metrics(), clock::now());
        // The command was decided in `term`, and another controller may have acted since.
        if metrics.borrow_watched().current_term != term {
            return Err(ProposeError::NotController(metrics.borrow_watched().current_leader));
        }
        // The core takes its messages in order, so it answers this one once it has written the command.
        let pass_turn = async move {
            let _ = self.raft.with_raft_state(|_| ()).await;
            drop(turn);
        };
        // A deposed leader gets no answer while it hears no successor.
        let deposed = async move {
            let leads = |now: &RaftMetrics| now.state == ServerState::Leader && now.current_term == term;
            drop(metrics.wait_until(|now| !leads(now)).await);
            tokio::time::sleep(timeout).await;
        };
        let written = tokio::select! {
            (written, ()) = futures::future::join(self.raft.client_write(command), pass_turn) => written,
            () = deposed => return Err(ProposeError::Unknown(timeout)),
        };
        match written {
            Ok(written) => {
                timings::RAFT_COMMIT.record(clock::now() - begun);
                Ok((RaftIndex(written.log_id.index), written.data))
            }
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
                Err(ProposeError::NotController(to.leader_id))
            }
            // Another node may hold the entry, and commit it as the next leader.
            Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_))) => Err(ProposeError::Unknown(timeout)),
            Err(error) => Err(ProposeError::Fatal(error.to_string())),
        }
    }
}

/// Whether the cluster needs the command for itself. Clients cannot cause many of these.
fn is_urgent(command: &Command) -> bool {
    match command {
        // A barrier.
        Command::ChangeGroups { changes } => changes.is_empty(),
        Command::CreateTopics { .. }
        | Command::DeleteTopics { .. }
        | Command::CreatePartitions { .. }
        | Command::SetConfigs { .. }
        | Command::AlterReassignments { .. }
        | Command::ChangeAccess { .. }
        | Command::ChangeMirrors { .. }
        | Command::CreateMirrorTopics { .. }
        | Command::GrowMirrorTopics { .. }
        | Command::CommitTier { .. }
        | Command::Change(_) => false,
        _ => true,
    }
}
