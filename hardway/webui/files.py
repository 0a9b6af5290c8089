"""The files of the page, and the headers that they are sent with."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

FOLDER = Path(__file__).parent / "page"
MEDIA = {".html": "text/html", ".js": "text/javascript", ".css": "text/css"}
# Scripts and connections of this origin only. Users' text in an object can never become a script.
POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
HEADERS = {
    "Content-Security-Policy": POLICY,
    "Cache-Control": "no-cache",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
}


def names() -> Mapping[str, Path]:
    """Each file by its path in the page's address. The empty path is the page itself."""
    found = {
        str(path.relative_to(FOLDER)): path for path in sorted(FOLDER.rglob("*")) if path.suffix in MEDIA
    }
    return {"": FOLDER / "index.html"} | found


def find(path: str) -> tuple[str, bytes] | None:
    """The media type and the content of a file, or None if the page has no such file."""
    file = names().get(path)
    return None if file is None else (f"{MEDIA[file.suffix]}; charset=utf-8", file.read_bytes())
