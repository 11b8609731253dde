#!/usr/bin/env python3
"""Measures tiered storage for docs/operate/tiered-storage.md: uploads, remote reads, a new replica, and a million segments.

Each case starts nodes of its own in a temporary directory, with a directory as their bucket. For the reads, a small S3
server on loopback serves that directory and delays each request. The case `million` needs the Python packages crc32c
and zstandard.
"""

import argparse
import json
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True

from comparison.clusters import LEFT_BYTES_MAX
from comparison.machine import disk_bytes
from comparison.reader import FETCH_BYTES_MAX, Reader

PATIENCE_SECONDS = 180
TIERED = ["remote.storage.enable=true", "local.retention.bytes=1", "segment.bytes=33554432"]
PAGE_SEGMENTS = 1024
SEGMENT_BYTES = 32 << 20
SEGMENT_RECORDS = 32_000
READERS = 100
PARTITIONS = 6
# While uploads keep up, each partition has at most one segment that fills and one that is being uploaded.
PENDING_BYTES_MAX = 2 * PARTITIONS * SEGMENT_BYTES


def wait_for(what: str, condition: Callable[[], Any]) -> float:
    """Returns the seconds until the condition holds."""
    began = time.monotonic()
    while not condition():
        if time.monotonic() - began > PATIENCE_SECONDS:
            raise TimeoutError(what)
        time.sleep(0.02)
    return time.monotonic() - began


def flags(name: str, values: list[str]) -> list[str]:
    return [word for value in values for word in (name, value)]


class Cluster:
    def __init__(self, options: argparse.Namespace, directory: Path) -> None:
        self.program, self.port, self.directory = options.highwater, options.port, directory
        self.bucket, self.settings = directory / "bucket", options.set

    def dev(self, *arguments: str) -> None:
        subprocess.run([self.program, "dev", *arguments, "--dir", self.directory], check=True, capture_output=True)

    def start(self, nodes: int, settings: list[str]) -> None:
        common = ["--detach", "--tiered", "--nodes", str(nodes), "--port", str(self.port)]
        self.dev(*common, *flags("--set", ["highwater.balance.enable=false", *settings, *self.settings]))

    def run(self, command: str, *more: str, node: int = 1) -> Any:
        port = self.port + 10 * (node - 1)
        addresses = ["--bootstrap", f"127.0.0.1:{port}", "--admin", f"127.0.0.1:{port + 2}"]
        done = subprocess.run(
            [self.program, *command.split(), *more, *addresses, "-o", "json"], capture_output=True, text=True, check=False
        )
        if done.returncode != 0:
            raise RuntimeError(f"{command}: {done.stderr}")
        return json.JSONDecoder().raw_decode(done.stdout)[0]

    def partition(self, node: int = 1) -> Any:
        return self.run("topic describe t", node=node)["partitions"][0]

    def requests(self, operation: str) -> int:
        return sum(node["requests"][operation] for node in self.run("tier status")["nodes"])

    def memory_mib(self) -> float:
        pid = (self.directory / "node-1/pid").read_text().strip()
        lines = Path(f"/proc/{pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith("RssAnon")) / 1024

    def fill(self, gigabytes: float) -> None:
        """Fills topic t on one node, and waits until only the bucket has its records."""
        records = int(gigabytes * 1e9 / 1024)
        self.run("topic create t --partitions 1 --replicas 1", *flags("--config", TIERED))
        self.run(f"bench produce t --case bulk --connections 1 --records {records}")
        self.run("tier sync")
        wait_for("the disk is trimmed", lambda: self.partition()["offsets"]["size_bytes"] <= SEGMENT_BYTES)

    def time_new_replica(self, replicas: str) -> float:
        began = time.monotonic()
        self.run(f"topic reassign t --partition 0 --replicas {replicas} --no-wait")
        wait_for("the replica is in sync", lambda: len(self.partition()["isr"]) == len(replicas.split(",")))
        return time.monotonic() - began


@contextmanager
def cluster_of(options: argparse.Namespace) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(dir=options.dir) as directory:
        cluster = Cluster(options, Path(directory))
        try:
            yield cluster
        finally:
            subprocess.run([options.highwater, "dev", "stop", "--dir", directory], check=False, capture_output=True)


def write_once(cluster: Cluster, load: str, is_tiered: bool) -> tuple[Any, bool]:
    """Puts the load on a new topic. Returns the result, and whether uploads kept up."""
    cluster.run(f"topic create t --partitions {PARTITIONS} --replicas 3", *flags("--config", TIERED[:is_tiered]))
    pending_peak = 0
    with ThreadPoolExecutor(1) as pool:
        bench = pool.submit(cluster.run, f"bench produce t {load}")
        # The plain topic's rounds ask too, so that both have the same extra work.
        while not wait([bench], 0.5).done:
            pending_peak = max(pending_peak, sum(topic["pending_bytes"] for topic in cluster.run("tier status")["topics"]))
    result, uploaded = bench.result(), sum(topic["remote_bytes"] for topic in cluster.run("tier status")["topics"])
    line = f"{result['megabytes_per_second']:.0f} MB/s, p99 {result['latency_ms']['p99']:.1f} ms, {result['errors']} errors"
    # A short run stays below the bound even without uploads, so most of its records must be in the bucket too.
    has_kept_up = pending_peak <= PENDING_BYTES_MAX and 2 * uploaded >= result["total_bytes"]
    if is_tiered:
        doubt = "FELL BEHIND" if pending_peak > PENDING_BYTES_MAX else "had too few records to tell"
        line += (
            f"; {uploaded / 1e6:.0f} of {result['total_bytes'] / 1e6:.0f} MB uploaded, at most {pending_peak / 1e6:.0f} MB "
            f"waited: uploads {'kept up' if has_kept_up else doubt}"
        )
    print(f"{'tiered' if is_tiered else 'plain'}: {line}", flush=True)
    cluster.run("topic delete t")
    wait_for("the topic's files are deleted", lambda: disk_bytes(cluster.directory) < LEFT_BYTES_MAX)
    return result, has_kept_up


def alternate(options: argparse.Namespace, load: str) -> None:
    """Compares a plain and a tiered topic under one load. Each goes first in every other round."""
    results: dict[bool, list] = {False: [], True: []}
    with cluster_of(options) as cluster:
        cluster.start(3, ["highwater.tier.checkpoint.interval.ms=1000", "highwater.tier.checkpoint.retention.ms=0"])
        for number in range(options.rounds):
            for is_tiered in (True, False) if number % 2 else (False, True):
                timed_load = f"{load} --warm-up 2s --duration {options.seconds}s"
                results[is_tiered].append(write_once(cluster, timed_load, is_tiered))
    plain, tiered = (statistics.median(result["megabytes_per_second"] for result, _ in runs) for runs in results.values())
    print(
        f"{load}, medians: plain {plain:.0f} MB/s, tiered {tiered:.0f} MB/s, ratio {tiered / plain:.2f}; "
        f"uploads kept up in {sum(has_kept_up for _, has_kept_up in results[True])} of {options.rounds} rounds"
    )


def produce(options: argparse.Namespace) -> None:
    alternate(options, "--case bulk")


def steady(options: argparse.Namespace) -> None:
    alternate(options, f"--case bulk --batch-records 16 --rate {options.rate}")


@contextmanager
def slow_store(root: Path, port: int, delay_seconds: float) -> Iterator[list[int]]:
    """Serves the objects below `root` as the S3 bucket `b`, for reads only. Yields the sizes of its responses."""
    sizes: list[int] = []

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def do_GET(self) -> None:
            time.sleep(delay_seconds)
            path = root / self.path.removeprefix("/b/")
            if ".." in path.parts or not path.is_relative_to(root) or not path.is_file():
                self.send_error(404)
                return
            size, wanted = path.stat().st_size, self.headers.get("Range")
            first, last = map(int, wanted.removeprefix("bytes=").split("-")) if wanted else (0, size - 1)
            sizes.append(last + 1 - first)
            self.send_response(206 if wanted else 200)
            self.send_header("Content-Length", str(last + 1 - first))
            self.send_header("Content-Range", f"bytes {first}-{last}/{size}")
            self.send_header("ETag", '"1"')
            self.send_header("Last-Modified", self.date_time_string())
            self.end_headers()
            with path.open("rb") as file:
                self.connection.sendfile(file, first, last + 1 - first)

        def log_message(self, *_arguments: Any) -> None:
            pass

    class Server(ThreadingHTTPServer):
        request_queue_size = 256

        def handle_error(self, *_arguments: Any) -> None:
            """Ignores the connections that a stopping node breaks."""

    with Server(("127.0.0.1", port), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield sizes
        finally:
            server.shutdown()


def read_range(port: int, offsets: range, seconds: float) -> int:
    """Reads these offsets of t-0 for at most this long, but at least one batch. Returns the bytes."""
    total, deadline = 0, time.monotonic() + seconds
    with closing(Reader([port], "t", 0, offsets.start)) as reader:
        while total == 0 or (reader.offset < offsets.stop and time.monotonic() < deadline):
            total += sum(batch.size_bytes for batch in reader.fetch())
            if time.monotonic() > deadline + PATIENCE_SECONDS:
                raise TimeoutError("no record")
    return total


@contextmanager
def remote_topic(options: argparse.Namespace) -> Iterator[tuple[Cluster, int, list[int]]]:
    """Yields a node that reads topic t from a slow store, the first offset on its disk, and the store's responses."""
    with cluster_of(options) as cluster, slow_store(cluster.bucket, options.port + 90, 0.05) as responses:
        cluster.start(1, [])
        cluster.fill(options.gigabytes)
        gigabytes = cluster.partition()["remote_bytes"] / 1e9
        print(f"upload of {gigabytes:.2f} GB: {cluster.requests('put') / gigabytes:.0f} writes for each GB")
        local_start = cluster.run("tier status t")["topics"][0]["partitions"][0]["local_start"]
        cluster.dev("stop")
        store = ["url=s3://b", f"endpoint=http://127.0.0.1:{options.port + 90}", "access.key.id=a", "secret.access.key=b"]
        cluster.start(1, [f"highwater.tier.{setting}" for setting in store])
        yield cluster, local_start, responses


def read(options: argparse.Namespace) -> None:
    with remote_topic(options) as (cluster, end, _):
        for label, offset in [("after a start", end // 2 + 9_000), ("in another segment", end // 4 + 9_000)]:
            seconds = wait_for("a record", lambda offset=offset: read_range(options.port, range(offset, end), 0))
            print(f"first record {label}: {seconds * 1000:.0f} ms")
        gigabytes, gets = cluster.partition()["remote_bytes"] / 1e9, cluster.requests("get")
        speed = cluster.run("bench consume t")["megabytes_per_second"]
        print(f"one consumer: {speed:.0f} MB/s, {(cluster.requests('get') - gets) / gigabytes:.0f} reads for each GB")


def readers(options: argparse.Namespace) -> None:
    """Compares one reader with many. Each has offsets of its own, which the node's disk no longer has."""
    speeds = []
    with remote_topic(options) as (cluster, end, responses):
        for count in [1, READERS]:
            # A restart empties the cache.
            cluster.dev("stop")
            cluster.start(1, [])
            responses.clear()
            idle = peak = cluster.memory_mib()
            with ThreadPoolExecutor(count) as pool:
                began, ranges = time.monotonic(), [range(end * n // count, end * (n + 1) // count) for n in range(count)]
                reads = [pool.submit(read_range, options.port, offsets, options.seconds) for offsets in ranges]
                while wait(reads, 0.05).not_done:
                    peak = max(peak, cluster.memory_mib())
            seconds, sizes = time.monotonic() - began, [done.result() / 1e6 for done in reads]
            total, downloaded = sum(sizes), sum(responses) / 1e6
            speeds.append(total / seconds)
            print(
                f"{count} reading: {speeds[-1]:.0f} MB/s; {total:.0f} MB in {seconds:.1f} s, {min(sizes):.1f} MB at least "
                f"for each; the store sent {downloaded:.0f} MB; "
                f"the node has {idle:.0f} MiB before, and {peak:.0f} MiB at most"
            )
            # A reader's last fetch may reach up to 1 MiB into the next reader's offsets.
            if downloaded < total - count * FETCH_BYTES_MAX / 1e6:
                sys.exit("the readers got more than the store sent, so they did not all read from the bucket")
    print(f"{READERS} readers ÷ one reader: {speeds[1] / speeds[0]:.2f}")


def replica(options: argparse.Namespace) -> None:
    with cluster_of(options) as cluster:
        cluster.start(1, [])
        cluster.fill(options.gigabytes)
        cluster.dev("add")
        seconds = cluster.time_new_replica("1,2")
        print(f"new replica with {cluster.partition()['remote_bytes'] / 1e9:.1f} GB in the bucket: {seconds:.2f} s")


def varints(*numbers: int) -> bytes:
    """Encodes unsigned numbers as the metadata store does. A signed number that is not negative is doubled first."""
    widths = [(1 << 16, "<BH", 251), (1 << 32, "<BI", 252), (1 << 64, "<BQ", 253)]
    wide = lambda number: next(struct.pack(form, tag, number) for limit, form, tag in widths if number < limit)
    return b"".join(bytes([number]) if number < 251 else wide(number) for number in numbers)


def make_up_bucket(bucket: Path, segments: int) -> None:
    """Writes pages, a manifest and a checkpoint as docs/internals describes them. The segments do not exist."""
    import zstandard
    from crc32c import crc32c

    topic, now_ms, end = uuid.uuid4(), int(time.time() * 1000), segments * SEGMENT_RECORDS
    directory = bucket / f"topics/{topic}/0"
    directory.mkdir(parents=True)

    def put(number: int, kind: int, extension: str, body: bytes) -> None:
        framed = b"HWTR" + bytes([kind, 1]) + body
        (directory / f"{1:020}-{number:016x}.{extension}").write_bytes(framed + struct.pack(">I", crc32c(framed)))

    def row(number: int, first: int, count: int, fifth: int) -> bytes:
        offsets = first * SEGMENT_RECORDS, (first + count) * SEGMENT_RECORDS
        return struct.pack(">QQqqQQq", 1, number, *offsets, count * SEGMENT_BYTES, fifth, now_ms)

    pages = []
    for first in range(0, segments, PAGE_SEGMENTS):
        count = min(PAGE_SEGMENTS, segments - first)
        put(first, 2, "page", struct.pack(">Q", count) + b"".join(row(n, n, 1, 100) for n in range(first, first + count)))
        pages.append(row(first, first, count, count))
    head = struct.pack(">Q16siqiBqQBBQ", 16, topic.bytes, 0, end, 0, 0, 0, 0, 0, 0, len(pages))
    put(0, 4, "manifest", head + b"".join(pages) + struct.pack(">Q", 0))

    def counted(data: bytes) -> bytes:
        return varints(len(data)) + data

    summary = varints(1, 0, 2 * end, 0, 0, segments * SEGMENT_BYTES, segments, 2 * now_ms)
    summary += varints(1, 2 * SEGMENT_RECORDS, SEGMENT_BYTES, 2 * now_ms) + varints(0, 0, 0, 0)
    partitions = varints(1, 2, 0) + varints(1, 0, 1, 1) + summary
    configs = varints(1) + counted(b"remote.storage.enable") + counted(b"true")
    saved = counted(topic.bytes) + counted(b"t") + configs + varints(0) + partitions
    body = zstandard.compress(b"\x01" + counted(topic.bytes) + varints(1) + saved + varints(*[0] * 7))
    header = b"HWCP\x01" + topic.bytes * 2 + struct.pack(">QqI", 0, now_ms, crc32c(body))
    (bucket / "checkpoints").mkdir()
    (bucket / f"checkpoints/{1:020}").write_bytes(header + struct.pack(">I", crc32c(header)) + body)


def measure_made_up(cluster: Cluster, segments: int) -> None:
    make_up_bucket(cluster.bucket, segments)
    cluster.start(3, [])
    restore = wait_for("the restore", lambda: cluster.run("cluster restore --yes --allow-damage"))
    replica_seconds = cluster.time_new_replica(",".join(map(str, dict.fromkeys([cluster.partition()["leader"], 1, 2, 3]))))
    cluster.run("tier sync")
    checkpoint_bytes = max((cluster.bucket / "checkpoints").iterdir()).stat().st_size
    leader = cluster.partition()["leader"]

    def has_new_leader() -> bool:
        partition = cluster.partition(leader % 3 + 1)
        return partition["leader"] != leader and (partition["offsets"] or {}).get("told_by_leader", False)

    failover = wait_for("the kill", lambda: cluster.dev("kill", str(leader)) or True) + wait_for("a leader", has_new_leader)
    start = wait_for("the start", lambda: cluster.dev("start", str(leader)) or True)
    print(
        f"{segments} segments: checkpoint {checkpoint_bytes} bytes, node {cluster.memory_mib():.0f} MiB, "
        f"restore {restore:.2f} s, new replica {replica_seconds:.2f} s, failover {failover:.2f} s, start {start:.2f} s"
    )


def million(options: argparse.Namespace) -> None:
    for segments in [1_000, 1_000_000]:
        with cluster_of(options) as cluster:
            measure_made_up(cluster, segments)


def main() -> None:
    cases = {case.__name__: case for case in [produce, steady, read, readers, replica, million]}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="+", choices=cases)
    parser.add_argument("--highwater", default="target/release/highwater", help="the binary")
    parser.add_argument("--dir", help="where the temporary directories go; it must be on a disk")
    parser.add_argument("--port", type=int, default=19092, help="the first of a hundred free ports")
    parser.add_argument("--gigabytes", type=float, default=1, help="the topic's size for `read`, `readers` and `replica`")
    parser.add_argument("--seconds", type=int, default=5, help="the length of a timed load")
    parser.add_argument("--rounds", type=int, default=3, help="the repetitions of `produce` and `steady`")
    parser.add_argument("--rate", type=int, default=10_000, help="the records a second of `steady`")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a broker config; may be repeated")
    options = parser.parse_args()
    for case in options.cases:
        cases[case](options)


if __name__ == "__main__":
    main()
