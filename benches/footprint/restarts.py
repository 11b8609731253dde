"""Measures whether failovers and starts depend on a cluster's past."""

import argparse
import asyncio
import math
import os
import statistics
import time
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import groups
from comparison.machine import Failure, read_fields

from .aging import PARTITIONS, TOPIC, classic_member, commit
from .batches import batch_of
from .client import Client, check, fill, for_each
from .nodes import PATIENCE_SECONDS, Cluster, Node, cluster_of

RATIO_MAX, COORDINATOR_SECONDS_MAX, READ_PERCENT_MAX = 1.5, 2, 1
OFFSETS_PER_GROUP = 1000
# Half of a segment.
PARTITION_BYTES = 500e6
REBALANCING_GROUPS = 4


def eager_client(cluster: Cluster) -> closing[Client]:
    return closing(Client(cluster.brokers, "bench", retry_seconds=0.004))


async def time_failover(cluster: Cluster, victim: Node, client: Client, request, *arguments: object) -> float:
    """Kills the node, and returns the seconds until the request succeeds. Then brings the node back."""
    began = time.monotonic()
    victim.kill()
    await client.retry(request, *arguments)
    seconds = time.monotonic() - began
    victim.start()
    cluster.wait_until_in_sync()
    return seconds


async def controller_failover(cluster: Cluster) -> float:
    """Returns the time until a partition that the controller led accepts a write again."""
    with eager_client(cluster) as client:
        batch = batch_of(1).encode(await client.retry(client.producer_id), 0)
        # A restarted node gets its partitions back after some seconds.
        for _ in range(PATIENCE_SECONDS):
            await asyncio.sleep(1)
            client.topics.clear()
            led = {port: partition for partition, port in (await client.retry(client.topic, TOPIC)).leaders.items()}
            active = [node for node in cluster.nodes if node.metrics().get("controller_active")]
            if len(active) == 1 and set(led) == set(cluster.brokers.ports):
                return await time_failover(
                    cluster, active[0], client, client.produce, TOPIC, led[active[0].port], batch
                )
    raise Failure("a node gets no partitions to lead")


def controller(options: argparse.Namespace) -> list[str]:
    """The failover of the controller after many rebalances, against that of a new cluster."""

    def rebalance(count: int) -> None:
        async def come_and_go(client: Client, number: int) -> None:
            for _ in range(count // REBALANCING_GROUPS):
                await client.retry(classic_member, client, f"group-{number}")

        for_each(cluster.brokers, range(REBALANCING_GROUPS), come_and_go)

    with cluster_of(options, {}) as cluster:
        cluster.create(TOPIC, PARTITIONS)
        medians = []
        # The cluster ages before each round, because a restart may have made a node young again.
        for label, rebalances in [("new", REBALANCING_GROUPS), ("aged", options.rebalances)]:
            times = []
            for _ in range(options.rounds):
                rebalance(rebalances)
                times.append(asyncio.run(controller_failover(cluster)))
                print(f"{label}: {times[-1]:.3f} s")
            medians.append(statistics.median(times))
    new, aged = medians
    print(f"medians: new {new:.3f} s, aged {aged:.3f} s, ratio {aged / new:.2f}")
    return [f"the aged cluster takes {aged / new:.2f} times as long"] * (aged / new > RATIO_MAX)


async def check_offset(client: Client, group: str) -> None:
    last = OFFSETS_PER_GROUP - 1
    offset, error = await groups.fetch(await client.coordinator(group), group, TOPIC, last)
    check(error)
    if offset != last:
        raise Failure(f"{group} has the offset {offset} instead of {last}")


def coordinator(options: argparse.Namespace) -> list[str]:
    """The failover of a coordinator that has many offsets in one partition of __consumer_offsets."""
    count = math.ceil(options.offsets / OFFSETS_PER_GROUP)
    names = groups.together(SimpleNamespace(name="group-", groups=count, offsets_partitions=50))

    async def failover() -> float:
        with eager_client(cluster) as client:
            port = await client.retry(client.coordinator_port, names[-1])
            victim = next(node for node in cluster.nodes if node.port == port)
            return await time_failover(cluster, victim, client, check_offset, client, names[-1])

    # The coordinator must not move back by itself in the middle of a round.
    with cluster_of(options, {"auto.leader.rebalance.enable": "false"}) as cluster:
        cluster.create(TOPIC, OFFSETS_PER_GROUP)
        for_each(
            cluster.brokers,
            range(count),
            lambda client, n: client.retry(commit, client, names[n], OFFSETS_PER_GROUP),
            4,
        )
        times = []
        for _ in range(options.rounds):
            times.append(asyncio.run(failover()))
            for_each(cluster.brokers, range(count), lambda client, n: client.retry(check_offset, client, names[n]), 4)
            print(f"{count * OFFSETS_PER_GROUP} offsets: the last one is served {times[-1]:.3f} s after kill -9")
    median = statistics.median(times)
    return [f"the failover takes {median:.2f} s"] * (median > COORDINATOR_SECONDS_MAX)


def start(options: argparse.Namespace) -> list[str]:
    """The bytes that one node reads when it starts after kill -9, with large active segments."""
    partitions = math.ceil(options.gigabytes * 1e9 / PARTITION_BYTES)

    async def append(client: Client, partition: int) -> None:
        last = batch_of(1).encode(await client.retry(client.producer_id), 0)
        if (end := await client.retry(client.produce, TOPIC, partition, last)) != records:
            raise Failure(f"partition {partition} has {end} records instead of {records}")

    with cluster_of(options, {}, size=1) as cluster:
        node, batch = cluster.nodes[0], batch_of(500)
        cluster.create(TOPIC, partitions)
        records = fill(cluster.brokers, TOPIC, partitions, batch, options.gigabytes * 1e9)
        written = partitions * records // batch.count * len(batch.records)
        time.sleep(options.settle_seconds)
        node.kill()
        segments = list(node.directory.glob(f"data/partitions/{TOPIC}-*/*.log"))
        if len(segments) != partitions:
            raise Failure(
                f"{partitions} partitions have {len(segments)} segments, so not all records are in active ones"
            )
        for segment in segments:
            with segment.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        began = time.monotonic()
        node.start()
        for_each(cluster.brokers, range(partitions), append)
        seconds, counters = time.monotonic() - began, read_fields(Path(f"/proc/{node.process.pid}/io"))
    percent = 100 * int(counters["rchar"]) / written
    print(f"{written / 1e9:.2f} GB in {partitions} active segments: all accept writes {seconds:.2f} s after the start")
    print(f"the node read {int(counters['rchar']) / 1e6:.1f} MB, which is {percent:.2f} %")
    print(f"the disk delivered {int(counters['read_bytes']) / 1e6:.1f} MB, with the kernel's read-ahead")
    return [f"the start reads {percent:.2f} % of the active segments"] * (percent >= READ_PERCENT_MAX)
