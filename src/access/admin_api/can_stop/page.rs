//! The text of `/readyz/can-stop`: a line for each node. The page needs no credentials, so it names no topic.

use super::decision::StopVerdict;
use std::collections::BTreeMap;

pub const PATH: &str = "/readyz/can-stop";
/// The same text for the responding node alone, from a check that is cheap enough for every node and every second.
pub const BRIEF_PATH: &str = "/readyz/spare";

pub fn write(verdicts: &BTreeMap<i32, StopVerdict>) -> String {
    let lines: Vec<_> = verdicts.iter().map(|(node, verdict)| format!("node {node}: {}", words(*verdict))).collect();
    lines.join("\n")
}

/// Returns `None` for any other text, such as the reason why the node cannot tell.
pub fn read(text: &str) -> Option<BTreeMap<i32, StopVerdict>> {
    let all = [(false, false), (false, true), (true, false), (true, true)]
        .map(|(must_wait, causes_downtime)| StopVerdict { must_wait, causes_downtime });
    let entry = |line: &str| {
        let (node, said) = line.strip_prefix("node ")?.split_once(": ")?;
        Some((node.parse().ok()?, all.into_iter().find(|verdict| words(*verdict) == said)?))
    };
    text.lines().map(entry).collect::<Option<BTreeMap<_, _>>>().filter(|verdicts| !verdicts.is_empty())
}

fn words(verdict: StopVerdict) -> &'static str {
    match (verdict.must_wait, verdict.causes_downtime) {
        (false, false) => "yes",
        (false, true) => "only with downtime",
        (true, false) => "not now",
        (true, true) => "not now, and only with downtime",
    }
}
