"""Connections without buffers of their own. Thousands fit into a process, and one that does not read is really stuck."""

import asyncio
import functools
import socket
import ssl
import struct
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from groups import Reader, text

DISCARDED = memoryview(bytearray(256 << 10))


class Brokers(NamedTuple):
    ports: list[int]
    # The certificate to trust, if the brokers use TLS.
    authority: Path | None


@functools.cache
def tls_context(authority: Path) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=authority)


class Response(Reader):
    def blob(self, size: int) -> bytes:
        self.skip(size)
        return bytes(self.data[self.at - max(size, 0) : self.at])

    def string(self) -> str:
        return self.blob(self.take("h")).decode()

    def compact(self) -> bytes:
        return self.blob(self.varint() - 1)

    def items(self) -> range:
        return range(self.varint() - 1)

    def skip_tags(self) -> None:
        for _ in range(self.varint()):
            self.varint()
            self.skip(self.varint())


class Connection:
    def __init__(self, client_id: str) -> None:
        self.client_id, self.socket = client_id, socket.socket()
        self.socket.setblocking(False)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    async def open(self, port: int, authority: Path | None) -> None:
        await asyncio.get_running_loop().sock_connect(self.socket, ("127.0.0.1", port))
        if authority:
            wrap = tls_context(authority).wrap_socket
            self.socket = wrap(self.socket, server_hostname="127.0.0.1", do_handshake_on_connect=False)
            await self.when_ready(self.socket.do_handshake)

    async def call(self, key: int, version: int, body: bytes, flexible: bool = False) -> Response:
        await self.send(key, version, body, flexible)
        response = Response(await self.read(*await self.take("i")))
        response.skip(5 if flexible else 4)
        return response

    async def send(self, key: int, version: int, body: bytes, flexible: bool = False) -> None:
        header = struct.pack(">hhi", key, version, 0) + text(self.client_id) + b"\0" * flexible
        rest = memoryview(struct.pack(">i", len(header) + len(body)) + header + body)
        while rest:
            rest = rest[await self.when_ready(self.socket.send, rest, is_write=True) :]

    async def take(self, layout: str) -> tuple:
        return struct.unpack(">" + layout, await self.read(struct.calcsize(">" + layout)))

    async def read(self, size: int) -> bytearray:
        data = bytearray(size)
        await self.fill(memoryview(data))
        return data

    async def skip(self, size: int) -> None:
        for done in range(0, size, len(DISCARDED)):
            await self.fill(DISCARDED[: size - done])
            # A socket that always has data would otherwise keep all other clients waiting.
            await asyncio.sleep(0)

    async def fill(self, rest: memoryview) -> None:
        while rest:
            if not (count := await self.when_ready(self.socket.recv_into, rest)):
                raise ConnectionResetError
            rest = rest[count:]

    async def when_ready(self, operation: Callable, *arguments: Any, is_write: bool = False) -> Any:
        while True:
            try:
                return operation(*arguments)
            except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
                loop, ready, descriptor = asyncio.get_running_loop(), asyncio.Event(), self.socket.fileno()
            (loop.add_writer if is_write else loop.add_reader)(descriptor, ready.set)
            try:
                await ready.wait()
            finally:
                (loop.remove_writer if is_write else loop.remove_reader)(descriptor)
