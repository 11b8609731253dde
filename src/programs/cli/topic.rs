//! `highwater topic`: create, list, describe, config, grow, reassign, elect, purge, delete.

use super::cluster_access::{ClusterAccess, call_error};
use super::options::{by_name, name_and_value};
use super::output::{self, Format, Table, list, or_dash, or_unknown};
use super::{json, losses};
use clap::{Args, Subcommand};
use highwater_proto::admin::find_losses_request::Change;
use highwater_proto::admin::{
    CreatePartitionsRequest, CreateTopicRequest, DeleteTopicRequest, DescribeTopicRequest, DescribeTopicResponse,
    Partition,
};
use highwater_text::words::counted;
use serde_json::json;
use std::collections::BTreeMap;

mod config;
mod elect;
mod list;
mod move_plan;
mod purge;
mod reassign;

/// Create, list, describe, configure, grow, reassign, purge and delete topics, and elect their leaders.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater topic create orders --partitions 6 --replication-factor 3
  highwater topic create events --config retention.ms=86400000 --config highwater.durability=page-cache
  highwater topic list
  highwater topic describe orders -o json
  highwater topic config set orders retention.ms=86400000
  highwater topic grow orders --partitions 12
  highwater topic reassign orders --partition 2 --replicas 1,2,4
  highwater topic elect orders
  highwater topic delete orders")]
pub struct Topic {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a topic
    Create {
        /// The name of the new topic
        name: String,
        /// Number of partitions [default: the brokers' num.partitions, or those of a schedule topic's target]
        #[arg(long, short = 'p', value_parser = clap::value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        /// Number of replicas of each partition [default: the brokers' default.replication.factor]
        #[arg(long, short = 'r', visible_alias = "replicas", value_parser = clap::value_parser!(i32).range(1..))]
        replication_factor: Option<i32>,
        /// Set a topic config by Kafka's name, such as retention.ms; may be repeated
        #[arg(long, short = 'c', value_name = "NAME=VALUE", value_parser = name_and_value)]
        config: Vec<(String, String)>,
        /// Check the request, and create nothing
        #[arg(long)]
        validate_only: bool,
    },
    /// List topics with their records and sizes
    List {
        /// Also list internal topics, whose names begin with two underscores
        #[arg(long)]
        internal: bool,
    },
    /// Show the configs of a topic, and the leader, replicas and offsets of each partition
    Describe {
        /// The name of the topic
        name: String,
    },
    /// List, set and unset the configs of a topic
    #[command(after_help = "\
Examples:
  highwater topic config list orders --all
  highwater topic config set orders retention.ms=86400000 cleanup.policy=compact,delete
  highwater topic config unset orders retention.ms")]
    Config(config::Config),
    /// Add partitions; new records may go to other partitions than older ones with the same key
    Grow {
        /// The name of the topic
        name: String,
        /// The new total number of partitions
        #[arg(long, short = 'p', value_parser = clap::value_parser!(i32).range(1..))]
        partitions: i32,
    },
    /// Move partitions to other brokers or change their number of replicas; show or cancel such moves
    #[command(after_help = "\
Examples:
  highwater topic reassign orders --partition 2 --replicas 1,2,4
  highwater topic reassign orders --replicas 2,3,4
  highwater topic reassign orders --replication-factor 3 --dry-run
  highwater topic reassign orders --status
  highwater topic reassign orders --cancel")]
    Reassign(reassign::Reassign),
    /// Return leadership to the preferred replicas; with --unclean, elect leaders that may lack records
    #[command(after_help = "\
Examples:
  highwater topic elect orders                             the preferred replicas lead again, if in sync
  highwater topic elect orders --partition 2 --unclean     acknowledged records may be lost")]
    Elect(elect::Elect),
    /// Delete the records of a topic, and keep the topic; this cannot be undone
    #[command(after_help = "\
Examples:
  highwater topic purge orders
  highwater topic purge orders --partition 2 --before-offset 1000")]
    Purge(purge::Purge),
    /// Delete a topic and all its records; this cannot be undone
    Delete {
        /// The name of the topic
        name: String,
        /// Do not ask for confirmation, even if the topic has scheduled records, a share group loses dead letters or
        /// dead records, or the topic is a mirror whose source may no longer have the records
        #[arg(long)]
        yes: bool,
        /// Print what would be lost, and delete nothing
        #[arg(long, conflicts_with = "yes")]
        dry_run: bool,
    },
}

pub async fn run(topic: Topic, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    match topic.command {
        Command::Reassign(reassign) => reassign::run(reassign, access, format).await,
        Command::Elect(elect) => elect::run(elect, access, format).await,
        Command::List { internal } => list::run(internal, access, format).await,
        Command::Config(command) => config::run(command, access, format).await,
        Command::Purge(purge) => purge::run(purge, access, format).await,
        Command::Create { name, partitions, replication_factor, config, validate_only } => {
            let (mut topics, configs) = (access.topics().await?, by_name(config)?);
            let partitions = match partitions {
                None => crate::schedules::partitions_of_target(access, &configs).await,
                given => given,
            };
            let request =
                CreateTopicRequest { name: name.clone(), partitions, replication_factor, configs, validate_only };
            let created = topics.create(request).await.map_err(call_error)?.into_inner();
            match format {
                Format::Json => {
                    output::json(&json::with(&created, json!({ "name": name, "validate_only": validate_only })))
                }
                Format::Table => output::line(format!(
                    "{} topic {name}: {} with {}{}",
                    if validate_only { "could create" } else { "created" },
                    counted(created.partitions.unsigned_abs().into(), "partition"),
                    counted(created.replication_factor.unsigned_abs().into(), "replica"),
                    if created.partitions == 1 { "" } else { " each" }
                )),
            }
        }
        Command::Describe { name } => {
            let request = DescribeTopicRequest { name, local_only: false };
            let topic = access.topics().await?.describe(request).await.map_err(call_error)?.into_inner();
            match format {
                Format::Json => output::json(&json::with(&topic, json!({ "stale": access.staleness.is_stale() }))),
                Format::Table => print(&topic, access.staleness.is_stale()),
            }
        }
        Command::Grow { name, partitions } => {
            let request = CreatePartitionsRequest { topic: name.clone(), count: partitions, validate_only: false };
            access.topics().await?.create_partitions(request).await.map_err(call_error)?;
            match format {
                Format::Json => output::json(&json!({"name": name, "partitions": partitions})),
                Format::Table => output::line(format!("topic {name} has {partitions} partitions now")),
            }
        }

        Command::Delete { name, dry_run: true, .. } => {
            losses::dry_run(access, Change::DeleteTopic(DeleteTopicRequest { name }), format).await
        }
        Command::Delete { name, yes, .. } => {
            let request = DeleteTopicRequest { name: name.clone() };
            losses::confirm_removal(access, &name, Change::DeleteTopic(request.clone()), yes).await?;
            let deleted = access.topics().await?.delete(request).await.map_err(call_error)?;
            match format {
                Format::Json => output::json(&json!({"name": name, "id": deleted.into_inner().id})),
                Format::Table => output::line(format!("deleted topic {name}")),
            }
        }
    }
}

fn print(topic: &DescribeTopicResponse, is_stale: bool) -> anyhow::Result<()> {
    output::line(format!("topic    {} ({})", topic.name, topic.id))?;
    let configs: BTreeMap<_, _> = topic.configs.iter().collect();
    let configs: Vec<String> = configs.into_iter().map(|(name, value)| format!("{name}={value}")).collect();
    output::line(format!("configs  {}", if configs.is_empty() { "all default".into() } else { configs.join(" ") }))?;
    topic.schedules.iter().flat_map(|schedule| crate::schedules::lines(schedule, 9)).try_for_each(output::line)?;
    output::line("")?;
    let mut head = vec![
        "partition",
        "leader",
        "epoch",
        "replicas",
        "in sync",
        "eligible",
        "log start",
        "high watermark",
        "log end",
        "bytes",
    ];
    let is_tiered = topic.partitions.iter().any(|partition| partition.remote_bytes.is_some());
    head.extend(is_tiered.then_some("remote bytes"));
    let mut table = Table::new(&head);
    let last_known = |text: String| if is_stale { format!("unknown (was {text})") } else { text };
    for partition in &topic.partitions {
        // A follower, or a leader that may have been deposed, can be behind by any amount.
        let offsets = partition.offsets.as_ref().filter(|offsets| offsets.told_by_leader && !is_stale);
        let cells = [
            partition.partition.to_string(),
            last_known(or_dash(partition.leader)),
            partition.leader_epoch.to_string(),
            replicas(partition),
            last_known(list(&partition.isr)),
            last_known(list(&partition.elr)),
            or_unknown(offsets.map(|offsets| offsets.log_start)),
            or_unknown(offsets.map(|offsets| offsets.high_watermark)),
            or_unknown(offsets.map(|offsets| offsets.log_end)),
            or_unknown(offsets.map(|offsets| offsets.size_bytes)),
        ];
        table.row(cells.into_iter().chain(is_tiered.then(|| or_dash(partition.remote_bytes))).collect());
    }
    table.print()
}

/// Formats replicas as "2,3,4,1 (+4 -1)": broker 4 is being added, and broker 1 leaves once 4 is in sync.
fn replicas(partition: &Partition) -> String {
    let signed = |sign: char, ids: &[i32]| ids.iter().map(|id| format!("{sign}{id}")).collect::<Vec<_>>();
    let moves = [signed('+', &partition.adding), signed('-', &partition.removing)].concat();
    let all = list(&partition.replicas);
    if moves.is_empty() { all } else { format!("{all} ({})", moves.join(" ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_is_shown_beside_the_replicas() {
        let mut partition = Partition { replicas: vec![2, 3, 4, 1], ..Partition::default() };
        assert_eq!(replicas(&partition), "2,3,4,1");
        (partition.adding, partition.removing) = (vec![4], vec![1]);
        assert_eq!(replicas(&partition), "2,3,4,1 (+4 -1)");
    }
}
