"""The command line of benches/costs, and the rounds of a path."""

import argparse
import asyncio
import statistics
import sys
import time
from contextlib import closing
from pathlib import Path

from comparison import machine
from comparison.clusters import Tools
from comparison.machine import Failure
from footprint.client import Client, Refusal
from footprint.connection import Brokers

from . import figures
from .figures import Figures
from .nodes import SLOWDOWN, Counts, SlowNode, settle, three_nodes
from .paths import PATHS

ROUND_SECONDS_MAX = 300
# The period of the nodes' frequent timers.
IDLE_SECONDS = 0.1 * SLOWDOWN


def parse(description: str) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("paths", nargs="*", metavar="PATH", help=f"{', '.join(PATHS)} (default: all)")
    add("--accept", action="store_true", help="store the measured counts as the accepted ones")
    add("--highwater", type=machine.path, default=machine.TARGET / "release/highwater", help="the program")
    add("--dir", type=machine.path, default=machine.TARGET / "costs", help="for the nodes' data, logs and profiles")
    add("--port", type=int, default=19492, help="the first of 25 ports (default: %(default)s)")
    add("--rounds", type=int, help="a figure is the median of so many rounds (default: 3, or 5 with --accept)")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="a broker config; may be repeated")
    add("--verbose", action="store_true", help="print each round")
    options = parser.parse_args()
    if options.rounds is None:
        options.rounds = 5 if options.accept else 3
    if unknown := set(options.paths) - set(PATHS):
        parser.error(f"there is no path {unknown.pop()}; choose from: {', '.join(PATHS)}")
    if options.rounds < 1 or not all("=" in setting for setting in options.set):
        parser.error("--rounds must be at least 1, and --set takes KEY=VALUE")
    if not options.highwater.is_file():
        parser.error(f"{options.highwater} is missing; run `cargo build --release`, or give --highwater")
    return options


class Meter:
    """Takes the counts of the nodes that take part in one path."""

    def __init__(self, name: str, nodes: list[SlowNode], profiles: Path) -> None:
        self.counted = {f"{name} {role}": node for role, node in zip(PATHS[name].roles, nodes, strict=False)}
        self.profiles, self.taken_at = profiles, time.monotonic()

    def take(self) -> tuple[Figures, float]:
        """Returns the counts and the seconds since the last call."""
        counts = {key: node.take_counts(self.profiles / key.replace(" ", "-")) for key, node in self.counted.items()}
        before, self.taken_at = self.taken_at, time.monotonic()
        return counts, self.taken_at - before

    def idle_rates(self) -> Figures:
        """Returns the counts for a second without requests. The lower of two looks leaves out the rare timers."""
        self.take()
        looks = []
        for _ in range(2):
            time.sleep(IDLE_SECONDS)
            looks.append(self.take())
        return {
            key: Counts(
                instructions=min(totals[key].instructions / seconds for totals, seconds in looks),
                system_calls=min(totals[key].system_calls / seconds for totals, seconds in looks),
                disk_bytes=0,
            )
            for key in self.counted
        }


async def play_round(name: str, nodes: list[SlowNode], meter: Meter, idle_rates: Figures) -> Figures:
    """Returns the counts for a record, without the work that the nodes would have done in that time anyway."""
    path = PATHS[name]
    async with asyncio.timeout(ROUND_SECONDS_MAX):
        if await path.prepare_round():
            settle(nodes)
        meter.take()
        records = [await path.step() for _ in range(path.steps)]
    settle(nodes)
    totals, seconds = meter.take()
    if not all(records):
        raise Failure(f"a request of the path {name} got no records")
    if any(counts.system_calls < path.steps for counts in totals.values()):
        raise Failure(f"callgrind has missed the work of the path {name}")
    pairs = {key: zip(counts, idle_rates.get(key, Counts(0, 0, 0)), strict=True) for key, counts in totals.items()}
    return {key: Counts(*((count - rate * seconds) / sum(records) for count, rate in pairs[key])) for key in pairs}


async def measure(name: str, nodes: list[SlowNode], options: argparse.Namespace, accepted: Figures) -> Figures:
    """Returns the medians of several rounds. A median leaves out rare work, such as a checkpoint."""
    meter, rounds = Meter(name, nodes, options.dir), []
    with closing(Client(Brokers([node.port for node in nodes], None), "costs")) as client:
        await PATHS[name].open(client, name)
        # The first round opens files and fills caches.
        await play_round(name, nodes, meter, {})
        idle_rates = meter.idle_rates()
        # A count that is too high gets further rounds before it fails the run.
        for wanted in (options.rounds, 3 * options.rounds):
            while len(rounds) < wanted:
                rounds.append(await play_round(name, nodes, meter, idle_rates))
                for key, counts in rounds[-1].items() if options.verbose else ():
                    print(figures.table_row(f"  {key}", counts, accepted.get(key)), flush=True)
            columns = {key: zip(*(one[key] for one in rounds), strict=True) for key in rounds[0]}
            medians = {key: Counts(*map(statistics.median, column)) for key, column in columns.items()}
            if options.accept or not figures.compare(medians, accepted)[0]:
                break
    return medians


def main(description: str) -> int:
    options, accepted, measured = parse(description), figures.load(), {}
    machine.end_on_signals()
    options.dir.mkdir(parents=True, exist_ok=True)
    tools = Tools(options.highwater, [], options.dir, options.port)
    try:
        with three_nodes(tools, dict(setting.split("=", 1) for setting in options.set)) as nodes:
            print(figures.TABLE_HEAD, flush=True)
            for name in dict.fromkeys(options.paths or PATHS):
                for key, counts in asyncio.run(measure(name, nodes, options, accepted)).items():
                    print(figures.table_row(key, counts, accepted.get(key)), flush=True)
                    measured[key] = counts
    except (Failure, Refusal, OSError, KeyboardInterrupt) as error:
        reason = f"a response has the error code {error}" if isinstance(error, Refusal) else str(error) or repr(error)
        print(f"error: {reason}; the nodes' logs are in {options.dir}", file=sys.stderr)
        return 2
    if options.accept:
        figures.store(accepted | measured if options.paths else measured)
        print(f"\nStored the counts in {figures.ACCEPTED}.")
        return 0
    return report(*figures.compare(measured, accepted), options.dir)


def report(higher: list[str], lower: list[str], profiles: Path) -> int:
    accept = "cargo build --release && benches/costs --accept"
    if lower:
        print("\nThese counts have fallen:", *lower, sep="\n  ")
        print(f"Accept them, or the gain can be lost again unseen: {accept}")
    if higher:
        print(f"\nThese counts are more than {figures.TOLERANCE:.0%} too high:", *higher, sep="\n  ")
        print(f"callgrind_annotate shows the functions in each file of {profiles}/PATH-ROLE/.")
        print(f"If the cost is worth it, accept it and say why in the commit: {accept}")
    return 1 if higher else 0
