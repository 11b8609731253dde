"""Turns the results of a sitting into Markdown."""

import math
from collections.abc import Callable
from statistics import median

from .cases import CASES, SYSTEMS

# A JVM that spends more of its CPU time on compiling is not warm.
COMPILER_SHARE_MAX = 0.05
Figure = Callable[[dict], float]


def cpu_per_gb(result: dict) -> float:
    return result["cpu_seconds"] / result["total_bytes"] * 1e9


def cpu_per_record(result: dict) -> float:
    return result["cpu_seconds"] / result["total_records"] * 1e6


def compiler_share(result: dict) -> float:
    return result["compiler_seconds"] / max(result["cpu_seconds"], 0.01)


def megabytes(result: dict) -> float:
    return result["megabytes_per_second"]


def records(result: dict) -> float:
    return result["records_per_second"]


def percentile(name: str) -> Figure:
    return lambda result: result["latency_ms"][name] or math.inf


ROWS: list[tuple[str, str, Figure]] = [
    ("bulk", "batches of 512 KiB, MB/s", megabytes),
    ("bulk", "CPU, s/GB", cpu_per_gb),
    ("bulk", "memory, MB", lambda result: result["memory_mb"]),
    ("small", "100 B in batches of 16 KiB, records/s", records),
    ("small", "CPU, s/GB", cpu_per_gb),
    ("single", "60 clients wait for each record, records/s", records),
    ("single", "CPU, µs a record", cpu_per_record),
    ("latency", "2,000 records/s, p50 ms", percentile("p50")),
    ("latency", "p99 ms", percentile("p99")),
    ("latency", "CPU, µs a record", cpu_per_record),
    ("latency", "context switches a record", lambda result: result["switches"] / result["total_records"]),
    ("many", "1,000 clients and partitions, 10,000 records/s, p50 ms", percentile("p50")),
    ("many", "p99 ms", percentile("p99")),
    ("many", "CPU, µs a record", cpu_per_record),
    ("many", "memory, MB", lambda result: result["memory_mb"]),
    ("consume", "from the page cache, MB/s", megabytes),
    ("consume", "CPU, s/GB", cpu_per_gb),
    ("tls", "`bulk` with TLS everywhere, MB/s", megabytes),
    ("tls", "CPU, s/GB", cpu_per_gb),
    ("librdkafka", "records of 1 KiB, MB/s", megabytes),
    ("librdkafka", "CPU, s/GB", cpu_per_gb),
    ("java", "records of 100 B, records/s", records),
    ("java", "CPU, s/GB", cpu_per_gb),
    ("sustained", "`bulk` with retention and two consumers, MB/s produced", megabytes),
    ("sustained", "the same in the run's slowest tenth", lambda result: min(result["tenths_megabytes_per_second"])),
    ("sustained", "MB/s consumed by both", lambda result: result["consumed_megabytes_per_second"]),
    ("sustained", "ack p99 ms", lambda result: result["ack_latency_ms"]["p99"]),
    ("sustained", "following consumer, p99 ms behind", percentile("p99")),
    ("sustained", "lagging consumer, most seconds behind", lambda result: result["lag_seconds_max"]),
    ("sustained", "CPU, s/GB produced", cpu_per_gb),
    ("sustained", "peak memory, MB", lambda result: result["memory_peak_mb"]),
    ("sustained", "peak disk space, GB", lambda result: result["disk_peak_gb"]),
]
RATIOS = [
    ("page cache ÷ Kafka", "page-cache", "kafka"),
    ("synced ÷ Kafka", "synced", "kafka"),
    ("synced ÷ older", "synced", "older"),
]


def shown(number: float) -> str:
    """Rounds to three digits from 10 on, and to two below."""
    if number <= 0:
        return "0"
    decimals = (2 if number >= 10 else 1) - math.floor(math.log10(number))
    return f"{round(number, decimals):,.{max(decimals, 0)}f}"


def fell_behind(result: dict) -> bool:
    rate = CASES[result["case"]].rate
    return bool(rate) and (
        result["unsent_records"] > 0 or records(result) < 0.9 * rate or percentile("p50")(result) > 500
    )


class Results:
    def __init__(self, rounds: list[dict]) -> None:
        self.rounds = rounds

    def of(self, case: str, system: str) -> list[dict]:
        return [result for result in self.rounds if (result["case"], result["system"]) == (case, system)]

    def median(self, case: str, system: str, figure: Figure) -> float | None:
        """Returns the median of the rounds that kept their rate, if at least half of them did."""
        done = [result for result in self.of(case, system) if "failure" not in result]
        kept = [result for result in done if not fell_behind(result)]
        return median(map(figure, kept)) if kept and 2 * len(kept) >= len(done) else None

    def cell(self, case: str, system: str, figure: Figure) -> str:
        if (number := self.median(case, system, figure)) is not None:
            return shown(number)
        rounds = self.of(case, system)
        return "–" if not rounds else "failed" if all("failure" in result for result in rounds) else "falls behind"

    def remarks(self) -> list[str]:
        found = []
        for case, system in dict.fromkeys((result["case"], result["system"]) for result in self.rounds):
            rounds = self.of(case, system)
            done = [result for result in rounds if "failure" not in result]
            behind, share = sum(map(fell_behind, done)), median([*map(compiler_share, done)] or [0])
            facts = [
                (len(done) < len(rounds), f"{len(rounds) - len(done)} of {len(rounds)} rounds failed"),
                (0 < behind < len(done), f"{behind} of {len(done)} rounds fell behind"),
                (errors := sum(result["errors"] for result in done), f"{errors:,} errors"),
                (share > COMPILER_SHARE_MAX, f"the JVMs' compilers still took {share:.0%} of the CPU time"),
            ]
            if texts := [text for applies, text in facts if applies]:
                found.append(f"- `{case}`, {SYSTEMS[system].title}: {'; '.join(texts)}.")
        return found


def ratio(above: float | None, below: float | None) -> str:
    return shown(above / below) if above and below else "–"


def markdown(conditions: dict, rounds: list[dict]) -> str:
    results = Results(rounds)
    systems = [name for name in SYSTEMS if any(result["system"] == name for result in rounds)]
    ratios = [(title, above, below) for title, above, below in RATIOS if above in systems and below in systems]
    rows = [["case", "figure", *(SYSTEMS[name].title for name in systems), *(title for title, _, _ in ratios)]]
    rows.append(["---"] * 2 + ["--:"] * (len(systems) + len(ratios)))
    last_case = None
    for case, label, figure in ROWS:
        if not any(result["case"] == case for result in rounds):
            continue
        cells = [results.cell(case, name, figure) for name in systems]
        cells += [
            ratio(results.median(case, above, figure), results.median(case, below, figure))
            for _, above, below in ratios
        ]
        rows.append([f"`{case}`" if case != last_case else "", label, *cells])
        last_case = case
        if (case, figure) == ("tls", cpu_per_gb):
            costs = [
                ratio(results.median("tls", name, figure), results.median("bulk", name, figure)) for name in systems
            ]
            rows.append(["", "CPU ÷ that of `bulk`", *costs, *["–"] * len(ratios)])
    table = "\n".join(f"| {' | '.join(row)} |" for row in rows)
    facts = "\n".join(
        ["| condition | value |", "|---|---|", *(f"| {name} | {value} |" for name, value in conditions.items())]
    )
    return "\n\n".join(part for part in (table, "\n".join(results.remarks()), facts) if part) + "\n"
