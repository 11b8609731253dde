"""Two of three pods lose their data, and the last one recovers the cluster."""

import re

from harness.faults import crash, lose_data
from harness.load import Load
from harness.pods import pod, pods
from harness.release import assert_members, create_topic, install, wait_for_evictable
from harness.shell import step, wait_for

CLUSTER = {"machines": 3, "dns-cache": 2}


def play():
    install()
    create_topic("orders")
    load = Load()
    load.wait_for_writes()

    step("two pods lose their volumes, and start again with empty ones")
    survivor, *lost = pods()
    breakages = [crash(it) for it in lost]
    wait_for("their nodes are dead", lambda: not any(it.is_ready for it in lost))
    for it, breakage in zip(lost, breakages):
        lose_data(it)
        breakage.mend()
    token = re.search(r"--execute (\S+)", survivor.execute("highwater cluster recover --lost 1,2"))[1]
    assert "The cluster was recovered at" in survivor.execute(f"highwater cluster recover --lost 1,2 --execute {token}")
    wait_for_evictable([0, 1, 2])
    assert pod(0) is survivor
    assert_members(nodes=3, voters=3)
    load.check(may_stall=True)
