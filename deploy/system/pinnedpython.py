"""Unpacks conda-forge's Python into a folder, for a machine that has no suitable one.

`environment.py` runs this on the machine's own Python, before any library is installed. So it downloads with
urllib instead of httpx, and decompresses with the system's libzstd, which apt and rpm also depend on.
"""

from __future__ import annotations

import base64
import ctypes
import hashlib
import http.client
import io
import json
import os
import platform
import re
import ssl
import sys
import tarfile
import urllib.error
import urllib.parse
import urllib.request
import zipfile
from pathlib import Path

from componentbase import installed
from deploy.system import debs, pinned
from deploy.system.pinned import FetchError

PINS = Path(__file__).with_suffix(".txt")
SUBDIRS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
MIRROR = "HARDWAY_CONDA_CHANNEL"
LIBZSTD = "libzstd.so.1"
CHUNK_BYTES = 1 << 20


def packages() -> list[tuple[str, pinned.Conda]]:
    """Return this machine's packages, each with its folder in the channel. Other systems have none."""
    if sys.platform != "linux" or not (ours := SUBDIRS.get(platform.machine())):
        return []
    rows = re.findall(r"(?m)^([0-9a-f]{64})  (\S+)/(\S+)$", PINS.read_text(encoding="ascii"))
    return [
        (subdir, pinned.Conda(file, sha256)) for sha256, subdir, file in rows if subdir in (ours, "noarch")
    ]


def install(prefix: Path) -> None:
    """Download, verify and unpack all packages into the new folder `prefix`. Raises FetchError or OSError."""
    opener = _opener()
    for subdir, package in packages():
        content = _download(opener, pinned.conda_url(package, subdir), package.sha256)
        # A package is a zip file with two compressed tars: one for its files and one for its metadata.
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            name = package.file.removesuffix(".conda")
            pinned.extract(decompressed(archive.read(f"pkg-{name}.tar.zst")), prefix)
            with tarfile.open(fileobj=decompressed(archive.read(f"info-{name}.tar.zst"))) as metadata:
                paths = json.load(metadata.extractfile("info/paths.json") or io.BytesIO())["paths"]
        for path in paths:
            if placeholder := path.get("prefix_placeholder"):
                _relocate(prefix / path["_path"], path["file_mode"], placeholder.encode(), prefix)
    if bundle := _system_cas():  # so that it trusts the same CAs as the distribution's Python
        (prefix / "ssl").mkdir(exist_ok=True)
        (prefix / "ssl/cert.pem").symlink_to(bundle)


def _system_cas() -> str | None:
    return next((bundle for bundle in installed.CA_BUNDLES if Path(bundle).is_file()), None)


def _opener() -> urllib.request.OpenerDirector:
    """Return an HTTP client that trusts the same CAs, and uses the same proxy, as `pinned.new_client`."""
    context = ssl.create_default_context()
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if bundle := _system_cas():
        context.load_verify_locations(bundle)
    proxies = urllib.request.getproxies()
    if default := proxies.pop("all", ""):
        proxies = {"http": default, "https": default} | proxies
    handlers = urllib.request.HTTPSHandler(context=context), urllib.request.ProxyHandler(proxies)
    return urllib.request.build_opener(*handlers)


def _download(opener: urllib.request.OpenerDirector, address: str, sha256: str) -> bytes:
    """Return the verified content of a file. No error quotes the password of a mirror."""
    url = re.sub(r"(?<=//)[^/]*@", "", address, count=1)
    try:
        request, parts = urllib.request.Request(url), urllib.parse.urlsplit(address)
        if parts.username:
            login = urllib.parse.unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
            request.add_unredirected_header("Authorization", f"Basic {base64.b64encode(login).decode()}")
        with opener.open(request, timeout=debs.SILENCE_SECONDS) as response:
            content = bytearray()
            while len(content) <= pinned.MAX_MEBIBYTES << 20 and (chunk := response.read(CHUNK_BYTES)):
                content += chunk
            if response.length:
                raise FetchError(f"{url}: the download has stopped after {len(content)} bytes")
    except urllib.error.HTTPError as error:
        error.close()
        raise FetchError(f"{url}: status {error.code}") from None
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise pinned.unreachable(url, getattr(error, "reason", error), MIRROR) from None
    if (digest := hashlib.sha256(content).hexdigest()) != sha256:
        raise FetchError(f"{url} has SHA-256 {digest}, but {sha256} was expected")
    return bytes(content)


class _Buffer(ctypes.Structure):
    """libzstd's ZSTD_inBuffer and ZSTD_outBuffer."""

    _fields_ = (("start", ctypes.c_char_p), ("size", ctypes.c_size_t), ("position", ctypes.c_size_t))


def decompressed(content: bytes) -> io.BytesIO:
    """Decompress zstd, which the standard library can do only since Python 3.14. Raises OSError."""
    library = ctypes.CDLL(LIBZSTD)
    library.ZSTD_createDStream.restype = ctypes.c_void_p
    library.ZSTD_decompressStream.restype = ctypes.c_ssize_t  # errors are then negative
    stream = ctypes.c_void_p(library.ZSTD_createDStream())
    source, chunk, result = (
        _Buffer(content, len(content)),
        ctypes.create_string_buffer(CHUNK_BYTES),
        io.BytesIO(),
    )
    try:
        pending = True
        while pending or source.position < source.size:
            target = _Buffer(ctypes.addressof(chunk), CHUNK_BYTES)
            pending = library.ZSTD_decompressStream(stream, ctypes.byref(target), ctypes.byref(source))
            if pending < 0 or (pending and not target.position and source.position == source.size):
                raise OSError(f"{LIBZSTD} cannot decompress the package")
            result.write(ctypes.string_at(chunk, target.position))
    finally:
        library.ZSTD_freeDStream(stream)
    result.seek(0)
    return result


def _relocate(file: Path, mode: str, placeholder: bytes, prefix: Path) -> None:
    """Replace the folder in which a file was built, as conda does.

    OpenSSL would otherwise read its configuration from there, and `zoneinfo` would find no time zone.
    """
    content, path = file.read_bytes(), os.fsencode(prefix)
    if mode == "binary":
        if len(path) > len(placeholder):
            raise FetchError(f"the path {prefix} is longer than {len(placeholder)} bytes")
        # Each C string is padded to its old length, so that nothing else moves.
        strings = re.compile(re.escape(placeholder) + rb"[^\0]*")
        content = strings.sub(
            lambda old: old[0].replace(placeholder, path).ljust(len(old[0]), b"\0"), content
        )
    else:
        if file.suffix in (".py", ".json"):  # the path is inside a string literal
            path = re.sub(rb"['\"\\]", lambda special: rb"\u%04x" % special[0][0], path)
        content = content.replace(placeholder, path)
    file.write_bytes(content)
