"""Keeps accounts as events. Each command replays the events, checks the balance, and appends one event."""
import argparse
import json
import os
import sys

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

TOPIC = "account-events"
TIMEOUT_SECONDS = 30
connection = {
    "bootstrap.servers": os.environ.get("BOOTSTRAP_SERVERS", "127.0.0.1:9092"),
    "retry.backoff.ms": 20,
    "reconnect.backoff.max.ms": 1000,
    "socket.timeout.ms": 10000,
}


def replay(account: str) -> int:
    """Returns the account's balance after all committed events."""
    # The client demands a group id, but this consumer joins no group and commits nothing.
    consumer = Consumer({
        **connection, "group.id": "accounts", "enable.auto.commit": False, "enable.partition.eof": True,
    })
    try:
        topic = consumer.list_topics(TOPIC, TIMEOUT_SECONDS).topics[TOPIC]
        if topic.error:
            raise KafkaException(topic.error)
        ends = {
            partition: consumer.get_watermark_offsets(TopicPartition(TOPIC, partition), TIMEOUT_SECONDS)[1]
            for partition in topic.partitions
        }
        consumer.assign([TopicPartition(TOPIC, partition, OFFSET_BEGINNING) for partition in ends])
        balance = 0
        while ends:
            record = consumer.poll(TIMEOUT_SECONDS)
            if record is None:
                sys.exit(f"cannot read {TOPIC} to its end; check `highwater topic describe {TOPIC}`")
            error, partition = record.error(), record.partition() or 0
            if error is None:
                if record.key() == account.encode():
                    event = json.loads(record.value() or b"")
                    balance += event["amount"] if event["type"] == "deposited" else -event["amount"]
            elif error.code() != KafkaError._PARTITION_EOF:
                raise KafkaException(error)
            elif (record.offset() or 0) >= ends.get(partition, 0):
                ends.pop(partition, None)
        return balance
    finally:
        consumer.close()


def change(account: str, event_type: str, amount: int) -> int:
    """Appends an event if the balance allows it. Returns the new balance."""
    producer = Producer({**connection, "transactional.id": "accounts", "partitioner": "murmur2_random"})
    # This fences all earlier writers. If a later writer starts before our commit, our commit fails.
    producer.init_transactions(TIMEOUT_SECONDS)
    before = replay(account)
    after = before + amount if event_type == "deposited" else before - amount
    if after < 0:
        sys.exit(f"refused: {account} has only {before}")
    producer.begin_transaction()
    producer.produce(TOPIC, key=account, value=json.dumps({"type": event_type, "amount": amount}))
    producer.commit_transaction()
    return after


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("command", choices=["deposit", "withdraw"])
parser.add_argument("account")
parser.add_argument("amount", type=int)
arguments = parser.parse_args()
if arguments.amount <= 0:
    parser.error("the amount must be positive")
try:
    kind = "deposited" if arguments.command == "deposit" else "withdrawn"
    print(f"{arguments.account} has {change(arguments.account, kind, arguments.amount)}")
except KafkaException as failure:
    sys.exit(f"the command failed: {failure.args[0].str()}")
