"""With rendered manifests, as from Argo CD, a pod that has lost its data forms no second cluster."""

from harness.faults import crash, lose_data
from harness.pods import pod
from harness.release import CHART, type_in, wait_for_guard, wait_for_rollout
from harness.shell import sh, step, wait_for

CLUSTER = {"machines": 1, "zones": 1, "dns-cache": 2}


def play():
    sync = f"helm template highwater {CHART} --no-hooks --set replicas=1 | kubectl apply --filename -"
    sh(sync)
    wait_for_rollout()

    step("the only voter loses its data, and the manifests are applied again")
    first = pod(0)
    breakage = crash(first)
    wait_for_guard("highwater-0 is not ready")
    sh(sync)
    lose_data(first)
    breakage.mend()
    wait_for("the node decides", lambda: first.is_ready or "existing_cluster" in first.readiness())
    assert not first.is_ready, "the empty node has formed a second cluster"
    type_in("new cluster")
    wait_for("a new cluster forms", lambda: pod(0).is_ready)
