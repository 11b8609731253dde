"""Draws the latency of the rented cases against their load, as an SVG file. Needs matplotlib."""

from pathlib import Path

from . import loads
from .cases import CASES, SYSTEMS
from .table import Results, percentile

# The background is transparent. These colours have a contrast of at least 3 : 1 to white and to GitHub's dark page.
INK = "#7d8590"
LOOKS = {"kafka": ("#d4700a", "s"), "synced": ("#2f81f7", "o"), "older": ("#a371f7", "^")}
LINES = {"p99": {"linestyle": "-", "markersize": 4.5}, "p50": {"linestyle": ":", "markersize": 3}}
TITLES = {"java": "Java", "librdkafka": "librdkafka"}
STYLE = {
    **dict.fromkeys(["text.color", "axes.labelcolor", "axes.edgecolor", "xtick.color", "ytick.color"], INK),
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.titlesize": 11,
    "grid.color": INK,
    "grid.alpha": 0.25,
    "svg.fonttype": "none",
    "font.sans-serif": ["DejaVu Sans", "Helvetica", "Arial"],
    # The same results give the same file.
    "svg.hashsalt": "",
}


def points(results: Results, sustained_case: str, system: str, name: str) -> list[tuple[float, float]]:
    """Returns MB/s and milliseconds, for the rates that the system kept with warm JVMs."""
    found = []
    for case in CASES:
        if CASES[case].part_of == sustained_case and results.is_warm(case, system):
            rate = results.median(case, system, lambda result: result["rate"] * loads.RECORD_BYTES / 1e6)
            if rate is not None:
                found.append((rate, results.median(case, system, percentile(name))))
    return sorted(found)


def write(rounds: list[dict], file: Path) -> bool:
    """Returns whether there was anything to draw."""
    results = Results(rounds)
    curves = {
        (case.library, case.partitions, system, name): found
        for case_name, case in CASES.items()
        for system in LOOKS
        for name in LINES
        if (found := points(results, case_name, system, name))
    }
    if not curves:
        return False
    from matplotlib import rc_context, ticker
    from matplotlib.figure import Figure

    libraries, counts = (sorted({key[n] for key in curves}) for n in (0, 1))
    with rc_context(STYLE):
        figure = Figure(figsize=(max(3 * len(counts), 7), 2.6 * len(libraries) + 0.9), layout="constrained")
        panels = figure.subplots(len(libraries), len(counts), sharex=True, sharey=True, squeeze=False)
        legend = {}
        for (library, partitions, system, name), found in curves.items():
            panel, (colour, marker) = panels[libraries.index(library)][counts.index(partitions)], LOOKS[system]
            panel.set_title(f"{TITLES[library]}, {partitions:,} partitions")
            (legend[f"{SYSTEMS[system].title}: {name}"],) = panel.plot(
                *zip(*found), color=colour, marker=marker, **LINES[name]
            )
        for panel in panels.flat:
            panel.set_yscale("log")
            panel.set_xlim(left=0)
            panel.yaxis.set_major_locator(ticker.LogLocator(subs=(1, 2, 5)))
            panel.yaxis.set_major_formatter("{x:,g}")
            panel.yaxis.set_minor_locator(ticker.NullLocator())
            panel.grid()
        figure.supxlabel("load, MB/s", fontsize=11)
        figure.supylabel("from producer to consumer, ms", fontsize=11)
        figure.legend(legend.values(), legend.keys(), loc="outside upper center", ncols=len(legend) // 2, frameon=False)
        figure.savefig(file, format="svg", transparent=True, metadata={"Date": None, "Creator": None})
    return True
