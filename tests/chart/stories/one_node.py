"""One node grows to three and back, and its volume outlives the release."""

from harness.load import Load
from harness.pods import pod
from harness.release import (
    UPGRADE,
    assert_members,
    assert_refused,
    create_topic,
    install,
    may_evict,
    wait_for_evictable,
    wait_for_rollout,
)
from harness.shell import sh, step, wait_for

CLUSTER = {"machines": 3, "dns-cache": 2}


def play():
    install({"replicas": 1})
    create_topic("orders")
    load = Load()
    assert not may_evict(0)
    assert_refused("podLabels.round=one", "updates.allowDowntime")
    sh(f"{UPGRADE} --set updates.allowDowntime=true")
    wait_for_evictable([0], among=[0])
    for replicas in [3, 1]:
        step(f"{replicas} nodes")
        sh(f"{UPGRADE} --set replicas={replicas} --wait")
        wait_for_rollout()
        assert_members(nodes=replicas, voters=replicas)

    step("the volume outlives the release")
    sh("helm uninstall highwater --wait")
    wait_for("the pod is gone", lambda: pod(0).is_gone)
    install({"replicas": 1})
    load.check(may_stall=True)
