"""The accepted counts for a record, and their comparison with measured ones."""

import json
from pathlib import Path

from .nodes import Counts

ACCEPTED = Path(__file__).with_name("accepted.json")
TOLERANCE = 0.1
# A difference below this never matters, even beside a figure of zero.
NEGLIGIBLE = Counts(instructions=0, system_calls=0, disk_bytes=1)

# The counts by a path and a role, such as "single leader".
Figures = dict[str, Counts]


def load() -> Figures:
    rows = json.loads(ACCEPTED.read_text()) if ACCEPTED.exists() else {}
    return {name: Counts(**row) for name, row in rows.items()}


def store(figures: Figures) -> None:
    rows = (f'  "{name}": {json.dumps(Counts(*map(rounded, counts))._asdict())}' for name, counts in figures.items())
    ACCEPTED.write_text("{\n" + ",\n".join(rows) + "\n}\n")


def rounded(count: float) -> float:
    """Keeps four digits."""
    short = float(f"{count:.4g}")
    return int(short) if short.is_integer() else short


def compare(measured: Figures, accepted: Figures) -> tuple[list[str], list[str]]:
    """Returns a sentence for each count that is too high, and one for each that is much lower than accepted."""
    higher, lower = [], []
    for name, counts in measured.items():
        if name not in accepted:
            higher.append(f"{name}: no figures are accepted yet")
            continue
        for kind, now, before, negligible in zip(Counts._fields, counts, accepted[name], NEGLIGIBLE, strict=True):
            if abs(now - before) > max(before * TOLERANCE, negligible):
                change = f" ({now / before - 1:+.0%})" if before else ""
                sentence = (
                    f"{name}: {rounded(now):,} {kind.replace('_', ' ')} for a record instead of {before:,}{change}"
                )
                (higher if now > before else lower).append(sentence)
    return higher, lower


def table_row(name: str, counts: Counts, accepted: Counts | None) -> str:
    changes = [
        f"{now / before - 1:+.1%}" if before else "" for now, before in zip(counts, accepted or (0, 0, 0), strict=True)
    ]
    return f"{name:22}" + "".join(
        f"{rounded(now):>14,} {change:7}" for now, change in zip(counts, changes, strict=True)
    )


TABLE_HEAD = f"{'for a record':22}" + "".join(f"{kind.replace('_', ' '):>14} {'':7}" for kind in Counts._fields)
