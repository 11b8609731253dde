"""Follows the memory, the events and the ends of nodes while a crowd uses them."""

import collections
import re
import time

from .nodes import Node, total

MIB = 1 << 20
EVENTS = {
    "isr_shrinks_total": "ISR shrinks",
    "leader_elections_total": "elections of leaders",
    "broker_fencings_total": "fencings",
    "raft_term": "elections of the controller",
}
SHARE_METRIC = re.compile(r'memory_(used_bytes|refusals_total)\{share="(.*)"\}')


class NodeWatch:
    def __init__(self, node: Node) -> None:
        self.node, self.metrics = node, node.metrics()
        self.exit_codes: list[int] = []
        self.usage: dict[str, int] = {}
        self.peaks, self.share_peaks, self.refusals, self.events = (collections.Counter() for _ in range(4))
        self.slowest_scrape, self.failed_scrapes = 0.0, 0

    def sample(self) -> None:
        """Notes the node's memory. Starts the node again if it has ended, as a supervisor would."""
        if (code := self.node.process.poll()) is not None:
            print(f"node {self.node.number} has ended with code {code}")
            self.exit_codes.append(code)
            self.node.start()
        self.usage = self.node.cgroup.usage() if self.node.cgroup else {"heap": self.node.memory_bytes("RssAnon")}
        self.peaks |= collections.Counter(self.usage)

    def scrape(self) -> bool:
        began, metrics = time.monotonic(), self.node.metrics()
        self.slowest_scrape = max(self.slowest_scrape, time.monotonic() - began)
        if not metrics:
            self.failed_scrapes += 1
            return False
        for name in EVENTS:
            now, before = total(metrics, name), total(self.metrics, name)
            self.events[name] += int(now - before if now >= before else now)
        for found in filter(None, map(SHARE_METRIC.fullmatch, metrics)):
            highest = self.share_peaks if found[1] == "used_bytes" else self.refusals
            highest[found[2]] = max(highest[found[2]], int(metrics[found[0]]))
        self.metrics = metrics
        return True


def row(name: str, *cells: object) -> None:
    print(f"{name:<32}" + "".join(f"{cell:>13}" for cell in cells))


def report(watches: list[NodeWatch]) -> list[str]:
    """Prints the figures of the nodes, and returns the goals that they have missed."""
    print()
    row("", *(f"node {watch.node.number}" for watch in watches))
    row("ends", *(len(watch.exit_codes) for watch in watches))
    row("kills by the limit", *(watch.node.cgroup.kills() if watch.node.cgroup else "-" for watch in watches))
    for name, label in EVENTS.items():
        row(label, *(watch.events[name] for watch in watches))
    row("slowest /metrics, s", *(f"{watch.slowest_scrape:.1f}" for watch in watches))
    row("failed /metrics", *(watch.failed_scrapes for watch in watches))
    for use in watches[0].usage:
        row(f"peak MiB: {use}", *(watch.peaks[use] // MIB for watch in watches))
    for share in watches[0].share_peaks:
        refusals = sum(watch.refusals[share] for watch in watches)
        peaks = [f"{watch.share_peaks[share] / MIB:.1f}" for watch in watches]
        row(f"peak MiB: share {share}", *peaks, *[f"  {refusals} refusals"] * bool(refusals))
    misses = [f"node {watch.node.number} ended with {watch.exit_codes}" for watch in watches if watch.exit_codes]
    if shrinks := max(watch.events["isr_shrinks_total"] for watch in watches):
        misses.append(f"ISRs shrank {shrinks} times")
    return misses
