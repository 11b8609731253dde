"""Writes the metadata files of the wheel from pyproject.toml. `wheel pack` adds RECORD and makes the archive.

Usage: wheel_metadata.py PYPROJECT DIST_INFO VERSION PLATFORM_TAG...

Python's build backends would do this too, but each would have to be downloaded for every build.
"""

import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

# The keys of [project] that hold a string or a list of strings, with their headers in METADATA.
HEADERS = {
    "name": "Name",
    "description": "Summary",
    "license": "License",
    "requires-python": "Requires-Python",
    "classifiers": "Classifier",
    "dependencies": "Requires-Dist",
}
OTHER_KEYS = {"dynamic", "entry-points", "keywords", "optional-dependencies"}


def metadata(project: dict[str, Any], version: str) -> Iterator[str]:
    yield "Metadata-Version: 2.1"
    yield f"Version: {version}"
    for key, header in HEADERS.items():
        values = project.get(key, [])
        if isinstance(values, dict):
            sys.exit(f"error: project.{key} in pyproject.toml must not be a table")
        for value in [values] if isinstance(values, str) else values:
            yield f"{header}: {value}"
    if "keywords" in project:
        yield f"Keywords: {','.join(project['keywords'])}"
    for extra, requirements in project.get("optional-dependencies", {}).items():
        yield f"Provides-Extra: {extra}"
        for requirement in requirements:
            yield f'Requires-Dist: {requirement}; extra == "{extra}"'


def entry_points(project: dict[str, Any]) -> Iterator[str]:
    for group, entries in project.get("entry-points", {}).items():
        yield f"[{group}]"
        for name, target in entries.items():
            yield f"{name} = {target}"


def wheel(platforms: list[str]) -> Iterator[str]:
    yield "Wheel-Version: 1.0"
    yield "Generator: highwater"
    yield "Root-Is-Purelib: false"
    for platform in platforms:
        yield f"Tag: py3-none-{platform}"


def main() -> None:
    pyproject, dist_info, version, *platforms = sys.argv[1:]
    project = tomllib.loads(Path(pyproject).read_text(encoding="utf-8"))["project"]
    if unknown := project.keys() - HEADERS.keys() - OTHER_KEYS:
        sys.exit(f"error: {__file__} cannot write these keys of pyproject.toml: {', '.join(sorted(unknown))}")
    files = {"METADATA": metadata(project, version), "entry_points.txt": entry_points(project), "WHEEL": wheel(platforms)}
    for name, lines in files.items():
        Path(dist_info, name).write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")


if __name__ == "__main__":
    main()
