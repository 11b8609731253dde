//! `highwater group redrive`: sends the dead letters of a share group back to their topics.
//!
//! ```text
//! dead-letter topic ─→ letter: names a source record ─→ originals: fetch that record ─→ sender: produce it again
//!        ↑                                                                                  ↓
//!        └─── the next run begins at the bookmark, which is stored after each step ───────────────→ report
//! ```
//!
//! With `--revive`, a job of the cluster does the work instead (`revive`, `jobs`).

mod bookmark;
mod jobs;
mod letter;
mod originals;
mod promoted;
mod report;
pub(super) mod revive;
mod sender;
pub(crate) mod topics;

use self::bookmark::Bookmark;
use self::jobs::{Jobs, Status};
use self::originals::{LETTERS_FETCH_BYTES, fetch_patiently};
use self::promoted::Promoted;
use self::report::Report;
use self::revive::Revive;
use self::sender::{Rules, STEP_LETTERS_MAX, Sender};
use self::topics::{TOPIC_DEADLINE, Topics, config_of};
use crate::cluster_access::ClusterAccess;
use crate::interrupt::Interrupt;
use crate::output::{self, Format};
use crate::progress::StepProgress;
use anyhow::{Context, ensure};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use highwater_client::any_broker::AnyBroker;
use highwater_client::consumer::{Start, start_offsets};
use highwater_client::leader::Leader;
use highwater_client::metadata::Metadata;
use highwater_config::share::{DEAD_LETTER_TOPIC, OFFSET_RESET};
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;
use std::collections::BTreeMap;
use std::ops::Range;

pub(crate) const EXAMPLES: &str = "\
With --revive, a job of the cluster makes the dead records available again, for this group alone. It uses each letter
once, and goes on if the command is interrupted.

Without it, the command appends each record to its topic as a new record, so ALL consumers of that topic get it a second
time, or to the topic of --to. The group's workers must have subscribed to that topic before. The command remembers its
progress as the offsets of the consumer group highwater-redrive.GROUP. You can interrupt and repeat it.

Runs for one group take turns. The letters stay in the dead-letter topic.

Examples:
  highwater group redrive workers --revive              count the letters, change nothing
  highwater group redrive workers --revive --execute
  highwater group redrive workers --status
  highwater group redrive workers --max 10 --execute
  highwater group redrive workers --to jobs.retry --execute";

const GROUP_RESOURCE: i8 = 32;

#[derive(Debug, Args)]
pub(crate) struct Redrive {
    /// The share group
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Let a job of the cluster make the records available again for this group alone; only for a deleted record does
    /// it append the letter's copy
    #[arg(long, conflicts_with_all = ["to", "trust_topic", "skip_refused"])]
    revive: bool,
    /// Show the progress of the group's last job
    #[arg(long, conflicts_with_all = [
        "cancel", "to", "trust_topic", "skip_refused", "dead_letter_topic", "max", "dry_run", "execute",
    ])]
    status: bool,
    /// End the group's running job; the records that it has revived stay so
    #[arg(long, conflicts_with_all = ["to", "trust_topic", "skip_refused", "dead_letter_topic", "max", "dry_run"])]
    cancel: bool,
    /// Send the records to this topic instead of the topics that they came from
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Read the letters from this topic instead of the group's present dead-letter topic
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    max: Option<u64>,
    /// Accept letters that name this topic as their origin, even if the group has no offsets in it or the topic was
    /// recreated; may be repeated
    #[arg(long, value_name = "TOPIC")]
    trust_topic: Vec<String>,
    /// Skip letters that would stop the command, such as one whose record is too large; later runs do not retry them
    #[arg(long)]
    skip_refused: bool,
    /// Also send the records of letters that a job with --revive has used
    #[arg(long, conflicts_with_all = ["revive", "status", "cancel"])]
    include_revived: bool,
    /// Count the records, and change nothing; this is the default
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Send the records
    #[arg(long)]
    execute: bool,
}

pub(crate) async fn run(redrive: Redrive, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let Redrive { name: group, to, dead_letter_topic, max, trust_topic, skip_refused, execute, .. } = redrive;
    if redrive.status || redrive.cancel {
        // Any name finds the brokers.
        let brokers = Metadata::open(access.bootstrap.clone(), access.settings.clone(), OFFSETS_TOPIC);
        return revive::show(Jobs::new(&brokers, &group), &group, redrive.cancel, format).await;
    }
    let mut broker = AnyBroker::new(access.bootstrap.clone(), access.settings.clone(), TOPIC_DEADLINE);
    let topic = match dead_letter_topic {
        Some(topic) => topic,
        None => configured_topic(&mut broker, &group).await?,
    };
    ensure!(
        to.as_ref() != Some(&topic),
        "--to names the dead-letter topic itself; choose a topic that the group reads"
    );
    let metadata = Metadata::open(access.bootstrap.clone(), access.settings.clone(), &topic);
    let partitions: Vec<usize> = (0..metadata.partitions(TOPIC_DEADLINE).await?).collect();
    let letters_id = topics::id_of(&mut broker, &topic).await?;
    if redrive.revive {
        let records_max = max.unwrap_or(u64::MAX);
        let access = access.clone();
        let revive = Revive { access, group, letters: metadata, letters_id, records_max, is_executed: execute, format };
        return revive.run().await;
    }
    // Records that die again meanwhile get letters beyond these ends, so the command cannot run in circles.
    let ends = start_offsets(&metadata, &partitions, Start::Latest, TOPIC_DEADLINE).await?;
    let starts_at_earliest = config_of(&mut broker, GROUP_RESOURCE, &group, OFFSET_RESET.name())
        .await
        .is_ok_and(|start| start.is_some_and(|start| start == "earliest"));
    let mut topics = Topics::new(access.clone(), broker);
    let to = match to {
        Some(to) => {
            let missing = || format!("topic '{to}' does not exist; create it: highwater topic create {to}");
            Some(topics.open(&to).await?.with_context(missing)?)
        }
        None => None,
    };
    let read = topics::read_by(&group, &metadata).await?;

    let bookmark = Bookmark::open(&metadata, &group, execute).await?;
    let jobs = Jobs::new(&metadata, &group).status().await.map(Option::unwrap_or_default);
    let jobs = match jobs.and_then(|jobs| revive::refuse_beside(&jobs, &group).map(|()| jobs)) {
        Ok(jobs) => jobs,
        Err(error) => {
            bookmark.close().await;
            return Err(error);
        }
    };
    let jobs = if redrive.include_revived { Status::default() } else { jobs };
    let rules = Rules { to, read: read.clone(), trusted: trust_topic, skips_refused: skip_refused, jobs, letters_id };
    let report = Report { group, dead_letter_topic: topic, is_executed: execute, ..Report::default() };
    let mut scan = Scan {
        sender: Sender::new(topics, Promoted::new(access), rules, report),
        metadata,
        bookmark,
        records_max: max.unwrap_or(u64::MAX),
        interrupt: Interrupt::catch()?,
        progress: StepProgress::new(format),
        offsets_done: 0,
        offsets_total: 0,
    };
    let scanned = scan.all(&partitions, &ends).await;
    let Scan { sender: Sender { mut report, .. }, bookmark, interrupt, progress, offsets_done, offsets_total, .. } =
        scan;
    drop(progress);
    bookmark.close().await;
    report.has_unread = scanned.is_err() || offsets_done < offsets_total;
    report.is_interrupted = interrupt.has_come() && report.has_unread;
    report.find_other_groups(access, REDRIVE_GROUP_PREFIX).await;
    report.find_waiting_letters(access).await;
    for (topic, sent) in &mut report.topics {
        sent.is_skipped = !starts_at_earliest && !read.contains(topic);
    }
    report.print(format)?;
    let stopped = format!("{} after {} records", if execute { "stopped" } else { "would stop" }, report.sent());
    scanned.with_context(|| stopped.clone())?;
    ensure!(!report.is_interrupted || execute, "the count was interrupted");
    ensure!(!report.is_interrupted, "{stopped}; run the command again to continue");
    Ok(())
}

async fn configured_topic(broker: &mut AnyBroker, group: &str) -> anyhow::Result<String> {
    let topic = config_of(broker, GROUP_RESOURCE, group, DEAD_LETTER_TOPIC.name()).await?;
    topic.filter(|topic| !topic.is_empty()).with_context(|| {
        format!(
            "group '{group}' has no {DEAD_LETTER_TOPIC}; check the group's name, or name a former topic with \
             --dead-letter-topic"
        )
    })
}

/// One pass over the dead-letter topic.
struct Scan {
    sender: Sender,
    metadata: Metadata,
    bookmark: Bookmark,
    records_max: u64,
    interrupt: Interrupt,
    progress: StepProgress,
    offsets_done: u64,
    offsets_total: u64,
}

impl Scan {
    async fn all(&mut self, partitions: &[usize], ends: &BTreeMap<usize, i64>) -> anyhow::Result<()> {
        let stored = self.bookmark.positions(partitions).await?;
        let starts = start_offsets(&self.metadata, partitions, Start::Earliest, TOPIC_DEADLINE).await?;
        let mut unread = Vec::new();
        for (partition, start) in starts {
            let position = stored.get(&partition).copied().unwrap_or(0);
            if position < start {
                let (count, topic) = (start - position, &self.metadata.topic);
                output::note(&format!(
                    "warning: {count} records of {topic}-{partition} were deleted before a run read them"
                ));
                self.sender.report.deleted += count.unsigned_abs();
                self.bookmark.store(partition, start).await?;
            }
            let from = position.max(start);
            let end = ends.get(&partition).map_or(from, |end| from.max(*end));
            self.offsets_total += end.abs_diff(from);
            unread.push((partition, from..end));
        }
        for (partition, range) in unread {
            self.partition(partition, range).await?;
        }
        Ok(())
    }

    async fn partition(
        &mut self,
        partition: usize,
        Range { start: mut position, end }: Range<i64>,
    ) -> anyhow::Result<()> {
        let mut leader = Leader::new(self.metadata.clone(), partition);
        while position < end && self.step_letters() > 0 {
            let mut fetched = fetch_patiently(&mut leader, position, LETTERS_FETCH_BYTES).await?;
            ensure!(fetched.next > position, "the dead-letter topic ends at offset {position} now; it was changed");
            fetched.records.retain(|record| record.offset < end);
            let mut rest = &fetched.records[..];
            while position < fetched.next.min(end) && self.step_letters() > 0 {
                self.bookmark.check_turn().await?;
                let (step, sent_before) = (&rest[..self.step_letters().min(rest.len())], self.sender.report.sent());
                let (done, outcome) = self.sender.send(partition, step).await;
                for end in self.sender.landed.drain(..) {
                    self.bookmark.note_sent(partition, position, end);
                }
                rest = &rest[done..];
                let next = rest.first().map_or(fetched.next.min(end), |record| record.offset);
                if next > position {
                    let sent = self.sender.report.sent() - sent_before;
                    let repeated = || format!("cannot store the progress, so the next run sends the last {sent} again");
                    self.bookmark.store(partition, next).await.with_context(repeated)?;
                }
                outcome?;
                self.offsets_done += next.abs_diff(position);
                position = next;
                let remark = format!("{} records", self.sender.report.sent());
                self.progress.show("dead letters read", self.offsets_done, self.offsets_total, &remark);
            }
        }
        Ok(())
    }

    /// Returns how many letters the next step may take; 0 if the command must stop.
    fn step_letters(&self) -> usize {
        let left = self.records_max.saturating_sub(self.sender.report.sent());
        if self.interrupt.has_come() { 0 } else { STEP_LETTERS_MAX.min(usize::try_from(left).unwrap_or(usize::MAX)) }
    }
}
