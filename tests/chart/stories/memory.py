"""Each pod has a memory limit, which its node reads. Greedy clients get no pod killed at 256 MiB."""

import os

from confluent_kafka import Consumer, Producer, TopicPartition
from harness.load import INSIDE, Load
from harness.pods import assert_no_restarts, pods
from harness.release import PARTITIONS, create_topic, install
from harness.shell import step, wait_for

CLUSTER = {"machines": 3, "dns-cache": 2}
CLIENTS = 24
RECORD_BYTES = 900_000
# Together, the producers have about twice a pod's memory in flight.
RECORDS_OF_A_CLIENT = 24


def play():
    install({"resources": {"requests": {"memory": "256Mi"}}})
    for it in pods():
        assert it.container["resources"].get("limits") == {"memory": "256Mi"}, "the limit follows the request"
        assert 'limits memory="256 MiB" from="cgroup"' in it.log("highwater"), it.log("highwater")

    create_topic("orders")
    load = Load()
    create_topic("bulk")
    write_greedily("bulk")
    read_greedily("bulk")
    for it in pods():
        peak = int(it.execute("cat /sys/fs/cgroup/memory/memory.max_usage_in_bytes")) >> 20
        step(f"{it.name} has used up to {peak} MiB, with its page cache")
        assert peak > 128, "the clients are not greedy enough"
        assert "oom_kill 0" in it.execute("cat /sys/fs/cgroup/memory/memory.oom_control")
    assert_no_restarts()
    load.check(may_stall=True)


def write_greedily(topic):
    step(f"{CLIENTS} producers write large records at once")
    record, results = os.urandom(RECORD_BYTES), []
    producers = [Producer(INSIDE | {"enable.idempotence": True, "log_level": 0}) for _ in range(CLIENTS)]
    for number in range(RECORDS_OF_A_CLIENT):
        for producer in producers:
            producer.produce(topic, record, partition=number % PARTITIONS,
                             on_delivery=lambda error, _: results.append(error))
    wait_for("all records are written", lambda: not sum(producer.flush(0) for producer in producers), 300)
    assert results == [None] * (CLIENTS * RECORDS_OF_A_CLIENT), set(results)


def read_greedily(topic):
    step("consumers ask for the whole topic in one fetch")
    gigabyte = 10**9
    settings = INSIDE | {"group.id": "greedy", "enable.auto.commit": False, "log_level": 0, "fetch.max.bytes": gigabyte,
                         "max.partition.fetch.bytes": gigabyte, "receive.message.max.bytes": 2 * gigabyte}
    counts = {Consumer(settings): 0 for _ in range(CLIENTS // 4)}
    for consumer in counts:
        consumer.assign([TopicPartition(topic, number, 0) for number in range(PARTITIONS)])

    def have_all():
        for consumer in counts:
            counts[consumer] += sum(not record.error() for record in consumer.consume(1000, 0))
        return set(counts.values()) == {CLIENTS * RECORDS_OF_A_CLIENT}

    wait_for("each consumer has read all records", have_all, 300)
    for consumer in counts:
        consumer.close()
