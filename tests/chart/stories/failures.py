"""No eviction and no update stops a node that the cluster needs."""

from harness.faults import Breakage, crash, kill
from harness.load import Load
from harness.pods import pod, pods
from harness.release import (
    UPGRADE,
    assert_refused,
    create_topic,
    install,
    may_evict,
    type_in,
    wait_for_evictable,
    wait_for_guard,
    wait_for_rollout,
    wait_for_successor,
)
from harness.shell import sh, step, wait_for

CLUSTER = {"dns-cache": 2}


def play():
    install({"minReadySeconds": 2})
    create_topic("orders")
    load = Load()
    wait_for_evictable([0, 1, 2])

    step("with a dead node, no other one is evicted, and no upgrade begins")
    breakage = crash(pod(0))
    wait_for_evictable([0])
    assert_refused("podLabels.round=one", "updates.force")
    breakage.mend()
    wait_for_evictable([0, 1, 2])

    hold_an_update_with_a_topic()
    fail_during_the_update(load)
    load.check(may_stall=True)
    force_an_upgrade()
    roll_back()
    load.check(may_stall=True)


def hold_an_update_with_a_topic():
    step("topics without a replica to spare")
    before = pods()
    pod(0).execute("highwater topic create single --partitions 1 --replicas 1")
    wait_for_evictable([])
    assert_refused("podLabels.round=one", "updates.allowDowntime")
    sh(UPGRADE)
    pod(0).execute("highwater topic create strict --partitions 1 --config min.insync.replicas=3")
    pod(0).execute("highwater topic delete single")
    sh("kubectl rollout restart statefulset/highwater")
    wait_for_guard("only with updates.allowDowntime")
    assert not any(it.is_deleted for it in before) and not any(map(may_evict, range(3)))


def fail_during_the_update(load):
    step("a pod fails in the middle of an update")
    before = pods()
    of_node_0, of_node_2 = Breakage(before[0]), Breakage(before[2])
    pod(0).execute("highwater topic delete strict")
    halted = wait_for_successor(before[2])
    halted.is_disturbed = True
    wait_for("the new pod crashes", lambda: halted.has_failed("highwater"))
    kill(before[0])
    of_node_2.mend()
    wait_for_successor(before[0]).is_disturbed = True
    wait_for_guard("highwater-0 is not ready")
    load.wait_for_writes(150)
    assert not before[1].is_deleted, "the failed pod is replaced next, and the update halts with it"
    of_node_0.mend()
    wait_for_rollout()
    assert before[1].exit_code == 0


def force_an_upgrade():
    step("with two dead nodes, the last one stays until an upgrade is forced")
    before = pods()
    crash(before[0])
    crash(before[1])
    wait_for_evictable([])
    assert_refused("podLabels.round=two", "updates.force")
    sh("kubectl rollout restart statefulset/highwater")
    wait_for_guard("no node can tell")
    assert not any(it.is_deleted for it in before)
    type_in("repair")


def roll_back():
    step("a rollback replaces only the pod that a wrong value broke")
    before = pods()
    breakage = Breakage(before[2])
    sh(f"{UPGRADE} --set podLabels.round=wrong")
    breakage.limit_to(wait_for_successor(before[2]))
    sh("helm rollback highwater --wait")
    assert pod(2).is_ready and not before[0].is_deleted and not before[1].is_deleted
