"""Reads topics in a consumer group with librdkafka. tests/share/workers.rs describes the arguments and the output."""
import sys

from confluent_kafka import Consumer, KafkaException

consumer = Consumer({
    "bootstrap.servers": sys.argv[1], "group.id": "readers", "group.protocol": "consumer",
    "auto.offset.reset": "earliest", "isolation.level": "read_committed", "check.crcs": True})
consumer.subscribe(sys.argv[2:])
while True:
    record = consumer.poll()
    if record.error():
        raise KafkaException(record.error())
    # One write keeps the library's log lines out of the line.
    sys.stdout.write(f"read {record.topic()} {record.offset()} {record.value().decode()}\n")
    sys.stdout.flush()
