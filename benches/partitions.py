#!/usr/bin/env python3
"""Measures three nodes with many partitions: creation, idle cost, a start after kill -9, a clean stop and start.

The program starts a cluster of its own in a temporary folder, and removes it at the end. Each partition has three
replicas and gets one record from an idempotent producer. At the end every partition must still have its record.

Needs the Python package confluent-kafka.
"""
import argparse
import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

PARTITIONS_PER_TOPIC = 1000
PATIENCE_SECONDS = 60
WARM_UP_TOPIC = "warm-up"


def arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--highwater", default="highwater", help="path of the highwater binary")
    parser.add_argument("--dir", help="folder in which the temporary one is made")
    parser.add_argument("--port", type=int, default=19092, help="first port of the cluster")
    parser.add_argument("--partitions", type=int, default=10000)
    parser.add_argument("--record-bytes", type=int, default=100)
    parser.add_argument("--idle-seconds", type=int, default=10)
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE",
                        help="a broker config for all nodes; may be repeated")
    parser.add_argument("--until-first-record", action="store_true",
                        help="stop once the first record of every partition is acknowledged")
    return parser.parse_args()


def wait_until(what, condition, pause=0.02):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit("gave up waiting until " + what)
        time.sleep(pause)


@contextlib.contextmanager
def timed(what):
    began = time.monotonic()
    yield
    print("%-44s %6.2f s" % (what, time.monotonic() - began), flush=True)


class Node:
    def __init__(self, program, folder, row):
        self.program, self.folder = program, os.path.join(folder, "node-%d" % row["node"])
        self.kafka_port, self.admin_port, self.process = row["kafka_port"], row["admin_port"], None

    def start(self):
        with open(os.path.join(self.folder, "bench.log"), "a") as log:
            command = [self.program, "serve", "--config", os.path.join(self.folder, "highwater.toml")]
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def page(self, path):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            return opener.open("http://127.0.0.1:%d%s" % (self.admin_port, path), timeout=10).read().decode()
        except urllib.error.HTTPError as error:
            return error.read().decode()
        except OSError:
            return ""

    def is_ready(self):
        return self.page("/readyz") == "ready\n"

    def metrics(self):
        rows = (line.rsplit(" ", 1) for line in self.page("/metrics").splitlines() if line.startswith("highwater_"))
        return {name.removeprefix("highwater_"): float(value) for name, value in rows}

    def cpu_seconds(self):
        with open("/proc/%d/stat" % self.process.pid) as stat:
            return sum(map(int, stat.read().split()[13:15])) / os.sysconf("SC_CLK_TCK")

    def megabytes(self, field):
        with open("/proc/%d/status" % self.process.pid) as status:
            return next(int(line.split()[1]) for line in status if line.startswith(field)) * 1024 // 10**6


def lay_out(options, folder):
    """Lets `highwater dev` write the configs of three nodes, and returns the nodes, stopped."""
    def dev(*words):
        command = [options.highwater, "dev", *words, "--dir", folder]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout

    try:
        dev("--detach", "--port", str(options.port), *("--set=" + setting for setting in options.set))
        return [Node(options.highwater, folder, row) for row in json.loads(dev("status", "--output", "json"))["nodes"]]
    finally:
        dev("stop")


def start(nodes):
    for node in nodes:
        node.start()
    for node in nodes:
        wait_until("the nodes are ready", node.is_ready)


def wait_until_in_sync(nodes, count):
    def is_in_sync():
        pages = [node.metrics() for node in nodes]
        total = lambda name: sum(page.get(name, 0) for page in pages)
        is_hosted = total("replicas_hosted") >= 3 * count and total("partitions_led") >= count
        return is_hosted and total("cluster_partitions_under_replicated") == 0

    wait_until("all replicas are in sync", is_in_sync, pause=0.1)


def create(client, partitions):
    admin = AdminClient(client)
    for topic, last in dict(partitions).items():
        admin.create_topics([NewTopic(topic, last + 1, 3)])[topic].result()


def connect(client, topics):
    """Returns a producer for each topic, because librdkafka looks at all its partitions for each request.

    Each has written to another topic. A new idempotent producer idles for half a second before it asks for its id.
    """
    create(client, [(WARM_UP_TOPIC, 2)])
    producers = {topic: Producer({**client, "enable.idempotence": True}) for topic in topics}
    produce([(producer, WARM_UP_TOPIC, number) for producer in producers.values() for number in range(3)], b"")
    for topic, producer in producers.items():
        producer.list_topics(topic, PATIENCE_SECONDS)
    return producers


def produce(targets, value):
    errors = []
    for producer, topic, number in targets:
        producer.produce(topic, value, partition=number, callback=lambda error, _: error and errors.append(error))
    left = sum(producer.flush(PATIENCE_SECONDS) for producer in {producer for producer, _, _ in targets})
    if left or errors:
        sys.exit("%d records were not acknowledged: %s" % (left + len(errors), errors[:1]))


def check_ends(client, partitions):
    admin = AdminClient(client)
    for first in range(0, len(partitions), PARTITIONS_PER_TOPIC):
        asked = {TopicPartition(*one): OffsetSpec.latest() for one in partitions[first:first + PARTITIONS_PER_TOPIC]}

        def all_end_at_one():
            # A partition whose leader changes just now answers with an error.
            return all(not end.exception() and end.result().offset == 1 for end in admin.list_offsets(asked).values())

        wait_until("each partition has its record", all_end_at_one)
    print("each partition has its record")


def show_memory(nodes):
    now, most = ([node.megabytes(field) for node in nodes] for field in ["VmRSS", "VmHWM"])
    print("memory of each node: %s MB, at most %s MB" % (now, most), flush=True)


def show_idle(nodes, seconds):
    before = [node.cpu_seconds() for node in nodes]
    time.sleep(seconds)
    shares = [round(100 * (node.cpu_seconds() - was) / seconds, 1) for node, was in zip(nodes, before)]
    print("idle, each node: %s %% of a core" % shares)


def measure(options, nodes):
    count = options.partitions
    partitions = [("many-%d" % (at // PARTITIONS_PER_TOPIC), at % PARTITIONS_PER_TOPIC) for at in range(count)]
    client = {"bootstrap.servers": ",".join("127.0.0.1:%d" % node.kafka_port for node in nodes), "log_level": 0}
    start(nodes)
    with timed("%d partitions x 3 created and led" % count):
        create(client, partitions)
        wait_until_in_sync(nodes, count)
    producers = connect(client, dict(partitions))
    with timed("a record in each acknowledged"):
        for first in range(0, count, PARTITIONS_PER_TOPIC):
            one_topic = partitions[first:first + PARTITIONS_PER_TOPIC]
            produce([(producers[topic], topic, number) for topic, number in one_topic], bytes(options.record_bytes))
    del producers
    if options.until_first_record:
        return
    # The high watermarks are stored within five seconds.
    time.sleep(5)
    show_idle(nodes, options.idle_seconds)
    show_memory(nodes)

    victim = next(node for node in nodes if not node.metrics()["controller_active"])
    victim.kill()
    with timed("after kill -9: in sync again"):
        with timed("after kill -9: ready"):
            start([victim])
        wait_until_in_sync(nodes, count)
    show_memory(nodes)

    with timed("clean stop of all three"):
        for node in nodes:
            node.process.terminate()
        for node in nodes:
            node.process.wait(PATIENCE_SECONDS)
    with timed("after the clean stop: in sync again"):
        with timed("after the clean stop: ready"):
            start(nodes)
        wait_until_in_sync(nodes, count)
    check_ends(client, partitions)
    show_memory(nodes)


def main():
    options = arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with tempfile.TemporaryDirectory(prefix="highwater-partitions-", dir=options.dir) as folder:
        nodes = lay_out(options, folder)
        try:
            measure(options, nodes)
        finally:
            for node in nodes:
                node.kill()


if __name__ == "__main__":
    main()
