"""Starts the image with Testcontainers' Kafka module, in both of its modes, and sends a record through it."""

import sys

from kafka import KafkaConsumer, KafkaProducer
from testcontainers.community.kafka import KafkaContainer

image = sys.argv[1]
for mode, container in [("default", KafkaContainer(image)), ("kraft", KafkaContainer(image).with_kraft())]:
    with container.with_name("highwater-test-python") as kafka:
        bootstrap = kafka.get_bootstrap_server()
        producer = KafkaProducer(bootstrap_servers=bootstrap)
        producer.send("orders", b"a book").get(60)
        producer.close()
        consumer = KafkaConsumer(
            "orders", bootstrap_servers=bootstrap, auto_offset_reset="earliest", consumer_timeout_ms=60_000
        )
        print(f"{mode}: {next(consumer).value.decode()}")
        consumer.close()
