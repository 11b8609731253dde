//! Kills, pauses and starts the nodes of `highwater dev`, by running that command.

use super::fields::Fields;
use highwater_admin::gate::visitor::Visitor;
use highwater_admin_api::role::Role;
use serde_json::json;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::process::Command;
use tokio::sync::Semaphore;
use tonic::Status;

const VERBS: [&str; 5] = ["kill", "pause", "resume", "start", "add"];
const COMMANDS_MAX: usize = 4;
/// The time for the browser to go to another node, before this one is killed or paused.
const FAREWELL: Duration = Duration::from_millis(700);

pub(crate) struct DevNodes {
    dir: PathBuf,
    this_node: i32,
    places: Arc<Semaphore>,
}

impl DevNodes {
    pub(crate) fn new(dir: PathBuf, this_node: i32) -> DevNodes {
        DevNodes { dir, this_node, places: Arc::new(Semaphore::new(COMMANDS_MAX)) }
    }

    /// Runs the form's verb on the form's node.
    pub(crate) async fn run(&self, visitor: &Visitor, form: &Fields) -> Result<(), Status> {
        let verb = VERBS.into_iter().find(|verb| form.get("verb") == Some(verb));
        let verb = verb.ok_or_else(|| Status::invalid_argument(format!("the verb must be one of {VERBS:?}")))?;
        let node: Option<u16> = form.number("node").map_err(Status::invalid_argument)?;
        visitor.permit("Console/Dev", Some(Role::Admin), Some(json!({ "verb": verb, "node": node })))?;
        let busy = |_| Status::resource_exhausted("other nodes are still starting; try again in a moment");
        let place = self.places.clone().try_acquire_owned().map_err(busy)?;

        let mut command = Command::new(std::env::current_exe()?);
        command.args(["dev", verb]).args(node.map(|node| node.to_string())).arg("--dir").arg(&self.dir);
        command.stdin(Stdio::null()).process_group(0);
        let stops_this_node = node.map(i32::from) == Some(self.this_node) && matches!(verb, "kill" | "pause");
        // The command goes on if the browser leaves.
        let running = tokio::spawn(async move {
            let _place = place;
            if stops_this_node {
                tokio::time::sleep(FAREWELL).await;
            }
            command.output().await
        });
        if stops_this_node {
            return Ok(());
        }
        let output = running.await.map_err(|_| Status::unavailable("the node is stopping"))??;
        match output.status.success() {
            true => Ok(()),
            false => Err(Status::failed_precondition(String::from_utf8_lossy(&output.stderr).trim())),
        }
    }
}
