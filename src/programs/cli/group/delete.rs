//! `highwater group delete`.

use crate::cluster_access::{ClusterAccess, call_error};
use crate::output::{self, Format};
use crate::waiting_letters;
use clap::Args;
use highwater_proto::admin::DeleteGroupRequest;
use serde_json::json;
use tonic::Code;

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// The name of the group
    name: String,
    /// Do not ask for confirmation, even if a share group loses dead letters that are not written yet
    #[arg(long)]
    yes: bool,
}

pub(crate) async fn run(Delete { name, yes }: Delete, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let mut groups = access.groups().await?;
    let request =
        |give_up_dead_letters| DeleteGroupRequest { name: name.clone(), local_only: false, give_up_dead_letters };
    let mut given_up = 0;
    match groups.delete(request(false)).await {
        Ok(_) => {}
        Err(refusal) if refusal.code() == Code::FailedPrecondition => {
            let described = waiting_letters::describe(access, &name).await.ok().flatten();
            let Some(queue) = described.filter(|group| group.members.is_empty()).and_then(|group| group.queue) else {
                return Err(call_error(refusal));
            };
            // The letters may have been written since the refusal.
            given_up = queue.archiving;
            if given_up > 0 {
                waiting_letters::confirm(&name, given_up, yes)?;
            }
            groups.delete(request(given_up > 0)).await.map_err(call_error)?;
        }
        Err(status) => return Err(call_error(status)),
    }
    match format {
        Format::Json => output::json(&json!({ "deleted": name, "waiting_dead_letters": given_up })),
        Format::Table => output::line(format!("deleted group {name} and its offsets")),
    }
}
