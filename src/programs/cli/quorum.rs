//! `highwater quorum`: shows and changes the voters of the metadata quorum.

use super::cluster_access::{ClusterAccess, call_error};
use super::json;
use super::output::{self, Format, Table, or_dash};
use crate::cells;
use clap::{Args, Subcommand, value_parser};
use highwater_proto::admin::{
    AddVoterRequest, DescribeQuorumRequest, DescribeQuorumResponse, RemoveVoterRequest, ReplaceLostRequest, Voter,
    VotersResponse,
};
use highwater_text::amounts::ago;

/// Describe the metadata quorum, and add, remove and replace its voters.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater quorum describe
  highwater quorum add 4              make node 4, which has joined the cluster, a voter
  highwater quorum remove 2           take the vote from node 2, which may be the controller
  highwater quorum replace 3          node 3 lost its data folder: pass its vote to the new folder

Metadata can change only while a majority of the voters runs. Three voters survive the loss of one, five of two.")]
pub struct Quorum {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the voters and the other members, with their progress in the metadata log
    Describe,
    /// Make a node a voter; it must have joined the cluster before
    Add {
        /// The id of the node
        node: i32,
        /// Add the node only if its data folder has this id, which `highwater quorum describe` shows
        #[arg(long, value_name = "UUID", default_value = "")]
        directory: String,
        /// Time in which the node must catch up
        #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = value_parser!(u32).range(1..=600))]
        timeout: u32,
    },
    /// Take the vote from a node; if the node is a broker, it keeps following the metadata log
    ///
    /// If the node has no vote, is stopped and is not a registered broker, the command removes it from the members of
    /// the quorum.
    Remove {
        /// The id of the node
        node: i32,
        /// Remove the voter only if its data folder has this id, which `highwater quorum describe` shows
        #[arg(long, value_name = "UUID", default_value = "")]
        directory: String,
        /// Remove the voter even if no majority of the remaining voters answers; until one does, metadata cannot change
        #[arg(long)]
        force: bool,
        /// Succeed if the node has no vote any more, so that a script can repeat the command
        #[arg(long)]
        if_exists: bool,
    },
    /// Make a node a voter again after it has lost its data folder and started with a new one
    Replace {
        /// The id of the node that has lost its data folder
        node: i32,
        /// Move the vote even if a node with the old data folder still answers
        #[arg(long)]
        force: bool,
        /// Time in which the node must catch up with the metadata log
        #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = value_parser!(u32).range(1..=600))]
        timeout: u32,
    },
}

pub async fn run(quorum: Quorum, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let mut client = access.quorum().await?;
    let changed = match quorum.command {
        Command::Describe => {
            let answer = client.describe(DescribeQuorumRequest {}).await.map_err(call_error)?;
            return describe(&answer.into_inner(), format);
        }
        Command::Add { node, directory, timeout } => {
            client.add(AddVoterRequest { node, directory_id: directory, timeout_ms: timeout * 1_000 }).await
        }
        Command::Remove { node, directory, force, if_exists } => {
            match client.remove(RemoveVoterRequest { node, directory_id: directory, force }).await {
                Err(status) if if_exists && status.code() == tonic::Code::NotFound => {
                    let members =
                        client.describe(DescribeQuorumRequest {}).await.map_err(call_error)?.into_inner().members;
                    let voters = members.into_iter().filter(|member| member.voter);
                    let voters =
                        voters.map(|voter| Voter { node: voter.node, directory_id: voter.directory_id }).collect();
                    return tell(&VotersResponse { voters, warning: None }, format);
                }
                changed => changed,
            }
        }
        Command::Replace { node, force, timeout } => {
            client.replace_lost(ReplaceLostRequest { node, force, timeout_ms: timeout * 1_000 }).await
        }
    };
    tell(&changed.map_err(call_error)?.into_inner(), format)
}

fn tell(changed: &VotersResponse, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::json(&json::of(changed));
    }
    let voters: Vec<i32> = changed.voters.iter().map(|voter| voter.node).collect();
    output::line(format!("voters: {}", output::list(&voters)))?;
    warn(changed.warning.as_ref());
    Ok(())
}

fn warn(warning: Option<&String>) {
    if let Some(warning) = warning {
        output::note(&format!("warning: {warning}"));
    }
}

fn describe(quorum: &DescribeQuorumResponse, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::json(&json::of(quorum));
    }
    output::line(format!("leader     {} (term {})", quorum.leader, quorum.term))?;
    output::line(format!("log end    {}", quorum.last_log_index))?;
    output::line(format!("committed  {}", quorum.committed_index))?;
    output::line("")?;
    let mut table = Table::new(&["node", "role", "index", "lag", "answered", "caught up", "address", "directory"]);
    let leads = (quorum.leader, &quorum.leader_directory_id);
    for member in &quorum.members {
        let role = match member.voter {
            true if (member.node, &member.directory_id) == leads => "leader",
            true => "voter",
            false => "learner",
        };
        table.row(cells![
            member.node,
            role,
            or_dash(member.matched_index),
            or_dash(member.lag),
            or_dash(member.last_fetch_ms.map(|at| ago(quorum.now_ms - at))),
            or_dash(member.last_caught_up_ms.map(|at| ago(quorum.now_ms - at))),
            member.address,
            member.directory_id
        ]);
    }
    table.print()?;
    warn(quorum.warning.as_ref());
    Ok(())
}
