"""The clients of the crowd. Each role runs until it is cancelled, and notes its progress."""

import asyncio
import collections
import itertools
import random
import socket
import struct
import time
import uuid
from dataclasses import dataclass, field

from comparison.machine import Failure
from groups import compact, text, varint

from .batches import GZIP, RECORD_BYTES, Batch, batch_of
from .client import LEADER_NOT_AVAILABLE, REQUEST_SECONDS, Client, Refusal, array, check
from .connection import Brokers, Connection, Response

EVENTS, ARCHIVE = "events", "archive"
FETCH, API_VERSIONS, SHARE_HEARTBEAT, SHARE_FETCH = 1, 18, 76, 78
# The defaults of Java's client and of librdkafka.
FETCH_WAIT_MS, FETCH_BYTES, PARTITION_BYTES, SHARE_RECORDS = 500, 50 << 20, 1 << 20, 500
# The base offset, the length of the rest, and the last offset's delta.
BATCH_START = struct.Struct(">qi11xi")
WORKERS_PER_GROUP = 25
TCP_ESTABLISHED = b"\1"
# The records and the codec of the batches of ten producers.
BATCH_SHAPES = [(16, 0)] * 3 + [(64, 0)] * 3 + [(64, GZIP)] * 2 + [(900, GZIP), (900, 0)]


@dataclass
class Progress:
    last_at: float = 0
    # The end of the run. Later records do not count.
    until: float = 0
    records: int = 0
    longest_wait: float = 0
    errors: collections.Counter = field(default_factory=collections.Counter)
    failure: str | None = None

    def advance(self, records: int) -> None:
        if records and (now := time.monotonic()) < self.until:
            self.longest_wait = max(self.longest_wait, now - self.last_at)
            self.records, self.last_at = self.records + records, now


@dataclass
class Member:
    """One client of the crowd."""

    brokers: Brokers
    kind: str
    number: int
    partitions: int
    # The time between two batches of a producer.
    pace_seconds: float
    progress: Progress = field(default_factory=Progress)
    spare: dict[int, Connection] = field(default_factory=dict)

    async def connect(self) -> None:
        """Connects to each broker. If that fails, the role tries again."""
        client = self.client()
        try:
            async with asyncio.timeout(REQUEST_SECONDS):
                for port in self.brokers.ports:
                    await (await client.broker(port)).call(API_VERSIONS, 0, b"")
            self.spare = client.connections
        except OSError as error:
            client.errors[type(error).__name__] += 1
            client.close()

    def client(self) -> Client:
        client = Client(self.brokers, f"{self.kind.replace(' ', '-')}-{self.number}")
        client.errors, client.spare = self.progress.errors, self.spare
        return client

    def batch(self) -> Batch:
        return batch_of(*BATCH_SHAPES[self.number % len(BATCH_SHAPES)])


def pace_seconds(producers: int, bytes_per_second: float) -> float:
    return producers * RECORD_BYTES * sum(count for count, _ in BATCH_SHAPES) / len(BATCH_SHAPES) / bytes_per_second


async def produce(member: Member) -> None:
    """Writes to the partitions in turn. All producers have the same pace, so they come in bursts."""
    client, batch, began = member.client(), member.batch(), time.monotonic()
    producer_id = await client.retry(client.producer_id)
    for turn in itertools.count():
        encoded = batch.encode(producer_id, turn // member.partitions * batch.count)
        await client.retry(client.produce, EVENTS, (member.number + turn) % member.partitions, encoded)
        member.progress.advance(batch.count)
        await asyncio.sleep(began + (turn + 1) * member.pace_seconds - time.monotonic())


class Fetcher:
    """Reads the partitions that one broker leads, and begins again at their ends. It sees only headers of batches."""

    def __init__(self, member: Member, topic: str, port: int) -> None:
        self.client, self.progress, self.topic, self.port = member.client(), member.progress, topic, port
        self.offsets = dict.fromkeys(random.sample(range(member.partitions), member.partitions), 0)
        self.session = (0, 0)

    async def ask(self) -> Connection:
        connection, leaders = await self.client.broker(self.port), (await self.client.topic(self.topic)).leaders
        led = [(partition, offset) for partition, offset in self.offsets.items() if leaders[partition] == self.port]
        if not led:
            raise Refusal(LEADER_NOT_AVAILABLE)
        partitions = array([struct.pack(">iqqi", *position, -1, PARTITION_BYTES) for position in led])
        limits = struct.pack(">iiiibii", -1, FETCH_WAIT_MS, 1, FETCH_BYTES, 0, *self.session)
        await connection.send(FETCH, 7, limits + array([text(self.topic) + partitions]) + array([]))
        return connection

    async def fetch(self) -> None:
        connection = await self.ask()
        # After an error, the next fetch replaces the session.
        epoch, self.session = self.session[1], (self.session[0], 0)
        error, session_id, topics = await connection.take("12xhii")
        for _ in range(topics):
            for _ in range(*await connection.take(f"{2 + len(self.topic)}xi")):
                partition, code, end, size = await connection.take("ihq20xi")
                error = error or code
                if size > 0:
                    offset = await self.read_batches(connection, self.offsets[partition], size)
                    # As in Java's client, a partition that got records goes to the end of the next request.
                    del self.offsets[partition]
                    self.offsets[partition] = offset if offset < end else 0
        check(error)
        self.session = (session_id, epoch + 1 if session_id else 0)

    async def read_batches(self, connection: Connection, offset: int, size: int) -> int:
        while size >= BATCH_START.size:
            base, length, last_delta = BATCH_START.unpack(await connection.read(BATCH_START.size))
            if base != offset:
                raise Failure(f"{self.client.name} got offset {base} instead of {offset}")
            await connection.skip(min(size, 12 + length) - BATCH_START.size)
            # A broker may cut the last batch off.
            if (size := size - 12 - length) >= 0:
                offset += last_delta + 1
                self.progress.advance(last_delta + 1)
        await connection.skip(size)
        return offset

    async def read_on(self) -> None:
        while True:
            await self.client.retry(self.fetch)

    async def stay_stuck(self) -> None:
        """Sends a fetch every few seconds, and reads nothing. It comes back if the broker closes the connection."""
        while True:
            connection = await self.client.retry(self.ask)
            await asyncio.sleep(random.uniform(2, 4))
            if connection.socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) != TCP_ESTABLISHED:
                self.client.errors["closed by the broker"] += 1
                self.client.close()


async def consume(member: Member, topic: str = EVENTS) -> None:
    await asyncio.gather(*(Fetcher(member, topic, port).read_on() for port in member.brokers.ports))


async def read_bucket(member: Member) -> None:
    await consume(member, ARCHIVE)


async def get_stuck(member: Member) -> None:
    await asyncio.gather(*(Fetcher(member, EVENTS, port).stay_stuck() for port in member.brokers.ports))


def share_group(worker: int) -> str:
    return f"workers-{worker // WORKERS_PER_GROUP}"


class QueueWorker:
    """A member of a share group that accepts all records of one partition, whatever its assignment says."""

    def __init__(self, member: Member) -> None:
        self.client, self.progress, self.partition = member.client(), member.progress, member.number % member.partitions
        self.group, self.group_client = share_group(member.number), member.client()
        self.names = compact(self.group) + compact(str(uuid.uuid4()))
        self.member_epoch, self.session_epoch, self.acquired = 0, 0, []

    async def heartbeat(self) -> None:
        epoch, self.member_epoch = self.member_epoch, 0
        request = self.names + struct.pack(">i", epoch) + b"\0\2" + compact(EVENTS) + b"\0"
        response = await (await self.group_client.coordinator(self.group)).call(SHARE_HEARTBEAT, 1, request, True)
        check(response.take("4xh"))
        _message, _member, self.member_epoch = response.compact(), response.compact(), response.take("i")

    async def fetch(self) -> None:
        epoch, accepted, self.session_epoch, self.acquired = self.session_epoch, self.acquired, 0, []
        acks = varint(len(accepted) + 1) + b"".join(struct.pack(">qq", *offsets) + b"\2\1\0" for offsets in accepted)
        request = self.names + struct.pack(">6i", epoch, FETCH_WAIT_MS, 1, FETCH_BYTES, SHARE_RECORDS, SHARE_RECORDS)
        request += b"\2" + (await self.client.topic(EVENTS)).id + struct.pack(">bi", 2, self.partition) + acks
        connection = await self.client.leader(EVENTS, self.partition)
        self.acquired = self.parse(await connection.call(SHARE_FETCH, 1, request + b"\0\0\1\0", True), accepted)
        self.session_epoch = epoch + 1

    def parse(self, response: Response, accepted: list[tuple[int, int]]) -> list[tuple[int, int]]:
        check(response.take("4xh"))
        _message, _lock_ms = response.compact(), response.take("i")
        if not (response.items() and response.blob(16) and response.items()):
            return []
        check(response.take("4xh"))
        _message, ack_error, _ack_message = response.compact(), response.take("h"), response.compact()
        if ack_error:
            self.client.errors[f"code {ack_error} for acknowledgements"] += 1
        else:
            self.progress.advance(sum(last + 1 - first for first, last in accepted))
        response.skip(8)
        response.skip_tags()
        response.skip(response.varint() - 1)
        return [response.take("qq3x") for _ in response.items()]


async def work_queue(member: Member) -> None:
    async def repeat(client: Client, request, pause_seconds: float) -> None:
        while True:
            await asyncio.sleep(pause_seconds)
            await client.retry(request)

    worker = QueueWorker(member)
    await worker.group_client.retry(worker.heartbeat)
    await asyncio.gather(repeat(worker.group_client, worker.heartbeat, 5), repeat(worker.client, worker.fetch, 0))
