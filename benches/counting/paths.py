"""The main paths. Each sends one request at a time to node 1, so the batching never depends on the machine's speed."""

import itertools
import struct

from comparison.machine import Failure
from footprint.batches import ONE, Batch, crc, sized
from footprint.client import PRODUCE, Client, Refusal, array, check
from footprint.connection import Response
from footprint.roles import (
    BATCH_START,
    FETCH,
    FETCH_BYTES,
    PARTITION_BYTES,
    SHARE_FETCH,
    SHARE_HEARTBEAT,
)
from groups import OFFSET_COMMIT, compact, text, varint

CREATE_TOPICS, ADD_PARTITIONS_TO_TXN, END_TXN = 19, 24, 26
CONCURRENT_TRANSACTIONS, TOPIC_ALREADY_EXISTS, REQUEST_TIMED_OUT = 51, 36, 7
TRANSACTIONAL = 0x10
NO_PRODUCER = -1
TIMEOUT_MS = 30_000


class PlainBatch(Batch):
    def __init__(self, count: int, value_bytes: int, attributes: int = 0) -> None:
        value = sized(b"v" * value_bytes)
        self.records = b"".join(sized(b"\0\0" + varint(2 * number) + b"\1" + value + b"\0") for number in range(count))
        self.count, self.codec = count, attributes
        self.records_crc, self.header_factor = crc(0, self.records), crc(ONE, bytes(len(self.records)))


def compact_array(items: list[bytes]) -> bytes:
    return varint(len(items) + 1) + b"".join(items)


class MainPath:
    """A load with a topic of its own. Node 1 leads all its partitions, and coordinates its group or transactions."""

    roles = ("leader", "follower")

    def __init__(self, steps: int, batch: tuple[int, ...], partitions: int = 1) -> None:
        # A round has this many steps.
        self.steps, self.batch_shape, self.partitions = steps, batch, partitions

    async def open(self, client: Client, topic: str) -> None:
        self.client, self.topic, self.batch = client, topic, PlainBatch(*self.batch_shape)
        self.producer_id, self.sequence, self.transactional_id = NO_PRODUCER, 0, None
        await client.retry(self.create_topic)
        await client.retry(self.produce)

    async def prepare_round(self) -> bool:
        """Does the work that a round needs, and that must not count. Returns whether it has sent requests."""
        return False

    async def step(self) -> int:
        """Returns the number of records that the step has handled."""
        return await self.produce()

    async def call(self, key: int, version: int, body: bytes, flexible: bool = False) -> Response:
        return await (await self.client.broker(self.client.brokers.ports[0])).call(key, version, body, flexible)

    async def create_topic(self) -> None:
        replicas = array([struct.pack(">5i", partition, 3, 1, 2, 3) for partition in range(self.partitions)])
        topic = text(self.topic) + struct.pack(">ih", -1, -1) + replicas + array([])
        response = await self.call(CREATE_TOPICS, 2, array([topic]) + struct.pack(">ib", TIMEOUT_MS, 0))
        if (code := response.take(f"{10 + len(self.topic)}xh")) != TOPIC_ALREADY_EXISTS:
            check(code)

    async def produce(self) -> int:
        """Sends a batch to each partition, in one request with acks=all."""
        batch = self.batch.encode(self.producer_id, -1 if self.producer_id == NO_PRODUCER else self.sequence)
        rows = [struct.pack(">i", number) + varint(len(batch) + 1) + batch + b"\0" for number in range(self.partitions)]
        request = compact(self.transactional_id) if self.transactional_id else b"\0"
        request += struct.pack(">hi", -1, TIMEOUT_MS) + compact_array(
            [compact(self.topic) + compact_array(rows) + b"\0"]
        )
        response = await self.call(PRODUCE, 9, request + b"\0", True)
        _topics, _name = response.items(), response.compact()
        for _ in response.items():
            check(response.take("4xh24x"))
            _record_errors, _message = response.items(), response.compact()
            response.skip_tags()
        self.sequence += 0 if self.producer_id == NO_PRODUCER else self.batch.count
        return self.batch.count * self.partitions

    async def name_with_node_1(self, is_transactional: bool = False) -> str:
        """Returns a group's name or a transactional id whose coordinator is node 1."""
        for number in range(100):
            name = f"{self.topic}-{number}"
            if (
                await self.client.retry(self.client.coordinator_port, name, is_transactional)
                == self.client.brokers.ports[0]
            ):
                return name
        raise Failure("node 1 is no coordinator")


class Idempotent(MainPath):
    async def open(self, client: Client, topic: str) -> None:
        await super().open(client, topic)
        self.producer_id = await client.retry(client.producer_id)


class Transaction(MainPath):
    """Commits one batch in each transaction, with the requests of librdkafka."""

    async def open(self, client: Client, topic: str) -> None:
        await super().open(client, topic)
        self.batch, self.transactional_id = (
            PlainBatch(*self.batch_shape, TRANSACTIONAL),
            await self.name_with_node_1(True),
        )
        self.producer_id = await client.retry(client.producer_id, self.transactional_id)

    async def step(self) -> int:
        producer = text(self.transactional_id) + struct.pack(">qh", self.producer_id, 0)
        partitions = array([text(self.topic) + array([struct.pack(">i", 0)])])
        check((await self.call(ADD_PARTITIONS_TO_TXN, 1, producer + partitions)).take(f"{18 + len(self.topic)}xh"))
        records = await self.produce()
        check((await self.call(END_TXN, 1, producer + b"\1")).take("4xh"))
        return records


class Commit(MainPath):
    """Commits the offset of one partition, which counts as a record."""

    async def open(self, client: Client, topic: str) -> None:
        await super().open(client, topic)
        self.group, self.offsets = await self.name_with_node_1(), itertools.count()
        await client.retry(self.step)

    async def step(self) -> int:
        topics = array([text(self.topic) + array([struct.pack(">iqi", 0, next(self.offsets), -1) + text("")])])
        request = text(self.group) + struct.pack(">i", -1) + text("") + struct.pack(">h", -1) + topics
        check((await self.call(OFFSET_COMMIT, 7, request)).take(f"{18 + len(self.topic)}xh"))
        return 1


class Consume(MainPath):
    """Reads the oldest records again and again. Newer ones have pushed them out of the leader's own memory."""

    roles = ("leader",)
    READ_BYTES, NEWER_BYTES = 2 << 20, 10 << 20

    async def open(self, client: Client, topic: str) -> None:
        await super().open(client, topic)
        batches = self.READ_BYTES // len(self.batch.records)
        self.offset, self.end = 0, batches * self.batch.count
        for _ in range(batches):
            await self.produce()
        self.batch = PlainBatch(1, 512 << 10)
        for _ in range(self.NEWER_BYTES // len(self.batch.records)):
            await self.produce()

    async def prepare_round(self) -> bool:
        self.offset = 0
        return False

    async def step(self) -> int:
        partition = struct.pack(">iiqiqib", 0, -1, self.offset, -1, -1, PARTITION_BYTES, 0)
        topics = compact_array([compact(self.topic) + compact_array([partition]) + b"\0"])
        limits = struct.pack(">iiiibii", -1, 500, 1, FETCH_BYTES, 0, 0, -1)
        response = await self.call(FETCH, 12, limits + topics + compact_array([]) + compact("") + b"\0", True)
        check(response.take("4xh4x"))
        _topics, _name, _partitions = response.items(), response.compact(), response.items()
        check(response.take("4xh24x"))
        _aborted, _preferred, batches = response.items(), response.take("i"), response.compact()
        position = records = 0
        while position < len(batches):
            _base, length, last_delta = BATCH_START.unpack_from(batches, position)
            position, records = position + 12 + length, records + last_delta + 1
        self.offset = self.offset + records if self.offset + 2 * records <= self.end else 0
        return records


class Share(MainPath):
    """Acquires a batch with each share fetch, and accepts the batch before it."""

    async def open(self, client: Client, topic: str) -> None:
        await super().open(client, topic)
        self.names = compact(await self.name_with_node_1()) + compact("member")
        self.topic_id, self.member_epoch = (await client.retry(client.topic, topic)).id, 0
        self.session_epoch, self.acquired = 0, []
        # The group begins at the end of the log, once it has loaded the partition.
        await client.retry(self.acquire_first_batch)

    async def acquire_first_batch(self) -> None:
        request = (
            self.names + struct.pack(">i", self.member_epoch) + b"\0" + compact_array([compact(self.topic)]) + b"\0"
        )
        response = await self.call(SHARE_HEARTBEAT, 1, request, True)
        check(response.take("4xh"))
        _message, _member, self.member_epoch = response.compact(), response.compact(), response.take("i")
        self.session_epoch = 0
        await self.produce()
        if not await self.step():
            raise Refusal(REQUEST_TIMED_OUT)

    async def prepare_round(self) -> bool:
        for _ in range(self.steps):
            await self.produce()
        return True

    async def step(self) -> int:
        accepted = compact_array([struct.pack(">qq", *offsets) + b"\2\1\0" for offsets in self.acquired])
        topics = compact_array([self.topic_id + compact_array([struct.pack(">i", 0) + accepted + b"\0"]) + b"\0"])
        limits = struct.pack(">6i", self.session_epoch, 20, 1, FETCH_BYTES, self.batch.count, self.batch.count)
        response = await self.call(SHARE_FETCH, 1, self.names + limits + topics + compact_array([]) + b"\0", True)
        check(response.take("4xh"))
        self.session_epoch, self.acquired = self.session_epoch + 1, []
        _message, _lock_ms = response.compact(), response.take("i")
        if response.items() and response.blob(16) and response.items():
            check(response.take("4xh"))
            _message, acknowledgement_error, _its_message = response.compact(), response.take("h"), response.compact()
            check(acknowledgement_error)
            response.skip(8)
            response.skip_tags()
            response.compact()
            self.acquired = [response.take("qq3x") for _ in response.items()]
        return sum(last + 1 - first for first, last in self.acquired)


# A batch is its number of records, and the bytes of each value.
PATHS = {
    "single": MainPath(steps=200, batch=(1, 100)),
    "idempotent": Idempotent(steps=200, batch=(1, 100)),
    "small": MainPath(steps=128, batch=(150, 100)),
    "large": MainPath(steps=32, batch=(512, 1024)),
    "consume": Consume(steps=160, batch=(150, 100)),
    "share": Share(steps=100, batch=(100, 100)),
    "commit": Commit(steps=200, batch=(1, 100)),
    "transaction": Transaction(steps=100, batch=(1, 100)),
    # A round adds exactly 12 KiB to each log, so all rounds touch the same number of blocks. This path comes last,
    # because its partitions add idle work.
    "many": MainPath(steps=48, batch=(1, 186), partitions=100),
}
