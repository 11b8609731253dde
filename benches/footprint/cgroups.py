"""Memory cgroups of version 1 and 2, with a limit and without swap."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from comparison.machine import Failure

ROOT = Path("/sys/fs/cgroup")


class Cgroup:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.is_v1 = (directory / "memory.limit_in_bytes").exists()

    def limit(self, size_bytes: int) -> None:
        (self.directory / ("memory.limit_in_bytes" if self.is_v1 else "memory.max")).write_text(str(size_bytes))
        # Version 1 counts sockets only once they have a limit of their own. They never reach this one.
        others = {
            "memsw.limit_in_bytes": size_bytes,
            "swappiness": 0,
            "swap.max": 0,
            "kmem.tcp.limit_in_bytes": 1 << 40,
        }
        for name, value in others.items():
            if (path := self.directory / f"memory.{name}").exists():
                path.write_text(str(value))

    def launcher(self) -> list[object]:
        """Returns the words that run a command inside this cgroup."""
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', self.directory / "cgroup.procs"]

    def kills(self) -> int:
        return self.table("memory.oom_control" if self.is_v1 else "memory.events")["oom_kill"]

    def usage(self) -> dict[str, int]:
        """Returns bytes by their use. Clean pages of files are left out, because the kernel can take them back."""
        stat = self.table("memory.stat")
        if self.is_v1:
            heap, dirty = stat["rss"], stat["dirty"] + stat["writeback"]
            kernel, sockets = (
                int((self.directory / f"memory.{name}.usage_in_bytes").read_text()) for name in ("kmem", "kmem.tcp")
            )
        else:
            heap, dirty = stat["anon"], stat["file_dirty"] + stat["file_writeback"]
            kernel, sockets = stat.get("kernel", stat["slab"] + stat["kernel_stack"]), stat["sock"]
        kept = {"heap": heap, "sockets": sockets, "kernel": kernel}
        return {**kept, "all three": sum(kept.values()), "dirty pages": dirty}

    def table(self, name: str) -> dict[str, int]:
        return {key: int(value) for key, value in map(str.split, (self.directory / name).read_text().splitlines())}


def parent() -> Path:
    """Returns this process's cgroup. In version 2 a cgroup with processes limits no children, so it is an ancestor."""
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in own:
        # A container may see its own cgroup at the mount point.
        directory = ROOT / "memory" / own["memory"].lstrip("/")
        return directory if directory.exists() else ROOT / "memory"
    directory = ROOT / own.get("", "").lstrip("/")
    for control in (path / "cgroup.subtree_control" for path in (directory, *directory.parents)):
        if control.exists() and "memory" in control.read_text().split():
            return control.parent
    raise Failure(f"no cgroup above {directory} has `memory` in cgroup.subtree_control")


@contextmanager
def limited(name: str, size_bytes: int) -> Iterator[Cgroup]:
    directory = parent() / name
    directory.mkdir()
    try:
        cgroup = Cgroup(directory)
        cgroup.limit(size_bytes)
        yield cgroup
    finally:
        directory.rmdir()
