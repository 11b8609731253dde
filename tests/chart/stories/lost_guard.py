"""Without a living guard, no eviction takes the quorum. A new guard starts while the lost machine is still away."""

import time

from harness.faults import operate
from harness.load import IMPATIENT, Load
from harness.pods import guard, named, pod
from harness.release import (
    UPGRADE,
    active_controller,
    create_topic,
    install,
    may_evict,
    wait_for_evictable,
    wait_for_rollout,
)
from harness.shell import sh, step, wait_for

# Each machine has a voter, so the guard shares its machine with one.
CLUSTER = {"machines": 3, "dns-cache": 2}
# Kubernetes itself needs 40 to 50 seconds to miss a machine.
HOLD_SECONDS_MAX = 15


def play():
    install()
    create_topic("orders")
    load = Load(IMPATIENT)
    lose_the_guards_machine(load)
    cut_a_link_without_a_guard(load)
    load.check(may_stall=True)


def lose_the_guards_machine(load):
    step("the guard is lost with a voter's machine")
    wait_for_evictable([0, 1, 2])
    machine = guard().machine
    others = fail_and_drain("off", machine, load)

    def has_new_guard():
        assert not any(map(may_evict, others)), "a second voter may be evicted"
        return guard().machine != machine and guard().is_running("guard")

    wait_for("a new guard runs on another machine", has_new_guard, 120)

    step("a repairing upgrade starts its guard")
    former = guard()
    sh(f"{UPGRADE} --set podLabels.round=repair,updates.force=true")
    wait_for("the guard of the upgrade runs", lambda: guard() is not former and has_new_guard(), 60)
    load.wait_for_writes()
    assert not any(pod(node).is_deleted for node in others)

    step("the machine returns")
    operate("on", machine)
    wait_for_rollout()
    sh(f"{UPGRADE} --set updates.force=false --wait")


def cut_a_link_without_a_guard(load):
    step("the guard is scaled to 0, and the controller's machine goes silent")
    wait_for_evictable([0, 1, 2])
    sh("kubectl scale deployment highwater-guard --replicas 0")
    wait_for("no guard is left", lambda: all(it.is_gone for it in named("highwater-guard")))
    machine = pod(active_controller()).machine
    fail_and_drain("cut", machine, load)
    operate("mend", machine)
    sh("kubectl scale deployment highwater-guard --replicas 1")
    wait_for_evictable([0, 1, 2], seconds=180)


def fail_and_drain(fault, machine, load):
    """Returns the voters on the other machines."""
    others = [node for node in range(3) if pod(node).machine != machine]
    assert len(others) == 2
    operate(fault, machine)
    began = time.monotonic()
    wait_for_evictable([], among=others, seconds=HOLD_SECONDS_MAX)
    step(f"no second voter may be evicted after {time.monotonic() - began:.1f} s")

    drained = pod(others[0])
    refusal = sh(f"kubectl drain {drained.machine} --delete-emptydir-data --timeout 12s", fails=True)
    assert "disruption budget" in refusal and not drained.is_deleted, refusal
    sh(f"kubectl uncordon {drained.machine}")
    load.wait_for_writes()
    return others
