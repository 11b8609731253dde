"""The real clients of the crowd. They keep librdkafka's default sizes and timeouts."""

import asyncio

from comparison.machine import Failure
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from .batches import value
from .roles import EVENTS, Member

CODECS = ["zstd", "lz4", "snappy", "none"]
PAUSE_SECONDS = 0.5


def settings(member: Member) -> dict:
    ports, authority = member.brokers
    return {
        "bootstrap.servers": ",".join(f"127.0.0.1:{port}" for port in ports),
        "log_level": 0,
        "error_cb": lambda error: member.progress.errors.update([error.name()]),
        **({"security.protocol": "SSL", "ssl.ca.location": str(authority)} if authority else {}),
    }


async def consume(member: Member) -> None:
    consumer = Consumer({**settings(member), "group.id": "readers", "enable.auto.commit": False, "check.crcs": True})
    consumer.assign([TopicPartition(EVENTS, partition, 0) for partition in range(member.partitions)])
    while True:
        # This empties the client's queue, whose old records would otherwise look like progress.
        messages = consumer.consume(1_000_000, 0)
        if error := next(filter(None, (message.error() for message in messages)), None):
            raise Failure(f"a consumer of librdkafka got {error}")
        member.progress.advance(len(messages))
        del messages
        await asyncio.sleep(PAUSE_SECONDS)


async def produce(member: Member) -> None:
    def note(error: KafkaError | None, _message: object) -> None:
        if error:
            raise Failure(f"a producer of librdkafka got {error}")
        member.progress.advance(1)

    codec = CODECS[member.number % len(CODECS)]
    producer = Producer({**settings(member), "enable.idempotence": True, "compression.type": codec})
    while True:
        for _ in range(16):
            producer.produce(EVENTS, value(), on_delivery=note)
        await asyncio.sleep(PAUSE_SECONDS)
        producer.poll(0)
