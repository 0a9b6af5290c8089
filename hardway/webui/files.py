"""The web UI's static files, and the HTTP headers that they are served with."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

FOLDER = Path(__file__).parent / "page"
MEDIA = {".html": "text/html", ".js": "text/javascript", ".css": "text/css"}
# Allow only scripts and connections from this origin, so that text in an object can never run as a script.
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
    """Return the web UI's static files by URL path. The empty path maps to index.html."""
    found = {
        str(path.relative_to(FOLDER)): path for path in sorted(FOLDER.rglob("*")) if path.suffix in MEDIA
    }
    return {"": FOLDER / "index.html"} | found


def find(path: str) -> tuple[str, bytes] | None:
    """Return the media type and content of a static file, or None if there is no such file."""
    file = names().get(path)
    return None if file is None else (f"{MEDIA[file.suffix]}; charset=utf-8", file.read_bytes())
