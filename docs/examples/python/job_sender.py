"""Sends a job for later. The arguments are the job and its delay in milliseconds."""
import os
import sys

from confluent_kafka import KafkaError, Producer

producer = Producer({
    "bootstrap.servers": os.environ.get("BOOTSTRAP_SERVERS", "127.0.0.1:9092"),
    "enable.idempotence": True,
})
job, delay_ms = sys.argv[1:]
results: list[KafkaError | None] = []
producer.produce("jobs.later", job, headers={"highwater.deliver.after": delay_ms},
                 on_delivery=lambda error, _: results.append(error))
producer.flush()
if results[0]:
    sys.exit(f"the job may not be stored: {results[0]}")
