//! Shows the progress of long work: a bar on a terminal, and plain lines for logs and programs.

use super::output::{self, Format};
use super::reassignments::{RemainingData, obstacles};
use highwater_platform::clock;
use highwater_proto::admin::Reassignment;
use highwater_text::escape::escaped;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};
use tokio::time::{Interval, MissedTickBehavior, interval};

const BYTES_TEMPLATE: &str = "{prefix} [{wide_bar}] {bytes} of {total_bytes}, {bytes_per_sec}, {eta} to go; {msg}";
const STEP_TEMPLATE: &str = "{prefix} [{bar:20}] {pos} of {len}  {wide_msg}";
const LINE_INTERVAL: Duration = Duration::from_secs(5);
const COUNT_TEMPLATE: &str = "{prefix} [{wide_bar}] {pos} of {len} {msg}";

/// Follows reassignments. Call [`MoveProgress::show`] about once a second, and drop it before the command's last line.
pub(crate) struct MoveProgress {
    /// Names the work for people, such as "topic orders" or "broker 3".
    subject: String,
    /// The first fields of each JSON line, such as `{"topic": "orders"}`.
    fields: Value,
    format: Format,
    bar: Option<ProgressBar>,
    /// The bytes of each move seen so far. A complete move leaves the list of reassignments, but still counts here.
    bytes_by_partition: BTreeMap<(String, i32), i64>,
    /// The warnings of the last round. Each is printed once while it lasts.
    obstacles: BTreeSet<String>,
}

impl MoveProgress {
    pub(crate) fn new(subject: &str, fields: Value, format: Format) -> MoveProgress {
        let bar = terminal_bar(subject, BYTES_TEMPLATE, format);
        MoveProgress {
            subject: subject.into(),
            fields,
            format,
            bar,
            bytes_by_partition: BTreeMap::new(),
            obstacles: BTreeSet::new(),
        }
    }

    /// Shows the moves under way. `partitions_left` also counts the partitions that have not begun to move.
    pub(crate) fn show(&mut self, partitions_left: usize, moves: &[Reassignment]) -> anyhow::Result<()> {
        let told = std::mem::replace(&mut self.obstacles, obstacles(moves));
        self.obstacles.difference(&told).for_each(|warning| self.note(warning));
        let left = RemainingData::of(moves);
        if let Some(bar) = self.bar.clone() {
            let (copied, total) = self.copied_and_total_bytes(moves);
            bar.set_length(total.max(1));
            bar.set_position(copied);
            bar.set_message(format!("{partitions_left} partitions left"));
            return Ok(());
        }
        match self.format {
            Format::Table => {
                let (time, subject) = (output::time_of_day(), &self.subject);
                output::line(format!("{time}  {subject}: {partitions_left} partitions left, {left}"))
            }
            Format::Json => {
                let mut line = self.fields.clone();
                line["partitions_left"] = json!(partitions_left);
                line["bytes_left"] = json!(left.bytes_left);
                line["bytes_total"] = json!(left.bytes_total);
                line["records_left"] = json!(left.records_left);
                output::json_line(&line)
            }
        }
    }

    /// Prints a text on standard error, above the bar.
    pub(crate) fn note(&self, text: &str) {
        match &self.bar {
            Some(bar) => bar.suspend(|| output::note(text)),
            None => output::note(text),
        }
    }

    fn copied_and_total_bytes(&mut self, moves: &[Reassignment]) -> (u64, u64) {
        let mut left = 0;
        for moving in moves {
            let total = self.bytes_by_partition.entry((moving.topic.clone(), moving.partition)).or_default();
            *total = moving.bytes_total.unwrap_or(*total);
            left += moving.bytes_left.unwrap_or(*total);
        }
        let total: i64 = self.bytes_by_partition.values().sum();
        (u64::try_from(total - left).unwrap_or(0), u64::try_from(total).unwrap_or(0))
    }
}

/// Counts items on a terminal, and shows nothing elsewhere. Dropping it removes the bar.
pub(crate) struct CountProgress(Option<ProgressBar>);

impl CountProgress {
    /// `items` says what is counted, such as "leaders moved".
    pub(crate) fn new(subject: &str, items: &'static str, format: Format) -> CountProgress {
        CountProgress(terminal_bar(subject, COUNT_TEMPLATE, format).map(|bar| bar.with_message(items)))
    }

    pub(crate) fn show(&self, done: u64, total: u64) {
        if let Some(bar) = &self.0 {
            bar.set_length(total);
            bar.set_position(done);
        }
    }
}

/// Follows work in counted steps: with a bar on a terminal, and elsewhere with a line on standard error now and then.
pub struct StepProgress {
    bar: Option<ProgressBar>,
    next_line_at: Instant,
}

impl StepProgress {
    pub fn new(format: Format) -> StepProgress {
        StepProgress { bar: terminal_bar("", STEP_TEMPLATE, format), next_line_at: clock::now() + LINE_INTERVAL }
    }

    pub fn show(&mut self, step: &str, done: u64, total: u64, remark: &str) {
        let (step, remark) = (escaped(step), escaped(remark));
        if let Some(bar) = &self.bar {
            bar.set_prefix(step.into_owned());
            bar.set_message(remark.into_owned());
            bar.set_length(total.max(1));
            bar.set_position(done);
        } else if clock::now() >= self.next_line_at {
            self.next_line_at = clock::now() + LINE_INTERVAL;
            output::note(format!("{}  {step}: {done} of {total}  {remark}", output::time_of_day()).trim_end());
        }
    }
}

/// Returns the ticks of a loop that reports its progress. The first comes at once.
pub(crate) fn each_second() -> Interval {
    let mut ticks = interval(Duration::from_secs(1));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Returns a bar if a person watches the output on a terminal that can draw one. Dropping the bar clears it.
fn terminal_bar(subject: &str, template: &str, format: Format) -> Option<ProgressBar> {
    let target = ProgressDrawTarget::stdout();
    if format != Format::Table || !io::stdout().is_terminal() || target.is_hidden() {
        return None;
    }
    let style = ProgressStyle::with_template(template).ok()?.progress_chars("=> ");
    Some(ProgressBar::with_draw_target(Some(1), target).with_style(style).with_prefix(escaped(subject).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_complete_move_and_a_silent_leader_do_not_shorten_the_bar() {
        let moving = |partition, bytes_total, bytes_left| Reassignment {
            partition,
            bytes_total,
            bytes_left,
            ..Reassignment::default()
        };
        let mut progress = MoveProgress::new("topic orders", json!({}), Format::Json);
        let both = [moving(0, Some(100), Some(10)), moving(1, Some(300), Some(300))];
        assert_eq!(progress.copied_and_total_bytes(&both), (90, 400));
        assert_eq!(progress.copied_and_total_bytes(&[moving(1, None, None)]), (100, 400));
        assert_eq!(progress.copied_and_total_bytes(&[moving(1, Some(300), Some(50))]), (350, 400));
    }
}
