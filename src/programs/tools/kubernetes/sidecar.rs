//! The sidecar of each node's pod. It forbids the eviction of its own pod when the node is needed.
//!
//! The guard does that too, but it may die with the machine whose loss makes the node needed. The sidecar shares the
//! fate of the pod that it protects. It never permits an eviction; that stays with the guard.
//!
//! A second guard would only make the loss of all guards rarer.

use super::api;
use super::journal::Journal;
use super::release::{self, ALLOW_DOWNTIME, BUDGET_LABEL, SHARED_BUDGET};
use highwater_admin_api::can_stop::decision::StopVerdict;
use highwater_admin_api::can_stop::page;
use highwater_platform::{http, threads};
use std::time::Duration;

const ROUND_PAUSE: Duration = Duration::from_millis(500);
/// A node that takes longer probably waits for a lost controller.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const PAGE_BYTES_MAX: u64 = 4 << 10;

/// Runs until the process is killed. `budget` names the budget that allows one eviction.
pub(crate) fn run(pod: &str, budget: &str, admin_url: &str) -> anyhow::Result<()> {
    let (namespace, mut journal) = (api::namespace()?, Journal::default());
    loop {
        let response = http::probe(&format!("{admin_url}{}", page::BRIEF_PATH), PAGE_BYTES_MAX, PROBE_TIMEOUT);
        let verdict = response.ok().and_then(|(_, body)| page::read(&String::from_utf8_lossy(&body))?.pop_first());
        let news = protect(&namespace, pod, budget, verdict.map(|(_, verdict)| verdict));
        journal.tell(news.map_or_else(|error| format!("cannot protect this pod: {error:#}"), String::from));
        threads::sleep(ROUND_PAUSE);
    }
}

/// Returns a sentence for the log. A healthy cluster costs the API server no call.
fn protect(namespace: &str, pod: &str, budget: &str, verdict: Option<StopVerdict>) -> anyhow::Result<&'static str> {
    const HELD: &str = "this pod cannot be evicted until the guard allows it";
    if verdict == Some(StopVerdict::default()) {
        return Ok("the cluster can spare this node");
    }
    let pod = api::get(&format!("api/v1/namespaces/{namespace}/pods/{pod}"))?;
    let metadata = &pod["metadata"];
    if metadata["labels"][BUDGET_LABEL] != SHARED_BUDGET {
        return Ok(HELD);
    }
    let budget = api::get(&format!("apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets/{budget}"))?;
    let facts = Facts {
        verdict,
        is_ready: release::is_ready(&pod),
        is_budget_spent: budget["status"]["disruptionsAllowed"] == 0,
        allow_downtime: budget["metadata"]["annotations"][ALLOW_DOWNTIME] == "true",
    };
    if !facts.needs_hold() {
        return Ok("the shared budget decides about this pod");
    }
    let text = |key: &str| metadata[key].as_str().unwrap_or_default();
    release::set_budget(namespace, text("name"), text("uid"), false)?;
    Ok(HELD)
}

struct Facts {
    /// `None` if the node cannot tell.
    verdict: Option<StopVerdict>,
    is_ready: bool,
    /// The shared budget refuses the eviction of ready pods.
    is_budget_spent: bool,
    allow_downtime: bool,
}

impl Facts {
    /// A hold takes the pod out of the shared budget, which then refuses to evict a broken pod too. So a pod stays there
    /// while that budget protects it.
    fn needs_hold(&self) -> bool {
        // An unready node that cannot tell is starting, dead or cut off.
        let mut verdict = self.verdict.unwrap_or(StopVerdict { must_wait: self.is_ready, causes_downtime: false });
        verdict.must_wait &= !(self.is_ready && self.is_budget_spent);
        !verdict.can_stop(self.allow_downtime)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The letters are: `r`eady, must `w`ait, causes `d`owntime, `?` for no verdict, budget `s`pent, downtime `a`llowed.
    #[test]
    fn a_needed_pod_is_held_unless_the_shared_budget_protects_it() {
        let needs_hold = |word: &str| {
            let verdict = StopVerdict { must_wait: word.contains('w'), causes_downtime: word.contains('d') };
            let (is_ready, is_budget_spent) = (word.contains('r'), word.contains('s'));
            let verdict = (!word.contains('?')).then_some(verdict);
            Facts { verdict, is_ready, is_budget_spent, allow_downtime: word.contains('a') }.needs_hold()
        };
        for word in ["rw", "r?", "w", "ws", "rd", "rds", "rwda"] {
            assert!(needs_hold(word), "{word}");
        }
        for word in ["r", "rws", "r?s", "?", "rda", "rwdas"] {
            assert!(!needs_hold(word), "{word}");
        }
    }
}
