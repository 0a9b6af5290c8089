"""A Sphinx extension: a link to a source file opens a page with its code. By default it would be a download.

If the text of the link is `function()` or `Class.method`, the link leads to that definition. So the Markdown
needs no line numbers, which each edit would outdate. On a forge, the same link opens the file.
"""

from __future__ import annotations

import ast
import functools
import html
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from docutils import nodes
from sphinx import addnodes
from sphinx.util import logging

LANGUAGES = {".py": "python", ".go": "go", ".sh": "bash"}
FUNCTION = re.compile(r"\w+\(\)|[A-Z]\w*\.\w+")
STYLE = """<style>
@media (min-width: 85em) { .content { width: 62em } .toc-drawer { display: none } }
pre > span:target { display: block; background: #fc04; scroll-margin-top: 5em }
</style>"""

_linked_files: set[str] = set()  # complete, because `make docs` reads all pages each time


@functools.cache
def _lines_of_functions(file: Path) -> dict[str, int]:
    """The first line of each function and method, by the name that a link gives it."""
    lines = {}
    for node in ast.parse(file.read_text()).body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            lines[f"{node.name}()"] = node.lineno
        elif isinstance(node, ast.ClassDef):
            for member in node.body:
                if isinstance(member, ast.FunctionDef | ast.AsyncFunctionDef):
                    lines[f"{node.name}.{member.name}"] = member.lineno
    return lines


def _anchor(link: Any, file: Path) -> str:
    """The anchor of the function that a link names. It is empty for a link to the whole file."""
    name = link.astext()
    if file.suffix != ".py" or not FUNCTION.fullmatch(name):
        return ""
    line = _lines_of_functions(file).get(name)
    if line is None:
        logging.getLogger(__name__).warning("%s does not define %s", file, name, location=link)
        return ""
    return f"#line-{line}"


def _replace_downloads(app: Any, document: Any) -> None:
    page = app.env.docname
    for link in list(document.findall(addnodes.download_reference)):
        name, path = app.env.relfn2path(link["reftarget"], page)
        file = Path(path)
        if file.suffix in LANGUAGES and file.is_file():
            _linked_files.add(name)
            address = app.builder.get_relative_uri(page, f"source/{name}") + _anchor(link, file)
            link.replace_self(nodes.reference("", "", *link.children, refuri=address, internal=True))


def _source_pages(app: Any) -> Iterator[tuple[str, dict[str, str], str]]:
    for name in sorted(_linked_files):
        file = app.srcdir / name
        code = app.builder.highlighter.highlight_block(
            file.read_text(), LANGUAGES[file.suffix], force=True, linenos="inline", linespans="line"
        )
        title = html.escape(name)
        yield f"source/{name}", {"title": title, "body": f"{STYLE}<h1>{title}</h1>{code}"}, "page.html"


def setup(app: Any) -> None:
    app.connect("doctree-read", _replace_downloads, priority=400)  # before Sphinx collects the downloads
    app.connect("html-collect-pages", _source_pages)
