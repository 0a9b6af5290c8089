"""The static files of the web page and the console, and the HTTP headers that they are served with.

A site has the page's own files, the shared modules below `shared/`, and the pinned libraries below `lib/`.
All addresses are relative, so a site works under any prefix, such as the API server's service proxy.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from deploy.advice import hardway

PAGE = Path(__file__).parent / "page"
SHARED = Path(__file__).parent / "shared"
MEDIA = {".html": "text/html", ".js": "text/javascript", ".mjs": "text/javascript", ".css": "text/css"}
IMPORT_MAP = "<!-- import map -->"  # the place in index.html where the server inserts it
# Allow only scripts and connections from this origin, so that text in an object can never run as a script.
POLICY = (
    "default-src 'none'; script-src 'self'{nonce}; style-src 'self'{nonce}; img-src 'self' data:; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
HEADERS = {
    "Content-Security-Policy": POLICY.format(nonce=""),
    "Cache-Control": "no-cache",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
}
IMMUTABLE = "max-age=31536000, immutable"  # the address of a library contains its version
NO_LIBRARIES = (
    "This page needs JavaScript libraries that had not been downloaded when the cluster was started."
)


@dataclass(frozen=True)
class File:
    """The content of a static file, and all headers of its response."""

    body: bytes
    headers: Mapping[str, str]


@dataclass(frozen=True)
class Site:
    """The files of one page. `libraries` is the folder that `deploy.system.browserlibs` has unpacked."""

    folder: Path
    libraries: Path

    def find(self, path: str) -> File | None:
        """Return the file for a URL path without its first slash, or None if there is none. Blocks."""
        if path in ("", "index.html"):
            return self._index()
        names = path.split("/")
        folder = {"shared": SHARED, "lib": self.libraries}.get(names[0])
        file = folder.joinpath(*names[1:]) if folder else self.folder.joinpath(*names)
        if file.suffix not in MEDIA or any(not name or name.startswith(".") for name in names):
            return None
        try:
            body = file.read_bytes()
        except OSError, ValueError:
            return None
        caching = {"Cache-Control": IMMUTABLE} if folder == self.libraries else {}
        return File(body, _headers(MEDIA[file.suffix]) | caching)

    def _index(self) -> File:
        """Return index.html with the import map, which must be inline and therefore needs a nonce."""
        try:
            files = json.loads((self.libraries / "imports.json").read_bytes())
        except FileNotFoundError:
            text = f"{NO_LIBRARIES}\nRun `{hardway('up')}` again while the machine is online.\n"
            return File(text.encode(), _headers("text/plain"))
        imports = {name: f"./lib/{file}" for name, file in files.items()} | {"shared/": "./shared/"}
        nonce = secrets.token_urlsafe(18)
        script = f'<script type="importmap" nonce="{nonce}">{json.dumps({"imports": imports})}</script>'
        body = (self.folder / "index.html").read_text(encoding="utf-8").replace(IMPORT_MAP, script)
        policy = {"Content-Security-Policy": POLICY.format(nonce=f" 'nonce-{nonce}'")}
        return File(body.encode(), _headers("text/html") | policy)


def _headers(media: str) -> dict[str, str]:
    return HEADERS | {"Content-Type": f"{media}; charset=utf-8"}
