"""Reads the node's registry login from a Docker configuration file, such as /var/lib/kubelet/config.json.

Every pod of the node may pull with this login, and it is the only login that a static pod can have.

Upstream: `credentialprovider.ReadDockerConfigFile` and `NewDefaultDockerKeyring`.
"""

from __future__ import annotations

import asyncio
import logging
import math
import stat
from collections.abc import Sequence
from pathlib import Path

import orjson

from apimachinery.userfiles.text import decoded
from componentbase.clock import Clock
from kubelet.cri.pb import api_pb2 as pb
from kubelet.sync import keyring
from ociimage.reference import Reference

log = logging.getLogger(__name__)

CONFIG, LEGACY_CONFIG = "config.json", ".dockercfg"
CACHE_SECONDS = 300.0
MAX_BYTES = 2**20


def search_paths(root: Path, home: str) -> tuple[Path, ...]:
    """Return the files that may hold the login, in the order in which they are tried.

    `root` is the kubelet's root directory. Relative paths are in its working directory.
    """
    current = (root, Path(), Path(home, ".docker"), Path("/.docker"))
    legacy = (root, Path(), Path(home), Path("/"))
    return (*(folder / CONFIG for folder in current), *(folder / LEGACY_CONFIG for folder in legacy))


class NodeLogin:
    """The credentials in the first valid file among `files`, cached for five minutes."""

    def __init__(self, files: Sequence[Path], clock: Clock) -> None:
        self._files = files
        self._clock = clock
        self._entries: list[keyring.Entry] = []
        self._expires = -math.inf

    async def credentials_for(self, image: Reference) -> list[pb.AuthConfig]:
        """Return the credentials that match an image, in the order in which they are tried."""
        if self._files and self._clock.monotonic() >= self._expires:
            self._entries = await asyncio.to_thread(_read_first_valid, self._files)
            self._expires = self._clock.monotonic() + CACHE_SECONDS
        return keyring.matching(image, self._entries)


def _read_first_valid(files: Sequence[Path]) -> list[keyring.Entry]:
    """Read the credentials, and log a warning for each file that exists but cannot be used. Blocking."""
    for file in dict.fromkeys(file.absolute() for file in files):
        try:
            return _read(file)
        except FileNotFoundError, NotADirectoryError:
            continue
        except (OSError, ValueError) as error:
            cause = error.strerror if isinstance(error, OSError) else error
            log.warning("ignoring the registry login in %s: %s", file, cause)
    return []


def _read(file: Path) -> list[keyring.Entry]:
    """Raises OSError, and ValueError with a message that contains no password."""
    document = _json_in(file)
    entries = keyring.entries_of(document, is_legacy=file.name == LEGACY_CONFIG)
    if document.get("credsStore") or document.get("credHelpers"):
        log.warning("%s names credential helpers, which the kubelet does not run", file)
    if file.name == CONFIG and "auths" not in document:
        for server, entry in document.items():
            if isinstance(entry, dict) and entry.keys() & {"auth", "password"}:
                raise ValueError(f'the entry for {server} must be inside "auths"')
    # With a credential helper, `docker login` leaves an empty entry for the registry.
    return [(url, credential) for url, credential in entries if credential.username or credential.password]


def _json_in(file: Path) -> dict[str, object]:
    about = file.stat()
    if not stat.S_ISREG(about.st_mode):
        raise ValueError("it is not a regular file")
    if about.st_size > MAX_BYTES:
        raise ValueError(f"it has more than {MAX_BYTES >> 20} MiB")
    text = decoded(file.read_bytes())
    if not text.strip():
        raise ValueError("it is empty")
    try:
        return keyring.as_object(orjson.loads(text), "it")
    except orjson.JSONDecodeError as error:
        raise ValueError(f"it is not JSON: {error}") from None
