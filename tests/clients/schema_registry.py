"""Keeps schemas in the compacted topic "_schemas", in the way of a schema registry.

    schema_registry.py BOOTSTRAP

The topic is the only storage. A change counts once the program has read it back. At its start the program writes a
record without meaning and reads up to it, so that it knows all earlier changes.

Reads one command a line, and prints one answer for each:
    register SUBJECT SCHEMA      answers the schema's id; a known schema keeps its id
    compatibility SUBJECT LEVEL
    delete SUBJECT               writes tombstones
    list                         answers all keys and values as JSON
"""
import json
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource

TOPIC = "_schemas"
client = {"bootstrap.servers": sys.argv[1], "reconnect.backoff.max.ms": 300, "log_level": 0}
producer = Producer({**client, "enable.idempotence": True, "linger.ms": 0})
consumer = Consumer({**client, "group.id": "registry", "enable.auto.commit": False, "auto.offset.reset": "error"})
store = {}


def check_topic():
    admin = AdminClient(client)
    (described,) = admin.describe_configs([ConfigResource("topic", TOPIC)]).values()
    policy = described.result()["cleanup.policy"].value
    assert policy == "compact", "retention would delete schemas: cleanup.policy is " + policy


def write(key, value):
    reports = []
    encoded = None if value is None else json.dumps(value)
    producer.produce(TOPIC, encoded, key, on_delivery=lambda *report: reports.append(report))
    producer.flush()
    ((error, written),) = reports
    assert error is None, error
    while True:
        record = consumer.poll()
        assert record.error() is None, record.error()
        if record.value() is None:
            store.pop(record.key().decode(), None)
        else:
            store[record.key().decode()] = json.loads(record.value())
        if record.offset() >= written.offset():
            return "ok"


def keys(prefix):
    return [key for key in store if key.startswith(prefix)]


def register(subject, schema):
    ids = {store[key]["schema"]: store[key]["id"] for key in keys("schema/")}
    schema_id = ids.get(schema, max(ids.values(), default=0) + 1)
    version = len(keys(f"schema/{subject}/")) + 1
    write(f"schema/{subject}/{version}", {"id": schema_id, "schema": schema})
    return schema_id


def delete(subject):
    for key in keys(f"schema/{subject}/"):
        write(key, None)
    return write("config/" + subject, None)


commands = {
    "register": register,
    "compatibility": lambda subject, level: write("config/" + subject, level),
    "delete": delete,
    "list": lambda: json.dumps(store),
}
check_topic()
consumer.assign([TopicPartition(TOPIC, 0, OFFSET_BEGINNING)])
write("noop", None)
for line in sys.stdin:
    name, *arguments = line.split()
    print(f"answer {commands[name](*arguments)}", flush=True)
