"""Measures the memory and the disk space that clients leave behind."""

import argparse
import struct
import time
import uuid
from types import SimpleNamespace

import groups
from comparison.machine import Failure, disk_bytes
from groups import text

from .batches import batch_of
from .client import Client, array, check, for_each
from .nodes import Cluster, cluster_of, total

TOPIC, PARTITIONS = "visited", 12
JOIN_GROUP, LEAVE_GROUP, SYNC_GROUP = 11, 13, 14
# These clients reach all partitions of the internal topics, which a new node creates only at their first use.
WARM_UP = 500
STEP = 20_000
RATIO_MAX, GROUP_BYTES_MAX = 1.3, 2000
SHORT_LIVES = {
    "producer.id.expiration.ms": 30_000,
    "transactional.id.expiration.ms": 30_000,
    "transaction.remove.expired.transaction.cleanup.interval.ms": 5000,
    "offsets.retention.minutes": 1,
    "offsets.retention.check.interval.ms": 5000,
    "log.retention.ms": 30_000,
    "log.retention.check.interval.ms": 5000,
    "log.cleaner.delete.retention.ms": 10_000,
    "log.cleaner.max.compaction.lag.ms": 30_000,
    "log.cleaner.backoff.ms": 5000,
}


def blob(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


async def classic_member(client: Client, group: str) -> None:
    """Joins a group, assigns all partitions to itself, and leaves."""
    coordinator = await client.coordinator(group)
    protocols = array([text("range") + blob(bytes(2) + array([text(TOPIC)]) + blob(b""))])
    request = text(group) + struct.pack(">ii", 10_000, 10_000) + text("") + text("consumer") + protocols
    response = await coordinator.call(JOIN_GROUP, 2, request)
    error, generation = response.take("4xhi")
    check(error)
    _protocol, _leader, member = (text(response.string()) for _ in range(3))
    owned = array([text(TOPIC) + array([struct.pack(">i", partition) for partition in range(PARTITIONS)])])
    request = (
        text(group) + struct.pack(">i", generation) + member + array([member + blob(bytes(2) + owned + blob(b""))])
    )
    check((await coordinator.call(SYNC_GROUP, 1, request)).take("4xh"))
    check((await coordinator.call(LEAVE_GROUP, 1, text(group) + member)).take("4xh"))


async def consumer_member(client: Client, group: str) -> None:
    coordinator, member = await client.coordinator(group), str(uuid.uuid4())
    for epoch, owned in [(0, {}), (-1, None)]:
        request = groups.heartbeat(group, member, epoch, TOPIC, owned)
        check((await coordinator.call(groups.HEARTBEAT, 1, request, flexible=True)).take("4xh"))


async def commit(client: Client, group: str, partitions: int) -> None:
    shape = SimpleNamespace(topic=TOPIC, partitions=partitions)
    for error in await groups.commit(shape, await client.coordinator(group), group):
        check(error)


async def visit_group(client: Client, number: int) -> None:
    """Leaves an empty group with one offset. Both protocols take turns."""
    await client.retry(consumer_member if number % 2 else classic_member, client, f"group-{number}")
    await client.retry(commit, client, f"group-{number}", 1)


async def visit_producer(client: Client, number: int) -> None:
    batch = batch_of(1).encode(await client.retry(client.producer_id), 0)
    await client.retry(client.produce, TOPIC, number % PARTITIONS, batch)


async def visit_transactional(client: Client, number: int) -> None:
    await client.retry(client.producer_id, f"transactional-{number}")


VISITS = {"producers": visit_producer, "groups": visit_group, "transactional-ids": visit_transactional}


def visit(cluster: Cluster, kinds: list[str], numbers: range) -> None:
    began = time.monotonic()
    for done in range(0, len(numbers), STEP):
        step = numbers[done : done + STEP]
        for kind in kinds:
            if errors := for_each(cluster.brokers, step, VISITS[kind]):
                print(f"{kind} retried {errors}")
        measure(cluster, f"{done + len(step)} of each kind in {time.monotonic() - began:.0f} s")


def measure(cluster: Cluster, label: str) -> dict[str, list[int]]:
    """Prints and returns the bytes of each node."""
    sizes = {
        "memory": [node.memory_bytes("VmRSS") for node in cluster.nodes],
        "heap": [node.memory_bytes("RssAnon") for node in cluster.nodes],
        "disk": [disk_bytes(node.directory / "data") for node in cluster.nodes],
    }
    journals = [node.directory.glob("data/partitions/.journal-?") for node in cluster.nodes]
    sizes["disk without the journal"] = [
        whole - sum(file.stat().st_size for file in files) for whole, files in zip(sizes["disk"], journals)
    ]
    print(f"{label}: " + ", ".join(f"{name} {[round(n / 1e6, 1) for n in each]} MB" for name, each in sizes.items()))
    return sizes


def count(cluster: Cluster, *names: str) -> int:
    pages = [node.metrics() for node in cluster.nodes]
    if not all(pages):
        raise Failure("a node gives no metrics")
    return int(sum(total(page, name) for page in pages for name in names))


def expiry(options: argparse.Namespace) -> list[str]:
    """Producers, groups and transactional ids come and expire: memory and disk space, against a new node."""

    def compare(label: str) -> list[str]:
        old, left = measure(cluster, label), count(cluster, "groups", "transactional_ids")
        ratios = {name: round(max(old[name]) / max(new[name]), 2) for name in new}
        print(f"  against a new node: {ratios}; {left} groups and ids are left")
        misses = [
            f"{name} is {ratios[name]} times a new node's" for name in ("memory", "disk") if ratios[name] > RATIO_MAX
        ]
        return [f"{label}, {miss}" for miss in misses + [f"{left} groups and ids are left"] * bool(left)]

    with cluster_of(options, SHORT_LIVES) as cluster:
        cluster.create(TOPIC, PARTITIONS)
        measure(cluster, "without clients")
        visit(cluster, options.kinds, range(WARM_UP))
        time.sleep(10)
        new = measure(cluster, "new")
        visit(cluster, options.kinds, range(WARM_UP, WARM_UP + options.count))
        began = time.monotonic()
        time.sleep(SHORT_LIVES["producer.id.expiration.ms"] / 1000)
        while misses := compare(f"after {time.monotonic() - began:.0f} s"):
            if time.monotonic() - began > options.settle_seconds:
                break
            time.sleep(15)
        # A start must not revive expired state.
        for node in cluster.nodes:
            node.kill()
            node.start()
            cluster.wait_until_in_sync()
        time.sleep(10)
        return misses + compare("after kill -9 and a start")


def empty_groups(options: argparse.Namespace) -> list[str]:
    """The memory of a group that has one offset and no members."""
    with cluster_of(options, {}) as cluster:
        cluster.create(TOPIC, PARTITIONS)
        heaps = []
        for numbers in (range(WARM_UP), range(WARM_UP, WARM_UP + options.count)):
            visit(cluster, ["groups"], numbers)
            time.sleep(options.settle_seconds)
            heaps.append(measure(cluster, "idle")["heap"])
        if (found := count(cluster, "groups")) != WARM_UP + options.count:
            raise Failure(f"the cluster has {found} groups instead of {WARM_UP + options.count}")
        sizes = [(after - before) // options.count for before, after in zip(*heaps)]
        print(f"bytes of an empty group on each node: {sizes}")
        return [f"an empty group takes {max(sizes)} bytes"] * (max(sizes) > GROUP_BYTES_MAX)
