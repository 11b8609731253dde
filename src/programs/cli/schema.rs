//! `highwater schema`: subjects, versions and settings of the schema registry.

mod config;
mod delete;
mod export;
mod import;
mod other_registry;
pub mod register;
mod show;

use super::cluster_access::ClusterAccess;
use super::output::Format;
use clap::{Args, Subcommand};

#[derive(Debug, Args)]
#[command(after_help = "\
The subject of a topic's values is TOPIC-value, and that of its keys is TOPIC-key.

Examples:
  highwater schema register orders-value order.avsc
  highwater schema check orders-value order-new.avsc
  highwater schema diff orders-value
  highwater schema config set --subject orders-value compatibility=FULL
  highwater schema import http://old-registry:8081")]
pub struct Schemas {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the subjects with their latest versions
    List(show::List),
    /// Print a version of a subject, or the schema of an id
    Show(show::Show),
    /// Add a schema to a subject, if it is compatible
    Register(register::Proposal),
    /// Tell whether a schema is valid and compatible; the exit code is 1 if not
    Check(register::Proposal),
    /// Print the changes between two versions, and the readers that they break
    Diff(show::Diff),
    /// List, set and unset the compatibility level, the mode and other settings
    Config(config::Config),
    /// Delete a version or a whole subject
    Delete(delete::Delete),
    /// Copy another registry into this cluster, with the same ids
    Import(import::Import),
    /// Copy this cluster's schemas into another registry, with the same ids
    Export(export::Export),
    /// Let new ids begin far higher, after the cluster has returned to a copy of its directories
    SkipIds,
}

pub async fn run(schemas: Schemas, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let client = access.schemas().await?;
    match schemas.command {
        Command::List(list) => show::list(list, client, format).await,
        Command::Show(show) => show::show(show, client, format).await,
        Command::Register(proposal) => register::register(proposal, client, format).await,
        Command::Check(proposal) => register::check(proposal, client, format).await,
        Command::Diff(diff) => show::diff(diff, client, format).await,
        Command::Config(config) => config::run(config, client, format).await,
        Command::Delete(delete) => delete::run(delete, client, format).await,
        Command::Import(import) => import::run(import, client, format).await,
        Command::Export(export) => export::run(export, client, format).await,
        Command::SkipIds => config::skip_ids(client, format).await,
    }
}
