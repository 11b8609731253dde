"""Counts keys in a table of Faust. The table is in memory, so a restart can recover it only from the changelog.

    tally.py BOOTSTRAP FOLDER

Reads the topic "events". The value "add" counts the record's key, "delete" removes it, and "show" prints the table.
"""
import json
import sys

import faust

bootstrap, folder = sys.argv[1:]
app = faust.App(
    "tally", broker=["kafka://" + address for address in bootstrap.split(",")], datadir=folder, store="memory://",
    web_enabled=False, topic_partitions=1, topic_replication_factor=3,
    # If a leader moves before aiokafka has looked up its first offset, it asks the old one until its metadata expires.
    consumer_metadata_max_age_ms=1000,
    broker_session_timeout=6, broker_heartbeat_interval=0.5, broker_commit_interval=0.2, stream_recovery_delay=0)
events = app.topic("events", key_serializer="raw", value_serializer="raw")
counts = app.Table("counts", default=int)


@app.agent(events)
async def count(stream):
    async for key, action in stream.items():
        key = key.decode()
        if action == b"add":
            counts[key] += 1
        elif action == b"delete":
            del counts[key]
        else:
            # Faust sends sys.stdout to its log, and writes terminal codes without a line end.
            print(f"\ntable {key} {json.dumps(dict(counts))}", file=sys.__stdout__, flush=True)


@app.task
async def announce():
    """Faust starts its tasks once the tables are recovered."""
    print("\nready", file=sys.__stdout__, flush=True)


sys.argv[1:] = ["--quiet", "worker", "--loglevel", "warn"]
app.main()
