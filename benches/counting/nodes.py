"""Three nodes with a slow clock. The leader and one follower run under callgrind, which counts for them."""

import itertools
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from comparison.clusters import Tools, cluster_directory
from comparison.machine import ENVIRONMENT, Failure, read_fields, run, wait_until
from footprint.nodes import PATIENCE_SECONDS, Node

SLOWDOWN = 50
# By the nodes' clock. Followers learn the last high watermark in this time, and tails reach their files.
SETTLE_SECONDS = 0.05
CALLGRIND = [
    *("valgrind", "--tool=callgrind", "--quiet", "--vgdb=no", "--fair-sched=yes", "--instr-atstart=no"),
    *("--collect-systime=yes", "--separate-threads=yes"),
]
# Valgrind counts each byte of `rep movsb` as an instruction.
NO_STRING_INSTRUCTIONS = ":".join(f"glibc.cpu.x86_rep_{name}_threshold={1 << 40}" for name in ("movsb", "stosb"))
SETTINGS = {
    # The machine's size must not matter.
    "highwater.data.threads": 1,
    "highwater.memory.max.bytes": 4 << 30,
    # Replicas stay in their places, and nothing else reads or writes logs.
    "highwater.balance.enable": "false",
    "highwater.canary.interval.ms": 0,
    "highwater.scrub.bytes.per.second": 0,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
}


class Counts(NamedTuple):
    instructions: float
    system_calls: float
    disk_bytes: float


def add_up(profiles: list[Path], note: str) -> Counts:
    """Returns the sum over the profiles of a node's threads, with the note of preload.c."""
    calls_left_out, disk_bytes = map(int, note.split())
    instructions, system_calls = 0, -calls_left_out
    for text in map(Path.read_text, profiles):
        # Raft, heartbeats and the watch over the memory cost by the time, and not by the records.
        if "on_control_thread" not in text:
            totals = [*map(int, text.rpartition("\ntotals:")[2].split()), 0, 0]
            instructions, system_calls = instructions + totals[0], system_calls + totals[1]
    return Counts(instructions, system_calls, disk_bytes)


@dataclass
class SlowNode(Node):
    is_counted: bool = False

    def start(self) -> None:
        launcher = [*CALLGRIND, f"--callgrind-out-file={self.directory}/profile"] if self.is_counted else []
        serve = [self.binary, "serve", "--config", self.directory / "highwater.toml", "--new-cluster"]
        serve += ["--parent", str(os.getpid())]
        preload = {"LD_PRELOAD": str(self.directory.parent / "preload.so"), "GLIBC_TUNABLES": NO_STRING_INSTRUCTIONS}
        with open(self.directory / "log", "ab") as log:
            self.process = subprocess.Popen(
                [*launcher, *serve], cwd=self.directory, stdout=log, stderr=log, env=ENVIRONMENT | preload
            )

    def is_running_a_thread(self) -> bool:
        for task in Path(f"/proc/{self.process.pid}/task").iterdir():
            try:
                if read_fields(task / "status")["State"].split()[0] != "S":
                    return True
            except OSError:
                continue
        return False

    def take_counts(self, kept: Path) -> Counts:
        """Returns the counts since the last call, and leaves the profile of each thread in the directory `kept`."""
        note = self.directory / "counted"
        note.write_text("")
        self.process.send_signal(signal.SIGUSR2)

        def is_written() -> bool:
            self.check_running()
            return note.read_text().endswith("\n")

        if not wait_until(is_written, PATIENCE_SECONDS):
            raise Failure(f"callgrind wrote no counts for node {self.number}")
        shutil.rmtree(kept, ignore_errors=True)
        kept.mkdir()
        dumps = list(self.directory.glob("profile.*-*"))
        profiles = [dump.replace(kept / f"thread-{dump.name.rpartition('-')[2]}") for dump in dumps]
        return add_up(profiles, note.read_text())


def settle(nodes: list[SlowNode]) -> None:
    """Lets the work that the last requests have put off begin, and waits for its end."""
    time.sleep(SETTLE_SECONDS * SLOWDOWN)
    deadline, quiet_looks = time.monotonic() + PATIENCE_SECONDS, 0
    while quiet_looks < 5:
        if time.monotonic() > deadline:
            raise Failure("the nodes do not come to rest")
        time.sleep(0.01)
        quiet_looks = 0 if any(node.is_running_a_thread() for node in nodes) else quiet_looks + 1


@contextmanager
def three_nodes(tools: Tools, settings: dict) -> Iterator[list[SlowNode]]:
    with cluster_directory(tools) as directory, ExitStack() as cleanup:
        source = Path(__file__).with_name("preload.c")
        run("cc", "-std=gnu23", "-O2", "-shared", "-fPIC", f"-DSLOWDOWN={SLOWDOWN}", source, "-o", directory / "preload.so")
        nodes = []
        for number, port in zip(itertools.count(1), tools.ports()):
            node = SlowNode(number, port, tools.highwater, directory / f"node-{number}", None, is_counted=number < 3)
            node.configure(tools.ports(), SETTINGS | settings, None)
            node.start()
            cleanup.callback(node.kill)
            nodes.append(node)
        if not wait_until(lambda: all(node.is_in_sync() for node in nodes), 2 * PATIENCE_SECONDS):
            raise Failure(f"the nodes do not get ready; their logs are in {tools.directory}")
        yield nodes
