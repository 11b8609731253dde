"""Writes records with Confluent's serializers through one node's registry, and reads them through another's.

    serializers.py BOOTSTRAP FIRST_URL SECOND_URL

The topics avro, json and protobuf must exist, and must check their values in full.
"""

import json
import sys
import time

from confluent_kafka import Consumer, KafkaError, Producer
from confluent_kafka.schema_registry import (
    SchemaRegistryClient,
    header_schema_id_serializer,
    prefix_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    message_factory,
    timestamp_pb2,
)

bootstrap, first, second = sys.argv[1:]
writing, reading = SchemaRegistryClient({"url": first}), SchemaRegistryClient({"url": second})
AVRO = json.dumps({"type": "record", "name": "User", "fields": [{"name": "name", "type": "string"}]})
JSON = json.dumps({"title": "User", "type": "object", "properties": {"name": {"type": "string"}}})


def protobuf_user():
    """Returns the second message of a file that imports another."""
    file = descriptor_pb2.FileDescriptorProto(name="user.proto", package="test", syntax="proto3")
    file.dependency.append(timestamp_pb2.DESCRIPTOR.name)
    file.message_type.add(name="First")
    user = file.message_type.add(name="User")
    user.field.add(name="name", number=1, type="TYPE_STRING", label="LABEL_OPTIONAL")
    user.field.add(name="at", number=2, type="TYPE_MESSAGE", type_name=".google.protobuf.Timestamp")
    descriptor_pool.Default().Add(file)
    return message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName("test.User"))


User = protobuf_user()
FORMATS = {
    "avro": (lambda conf: AvroSerializer(writing, AVRO, conf=conf), AvroDeserializer(reading), {"name": "ada lovelace"}),
    "json": (
        lambda conf: JSONSerializer(JSON, writing, conf=conf),
        JSONDeserializer(None, schema_registry_client=reading),
        {"name": "ada lovelace"},
    ),
    "protobuf": (
        lambda conf: ProtobufSerializer(User, writing, conf=conf),
        ProtobufDeserializer(User, schema_registry_client=reading),
        User(name="ada lovelace", at={"seconds": 1}),
    ),
}
producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})


def send(topic, value, headers, partition):
    errors = []
    producer.produce(topic, value, partition=partition, headers=headers, on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    return errors[0]


for topic, (serializer, deserializer, value) in FORMATS.items():
    for partition, place in enumerate([prefix_schema_id_serializer, header_schema_id_serializer]):
        context = SerializationContext(topic, MessageField.VALUE, {})
        data = serializer({"schema.id.serializer": place})(value, context)
        assert send(topic, data[:-1], context.headers, partition).code() == KafkaError.INVALID_RECORD, topic
        assert send(topic, data, context.headers, partition) is None, topic
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    read, deadline = [], time.monotonic() + 60
    while len(read) < 2 and time.monotonic() < deadline:
        if record := consumer.poll(0.2):
            read.append(deserializer(record.value(), SerializationContext(topic, MessageField.VALUE, record.headers())))
    consumer.close()
    assert read == [value, value], (topic, read)
