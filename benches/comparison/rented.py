"""The rented set-up: a capped disk for each node, and a round trip between the nodes."""

import argparse
import fcntl
import math
import os
import shutil
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from . import disks, machine, network
from .disks import Caps, Disk
from .machine import Failure

PROGRAMS = ("cc", "losetup", "mkfs.ext4", "mount", "setpriv", "ip", "iptables")
DEVICES = ("/dev/fuse", "/dev/loop-control")
# A measured rate may differ by this share from its cap.
RATE_TOLERANCE = 0.15
# A measured time may exceed its setting by this much, because waking a thread takes time.
TIME_TOLERANCE_MS = 0.5


@dataclass(frozen=True)
class Plan:
    full_caps: Caps
    scale: float
    disk_bytes: int
    round_trip_ms: float

    @staticmethod
    def of(options: argparse.Namespace) -> "Plan":
        caps = Caps(options.disk_mb_per_second, options.disk_writes_per_second, options.sync_ms)
        return Plan(caps, options.scale, int(options.image_gb * 1e9), options.round_trip_ms)

    @property
    def caps(self) -> Caps:
        return self.full_caps.scaled(self.scale)

    def __str__(self) -> str:
        return (
            f"{self.caps.megabytes_per_second:g} MB/s, {self.caps.writes_per_second:,g} writes a second, "
            f"{self.caps.sync_ms:g} ms for a sync, {self.round_trip_ms:g} ms of round trip"
        ) + (f"; the two caps are scaled by {self.scale:g}" if self.scale != 1 else "")


def add_options(parser: argparse.ArgumentParser, scale: float, image_gb: float) -> argparse._ArgumentGroup:
    def at_least(minimum: float):
        def number(text: str) -> float:
            if not minimum <= float(text) < math.inf:
                raise argparse.ArgumentTypeError(f"must be at least {minimum:g}")
            return float(text)

        return number

    group = parser.add_argument_group("the rented set-up")
    for flag, minimum, default, meaning in [
        ("--disk-mb-per-second", 1, Caps.megabytes_per_second, "cap on each disk's bytes"),
        ("--disk-writes-per-second", 10, Caps.writes_per_second, "cap on each disk's requests of up to 256 KiB"),
        ("--scale", 0.01, scale, "factor for both caps, for a machine whose cores cannot fill them"),
        ("--sync-ms", 0, Caps.sync_ms, "time of a flush of a disk"),
        ("--round-trip-ms", 0, 1, "round trip between two nodes"),
        ("--image-gb", 0.3, image_gb, "size of each disk, which takes as much memory"),
    ]:
        group.add_argument(flag, type=at_least(minimum), default=default, metavar="N", help=f"{meaning} ({default:g})")
    return group


def check_machine(images_bytes: int) -> None:
    missing = ["root"] * (os.geteuid() != 0)
    missing += [program for program in PROGRAMS if not shutil.which(program)]
    missing += [device for device in DEVICES if not os.path.exists(device)]
    if missing:
        raise Failure(f"the rented set-up needs {', '.join(missing)}")
    if images_bytes > 0.8 * (available := machine.meminfo_mb("MemAvailable") * 2**20):
        raise Failure(
            f"the disks need {images_bytes / 1e9:.1f} GB of memory, and {available / 1e9:.1f} GB are available; "
            "lower --image-gb"
        )


@contextmanager
def state_directory(parent: Path) -> Iterator[Path]:
    """Yields a directory for the state of one set-up. First removes the set-ups of processes that were killed."""
    parent.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        with locked(parent, fcntl.LOCK_EX):
            remove_abandoned(parent)
            state = Path(tempfile.mkdtemp(prefix="rented-state-", dir=parent))
            stack.enter_context(locked(state, fcntl.LOCK_EX))
        stack.callback(remove, state)
        yield state


@contextmanager
def locked(directory: Path, mode: int) -> Iterator[None]:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, mode)
        yield
    finally:
        os.close(descriptor)


def remove_abandoned(parent: Path) -> None:
    for state in parent.glob("rented-state-*"):
        try:
            with locked(state, fcntl.LOCK_EX | fcntl.LOCK_NB):
                remove(state)
        except (BlockingIOError, FileNotFoundError):
            continue


def remove(state: Path) -> None:
    for disk in state.glob("disk-*"):
        disks.remove(disk)
    shutil.rmtree(state)


@contextmanager
def mounted(directories: list[Path], state: Path, plan: Plan) -> Iterator[list[Disk]]:
    with ExitStack() as stack:
        yield [
            stack.enter_context(disks.disk(directory, state / f"disk-{number}", plan.caps, plan.disk_bytes))
            for number, directory in enumerate(directories, 1)
        ]


def verify(all_disks: list[Disk], plan: Plan, ports: tuple[int, int] | None = None) -> tuple[str, list[str]]:
    """Measures the set-up, with a node's and a client's port. Returns the figures, and those that miss the plan."""
    verdict = measure(all_disks, plan, ports)
    # Another program, or the hypervisor, may have taken the cores for a moment.
    return measure(all_disks, plan, ports) if verdict[1] else verdict


def measure(all_disks: list[Disk], plan: Plan, ports: tuple[int, int] | None) -> tuple[str, list[str]]:
    # The nodes also use their disks at the same time.
    with ThreadPoolExecutor(len(all_disks)) as pool:
        measured = list(pool.map(lambda disk: disks.measure(disk, plan.caps), all_disks))

    def span(name: str, form: str) -> str:
        ends = (f"{end(figures[name] for figures in measured):{form}}" for end in (min, max))
        return " to ".join(dict.fromkeys(ends))

    def keeps_rate(name: str) -> bool:
        return all(abs(figures[name] / getattr(plan.caps, name) - 1) <= RATE_TOLERANCE for figures in measured)

    def keeps_time(time_ms: float, planned_ms: float) -> bool:
        return 0.9 * planned_ms <= time_ms <= 1.1 * planned_ms + TIME_TOLERANCE_MS

    facts = {
        f"{span('megabytes_per_second', '.0f')} MB/s": keeps_rate("megabytes_per_second"),
        f"{span('writes_per_second', ',.0f')} writes a second": keeps_rate("writes_per_second"),
        f"{span('sync_ms', '.1f')} ms for a sync ({span('append_sync_ms', '.1f')} ms if the file grew)": all(
            keeps_time(figures["sync_ms"], plan.caps.sync_ms) for figures in measured
        ),
    }
    if ports:
        nodes_ms, clients_ms = map(network.round_trip_ms, ports)
        facts[f"{nodes_ms:.2f} ms of round trip between nodes"] = keeps_time(nodes_ms, plan.round_trip_ms)
        facts[f"{clients_ms:.2f} ms for clients"] = keeps_time(clients_ms, 0)
    return ", ".join(facts), [fact for fact, is_kept in facts.items() if not is_kept]
