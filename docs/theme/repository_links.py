"""An mdBook preprocessor for the links that work only in the repository.

The site has neither the files outside of docs/ nor listings of directories. A link to one of them becomes its text,
followed by the path in the repository.
"""

import json
import posixpath
import re
import sys
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

# Code is matched too, so that brackets within it are not taken for links.
CODE_OR_LINK = re.compile(
    r"^ *```.*?^ *```|`[^`\n]*`|(?<!!)\[(?P<text>(?:`[^`\n]*`|[^][`])+)\]\((?P<target>[^)\s]+)\)",
    re.MULTILINE | re.DOTALL,
)


def rewrite_page(content: str, page: str, repository: Path) -> str:
    """Returns the page's Markdown for the site. `page` is its path below docs/."""

    def rewrite(match: re.Match[str]) -> str:
        text, target = match["text"], urlsplit(match["target"] or "")
        if target.scheme or not target.path:
            return match[0]
        path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), target.path))
        if not path.startswith("docs/") or (repository / path).is_dir():
            return f"`{path}`" if text.strip("`/") == path else f"{text} (`{path}`)"
        if posixpath.basename(path) == "README.md":
            # mdBook renames these pages, but not the links to them.
            return f"[{text}]({match['target'].replace('README.md', 'index.md')})"
        return match[0]

    return CODE_OR_LINK.sub(rewrite, content)


def rewrite_chapters(items: list[Any], repository: Path) -> None:
    """Rewrites the pages among mdBook's items, which also hold the titles of parts and separators."""
    for item in items:
        if isinstance(item, dict) and (chapter := item.get("Chapter")):
            chapter["content"] = rewrite_page(chapter["content"], chapter["source_path"], repository)
            rewrite_chapters(chapter["sub_items"], repository)


# mdBook first calls with `supports RENDERER`, and takes the exit code 0 for a yes.
if __name__ == "__main__" and len(sys.argv) == 1:
    context, book = json.load(sys.stdin)
    rewrite_chapters(book["items"], Path(context["root"]).resolve().parent)
    json.dump(book, sys.stdout)
