"""A small Kafka client. It finds leaders and coordinators, and retries the errors that real clients retry."""

import asyncio
import collections
import random
import struct
import time
from collections.abc import Awaitable, Callable
from contextlib import closing
from typing import Any, NamedTuple

from comparison.machine import Failure
from groups import FIND_COORDINATOR, compact, text

from .batches import Batch
from .connection import Brokers, Connection

PRODUCE, METADATA, INIT_PRODUCER_ID = 0, 3, 22
LEADER_NOT_AVAILABLE = 5
# Leaders and coordinators that move or load, timeouts, missing replicas, throttles, and lost members or sessions.
RETRIABLE = {3, 5, 6, 7, 9, 13, 14, 15, 16, 19, 20, 25, 27, 51, 56, 70, 71, 74, 75, 89, 100, 110, 122, 123, 133}
# The default of librdkafka.
REQUEST_SECONDS = 60
PATIENCE_SECONDS = 300


class Refusal(Exception):
    """A response has the error code in `args[0]`."""


def check(code: int) -> None:
    if code:
        raise Refusal(code)


def array(items: list[bytes]) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


class Topic(NamedTuple):
    id: bytes
    # The port of each partition's leader.
    leaders: dict[int, int | None]


class Client:
    """Sends one request at a time, and keeps a connection to each broker that it has used."""

    def __init__(self, brokers: Brokers, name: str, retry_seconds: float = 0.5) -> None:
        self.brokers, self.name, self.retry_seconds = brokers, name, retry_seconds
        self.connections: dict[int, Connection] = {}
        # Open connections that several clients draw on.
        self.spare: dict[int, Connection] = {}
        self.topics: dict[str, Topic] = {}
        self.errors: collections.Counter[str] = collections.Counter()

    async def retry(self, attempt: Callable[..., Awaitable], *arguments: Any) -> Any:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while time.monotonic() < deadline:
            try:
                async with asyncio.timeout(REQUEST_SECONDS):
                    return await attempt(*arguments)
            except Refusal as refusal:
                self.errors[f"code {refusal}"] += 1
                if refusal.args[0] not in RETRIABLE:
                    raise Failure(f"{self.name} got the error code {refusal}, which clients do not retry") from None
            except OSError as error:
                self.errors[type(error).__name__] += 1
                self.close()
            self.topics.clear()
            await asyncio.sleep(self.retry_seconds)
        raise Failure(f"{self.name} gave up after these errors: {dict(self.errors)}")

    async def broker(self, port: int | None = None) -> Connection:
        port = port or random.choice(list(self.connections) or self.brokers.ports)
        if port in self.spare:
            self.connections[port] = self.spare.pop(port)
        elif port not in self.connections:
            self.connections[port] = Connection(self.name)
            await self.connections[port].open(port, self.brokers.authority)
        return self.connections[port]

    async def leader(self, topic: str, partition: int) -> Connection:
        if not (port := (await self.topic(topic)).leaders[partition]):
            raise Refusal(LEADER_NOT_AVAILABLE)
        return await self.broker(port)

    async def coordinator_port(self, key: str, is_transactional: bool = False) -> int:
        response = await (await self.broker()).call(FIND_COORDINATOR, 1, text(key) + bytes([is_transactional]))
        check(response.take("4xh"))
        _message, _node, _host = response.string(), response.take("i"), response.string()
        return response.take("i")

    async def coordinator(self, key: str, is_transactional: bool = False) -> Connection:
        return await self.broker(await self.coordinator_port(key, is_transactional))

    async def topic(self, name: str) -> Topic:
        if name in self.topics:
            return self.topics[name]
        response = await (await self.broker()).call(METADATA, 12, b"\2" + bytes(16) + compact(name) + bytes(4), True)
        response.skip(4)
        ports = {}
        for _ in response.items():
            node, _host, port, _rack = response.take("i"), response.compact(), response.take("i"), response.compact()
            ports[node] = port
            response.skip_tags()
        _cluster, error, _name = response.compact(), response.take("5xh"), response.compact()
        check(error)
        topic = self.topics[name] = Topic(response.take("16sx"), {})
        for _ in response.items():
            partition, leader = response.take("2xii4x")
            topic.leaders[partition] = ports.get(leader)
            for _list in ("replicas", "in sync", "offline"):
                response.skip(4 * len(response.items()))
            response.skip_tags()
        return topic

    async def producer_id(self, transactional_id: str | None = None) -> int:
        connection = await (self.coordinator(transactional_id, True) if transactional_id else self.broker())
        name = text(transactional_id) if transactional_id else struct.pack(">h", -1)
        error, producer_id = (await connection.call(INIT_PRODUCER_ID, 1, name + struct.pack(">i", 10_000))).take("4xhq")
        check(error)
        return producer_id

    async def produce(self, topic: str, partition: int, batch: bytes) -> int:
        """Returns the offset of the batch's first record."""
        partitions = array([struct.pack(">ii", partition, len(batch)) + batch])
        request = struct.pack(">hhi", -1, -1, 30_000) + array([text(topic) + partitions])
        response = await (await self.leader(topic, partition)).call(PRODUCE, 7, request)
        error, offset = response.take(f"{14 + len(topic)}xhq")
        check(error)
        return offset

    def close(self) -> None:
        while self.connections:
            self.connections.popitem()[1].socket.close()


def for_each(brokers: Brokers, numbers: range, job: Callable[[Client, int], Awaitable], clients: int = 64) -> dict:
    """Runs the job once for each number, on several clients side by side. Returns the errors that they retried."""
    waiting = iter(numbers)

    async def work() -> collections.Counter:
        with closing(Client(brokers, "bench", retry_seconds=0.1)) as client:
            for number in waiting:
                await job(client, number)
            return client.errors

    async def run_all() -> dict:
        return dict(sum(await asyncio.gather(*(work() for _ in range(clients))), collections.Counter()))

    return asyncio.run(run_all())


def fill(brokers: Brokers, topic: str, partitions: int, batch: Batch, size_bytes: float) -> int:
    """Writes about this many bytes, and returns the number of records in each partition."""
    records = max(1, round(size_bytes / partitions / len(batch.records))) * batch.count

    async def write(client: Client, partition: int) -> None:
        producer_id = await client.retry(client.producer_id)
        for sequence in range(0, records, batch.count):
            await client.retry(client.produce, topic, partition, batch.encode(producer_id, sequence))

    for_each(brokers, range(partitions), write, clients=8)
    return records
