#!/usr/bin/env python3
"""Measures the memory, disk space and CPU time of a node by partitions and throughput, for docs/operate/deploy/sizing.md.

Each case starts three nodes of its own in a temporary directory. The topic has three replicas, and one consumer reads
it while one producer writes. Needs the Python package confluent-kafka.
"""

import argparse
import os
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

# Partitions, records a second, bytes of a record, and the producer's linger.ms.
CASES: list[tuple[int, int, int, int]] = [
    (10, 0, 0, 0),
    (1_000, 0, 0, 0),
    (10_000, 0, 0, 0),
    (10, 1_000, 1_000, 0),
    (10, 10_000, 1_000, 20),
    (1_000, 10_000, 1_000, 20),
    (10, 5_000, 10_000, 20),
]
NODES = 3
PATIENCE_SECONDS = 120


def cpu_seconds(pids: list[int]) -> float:
    fields = [Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in pids]
    return sum(int(stat[11]) + int(stat[12]) for stat in fields) / os.sysconf("SC_CLK_TCK")


def resident_mb(pid: int) -> float:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6


def consume(bootstrap: str, partitions: int, stop: threading.Event) -> None:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "sizing", "enable.auto.commit": False})
    consumer.assign([TopicPartition("load", partition, 0) for partition in range(partitions)])
    while not stop.is_set():
        consumer.consume(1_000, 0.1)
    consumer.close()


def produce(producer: Producer, rate: int, size: int, seconds: float) -> int:
    """Sends records at an even rate, and returns how many were acknowledged."""
    value, began, sent, failures = os.urandom(size), time.monotonic(), 0, []
    while (elapsed := time.monotonic() - began) < seconds:
        while sent < elapsed * rate:
            producer.produce("load", value, str(sent), on_delivery=lambda error, _: error and failures.append(error))
            sent += 1
        producer.poll(0)
        time.sleep(0.001 if rate else 0.5)
    return sent - producer.flush(PATIENCE_SECONDS) - len(failures)


def measure(highwater: str, port: int, seconds: float, directory: Path, case: tuple[int, int, int, int]) -> str:
    partitions, rate, size, linger_ms = case
    bootstrap, pids = f"127.0.0.1:{port}", [int(path.read_text()) for path in directory.glob("node-*/pid")]
    create = [highwater, "topic", "create", "load", "--partitions", str(partitions), "--admin", f"127.0.0.1:{port + 2}"]
    subprocess.run(create, check=True, stdout=subprocess.DEVNULL)
    producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", "linger.ms": linger_ms})
    # A log has its files only from its first record on.
    for partition in range(partitions):
        producer.produce("load", b"first", partition=partition)
    if producer.flush(PATIENCE_SECONDS):
        raise SystemExit("the first records were not acknowledged in time")
    stop = threading.Event()
    reader = threading.Thread(target=consume, args=(bootstrap, partitions, stop), daemon=True)
    if rate:
        reader.start()
    warm_up = produce(producer, rate, size, 2)
    cpu_before, began = cpu_seconds(pids), time.monotonic()
    acknowledged = produce(producer, rate, size, seconds)
    elapsed = time.monotonic() - began
    cores = (cpu_seconds(pids) - cpu_before) / elapsed / NODES
    memory = max(map(resident_mb, pids))
    stop.set()
    if rate:
        reader.join()
    disk = sum(path.stat().st_blocks * 512 for path in (directory / "node-1/data").rglob("*") if path.exists())
    written = (warm_up + acknowledged) * size
    figures = [f"{partitions:,}", f"{acknowledged / elapsed:,.0f}", f"{acknowledged * size / elapsed / 1e6:.1f}"]
    return " | ".join([*figures, f"{cores:.3f}", f"{memory:.0f}", f"{written / 1e6:.0f}", f"{disk / 1e6:.0f}"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--highwater", default="highwater", help="path of the highwater binary")
    parser.add_argument("--dir", help="directory in which the temporary ones are made")
    parser.add_argument("--port", type=int, default=19092, help="first port of the cluster")
    parser.add_argument("--seconds", type=float, default=8, help="length of each case")
    options = parser.parse_args()
    print("| partitions | records/s | MB/s | cores | memory, MB | values written, MB | disk, MB |")
    for case in CASES:
        with tempfile.TemporaryDirectory(dir=options.dir) as directory:
            dev = [options.highwater, "dev"]
            start = [*dev, "--detach", "--nodes", str(NODES), "--port", str(options.port), "--dir", directory]
            subprocess.run(start, check=True, capture_output=True)
            try:
                print(f"| {measure(options.highwater, options.port, options.seconds, Path(directory), case)} |", flush=True)
            finally:
                subprocess.run([*dev, "stop", "--dir", directory], check=True, capture_output=True)


if __name__ == "__main__":
    main()
