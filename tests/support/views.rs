//! Reads the verdict on health from each view of one node. The chaos program uses this file too.

use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

const RESPONSE_WITHIN: Duration = Duration::from_secs(10);
pub const NAMES: [&str; 5] = ["doctor", "status", "badge", "probe", "metrics"];
/// Stands for the verdict of a view that gives none.
pub const NO_VERDICT: &str = "-";

#[derive(Debug)]
pub struct Views {
    /// In the order of [`NAMES`].
    pub verdicts: [String; 5],
    /// The checks in which the doctor has found more than a note.
    pub checks: BTreeSet<String>,
    /// The same by the metrics, from which the alerts follow.
    checks_in_metrics: BTreeSet<String>,
    /// The sentences of the doctor's findings.
    pub problems: String,
}

impl Views {
    /// Asks all views at the same time.
    pub fn read(binary: &str, admin: &str) -> Views {
        let json = |words: &[&str]| {
            let output = Command::new(binary).args(words).args(["-o", "json", "--admin", admin]).output();
            serde_json::from_slice::<Value>(&output.expect("the binary runs").stdout).unwrap_or_default()
        };
        let text = |value: &Value| value.as_str().map(str::to_string);
        std::thread::scope(|scope| {
            let others = [
                scope.spawn(|| text(&json(&["cluster", "status"])["health"])),
                scope.spawn(|| badge(admin)),
                scope.spawn(|| probe(admin)),
            ];
            let metrics = scope.spawn(|| Vec::from_iter(get(admin, "/metrics").into_iter().flatten()));
            let report = json(&["doctor"]);
            let metrics = metrics.join().expect("no panic");
            let metric = labels(&metrics, "highwater_health{", 1).pop_first();
            let [status, badge, probe] = others.map(|thread| thread.join().expect("no panic"));
            let findings =
                || report["findings"].as_array().into_iter().flatten().filter(|one| one["severity"] != "note");
            Views {
                verdicts: [text(&report["health"]), status, badge, probe, metric]
                    .map(|one| one.unwrap_or(NO_VERDICT.into())),
                checks: findings().filter_map(|one| text(&one["check"])).collect(),
                checks_in_metrics: labels(&metrics, "highwater_health_check_severity{", 2),
                problems: Vec::from_iter(findings().filter_map(|one| text(&one["problem"]))).join(" "),
            }
        })
    }

    /// Returns the verdict, if all views have the same for the same reasons. Only the doctor dials addresses.
    pub fn agreed(&self) -> Option<&str> {
        let have_same_reasons = (&self.checks ^ &self.checks_in_metrics).iter().all(|check| check == "addresses");
        (have_same_reasons && self.verdicts.iter().all(|verdict| *verdict == self.verdicts[0]))
            .then_some(&self.verdicts[0])
    }
}

/// Returns the HTML of a part of a console's page, as a browser gets it.
pub fn console_part(admin: &str, page: &str, part: &str) -> Option<String> {
    let lines = get(admin, &format!("/console/live/{page}"))?;
    let mut events = lines.filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data:")?).ok());
    Some(events.find(|event| event["part"] == part)?["html"].as_str()?.to_string())
}

fn badge(admin: &str) -> Option<String> {
    let html = console_part(admin, "quotas", "status")?;
    Some(html.split_once("class=\"badge")?.1.split(['>', '<']).nth(1)?.to_lowercase())
}

fn probe(admin: &str) -> Option<String> {
    let mut lines = get(admin, "/healthz/cluster")?;
    let (head, verdict) = (lines.next()?, lines.last()?);
    head.contains(if matches!(&*verdict, "healthy" | "degraded") { " 200 " } else { " 503 " }).then_some(verdict)
}

/// Returns the label of each of a metric's lines whose value is at least `least`.
fn labels(lines: &[String], prefix: &str, least: u8) -> BTreeSet<String> {
    let samples = lines.iter().filter_map(|line| line.strip_prefix(prefix)?.split_once('"')?.1.split_once("\"} "));
    samples
        .filter(|(_, value)| value.parse().is_ok_and(|value: u8| value >= least))
        .map(|(label, _)| label.into())
        .collect()
}

/// Returns the lines of the response. HTTP/1.0 has no chunks.
fn get(admin: &str, path: &str) -> Option<impl Iterator<Item = String> + use<>> {
    let mut stream = TcpStream::connect_timeout(&admin.parse().ok()?, RESPONSE_WITHIN).ok()?;
    stream.set_read_timeout(Some(RESPONSE_WITHIN)).ok()?;
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {admin}\r\n\r\n").ok()?;
    let began = Instant::now();
    Some(BufReader::new(stream).lines().map_while(Result::ok).take_while(move |_| began.elapsed() < RESPONSE_WITHIN))
}
