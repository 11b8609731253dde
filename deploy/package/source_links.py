"""Rewrites the packaged manual's links to files that only the sources have. Each becomes its text and that path.

Usage: PYTHONPATH=docs/theme source_links.py DIRECTORY

DIRECTORY has the layout of the repository. The manual's site treats such links in the same way.
"""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path
from urllib.parse import urlsplit

from repository_links import CODE_OR_LINK


def rewrite_page(page: Path, directory: Path) -> None:
    def rewrite(match: re.Match[str]) -> str:
        text, target = match["text"], urlsplit(match["target"] or "")
        if target.scheme or not target.path or (page.parent / target.path).exists():
            return match[0]
        path = os.path.relpath(page.parent / target.path, directory)
        place = f"`{path}` in the sources"
        return place if text.strip("`/") == path else f"{text} ({place})"

    page.write_text(CODE_OR_LINK.sub(rewrite, page.read_text(encoding="utf-8")), encoding="utf-8")


def main() -> None:
    directory = Path(sys.argv[1])
    for page in directory.rglob("*.md"):
        rewrite_page(page, directory)


if __name__ == "__main__":
    main()
