"""Starts and stops clusters of three nodes on loopback, and creates their topics."""

import base64
import os
import shutil
import socket
import subprocess
import time
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from . import machine, network, rented
from .disks import Caps, Disk
from .machine import ENVIRONMENT, Failure, run, wait_until

NODES = (1, 2, 3)
# Distances from a node's Kafka port, as `highwater dev` has them. Only nodes connect to these two.
CONTROLLER_OFFSET, REPLICA_OFFSET = 1, 3
POM = Path(__file__).resolve().parents[2] / "tests/clients/java/pom.xml"
# The options of Kafka's own start script. Touching the heap first keeps page faults out of the measurements.
JVM_OPTIONS = [
    "-Xms1g",
    "-Xmx1g",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:MaxInlineLevel=15",
    "-XX:+AlwaysPreTouch",
    *machine.LASTING_COMPILERS,
]
IDLE_CORES = 0.3
# Journals and metadata stay when a topic is deleted.
LEFT_BYTES_MAX = 600e6


@dataclass
class Tools:
    highwater: Path
    # The command that runs a class of Kafka's jars; empty if nothing needs it.
    java: list[str]
    directory: Path
    port: int

    def ports(self, offset: int = 0) -> list[int]:
        return [self.port + 10 * (node - 1) + offset for node in NODES]


def fetch_kafka(java: str, version: str | None, directory: Path) -> tuple[list[str], str]:
    """Returns the command that runs a class of Kafka's jars, and Kafka's version."""
    listing = directory / "classpath"
    choice = [f"-Dkafka={version}"] if version else []
    run(
        "mvn",
        "-q",
        "-B",
        "-f",
        POM,
        *choice,
        "dependency:build-classpath",
        f"-Dmdep.outputFile={listing}",
        timeout=1800,
    )
    classpath = listing.read_text()
    server = next(Path(jar) for jar in classpath.split(":") if Path(jar).name.startswith("kafka_2."))
    return [java, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classpath], server.parent.name


@dataclass
class Hardware:
    """The rented set-up under one cluster."""

    plan: rented.Plan
    disks: list[Disk]
    emulator_pids: list[int]
    # The measured figures in words, and those of them that miss the plan.
    measured: str
    misses: list[str]

    def limit(self, caps: Caps) -> None:
        for disk in self.disks:
            disk.limit(caps)

    @contextmanager
    def capped(self) -> Iterator[None]:
        """Gives the disks their scaled caps. With the full ones, the work between two runs takes less time."""
        self.limit(self.plan.caps)
        try:
            yield
        finally:
            self.limit(self.plan.full_caps)

    def free_bytes(self) -> int:
        return min(shutil.disk_usage(disk.directory).free for disk in self.disks)


@dataclass
class Cluster:
    tools: Tools
    directory: Path
    pids: list[int]
    # A properties file of Java's client, if the cluster needs TLS.
    client_config: Path | None
    hardware: Hardware | None

    @property
    def bootstrap(self) -> str:
        return ",".join(f"127.0.0.1:{port}" for port in self.tools.ports())

    def client_options(self, bootstrap_flag: str, config_flag: str) -> list[object]:
        return [bootstrap_flag, self.bootstrap, *([config_flag, self.client_config] if self.client_config else [])]

    @contextmanager
    def topic(self, partitions: int, configs: tuple[str, ...]) -> Iterator[str]:
        """Creates a topic. Afterwards deletes it, and waits until the nodes have freed its disk space and are idle."""
        name = f"compare-{uuid.uuid4().hex[:8]}"
        # Under this name the binary stands in for Kafka's script, and starts no JVM.
        script = self.directory / "kafka-topics"
        if not script.exists():
            script.symlink_to(self.tools.highwater)
        command = [script, *self.client_options("--bootstrap-server", "--command-config"), "--topic", name]
        options = [word for config in ("min.insync.replicas=2", *configs) for word in ("--config", config)]
        run(*command, "--create", "--partitions", partitions, "--replication-factor", len(NODES), *options)
        yield name
        run(*command, "--delete")

        def is_gone() -> bool:
            # Kafka removes a thousand empty partitions for longer than it takes to free their bytes.
            has_partitions = any(self.directory.glob(f"node-*/data/{name}-*"))
            return not has_partitions and machine.disk_bytes(self.directory) < LEFT_BYTES_MAX

        if not wait_until(is_gone, 300):
            raise Failure("the nodes do not free the disk space of a deleted topic")
        self.wait_until_idle()

    def wait_until_idle(self) -> None:
        def is_idle() -> bool:
            before = self.cpu_seconds()
            time.sleep(0.2)
            return self.cpu_seconds() - before < 0.2 * IDLE_CORES

        wait_until(is_idle, 15)

    def cpu_seconds(self) -> float:
        try:
            return sum(machine.cpu_seconds(Path(f"/proc/{pid}/stat")) for pid in self.pids)
        except OSError as error:
            raise Failure("a node has ended") from error


@contextmanager
def cluster_directory(tools: Tools, parent: Path | None = None) -> Iterator[Path]:
    """Removes the directory afterwards. The nodes' logs stay, until the next cluster ends."""
    machine.check_ports_are_free([port for offset in range(5) for port in tools.ports(offset)])
    directory = (parent or tools.directory) / f"cluster-{uuid.uuid4().hex[:8]}"
    directory.mkdir()
    try:
        yield directory
    finally:
        for log in directory.glob("node-*/log"):
            log.replace(tools.directory / f"{log.parent.name}.log")
        shutil.rmtree(directory, ignore_errors=True)


@contextmanager
def hosting(tools: Tools, plan: rented.Plan | None) -> Iterator[tuple[Path, Hardware | None]]:
    """Yields a cluster's directory. With a plan, this thread and all that it starts are in the rented set-up."""
    with ExitStack() as stack:
        if not plan:
            yield stack.enter_context(cluster_directory(tools)), None
            return
        rented.check_machine(len(NODES) * plan.disk_bytes)
        state = stack.enter_context(rented.state_directory(tools.directory))
        node_ports = tools.ports(CONTROLLER_OFFSET) + tools.ports(REPLICA_OFFSET)
        delay_pid = stack.enter_context(network.delayed(node_ports, plan.round_trip_ms, state))
        directory = stack.enter_context(cluster_directory(tools, state))
        disks = stack.enter_context(rented.mounted([directory / f"node-{node}/data" for node in NODES], state, plan))
        verdict = rented.verify(disks, plan, (node_ports[0], tools.port))
        yield directory, Hardware(plan, disks, [delay_pid, *(disk.emulator_pid for disk in disks)], *verdict)


@contextmanager
def highwater(
    tools: Tools, binary: Path, has_tls: bool, settings: dict | None = None, plan: rented.Plan | None = None
) -> Iterator[Cluster]:
    with hosting(tools, plan) as (directory, hardware):
        options = ["--nodes", len(NODES), "--port", tools.port, "--dir", directory, "--parent", os.getpid()]
        options += ["--secure"] * has_tls + [f"--set={name}={value}" for name, value in (settings or {}).items()]
        command, log = [binary, "dev", *map(str, options), "--output", "json"], directory / "log"
        with (
            open(log, "wb") as errors,
            subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors, env=ENVIRONMENT
            ) as dev,
        ):
            try:
                if not dev.stdout.readline():
                    raise Failure(f"{binary.name} did not start: {log.read_text().strip()[-800:]}")
                pids = [int((directory / f"node-{node}/pid").read_text()) for node in NODES]
                client_config = directory / "security/clients/admin/java.properties" if has_tls else None
                yield Cluster(tools, directory, pids, client_config, hardware)
            finally:
                dev.terminate()
                dev.communicate()


@contextmanager
def kafka(
    tools: Tools, has_tls: bool, settings: dict | None = None, plan: rented.Plan | None = None
) -> Iterator[Cluster]:
    with hosting(tools, plan) as (directory, hardware):
        client_config = write_certificates(tools, directory) if has_tls else None
        cluster_id = base64.urlsafe_b64encode(b"\0" + uuid.uuid4().bytes[1:]).decode().rstrip("=")
        servers: list[subprocess.Popen] = []
        try:
            for node in NODES:
                properties = write_properties(tools, directory, node, has_tls, settings or {})
                run(
                    *tools.java,
                    "-XX:TieredStopAtLevel=1",
                    "kafka.tools.StorageTool",
                    "format",
                    "-t",
                    cluster_id,
                    "-c",
                    properties,
                )
            for node in NODES:
                properties = directory / f"node-{node}/server.properties"
                command = [*machine.ENDS_WITH_PARENT, *tools.java, *JVM_OPTIONS, "kafka.Kafka", properties]
                with open(directory / f"node-{node}/log", "wb") as log:
                    servers.append(
                        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=ENVIRONMENT)
                    )

            def has_ended() -> bool:
                return any(server.poll() is not None for server in servers)

            if not wait_until(lambda: has_ended() or all(map(listens, tools.ports())), 300) or has_ended():
                raise Failure(f"Kafka did not start; see {tools.directory}/node-*.log")
            cluster = Cluster(tools, directory, [server.pid for server in servers], client_config, hardware)
            cub = directory / "cub"
            cub.symlink_to(tools.highwater)
            run(cub, "kafka-ready", *cluster.client_options("-b", "-c"), len(NODES), 120)
            yield cluster
        finally:
            for server in servers:
                server.kill()
                server.wait()


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def write_certificates(tools: Tools, directory: Path) -> Path:
    """Issues certificates of the kind that Highwater's nodes get. Returns the client's settings."""
    security = directory / "security"
    run(tools.highwater, "security", "init", "--dir", security, "--node", "1=127.0.0.1")
    (security / "keystore.pem").write_text(
        "".join((security / "node-1" / name).read_text() for name in ("node.key", "node.pem"))
    )
    settings = directory / "client.properties"
    settings.write_text(
        f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={security}/node-1/ca.pem\n"
    )
    return settings


def write_properties(tools: Tools, directory: Path, node: int, has_tls: bool, settings: dict) -> Path:
    port, protocol, home = tools.ports()[node - 1], "SSL" if has_tls else "PLAINTEXT", directory / f"node-{node}"
    listeners = {"BROKER": port, "CONTROLLER": port + CONTROLLER_OFFSET, "REPLICA": port + REPLICA_OFFSET}
    voters = zip(NODES, tools.ports(CONTROLLER_OFFSET))
    properties = {
        "process.roles": "broker,controller",
        "node.id": node,
        "controller.quorum.voters": ",".join(f"{voter}@127.0.0.1:{at}" for voter, at in voters),
        "controller.listener.names": "CONTROLLER",
        "inter.broker.listener.name": "REPLICA",
        "listeners": ",".join(f"{name}://127.0.0.1:{at}" for name, at in listeners.items()),
        "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name in listeners),
        "log.dirs": home / "data",
        # By default the files of a deleted topic stay for a minute.
        "log.segment.delete.delay.ms": 300,
        "log.initial.task.delay.ms": 300,
        **settings,
    }
    if has_tls:
        for store, file in (("keystore", "keystore.pem"), ("truststore", "node-1/ca.pem")):
            properties |= {f"ssl.{store}.type": "PEM", f"ssl.{store}.location": directory / "security" / file}
    home.mkdir(exist_ok=True)
    (home / "server.properties").write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
    return home / "server.properties"
