#!/usr/bin/env python3
"""Measures a schedule topic with one partition on a running `highwater dev` cluster of three nodes.

It schedules many records, so that a fixed number is due each second. It then measures the nodes' memory, how late a
consumer gets the records, and how long the deliveries stop when the schedule's leader is killed with SIGKILL.

Needs Linux, and the Python package confluent-kafka.
"""

import argparse
import json
import subprocess
import sys
import time
from itertools import pairwise
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

TARGET, SCHEDULE = "bench-due", "bench-later"
# It has no factor in common with a round number of records, so multiplying by it mixes their places.
MIXER = 7_368_787


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--dir", required=True, help="of the running dev cluster")
    add("--highwater", default="highwater", help="the binary")
    add("--records", type=int, default=10_000_000, help="that are scheduled, each with 100 bytes")
    add("--rate", type=int, default=10_000, help="records that are due each second")
    add("--mixed", action="store_true", help="give each batch due times from the whole range, not rising ones")
    add("--lead-seconds", type=int, default=120, help="until the first record is due; the filling must take less")
    add("--seconds", type=int, default=30, help="of deliveries before the kill")
    return parser.parse_args()


class Cluster:
    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.nodes = {node["node"]: node for node in self.json("dev", "status", "--dir", options.dir)["nodes"]}
        self.bootstrap = ",".join(f"127.0.0.1:{node['kafka_port']}" for node in self.nodes.values())

    def json(self, *arguments: str) -> dict:
        command = [self.options.highwater, *arguments, "-o", "json"]
        return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout)

    def topic(self, *arguments: str) -> dict:
        admin = ",".join(f"127.0.0.1:{node['admin_port']}" for node in self.nodes.values())
        return self.json("topic", *arguments, "--admin", admin)

    def leader(self) -> int:
        return self.topic("describe", SCHEDULE)["partitions"][0]["leader"]

    def memory_mb(self, node: int) -> float:
        lines = Path(f"/proc/{self.nodes[node]['pid']}/status").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith("RssAnon")) / 1e3


def fill(cluster: Cluster, first_due_ms: int) -> None:
    options, value = cluster.options, bytes(100)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    for number in range(options.records):
        place = number * MIXER % options.records if options.mixed else number
        headers = [("highwater.deliver.at", str(first_due_ms + place * 1000 // options.rate))]
        while len(producer) >= 90_000:
            producer.poll(0.01)
        producer.produce(SCHEDULE, value, headers=headers)
    producer.flush()


def receive(consumer: Consumer, until: float) -> list[tuple[float, int, int]]:
    """Returns when each record arrived here, when it was due, and its timestamp in the target, in milliseconds."""
    arrived = []
    while time.time() < until:
        records, now_ms = consumer.consume(10_000, 0.005), time.time() * 1000
        arrived += [(now_ms, int(it.headers()[0][1]), it.timestamp()[1]) for it in records if not it.error()]
    return arrived


def main() -> None:
    options = parse()
    cluster = Cluster(options)
    cluster.topic("create", TARGET, "--partitions", "1")
    cluster.topic("create", SCHEDULE, "--config", f"highwater.schedule.target={TARGET}")
    before = {node: cluster.memory_mb(node) for node in cluster.nodes}
    first_due = time.time() + options.lead_seconds
    fill(cluster, round(first_due * 1000))
    while (cluster.topic("describe", SCHEDULE)["schedules"][0]["scheduled"] or 0) < options.records:
        if time.time() > first_due:
            sys.exit("delays: records were due before all were scheduled; raise --lead-seconds")
        time.sleep(0.5)
    settings = {"group.id": "bench", "fetch.wait.max.ms": 100, "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, **settings})
    consumer.assign([TopicPartition(TARGET, 0, 0)])
    leader = cluster.leader()

    def report_memory(moment: str) -> None:
        more = {node: round(cluster.memory_mb(node) - before[node]) for node in cluster.nodes}
        print(f"more memory {moment}: {more.pop(leader)} MB on the leader, {list(more.values())} on the followers")

    receive(consumer, first_due - 1)
    report_memory("with all records scheduled")
    steady = receive(consumer, first_due + options.seconds)
    report_memory("during the deliveries")
    lateness = sorted(at - due for at, due, _ in steady)
    quantiles = (lateness[int((len(lateness) - 1) * share)] for share in (0, 0.5, 0.99, 1))
    print(len(steady), "records; late by at least {:.0f} ms, p50 {:.0f}, p99 {:.0f}, at most {:.0f}".format(*quantiles))

    cluster.json("dev", "kill", str(leader), "--dir", options.dir)
    everything = steady + receive(consumer, time.time() + 10)
    gap_ms = max(later[2] - earlier[2] for earlier, later in pairwise(everything[len(steady) - 1 :]))
    expected = [round(first_due * 1000) + place * 1000 // options.rate for place in range(len(everything))]
    is_exact = [due for _, due, _ in everything] == expected
    print(f"longest gap between deliveries after the kill: {gap_ms} ms; each record once and in order: {is_exact}")


if __name__ == "__main__":
    main()
