"""Tests of the comparison's decisions, and of its emulators: python3 -B -m unittest comparison.tests, in benches/."""

import os
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

from . import disks, loads, network, rented, sick, table, warming
from .machine import Failure
from .sitting import fixed_rate


def result(case: str, system: str, records_per_second: float = 10_000, **more: object) -> dict:
    """Returns ten seconds of records of 1 KiB, on disks of 20.48 MB/s that write each byte once."""
    records = records_per_second * 10
    return {
        "case": case,
        "system": system,
        "seconds": 10,
        "total_records": records,
        "total_bytes": records * 1024,
        "records_per_second": records_per_second,
        "megabytes_per_second": records_per_second * 1024 / 1e6,
        "latency_ms": {"p50": 2, "p99": 9},
        "errors": 0,
        "unsent_records": 0,
        "cpu_seconds": 20,
        "compiler_seconds": 0,
        "busy_share": 0.5,
        "is_warm": True,
        "caps": {"megabytes_per_second": 20.48, "writes_per_second": 500},
        "disk": {"written_bytes": records * 1024, "writes": 1000, "flushes": 10, "read_bytes": 0, "reads": 0},
    } | more


class Warming(unittest.TestCase):
    def runs(self, rates: list[float], compiler_seconds: float = 0) -> list[dict]:
        return [result("single", "kafka", rate, compiler_seconds=compiler_seconds) for rate in rates]

    def test_level_runs_are_a_plateau(self) -> None:
        self.assertTrue(warming.has_plateau(self.runs([100, 400, 1000, 990, 1010, 1000])))
        self.assertFalse(warming.has_plateau(self.runs([1000, 1000, 1000])))

    def test_a_slow_climb_is_no_plateau(self) -> None:
        self.assertFalse(warming.has_plateau(self.runs([1000 * 1.02**n for n in range(30)])))

    def test_busy_compilers_are_no_plateau(self) -> None:
        self.assertFalse(warming.has_plateau(self.runs([1000] * 6, compiler_seconds=2)))

    def test_a_disturbed_machine_shows_no_plateau(self) -> None:
        self.assertFalse(warming.has_plateau(self.runs([1000, 1000, 500, 500])))


class Tables(unittest.TestCase):
    def test_only_warm_jvms_get_a_ratio(self) -> None:
        for case in ("single", "java-6", "steady"):
            ours = result(case, "synced", 17_000)
            warm, cold = (result(case, "kafka", 17_000 / 1.25, is_warm=is_warm) for is_warm in (True, False))
            with self.subTest(case):
                self.assertRegex(table.markdown({}, [ours, warm]), r"\| 1\.[23] \|")
                self.assertNotRegex(table.markdown({}, [ours, warm, cold]), r"\| 1\.[23] \|")
                self.assertIn("| cold JVM |", table.markdown({}, [ours, cold]))

    def test_results_that_say_nothing_of_warmth_are_cold_for_kafka(self) -> None:
        self.assertTrue(table.is_cold({"case": "single", "system": "kafka"}))
        self.assertFalse(table.is_cold({"case": "single", "system": "synced"}))

    def test_the_page_cache_adds_nothing_to_a_sustained_rate(self) -> None:
        self.assertAlmostEqual(table.lasting_megabytes(result("java-6", "kafka", 10_000)), 10.24)
        self.assertAlmostEqual(table.lasting_megabytes(result("java-6", "kafka", 50_000)), 20.48)
        many_writes = result("java-6", "kafka", 10_000)
        many_writes["disk"]["writes"] = 10_000
        self.assertAlmostEqual(table.lasting_megabytes(many_writes), 5.12)


class Rates(unittest.TestCase):
    def test_a_share_is_that_of_the_slowest_system(self) -> None:
        rounds = [result("java-6", "synced", 18_000), result("java-6", "kafka", 12_000), result("java-100", "kafka", 1)]
        self.assertEqual(fixed_rate("java-6@50%", rounds), 6_000)

    def test_a_resumed_sitting_keeps_its_rates(self) -> None:
        rounds = [result("java-6@75%", "synced", rate=13_500), result("java-6", "kafka", 12_000)]
        self.assertEqual(fixed_rate("java-6@50%", rounds), 9_000)

    def test_a_share_needs_a_sustained_rate(self) -> None:
        with self.assertRaisesRegex(Failure, "java-6 has no sustained rate"):
            fixed_rate("java-6@50%", [{"case": "java-6", "system": "kafka", "failure": "ended"}])

    def test_percentiles_come_from_the_buckets(self) -> None:
        parsed = loads.parse_result("1200 1200 1000 1200 9:500 19:489 999:11", 100, 10)
        self.assertEqual(parsed["latency_ms"], {"p50": 1.0, "p99": 100.0, "p99_9": 100.0})
        self.assertEqual(parsed["unsent_records"], 0)

    def test_records_that_were_never_sent_count(self) -> None:
        self.assertEqual(loads.parse_result("900 900 700 900 9:700", 100, 10)["unsent_records"], 300)

    def test_a_record_that_the_consumer_lacks_fails_the_run(self) -> None:
        with self.assertRaisesRegex(Failure, "1,199 read"):
            loads.parse_result("1200 1200 1000 1199 9:999", 100, 10)


class Sickness(unittest.TestCase):
    def figures(self, sick_p50s: list[float], healthy_p50: float = 2) -> dict:
        p50s = [healthy_p50] * sick.HEALTHY_SECONDS + sick_p50s
        lines = (f"{n:4} s  200 records/s  0.2 MB/s   p50 {p50:6.2f} ms   p99 9.00 ms" for n, p50 in enumerate(p50s, 1))
        return sick.figures(sick.by_second("\n".join(lines)))

    def test_one_slow_second_does_not_undo_a_recovery(self) -> None:
        figures = self.figures([150] * 4 + [3] * 10 + [50] + [3] * 10)
        self.assertEqual((figures["healthy_p50_ms"], figures["sick_p50_ms"], figures["recovery_seconds"]), (2, 3, 4))

    def test_a_relapse_or_a_standstill_is_no_recovery(self) -> None:
        self.assertIsNone(self.figures([150] * 4 + [3] * 10 + [150] * 11)["recovery_seconds"])
        self.assertIsNone(self.figures([])["recovery_seconds"])

    def test_a_cluster_that_is_slow_before_gets_no_figures(self) -> None:
        with self.assertRaisesRegex(Failure, "before any node was sick"):
            self.figures([3000] * 25, healthy_p50=2000)


class Emulators(unittest.TestCase):
    """Times have only lower bounds here, which no load on the machine can break."""

    PLAN = rented.Plan(disks.Caps(20, 500, 20), 1, 64 << 20, 10)

    def setUp(self) -> None:
        try:
            rented.check_machine(self.PLAN.disk_bytes)
        except Failure as failure:
            self.skipTest(str(failure))
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name).resolve()

    def test_a_disk_caps_and_counts_write_back(self) -> None:
        with (
            rented.state_directory(self.directory) as state,
            rented.mounted([state / "a"], state, self.PLAN) as (disk,),
        ):
            began = time.monotonic()
            cost = disks.cost([disk], lambda: {"size": (disk.directory / "file").write_bytes(bytes(20 * 10**6))})
            self.assertGreater(time.monotonic() - began, 0.9)
            self.assertAlmostEqual(cost["disk"]["written_bytes"], cost["size"], delta=10**6)
            self.assertGreaterEqual(cost["disk"]["writes"], cost["size"] / disks.REQUEST_BYTES_MAX)
            with open(disk.directory / "file", "r+b", buffering=0) as file:
                file.write(b"kept")
                began, flushes = time.monotonic(), disk.counters()["flushes"]
                os.fdatasync(file.fileno())
                self.assertGreaterEqual(time.monotonic() - began, 0.02)
                self.assertGreater(disk.counters()["flushes"], flushes)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                self.assertEqual(os.pread(file.fileno(), 5, 0), b"kept\0")
        self.assertEqual(list(self.directory.iterdir()), [])

    def test_the_next_set_up_removes_a_killed_one_and_no_living_one(self) -> None:
        command = [sys.executable, Path(__file__).parents[1] / "rented", "disks", "--count", "1", "--image-gb", "0.3"]
        command += ["--scale", "0.1", "--dir", self.directory]
        self.addCleanup(rented.remove_abandoned, self.directory)
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as keeper:
            try:
                mount_point = keeper.stdout.readline().strip().removeprefix("export RENTED_DISKS=")
                with rented.state_directory(self.directory):
                    self.assertIn(mount_point, disks.mounts(1))
            finally:
                keeper.kill()
        with rented.state_directory(self.directory):
            self.assertEqual([path for path in disks.mounts(1) if path.startswith(str(self.directory))], [])
        self.assertEqual(list(self.directory.iterdir()), [])

    def test_the_delay_stays_in_its_own_namespace(self) -> None:
        usual = os.readlink("/proc/thread-self/ns/net")
        with network.delayed([21001], self.PLAN.round_trip_ms, self.directory):
            self.assertNotEqual(os.readlink("/proc/thread-self/ns/net"), usual)
            self.assertGreater(network.round_trip_ms(21001), 0.95 * self.PLAN.round_trip_ms)
        self.assertEqual(os.readlink("/proc/thread-self/ns/net"), usual)
