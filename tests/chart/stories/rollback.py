"""A rollback or a revert heals a wrong update without force, also while a lost machine has taken the quorum."""

from harness.faults import operate, wait_until_missed
from harness.load import IMPATIENT, Load
from harness.pods import pod, pods
from harness.release import (
    CHART,
    TOO_BIG,
    UPGRADE,
    create_topic,
    install,
    set_json,
    wait_for_evictable,
    wait_for_rollout,
    wait_for_successor,
)
from harness.shell import sh, step, wait_for

CLUSTER = {"machines": 3, "dns-cache": 2}
# The node cannot write its data directory.
CRASHING = {"extraVolumes": [{"name": "wrong", "emptyDir": {}}],
            "extraVolumeMounts": [{"name": "wrong", "mountPath": "/var/lib/highwater/data", "readOnly": True}]}
ROLLBACK = "helm rollback highwater 1"
REVERT = f"helm upgrade highwater {CHART} --values values.yaml"


def play():
    install()
    create_topic("orders")
    load = Load(IMPATIENT)
    first = pods([0, 1])

    step(f"pod 2 crashes: {ROLLBACK}")
    make_mistake(CRASHING)
    sh(f"{ROLLBACK} --wait")
    assert pods([0, 1]) == first and pod(2).is_ready

    for name, mistake, remedy in [("fits nowhere", TOO_BIG, ROLLBACK), ("crashes", CRASHING, REVERT)]:
        step(f"pod 2 {name}, and the machine of pod 0 is off: {remedy}")
        make_mistake(mistake)
        machine = pod(0).machine
        operate("off", machine)
        wait_until_missed(machine)
        sh(remedy)
        wait_for("pod 2 is ready", lambda: pod(2).is_ready)
        load.wait_for_writes()
        step("the writes go on, and the machine returns")
        operate("on", machine)
        wait_for_rollout()
        wait_for_evictable([0, 1, 2])
        assert pod(1) is first[1]
    load.check(may_stall=True)


def make_mistake(values):
    healthy = pod(2)
    sh(f"{UPGRADE} {set_json(values)}")
    broken = wait_for_successor(healthy)
    broken.is_disturbed = True

    def is_unschedulable():
        return any(it.get("reason") == "Unschedulable" for it in broken.found["status"].get("conditions", []))

    wait_for("the new pod fails", lambda: broken.has_failed("highwater") or is_unschedulable())
