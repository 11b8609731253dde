//! Checks for clients that nodes have refused.

use crate::doctor::facts::Facts;
use highwater_proto::admin::Severity::Note;
use highwater_proto::admin::{Finding, RefusedClient};
use highwater_telemetry::refusals::table::KEPT_FOR;
use highwater_text::escape::escaped;
use highwater_text::words::{counted, first_listed, joined, named};
use std::collections::{BTreeMap, BTreeSet};

/// The most addresses that a finding names, and the most whose last refusal it describes.
const NAMED_MAX: usize = 20;
const DESCRIBED_MAX: usize = 3;

/// The findings are notes, because anybody who reaches a port can cause them, and must not change the verdict.
pub(crate) fn refused_clients(facts: &Facts) -> Vec<Finding> {
    let mut by_cause = BTreeMap::<&str, Vec<(i32, &RefusedClient)>>::new();
    for node in facts.of_nodes() {
        node.refused_clients.iter().for_each(|one| by_cause.entry(&one.cause).or_default().push((node.node, one)));
    }
    by_cause.into_iter().map(|(cause, refused)| finding(cause, refused)).collect()
}

fn finding(cause: &str, mut refused: Vec<(i32, &RefusedClient)>) -> Finding {
    let nodes = Vec::from_iter(BTreeSet::from_iter(refused.iter().map(|(node, _)| *node)));
    let count = refused.iter().map(|(_, one)| one.count).sum();
    refused.sort_by_key(|(_, one)| one.age_ms);
    let mut seen = BTreeSet::new();
    let newest = Vec::from_iter(refused.iter().map(|(_, one)| *one).filter(|one| seen.insert(&one.address)));
    let addresses = first_listed(newest.iter().map(|one| &one.address), NAMED_MAX);
    let (minutes, nodes) = (KEPT_FOR.as_secs() / 60, named("node", &nodes));
    Finding::new(Note, format!("Clients at {addresses} were refused in the last {minutes} minutes ({cause})."))
        .because(joined(newest.iter().take(DESCRIBED_MAX).map(|one| described(one)), " "))
        .mend(format!(
            "Mend these clients. To trace the {}, search the log of {nodes} for an address.",
            counted(count, "refusal")
        ))
}

fn described(one: &RefusedClient) -> String {
    let client_id = (!one.client_id.is_empty()).then(|| format!("client '{}'", one.client_id));
    let known = [&one.address, client_id.as_deref().unwrap_or_default(), &one.principal, &one.request];
    let told = [one.reason.trim_end_matches('.'), &one.advice];
    let [known, told] = [(&known[..], ", "), (&told[..], "; ")]
        .map(|(parts, separator)| joined(parts.iter().filter(|part| !part.is_empty()), separator));
    escaped(&format!("{known}: {told}.")).into_owned()
}
