import os
import sys

from confluent_kafka import KafkaError, Message, Producer

producer = Producer({
    "bootstrap.servers": os.environ.get("BOOTSTRAP_SERVERS", "127.0.0.1:9092"),
    "enable.idempotence": True,
    "partitioner": "murmur2_random",
    "retry.backoff.ms": 20,
    "reconnect.backoff.max.ms": 1000,
    "socket.timeout.ms": 10000,
})


def report(error: KafkaError | None, record: Message) -> None:
    if error:
        sys.exit(f"an order may not be stored: {error}")
    print(f"stored in partition {record.partition()} at offset {record.offset()}")


for customer, item in [("alice", "a book"), ("carol", "a pen"), ("alice", "a lamp")]:
    producer.produce("orders", key=customer, value=item, on_delivery=report)
producer.flush()
