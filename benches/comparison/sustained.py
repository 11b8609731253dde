"""The case `sustained`: minutes of `bulk` while retention deletes segments and two consumers read.

`highwater bench end-to-end` is the producer, and the consumer that follows the end of the log. `bench consume` stops at
the end that it found when it began, so the lagging consumer is a thread of this program for each partition.
"""

import json
import subprocess
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing

from . import machine
from .clusters import NODES, Cluster
from .machine import ENVIRONMENT, Failure
from .reader import Reader

PARTITIONS = 6
RECORD_BYTES = 1024
LAG_SECONDS = 5
# The logs may exceed their bound by this much, because retention only runs once a second.
DISK_SLACK_BYTES = 5e9
# The default is five minutes. `clusters.py` shortens Kafka's delay before it deletes a file.
BROKER_SETTINGS = {"log.retention.check.interval.ms": 1000}
# For each batch: the time of its creation, the time when the lagging consumer had it, and its records.
Reads = list[tuple[float, float, int]]


def topic_configs(logs_bytes: float) -> tuple[str, ...]:
    """Returns the configs that keep all replicas within this size. A log exceeds its retention by up to a segment."""
    segment_bytes = int(logs_bytes / PARTITIONS / len(NODES) / 8)
    return f"segment.bytes={segment_bytes}", f"retention.bytes={7 * segment_bytes}"


def measure(cluster: Cluster, topic: str, seconds: float, logs_bytes: float) -> dict:
    is_written = threading.Event()
    with ExitStack() as stack:
        readers = [stack.enter_context(closing(Reader(cluster.tools.ports(), topic, n))) for n in range(PARTITIONS)]
        for reader in readers:
            reader.fetch()
            reader.offset = reader.high_watermark
        pool = stack.enter_context(ThreadPoolExecutor(PARTITIONS))
        stack.callback(is_written.set)
        lagging = [pool.submit(read_behind, reader, is_written) for reader in readers]
        result = write_and_follow(cluster, topic, seconds, logs_bytes + DISK_SLACK_BYTES, lagging)
        is_written.set()
        reads = [read for partition in lagging for read in partition.result()]
    written, followed = sum(records for _, _, records in reads), result["total_records"]
    # A record whose request failed may be in the log, although the following consumer did not wait for it.
    if result["unreceived_records"] or not followed <= written <= followed + result["failed_records"]:
        raise Failure(
            f"the following consumer read {followed:,} records and lacked {result['unreceived_records']:,} acked ones; "
            f"the lagging consumer read {written:,}"
        )
    if not any(reader.log_start for reader in readers):
        raise Failure(
            f"retention deleted none of {written * RECORD_BYTES * len(NODES) / 1e9:.1f} GB; "
            "raise --sustained-seconds, or lower --sustained-gb"
        )
    return result | rates(reads, result["records"], seconds)


def write_and_follow(cluster: Cluster, topic: str, seconds: float, bytes_max: float, lagging: list[Future]) -> dict:
    """Runs the producer and the following consumer. Ends early if the disk fills, or the lagging consumer fails."""
    load = ["--case", "bulk", "--warm-up", "0s", "--duration", f"{round(seconds * 1000)}ms"]
    command = [cluster.tools.highwater, "bench", "end-to-end", topic, *load, "--bootstrap", cluster.bootstrap]
    log, disk_peak, memory_peak = cluster.tools.directory / f"sustained-{topic}.log", 0, 0.0
    with (
        open(log, "wb") as progress,
        subprocess.Popen([*command, "-o", "json"], stdout=subprocess.PIPE, stderr=progress, env=ENVIRONMENT) as bench,
    ):
        try:
            while bench.poll() is None:
                time.sleep(1)
                memory_peak = max(memory_peak, machine.Usage.of(cluster.pids).memory_mb)
                disk_peak = max(disk_peak, machine.disk_bytes(cluster.directory))
                if disk_peak > bytes_max:
                    raise Failure(f"retention does not keep up: the nodes hold {disk_peak / 1e9:.1f} GB")
                for partition in filter(Future.done, lagging):
                    partition.result()
        finally:
            bench.kill()
        if bench.returncode:
            raise Failure(f"highwater bench failed; see {log}")
        return json.load(bench.stdout) | {"memory_peak_mb": memory_peak, "disk_peak_gb": disk_peak / 1e9}


def read_behind(reader: Reader, is_written: threading.Event) -> Reads:
    """Reads each batch some seconds after its creation. Once the producer has ended, reads the rest at once."""
    reads: Reads = []
    while True:
        # Read the flag before the fetch, so that the fetch returns the final high watermark.
        is_last = is_written.is_set()
        batches = reader.fetch()
        reads += [(batch.created_at, time.time(), batch.records) for batch in batches]
        if is_last and reader.offset >= reader.high_watermark:
            return reads
        if batches:
            is_written.wait(batches[-1].created_at + LAG_SECONDS - time.time())


def rates(reads: Reads, followed_records: int, seconds: float) -> dict:
    """Returns the rates within the run's time. The timestamps of the batches tell when they were produced."""
    began, tenths = min(reads)[0], [0] * 10
    for created_at, _, records in reads:
        tenths[min(int((created_at - began) / seconds * 10), 9)] += records
    lagging_records = sum(records for _, read_at, records in reads if read_at < began + seconds)
    scale = RECORD_BYTES / 1e6 / seconds
    return {
        "megabytes_per_second": sum(tenths) * scale,
        "tenths_megabytes_per_second": [10 * records * scale for records in tenths],
        "consumed_megabytes_per_second": (followed_records + lagging_records) * scale,
        "lag_seconds_max": max(read_at - created_at for created_at, read_at, _ in reads),
    }
