"""The configuration of Sphinx for `make docs`. The pages stay plain Markdown, which a forge shows too."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import Any

from componentbase.version import VERSION

ROOT = Path(__file__).resolve().parents[1]
sys.path.append(str(ROOT / "docs"))  # for course.py, and the extension in sourcepages.py

project = "Hardway"
release = VERSION
extensions = ["myst_parser", "sphinx_copybutton", "sourcepages"]
root_doc = "README"
exclude_patterns = [".*", "build", "dist"]
myst_heading_anchors = 4
highlight_language = "none"  # of indented blocks
smartquotes = False  # they would turn the dashes of a flag into one
html_theme = "furo"
html_title = f"Hardway {VERSION}"
html_show_copyright = False
html_copy_source = False
html_static_path = ["site.css"]
html_css_files = ["site.css"]
# In all pages, a block of the language `text` is output, which nobody wants to paste.
copybutton_selector = "div:not(.highlight-text) > div.highlight > pre"


def _sections() -> dict[str, list[str]]:
    """The sidebar: the sections of the manual's index with their pages, the course, and the designs."""
    from course import sidebar

    _, *parts = re.split(r"(?m)^## (.+)", (ROOT / "docs/README.md").read_text())
    sections = {"Manual": ["docs/README"]}
    for title, rows in zip(parts[::2], parts[1::2], strict=True):
        pages = dict.fromkeys(re.findall(r"\]\(([^)#]+)\.md\)", rows))
        sections[title] = [str((ROOT / "docs" / page).resolve().relative_to(ROOT)) for page in pages]
    return sections | sidebar() | {"Design": ["**/DESIGN", "apimachinery/**/README", "tests/**/README"]}


def _toctree(pages: list[str], caption: str = "") -> str:
    options = [":hidden:", ":glob:", *([f":caption: {caption}"] if caption else [])]
    return "\n".join(["\n\n```{toctree}", *options, "", *pages, "```\n"])


def _add_navigation(_app: Any, page: str, source: list[str]) -> None:
    children = {"docs/adr/README": "*", "bench/README": "*/README"}
    if page == root_doc:
        source[0] += "".join(_toctree(pages, title) for title, pages in _sections().items())
    elif page in children:
        source[0] += _toctree([children[page]])


def _add_start_page(app: Any, error: Exception | None) -> None:
    if error is None:
        (app.outdir / "index.html").write_bytes((app.outdir / f"{root_doc}.html").read_bytes())


def setup(app: Any) -> None:
    app.connect("source-read", _add_navigation)
    app.connect("build-finished", _add_start_page)
