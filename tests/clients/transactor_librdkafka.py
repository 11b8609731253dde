"""Runs transactions with librdkafka. tests/transactions/story.rs describes the arguments and the commands."""
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition

bootstrap, name, protocol = sys.argv[1:]
PARTITIONS = range(3)
client = {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 300}
producer = Producer({**client, "transactional.id": name})


def new_consumer():
    session = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500} if protocol == "classic" else {}
    return Consumer({
        **client, **session, "group.id": name, "group.protocol": protocol, "enable.auto.commit": False,
        "auto.offset.reset": "earliest", "isolation.level": "read_committed", "fetch.wait.max.ms": 100})


def next_record(consumer):
    record = consumer.poll()
    if record.error():
        raise KafkaException(record.error())
    return record


def send(value):
    for partition in PARTITIONS:
        producer.produce("out", value, partition=partition)
    producer.flush()


def copy(count):
    consumer = new_consumer()
    consumer.subscribe(["in"])
    for _ in range(int(count)):
        record = next_record(consumer)
        send(record.value().upper())
    offsets = [TopicPartition("in", 0, record.offset() + 1)]
    producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
    consumer.close()


def read(last):
    consumer, values = new_consumer(), []
    consumer.assign([TopicPartition("out", 0, OFFSET_BEGINNING)])
    while last not in values:
        values.append(next_record(consumer).value().decode())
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
    except KafkaException as error:
        answer = "fenced" if error.args[0].name() == "_FENCED" else repr(error)
    print(f"answer {answer}", flush=True)
