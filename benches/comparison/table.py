"""Turns the results of a sitting into Markdown."""

import math
from collections.abc import Callable
from statistics import median

from . import sick, warming
from .cases import CASES, SYSTEMS

Figure = Callable[[dict], float]


def cpu_per_gb(result: dict) -> float:
    return result["cpu_seconds"] / result["total_bytes"] * 1e9


def cpu_per_record(result: dict) -> float:
    return result["cpu_seconds"] / result["total_records"] * 1e6


def demand(result: dict) -> float:
    """Returns the share of a disk's caps that the acked rate needs in the long run. Above 1, the page cache grew."""
    disk, caps, runs_per_second = result["disk"], result["caps"], records(result) / result["total_records"]
    return runs_per_second * max(
        (disk["written_bytes"] + disk["read_bytes"]) / (caps["megabytes_per_second"] * 1e6),
        (disk["writes"] + disk["reads"]) / caps["writes_per_second"],
    )


def lasting_megabytes(result: dict) -> float:
    return megabytes(result) / max(demand(result), 1)


def disk_rate(counter: str, rate: Figure) -> Figure:
    return lambda result: result["disk"][counter] / result["total_bytes"] * rate(result) * 1e6


def disk_bytes_per_byte(result: dict) -> float:
    return result["disk"]["written_bytes"] / result["total_bytes"]


def megabytes(result: dict) -> float:
    return result["megabytes_per_second"]


def records(result: dict) -> float:
    return result["records_per_second"]


def recovery_seconds(result: dict) -> float:
    return math.inf if result["recovery_seconds"] is None else result["recovery_seconds"]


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
    (
        "sick",
        f"{sick.RECORDS_PER_SECOND} records/s, p50 ms with healthy nodes",
        lambda result: result["healthy_p50_ms"],
    ),
    ("sick", "with a node that runs 30 ms in every 330", lambda result: result["sick_p50_ms"]),
    ("sick", "with ÷ without", lambda result: result["sick_p50_ms"] / result["healthy_p50_ms"]),
    ("sick", "p99 ms with it", lambda result: result["sick_p99_ms"]),
    ("sick", f"seconds until p50 is back within {sick.RECOVERED_FACTOR} ×", recovery_seconds),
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
# The columns of the rented tables: the suffix of the case that has the figure, the heading, and the figure.
LIBRARY_COLUMNS: list[tuple[str, str, Figure]] = [
    ("", "sustained MB/s", lasting_megabytes),
    ("", "÷ cap", lambda result: lasting_megabytes(result) / result["caps"]["megabytes_per_second"]),
    ("", "disk bytes for a byte", disk_bytes_per_byte),
    ("", "writes/s", disk_rate("writes", lasting_megabytes)),
    ("", "flushes/s", disk_rate("flushes", lasting_megabytes)),
    ("", "cores busy, %", lambda result: 100 * result["busy_share"]),
    ("@50%", "half rate, MB/s", megabytes),
    ("@50%", "p50 ms", percentile("p50")),
    ("@50%", "p99 ms", percentile("p99")),
]
DISK_COST_COLUMNS: list[tuple[str, str, Figure]] = [
    ("", "MB/s", megabytes),
    ("", "disk bytes for a byte", disk_bytes_per_byte),
    ("", "writes/s", disk_rate("writes", megabytes)),
    ("", "flushes/s", disk_rate("flushes", megabytes)),
    ("", "ack p50 ms", percentile("p50")),
    ("", "ack p99 ms", percentile("p99")),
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
    if number == math.inf:
        return "never"
    decimals = (2 if number >= 10 else 1) - math.floor(math.log10(number))
    return f"{round(number, decimals):,.{max(decimals, 0)}f}"


def fell_behind(result: dict) -> bool:
    rate = result.get("rate") or CASES[result["case"]].rate
    return bool(rate) and (
        result["unsent_records"] > 0 or records(result) < 0.9 * rate or percentile("p50")(result) > 500
    )


def is_cold(result: dict) -> bool:
    """Returns whether a run had a JVM that was not known to be warm."""
    return "failure" not in result and not result.get("is_warm", SYSTEMS[result["system"]].server != "kafka")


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

    def is_warm(self, case: str, system: str) -> bool:
        return not any(map(is_cold, self.of(case, system)))

    def ratio(self, case: str, above: str, below: str, figure: Figure) -> str:
        if not (self.is_warm(case, above) and self.is_warm(case, below)):
            return "cold JVM"
        return ratio(self.median(case, above, figure), self.median(case, below, figure))

    def remarks(self) -> list[str]:
        found = []
        for case, system in dict.fromkeys((result["case"], result["system"]) for result in self.rounds):
            rounds = self.of(case, system)
            done = [result for result in rounds if "failure" not in result]
            behind, share = sum(map(fell_behind, done)), median([*map(warming.compiler_share, done)] or [0])
            facts = [
                (len(done) < len(rounds), f"{len(rounds) - len(done)} of {len(rounds)} rounds failed"),
                (0 < behind < len(done), f"{behind} of {len(done)} rounds fell behind"),
                (errors := sum(result["errors"] for result in done), f"{errors:,} errors"),
                (behind == len(done) > 0 and CASES[case].part_of, "it fell behind"),
                (not self.is_warm(case, system), f"the JVMs were not warm, and their compilers took {share:.0%}"),
            ]
            if texts := [text for applies, text in facts if applies]:
                found.append(f"- `{case}`, {SYSTEMS[system].title}: {'; '.join(texts)}.")
        return found


def ratio(above: float | None, below: float | None) -> str:
    return shown(above / below) if above and below and math.inf not in (above, below) else "–"


def systems_and_ratios(rounds: list[dict]) -> tuple[list[str], list[tuple[str, str, str]]]:
    systems = [name for name in SYSTEMS if any(result["system"] == name for result in rounds)]
    return systems, [(title, above, below) for title, above, below in RATIOS if above in systems and below in systems]


def layout(headings: list[str], rows: list[list[str]]) -> str:
    """Returns a table with two columns of text, or nothing if it has no rows."""
    rule = ["---"] * 2 + ["--:"] * (len(headings) - 2)
    return "\n".join(f"| {' | '.join(row)} |" for row in [headings, rule, *rows]) if rows else ""


def standard_table(rounds: list[dict]) -> str:
    """Returns a row for each figure, and a column for each system."""
    results, (systems, ratios) = Results(rounds), systems_and_ratios(rounds)
    rows, last_case = [], None
    for case, label, figure in ROWS:
        if not any(result["case"] == case for result in rounds):
            continue
        cells = [results.cell(case, name, figure) for name in systems]
        cells += [results.ratio(case, above, below, figure) for _, above, below in ratios]
        rows.append([f"`{case}`" if case != last_case else "", label, *cells])
        last_case = case
        if (case, figure) == ("tls", cpu_per_gb):
            costs = [
                ratio(results.median("tls", name, figure), results.median("bulk", name, figure))
                if results.is_warm("tls", name) and results.is_warm("bulk", name)
                else "cold JVM"
                for name in systems
            ]
            rows.append(["", "CPU ÷ that of `bulk`", *costs, *["–"] * len(ratios)])
    return layout(
        ["case", "figure", *(SYSTEMS[name].title for name in systems), *(title for title, *_ in ratios)], rows
    )


def rented_table(rounds: list[dict], columns: list[tuple[str, str, Figure]]) -> str:
    """Returns rows for each case and system, and a column for each figure."""
    results, rows = Results(rounds), []
    for case in CASES:
        systems, ratios = systems_and_ratios([result for result in rounds if result["case"] == case])
        if CASES[case].part_of or not systems:
            continue
        for name in systems:
            cells = [results.cell(case + suffix, name, figure) for suffix, _, figure in columns]
            rows.append([f"`{case}`" if name == systems[0] else "", SYSTEMS[name].title, *cells])
        for title, above, below in ratios:
            rows.append(["", title, *(results.ratio(case + end, above, below, figure) for end, _, figure in columns)])
    return layout(["rented case", "system", *(heading for _, heading, _ in columns)], rows)


def markdown(conditions: dict, rounds: list[dict]) -> str:
    standard, libraries, disk_costs = [], [], []
    for result in rounds:
        case = CASES[result["case"]]
        (libraries if case.library else disk_costs if case.is_rented else standard).append(result)
    measured = {f"as measured under {SYSTEMS[r['system']].title}": r["set_up"] for r in rounds if "set_up" in r}
    facts = [f"| {name} | {value} |" for name, value in (conditions | measured).items()]
    parts = [
        standard_table(standard),
        rented_table(libraries, LIBRARY_COLUMNS),
        rented_table(disk_costs, DISK_COST_COLUMNS),
        "\n".join(Results(rounds).remarks()),
        "\n".join(["| condition | value |", "|---|---|", *facts]),
    ]
    return "\n\n".join(part for part in parts if part) + "\n"
