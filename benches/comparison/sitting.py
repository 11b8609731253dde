"""Runs the cases on one cluster after the other, and keeps each result in a file at once."""

import argparse
import importlib.util
import json
import os
import shutil
import sys
import tempfile
import time
from pathlib import Path

from . import clusters, loads, machine, plot, rented, sustained, table, warming
from .cases import CASES, CHOICES, RENTED_STAGES, SYSTEMS
from .clusters import Tools
from .machine import TARGET, Failure, MemoryWarmer, path, run
from .runs import Runner, room_bytes

# Cases with a fixed rate come before all others, because a virtual disk stalls after much memory was freed. Kafka runs
# several stages in a row, so that its JVMs stay warm.
CLUSTERS = [
    ("highwater", ["latency"]),
    ("older", ["latency"]),
    ("highwater", ["sick"]),
    ("older", ["sick"]),
    ("kafka", ["latency", "sick", "throughput"]),
    ("highwater", ["throughput"]),
    ("older", ["throughput"]),
    ("highwater", ["tls"]),
    ("kafka", ["tls"]),
    ("highwater", ["sustained"]),
    ("older", ["sustained"]),
    ("kafka", ["sustained"]),
    # The fixed rates follow from the sustained rates of all systems.
    ("highwater", ["capped"]),
    ("older", ["capped"]),
    ("kafka", ["capped", "paced"]),
    ("highwater", ["paced"]),
    ("older", ["paced"]),
]
# A round in which the compilers wake up is repeated at most this often.
REPEATS_MAX = 3


class Sitting:
    def __init__(
        self,
        options: argparse.Namespace,
        tools: Tools,
        commands: dict[str, list],
        rounds: list[dict],
        memory: MemoryWarmer,
    ) -> None:
        self.options, self.tools, self.commands, self.rounds = options, tools, commands, rounds
        self.began = time.monotonic()
        self.memory = memory
        # For the running cluster: the time left for warming, and whether each warmed case has reached its plateau.
        self.warm_seconds = 0.0
        self.plateaus: dict[str, bool] = {}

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
            try:
                self.run_cluster(server, stages, work)
            except Failure as failure:
                self.say(f"{server}: {failure}")
                self.record_failure(work, failure)

    def run_cluster(self, server: str, stages: list[str], work: list[tuple[str, str]]) -> None:
        has_tls = stages == ["tls"]
        plan = rented.Plan.of(self.options) if stages[0] in RENTED_STAGES else None
        self.say(f"starting {server}{' with TLS' * has_tls}{' in the rented set-up' * bool(plan)}")
        binary = self.options.older if server == "older" else self.tools.highwater
        settings = sustained.BROKER_SETTINGS if stages == ["sustained"] else {}
        starting = (
            clusters.kafka(self.tools, has_tls, settings, plan)
            if server == "kafka"
            else clusters.highwater(self.tools, binary, has_tls, settings, plan)
        )
        self.warm_seconds, self.plateaus = self.options.warm_seconds, {}
        with starting as cluster, Runner(self.options, cluster, self.commands, self.memory) as runner:
            if cluster.hardware:
                self.say(f"measured {cluster.hardware.measured}")
                if cluster.hardware.misses and not self.options.busy_machine:
                    misses = ", ".join(cluster.hardware.misses)
                    raise Failure(
                        f"the set-up misses its plan with {misses}; stop other programs, or give --busy-machine"
                    )
                cluster.hardware.limit(plan.full_caps)
            for case, system in work:
                try:
                    self.run_case(runner, case, system)
                except Failure as failure:
                    self.say(f"{case} on {system}: {failure}")
                    self.record_failure([(case, system)], failure)
                    runner.reset()

    def run_case(self, runner: Runner, case: str, system: str) -> None:
        rate = fixed_rate(case, self.rounds)
        for other in (warmers := CASES[case].warmed_by or (case,)):
            if other not in self.plateaus and runner.jvm_pids(other, system):
                self.plateaus[other] = self.warm_up(runner, other, system)
        # The earlier cases only speed the last one up.
        has_plateau = self.plateaus.get(warmers[-1], True)
        repeats = REPEATS_MAX if has_plateau and case not in ("sick", "sustained") else 0
        while self.missing_rounds(case, system):
            result = runner.run(case, system, rate)
            if warming.is_compiling(result) and repeats and self.warm_seconds > 0:
                self.say(f"repeating {case}: {summary(result)}")
                repeats -= 1
                self.warm_once(runner, case, system)
            else:
                is_warm = has_plateau and not warming.is_compiling(result)
                self.record({"case": case, "system": system, **result, "is_warm": is_warm})

    def warm_up(self, runner: Runner, case: str, system: str) -> bool:
        """Repeats a case until the JVMs stop getting faster. Returns whether they did so in time."""
        # The cases share most of Kafka's code, so the first ones may take most of the time.
        seconds_kept, runs = self.warm_seconds / 2, []
        while not warming.has_plateau(runs):
            if self.warm_seconds <= seconds_kept:
                self.say(f"{case} on {system} has reached no plateau, so it gets no ratio; raise --warm-seconds")
                return False
            runs.append(self.warm_once(runner, case, system))
        return True

    def warm_once(self, runner: Runner, case: str, system: str) -> dict:
        began = time.monotonic()
        with warming.hurried(runner.jvm_pids(case, system)):
            result = runner.run(case, system, fixed_rate(case, self.rounds), is_warming=True)
        self.warm_seconds -= time.monotonic() - began
        self.say(f"warming {case}: {summary(result)}")
        return result

    def missing_rounds(self, case: str, system: str) -> int:
        if case not in self.options.cases or system not in self.options.systems:
            return 0
        rounds = 1 if CASES[case].has_one_round else self.options.rounds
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


def fixed_rate(name: str, rounds: list[dict]) -> int:
    """Returns a case's records a second, or 0. A share is that of the slowest system, and the same for all systems."""
    case = CASES[name]
    if not case.part_of:
        return case.rate or 0
    for result in rounds:
        if (earlier := CASES[result["case"]]).part_of == case.part_of and "rate" in result:
            return round(result["rate"] / earlier.share * case.share)
    rates = [table.Results(rounds).median(case.part_of, system, table.lasting_megabytes) for system in case.systems]
    if not any(rates):
        raise Failure(f"{case.part_of} has no sustained rate")
    # All shares of a multiple of 100 are whole numbers.
    return round(max(round(min(filter(None, rates)) * 1e6 / loads.RECORD_BYTES, -2), 100) * case.share)


def summary(result: dict) -> str:
    rate, cost = table.shown(table.records(result)), table.shown(table.cpu_per_record(result))
    compilers = f", {warming.compiler_share(result):.0%} in compilers" if result["compiler_seconds"] else ""
    return f"{rate} records/s, {cost} µs of CPU a record{compilers}"


def parse(description: str) -> argparse.Namespace:
    def names(known: dict):
        def parse_names(text: str) -> list[str]:
            chosen = [name.strip().lower() for name in text.split(",")]
            if unknown := [name for name in chosen if name not in known]:
                raise argparse.ArgumentTypeError(f"'{unknown[0]}' is not one of {','.join(known)}")
            return chosen

        return parse_names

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
        type=names(CHOICES),
        default=["standard"],
        metavar="LIST",
        help=f"some of {', '.join(CHOICES)} (standard: all but sustained and the rented ones)",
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
        default=1200,
        metavar="S",
        help="most time for warming the JVMs of one cluster; a case that is not warm gets no ratio (1200)",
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
    add("--table", action="store_true", help="only print the table of --results, and draw its plot")
    add("--port", type=int, default=19092, help="the first of 25 ports (19092)")
    add(
        "--java",
        default=f"{os.environ['JAVA_HOME']}/bin/java" if "JAVA_HOME" in os.environ else "java",
        metavar="FILE",
        help="the JVM for Kafka",
    )
    add("--kafka-version", metavar="VERSION", help="a release from 4.0.0 on (that of the tests)")
    add = rented.add_options(parser, scale=0.25, image_gb=3).add_argument
    add("--rented-seconds", type=float, default=10, metavar="S", help="length of a run of a rented case (10)")
    add("--keys", type=int, default=0, metavar="N", help="number of random keys of the libraries' records (no keys)")
    add("--librdkafka", type=path, metavar="DIR", help="directory with librdkafka's include and lib (the system's)")
    add("--busy-machine", action="store_true", help="go on although the measured set-up misses its plan")
    options = parser.parse_args()
    options.cases = [name for name in CASES if any(name in CHOICES[choice] for choice in options.cases)]
    if options.rented_seconds < 1 or not 0 <= options.keys < 2**31:
        parser.error("--rented-seconds must be at least 1, and --keys from 0 to 2147483647")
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


def prepare(options: argparse.Namespace) -> tuple[Tools, dict[str, list], dict]:
    """Checks the tools, and fetches Kafka's jars. Returns the tools, the libraries' commands, and the conditions."""
    has_kafka = any(SYSTEMS[name].server == "kafka" for name in options.systems)
    needs_jars = has_kafka or any("java" in (name, CASES[name].library) for name in options.cases)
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
    if set(options.cases) & set(CHOICES["standard"]):
        conditions["a run"] = (
            f"{options.seconds:g} s, or {options.disk_gb / len(clusters.NODES):.2g} GB of values if that comes first"
        )
    if "sustained" in options.cases:
        conditions["`sustained`"] = (
            f"one run of {options.sustained_seconds:g} s; retention keeps {options.sustained_gb:g} GB with all replicas"
        )
    commands = prepare_rented(options, java, conditions) if set(options.cases) & set(CHOICES["rented"]) else {}
    return Tools(options.highwater, java, options.dir, options.port), commands, conditions


def prepare_rented(options: argparse.Namespace, java: list[str], conditions: dict) -> dict[str, list]:
    """Checks the machine, and adds to the conditions. Returns the command of each library that the cases need."""
    plan, libraries = rented.Plan.of(options), sorted({CASES[name].library for name in options.cases} - {None})
    rented.remove_abandoned(options.dir)
    rented.check_machine(len(clusters.NODES) * plan.disk_bytes)
    # The file system takes up to a tenth of a disk.
    needed = max(room_bytes(plan, CASES[name].rate or 0, options.rented_seconds) for name in options.cases) / 0.9
    if needed > plan.disk_bytes:
        raise Failure(f"a rented run needs --image-gb {needed / 1e9 + 0.05:.1f}, or a lower --rented-seconds")
    if libraries and not importlib.util.find_spec("matplotlib"):
        raise Failure("the plot of the rented cases needs the Python package matplotlib; install it")
    conditions["rented"] = str(plan)
    conditions["a rented run"] = f"{options.rented_seconds:g} s; records of 1 KiB with {options.keys or 'no'} keys"
    commands = {library: loads.build(library, java, options.librdkafka, options.dir) for library in libraries}
    for library, command in commands.items():
        with loads.started(command, options.dir / f"{library}.log") as program:
            conditions[f"rented client `{library}`"] = program.version
    return commands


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
    tools, commands, conditions = prepare(options)
    if not options.results.exists():
        options.results.write_text(json.dumps({"conditions": conditions}) + "\n")
    earlier, rounds = read_results(options.results)
    if differing := [name for name, value in conditions.items() if earlier.get(name, value) != value]:
        raise Failure(f"{options.results} has other conditions ({', '.join(differing)}); give another file")

    def is_repeated(result: dict) -> bool:
        is_chosen = result["case"] in options.cases and result["system"] in options.systems
        return is_chosen and ("failure" in result or table.is_cold(result))

    rounds = [result for result in rounds if not is_repeated(result)]
    lines = [{"conditions": earlier | conditions}, *rounds]
    options.results.write_text("".join(json.dumps(line) + "\n" for line in lines))
    with tempfile.TemporaryFile(dir=options.dir) as sparse:
        sitting = Sitting(options, tools, commands, rounds, MemoryWarmer(sparse))
        sitting.say(f"results go to {options.results}")
        try:
            sitting.run()
        except KeyboardInterrupt:
            sitting.say(f"interrupted; to go on, add --results {options.results}")
            return False
    return not any("failure" in result for result in rounds)


def main(description: str) -> None:
    options = parse(description)
    machine.end_on_signals()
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
    picture = options.results.with_name(f"{options.results.stem}-latency.svg")
    try:
        if plot.write(rounds, picture):
            print(f"the plot of latency against load is {picture}", file=sys.stderr)
    except (ImportError, OSError) as error:
        sys.exit(f"compare: cannot draw the plot: {error}")
    sys.exit(0 if is_complete else 1)
