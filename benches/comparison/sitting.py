"""Runs the cases on one cluster after the other, and keeps each result in a file at once."""

import argparse
import json
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from . import clusters, machine, sustained, table
from .cases import CASES, DEFAULT_CASES, SYSTEMS, Run
from .clusters import Cluster, Tools
from .machine import Failure, MemoryWarmer, run

TARGET = Path(os.environ.get("CARGO_TARGET_DIR", Path(__file__).resolve().parents[2] / "target"))
# Cases with a fixed rate come before all others, because a virtual disk stalls after much memory was freed. Kafka runs
# its two stages in a row, so that its JVMs stay warm.
CLUSTERS = [
    ("highwater", ["latency"]),
    ("older", ["latency"]),
    ("kafka", ["latency", "throughput"]),
    ("highwater", ["throughput"]),
    ("older", ["throughput"]),
    ("highwater", ["tls"]),
    ("kafka", ["tls"]),
    ("highwater", ["sustained"]),
    ("older", ["sustained"]),
    ("kafka", ["sustained"]),
]
# A warm-up goes on while a run beats the best earlier one by this factor.
IMPROVEMENT_MIN = 1.05


class Sitting:
    def __init__(self, options: argparse.Namespace, tools: Tools, rounds: list[dict], memory: MemoryWarmer) -> None:
        self.options, self.tools, self.rounds = options, tools, rounds
        self.began = time.monotonic()
        self.memory = memory

    def run(self) -> None:
        for server, stages in CLUSTERS:
            work = [
                (case, system)
                for case in CASES
                for system in CASES[case].systems
                if CASES[case].stage in stages
                and SYSTEMS[system].server == server
                and self.missing_rounds(case, system)
            ]
            if not work:
                continue
            has_tls = stages == ["tls"]
            self.say(f"starting {server}{' with TLS' * has_tls}")
            binary = self.options.older if server == "older" else self.tools.highwater
            settings = sustained.BROKER_SETTINGS if stages == ["sustained"] else {}
            starting = (
                clusters.kafka(self.tools, has_tls, settings)
                if server == "kafka"
                else clusters.highwater(self.tools, binary, has_tls, settings)
            )
            try:
                with starting as cluster:
                    self.run_cases(
                        cluster, work, self.options.warm_seconds / (4 if has_tls else 1) if server == "kafka" else 0
                    )
            except Failure as failure:
                self.say(f"{server}: {failure}")
                self.record_failure(work, failure)

    def run_cases(self, cluster: Cluster, work: list[tuple[str, str]], warm_seconds: float) -> None:
        unwarmed = {case for case, _ in work if warm_seconds}
        for case, system in work:
            try:
                if case == "sustained" and case in unwarmed:
                    # Short runs of the same batches warm the JVMs, because this case takes too long to repeat.
                    unwarmed.remove(case)
                    with closing(self.runs(cluster, "bulk", system)) as runs:
                        self.warm_up("bulk", runs, warm_seconds)
                with closing(self.runs(cluster, case, system)) as runs:
                    if case in unwarmed:
                        unwarmed.remove(case)
                        # The cases share most of Kafka's code, so the first ones get most of the time.
                        warm_seconds -= self.warm_up(case, runs, warm_seconds / (2 if unwarmed else 1))
                    for _ in range(self.missing_rounds(case, system)):
                        self.record({"case": case, "system": system, **next(runs)})
            except Failure as failure:
                self.say(f"{case} on {system}: {failure}")
                self.record_failure([(case, system)], failure)
                if machine.disk_bytes(cluster.directory) > clusters.LEFT_BYTES_MAX:
                    raise

    def runs(self, cluster: Cluster, name: str, system: str) -> Iterator[dict]:
        """Yields the results of one run after the other. A case that fills the disk gets a new topic for each."""
        case, configs = CASES[name], SYSTEMS[system].topic_configs
        seconds, disk_gb = self.options.seconds, self.options.disk_gb
        if name == "sustained":
            seconds, disk_gb = self.options.sustained_seconds, self.options.sustained_gb
            configs += sustained.topic_configs(disk_gb * 1e9)
        is_wanted = True
        while is_wanted:
            with cluster.topic(case.partitions, configs) as topic:
                this = Run(cluster, topic, seconds, int(disk_gb * 1e9 / len(clusters.NODES)))
                # A log has its files only from its first record on.
                for _ in range(5):
                    if not this.bench("produce", "--records", case.partitions, "--rate", 5_000)["failed_records"]:
                        break
                if case.prepare:
                    case.prepare(this)
                while is_wanted:
                    if case.fills_disk and self.options.warm_memory:
                        self.memory.warm()
                    cluster.wait_until_idle()
                    before = machine.Usage.of(cluster.pids)
                    result = case.client(this) | machine.Usage.of(cluster.pids).since(before)
                    try:
                        yield result
                    except GeneratorExit:
                        is_wanted = False
                    if case.fills_disk:
                        break

    def warm_up(self, case: str, runs: Iterator[dict], seconds_max: float) -> float:
        """Repeats a case until its cost stops falling and the JVMs have done compiling. Returns the time taken."""
        began, best = time.monotonic(), float("inf")
        while True:
            result = next(runs)
            cost, share = table.cpu_per_record(result), table.compiler_share(result)
            self.say(f"warming {case}: {summary(result)}, {share:.0%} of it in compilers")
            is_warm = cost * IMPROVEMENT_MIN > best and share <= table.COMPILER_SHARE_MAX
            best = min(best, cost)
            if is_warm or time.monotonic() - began >= seconds_max:
                return time.monotonic() - began

    def missing_rounds(self, case: str, system: str) -> int:
        if case not in self.options.cases or system not in self.options.systems:
            return 0
        rounds = 1 if case == "sustained" else self.options.rounds
        return max(0, rounds - len(table.Results(self.rounds).of(case, system)))

    def record(self, result: dict) -> None:
        self.rounds.append(result)
        with open(self.options.results, "a") as file:
            print(json.dumps(result), file=file)
        if "failure" not in result:
            self.say(f"{result['case']} on {result['system']}: {summary(result)}")

    def record_failure(self, work: list[tuple[str, str]], failure: Failure) -> None:
        for case, system in work:
            for _ in range(self.missing_rounds(case, system)):
                self.record({"case": case, "system": system, "failure": str(failure)})

    def say(self, text: str) -> None:
        minutes, seconds = divmod(round(time.monotonic() - self.began), 60)
        print(f"{minutes:2}:{seconds:02}  {text}", file=sys.stderr, flush=True)


def summary(result: dict) -> str:
    rate, cost = table.shown(table.records(result)), table.shown(table.cpu_per_record(result))
    return f"{rate} records/s, {cost} µs of CPU a record"


def parse(description: str) -> argparse.Namespace:
    def names(known: dict):
        def parse_names(text: str) -> list[str]:
            chosen = [name.strip().lower() for name in text.split(",")]
            if unknown := [name for name in chosen if name not in known]:
                raise argparse.ArgumentTypeError(f"'{unknown[0]}' is not one of {','.join(known)}")
            return chosen

        return parse_names

    def path(text: str) -> Path:
        return Path(text).expanduser().resolve()

    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add(
        "--highwater",
        type=path,
        default=TARGET / "release/highwater",
        metavar="FILE",
        help="the binary, which is also the client (the release build)",
    )
    add("--older", type=path, metavar="FILE", help="another Highwater binary, for a further column")
    add("--systems", type=names(SYSTEMS), default=list(SYSTEMS), metavar="LIST", help=f"some of {','.join(SYSTEMS)}")
    add(
        "--cases",
        type=names(CASES),
        default=DEFAULT_CASES,
        metavar="LIST",
        help=f"some of {','.join(CASES)} (all but sustained)",
    )
    add(
        "--rounds",
        type=int,
        default=3,
        metavar="N",
        help="runs of each case on each system; the table has their median (3)",
    )
    add("--seconds", type=float, default=6, metavar="S", help="length of a run, unless --disk-gb ends it sooner (6)")
    add(
        "--warm-seconds",
        type=float,
        default=600,
        metavar="S",
        help="time after which Kafka gets only one warming run a case (600)",
    )
    add(
        "--disk-gb",
        type=float,
        default=4.5,
        metavar="GB",
        help="records that a run may write, with all their replicas (4.5)",
    )
    add("--sustained-seconds", type=float, default=600, metavar="S", help="length of the one run of `sustained` (600)")
    add(
        "--sustained-gb",
        type=float,
        default=20,
        metavar="GB",
        help="records that retention keeps in `sustained`, with all their replicas (20)",
    )
    add(
        "--no-warm-memory",
        dest="warm_memory",
        action="store_false",
        help="do not fill the page cache before a run that writes much",
    )
    add(
        "--dir",
        type=path,
        default=TARGET / "compare",
        help="directory for the clusters, on the disk to measure (target/compare)",
    )
    add(
        "--results",
        type=path,
        metavar="FILE",
        help="file with a line of JSON for each run; a sitting goes on in an existing one (a new file in DIR)",
    )
    add("--table", action="store_true", help="only print the table of --results")
    add("--port", type=int, default=19092, help="the first of 25 ports (19092)")
    add(
        "--java",
        default=f"{os.environ['JAVA_HOME']}/bin/java" if "JAVA_HOME" in os.environ else "java",
        metavar="FILE",
        help="the JVM for Kafka",
    )
    add("--kafka-version", metavar="VERSION", help="a release from 4.0.0 on (that of the tests)")
    options = parser.parse_args()
    if min(options.rounds, options.seconds - 0.001, options.disk_gb) <= 0 or options.warm_seconds < 0:
        parser.error("--rounds, --seconds and --disk-gb must be above 0, and --warm-seconds must not be below")
    if options.sustained_seconds < 1 or options.sustained_gb < 1:
        parser.error("--sustained-seconds and --sustained-gb must be at least 1")
    if options.table and not (options.results and options.results.is_file()):
        parser.error("--table needs --results with an existing file")
    options.systems = [name for name in options.systems if name != "older" or options.older]
    options.dir = options.dir.resolve()
    options.results = options.results or options.dir / time.strftime("%Y-%m-%d-%H%M%S.jsonl")
    return options


def prepare(options: argparse.Namespace) -> tuple[Tools, dict]:
    """Checks the tools, and fetches Kafka's jars. Returns the tools, and the conditions of the sitting."""
    needs_jars = "java" in options.cases or any(SYSTEMS[name].server == "kafka" for name in options.systems)
    for program in [options.java, "mvn"] * needs_jars + ["kcat"] * ("librdkafka" in options.cases):
        if not shutil.which(program):
            raise Failure(f"{program} is missing; install it, or choose --systems and --cases that do not need it")
    if not options.highwater.is_file():
        raise Failure(f"{options.highwater} is missing; run `cargo build --release`, or give --highwater")
    options.dir.mkdir(parents=True, exist_ok=True)
    options.results.parent.mkdir(parents=True, exist_ok=True)
    needs = [(options.disk_gb, "--disk-gb")]
    if "sustained" in options.cases:
        needs.append((options.sustained_gb + sustained.DISK_SLACK_BYTES / 1e9, "--sustained-gb"))
    disk_gb, flag = max(needs)
    if shutil.disk_usage(options.dir).free < (disk_gb + 2) * 1e9:
        raise Failure(f"{options.dir} needs {disk_gb + 2:g} GB of free space; lower {flag}, or give --dir")
    conditions = {"Highwater": run(options.highwater, "--version").split()[1]}
    if options.older:
        conditions["older Highwater"] = run(options.older, "--version").split()[1]
    java = []
    if needs_jars:
        java, version = clusters.fetch_kafka(options.java, options.kafka_version, options.dir)
        conditions["Kafka"] = f"{version} on {run(options.java, '--version').splitlines()[0]}, heaps of 1 GiB"
    conditions["machine"] = machine.describe(options.dir)
    if options.cases != ["sustained"]:
        conditions["a run"] = (
            f"{options.seconds:g} s, or {options.disk_gb / len(clusters.NODES):.2g} GB of values if that comes first"
        )
    if "sustained" in options.cases:
        conditions["`sustained`"] = (
            f"one run of {options.sustained_seconds:g} s; retention keeps {options.sustained_gb:g} GB with all replicas"
        )
    return Tools(options.highwater, java, options.dir, options.port), conditions


def read_results(file: Path) -> tuple[dict, list[dict]]:
    """Returns the conditions, which are the first line, and the rounds."""
    try:
        first, *rounds = [
            json.loads(line) for line in file.read_text(encoding="utf-8-sig").splitlines() if line.strip()
        ]
        return first["conditions"], rounds
    except (ValueError, KeyError, TypeError) as error:
        raise Failure(f"{file} holds no results of this program") from error


def sit(options: argparse.Namespace) -> bool:
    """Runs the rounds that the file of results lacks. Returns whether it ran them all."""
    tools, conditions = prepare(options)
    if not options.results.exists():
        options.results.write_text(json.dumps({"conditions": conditions}) + "\n")
    earlier, rounds = read_results(options.results)
    if differing := [name for name, value in conditions.items() if earlier.get(name) != value]:
        raise Failure(f"{options.results} has other conditions ({', '.join(differing)}); give another file")
    rounds = [result for result in rounds if "failure" not in result]
    options.results.write_text("".join(json.dumps(line) + "\n" for line in [{"conditions": earlier}, *rounds]))
    with tempfile.TemporaryFile(dir=options.dir) as sparse:
        sitting = Sitting(options, tools, rounds, MemoryWarmer(sparse))
        sitting.say(f"results go to {options.results}")
        try:
            sitting.run()
        except KeyboardInterrupt:
            sitting.say(f"interrupted; to go on, add --results {options.results}")
            return False
    return not any("failure" in result for result in rounds)


def main(description: str) -> None:
    options = parse(description)
    for ending in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, signal.default_int_handler)
    try:
        is_complete = options.table or sit(options)
        conditions, rounds = read_results(options.results)
    except (Failure, OSError) as failure:
        sys.exit(f"compare: {failure}")
    most = max((len(table.Results(rounds).of(result["case"], result["system"])) for result in rounds), default=0)
    text = table.markdown(conditions | {"a cell": f"the median of {most} runs" if most > 1 else "one run"}, rounds)
    print(text, end="")
    if not options.table:
        options.results.with_name(f"{options.results.stem}-table.md").write_text(text)
    sys.exit(0 if is_complete else 1)
