#!/usr/bin/env python3
"""Compares ways to make appends to many files durable, without a broker: syncs.py FOLDER [SECONDS].

Records of 1 KiB are due at 6,000 a second, for one file after another. Each round appends the records that are due and
makes them durable. The table has the median and the 99th percentile of the time from due to durable, in milliseconds.
"""
import ctypes
import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

RATE, RECORD = 6000, os.urandom(1024)
SYNC_FILE_RANGE_WRITE = 2
libc = ctypes.CDLL(None, use_errno=True)
pool = ThreadPoolExecutor(8)


def each_file(files, _journal, _count):
    list((pool.map if len(files) > 1 else map)(os.fdatasync, files))


def merged(files, _journal, _count):
    """Begins the writes of all files before it waits for the first one."""
    for file in files:
        libc.sync_file_range(file, ctypes.c_int64(0), ctypes.c_int64(0), SYNC_FILE_RANGE_WRITE)
    for file in files:
        os.fdatasync(file)


def syncfs(_files, journal_file, _count):
    if libc.syncfs(journal_file) != 0:
        raise OSError(ctypes.get_errno(), "syncfs failed")


def journal(_files, journal_file, count):
    os.write(journal_file, RECORD * count)
    os.fdatasync(journal_file)


def measure(folder, partitions, sync, total):
    journal_file, *files = [os.open(f"{folder}/{n}", os.O_RDWR | os.O_CREAT) for n in range(partitions + 1)]
    for file in files:
        os.posix_fallocate(file, 0, (total // partitions + 1) * len(RECORD))
    for n in range(total):
        os.pwrite(journal_file, bytes(len(RECORD)), n * len(RECORD))
    syncfs(files, journal_file, 0)
    waits, begun = [], time.perf_counter()
    while len(waits) < total:
        due = range(len(waits), min(total, int((time.perf_counter() - begun) * RATE) + 1))
        for n in due:
            os.write(files[n % partitions], RECORD)
        if due:
            sync({files[n % partitions] for n in due}, journal_file, len(due))
            now = time.perf_counter() - begun
            waits += [(now - n / RATE) * 1000 for n in due]
    for file in [journal_file, *files]:
        os.close(file)
    waits.sort()
    return f"{waits[total // 2]:.2f} / {waits[total * 99 // 100]:.1f}"


def main():
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    total = int(RATE * float(sys.argv[2] if sys.argv[2:] else 3))
    print("| partitions | 1 | 6 | 100 | 1,000 |\n|---|---|---|---|---|")
    for sync in (each_file, merged, syncfs, journal):
        cells = []
        for partitions in (1, 6, 100, 1000):
            with tempfile.TemporaryDirectory(dir=sys.argv[1]) as folder:
                cells.append(measure(folder, partitions, sync, total))
        print(f"| {sync.__name__} | {' | '.join(cells)} |", flush=True)


main()
