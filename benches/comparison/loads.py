"""Drives `Load.java` and `load.c`: a producer and a consumer of a real client library, with its default settings.

A program first prints its library's version. It then runs one load for each line of its input:

    BOOTSTRAP TOPIC PARTITIONS RECORD_BYTES KEYS RECORDS_PER_SECOND WARM_UP_MS MEASURED_MS

No keys and full speed are both 0. It prints `begin` and `end` around the measured time, and then the result:

    SENT ACKED ACKED_IN_MEASURED_TIME RECEIVED BUCKET:COUNT …

The records of each millisecond are due together, and each carries that time. A latency lasts from then until the
consumer has the record, so a producer that is held up hides nothing. A bucket is a tenth of a millisecond wide.
"""

import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import accumulate
from pathlib import Path

from . import machine
from .machine import ENVIRONMENT, Failure

LIBRARIES = ("java", "librdkafka")
RECORD_BYTES = 1024
WARM_UP_SECONDS = 2
BUCKET_MS = 0.1
# A program waits a minute each for its acks and for its consumer.
PATIENCE_SECONDS = 200
# One thread for collections leaves the cores to the nodes.
JVM_OPTIONS = ["-Xms768m", "-Xmx768m", "-XX:+UseSerialGC", "-XX:+AlwaysPreTouch", *machine.LASTING_COMPILERS]


def build(library: str, java: list[str], prefix: Path | None, directory: Path) -> list[object]:
    """Returns the command of a library's program."""
    if library == "java":
        return [*java, *JVM_OPTIONS, Path(__file__).with_name("Load.java")]
    places = [f"-I{prefix}/include", f"-L{prefix}/lib", f"-Wl,-rpath,{prefix}/lib"] if prefix else []
    try:
        source = Path(__file__).with_name("load.c")
        machine.run("cc", "-std=gnu23", "-O2", "-pthread", "-o", directory / "load", source, *places, "-lrdkafka")
    except Failure as failure:
        raise Failure(f"{failure}\ninstall librdkafka with its headers, or give --librdkafka") from failure
    return [directory / "load"]


class Program:
    def __init__(self, process: subprocess.Popen, log: Path) -> None:
        self.process, self.log = process, log
        self.version = self.read_line(0)

    def read_line(self, seconds: float) -> str:
        watchdog = threading.Timer(seconds + PATIENCE_SECONDS, self.process.kill)
        watchdog.start()
        try:
            line = self.process.stdout.readline()
        finally:
            watchdog.cancel()
        if not line:
            raise Failure(f"the client has ended, or did not respond; see {self.log}")
        return line.strip()

    def run(self, bootstrap: str, topic: str, partitions: int, keys: int, rate: int, seconds: float) -> dict:
        times_ms = (WARM_UP_SECONDS * 1000, round(seconds * 1000))
        print(bootstrap, topic, partitions, RECORD_BYTES, keys, rate, *times_ms, file=self.process.stdin, flush=True)
        ticks = {}
        while (line := self.read_line(seconds)) in ("begin", "end"):
            ticks[line] = machine.busy_and_all_ticks()
        if "begin" not in ticks:
            raise Failure("the producer was held up for the whole run")
        busy, total = (after - before for before, after in zip(ticks["begin"], ticks["end"]))
        return parse_result(line, rate, seconds) | {"busy_share": busy / max(total, 1)}


@contextmanager
def started(command: list[object], log: Path) -> Iterator[Program]:
    words, pipe = [*machine.ENDS_WITH_PARENT, *map(str, command)], subprocess.PIPE
    with (
        open(log, "ab") as errors,
        subprocess.Popen(words, stdin=pipe, stdout=pipe, stderr=errors, text=True, env=ENVIRONMENT) as process,
    ):
        try:
            yield Program(process, log)
        finally:
            process.kill()


def parse_result(line: str, rate: int, seconds: float) -> dict:
    """Returns a program's result under the keys of `highwater bench`."""
    words = line.split()
    sent, acked, acked_in_time, received = map(int, words[:4])
    buckets = [tuple(map(int, word.split(":"))) for word in words[4:]]
    if received < acked or not acked_in_time or not buckets:
        raise Failure(f"of {sent:,} records, {acked:,} were acked ({acked_in_time:,} in time) and {received:,} read")
    running_totals = list(accumulate(count for _, count in buckets))

    def percentile_ms(share: float) -> float:
        bucket = next(at for (at, _), total in zip(buckets, running_totals) if total >= share * running_totals[-1])
        return round((bucket + 1) * BUCKET_MS, 1)

    # A producer that keeps up may still be a few milliseconds late at the very end.
    due = rate * (WARM_UP_SECONDS + seconds)
    return {
        "total_records": acked,
        "total_bytes": acked * RECORD_BYTES,
        "seconds": seconds,
        "errors": sent - acked,
        "unsent_records": round(due - sent) if sent < 0.99 * due else 0,
        "records_per_second": acked_in_time / seconds,
        "megabytes_per_second": acked_in_time * RECORD_BYTES / seconds / 1e6,
        "latency_ms": {"p50": percentile_ms(0.5), "p99": percentile_ms(0.99), "p99_9": percentile_ms(0.999)},
    }
