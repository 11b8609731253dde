"""An installation of release 0.5.0 is upgraded under load while a machine reboots, and is rolled back."""

from harness.faults import Breakage, reboot
from harness.load import IMPATIENT, Load
from harness.pods import assert_clean_stops, pod, pods
from harness.release import (
    CHART,
    UPGRADE,
    copy_chart,
    create_topic,
    install,
    quick_values,
    set_json,
    wait_for_evictable,
    wait_for_rollout,
    wait_for_successor,
)
from harness.shell import sh, step, wait_for

CLUSTER = {"machines": 3, "dns-cache": 2}
RELEASE_COMMIT = "786a52c1"


def play():
    sh('image "$RELEASED_BINARY" highwater:0.5.0')
    copy_chart(RELEASE_COMMIT, "released")
    install(chart=f"released/{CHART}")
    assert_version("0.5.0")
    create_topic("orders")
    load = Load(IMPATIENT)
    # Unlike --reuse-values, this also takes the defaults of the new chart.
    upgrade = f"helm upgrade highwater {CHART} --reset-then-reuse-values {set_json(quick_values())}"

    step("the hook judges the released nodes")
    pod(0).execute("highwater topic create strict --partitions 1 --config min.insync.replicas=3")
    assert "strict-0 would be below" in sh(upgrade, fails=True)
    pod(0).execute("highwater topic delete strict")

    step("the upgrade halts at its first pod, and the machine of a released pod reboots")
    released = pods()
    breakage = Breakage(released[2])
    sh(upgrade)
    halted = wait_for_successor(released[2])
    halted.is_disturbed = True
    wait_for("the new pod crashes", lambda: halted.has_failed("highwater"))
    reboot(released[0])
    assert "0.5.0" in released[0].execute("highwater --version")
    load.wait_for_writes()

    step("the upgrade goes on")
    breakage.mend()
    wait_for_rollout()
    assert_version(sh(f"helm show chart {CHART} | sed -n 's/^appVersion: //p'").strip())
    assert "HIGHWATER_EXISTING_CLUSTER=any" in pod(0).execute("env")

    step("the new chart runs the released image")
    sh(f"{UPGRADE} --set image.tag=0.5.0 --wait")
    assert_version("0.5.0")
    assert "HIGHWATER_EXISTING_CLUSTER=any" in pod(0).execute("env")

    step("a rollback to the released chart")
    sh("helm rollback highwater 1 --wait")
    assert_version("0.5.0")
    assert "HIGHWATER_EXISTING_CLUSTER" not in pod(0).execute("env")
    load.check(may_stall=True)
    assert_clean_stops()


def assert_version(version):
    """Also waits until the guard of that version allows evictions."""
    assert [it.execute("highwater --version").strip() for it in pods()] == [f"highwater {version}"] * 3
    wait_for_evictable([0, 1, 2])
