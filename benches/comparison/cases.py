"""The systems and the cases of a comparison, and the clients that run one case once."""

import json
import os
import re
import subprocess
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass, replace

from . import disks, loads, sick, sustained
from .clusters import NODES, Cluster
from .machine import ENVIRONMENT, Failure, run

# Java's generator takes a count and no time. This rate gives it runs of about the usual length.
JAVA_RECORDS_PER_SECOND = 250_000
KCAT_OPTIONS = (
    "acks=all",
    "enable.idempotence=true",
    "linger.ms=5",
    "batch.size=1000000",
    "queue.buffering.max.kbytes=65536",
)


@dataclass(frozen=True)
class System:
    """A column of the table. The two modes of a server differ in a topic config, so they share a cluster."""

    title: str
    server: str
    topic_configs: tuple[str, ...] = ()


SYSTEMS = {
    "kafka": System("Kafka", "kafka"),
    "kafka-flushed": System("Kafka, flushed", "kafka", ("flush.messages=1",)),
    "page-cache": System("Highwater, page cache", "highwater", ("highwater.durability=page-cache",)),
    "synced": System("Highwater, synced", "highwater"),
    "older": System("older Highwater, synced", "older"),
}


@dataclass(frozen=True)
class Run:
    cluster: Cluster
    topic: str
    seconds: float
    # The bytes of values that the disk bound allows.
    bytes_max: int
    partitions: int
    # Records a second, or 0 for full speed.
    rate: int
    # The program of the case's library, and the number of keys that it uses.
    program: loads.Program | None
    keys: int

    def bench(self, mode: str, *options: object) -> dict:
        connection = self.cluster.client_options("--bootstrap", "--client-config")
        command = [self.cluster.tools.highwater, "bench", mode, self.topic, *options, *connection, "-o", "json"]
        return json.loads(run(*command, timeout=self.seconds + 300))

    def duration(self) -> list[str]:
        return ["--duration", f"{round(self.seconds * 1000)}ms"]


def small_requests(case: str) -> Callable[[Run], dict]:
    return lambda this: this.bench("produce", "--case", case, "--warm-up", "500ms", *this.duration())


def large_requests(case: str, record_size: int) -> Callable[[Run], dict]:
    return lambda this: this.bench(
        "produce", "--case", case, "--records", this.bytes_max // record_size, *this.duration()
    )


def fill(this: Run) -> None:
    this.bench("produce", "--batch-records", 64, "--records", min(this.bytes_max, 10**9) // 1024)


def consume(this: Run) -> dict:
    """Reads the topic again and again, because one pass may take less than a second."""
    passes = [this.bench("consume")]
    while (seconds := sum(done["seconds"] for done in passes)) < this.seconds:
        passes.append(this.bench("consume"))
    return totals(sum(done["records"] for done in passes), sum(done["bytes"] for done in passes), seconds) | {
        "errors": sum(done["errors"] for done in passes)
    }


def librdkafka(this: Run) -> dict:
    lines = b"".join(os.urandom(512).hex().encode() + b"\n" for _ in range(1024))
    options = [word for option in KCAT_OPTIONS for word in ("-X", option)]
    command = ["kcat", "-q", "-F", os.devnull, "-P", "-b", this.cluster.bootstrap, "-t", this.topic, *options]
    with subprocess.Popen(command, stdin=subprocess.PIPE, env=ENVIRONMENT) as kcat:
        try:
            # An idempotent producer of librdkafka waits half a second before it asks for its id.
            time.sleep(1)
            began, records = time.monotonic(), 0
            while time.monotonic() - began < this.seconds and records * 1024 < this.bytes_max:
                kcat.stdin.write(lines)
                records += 1024
            kcat.stdin.close()
            if kcat.wait(300):
                raise Failure("kcat did not get all its records acked")
        except (BrokenPipeError, subprocess.TimeoutExpired) as error:
            raise Failure(f"kcat failed: {error}") from error
        finally:
            kcat.kill()
    return totals(records, records * 1024, time.monotonic() - began)


def java(this: Run) -> dict:
    records = min(round(this.seconds * JAVA_RECORDS_PER_SECOND), this.bytes_max // 100)
    options = ["--topic", this.topic, "--num-records", records, "--record-size", 100, "--throughput", -1]
    settings = this.cluster.directory / "producer.properties"
    settings.write_text(f"bootstrap.servers={this.cluster.bootstrap}\n")
    output = run(
        *this.cluster.tools.java, "org.apache.kafka.tools.ProducerPerformance", *options, "--producer.config", settings
    )
    summary = re.search(rf"^{records} records sent, ([\d.,]+) records/sec.*99th", output, re.MULTILINE)
    if not summary:
        raise Failure(f"Java's client did not get all its records acked: {output[-300:]}")
    return totals(records, records * 100, records / float(summary[1].replace(",", ".")))


def sustain(this: Run) -> dict:
    return sustained.measure(this.cluster, this.topic, this.seconds, this.bytes_max * len(NODES))


def sicken(this: Run) -> dict:
    return sick.measure(this.cluster, this.topic)


def library_defaults(this: Run) -> dict:
    hardware = this.cluster.hardware

    def load() -> dict:
        with hardware.capped():
            return this.program.run(
                this.cluster.bootstrap, this.topic, this.partitions, this.keys, this.rate, this.seconds
            )

    return disks.cost(hardware.disks, load) | {"caps": asdict(hardware.plan.caps)}


def fixed_batches(records: int) -> Callable[[Run], dict]:
    """These loads are the same on every machine, so their disks keep the full caps."""

    def client(this: Run) -> dict:
        options = ["--rate", this.rate, "--batch-records", records, "--warm-up", "0s", *this.duration()]
        return disks.cost(this.cluster.hardware.disks, lambda: this.bench("produce", *options))

    return client


def totals(records: int, size: int, seconds: float) -> dict:
    """Returns the figures of another client under the keys of `highwater bench`."""
    rates = {"records_per_second": records / seconds, "megabytes_per_second": size / seconds / 1e6}
    return {"total_records": records, "total_bytes": size, "seconds": seconds, "errors": 0, **rates}


@dataclass(frozen=True)
class Case:
    client: Callable[[Run], dict]
    # The cases of a stage share a cluster. "latency" and "sick" write little; the others write gigabytes.
    stage: str
    systems: tuple[str, ...] = tuple(SYSTEMS)
    partitions: int = 6
    # Records a second, in a case with a fixed rate.
    rate: int | None = None
    # Writes the records that the rounds read.
    prepare: Callable[[Run], None] | None = None
    # The cases that warm the JVMs first. The default is the case itself.
    warmed_by: tuple[str, ...] | None = None
    has_one_round: bool = False
    # One of `loads.LIBRARIES`.
    library: str | None = None
    # The case whose sustained rate gives this case its rate, and the share of that rate.
    part_of: str | None = None
    share: float = 0

    @property
    def is_rented(self) -> bool:
        return self.stage in RENTED_STAGES

    @property
    def fills_disk(self) -> bool:
        return self.stage not in ("latency", "sick") and not self.prepare


def library_cases(partitions: int) -> dict[str, Case]:
    """Returns each library's case at full speed, and those at shares of its rate."""
    cases = {}
    for library in loads.LIBRARIES:
        name = f"{library}-{partitions}"
        full = Case(library_defaults, "capped", DEFAULT_MODES, partitions, warmed_by=("single", name), library=library)
        paced = replace(full, stage="paced", warmed_by=("single", f"{name}@50%"), part_of=name)
        cases[name] = full
        for percent in LOAD_PERCENTS:
            cases[f"{name}@{percent}%"] = replace(paced, share=percent / 100, has_one_round=percent != 50)
    return cases


def disk_cost_case(partitions: int, rate: int, batch_records: int) -> Case:
    client = fixed_batches(batch_records)
    return Case(client, "paced", DEFAULT_MODES, partitions, rate, warmed_by=("single",), has_one_round=True)


USUAL_MODES = ("kafka", "page-cache", "synced")
DEFAULT_MODES = ("kafka", "synced", "older")
# "capped" runs at full speed, and "paced" at fixed rates.
RENTED_STAGES = ("capped", "paced")
LOAD_PERCENTS = (75, 50, 25, 10)
# `single` comes first, because its many requests warm a JVM fastest.
CASES = {
    "single": Case(small_requests("single"), "latency"),
    "latency": Case(small_requests("latency"), "latency", rate=2_000),
    # A cluster may remember its sick node, so this case has one round.
    "sick": Case(sicken, "sick", DEFAULT_MODES, warmed_by=("single", "latency"), has_one_round=True),
    "many": Case(small_requests("many"), "latency", partitions=1_000, rate=10_000),
    "small": Case(large_requests("small", 100), "throughput"),
    "bulk": Case(large_requests("bulk", 1024), "throughput"),
    "consume": Case(consume, "throughput", USUAL_MODES, prepare=fill),
    "librdkafka": Case(librdkafka, "throughput", USUAL_MODES),
    "java": Case(java, "throughput", USUAL_MODES),
    "tls": Case(large_requests("bulk", 1024), "tls", USUAL_MODES, warmed_by=("single", "tls")),
    # This case takes too long to repeat, so short runs of the same batches warm the JVMs.
    "sustained": Case(
        sustain,
        "sustained",
        USUAL_MODES + ("older",),
        sustained.PARTITIONS,
        warmed_by=("single", "bulk"),
        has_one_round=True,
    ),
    **library_cases(6),
    **library_cases(100),
    "events": disk_cost_case(6, 1_000, 1),
    "steady": disk_cost_case(100, 15_000, 15),
    "wide": disk_cost_case(100, 20_000, 100),
    # Deleting a thousand partitions disturbs the next case, so these come last.
    **library_cases(1_000),
}
# The names that `--cases` takes. A case brings those at shares of its rate.
CHOICES = {
    "standard": [name for name, case in CASES.items() if not case.is_rented and name != "sustained"],
    "rented": [name for name, case in CASES.items() if case.is_rented],
    **{
        chosen: [name for name, case in CASES.items() if chosen in (name, case.part_of)]
        for chosen in CASES
        if not CASES[chosen].part_of
    },
}
