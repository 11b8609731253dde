//! Prints the progress and the result of a run.
//!
//! The topic may have the records that the JSON counts as `failed_records`. The unsent and the unreceived records are
//! those that were left 5 s after the end.
//!
//! In the JSON, the keys with `total_` and the errors cover the whole run, and the other counts leave out the warm-up.
//! Bytes are those of the values, or of whole batches for `consume`.

use super::producers::Shortfall;
use super::tally::{Sample, Tally};
use highwater_cli::output::{self, Format, Table};
use highwater_text::amounts::thousands;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The JSON key and the quantile of each latency that a result shows.
const QUANTILES: [(&str, f64); 5] = [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p99_9", 0.999), ("max", 1.0)];

pub(crate) struct Report {
    /// The tally of the consumers if there are any, else that of the producers.
    pub main: Tally,
    /// The word for the main tally's records: "acked", "fetched" or "received".
    pub verb: &'static str,
    /// The producers' tally in a run with both sides.
    pub acks: Option<Tally>,
    pub measured_time: Duration,
    pub shortfall: Shortfall,
    /// Records that were acked, and had not reached a consumer when the run ended.
    pub unreceived: u64,
    pub is_interrupted: bool,
    /// The cores that this process used on average.
    pub client_cores: Option<f64>,
}

impl Report {
    pub(crate) fn print(&self, topic: &str, format: Format) -> anyhow::Result<()> {
        match format {
            Format::Json => output::json(&self.json(topic)),
            Format::Table => self.print_table(),
        }
    }

    fn json(&self, topic: &str) -> Value {
        let (counts, total, errors) = (self.main.measured.counts, self.main.total, self.errors());
        let latencies = |tally: &Tally| -> Value {
            QUANTILES.iter().map(|(key, quantile)| (*key, json!(tally.measured.latency_ms(*quantile)))).collect()
        };
        json!({
            "topic": topic,
            "seconds": self.measured_time.as_secs_f64(),
            "records": counts.records,
            "bytes": counts.bytes,
            "requests": counts.requests,
            "records_per_second": per_second(counts.records, self.measured_time),
            "megabytes_per_second": per_second(counts.bytes, self.measured_time) / 1e6,
            "requests_per_second": per_second(counts.requests, self.measured_time),
            "latency_ms": latencies(&self.main),
            "ack_latency_ms": self.acks.as_ref().map(latencies),
            "total_records": total.records,
            "total_bytes": total.bytes,
            "total_requests": total.requests,
            "errors": errors.values().sum::<u64>(),
            "errors_by_cause": errors,
            "failed_records": self.shortfall.failed,
            "unsent_records": self.shortfall.unsent,
            "unreceived_records": self.unreceived,
            "interrupted": self.is_interrupted,
            "client_cores": self.client_cores,
        })
    }

    fn print_table(&self) -> anyhow::Result<()> {
        let mut table =
            Table::new(&["", "records/s", "MB/s", "requests/s", "p50 ms", "p90 ms", "p99 ms", "p99.9 ms", "max ms"])
                .align_right(&["records/s", "requests/s"]);
        for (verb, tally) in self.acks.iter().map(|acks| ("acked", acks)).chain([(self.verb, &self.main)]) {
            let counts = tally.measured.counts;
            let rate = |count| per_second(count, self.measured_time);
            let whole = |count| thousands(rate(count).round() as u64);
            let mut cells = vec![
                verb.into(),
                whole(counts.records),
                format!("{:.1}", rate(counts.bytes) / 1e6),
                whole(counts.requests),
            ];
            cells.extend(QUANTILES.map(|(_, quantile)| latency(&tally.measured, quantile)));
            table.row(cells);
        }
        table.print()?;
        let errors = self.errors();
        output::lines(format!(
            "\n{} records {} in {:.1} s{}; {} errors{}",
            thousands(self.main.measured.counts.records),
            self.verb,
            self.measured_time.as_secs_f64(),
            if self.is_interrupted { ", then interrupted" } else { "" },
            thousands(errors.values().sum()),
            self.client_cores.map(|cores| format!("; this command used {cores:.2} cores")).unwrap_or_default()
        ))?;
        for (cause, count) in errors {
            output::line(format!("  {} × {cause}", thousands(count)))?;
        }
        let missing = [
            (self.shortfall.failed, "were sent and not acked"),
            (self.shortfall.unsent, "were due and not sent: the run fell behind its rate"),
            (self.unreceived, "were acked and had not reached a consumer when the run ended"),
        ];
        let mut missing = missing.into_iter().filter(|(count, _)| *count > 0);
        missing.try_for_each(|(count, fate)| output::line(format!("{} records {fate}", thousands(count))))
    }

    fn errors(&self) -> BTreeMap<&str, u64> {
        // The causes of consumers begin with "fetch:", so the two sides share none.
        let all = self.acks.iter().chain([&self.main]).flat_map(|tally| &tally.errors);
        all.map(|(cause, count)| (cause.as_str(), *count)).collect()
    }
}

/// Returns the line of progress for a sample that took `length`, and ended `elapsed` after the run began.
pub(crate) fn progress_line(
    elapsed: Duration,
    length: Duration,
    sample: &Sample,
    errors: u64,
    is_warm_up: bool,
) -> String {
    format!(
        "{:>4.0} s {:>11} records/s {:>8.1} MB/s   p50 {:>6} ms   p99 {:>6} ms{}{}",
        elapsed.as_secs_f64(),
        thousands(per_second(sample.counts.records, length).round() as u64),
        per_second(sample.counts.bytes, length) / 1e6,
        latency(sample, 0.5),
        latency(sample, 0.99),
        if errors > 0 { format!("   {} errors so far", thousands(errors)) } else { String::new() },
        if is_warm_up { "   warm-up" } else { "" }
    )
}

fn per_second(count: u64, time: Duration) -> f64 {
    if time.is_zero() { 0.0 } else { count as f64 / time.as_secs_f64() }
}

fn latency(sample: &Sample, quantile: f64) -> String {
    output::or_dash(sample.latency_ms(quantile).map(|ms| format!("{ms:.2}")))
}
