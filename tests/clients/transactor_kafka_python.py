"""Runs transactions with kafka-python. tests/transactions/story.rs describes the arguments and the commands."""
import logging
import sys

from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
from kafka.errors import KafkaError, ProducerFencedError

logging.basicConfig()
bootstrap, name, _ = sys.argv[1:]
PARTITIONS = range(3)
client = {"bootstrap_servers": bootstrap, "reconnect_backoff_max_ms": 300}
producer = KafkaProducer(**client, transactional_id=name)


def new_consumer(group):
    return KafkaConsumer(
        **client, group_id=group, enable_auto_commit=False, auto_offset_reset="earliest", session_timeout_ms=6000,
        heartbeat_interval_ms=500, isolation_level="read_committed", fetch_max_wait_ms=100)


def send(value):
    for sent in [producer.send("out", value.encode(), partition=partition) for partition in PARTITIONS]:
        sent.get()


def copy(count):
    consumer = new_consumer(name)
    consumer.subscribe(["in"])
    for _ in range(int(count)):
        record = next(consumer)
        send(record.value.decode().upper())
    offsets = {TopicPartition("in", 0): OffsetAndMetadata(record.offset + 1, "", -1)}
    producer.send_offsets_to_transaction(offsets, consumer.group_metadata())
    consumer.close()


def read(last):
    consumer, values = new_consumer(None), []
    consumer.assign([TopicPartition("out", 0)])
    while last not in values:
        values.append(next(consumer).value.decode())
    consumer.close()
    return " ".join(values)


commands = {
    "init": producer.init_transactions, "begin": producer.begin_transaction, "commit": producer.commit_transaction,
    "abort": producer.abort_transaction, "send": send, "copy": copy, "read": read,
}
for line in sys.stdin:
    command, *arguments = line.split()
    try:
        answer = commands[command](*arguments) or "ok"
    except ProducerFencedError:
        answer = "fenced"
    except KafkaError as error:
        answer = repr(error)
    print(f"answer {answer}", flush=True)
