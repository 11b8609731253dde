"""A misspelled config changes nothing, and a pod that reboots during a wrong update keeps its own config."""

from harness import api
from harness.faults import reboot
from harness.load import IMPATIENT, Load
from harness.pods import guard, named, pod, pods
from harness.release import (
    TOO_BIG,
    UPGRADE,
    create_topic,
    install,
    set_json,
    wait_for_successor,
)
from harness.shell import sh, step, wait_for

CLUSTER = {"machines": 3, "dns-cache": 2}
TYPO = r"--set 'config.log\.retention\.hour=24'"


def play():
    install()
    create_topic("orders")
    load = Load()
    first = pods()

    step("an upgrade with a typo fails, and changes nothing")
    before = snapshot()
    assert "log.retention.hour" in sh(f"{UPGRADE} {TYPO}", fails=True)
    assert snapshot() == before

    step("a request that no machine can meet changes nothing either")
    sh(f"{UPGRADE} --set resources.requests.memory=1Ti --timeout 20s", fails=True)
    assert not named("highwater-check-resources")[-1].machine and snapshot() == before

    step("without hooks, the guard does not start, and replaces no pod")
    former_guard = guard()
    sh(f"{UPGRADE} {TYPO} --no-hooks")
    refusing = wait_for("there is a new guard", lambda: guard() is not former_guard and guard())
    refusing.is_disturbed = True
    checks = [it["name"] for it in refusing.found["spec"].get("initContainers", [])]
    wait_for("its init container fails", lambda: any(map(refusing.has_failed, checks)), 60)
    assert "log.retention.hour" in refusing.log()
    load.wait_for_writes(250)
    assert not any(it.is_deleted for it in first)
    sh("helm rollback highwater 1 --wait")
    assert pods() == first
    load.check()

    step("a mistake that no check sees takes pod 2 down, and the machine of pod 0 reboots")
    create_topic("payments")
    load = Load(IMPATIENT, topic="payments")
    config = first[0].execute("cat /run/highwater/highwater.toml")
    sh(rf"{UPGRADE} --set 'config.log\.retention\.hours=24' {set_json(TOO_BIG)}")
    pending = wait_for_successor(first[2])
    reboot(first[0])
    assert first[0].execute("cat /run/highwater/highwater.toml") == config
    load.wait_for_writes()
    assert not pending.machine

    step("a rollback heals")
    sh("helm rollback highwater --wait")
    assert pods([0, 1]) == first[:2] and pod(2).is_ready
    load.check(may_stall=True)


def snapshot():
    """Returns the objects from which pods are made, and the nodes' pods."""
    apps = f"/apis/apps/v1/namespaces/{api.NAMESPACE}"
    paths = [f"{apps}/statefulsets", f"{apps}/deployments", f"{api.CORE}/configmaps"]
    objects = [it for path in paths for it in api.get(path)["items"]]
    return [(it["metadata"]["name"], it.get("spec"), it.get("data")) for it in objects], pods()
