"""The command line. Each case prints its figures, and returns the goals that it has missed."""

import argparse
import resource
import shutil
import signal
import sys
from collections.abc import Callable
from pathlib import Path

from comparison.machine import Failure

from . import aging, crowd, restarts

TARGET = Path(__file__).resolve().parents[2] / "target"


def parse(description: str) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    cases = parser.add_subparsers(required=True)

    def case(measure: Callable, limit_mib: int = 0) -> Callable:
        name, formatter = measure.__name__.replace("_", "-"), argparse.ArgumentDefaultsHelpFormatter
        flags = cases.add_parser(name, help=measure.__doc__, description=measure.__doc__, formatter_class=formatter)
        flags.set_defaults(measure=measure)
        add = flags.add_argument
        add("--highwater", default=str(TARGET / "release/highwater"), help="path of the highwater binary")
        add("--dir", type=Path, default=TARGET / "memory", help="directory for the nodes; their logs stay there")
        add("--port", type=int, default=19092, help="first port of the cluster")
        add("--limit-mib", type=int, default=limit_mib, help="memory limit of each node's cgroup; 0 for no cgroup")
        add("--set", action="append", default=[], metavar="KEY=VALUE", help="a broker config; may be repeated")
        return add

    add = case(crowd.crowd, limit_mib=256)
    add("--seconds", type=float, default=60, help="length of the run")
    add("--consumers", type=int, default=1000, help="consumers of all kinds")
    add("--stuck-percent", type=int, default=30, help="part of the consumers that fetches and never reads")
    add("--producers", type=int, default=300, help="producers of all kinds")
    add("--librdkafka", type=int, default=6, help="consumers, and producers, that are librdkafka's")
    add("--megabytes-per-second", type=float, default=10, help="the most that all producers write together")
    add("--partitions", type=int, default=50, help="partitions of each topic")
    add("--topic-mb", type=int, default=100, help="size of each topic before the crowd comes")
    add("--without", nargs="+", default=[], choices=crowd.FEATURES, help="features to leave out")

    add = case(aging.expiry)
    add("--count", type=int, default=1_000_000, help="clients of each kind")
    add("--kinds", nargs="+", default=list(aging.VISITS), choices=list(aging.VISITS), help="kinds of clients")
    add("--settle-seconds", type=float, default=300, help="the longest wait for memory and disk space to return")

    add = case(aging.empty_groups)
    add("--count", type=int, default=100_000, help="number of groups")
    add("--settle-seconds", type=float, default=20, help="idle time before each measurement")

    add = case(restarts.controller)
    add("--rebalances", type=int, default=6000, help="rebalances before each failover of the aged cluster")
    add("--rounds", type=int, default=7, help="failovers of each cluster")

    add = case(restarts.coordinator)
    add("--offsets", type=int, default=1_800_000, help="committed offsets, 1,000 for each group")
    add("--rounds", type=int, default=3, help="number of failovers")

    add = case(restarts.start)
    add("--gigabytes", type=float, default=20, help="size of all active segments")
    add("--settle-seconds", type=float, default=10, help="idle time before the kill")
    return parser.parse_args()


def main(description: str) -> int:
    options = parse(description)
    options.highwater = Path(shutil.which(options.highwater) or options.highwater).resolve()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    sys.stdout.reconfigure(line_buffering=True)
    try:
        misses = options.measure(options)
    except (Failure, OSError) as error:
        print(f"{error}; the nodes' logs are in {options.dir}", file=sys.stderr)
        return 2
    print("\n".join(f"MISSED: {miss}" for miss in misses) or "all goals are met")
    return 1 if misses else 0
