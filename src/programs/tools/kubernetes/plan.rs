//! The guard's decisions: whether pods may be evicted, and the next step of an update.
//!
//! Kubernetes' own rolling update ignores failed pods with lower numbers under `Parallel` pod management, and
//! `OrderedReady` cannot start a quorum. Each pod has its settings in its own spec, because Helm would delete the
//! former revision's ConfigMap, which an old pod needs after a reboot.

use highwater_admin_api::can_stop::decision::StopVerdict;
use std::time::Duration;

/// With `force`, the time that the pods must be unchanged before the guard stops a node that the cluster needs. Pods
/// that only lag for a moment are spared.
const FORCE_AFTER: Duration = Duration::from_secs(60);
/// The time in which the verdicts come to reflect a pod that has begun to stop.
const VERDICTS_SETTLE: Duration = Duration::from_secs(5);
/// A pod that has been terminating for this long is probably on a lost machine.
const STUCK_AFTER: Duration = Duration::from_secs(90);

/// A pod's way back to a *proven* template: one with which all pods have been ready, as after `helm rollback`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Return {
    FromProven,
    FromUnproven,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Pod {
    pub name: String,
    pub uid: String,
    pub node: i32,
    /// The URL of the admin port, once the pod has an address.
    pub admin_url: Option<String>,
    pub is_ready: bool,
    /// The node's container runs, as far as Kubernetes knows.
    pub is_running: bool,
    /// The node has passed its startup probe.
    pub has_started: bool,
    /// The node has crashed, or its pod cannot start, and it has not come up since.
    pub is_failing: bool,
    pub is_terminating: bool,
    /// Kubernetes' reason why the pod does not run.
    pub trouble: Option<String>,
    /// The pod was made from an earlier template of its StatefulSet.
    pub is_outdated: bool,
    pub returns: Option<Return>,
    /// The pod has the label of the budget that allows one eviction at a time. The other budget allows none.
    pub is_in_shared_budget: bool,
    /// `None` if no node can tell.
    pub verdict: Option<StopVerdict>,
}

#[derive(Clone, Copy)]
pub(crate) struct Policy {
    pub allow_downtime: bool,
    pub force: bool,
    /// The time for which all pods must be ready before the next one stops.
    pub pause: Duration,
}

pub(crate) struct Release {
    /// In the order of replacement.
    pub pods: Vec<Pod>,
    /// The checksums of the StatefulSets' pod templates.
    pub templates: Vec<String>,
    /// The sum of the StatefulSets' replicas.
    pub pods_wanted: usize,
    pub policy: Policy,
}

pub(crate) enum Step<'a> {
    Done,
    Wait(String),
    /// Replaces a ready pod. The budget then keeps a drain from taking another pod at the same moment.
    Evict(&'a Pod),
    /// Replaces an unready pod, which the budget might hold for ever.
    Delete(&'a Pod),
}

impl Release {
    /// Returns a pod that must not stop, and that the shared budget would not protect. All pods are held then, because
    /// Kubernetes does not count a budget's pods again when one of them leaves it.
    pub(crate) fn endangered_pod(&self) -> Option<&Pod> {
        // While a pod is unready, the shared budget protects the ready ones, and lets the unready one go.
        let has_unready = self.pods.iter().any(|pod| !pod.is_ready);
        self.pods.iter().find(|pod| {
            let Some(mut verdict) = pod.verdict else { return true };
            verdict.must_wait &= !(pod.is_ready && has_unready);
            !verdict.can_stop(self.policy.allow_downtime)
        })
    }

    /// `unchanged_for` is the time since a pod last came, went, or changed its readiness.
    pub(crate) fn next_step(&self, unchanged_for: Duration) -> Step<'_> {
        let unready = || self.pods.iter().filter(|pod| !pod.is_ready);
        let broken = || unready().filter(|pod| pod.is_outdated && !pod.is_terminating);
        let yields_to_force = |pod: &&Pod| pod.verdict.is_none() || self.can_stop(pod) || unchanged_for >= FORCE_AFTER;
        if let Some(pod) = broken().find(yields_to_force).filter(|_| self.may_force(unchanged_for)) {
            return Step::Delete(pod);
        }
        // A rollback must heal a cluster that has also lost a machine, so it waits for no other pod.
        if let Some(pod) = broken().find(|pod| self.may_return(pod, unchanged_for)) {
            return Step::Delete(pod);
        }
        if self.pods.len() != self.pods_wanted {
            return Step::Wait(format!("there are {} pods instead of {}", self.pods.len(), self.pods_wanted));
        }
        // A new pod that does not get ready may show that the new template is wrong, so no further pod gets it.
        if let Some(pod) = unready().find(|pod| pod.is_terminating || !pod.is_outdated) {
            return Step::Wait(unreadiness(pod, unchanged_for));
        }
        let Some(next) = self.pods.iter().find(|pod| pod.is_outdated) else { return Step::Done };
        if let Some(pod) = broken().find(|pod| self.can_stop(pod)) {
            return Step::Delete(pod);
        }
        match broken().next().or_else(|| self.pods.iter().find(|pod| !self.can_stop(pod))) {
            Some(pod) => Step::Wait(obstacle(pod)),
            None if unchanged_for < self.policy.pause => Step::Wait("minReadySeconds have not passed".to_string()),
            None => Step::Evict(next),
        }
    }

    /// A forced update tries its template on one pod first. A template that cannot start would else reach every pod as
    /// soon as the quorum is lost.
    fn may_force(&self, unchanged_for: Duration) -> bool {
        let mut updated = self.pods.iter().filter(|pod| !pod.is_outdated).peekable();
        let is_first_under_way = self.pods.len() < self.pods_wanted || self.pods.iter().any(|pod| pod.is_terminating);
        self.policy.force
            && match updated.peek() {
                Some(_) => updated.any(|pod| pod.has_started),
                // A pod on a lost machine never ends.
                None => !is_first_under_way || unchanged_for >= FORCE_AFTER,
            }
    }

    /// Tells whether an unready pod may get its proven template back now.
    fn may_return(&self, pod: &Pod, unchanged_for: Duration) -> bool {
        // A template may have stopped working, as with an old image after a finalized upgrade.
        let target_fails = self.pods.iter().any(|other| !other.is_outdated && other.is_failing);
        pod.returns.is_some_and(|kind| match pod.verdict {
            _ if kind == Return::FromProven && target_fails => false,
            _ if !pod.is_running => true,
            Some(_) => self.can_stop(pod) && unchanged_for >= VERDICTS_SETTLE,
            // Without a quorum, only the pod that may have caused its loss is suspect.
            None => kind == Return::FromUnproven,
        })
    }

    fn can_stop(&self, pod: &Pod) -> bool {
        pod.verdict.is_some_and(|verdict| verdict.can_stop(self.policy.allow_downtime))
    }
}

fn unreadiness(Pod { name, trouble, is_terminating, .. }: &Pod, unchanged_for: Duration) -> String {
    match trouble {
        _ if *is_terminating && unchanged_for >= STUCK_AFTER => format!(
            "pod {name} is not ready, and does not end; if its machine is lost for good, `kubectl delete node` frees it"
        ),
        Some(reason) => format!("pod {name} is not ready ({reason})"),
        None => format!("pod {name} is not ready"),
    }
}

/// Says why the pod cannot stop.
pub(crate) fn obstacle(Pod { name, node, verdict, .. }: &Pod) -> String {
    let details = format!("`highwater broker can-stop {node}` says why");
    match verdict {
        None => format!("no node can tell whether pod {name} can stop"),
        Some(verdict) if verdict.must_wait => format!("pod {name} cannot stop now; {details}"),
        Some(_) => format!("pod {name} can stop only with updates.allowDowntime; {details}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a pod: `o`utdated, `r`eady, `t`erminating, must `w`ait, causes `d`owntime, `?` for no verdict,
    /// `x` if it does not run, `f`ailing, and returning from a `p`roven or an `u`nproven template.
    fn release(pods: &str, force: bool) -> Release {
        let pod = |(node, word): (i32, &str)| Pod {
            node,
            is_outdated: word.contains('o'),
            is_ready: word.contains('r'),
            is_running: !word.contains('x'),
            has_started: !word.contains('x'),
            is_failing: word.contains('f'),
            is_terminating: word.contains('t'),
            returns: [('p', Return::FromProven), ('u', Return::FromUnproven)]
                .into_iter()
                .find_map(|(letter, kind)| word.contains(letter).then_some(kind)),
            verdict: (!word.contains('?'))
                .then(|| StopVerdict { must_wait: word.contains('w'), causes_downtime: word.contains('d') }),
            ..Pod::default()
        };
        let policy = Policy { allow_downtime: false, force, pause: Duration::from_secs(10) };
        Release { pods: (0..).zip(pods.split(' ')).map(pod).collect(), templates: Vec::new(), pods_wanted: 3, policy }
    }

    #[test]
    fn an_update_takes_unready_pods_first_and_ready_ones_only_from_a_whole_cluster() {
        for (pods, force, seconds, expected) in [
            ("r r r", false, 0, "done"),
            ("r or or", false, 10, "evict 1"),
            ("r or or", false, 9, "wait"),
            ("or or", false, 10, "wait"),
            ("ot or or", false, 10, "wait"),
            ("r orw or", false, 10, "wait"),
            ("or or ord", true, 99, "wait"),
            ("rw orw o", false, 0, "delete 2"),
            ("- or o", false, 99, "wait"),
            ("or? o? o?", false, 99, "wait"),
            ("or? ? o?", true, 0, "delete 2"),
            ("or? ? ?", true, 99, "wait"),
            ("orw ow ow", true, 59, "wait"),
            ("orw ow ow", true, 60, "delete 1"),
            // A forced update has lost its quorum, and its template is untried or fails.
            ("o? o? fx?", true, 99, "wait"),
            ("o? o? x?", true, 99, "wait"),
            ("o? o? ot?", true, 59, "wait"),
            ("o? o? ot?", true, 60, "delete 0"),
            // Rollbacks, while the machine of pod 0 is away.
            ("? ? oux?", false, 0, "delete 2"),
            ("? ? ou?", false, 0, "delete 2"),
            ("t? op? opx?", false, 0, "delete 2"),
            ("t? op? ?", false, 99, "wait"),
            ("- rw ou", false, 4, "wait"),
            ("- rw ou", false, 5, "delete 2"),
            ("- rw ouw", false, 99, "wait"),
            ("fx? ? oux?", false, 0, "delete 2"),
            // A rebooted pod keeps its old template while the new one fails.
            ("ox? o? fx?", false, 99, "wait"),
            ("opx? op? fx?", false, 99, "wait"),
        ] {
            let release = release(pods, force);
            let step = match release.next_step(Duration::from_secs(seconds)) {
                Step::Done => "done".to_string(),
                Step::Wait(_) => "wait".to_string(),
                Step::Evict(pod) => format!("evict {}", pod.node),
                Step::Delete(pod) => format!("delete {}", pod.node),
            };
            assert_eq!(step, expected, "{pods}");
        }
    }

    #[test]
    fn a_needed_pod_is_endangered_unless_the_shared_budget_protects_it() {
        for (pods, expected) in [
            ("r r r", None),
            ("r rw r", Some(1)),
            ("- rw rw", None),
            ("- rw rwd", Some(2)),
            ("w r r", Some(0)),
            ("r? r? ?", Some(0)),
        ] {
            assert_eq!(release(pods, false).endangered_pod().map(|pod| pod.node), expected, "{pods}");
        }
    }
}
