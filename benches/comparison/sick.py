"""The case `sick`: a steady trickle of records, while one node runs for only 30 ms in every 330."""

import json
import os
import re
import signal
import socket
import struct
import subprocess
import time
from statistics import median

from .clusters import NODES, Cluster
from .machine import ENVIRONMENT, Failure

# Each connection sends one record a second. Kafka serves a connection's requests one by one, so with fewer connections
# the case would measure a growing queue.
RECORDS_PER_SECOND = 200
RUNNING_SECONDS, STOPPED_SECONDS = 0.03, 0.3
HEALTHY_SECONDS, SICK_SECONDS = 8, 25
# The median with a sick node leaves out this time, in which a cluster may react.
REACTION_SECONDS = 5
# A cluster has recovered once its median stays within this factor of the healthy one.
RECOVERED_FACTOR = 2
HEALTHY_MS_MAX = 100
DESCRIBE_QUORUM_KEY = 55
PROGRESS = re.compile(r"^ *(\d+) s .* p50 +([\d.,]+) ms +p99 +([\d.,]+) ms", re.MULTILINE)


def measure(cluster: Cluster, topic: str) -> dict:
    # A sick controller is another fault.
    node = max(set(NODES) - {active_controller(cluster.tools.port)})
    pid = cluster.pids[NODES.index(node)]
    load = ["--rate", RECORDS_PER_SECOND, "--connections", RECORDS_PER_SECOND]
    load += ["--warm-up", "0s", "--duration", f"{HEALTHY_SECONDS + SICK_SECONDS}s"]
    command = [
        cluster.tools.highwater,
        "bench",
        "produce",
        topic,
        *load,
        "--bootstrap",
        cluster.bootstrap,
        "-o",
        "json",
    ]
    pipe = subprocess.PIPE
    with subprocess.Popen(map(str, command), stdout=pipe, stderr=pipe, text=True, env=ENVIRONMENT) as bench:
        try:
            progress = ""
            while HEALTHY_SECONDS not in by_second(progress) and (line := bench.stderr.readline()):
                progress += line
            deadline = time.monotonic() + SICK_SECONDS
            while time.monotonic() < deadline and bench.poll() is None:
                os.kill(pid, signal.SIGSTOP)
                time.sleep(STOPPED_SECONDS)
                os.kill(pid, signal.SIGCONT)
                time.sleep(RUNNING_SECONDS)
            output, rest = bench.communicate(timeout=120)
        except subprocess.TimeoutExpired as error:
            raise Failure("highwater bench did not end") from error
        finally:
            os.kill(pid, signal.SIGCONT)
            bench.kill()
    if not output:
        raise Failure(f"highwater bench failed: {(progress + rest).strip()[-800:]}")
    return json.loads(output) | figures(by_second(progress + rest))


def by_second(progress: str) -> dict[int, tuple[float, float]]:
    """Returns the p50 and p99 of the acks of each second, from the progress lines of `highwater bench`."""
    return {
        int(second): (float(p50.replace(",", "")), float(p99.replace(",", "")))
        for second, p50, p99 in PROGRESS.findall(progress)
    }


def figures(seconds: dict[int, tuple[float, float]]) -> dict:
    # A second without acks has no percentiles. Its records have waited for at least that second.
    p50s, p99s = zip(*(seconds.get(n + 1, (1000, 1000)) for n in range(HEALTHY_SECONDS + SICK_SECONDS - 1)))
    healthy, sick = median(p50s[1:HEALTHY_SECONDS]), p50s[HEALTHY_SECONDS:]
    if healthy > HEALTHY_MS_MAX:
        raise Failure(f"the median ack took {healthy:,.0f} ms before any node was sick; stop other programs")
    # One slow second among its neighbours is noise.
    smoothed = [median(sick[max(n - 1, 0) : n + 2]) for n in range(len(sick))]
    slow_seconds = max((n + 1 for n, p50 in enumerate(smoothed) if p50 > RECOVERED_FACTOR * healthy), default=0)
    return {
        "healthy_p50_ms": healthy,
        "sick_p50_ms": median(sick[REACTION_SECONDS:]),
        "sick_p99_ms": median(p99s[HEALTHY_SECONDS + REACTION_SECONDS :]),
        "recovery_seconds": slow_seconds if slow_seconds < len(sick) else None,
        "p50_ms_by_second": p50s,
    }


def active_controller(port: int) -> int:
    topic = b"__cluster_metadata"
    # Version 0 has compact arrays and strings, and ends each structure with its number of tags.
    request = struct.pack(">hhihb", DESCRIBE_QUORUM_KEY, 0, 0, -1, 0)
    request += bytes([2, len(topic) + 1]) + topic + struct.pack(">bibbb", 2, 0, 0, 0, 0)
    try:
        with socket.create_connection(("127.0.0.1", port), 30) as connection, connection.makefile("rb") as stream:
            connection.sendall(struct.pack(">i", len(request)) + request)
            response = stream.read(*struct.unpack(">i", stream.read(4)))
        error, partition_error, leader = struct.unpack_from(f">5xh{len(topic) + 7}xhi", response)
    except (OSError, struct.error) as cause:
        raise Failure(f"port {port} does not describe the metadata quorum: {cause}") from cause
    if error or partition_error:
        raise Failure(f"port {port} does not describe the metadata quorum: error code {error or partition_error}")
    return leader
