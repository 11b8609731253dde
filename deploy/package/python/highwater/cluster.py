"""A temporary cluster, and the faults that a test can give it."""

import json
import os
import shutil
import subprocess
import sys
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from . import dev_process
from .binary import find_binary
from .errors import CommandError, HighwaterError

Configs = Mapping[str, str | int | float | bool]

TIMEOUT_S = 60.0
POLL_S = 0.05
LOG_LINES = 20


class Cluster:
    """A running cluster on free ports of this machine, in a temporary directory. Its nodes are numbered from 1.

    The cluster ends with `close()`, with its `with` block, or with this process, however that ends.
    """

    bootstrap: str
    """The Kafka addresses of all nodes, for a client's `bootstrap.servers`."""
    admin: str
    """The admin addresses of all nodes."""
    schema_registry: str
    """The URLs of the schema registry on all nodes, for a client's `schema.registry.url`."""
    console: str
    """The URL of the console on node 1."""
    dir: Path
    """The directory with the nodes' data and logs."""
    client_dir: Path | None
    """The directory with the clients' settings, if the cluster was started with the option `--secure`."""
    nodes: list[int]
    """The numbers of the nodes."""

    def __init__(self, nodes: int = 3, *, configs: Configs | None = None, options: Sequence[str] = ()) -> None:
        """Starts the nodes, and waits until they are ready.

        `configs` are broker configs by Kafka's names. `options` go to `highwater dev`, for example `["--tiered"]`.
        """
        if isinstance(options, str):
            raise TypeError(f"options must be a list of arguments, such as {options.split()}")
        self._process, described = dev_process.start(["--nodes", str(nodes), *_pairs("--set", configs), *options])
        # A forked child may use the cluster, but only its parent can wait for `dev`.
        self._owner_pid = os.getpid()
        self.bootstrap = described["bootstrap"]
        self.admin = described["admin"]
        self.schema_registry = described["schema_registry"]
        self.console = described["console"]
        self.dir = Path(described["dir"])
        self.client_dir = Path(described["client_dir"]) if described["client_dir"] else None
        self.nodes = [node["node"] for node in described["nodes"]]
        self._logs = {node["node"]: Path(node["log"]) for node in described["nodes"]}
        self._paused: set[int] = set()

    def kill(self, node: int) -> None:
        """Kills a node with SIGKILL, and waits until it has ended. Its data stays."""
        self.run("dev", "kill", str(node))
        self._paused.discard(node)

    def start(self, node: int) -> None:
        """Starts a killed node. Waits until it is ready, unless too few nodes run to form a majority."""
        is_ready = self.run_json("dev", "start", str(node))["ready"]
        # Only a node that is down excuses this one.
        if not is_ready and set(self._process_states().values()) == {"running"}:
            raise HighwaterError(f"node {node} runs, but has not become ready; its log may say why")

    def pause(self, node: int) -> None:
        """Suspends a node with SIGSTOP. It keeps its connections and responds to nothing, like a host that hangs."""
        self.run("dev", "pause", str(node))
        self._paused.add(node)

    def resume(self, node: int) -> None:
        """Continues a paused node."""
        self.run("dev", "resume", str(node))
        self._paused.discard(node)

    def heal(self, *, timeout: float = TIMEOUT_S) -> None:
        """Resumes all paused nodes, starts all killed ones, and waits until all replicas are in sync."""
        states = self._process_states()
        # A starting node waits for a majority, so the paused nodes go first.
        for wanted, remedy in (("paused", self.resume), ("stopped", self.start)):
            for node, state in states.items():
                if state == wanted:
                    remedy(node)
        self.wait_in_sync(timeout=timeout)

    def create_topic(
        self,
        name: str,
        partitions: int | None = None,
        *,
        replication_factor: int | None = None,
        configs: Configs | None = None,
    ) -> None:
        """Creates a topic, and waits until its leaders serve it. Numbers that are left out are the cluster's defaults."""
        options = _pairs("--config", configs)
        if partitions is not None:
            options += ["--partitions", str(partitions)]
        if replication_factor is not None:
            options += ["--replication-factor", str(replication_factor)]
        self.run("topic", "create", name, *options)
        _wait(f"the leaders of {name}", TIMEOUT_S, lambda: [_serving_leader(one) for one in self._partitions(name)])

    def leader(self, topic: str, partition: int = 0, *, timeout: float = TIMEOUT_S) -> int:
        """Returns the node that leads a partition. After a fault it waits until a new leader serves."""

        def find() -> int:
            partitions = self._partitions(topic)
            if not 0 <= partition < len(partitions):
                raise HighwaterError(f"{topic} has no partition {partition}; its last one is {len(partitions) - 1}")
            return _serving_leader(partitions[partition])

        return _wait(f"a leader of {topic}-{partition}", timeout, find)

    def wait_in_sync(self, *, timeout: float = TIMEOUT_S) -> None:
        """Waits until all nodes are alive and all replicas are in sync, so that the next fault is the only one."""

        def check() -> None:
            # Ask every node, because a single one may not have heard of the last fault yet.
            for address in self.admin.split(","):
                status = self.run_json("cluster", "status", "--admin", address)
                for node in status["nodes"]:
                    if node["state"] != "alive":
                        raise _NotYet(f"node {node['id']} is {node['state']}")
                if status["partitions"]["under_replicated"] or status["partitions"]["without_leader"]:
                    raise _NotYet(f"the partitions are {status['partitions']}")

        _wait("all replicas to be in sync", timeout, check)

    def run(self, *arguments: str, input: str = "", timeout: float = TIMEOUT_S) -> str:
        """Runs a `highwater` command against this cluster, and returns its output. Raises CommandError if it fails."""
        if os.getpid() == self._owner_pid and self._process.poll() is not None:
            raise HighwaterError("the cluster has ended, so it takes no more commands")
        if arguments[:1] == ("dev",):
            arguments += ("--dir", str(self.dir))
        try:
            ended = subprocess.run(
                [find_binary(), *arguments],
                input=input,
                capture_output=True,
                encoding="utf-8",
                errors="replace",
                env=self._environment(),
                timeout=timeout,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise HighwaterError(f"`highwater {' '.join(arguments)}` did not end within {timeout:g} s") from None
        if ended.returncode != 0:
            raise CommandError(arguments, ended.returncode, ended.stdout, ended.stderr)
        return ended.stdout

    def run_json(self, *arguments: str, timeout: float = TIMEOUT_S) -> Any:
        """Runs a command that prints one JSON document with `--output json`, and returns the parsed document."""
        return json.loads(self.run(*arguments, "--output", "json", timeout=timeout))

    def logs(self, lines: int = LOG_LINES) -> str:
        """Returns the last lines of each node's log."""
        parts = []
        for node, path in self._logs.items():
            parts.append(f"--- node {node}, the end of its log\n")
            try:
                with path.open(encoding="utf-8", errors="replace") as log:
                    parts += deque(log, maxlen=lines)
            except OSError as error:
                parts.append(f"cannot read {path}: {error.strerror}\n")
        return "".join(parts)

    def close(self) -> None:
        """Ends all nodes and removes their directory. A second call does nothing, nor does one in a forked child."""
        if os.getpid() != self._owner_pid:
            return
        dev_process.stop(self._process)
        # The directory is still there only if `dev` was killed.
        shutil.rmtree(self.dir, ignore_errors=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        try:
            if isinstance(error, Exception):
                sys.stderr.write(self.logs())
        finally:
            self.close()

    def __repr__(self) -> str:
        return f"<highwater.Cluster at {self.bootstrap}>"

    def _process_states(self) -> dict[int, str]:
        return {node["node"]: node["process"] for node in self.run_json("dev", "status")["nodes"]}

    def _partitions(self, topic: str) -> list[dict[str, Any]]:
        partitions: list[dict[str, Any]] = self.run_json("topic", "describe", topic)["partitions"]
        return partitions

    def _environment(self) -> dict[str, str]:
        environment = dev_process.clean_environment()
        # Addresses in these variables also keep the user's default profile from applying.
        for name, addresses in (("HIGHWATER_ADMIN", self.admin), ("HIGHWATER_BOOTSTRAP", self.bootstrap)):
            # Commands try the addresses in turn, and a paused node would cost them a timeout.
            by_node = sorted(zip(self.nodes, addresses.split(",")), key=lambda pair: pair[0] in self._paused)
            environment[name] = ",".join(address for _, address in by_node)
        if self.client_dir:
            environment["HIGHWATER_CLIENT_CONFIG"] = str(self.client_dir / "highwater.toml")
        return environment


class _NotYet(Exception):
    """The reason why an awaited state has not come yet."""


def _wait[T](awaited: str, timeout: float, attempt: Callable[[], T]) -> T:
    """Repeats an attempt until it succeeds. Commands may fail meanwhile, for example during an election."""
    began = time.monotonic()
    while True:
        try:
            return attempt()
        except (_NotYet, CommandError) as reason:
            waited = time.monotonic() - began
            if waited >= timeout:
                raise HighwaterError(f"waited {timeout:g} s for {awaited}, but {reason}") from None
        # Each attempt starts a process, which takes processor time from the nodes.
        time.sleep(max(POLL_S, min(waited / 8, 1)))


def _serving_leader(partition: dict[str, Any]) -> int:
    # The metadata names a dead leader until its session ends, so only a leader that has responded counts.
    offsets = partition["offsets"]
    if not (offsets and offsets["told_by_leader"] and offsets["told_by"] == partition["leader"]):
        raise _NotYet(f"no leader of partition {partition['partition']} responds")
    return int(partition["leader"])


def _pairs(flag: str, configs: Configs | None) -> list[str]:
    arguments = []
    for name, value in (configs or {}).items():
        arguments += [flag, f"{name}={str(value).lower() if isinstance(value, bool) else value}"]
    return arguments
