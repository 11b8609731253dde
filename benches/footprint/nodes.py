"""Nodes that are children of this program, so that each can start in a cgroup and its end is seen."""

import argparse
import http.client
import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from comparison.clusters import Tools, cluster_directory
from comparison.machine import ENVIRONMENT, Failure, read_fields, run, wait_until

from . import cgroups
from .connection import Brokers

PATIENCE_SECONDS = 180
# In the order of their ports.
LISTENERS = ["listeners.clients", "cluster_listener", "admin_listener", "replica_listener", "schema_listener"]
ADMIN, SCHEMAS = LISTENERS.index("admin_listener"), LISTENERS.index("schema_listener")


@dataclass
class Node:
    number: int
    port: int
    binary: Path
    directory: Path
    cgroup: cgroups.Cgroup | None
    process: subprocess.Popen | None = None

    def configure(self, ports: list[int], settings: dict, certificates: Path | None) -> None:
        tables = {name: {"bind": f"127.0.0.1:{self.port + offset}"} for offset, name in enumerate(LISTENERS)}
        if certificates:
            files = {"certificate": "node.pem", "key": "node.key", "ca": "ca.pem"}
            tables["tls"] = {key: certificates / self.directory.name / name for key, name in files.items()}
            tables["tls"] |= {"between_nodes": "require", "node_names": ["127.0.0.1"]}
            tables["listeners.clients"]["protocol"] = "SSL"
        voters = [f"{number}@127.0.0.1:{port + 1}" for number, port in enumerate(ports, 1)]
        lines = [f"node_id = {self.number}", f'data_dir = "{self.directory}/data"', f"controllers = {voters}"]
        for name, table in {**tables, "kafka": settings}.items():
            lines += [f"[{name}]", *(f'"{key}" = {json.dumps(value, default=str)}' for key, value in table.items())]
        self.directory.mkdir()
        (self.directory / "highwater.toml").write_text("\n".join(lines))

    def start(self) -> None:
        launcher = self.cgroup.launcher() if self.cgroup else []
        serve = [self.binary, "serve", "--config", self.directory / "highwater.toml", "--parent", str(os.getpid())]
        with open(self.directory / "log", "ab") as log:
            self.process = subprocess.Popen([*launcher, *serve], stdout=log, stderr=log, env=ENVIRONMENT)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def check_running(self) -> None:
        if self.process.poll() is not None:
            raise Failure(f"node {self.number} has ended with code {self.process.returncode}")

    def http(self, listener: int, path: str, body: dict | None = None) -> str:
        """Returns the body of a successful response, or else an empty text."""
        with closing(http.client.HTTPConnection("127.0.0.1", self.port + listener, timeout=10)) as connection:
            try:
                headers = {"Content-Type": "application/json"}
                connection.request("POST" if body else "GET", path, body and json.dumps(body), headers)
                response = connection.getresponse()
                return response.read().decode() if response.status == http.client.OK else ""
            except (OSError, http.client.HTTPException):
                return ""

    def metrics(self) -> dict[str, float]:
        rows = (line.rsplit(" ", 1) for line in self.http(ADMIN, "/metrics").splitlines() if line.startswith("high"))
        return {name.removeprefix("highwater_"): float(value) for name, value in rows}

    def is_in_sync(self) -> bool:
        self.check_running()
        metrics = self.metrics() if self.http(ADMIN, "/readyz") else {}
        return bool(metrics) and not any(
            metrics.get(f"cluster_partitions_{state}") for state in ("offline", "under_replicated")
        )

    def memory_bytes(self, field: str) -> int:
        self.check_running()
        return int(read_fields(Path(f"/proc/{self.process.pid}/status"))[field].split()[0]) * 1024


def total(metrics: dict[str, float], name: str) -> float:
    """Returns the sum of a metric over its labels."""
    return sum(value for key, value in metrics.items() if key.partition("{")[0] == name)


@dataclass
class Cluster:
    nodes: list[Node]
    brokers: Brokers

    def command(self, *words: object) -> dict:
        first = self.nodes[0]
        return json.loads(run(first.binary, *words, "--admin", f"127.0.0.1:{first.port + ADMIN}", "-o", "json"))

    def create(self, topic: str, partitions: int, *configs: str) -> None:
        flags = [f"--config={config}" for config in configs]
        self.command("topic", "create", topic, "--partitions", partitions, "--replicas", len(self.nodes), *flags)
        self.wait_until_in_sync()

    def wait_until_in_sync(self) -> None:
        if not wait_until(lambda: all(node.is_in_sync() for node in self.nodes), PATIENCE_SECONDS):
            raise Failure("the nodes do not get ready and in sync")


@contextmanager
def cluster_of(
    options: argparse.Namespace, settings: dict, size: int = 3, has_tls: bool = False, has_bucket: bool = False
) -> Iterator[Cluster]:
    options.dir.mkdir(parents=True, exist_ok=True)
    tools = Tools(options.highwater, [], options.dir.resolve(), options.port)
    with cluster_directory(tools) as directory, ExitStack() as cleanup:
        ports, certificates = tools.ports()[:size], directory / "security" if has_tls else None
        settings = {"highwater.balance.enable": "false", "group.initial.rebalance.delay.ms": 0, **settings}
        if has_bucket:
            (directory / "bucket").mkdir()
            settings["highwater.tier.url"] = (directory / "bucket").as_uri()
        if has_tls:
            hosts = [f"--node={number + 1}=127.0.0.1" for number in range(size)]
            run(tools.highwater, "security", "init", "--dir", certificates, *hosts)
        cluster = Cluster([], Brokers(ports, certificates and certificates / "node-1/ca.pem"))
        for number, port in enumerate(ports, 1):
            name, limit_bytes = f"highwater-bench-{os.getpid()}-{number}", options.limit_mib << 20
            cgroup = cleanup.enter_context(cgroups.limited(name, limit_bytes)) if limit_bytes else None
            node = Node(number, port, tools.highwater, directory / f"node-{number}", cgroup)
            node.configure(ports, settings | dict(setting.split("=", 1) for setting in options.set), certificates)
            node.start()
            cleanup.callback(node.kill)
            cluster.nodes.append(node)
        cluster.wait_until_in_sync()
        yield cluster
