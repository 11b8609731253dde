//! `highwater group redrive --revive`, `--status` and `--cancel`. The command counts the letters and starts the job.
//! The cluster runs it, so it goes on without the command.

use super::bookmark::Bookmark;
use super::jobs::{Jobs, Status, Use};
use super::letter::Letter;
use super::originals::{LETTERS_FETCH_BYTES, fetch_patiently};
use super::promoted::Promoted;
use super::topics::TOPIC_DEADLINE;
use crate::cluster_access::ClusterAccess;
use crate::interrupt::Interrupt;
use crate::json;
use crate::output::{self, Format};
use crate::progress::StepProgress;
use anyhow::{Context, bail, ensure};
use highwater_client::consumer::{Start, start_offsets};
use highwater_client::leader::Leader;
use highwater_client::metadata::Metadata;
use highwater_ids::{TopicId, TopicPartition};
use highwater_metadata::share_state::key_of;
use highwater_metadata::share_state::redrive::{CANCELLED, DONE};
use highwater_platform::{clock, random};
use highwater_proto::admin::Redrive;
use highwater_proto::metadata::{LetterRange, PartitionRedrive, RedriveJob, RedriveRequest};
use highwater_text::amounts::{ago, thousands};
use highwater_text::quoting::operand;
use highwater_text::words::counted;
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const POLL: Duration = Duration::from_millis(200);
/// The command stops following a job that has made no progress for this long.
const PATIENCE: Duration = Duration::from_secs(20);

pub(super) struct Revive {
    pub access: ClusterAccess,
    pub group: String,
    pub letters: Metadata,
    pub letters_id: TopicId,
    pub records_max: u64,
    pub is_executed: bool,
    pub format: Format,
}

/// The letters that no earlier run has passed.
#[derive(Default)]
struct Found {
    /// By the partition of their records.
    revivable: BTreeMap<TopicPartition, Vec<LetterRange>>,
    count: u64,
    untrusted: u64,
    /// Letters that a job has used.
    passed: u64,
    /// For each partition of letters: the offset before which a finished job leaves no letter of the group.
    settled: BTreeMap<usize, i64>,
    has_unread: bool,
}

impl Revive {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let mut jobs = Jobs::new(&self.letters, &self.group);
        // The turn keeps a run without --revive from sending the same letters.
        let mut bookmark = Bookmark::open(&self.letters, &self.group, self.is_executed).await?;
        let outcome = self.run_in_turn(&mut jobs, &mut bookmark).await;
        bookmark.close().await;
        outcome
    }

    async fn run_in_turn(&self, jobs: &mut Jobs, bookmark: &mut Bookmark) -> anyhow::Result<()> {
        let status = status_of(jobs, &self.group).await?;
        refuse_beside(&status, &self.group)?;
        let found = self.find(&status, bookmark).await?;
        let mut job = None;
        if self.is_executed && found.count > 0 {
            let part = |(partition, letters): (&TopicPartition, &Vec<LetterRange>)| PartitionRedrive {
                partition: Some(key_of(*partition)),
                job: Some(RedriveJob { letters: letters.clone(), ..RedriveJob::default() }),
                ..PartitionRedrive::default()
            };
            let (id, partitions) = (random::uuid().to_string(), found.revivable.iter().map(part).collect());
            bookmark.check_turn().await?;
            jobs.change(&RedriveRequest { id: id.clone(), cancels: false, partitions }).await?;
            job = Some(follow(jobs, &self.group, &id, self.format).await?);
        }
        if job.as_ref().is_none_or(|job| job.state == DONE) {
            // The jobs' own progress keeps letters from being used twice. This only spares later runs the reading.
            for (partition, next) in &found.settled {
                let _stored_or_not = bookmark.store(*partition, *next).await;
            }
        }
        self.print(&found, job.as_ref())?;
        job.map_or(Ok(()), |job| check_ended(&job, &self.group, DONE))
    }

    async fn find(&self, status: &Status, bookmark: &mut Bookmark) -> anyhow::Result<Found> {
        let partitions: Vec<usize> = (0..self.letters.partitions(TOPIC_DEADLINE).await?).collect();
        // Records that die again meanwhile get letters beyond these ends, so the job cannot run in circles.
        let ends = start_offsets(&self.letters, &partitions, Start::Latest, TOPIC_DEADLINE).await?;
        let starts = start_offsets(&self.letters, &partitions, Start::Earliest, TOPIC_DEADLINE).await?;
        let (stored, mut progress) = (bookmark.positions(&partitions).await?, StepProgress::new(self.format));
        let (mut found, mut promoted) = (Found::default(), Promoted::new(&self.access));
        for (partition, start) in starts {
            let (place, passed) = (TopicPartition::new(self.letters_id, partition.try_into()?), stored.get(&partition));
            if passed.copied().unwrap_or(0) < start {
                let topic = &self.letters.topic;
                output::note(&format!(
                    "warning: {topic}-{partition} was deleted up to offset {start}, and may have had unused letters"
                ));
            }
            let (first, end) =
                (passed.map_or(start, |passed| start.max(*passed)), ends.get(&partition).copied().unwrap_or(0));
            let (mut leader, mut next, mut first_left) = (Leader::new(self.letters.clone(), partition), first, None);
            while next < end && !found.has_unread {
                progress.show(
                    "dead letters read",
                    next.abs_diff(first),
                    end.abs_diff(first),
                    &format!("in partition {partition}"),
                );
                let fetched = fetch_patiently(&mut leader, next, LETTERS_FETCH_BYTES).await?;
                ensure!(fetched.next > next, "the dead-letter topic ends at offset {next} now; it was changed");
                next = fetched.next.min(end);
                for record in fetched.records.iter().filter(|record| record.offset < end) {
                    let Some(letter) = Letter::of(record, &self.group) else { continue };
                    match status.use_of(&letter, record, place, promoted.successor(&letter).await?) {
                        Use::Used => found.passed += 1,
                        Use::Revivable(_) if found.count == self.records_max => {
                            (found.has_unread, next) = (true, record.offset);
                            break;
                        }
                        Use::Revivable(source) => {
                            found.add(source, place, record.offset);
                            if let Some(end) = status.end_of(&letter, source) {
                                bookmark.note_sent(partition, record.offset, end);
                            }
                        }
                        Use::Untrusted => {
                            found.untrusted += 1;
                            first_left.get_or_insert(record.offset);
                        }
                    }
                }
            }
            found.settled.extend(
                Some(first_left.unwrap_or(next)).filter(|it| Some(it) > passed && *it > 0).map(|it| (partition, it)),
            );
        }
        Ok(found)
    }

    fn print(&self, found: &Found, job: Option<&Redrive>) -> anyhow::Result<()> {
        let (group, topic) = (&self.group, &*self.letters.topic);
        if self.format == Format::Json {
            return output::json(&json!({
                "group": group, "dead_letter_topic": topic, "executed": self.is_executed, "letters": found.count,
                "untrusted": found.untrusted, "passed": found.passed, "complete": !found.has_unread,
                "job": job.map(json::of),
            }));
        }
        let mut lines = match job {
            Some(job) => lines(job, ""),
            None if found.count == 0 => vec![format!("group {group} has no dead records to revive in {topic}")],
            None => vec![format!("would revive {} for group {group} alone", records(found.count))],
        };
        if found.untrusted > 0 {
            lines.push(format!(
                "left {} that a client or an older release wrote, or whose topic was restored, was recreated or is \
                 not read by the group; run the command without --revive for those",
                counted(found.untrusted, "letter")
            ));
        }
        if found.passed > 0 {
            lines.push(format!(
                "left {} that an earlier job has used or passed; to send them as new records, reset the offsets of \
                 group {REDRIVE_GROUP_PREFIX}{group}, and use --include-revived in place of --revive",
                counted(found.passed, "letter")
            ));
        }
        lines.extend(found.has_unread.then(|| format!("{topic} has further letters that this run did not get to")));
        if !self.is_executed && found.count > 0 {
            lines.push(
                "this counts letters; if a record is deleted, all consumers of its topic get the letter's copy, if any"
                    .to_string(),
            );
            lines.push("nothing was changed; --execute revives these records".to_string());
        }
        lines.into_iter().try_for_each(output::line)
    }
}

impl Found {
    fn add(&mut self, source: TopicPartition, place: TopicPartition, offset: i64) {
        let (ranges, partition) = (self.revivable.entry(source).or_default(), Some(key_of(place)));
        match ranges.last_mut().filter(|last| last.partition == partition) {
            Some(last) => (last.end, last.count) = (offset + 1, last.count + 1),
            None => ranges.push(LetterRange { partition, start: offset, end: offset + 1, count: 1, epoch: 0 }),
        }
        self.count += 1;
    }
}

/// Prints the group's last job. With `cancels`, it first ends that job.
pub(super) async fn show(mut jobs: Jobs, group: &str, cancels: bool, format: Format) -> anyhow::Result<()> {
    let status = status_of(&mut jobs, group).await?;
    let (mut job, open) = (status.last.clone(), status.open_job().filter(|_| cancels));
    if let Some(open) = open {
        jobs.change(&RedriveRequest { id: open.id.clone(), cancels: true, partitions: Vec::new() }).await?;
        job = Some(follow(&mut jobs, group, &open.id, format).await?);
    } else if cancels {
        output::note(&format!("no redrive of group {group} is running"));
    }
    match (format, &job) {
        (Format::Json, job) => output::json(&json!({ "group": group, "job": job.as_ref().map(json::of) }))?,
        (Format::Table, Some(job)) => lines(job, "").into_iter().try_for_each(output::line)?,
        (Format::Table, None) => output::line(format!("group {group} has had no redrive with --revive"))?,
    }
    // The job may have finished before it heard of the cancellation.
    job.filter(|job| open.is_some() && job.state != DONE).map_or(Ok(()), |job| check_ended(&job, group, CANCELLED))
}

/// Fails while a job of the group has not ended.
pub(super) fn refuse_beside(status: &Status, group: &str) -> anyhow::Result<()> {
    let Some(job) = status.open_job() else { return Ok(()) };
    bail!(
        "nothing was changed: a redrive of this group is {}; see `highwater group redrive {} --status`, or end \
         it with --cancel",
        job.state,
        operand(group)
    )
}

/// Describes a job. The first line begins with `label`, and the others are indented as far.
pub(crate) fn lines(job: &Redrive, label: &str) -> Vec<String> {
    let Redrive { state, principal, .. } = job;
    let (revived, letters) = (thousands(job.revived), records(job.letters));
    let started = ago(clock::wall_ms().saturating_sub(job.started_at_ms));
    let others = [
        (job.copied, "had been deleted; the topic got the letters' copies, so every consumer gets those"),
        (job.unfinished, "had been made available anyway, by a reset of the group"),
        (job.missing, "had been deleted, without a copy in the letter"),
        (job.deleted, "could not be revived, because letters were deleted before the job read them"),
    ];
    let others =
        others.into_iter().filter(|(count, _)| *count > 0).map(|(count, fate)| format!("{} {fate}", thousands(count)));
    let details = others.chain(job.problem.iter().map(|problem| format!("it waits: {problem}")));
    let first = format!("{label}{state}: revived {revived} of {letters}; started {started} by {principal}");
    [first].into_iter().chain(details.map(|line| format!("{:1$}{line}", "", label.len().max(2)))).collect()
}

fn records(count: u64) -> String {
    format!("{} {}", thousands(count), if count == 1 { "record" } else { "records" })
}

async fn status_of(jobs: &mut Jobs, group: &str) -> anyhow::Result<Status> {
    let missing = || format!("there is no share group '{group}'");
    jobs.status().await?.with_context(missing)
}

/// Returns the job once it has ended or stands still, or after Ctrl-C.
async fn follow(jobs: &mut Jobs, group: &str, id: &str, format: Format) -> anyhow::Result<Redrive> {
    let (mut interrupt, mut progress) = (Interrupt::catch()?, StepProgress::new(format));
    let (mut done, mut moved_at) = (0, Instant::now());
    loop {
        let status = status_of(jobs, group).await?;
        let has_ended = status.open_job().is_none();
        let job = status
            .last
            .filter(|job| job.id == id)
            .context("the redrive is gone: the group's offsets were deleted, or a later one has replaced it")?;
        let now_done = job.revived + job.copied + job.unfinished + job.missing;
        if std::mem::replace(&mut done, now_done) != now_done {
            moved_at = Instant::now();
        }
        progress.show("records", done, job.letters, job.problem.as_deref().unwrap_or_default());
        let is_stuck = moved_at.elapsed() > if job.problem.is_some() { PATIENCE } else { 6 * PATIENCE };
        if has_ended || is_stuck || timeout(POLL, interrupt.wait()).await.is_ok() {
            return Ok(job);
        }
    }
}

fn check_ended(job: &Redrive, group: &str, wanted: &str) -> anyhow::Result<()> {
    match job.state.as_str() {
        state if state == wanted => Ok(()),
        CANCELLED => bail!("the redrive was cancelled"),
        _ => bail!(
            "the redrive has not ended, and goes on in the cluster; see `highwater group redrive {} --status`",
            operand(group)
        ),
    }
}
