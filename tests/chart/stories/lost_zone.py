"""With racks and dedicated controllers, the loss of a zone stops no writes, and no further pod may be evicted."""

from confluent_kafka.admin import AdminClient
from harness import api
from harness.faults import operate, wait_until_missed
from harness.load import IMPATIENT, INSIDE, Load
from harness.pods import pod, pods
from harness.release import (
    brokers,
    create_topic,
    install,
    may_evict,
    wait_for_evictable,
)
from harness.shell import step, wait_for

# Two of the machines are in zone-a.
CLUSTER = {"machines": 4, "zones": 3, "dns-cache": 2}
BROKERS, CONTROLLERS = list(range(4)), [1000, 1001, 1002]
NODES = BROKERS + CONTROLLERS
LOST = "zone-a"


def play():
    install({"replicas": len(BROKERS), "racks": {"enabled": True}, "controllers": {"dedicated": True}})
    zones = {node: zone_of(pod(node).machine) for node in NODES}
    assert {node: broker["rack"] for node, broker in brokers().items()} == {node: zones[node] for node in BROKERS}
    assert len({zones[node] for node in CONTROLLERS}) == 3, zones
    create_topic("orders")
    load = Load(IMPATIENT)
    for partition in AdminClient(INSIDE).list_topics("orders", timeout=60).topics["orders"].partitions.values():
        assert len({zones[node] for node in partition.replicas}) == 3, (partition.replicas, zones)
    wait_for_evictable(NODES, among=NODES)

    step(f"{LOST} loses its power, with two brokers and a controller")
    machines = {pod(node).machine for node in NODES if zones[node] == LOST}
    others = [node for node in NODES if zones[node] != LOST]
    survivors = pods(others)
    assert len(machines) == 2 and len(others) == 4, zones
    for machine in machines:
        operate("off", machine)
    wait_for_evictable([], among=others, seconds=15)
    load.wait_for_writes()
    step("the writes go on")
    for machine in machines:
        wait_until_missed(machine)
    load.wait_for_writes(250)
    assert not any(map(may_evict, others))

    step("the zone returns")
    for machine in machines:
        operate("on", machine)
    wait_for_evictable(NODES, among=NODES, seconds=180)
    wait_for("all replicas are in sync", lambda: "under-replicated 0" in pod(0).execute("highwater cluster status"))
    assert pods(others) == survivors
    load.check(may_stall=True)


def zone_of(machine):
    return api.get(f"/api/v1/nodes/{machine}")["metadata"]["labels"]["topology.kubernetes.io/zone"]
