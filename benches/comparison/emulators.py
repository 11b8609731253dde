"""Builds and runs the small C programs that emulate disks and distance."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from . import machine
from .machine import Failure


@contextmanager
def running(name: str, directory: Path, *arguments: object) -> Iterator[int]:
    """Builds a program in the directory, starts it, and waits until it is ready. Yields its process id."""
    program = directory / name
    if not program.exists():
        machine.run("cc", "-std=gnu23", "-O2", "-o", program, Path(__file__).with_name(f"{name}.c"))
    command = [*machine.ENDS_WITH_PARENT, program, *map(str, arguments)]
    # A session of its own keeps Ctrl-C away, because a disk must work until it is unmounted.
    with subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True) as process:
        try:
            if not process.stdout.readline():
                raise Failure(f"the emulator `{name}` did not start")
            # Real hardware does not wait for a core. Some containers refuse real-time priority.
            os.setpriority(os.PRIO_PROCESS, process.pid, -20)
            with suppress(PermissionError):
                os.sched_setscheduler(process.pid, os.SCHED_FIFO, os.sched_param(1))
            yield process.pid
        finally:
            process.kill()
