//! `highwater group reset-offsets`.

use crate::cluster_access::{ClusterAccess, call_error};
use crate::output::{self, Format, Table, or_dash};
use crate::{cells, json, waiting_letters};
use clap::Args;
use highwater_proto::admin::reset_offsets_request::To;
use highwater_proto::admin::{ResetOffset, ResetOffsetsRequest, ResetOffsetsResponse, TopicSelection};
use highwater_text::times;
use serde_json::json;
use tonic::Code;

pub(crate) const EXAMPLES: &str = "\
The group must have no members: stop its consumers first. Nothing is changed without --execute.

Examples:
  highwater group reset-offsets shop --topic orders --to-earliest
  highwater group reset-offsets shop --topic orders:0,1 --shift-by -100 --execute
  highwater group reset-offsets shop --topic orders --topic users --by-duration 1h30m --execute
  highwater group reset-offsets shop --all-topics --to-datetime 2026-11-21T19:00:00Z --execute";

#[derive(Debug, Args)]
pub(crate) struct ResetOffsets {
    /// The group
    name: String,
    /// Reset this topic, or only some of its partitions; may be repeated
    #[arg(
        long,
        short = 't',
        value_name = "TOPIC[:0,1]",
        value_parser = selection,
        required_unless_present = "all_topics"
    )]
    topic: Vec<TopicSelection>,
    /// Reset every partition that has a committed offset
    #[arg(long, conflicts_with = "topic")]
    all_topics: bool,
    #[command(flatten)]
    to: Target,
    /// Show the new offsets, and change nothing; this is the default
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Change the offsets
    #[arg(long)]
    execute: bool,
    /// Do not ask for confirmation, even if a share group loses dead letters that are not written yet
    #[arg(long, requires = "execute", conflicts_with = "dry_run")]
    yes: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Target {
    /// Go to the first record of each partition
    #[arg(long)]
    to_earliest: bool,
    /// Go to the end of each partition
    #[arg(long)]
    to_latest: bool,
    /// Go to this offset, or to the nearest one that exists
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Go this many records forward from the committed offset, or back if the number is negative
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Go to the first record that is younger than this, for example 90s, 15m, 1h30m or 7d
    #[arg(long, value_name = "DURATION", value_parser = times::duration_ms)]
    by_duration: Option<i64>,
    /// Go to the first record at or after this time, for example 2026-11-21T19:00:00Z, or milliseconds since 1970. A
    /// time without a zone is in UTC
    #[arg(long, value_name = "TIME", value_parser = times::datetime_ms)]
    to_datetime: Option<i64>,
}

impl Target {
    /// Returns the chosen target. It is never `None`, because clap requires one of the options.
    fn to(&self) -> Option<To> {
        let flags = [(self.to_earliest, To::Earliest(true)), (self.to_latest, To::Latest(true))];
        let values = [
            self.to_offset.map(To::Offset),
            self.shift_by.map(To::ShiftBy),
            self.by_duration.map(To::AgoMs),
            self.to_datetime.map(To::TimeMs),
        ];
        let flag = flags.into_iter().find(|(given, _)| *given).map(|(_, to)| to);
        flag.or_else(|| values.into_iter().flatten().next())
    }
}

/// Parses "orders" or "orders:0,1". A topic's name cannot contain a colon.
fn selection(text: &str) -> Result<TopicSelection, String> {
    let (topic, partitions) = text.split_once(':').unwrap_or((text, ""));
    if topic.is_empty() {
        return Err("the topic's name is missing; give orders, or orders:0,1 for some of its partitions".to_string());
    }
    let number = |text: &str| {
        let number = text.trim().parse::<i32>().ok().filter(|number| *number >= 0);
        number.ok_or_else(|| format!("'{text}' is not a partition number; give for example {topic}:0,1"))
    };
    let partitions = match text.contains(':') {
        true => partitions.split(',').map(number).collect::<Result<_, _>>()?,
        false => Vec::new(),
    };
    Ok(TopicSelection { topic: topic.to_string(), partitions })
}

pub(crate) async fn run(reset: ResetOffsets, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let request = ResetOffsetsRequest {
        name: reset.name.clone(),
        to: reset.to.to(),
        topics: reset.topic,
        all_topics: reset.all_topics,
        execute: reset.execute,
        ..ResetOffsetsRequest::default()
    };
    let mut groups = access.groups().await?;
    let answer = match groups.reset_offsets(request.clone()).await {
        Err(refusal) if reset.execute && refusal.code() == Code::FailedPrecondition => {
            let preview = groups.reset_offsets(ResetOffsetsRequest { execute: false, ..request.clone() }).await;
            let preview = preview.ok().map(tonic::Response::into_inner);
            let Some(preview) = preview.filter(|preview| preview.offsets.iter().all(|row| row.problem.is_none()))
            else {
                return Err(call_error(refusal));
            };
            // The letters may have been written since the refusal.
            let give_up_dead_letters = preview.waiting_dead_letters > 0;
            if give_up_dead_letters {
                waiting_letters::confirm(&reset.name, preview.waiting_dead_letters, reset.yes)?;
            }
            groups.reset_offsets(ResetOffsetsRequest { give_up_dead_letters, ..request }).await
        }
        answer => answer,
    };
    let answer = answer.map_err(call_error)?.into_inner();
    if !answer.executed && answer.waiting_dead_letters > 0 {
        waiting_letters::warn(&reset.name, answer.waiting_dead_letters);
    }
    if answer.is_new_group {
        output::note(&format!("note: group {} is new; a reset creates it as a consumer group", reset.name));
    }
    match format {
        Format::Json => output::json(&json::with(&answer, json!({ "group": reset.name }))),
        Format::Table => {
            table(&answer.offsets).print()?;
            output::line("")?;
            output::line(closing_line(&reset.name, &answer))
        }
    }
}

fn table(rows: &[ResetOffset]) -> Table {
    let mut table =
        Table::new(&["topic", "partition", "committed", "new", "change", "log start", "log end", "problem"]);
    for row in rows {
        let change = row.new.zip(row.current).map(|(new, current)| format!("{:+}", new - current));
        table.row(cells![
            row.topic,
            row.partition,
            or_dash(row.current),
            or_dash(row.new),
            or_dash(change),
            or_dash(row.log_start),
            or_dash(row.log_end),
            row.problem.clone().unwrap_or_default()
        ]);
    }
    table
}

fn closing_line(group: &str, answer: &ResetOffsetsResponse) -> String {
    let problems = answer.offsets.iter().filter(|row| row.problem.is_some()).count();
    match (answer.executed, problems) {
        (true, _) => format!("group {group} continues at the new offsets"),
        (false, 0) => "nothing was changed; --execute sets these new offsets".to_string(),
        (false, _) => {
            format!("nothing was changed, and --execute would be refused, because {problems} partitions have a problem")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        reset: ResetOffsets,
    }

    fn to(words: &[&str]) -> Option<To> {
        let line = ["x", "shop", "--topic", "orders:0,1"].iter().chain(words);
        Line::try_parse_from(line).ok().and_then(|line| line.reset.to.to())
    }

    #[test]
    fn exactly_one_target_is_accepted() {
        assert_eq!(to(&["--to-earliest"]), Some(To::Earliest(true)));
        assert_eq!(to(&["--to-latest", "--execute"]), Some(To::Latest(true)));
        assert_eq!(to(&["--to-offset", "5"]), Some(To::Offset(5)));
        assert_eq!(to(&["--shift-by", "-5"]), Some(To::ShiftBy(-5)));
        assert_eq!(to(&["--by-duration", "1h"]), Some(To::AgoMs(3_600_000)));
        assert_eq!(to(&["--to-datetime", "1970-01-01T00:00:01Z"]), Some(To::TimeMs(1_000)));
        for wrong in [&[][..], &["--to-earliest", "--to-latest"], &["--to-offset", "-1"], &["--by-duration", "x"]] {
            assert_eq!(to(wrong), None, "{wrong:?}");
        }
        assert_eq!(to(&["--to-latest", "--execute", "--dry-run"]), None);
        assert!(Line::try_parse_from(["x", "shop", "--to-latest"]).is_err(), "no topic");
        assert!(Line::try_parse_from(["x", "shop", "--all-topics", "--to-latest"]).is_ok());
    }

    #[test]
    fn a_topic_may_name_partitions() {
        let some = |text| selection(text).map(|s| (s.topic, s.partitions));
        assert_eq!(some("orders"), Ok(("orders".to_string(), vec![])));
        assert_eq!(some("orders:0, 1"), Ok(("orders".to_string(), vec![0, 1])));
        for wrong in ["", ":1", "orders:", "orders:x", "orders:-1"] {
            assert!(some(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_table_shows_what_changes() {
        let good = ResetOffset {
            topic: "orders".into(),
            partition: 0,
            current: Some(120),
            new: Some(20),
            log_start: Some(0),
            log_end: Some(150),
            problem: None,
        };
        let lines = table(std::slice::from_ref(&good)).lines();
        assert_eq!(lines[1].split_whitespace().collect::<Vec<_>>(), ["orders", "0", "120", "20", "-100", "0", "150"]);
        let bad = ResetOffset { problem: Some("no".into()), new: None, ..good.clone() };
        let words = |rows: &[&ResetOffset], executed| {
            let offsets = rows.iter().copied().cloned().collect();
            closing_line("shop", &ResetOffsetsResponse { offsets, executed, ..Default::default() })
        };
        assert!(words(&[&good], false).contains("--execute sets these"));
        assert!(words(&[&good, &bad], false).contains("1 partitions have a problem"));
        assert!(words(&[&good], true).contains("shop continues"));
    }
}
