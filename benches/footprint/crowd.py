"""Sets a crowd of clients on three nodes with a memory limit."""

import argparse
import asyncio
import collections
import json
import multiprocessing
import signal
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.connection import Connection

from comparison.machine import Failure, wait_until

from . import librdkafka, roles
from .batches import SCHEMA, SCHEMA_ID, batch_of
from .client import fill, for_each
from .nodes import PATIENCE_SECONDS, SCHEMAS, Cluster, cluster_of, total
from .roles import ARCHIVE, EVENTS, Member, Progress
from .watch import MIB, NodeWatch, report, row

FEATURES = ["tls", "queues", "validation", "bucket"]
# Each kind has a process of its own, so that greedy consumers do not delay the others inside this program.
ROLES = {
    "greedy consumer": roles.consume,
    "stuck consumer": roles.get_stuck,
    "bucket reader": roles.read_bucket,
    "queue worker": roles.work_queue,
    "librdkafka consumer": librdkafka.consume,
    "producer": roles.produce,
    "librdkafka producer": librdkafka.produce,
}
ARRIVAL_SECONDS = 1
CONNECTING_MAX = 8


def crowd(options: argparse.Namespace) -> list[str]:
    """Greedy and stuck consumers, and producers, on nodes with a memory limit."""
    features = set(FEATURES) - set(options.without)
    counts = divide(options, features)
    settings = {"log.retention.check.interval.ms": 2000, "highwater.tier.checkpoint.interval.ms": 5000}
    with cluster_of(options, settings, has_tls="tls" in features, has_bucket="bucket" in features) as cluster:
        prepare(cluster, options, features, counts.get("queue worker", 0))
        watches = [NodeWatch(node) for node in cluster.nodes]
        results = run_clients(cluster, options, counts, watches)
        misses = []
        for watch in watches:
            watch.sample()
            if not wait_until(watch.scrape, 30):
                misses.append(f"node {watch.node.number} gives no metrics after the crowd has left")
        misses += report(watches) + report_clients(results, options.seconds)
        if "bucket reader" in counts and not any(total(watch.metrics, "tier_read_bytes_total") for watch in watches):
            misses.append("no node has read from the bucket")
        if (
            options.limit_mib
            and (peak := max(watch.peaks["all three"] for watch in watches) // MIB) > options.limit_mib
        ):
            misses.append(
                f"a node took {peak} MiB with its sockets, which cgroups of version 2 count against the limit"
            )
        return misses


def divide(options: argparse.Namespace, features: set[str]) -> dict[str, int]:
    """Returns the number of clients of each kind."""
    counts = {"stuck consumer": options.consumers * options.stuck_percent // 100}
    for kind, wanted in [
        ("librdkafka consumer", options.librdkafka),
        ("bucket reader", options.consumers // 10 * ("bucket" in features)),
        ("queue worker", options.consumers // 10 * ("queues" in features)),
        ("greedy consumer", options.consumers),
    ]:
        counts[kind] = min(wanted, options.consumers - sum(counts.values()))
    counts["librdkafka producer"] = min(options.librdkafka, options.producers)
    counts["producer"] = options.producers - counts["librdkafka producer"]
    return {kind: counts[kind] for kind in ROLES if counts[kind]}


def prepare(cluster: Cluster, options: argparse.Namespace, features: set[str], workers: int) -> None:
    def create(topic: str, *configs: str) -> None:
        print(f"writing {options.topic_mb} MB to {topic}")
        cluster.create(topic, options.partitions, *configs)
        fill(cluster.brokers, topic, options.partitions, batch_of(64), options.topic_mb * 1e6)

    def register() -> bool:
        response = cluster.nodes[0].http(SCHEMAS, f"/subjects/{EVENTS}-value/versions", {"schema": SCHEMA})
        return bool(response) and json.loads(response)["id"] == SCHEMA_ID

    def is_trimmed() -> bool:
        return all(one["local_start"] for one in cluster.command("tier", "status", ARCHIVE)["topics"][0]["partitions"])

    if "bucket" in features:
        segment_bytes = options.topic_mb * 10**6 // options.partitions // 3
        create(ARCHIVE, "remote.storage.enable=true", "local.retention.ms=1", f"internal.segment.bytes={segment_bytes}")
        cluster.command("tier", "sync")
    if "validation" in features and not wait_until(register, PATIENCE_SECONDS):
        raise Failure("cannot register the schema")
    create(EVENTS, f"highwater.value.schema.validation={'full' if 'validation' in features else 'off'}")
    for group in {roles.share_group(worker) for worker in range(workers)}:
        cluster.command("group", "config", "set", group, "share.auto.offset.reset=earliest")
    # This creates the topic of the coordinators, whose first leaders would count as elections.
    for_each(cluster.brokers, range(1), lambda client, _: client.retry(client.coordinator, "readers"))
    if "bucket" in features and not wait_until(is_trimmed, PATIENCE_SECONDS):
        raise Failure(f"the disks keep the first records of {ARCHIVE}")
    for shape in roles.BATCH_SHAPES:
        batch_of(*shape)
    cluster.wait_until_in_sync()


def run_clients(
    cluster: Cluster, options: argparse.Namespace, counts: dict[str, int], watches: list[NodeWatch]
) -> dict[str, list[Progress]]:
    """All clients connect before the load begins. Under load this program would be too slow for their handshakes."""
    print("connecting the clients")
    pace, pipes = roles.pace_seconds(options.producers, options.megabytes_per_second * 1e6), {}
    for kind, count in counts.items():
        members = [Member(cluster.brokers, kind, number, options.partitions, pace) for number in range(count)]
        pipes[kind], other_end = multiprocessing.Pipe()
        with other_end:
            multiprocessing.Process(target=play, args=(members, other_end), daemon=True).start()
    try:
        for pipe in pipes.values():
            pipe.recv()
        began = time.monotonic()
        for pipe in pipes.values():
            pipe.send(began + options.seconds)
        follow(watches, began, options.seconds)
        return {kind: pipe.recv() for kind, pipe in pipes.items()}
    except EOFError:
        raise Failure("a process of clients has failed") from None


def play(members: list[Member], parent: Connection) -> None:
    async def play_one(member: Member, until: float) -> None:
        member.progress.last_at, member.progress.until = time.monotonic(), until
        await asyncio.sleep(ARRIVAL_SECONDS * member.number / len(members))
        try:
            await ROLES[member.kind](member)
        except Failure as failure:
            member.progress.failure = str(failure)

    async def play_all() -> None:
        if not members[0].kind.startswith("librdkafka"):
            for first in range(0, len(members), CONNECTING_MAX):
                await asyncio.gather(*(member.connect() for member in members[first : first + CONNECTING_MAX]))
        parent.send("connected")
        until, delay = parent.recv(), 0.0
        tasks = [asyncio.create_task(play_one(member, until)) for member in members]
        while (now := time.monotonic()) < until:
            await asyncio.sleep(0.1)
            delay = max(delay, time.monotonic() - now)
        for task in filter(asyncio.Task.done, tasks):
            task.result()
        if delay > 1:
            print(f"this program itself delayed the {members[0].kind}s by up to {delay:.1f} s")
        parent.send([member.progress for member in members])

    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    asyncio.run(play_all())


def follow(watches: list[NodeWatch], began: float, seconds: float) -> None:
    with ThreadPoolExecutor(len(watches)) as threads:
        scrapes, tick = {}, 0
        while (elapsed := time.monotonic() - began) < seconds:
            for watch in watches:
                watch.sample()
                if tick % 10 == 0 and (watch not in scrapes or scrapes[watch].done()):
                    scrapes[watch] = threads.submit(watch.scrape)
            if tick % 50 == 0:
                heap, sockets = ([watch.usage.get(use, 0) // MIB for watch in watches] for use in ("heap", "sockets"))
                connections = [int(total(watch.metrics, "connections")) for watch in watches]
                shrinks = max(watch.events["isr_shrinks_total"] for watch in watches)
                print(
                    f"{elapsed:4.0f} s  heap {heap} MiB, sockets {sockets} MiB, {connections} connections, {shrinks} shrinks"
                )
            tick += 1
            time.sleep(0.1)


def report_clients(results: dict[str, list[Progress]], seconds: float) -> list[str]:
    """A client has advanced if it did so in the second half of the run, when the whole crowd was there."""
    misses = []
    print()
    row("", "clients", "advanced", "records: min", "median", "max wait, s")
    for kind, clients in results.items():
        if failures := [client.failure for client in clients if client.failure]:
            misses.append(f"{len(failures)} {kind}s failed, for example: {failures[0]}")
        errors = sum((client.errors for client in clients), collections.Counter())
        retried = [f"  retried: {dict(errors)}"] * bool(errors)
        if kind == "stuck consumer":
            row(kind, len(clients), *"----", *retried)
            continue
        advanced = sum(client.records > 0 and client.last_at > client.until - seconds / 2 for client in clients)
        records = [client.records for client in clients]
        wait = max(max(client.longest_wait, client.until - client.last_at) for client in clients)
        row(kind, len(clients), advanced, min(records), statistics.median_low(records), f"{wait:.1f}", *retried)
        if advanced < len(clients):
            misses.append(f"{len(clients) - advanced} {kind}s did not advance in the second half")
    return misses
