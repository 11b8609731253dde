"""Runs single cases on one cluster, and keeps the topic and the client programs that they can share."""

import argparse
from contextlib import ExitStack

from . import loads, machine, sustained
from .cases import CASES, SYSTEMS, Case, Run
from .clusters import NODES, Cluster
from .disks import DIRTY_SECONDS
from .machine import MemoryWarmer
from .rented import Plan

WARMING_SECONDS_MAX = 3
# Room for a producer's queue, a journal, and the space that logs reserve ahead.
SPARE_BYTES = 400e6


def room_bytes(plan: Plan, rate: int, seconds: float) -> float:
    """Returns the space that a run in the rented set-up may need on each disk."""
    seconds += loads.WARM_UP_SECONDS
    at_full_speed = plan.caps.megabytes_per_second * 1e6 * (seconds + DIRTY_SECONDS)
    return SPARE_BYTES + (rate * loads.RECORD_BYTES * seconds if rate else at_full_speed)


class Runner(ExitStack):
    def __init__(
        self, options: argparse.Namespace, cluster: Cluster, commands: dict[str, list], memory: MemoryWarmer
    ) -> None:
        super().__init__()
        self.options, self.cluster, self.commands, self.memory = options, cluster, commands, memory
        self.programs: dict[str, loads.Program] = {}
        self.topic_stack = ExitStack()
        self.topic, self.topic_kind = "", None

    def run(self, name: str, system: str, rate: int, is_warming: bool = False) -> dict:
        case, configs, options = CASES[name], SYSTEMS[system].topic_configs, self.options
        seconds, disk_gb = options.rented_seconds if case.is_rented else options.seconds, options.disk_gb
        if name == "sustained":
            seconds, disk_gb = options.sustained_seconds, options.sustained_gb
            configs += sustained.topic_configs(disk_gb * 1e9)
        if is_warming:
            seconds = min(seconds, WARMING_SECONDS_MAX)

        kind = (case.partitions, configs, None if case.is_rented else name)
        hardware = self.cluster.hardware
        is_full = hardware.free_bytes() < room_bytes(hardware.plan, rate, seconds) if hardware else case.fills_disk
        if is_new := kind != self.topic_kind or is_full:
            self.delete_topic()
            self.topic = self.topic_stack.enter_context(self.cluster.topic(case.partitions, configs))
        bytes_max, program = int(disk_gb * 1e9 / len(NODES)), self.program(case)
        this = Run(self.cluster, self.topic, seconds, bytes_max, case.partitions, rate, program, options.keys)
        if is_new:
            prepare(case, this)
            self.topic_kind = kind

        if case.fills_disk and options.warm_memory:
            self.memory.warm()
        if not is_warming:
            self.cluster.wait_until_idle()
        groups = [
            self.cluster.pids,
            [program.process.pid] if program else [],
            hardware.emulator_pids if hardware else [],
        ]
        before = [machine.Usage.of(pids) for pids in groups]
        result = case.client(this)
        servers, client, emulators = (machine.Usage.of(pids).since(then) for pids, then in zip(groups, before))
        result |= servers | {"compiler_seconds": servers["compiler_seconds"] + client["compiler_seconds"]}
        if hardware:
            result |= {"client_cpu_seconds": client["cpu_seconds"], "emulator_cpu_seconds": emulators["cpu_seconds"]}
            result["set_up"] = hardware.measured + " (this misses the plan)" * bool(hardware.misses)
        return result | {"rate": rate}

    def jvm_pids(self, name: str, system: str) -> list[int]:
        """Returns the JVMs that take part in a case, and last from run to run."""
        servers = self.cluster.pids if SYSTEMS[system].server == "kafka" else []
        return servers + ([self.program(CASES[name]).process.pid] if CASES[name].library == "java" else [])

    def program(self, case: Case) -> loads.Program | None:
        if case.library and case.library not in self.programs:
            log = self.cluster.tools.directory / f"{case.library}.log"
            self.programs[case.library] = self.enter_context(loads.started(self.commands[case.library], log))
        return self.programs.get(case.library)

    def delete_topic(self) -> None:
        self.topic_kind = None
        self.topic_stack.close()

    def reset(self) -> None:
        """Drops all that a failed run may have left in an unknown state."""
        self.close()
        self.programs.clear()
        self.delete_topic()


def prepare(case: Case, this: Run) -> None:
    # A log has its files only from its first record on.
    for _ in range(5):
        if not this.bench("produce", "--records", case.partitions, "--rate", 5_000)["failed_records"]:
            break
    if case.prepare:
        case.prepare(this)
