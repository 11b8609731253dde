import os
import sys

from confluent_kafka import Consumer, KafkaException

consumer = Consumer({
    "bootstrap.servers": os.environ.get("BOOTSTRAP_SERVERS", "127.0.0.1:9092"),
    "group.id": "shipping",
    "group.protocol": "consumer",
    "auto.offset.reset": "earliest",
    "enable.auto.offset.store": False,
    "retry.backoff.ms": 20,
    "reconnect.backoff.max.ms": 1000,
    "socket.timeout.ms": 10000,
})
consumer.subscribe(["orders"])
try:
    while True:
        record = consumer.poll(1.0)
        if record is None:
            continue
        if error := record.error():
            if error.fatal():
                raise KafkaException(error)
            print(error, file=sys.stderr)
            continue
        customer, item = record.key() or b"", record.value() or b""
        print(f"{customer.decode()} ordered {item.decode()}", flush=True)
        # The client commits stored offsets in the background, and when it closes.
        consumer.store_offsets(record)
except KeyboardInterrupt:
    pass
finally:
    consumer.close()
