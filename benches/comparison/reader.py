"""A consumer of one partition that looks only at the headers of batches, so it needs little CPU time."""

import socket
import struct
import time
from typing import NamedTuple

from .machine import Failure

FETCH_KEY, FETCH_VERSION = 1, 5
FETCH_WAIT_MS = 500
# The default of Java's client and of librdkafka.
FETCH_BYTES_MAX = 1 << 20
OFFSET_OUT_OF_RANGE = 1
PATIENCE_SECONDS = 60
# The base offset, the length of the rest, the last offset's delta and the largest timestamp.
BATCH_HEADER = struct.Struct(">qi11xi8xq")
# The error code, the high watermark, the log start and the length of the records.
PARTITION_HEADER = struct.Struct(">hq8xq4xi")


class Batch(NamedTuple):
    records: int
    size_bytes: int
    # Seconds since 1970.
    created_at: float


class Reader:
    """Reads on from an offset. It finds the leader by trying the brokers' ports on loopback in turn."""

    def __init__(self, ports: list[int], topic: str, partition: int, offset: int = 0) -> None:
        self.ports, self.topic, self.partition, self.offset = ports, topic, partition, offset
        # As the leader's last response gave them.
        self.log_start = self.high_watermark = 0
        self.connect()

    def fetch(self) -> list[Batch]:
        """Returns the next batches, or none after half a second. Fails if a record is missing."""
        records, batches = self.fetch_from_leader(), []
        while len(records) >= BATCH_HEADER.size:
            base_offset, length, last_delta, timestamp_ms = BATCH_HEADER.unpack_from(records)
            # A broker may cut the last batch off.
            if (size := 12 + length) > len(records):
                break
            if not base_offset <= self.offset <= base_offset + last_delta:
                raise Failure(f"{self} returned offset {base_offset} instead of {self.offset}")
            batches.append(Batch(last_delta + 1, size, timestamp_ms / 1000))
            self.offset, records = base_offset + last_delta + 1, records[size:]
        return batches

    def fetch_from_leader(self) -> memoryview:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            body = self.call()
            error, self.high_watermark, self.log_start, size = PARTITION_HEADER.unpack_from(body)
            if not error:
                return body[PARTITION_HEADER.size :][: max(size, 0)]
            if error == OFFSET_OUT_OF_RANGE or time.monotonic() > deadline:
                cause = "the log no longer has it" if error == OFFSET_OUT_OF_RANGE else f"error code {error}"
                raise Failure(f"cannot read offset {self.offset} of {self}: {cause}")
            time.sleep(0.05)
            self.close()
            self.ports = [*self.ports[1:], self.ports[0]]
            self.connect()

    def call(self) -> memoryview:
        """Sends one Fetch, and returns the response from the partition's error code on."""
        name = self.topic.encode()
        request = struct.pack(">hhihiiiib", FETCH_KEY, FETCH_VERSION, 0, -1, -1, FETCH_WAIT_MS, 1, FETCH_BYTES_MAX, 0)
        request += struct.pack(">ih", 1, len(name)) + name
        request += struct.pack(">iiqqi", 1, self.partition, self.offset, -1, FETCH_BYTES_MAX)
        try:
            self.connection.sendall(struct.pack(">i", len(request)) + request)
            (size,) = struct.unpack(">i", self.stream.read(4))
            return memoryview(self.stream.read(size))[22 + len(name) :]
        except (OSError, struct.error) as error:
            raise Failure(f"port {self.ports[0]} sent no response to a fetch of {self}: {error}") from error

    def connect(self) -> None:
        try:
            self.connection = socket.create_connection(("127.0.0.1", self.ports[0]), PATIENCE_SECONDS)
        except OSError as error:
            raise Failure(f"cannot connect to port {self.ports[0]}: {error}") from error
        self.stream = self.connection.makefile("rb")

    def close(self) -> None:
        self.stream.close()
        self.connection.close()

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}"
