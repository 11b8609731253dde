"""Decides when JVMs have stopped getting faster, and helps them to get there."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from statistics import mean, median

from . import machine

# A run in which compilers take a larger share of the CPU time is not warm.
COMPILER_SHARE_MAX = 0.05
# On a plateau the compilers take less than this share on average, although they may run first.
PLATEAU_COMPILER_SHARE_MAX = 0.03
# On a plateau the cost of a record falls by less than the first factor. A rise beyond the second is noise from other
# programs, which may hide a fall.
FALL_MAX, RISE_MAX = 1.05, 1.15
WINDOW_RUNS_MIN = 2
HURRIED_NICENESS = -15


def compiler_share(result: dict) -> float:
    """Counts at least one core as the whole, because compiling takes nothing from a load that leaves cores idle."""
    return result["compiler_seconds"] / max(result["cpu_seconds"], result["seconds"])


def is_compiling(result: dict) -> bool:
    return compiler_share(result) > COMPILER_SHARE_MAX


def has_plateau(runs: list[dict]) -> bool:
    """Compares the last runs of one case with as many before them.

    The window grows with the number of runs, because a JVM that has improved for long improves slowly.
    """
    window = max(WINDOW_RUNS_MIN, len(runs) // 5)
    if len(runs) < 2 * window:
        return False
    costs = [result["cpu_seconds"] / result["total_records"] for result in runs]
    earlier, later = median(costs[-2 * window : -window]), median(costs[-window:])
    is_level = earlier / FALL_MAX <= later <= earlier * RISE_MAX
    return is_level and mean(map(compiler_share, runs[-window:])) <= PLATEAU_COMPILER_SHARE_MAX


@contextmanager
def hurried(pids: list[int]) -> Iterator[None]:
    """Lets the compilers of these JVMs run first, if this process may raise priorities.

    Under full load a compiler is one of dozens of threads that want a core, so its queue empties slowly.
    """
    usual = {}
    with suppress(PermissionError, ProcessLookupError):
        for thread in map(int, machine.Usage.of(pids).compiler_seconds):
            niceness = os.getpriority(os.PRIO_PROCESS, thread)
            os.setpriority(os.PRIO_PROCESS, thread, HURRIED_NICENESS)
            usual[thread] = niceness
    try:
        yield
    finally:
        for thread, niceness in usual.items():
            with suppress(ProcessLookupError):
                os.setpriority(os.PRIO_PROCESS, thread, niceness)
