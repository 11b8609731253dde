//! `highwater topic elect`: returns leadership to the preferred replicas, or, as a last resort, elects a leader that
//! may lack records.

use crate::cluster_access::{ClusterAccess, TopicsClient, call_error};
use crate::output::{self, Format, Table, or_dash};
use crate::{cells, confirmation, json};
use clap::Args;
use highwater_proto::admin::{
    DescribeTopicRequest, DescribeTopicResponse, ElectLeadersRequest, ElectionOutcome, ElectionResult,
};
use serde_json::{Value, json};

#[derive(Debug, Args)]
pub(crate) struct Elect {
    /// The name of the topic
    name: String,
    /// Elect a leader only for this partition; may be repeated [default: all partitions that need an election]
    #[arg(long, short = 'p', value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,
    /// If a partition has no leader, elect a replica even if it was not in sync; acknowledged records may be lost for
    /// good
    #[arg(long)]
    unclean: bool,
    /// Start an unclean election without asking for confirmation
    #[arg(long, requires = "unclean")]
    yes: bool,
}

pub(crate) async fn run(elect: Elect, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let Elect { name, mut partition, unclean, yes } = elect;
    let mut topics = access.topics().await?;
    if unclean {
        let leaderless = without_leader(&describe(&mut topics, &name).await?, &partition);
        if leaderless.is_empty() {
            return match format {
                Format::Json => output::json(&json!({"topic": name, "unclean": true, "results": []})),
                Format::Table => {
                    output::line(format!("all requested partitions of topic {name} already have a leader"))
                }
            };
        }
        output::note(&warning(&name, &leaderless));
        if !yes {
            confirmation::ask_name("topic", &name, "no leader was elected", "confirm the unclean election")?;
        }
        // Elect only in the partitions that were confirmed, not in those that lost their leader meanwhile.
        partition = leaderless;
    }
    let request = ElectLeadersRequest { topic: name.clone(), partitions: partition, unclean };
    let results = topics.elect_leaders(request).await.map_err(call_error)?.into_inner().results;
    match format {
        Format::Json => {
            let rows: Vec<Value> =
                results.iter().map(|result| json::with(result, json!({ "outcome": outcome(result) }))).collect();
            output::json(&json!({"topic": name, "unclean": unclean, "results": rows}))?;
        }
        Format::Table => print(&results)?,
    }
    let refused = results.iter().filter(|result| result.outcome() == ElectionOutcome::Refused).count();
    anyhow::ensure!(refused == 0, "{refused} of {} elections of topic {name} were refused", results.len());
    Ok(())
}

async fn describe(topics: &mut TopicsClient, name: &str) -> anyhow::Result<DescribeTopicResponse> {
    let request = DescribeTopicRequest { name: name.to_string(), local_only: true };
    Ok(topics.describe(request).await.map_err(call_error)?.into_inner())
}

/// Returns the wanted partitions without a leader, or all such. One that does not exist stays, so that the cluster
/// refuses it.
fn without_leader(topic: &DescribeTopicResponse, wanted: &[i32]) -> Vec<i32> {
    let led: Vec<i32> = topic.partitions.iter().filter(|p| p.leader.is_some()).map(|p| p.partition).collect();
    let all: Vec<i32> = topic.partitions.iter().map(|p| p.partition).collect();
    let wanted = if wanted.is_empty() { &all } else { wanted };
    wanted.iter().copied().filter(|partition| !led.contains(partition)).collect()
}

fn warning(name: &str, partitions: &[i32]) -> String {
    format!(
        "warning: an unclean election of topic {name}, partitions {}: ACKNOWLEDGED RECORDS MAY BE LOST FOR GOOD\n\
         The live replica with the longest log becomes the leader. Records that only the absent replicas have are \
         deleted there too when they return. New records then get their offsets. Groups go back to read those, once \
         the upgrade to 0.6 is finalized; restart consumers that do not check leader epochs. \
         If an absent replica can still be started, start it instead.",
        output::list(partitions)
    )
}

fn outcome(result: &ElectionResult) -> &'static str {
    match result.outcome() {
        ElectionOutcome::Unspecified => "-",
        ElectionOutcome::Elected => "elected",
        ElectionOutcome::NotNeeded => "not needed",
        ElectionOutcome::Refused => "refused",
    }
}

fn print(results: &[ElectionResult]) -> anyhow::Result<()> {
    let mut table = Table::new(&["partition", "outcome", "leader", "why not"]);
    for result in results {
        table.row(cells![result.partition, outcome(result), or_dash(result.leader), or_dash(result.refused.as_ref())]);
    }
    table.print()
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::Partition;

    #[test]
    fn unclean_elections_are_only_for_partitions_without_a_leader() {
        let partition = |number, leader| Partition { partition: number, leader, ..Partition::default() };
        let partitions = vec![partition(0, Some(1)), partition(1, None), partition(2, None)];
        let topic = DescribeTopicResponse { partitions, ..DescribeTopicResponse::default() };
        assert_eq!(without_leader(&topic, &[]), [1, 2]);
        assert_eq!(without_leader(&topic, &[0, 2]), [2]);
        assert_eq!(without_leader(&topic, &[9]), [9]);
        assert!(warning("t", &[1, 2]).contains("topic t, partitions 1,2: ACKNOWLEDGED RECORDS MAY BE LOST"));
    }
}
