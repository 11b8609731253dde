//! `highwater group`: list, describe, config, reset-offsets, redrive, delete.

use super::cluster_access::{ClusterAccess, call_error};
use super::output::{self, Format, Table, or_dash};
use super::{group_lag, json};
use crate::cells;
use clap::{Args, Subcommand};
use highwater_proto::admin::{GroupSummary, ListGroupsRequest};

mod config;
mod delete;
mod describe;
mod queue;
pub(crate) mod redrive;
mod reset_offsets;

const STATES: [&str; 8] =
    ["Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Assigning", "Reconciling", "NotReady", "Dead"];
const TYPES: [&str; 4] = ["classic", "consumer", "share", "streams"];

/// List, describe, configure and delete groups, reset their offsets, and send dead letters back.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater group list
  highwater group list --state Stable --state Empty
  highwater group describe shop
  highwater group reset-offsets shop --topic orders --to-earliest              show the new offsets, change nothing
  highwater group reset-offsets shop --topic orders --to-earliest --execute
  highwater group config set workers share.delivery.count.limit=3
  highwater group redrive workers --execute
  highwater group delete shop")]
pub struct Group {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the groups with their state, type, number of members and total lag
    List {
        /// List only groups in this state; may be repeated
        #[arg(long, value_name = "STATE", value_parser = STATES, ignore_case = true)]
        state: Vec<String>,
        /// List only groups of this type; may be repeated
        #[arg(long = "type", value_name = "TYPE", value_parser = TYPES, ignore_case = true)]
        kind: Vec<String>,
    },
    /// Show a group's members with their assignments, its committed offsets with their lag, and its last rebalances
    Describe {
        /// The name of the group
        name: String,
    },
    /// List, set and unset the configs of a group
    Config(config::Config),
    /// Change the committed offsets of a group without members; without --execute, only show the new offsets
    #[command(after_help = reset_offsets::EXAMPLES)]
    ResetOffsets(reset_offsets::ResetOffsets),
    /// Send the dead letters of a share group back to their topics; without --execute, only count them
    #[command(after_help = redrive::EXAMPLES)]
    Redrive(redrive::Redrive),
    /// Delete a group that has no members, with its committed offsets; this cannot be undone
    Delete(delete::Delete),
}

impl Group {
    /// Whether the command needs the Kafka port instead of the admin port.
    pub fn is_kafka_client(&self) -> bool {
        matches!(self.command, Command::Redrive(_))
    }
}

pub async fn run(group: Group, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    match group.command {
        Command::List { state, kind } => {
            let request = ListGroupsRequest { local_only: false, states: state, types: kind };
            let found = access.groups().await?.list(request).await.map_err(call_error)?.into_inner();
            if !found.silent_brokers.is_empty() {
                output::note(&format!(
                    "warning: brokers {} did not answer; their groups have no state and lag, or are missing",
                    output::list(&found.silent_brokers)
                ));
            }
            if found.incomplete {
                output::note(
                    "warning: some groups have no coordinator now; they have no state and lag, or are missing",
                );
            }
            match format {
                Format::Json => output::json(&json::of(&found)),
                Format::Table => {
                    let queues = queue::groups(&found.groups);
                    table(found.groups).print()?;
                    queues.map_or(Ok(()), |queues| output::line("").and_then(|()| queues.print()))
                }
            }
        }
        Command::Describe { name } => describe::run(name, access, format).await,
        Command::Config(command) => config::run(command, access, format).await,
        Command::Redrive(redrive) => redrive::run(redrive, access, format).await,
        Command::ResetOffsets(reset) => reset_offsets::run(reset, access, format).await,
        Command::Delete(delete) => delete::run(delete, access, format).await,
    }
}

fn table(groups: Vec<GroupSummary>) -> Table {
    let mut table =
        Table::new(&["group", "state", "type", "protocol", "members", "lag records", "oldest waits", "coordinator"]);
    for group in groups {
        let [records, age] = group_lag::cells(&group, |records| records.to_string());
        table.row(cells![
            group.name,
            or_dash(Some(group.state).filter(|state| !state.is_empty())),
            group.r#type,
            or_dash(Some(group.protocol_type).filter(|kind| !kind.is_empty())),
            group.members,
            records,
            age,
            or_dash(group.coordinator)
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::GroupLag;

    #[test]
    fn a_group_is_listed_even_if_its_coordinator_does_not_answer() {
        let answering = GroupSummary {
            name: "shop".into(),
            protocol_type: "consumer".into(),
            generation: 3,
            members: 2,
            state: "Stable".into(),
            r#type: "classic".into(),
            coordinator: Some(1),
            lag: Some(GroupLag { partitions: 6, records: 1_500, age_ms: 65_000, age_unknown: false }),
            lag_unknown_partitions: 0,
            queue: None,
        };
        let silent = GroupSummary { name: "x".into(), r#type: "classic".into(), ..GroupSummary::default() };
        assert_eq!(
            table(vec![answering, silent]).lines(),
            [
                "group  state   type     protocol  members  lag records  oldest waits  coordinator",
                "shop   Stable  classic  consumer        2         1500  1m 05s                  1",
                "x      -       classic  -               0            -  -                       -",
            ]
        );
    }
}
