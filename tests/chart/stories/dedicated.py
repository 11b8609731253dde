"""A release has dedicated controllers, several disks, containers of the user's own, and an Ingress."""

from harness import api
from harness.faults import crash
from harness.load import Load
from harness.pods import pod
from harness.release import (
    DEBIAN,
    UPGRADE,
    ask,
    assert_refused,
    brokers,
    create_topic,
    fetch,
    install,
    wait_for_evictable,
    wait_for_rollout,
    wait_for_service,
)
from harness.shell import sh, step, wait_for

CLUSTER = {"dns-cache": 2}
NODES = [0, 1, 1000, 1001, 1002]


def play():
    install({
        "replicas": 2, "antiAffinity": "preferred", "controllers": {"dedicated": True},
        "persistence": {"extraDisks": [{"name": "second", "size": "1Gi"}]},
        "serviceAccount": {"annotations": {"example.com/role": "records"}},
        "initContainers": [DEBIAN | {"name": "first", "command": ["echo", "the init container ran"]}],
        "sidecars": [DEBIAN | {"name": "beside", "command": ["sh", "-c", "trap exit TERM; echo ran; sleep 1h & wait"]}],
        "ingress": {"host": "console.example.com", "allowAnonymous": True},
    })
    assert_voters(3)
    assert pod(0).log("first") == "the init container ran" and pod(0).log("beside") == "ran"
    assert api.get(f"{api.CORE}/serviceaccounts/highwater")["metadata"]["annotations"]["example.com/role"] == "records"
    create_topic("orders")
    for disk in ["data", "second"]:
        wait_for(f"the disk {disk} has partitions", lambda at=disk: list(pod(0).volume(at).glob("data/*/orders-*")))
    wait_for_service(2)
    assert "<html" in fetch(9094, "/", {"Host": "console.example.com"})
    load = Load()

    step("a controller fails")
    wait_for_evictable(NODES, among=NODES)
    breakage = crash(pod(1000))
    wait_for_evictable([1000], among=NODES)
    pod(1001).execute("highwater broker can-stop 0 --wait 1m")
    assert_refused("podLabels.round=one", "node 1001 cannot stop")
    breakage.mend()
    wait_for_evictable(NODES, among=NODES)

    assert "cannot change" in sh(f"{UPGRADE} --set controllers.dedicated=false", fails=True)
    for voters in [5, 3]:
        step(f"{voters} controllers")
        sh(f"{UPGRADE} --set voters={voters}")
        wait_for_rollout()
        assert_voters(voters)
    load.check()


def assert_voters(count):
    members = {member["node"]: member["voter"] for member in ask("quorum describe")["members"]}
    assert members == {0: False, 1: False} | dict.fromkeys(range(1000, 1000 + count), True), members
    assert list(brokers()) == [0, 1]
