#!/usr/bin/env python3
"""Prints the licence texts of all third-party code in the binary, from cargo's copies of the crates.

Usage: licenses.py x86_64|aarch64 [--list]

With --list it prints only a table of the crates. The console's scripts and styles are our own, so they add nothing.
"""

from __future__ import annotations

import html
import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

Crate = dict[str, Any]

MANIFEST = Path(__file__).resolve().parents[2] / "Cargo.toml"
LICENSE_NAME = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
# The code in these directories is not linked, and may have another licence.
UNLINKED_DIRECTORIES = {"benches", "contrib", "examples", "programs", "tests"}
# zstd offers the GPL in this file as an alternative to its BSD licence, which we choose.
DECLINED_FILE = "zstd/COPYING"
INTRODUCTION = """\
Third-party licences

The program highwater contains Rust's standard library and the crates below, some of which bring C libraries along.
The crates are unchanged. Rust's package registry has the source code of each one under its name and version.
The licence texts follow the list. A text that several crates share stands only once.
"""


def output_of(*command: str) -> str:
    """Returns a command's standard output. The directory decides which toolchain rustup uses."""
    done = subprocess.run(command, cwd=MANIFEST.parent, stdout=subprocess.PIPE, encoding="utf-8", check=False)
    if done.returncode != 0:
        sys.exit(f"error: {command[0]} {command[1]} failed")
    return done.stdout


def linked_crates(target: str) -> list[Crate]:
    """Returns the crates that a build with the default features links. Macros, build scripts and tests add none."""
    # `cargo metadata` alone would also count the features that only tests turn on.
    tree = output_of(
        *("cargo", "tree", "--quiet", "--locked", "--package", "highwater", "--edges", "normal,no-proc-macro"),
        *("--target", target, "--color", "never", "--prefix", "none"),
    )
    metadata = output_of("cargo", "metadata", "--quiet", "--locked", "--format-version=1", "--filter-platform", target)
    crates = {f"{crate['name']} v{crate['version']}": crate for crate in json.loads(metadata)["packages"]}
    linked = [crates[key] for key in sorted({" ".join(line.split()[:2]) for line in tree.splitlines()})]
    # Our own crates have no source.
    return [crate for crate in linked if crate["source"]]


def is_license(path: Path) -> bool:
    """Tells whether a path within a crate is a licence or a notice that applies to the linked code."""
    if path.suffix == ".rs" or path.as_posix() == DECLINED_FILE or UNLINKED_DIRECTORIES & set(path.parts):
        return False
    return any(LICENSE_NAME.match(name) for name in (path.name, path.parent.name))


def texts_of(crate: Crate, rust_docs: Path) -> dict[str, str]:
    """Returns a crate's licence texts by their origin. A crate without any gets the text of a licence that it names."""
    directory = Path(crate["manifest_path"]).parent
    texts = {
        path.relative_to(directory).as_posix(): path.read_text(encoding="utf-8", errors="replace")
        for path in sorted(directory.rglob("*"))
        if is_license(path.relative_to(directory)) and path.is_file()
    }
    if texts:
        return texts
    for choice in sorted(re.split(r" OR |/", crate["license"] or "")):
        standard = rust_docs / "licenses" / f"{choice}.txt"
        if standard.is_file():
            origin = f"the standard text of {choice}, because the crate has no licence file"
            return {origin: standard.read_text(encoding="utf-8")}
    sys.exit(
        f"error: {crate['name']} {crate['version']} has no licence file, and {rust_docs / 'licenses'} has no text for "
        f"its licence '{crate['license']}'; use a version of the crate that has one"
    )


def standard_library_notices(rust_docs: Path) -> str:
    """Returns the notices that come with the compiler, as plain text."""
    page = rust_docs / "COPYRIGHT-library.html"
    if not page.is_file():
        sys.exit(f"error: {page} is missing; use a Rust that rustup has installed")
    body = page.read_text(encoding="utf-8").partition("<body>")[2]
    return re.sub(r"\n\s*\n", "\n\n", html.unescape(re.sub(r"<[^>]*>", "", body)))


def document(crates: list[Crate]) -> str:
    rust_docs = Path(output_of("rustc", "--print", "sysroot").strip(), "share/doc/rust")
    parts = [INTRODUCTION]
    origins_by_text: dict[str, list[str]] = {}
    for crate in crates:
        name = f"{crate['name']} {crate['version']}"
        fields = {
            "Crate": name,
            "Licence": crate["license"],
            "Authors": ", ".join(crate["authors"]),
            "Repository": crate["repository"],
        }
        parts.append("".join(f"{field}: {value}\n" for field, value in fields.items() if value))
        for origin, text in texts_of(crate, rust_docs).items():
            origins_by_text.setdefault(text.strip("\n"), []).append(f"{name}: {origin}")
    origins_by_text[standard_library_notices(rust_docs).strip()] = ["Rust's standard library"]
    for text, origins in origins_by_text.items():
        parts.append("\n".join(["=" * 80, *origins, "-" * 80, text, ""]))
    return "\n".join(parts)


def table(crates: list[Crate]) -> str:
    rows = [f"{crate['name']}\t{crate['version']}\t{crate['license'] or ''}\n" for crate in crates]
    return "".join(["crate\tversion\tlicence\n", *rows])


def main() -> None:
    if sys.argv[1:2] not in (["x86_64"], ["aarch64"]) or sys.argv[2:] not in ([], ["--list"]):
        sys.exit("usage: licenses.py x86_64|aarch64 [--list]")
    crates = linked_crates(f"{sys.argv[1]}-unknown-linux-gnu")
    sys.stdout.buffer.write((table(crates) if sys.argv[2:] else document(crates)).encode())


if __name__ == "__main__":
    main()
