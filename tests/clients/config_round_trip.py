"""Reads all configs of resources and sets them again, with each request of kafka-python and confluent-kafka.

Usage: config_round_trip.py BOOTSTRAP KIND:NAME...

KIND is topic, group or broker. The program also creates topics with one partition from the configs of each topic.
"""

import sys
import warnings

import confluent_kafka.admin as confluent
import kafka.admin
from confluent_kafka import KafkaException
from kafka.errors import KafkaError

OWN_SOURCES = {"topic": 1, "broker": 2, "group": 8}


class Confluent:
    def __init__(self, bootstrap):
        self.admin = confluent.AdminClient({"bootstrap.servers": bootstrap})

    def entries(self, kind, name):
        return result(self.admin.describe_configs([confluent.ConfigResource(kind, name)])).values()

    def describe(self, kind, name):
        return {entry.name: entry.value for entry in self.entries(kind, name) if not entry.is_read_only}

    def own_names(self, kind, name):
        return {entry.name for entry in self.entries(kind, name) if entry.source == OWN_SOURCES[kind]}

    def replace(self, kind, name, values):
        result(self.admin.alter_configs([confluent.ConfigResource(kind, name, set_config=values)]))

    def change(self, kind, name, values, operation=confluent.AlterConfigOpType.SET):
        entries = [confluent.ConfigEntry(key, value, incremental_operation=operation) for key, value in values.items()]
        resource = confluent.ConfigResource(kind, name, incremental_configs=entries)
        result(self.admin.incremental_alter_configs([resource]))

    def create(self, name, values):
        result(self.admin.create_topics([confluent.NewTopic(name, 1, config=values)]))


class KafkaPython:
    def __init__(self, bootstrap):
        self.admin = kafka.admin.KafkaAdminClient(bootstrap_servers=bootstrap)

    def describe(self, kind, name):
        described = self.admin.describe_configs([kafka.admin.ConfigResource(kind, name)], config_filter="dynamic")
        return {key: entry["value"] for key, entry in described[kind][name].items()}

    def replace(self, kind, name, values):
        self.change(kind, name, values, incremental=False)

    def change(self, kind, name, values, incremental=True):
        resource = kafka.admin.ConfigResource(kind, name, dict(values))
        outcome = self.admin.alter_configs([resource], incremental=incremental)[kind][name]
        assert outcome == "OK", outcome

    def create(self, name, values):
        self.admin.create_topics({name: {"num_partitions": 1, "replication_factor": -1, "configs": values}})


def result(futures):
    (future,) = futures.values()
    return future.result(90)


def round_trip(client, request, kind, name):
    before = client.describe(kind, name)
    assert before, "no config is described"
    # As in Kafka, a broker's secrets and unset configs are null.
    values = {key: value for key, value in before.items() if kind != "broker" or value is not None}
    if request == "create":
        name = f"{type(client).__name__}-{name}"
        client.create(name, values)
    else:
        getattr(client, request)(kind, name, values)
    after = client.describe(kind, name)
    assert after == before, set(after.items()) ^ set(before.items())


def main(bootstrap, *resources):
    warnings.simplefilter("ignore", DeprecationWarning)
    first, second = Confluent(bootstrap), KafkaPython(bootstrap)
    failures = []
    for kind, name in (resource.split(":", 1) for resource in resources):
        own = first.own_names(kind, name)
        for client in first, second:
            for request in ["change", "replace"] + (["create"] if kind == "topic" else []):
                try:
                    round_trip(client, request, kind, name)
                except (AssertionError, TypeError, KafkaError, KafkaException) as error:
                    failures.append(f"{type(client).__name__}.{request} of {kind} {name}: {error!r:.300}")
                # The next request must meet inherited values too.
                if added := first.own_names(kind, name) - own:
                    first.change(kind, name, dict.fromkeys(added), confluent.AlterConfigOpType.DELETE)
    second.admin.close()
    sys.exit("\n".join(failures) or None)


if __name__ == "__main__":
    main(*sys.argv[1:])
