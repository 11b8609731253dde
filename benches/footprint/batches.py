"""Record batches that are encoded once, and then sent under any producer id at almost no cost."""

import functools
import gzip
import os
import struct
import time

from groups import varint

RECORD_BYTES = 1000
SCHEMA = '{"type": "record", "name": "Event", "fields": [{"name": "text", "type": "string"}]}'
# The id that a new registry gives to its first schema.
SCHEMA_ID = 1
GZIP = 1
# CRC-32C keeps its polynomials with the lowest power in the highest bit.
POLYNOMIAL, ONE, ALL_BITS = 0x82F63B78, 1 << 31, 0xFFFFFFFF


def multiply(left: int, right: int) -> int:
    product = 0
    for power in range(32):
        product ^= right if left & (ONE >> power) else 0
        right = (right >> 1) ^ (POLYNOMIAL if right & 1 else 0)
    return product


CRC_TABLE = [multiply(byte, ONE >> 8) for byte in range(256)]


def crc(state: int, data: bytes) -> int:
    for byte in data:
        state = CRC_TABLE[(state ^ byte) & 255] ^ (state >> 8)
    return state


def sized(data: bytes) -> bytes:
    """Puts the length before the data, as both Avro and Kafka's records do."""
    return varint(2 * len(data)) + data


def value() -> bytes:
    """Returns a value that fits the schema, and compresses to about half."""
    return struct.pack(">bi", 0, SCHEMA_ID) + sized(os.urandom(RECORD_BYTES // 2 - 8).hex().encode())


class Batch:
    def __init__(self, count: int, codec: int) -> None:
        records = b"".join(sized(b"\0\0" + varint(2 * n) + b"\1" + sized(value()) + b"\0") for n in range(count))
        self.count, self.codec, self.records = count, codec, gzip.compress(records) if codec else records
        # A CRC is linear. So the records' part of it is known in advance, and so is their effect on the header's part.
        self.records_crc, self.header_factor = crc(0, self.records), crc(ONE, bytes(len(self.records)))

    def encode(self, producer_id: int, sequence: int) -> bytes:
        now_ms = int(time.time() * 1000)
        header = struct.pack(
            ">hiqqqhii", self.codec, self.count - 1, now_ms, now_ms, producer_id, 0, sequence, self.count
        )
        checksum = multiply(crc(ALL_BITS, header), self.header_factor) ^ self.records_crc ^ ALL_BITS
        return struct.pack(">qiibI", 0, 9 + len(header) + len(self.records), -1, 2, checksum) + header + self.records


@functools.cache
def batch_of(count: int, codec: int = 0) -> Batch:
    return Batch(count, codec)
