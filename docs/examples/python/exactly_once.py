"""Writes exactly one receipt for each order. Give each running copy its own INSTANCE."""
import os
import signal
import sys
import threading

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

BATCH_RECORDS_MAX = 500

connection = {
    "bootstrap.servers": os.environ.get("BOOTSTRAP_SERVERS", "127.0.0.1:9092"),
    "retry.backoff.ms": 20,
    "reconnect.backoff.max.ms": 1000,
    "socket.timeout.ms": 10000,
}
producer = Producer({
    **connection,
    "transactional.id": "billing-" + os.environ.get("INSTANCE", "1"),
    "transaction.timeout.ms": 30000,
    "delivery.timeout.ms": 10000,
    "partitioner": "murmur2_random",
})
consumer = Consumer({
    **connection,
    "group.id": "billing",
    "group.protocol": "consumer",
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
})
# The orders that were polled, and are not in a transaction yet.
batch: list[Message] = []


def drop_revoked(_: Consumer, revoked: list[TopicPartition]) -> None:
    """Forgets the orders of partitions that a rebalance takes away, because their next owner reads them again."""
    partitions = {each.partition for each in revoked}
    batch[:] = [order for order in batch if order.partition() not in partitions]


def fill_batch() -> None:
    while len(batch) < BATCH_RECORDS_MAX:
        order = consumer.poll(0 if batch else 1.0)
        if order is None:
            return
        if error := order.error():
            if error.fatal():
                raise KafkaException(error)
            print(error, file=sys.stderr)
        else:
            batch.append(order)


def positions(orders: list[Message], step: int) -> list[TopicPartition]:
    """Returns for each partition the offset of its last order in the list, plus `step`."""
    offsets = {order.partition() or 0: order.offset() or 0 for order in orders}
    return [TopicPartition("orders", partition, offset + step) for partition, offset in offsets.items()]


def process_batch() -> None:
    producer.begin_transaction()
    try:
        for order in batch:
            producer.produce("receipts", key=order.key(), value=b"paid for " + (order.value() or b""))
        producer.send_offsets_to_transaction(positions(batch, 1), consumer.consumer_group_metadata())
        producer.commit_transaction()
    except KafkaException as error:
        print(f"aborting: {error}", file=sys.stderr)
        # This raises if the producer cannot go on. The next start then settles the transaction.
        producer.abort_transaction()
        for first in positions(batch[::-1], 0):
            consumer.seek(first)
    batch.clear()


# This fences an earlier run of this instance, and ends the transaction that it left open.
producer.init_transactions()
stopping = threading.Event()
for number in (signal.SIGINT, signal.SIGTERM):
    signal.signal(number, lambda *_: stopping.set())
consumer.subscribe(["orders"], on_revoke=drop_revoked, on_lost=drop_revoked)
try:
    while not stopping.is_set():
        fill_batch()
        if batch:
            process_batch()
finally:
    consumer.close()
