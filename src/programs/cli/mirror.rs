//! `highwater mirror`: check, create, status, verify, pause, resume, promote, failover, reverse, delete.

mod args;
pub(crate) mod calls;
mod last_copy;
mod report;
mod status;
mod takeover;
mod verify;

pub use self::args::Mirror;
use self::args::{Command, NewLink, Target};
use self::calls::client;
use super::cluster_access::{ClusterAccess, call_error};
use super::output::{self, Format};
use highwater_proto::admin::{ChangeMirrorRequest, CreateMirrorRequest, DeleteMirrorRequest, ReverseMirrorRequest};

pub async fn run(mirror: Mirror, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let change = |Target { name, topics }: &Target| ChangeMirrorRequest { name: name.clone(), topics: topics.clone() };
    match mirror.command {
        Command::Check(link) => {
            let checked = client(access).await?.check(creation(&link, false)).await.map_err(call_error)?;
            report::findings(&link.name, checked.get_ref(), "the link can copy", format)
        }
        Command::Create { link, replace } => {
            let created = client(access).await?.create(creation(&link, replace)).await.map_err(call_error)?;
            report::findings(&link.name, created.get_ref(), "the link copies", format)
        }
        Command::Status { name, topics, partitions } => {
            status::run(access, name.unwrap_or_default(), topics, partitions, format).await
        }
        Command::Verify(verify) => verify::run(access, verify, format).await,
        Command::Pause(target) => {
            let paused = client(access).await?.pause(change(&target)).await.map_err(call_error)?;
            report::change(&target.name, paused.get_ref(), "paused", format)
        }
        Command::Resume(target) => {
            let resumed = client(access).await?.resume(change(&target)).await.map_err(call_error)?;
            report::change(&target.name, resumed.get_ref(), "resumed", format)
        }
        Command::Promote(promote) => takeover::promote(access, promote, format).await,
        Command::Failover { target, yes } => takeover::fail_over(access, target, yes, format).await,
        Command::Reverse { target: Target { name, topics }, settings, cut_tail, cut_head } => {
            let settings = Some(settings.message()).filter(|given| *given != Default::default());
            let request = ReverseMirrorRequest { name: name.clone(), topics, settings, cut_tail, cut_head };
            let reversed = client(access).await?.reverse(request).await.map_err(call_error)?;
            report::findings(&name, reversed.get_ref(), "this cluster now mirrors", format)
        }
        Command::Delete { target: Target { name, topics }, delete_copies, accept_loss } => {
            last_copy::warn_of_later_records(access, &name, &topics).await;
            let is_whole_link = topics.is_empty();
            let request = DeleteMirrorRequest { name: name.clone(), topics, delete_copies, accept_loss };
            let deleted = client(access).await?.delete(request).await.map_err(call_error)?;
            match format {
                Format::Table if is_whole_link => {
                    output::line(format!("deleted link {name}"))?;
                    report::warnings(&deleted.get_ref().warnings)
                }
                _ => report::change(&name, deleted.get_ref(), "took out", format),
            }
        }
    }
}

fn creation(link: &NewLink, replace: bool) -> CreateMirrorRequest {
    CreateMirrorRequest { name: link.name.clone(), settings: Some(link.settings.message()), replace }
}
