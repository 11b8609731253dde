"""A network namespace whose loopback delays the packets of some ports."""

import ctypes
import os
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from . import emulators
from .machine import Failure, run

CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)


@contextmanager
def delayed(ports: list[int], round_trip_ms: float, state: Path) -> Iterator[int]:
    """Moves this thread, and all that it starts, into a new namespace. Yields the emulator's process id.

    The namespace has no name, so it ends with its last process, and takes its rule with it.
    """
    with open("/proc/thread-self/ns/net", "rb") as former:
        check(LIBC.unshare(CLONE_NEWNET), "create a network namespace")
        try:
            run("ip", "link", "set", "lo", "up")
            with emulators.running("delay", state, round_trip_ms * 1000 / 2) as pid:
                # On the way out, a held packet would count against TCP's limit on queued bytes.
                match = ["-p", "tcp", "-m", "multiport", "--ports", ",".join(map(str, ports))]
                if round_trip_ms:
                    run("iptables", "--wait", "-A", "INPUT", *match, "-j", "NFQUEUE", "--queue-num", 0)
                yield pid
        finally:
            check(LIBC.setns(former.fileno(), CLONE_NEWNET), "leave the network namespace")


def check(result: int, action: str) -> None:
    if result:
        raise Failure(f"cannot {action}: {os.strerror(ctypes.get_errno())}")


def round_trip_ms(port: int) -> float:
    """Returns the median round trip over a connection to this port, which must be free."""
    address, times = ("127.0.0.1", port), []
    with (
        socket.create_server(address) as server,
        socket.create_connection(address, 5) as near,
        server.accept()[0] as far,
    ):
        for _ in range(101):
            began = time.monotonic()
            near.sendall(b".")
            far.sendall(far.recv(1))
            near.recv(1)
            times.append(time.monotonic() - began)
        # The side that closes first keeps its port for a minute.
        near.close()
        far.recv(1)
    return median(times) * 1000
