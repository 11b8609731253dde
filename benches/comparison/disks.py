"""Disks with the caps of a cloud volume: ext4 on a loop device, whose image `disk.c` serves from memory.

The caps lie below the file system, so they bind the kernel's write-back as they bind a sync.
"""

import errno
import fcntl
import itertools
import mmap
import os
import random
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import mean, median

from . import emulators
from .machine import Failure, run, wait_until

LOOP_CTL_ADD, LOOP_CTL_REMOVE = 0x4C80, 0x4C81
# Each disk gets a new loop device, so that its settings end with it. Low numbers are left to other programs.
LOOP_NUMBER_MIN = 500
BLOCK_BYTES = 4096
REQUEST_BYTES_MAX = 256 << 10
# The page cache may hold as many unwritten bytes as the disk writes in this time. At 125 MB/s that is Linux's default
# for 5 GB of available memory. A much lower bound would cut the write-back of many partitions into small writes.
DIRTY_SECONDS = 8
# The device's queue holds as many large requests as the disk writes in this time: 64 at 125 MB/s.
QUEUE_SECONDS = 0.135
# Twice the burst of `disk.c`.
BURST_SECONDS = 0.2


@dataclass(frozen=True)
class Caps:
    megabytes_per_second: float = 125
    writes_per_second: float = 3_000
    sync_ms: float = 1

    def scaled(self, factor: float) -> "Caps":
        return Caps(self.megabytes_per_second * factor, self.writes_per_second * factor, self.sync_ms)

    @property
    def dirty_bytes(self) -> int:
        return round(self.megabytes_per_second * 1e6 * DIRTY_SECONDS)


@dataclass(frozen=True)
class Disk:
    directory: Path
    device: Path
    counters_file: Path
    emulator_pid: int

    def counters(self) -> dict[str, int]:
        """Returns `written_bytes`, `writes`, `flushes`, `read_bytes` and `reads` since the disk was made."""
        return {name: int(count) for name, count in map(str.split, self.counters_file.read_text().splitlines())}

    def sync(self) -> None:
        run("sync", "--file-system", self.directory)

    def limit(self, caps: Caps) -> None:
        """Changes the two rates, and the bounds that follow from them."""
        bytes_per_second, settings = caps.megabytes_per_second * 1e6, Path("/sys/block") / self.device.name
        self.counters_file.with_name("caps").write_text(f"{bytes_per_second} {caps.writes_per_second}")
        depth = round(bytes_per_second * QUEUE_SECONDS / REQUEST_BYTES_MAX)
        (settings / "queue/nr_requests").write_text(str(min(max(depth, 8), 128)))
        try:
            (settings / "bdi/max_bytes").write_text(str(caps.dirty_bytes))
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            # The bound of the whole machine is lower.
            (settings / "bdi/max_ratio").write_text("100")


@contextmanager
def disk(directory: Path, state: Path, caps: Caps, size_bytes: int) -> Iterator[Disk]:
    """Mounts an empty disk at `directory`. The new directory `state` gets all that `remove` needs after a kill."""
    served = state / "served"
    served.mkdir(parents=True)
    directory.mkdir(parents=True, exist_ok=True)
    limits = (caps.megabytes_per_second * 1e6, caps.writes_per_second, caps.sync_ms * 1000)
    with ExitStack() as stack:
        pid = stack.enter_context(emulators.running("disk", state, served, size_bytes >> 20 << 20, *limits))
        stack.callback(remove, state)
        device = Path(f"/dev/loop{add_loop_device()}")
        (state / "device").symlink_to(device)
        run("losetup", "--direct-io=on", "--sector-size", BLOCK_BYTES, device, served / "image")
        configure(Path("/sys/block") / device.name)
        made = Disk(directory, device, served / "counters", pid)
        made.limit(caps)
        # Otherwise the kernel would zero the tables of inodes during a measurement.
        run("mkfs.ext4", "-q", "-m", 0, "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=1", device)
        run("mount", "-o", "noatime", device, directory)
        (directory / "lost+found").rmdir()
        yield made


def add_loop_device() -> int:
    with open("/dev/loop-control", "rb") as control:
        for number in itertools.count(LOOP_NUMBER_MIN):
            with suppress(FileExistsError):
                return fcntl.ioctl(control, LOOP_CTL_ADD, number)


def configure(device: Path) -> None:
    if not (device / "bdi/strict_limit").exists():
        raise Failure("the rented set-up needs Linux 6.2, which can bound the dirty pages of one device")
    settings = {
        "queue/scheduler": "none",
        "queue/rotational": 0,
        "queue/max_sectors_kb": REQUEST_BYTES_MAX >> 10,
        "bdi/strict_limit": 1,
    }
    for name, value in settings.items():
        (device / name).write_text(str(value))


def remove(state: Path) -> None:
    """Undoes as much of `disk` as was done, also for a process that was killed."""
    link, served = state / "device", state / "served"
    if link.is_symlink():
        device = link.readlink()
        backing = Path("/sys/block") / device.name / "loop/backing_file"
        # After a restart of the machine, the number may belong to another program's device.
        if backing.exists() and backing.read_text().strip() == str(served / "image"):
            if str(device) in mounts(0):
                unmount(device)
            run("losetup", "--detach", device)
        wait_until(lambda: remove_loop_device(int(device.name.removeprefix("loop"))), 5)
        link.unlink()
    if str(served).replace(" ", r"\040") in mounts(1):
        unmount(served)


def mounts(column: int) -> list[str]:
    return [line.split()[column] for line in Path("/proc/self/mounts").read_text().splitlines()]


def unmount(path: Path) -> None:
    try:
        run("umount", path)
    except Failure:
        # Another program still has a file open there.
        run("umount", "--lazy", path)


def remove_loop_device(number: int) -> bool:
    """Returns whether the device is gone. The kernel refuses to remove one that is in use."""
    with open("/dev/loop-control", "rb") as control:
        try:
            fcntl.ioctl(control, LOOP_CTL_REMOVE, number)
        except OSError as error:
            return error.errno != errno.EBUSY
    return True


def measure(disk: Disk, caps: Caps) -> dict[str, float]:
    """Measures a disk with this process's own clock and counts."""
    path, blocks = disk.directory / "probe", 1024
    block = mmap.mmap(-1, BLOCK_BYTES)
    with ExitStack() as stack:
        stack.callback(path.unlink)
        cached = stack.enter_context(open(path, "wb", buffering=0))
        direct = os.open(path, os.O_WRONLY | os.O_DIRECT)
        stack.callback(os.close, direct)

        # Write-back moves these bytes, as it moves Kafka's.
        megabytes = max(round(caps.megabytes_per_second * 2), 5)
        began = time.monotonic()
        for _ in range(megabytes):
            cached.write(bytes(10**6))
        os.fdatasync(direct)
        seconds = time.monotonic() - began
        os.posix_fadvise(direct, 0, 0, os.POSIX_FADV_DONTNEED)

        def overwrite() -> None:
            os.pwrite(direct, block, random.randrange(blocks) * BLOCK_BYTES)

        def sync_ms(write: Callable[[], object]) -> float:
            times = []
            for _ in range(15):
                write()
                began = time.monotonic()
                os.fdatasync(direct)
                times.append(time.monotonic() - began)
            return median(times) * 1000

        calls_per_second(overwrite, BURST_SECONDS)
        writes = calls_per_second(overwrite, 0.5)
        time.sleep(BURST_SECONDS)
        return {
            "megabytes_per_second": megabytes / seconds,
            "writes_per_second": writes,
            "sync_ms": sync_ms(overwrite),
            "append_sync_ms": sync_ms(lambda: cached.write(block)),
        }


def calls_per_second(call: Callable[[], object], seconds: float) -> float:
    began, calls = time.monotonic(), 0
    while (elapsed := time.monotonic() - began) < seconds:
        call()
        calls += 1
    return calls / elapsed


def cost(all_disks: list[Disk], run_load: Callable[[], dict]) -> dict:
    """Runs a load, and adds what it cost the average disk, including the write-back that it left behind."""

    def counters() -> list[dict[str, int]]:
        with ThreadPoolExecutor(len(all_disks)) as pool:
            list(pool.map(Disk.sync, all_disks))
        return [disk.counters() for disk in all_disks]

    before, result, after = counters(), run_load(), counters()
    growth = {name: mean(new[name] - old[name] for old, new in zip(before, after)) for name in before[0]}
    return result | {"disk": growth}
