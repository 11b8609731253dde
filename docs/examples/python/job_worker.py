"""Starts all jobs of a poll at once, because the client may get a whole batch, and cannot renew locks."""
import os
import signal
import sys
import threading
import time
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait

from confluent_kafka import AcknowledgeType, KafkaException, Message, ShareConsumer


def work(job: Message) -> None:
    """Stands for your code. The job "resize 2500" takes 2500 ms."""
    value = (job.value() or b"").decode()
    print(f"{time.time_ns() // 1_000_000} started {value}\n", end="", flush=True)
    time.sleep(int(value.split()[1]) / 1000)
    print(f"{time.time_ns() // 1_000_000} finished {value}\n", end="", flush=True)


def run(consumer: ShareConsumer, jobs: list[Message]) -> None:
    with ThreadPoolExecutor(len(jobs)) as threads:
        running = {threads.submit(work, job): job for job in jobs}
        while running:
            for outcome in wait(running, return_when=FIRST_COMPLETED).done:
                job, failure = running.pop(outcome), outcome.exception()
                if failure:
                    sys.stderr.write(f"failed {job.value()!r}: {failure}\n")
                consumer.acknowledge(job, AcknowledgeType.RELEASE if failure else AcknowledgeType.ACCEPT)
            for error in filter(None, consumer.commit_sync().values()):
                sys.stderr.write(f"lost the lock of a job: {error}\n")


# Ctrl-C waits until the running jobs are acknowledged.
stopping = threading.Event()
for number in (signal.SIGINT, signal.SIGTERM):
    signal.signal(number, lambda *_: stopping.set())

with ShareConsumer({
    "bootstrap.servers": os.environ.get("BOOTSTRAP_SERVERS", "127.0.0.1:9092"),
    "group.id": "workers",
    "share.acknowledgement.mode": "explicit",
    "max.poll.records": 1,
    "fetch.wait.max.ms": 100,
    "max.poll.interval.ms": 86_400_000,
    "connections.max.idle.ms": 0,
}) as consumer:
    consumer.subscribe(["jobs"])
    while not stopping.is_set():
        try:
            records = consumer.poll(1.0)
        except KafkaException as error:
            if error.args[0].fatal():
                raise
            print(error, file=sys.stderr)
            continue
        # The client itself acknowledges a record that it cannot decode.
        for unreadable in filter(None, (record.error() for record in records)):
            print(unreadable, file=sys.stderr)
        if jobs := [record for record in records if not record.error()]:
            run(consumer, jobs)
