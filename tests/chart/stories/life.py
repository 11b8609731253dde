"""A release is installed, updated, grown and shrunk with the manual's commands, under load."""

import json

from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
)
from harness import api
from harness.load import INSIDE, Load
from harness.pods import assert_clean_stops, pod, pods
from harness.release import (
    UPGRADE,
    ask,
    assert_members,
    assert_refused,
    brokers,
    create_topic,
    fetch,
    may_evict,
    quick_values,
    set_json,
    type_in,
    wait_for_rollout,
    wait_for_service,
    wait_for_successor,
)
from harness.shell import sh, step, wait_for

CLUSTER = {"dns-cache": 2}


def play():
    type_in("install")
    assert_members(nodes=3, voters=3)
    wait_for_service(3)
    assert "<html" in fetch(9094, "/")
    assert json.loads(fetch(8081, "/subjects")) == []
    assert len({it.machine for it in pods()}) == 3
    create_topic("orders", "--config 'follower.replication.throttled.replicas=*'")
    load = Load()

    update_with_a_slow_replica(load)
    scale()
    replace_a_volume()

    node_port = api.get(f"{api.CORE}/services/highwater-external")["spec"]["ports"][0]["nodePort"]
    outside = {"bootstrap.servers": f"10.99.0.{pod(0).machine.removeprefix('machine-')}:{node_port}"}
    advertised = AdminClient(outside).list_topics(timeout=60).brokers
    assert {node: it.host for node, it in advertised.items()} == {
        node: pod(node).found["status"]["hostIP"] for node in range(3)}, advertised
    load.check(outside)
    assert_clean_stops()


def update_with_a_slow_replica(load):
    step("a rolling update waits for a replica that cannot catch up")
    admin = AdminClient(INSIDE | {"log_level": 0})

    def set_rate(rate):
        entry = ConfigEntry("follower.replication.throttled.rate", rate, incremental_operation=AlterConfigOpType.SET)
        (done,) = admin.incremental_alter_configs([ConfigResource("broker", "2", incremental_configs=[entry])]).values()
        done.result()

    set_rate("1")
    first = pods()
    # The volumes share the host's disk, which may be too full for the balancer's default.
    values = quick_values() | {"config": {"highwater.balance.disk.free.percent": 0}}
    sh(f"{UPGRADE} --set external.type=NodePort,external.allowAnonymous=true {set_json(values)}")
    slow = wait_for_successor(first[2])
    wait_for("the new pod catches up", lambda: slow.address and "out of sync" in slow.readiness())
    load.wait_for_writes(200)
    assert not may_evict(0)
    assert not slow.is_ready and not first[0].is_deleted and not first[1].is_deleted
    set_rate("52428800")
    wait_for_rollout()
    assert [it.exit_code for it in first] == [0, 0, 0]


def scale():
    before = pods()
    type_in("grow")
    wait_for("the new broker gets replicas", lambda: (it := brokers()[3])["replicas"] >= 4 and not it["arriving"])
    assert_members(nodes=4, voters=3)

    step("two brokers cannot hold three replicas")
    assert_refused("replicas=2,updates.allowDowntime=true", "refused to lower replicas to 2")
    assert not any(broker["draining"] for broker in brokers().values()) and not pod(3).is_deleted

    # The leaving node is a voter, as after `highwater quorum` or with more voters.
    pod(0).execute("highwater quorum add 3")
    pod(0).execute("highwater quorum remove 1")
    type_in("shrink")
    assert_members(nodes=3, voters=3)
    assert "under-replicated 0" in pod(0).execute("highwater cluster status")

    step("the removed node returns with its old volume, and leaves by a rollback")
    sh(f"{UPGRADE} --set replicas=4")
    wait_for_rollout()
    assert_members(nodes=4, voters=3)
    assert not brokers()[3]["draining"]
    sh("helm rollback highwater")
    assert_members(nodes=3, voters=3)
    assert before == pods(), "scaling restarts no other pod"


def replace_a_volume():
    step("a voter loses its volume")
    old = pod(1)
    sh("kubectl delete pvc data-highwater-1 --wait=false; kubectl delete pod highwater-1")
    new = wait_for_successor(old)
    wait_for("the new pod is ready", lambda: new.is_ready)
    members = ask("quorum describe")["members"]
    (voter,) = [member["directory_id"] for member in members if member["node"] == 1 and member["voter"]]
    assert voter in new.log() and voter not in old.log(), "the new volume votes"
