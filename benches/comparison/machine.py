"""Runs programs, reads the usage of processes from /proc, and prepares the machine's memory."""

import os
import re
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

# Variables such as HIGHWATER_BOOTSTRAP would point a command at another cluster, or configure a node.
ENVIRONMENT = {
    name: value for name, value in os.environ.items() if not name.startswith(("HIGHWATER_", "KAFKA_", "KCAT_"))
}
# Runs a command that the kernel kills when the thread that started it ends.
ENDS_WITH_PARENT = ["setpriv", "--pdeathsig", "KILL"]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", Path(__file__).resolve().parents[2] / "target")).resolve()
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
COMPILER_THREADS = ("C1 Compiler", "C2 Compiler")
# A JVM would otherwise end idle compiler threads, and their counters with them.
LASTING_COMPILERS = ["-XX:-UseDynamicNumberOfCompilerThreads"]
FREE_MB_MAX = 400
CACHE_STEP_BYTES = 128 << 20


class Failure(Exception):
    """A step failed. The text says which, and why."""


def run(*command: object, timeout: float = 300) -> str:
    """Runs a program, and returns its standard output."""
    words = [str(word) for word in command]
    name = Path(words[0]).name
    try:
        done = subprocess.run(
            words,
            check=False,
            capture_output=True,
            text=True,
            timeout=timeout,
            env=ENVIRONMENT,
            stdin=subprocess.DEVNULL,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Failure(f"cannot run {name}: {error}") from error
    if done.returncode:
        raise Failure(f"{name} failed: {(done.stderr or done.stdout).strip()[-800:]}")
    return done.stdout


def path(text: str) -> Path:
    return Path(text).expanduser().resolve()


def end_on_signals() -> None:
    """Turns the first signal that ends a program into KeyboardInterrupt. Later ones cannot cut the clean-up short."""
    endings = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

    def interrupt(*_: object) -> None:
        for ending in endings:
            signal.signal(ending, signal.SIG_IGN)
        raise KeyboardInterrupt

    for ending in endings:
        # `nohup` has asked to outlive the terminal.
        if ending != signal.SIGHUP or signal.getsignal(ending) != signal.SIG_IGN:
            signal.signal(ending, interrupt)


def wait_until(condition: Callable[[], bool], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.1)
    return True


def check_ports_are_free(ports: list[int]) -> None:
    for port in ports:
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError as error:
                raise Failure(f"port {port} is taken; choose other ports with --port") from error


def cpu_seconds(stat: Path) -> float:
    fields = stat.read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / TICKS_PER_SECOND


def busy_and_all_ticks() -> tuple[int, int]:
    """Returns the time of all cores of the machine, without and with their idle time."""
    ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    return sum(ticks) - ticks[3] - ticks[4], sum(ticks)


def read_fields(path: Path) -> dict[str, str]:
    return {name: value.strip() for name, _, value in (line.partition(":") for line in path.read_text().splitlines())}


@dataclass
class Usage:
    """The counters of some processes at one moment."""

    cpu_seconds: float
    memory_mb: float
    # By thread, because the counters of a thread end with it.
    switches: dict[str, int]
    compiler_seconds: dict[str, float]

    @staticmethod
    def of(pids: list[int]) -> "Usage":
        usage = Usage(0, 0, {}, {})
        for process in (Path(f"/proc/{pid}") for pid in pids):
            try:
                usage.cpu_seconds += cpu_seconds(process / "stat")
                usage.memory_mb += int(read_fields(process / "status")["VmRSS"].split()[0]) * 1024 / 1e6
            except (OSError, KeyError) as error:
                raise Failure(f"the node with process id {process.name} has ended") from error
            for thread in (process / "task").iterdir():
                try:
                    status = read_fields(thread / "status")
                    usage.switches[thread.name] = sum(
                        int(status[f"{kind}voluntary_ctxt_switches"]) for kind in ("", "non")
                    )
                    if status["Name"].startswith(COMPILER_THREADS):
                        usage.compiler_seconds[thread.name] = cpu_seconds(thread / "stat")
                except OSError:
                    continue
        return usage

    def since(self, before: "Usage") -> dict[str, float]:
        def growth(now: dict, then: dict) -> float:
            return sum(count - then.get(thread, 0) for thread, count in now.items())

        return {
            "cpu_seconds": self.cpu_seconds - before.cpu_seconds,
            "compiler_seconds": growth(self.compiler_seconds, before.compiler_seconds),
            "switches": growth(self.switches, before.switches),
            "memory_mb": self.memory_mb,
        }


def disk_bytes(directory: Path) -> int:
    total = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            try:
                total += os.lstat(os.path.join(parent, name)).st_blocks * 512
            except OSError:
                continue
    return total


def meminfo_mb(name: str) -> float:
    return int(read_fields(Path("/proc/meminfo"))[name].split()[0]) / 1024


def describe(directory: Path) -> str:
    named = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    processor, cores = named[1] if named else os.uname().machine, len(os.sched_getaffinity(0))
    file_system = run("df", "--output=fstype", directory).split()[-1]
    return f"{cores} cores ({processor}), {meminfo_mb('MemTotal') / 1024:.0f} GiB of memory, {file_system}"


class MemoryWarmer:
    """Fills free memory with clean pages of a sparse file, which the brokers' writes then reuse.

    Some hypervisors take free memory back. There a page's first touch costs more than all other work of a broker.
    """

    def __init__(self, file: BinaryIO) -> None:
        self.file = file
        self.offset = 0

    def warm(self) -> None:
        # The kernel keeps some memory free, so also stop when a step no longer takes any.
        free_before = float("inf")
        with open(os.devnull, "wb") as sink:
            while FREE_MB_MAX < (free := meminfo_mb("MemFree")) < free_before - 16:
                free_before = free
                self.file.truncate(self.offset + CACHE_STEP_BYTES)
                self.offset += os.sendfile(sink.fileno(), self.file.fileno(), self.offset, CACHE_STEP_BYTES)
