"""Removes from exported logs what users type without expecting it to be logged."""

from __future__ import annotations

import gzip
import re
import tarfile
import tempfile
import zlib
from pathlib import Path
from typing import IO

import orjson

from apimachinery import atomicfile

PRIVATE = (
    # The query of `kubectl exec` has the command, in the URLs of the API server and of the kubelet. The query
    # of a proxied request belongs to the application.
    re.compile(rb"(/(?:exec|proxy)(?:/[^\s?\"]*)?\?)(?:[^\s\"\\]|\\.)+"),
    # A runtime quotes a program that it cannot find, as after `kubectl exec db -- PASSWORD=... psql`.
    re.compile(rb"(exec: \\*\"[^\n\"=]*=)[^\n]*?(?=\\*\": )"),
)
BODIES = ("requestObject", "responseObject")  # an audit policy may record them, even for Secrets
TYPED = ("command", "args", "annotations", "managedFields", "options", "volumeAttributes")  # fields of a pod
NAMED_VALUES = ("env", "httpHeaders")
CHUNK = 1 << 20
DAMAGED = (tarfile.TarError, EOFError, gzip.BadGzipFile, zlib.error)


def _without_bodies(line: bytes) -> bytes:
    """Remove the objects from an audit event, which may follow the prefix of a container's log line."""
    if b'"audit.k8s.io/' not in line or not any(f'"{name}"'.encode() in line for name in BODIES):
        return line
    start = max(line.find(b"{"), 0)
    try:
        event = {name: value for name, value in orjson.loads(line[start:]).items() if name not in BODIES}
    except ValueError, AttributeError:
        return b"REDACTED: an incomplete audit event\n"
    return line[:start] + orjson.dumps(event) + b"\n"


def redacted(lines: list[bytes]) -> bytes:
    """Return these lines of a log without their private parts. Pure."""
    text = b"".join(map(_without_bodies, lines))
    for pattern in PRIVATE:
        text = pattern.sub(rb"\1REDACTED", text)
    return text


def of_pod(value: object, key: str = "") -> object:
    """Return a pod, or a part of it, without the values that may contain passwords. Pure."""
    if key in TYPED:
        return "REDACTED"
    if isinstance(value, dict):
        return {
            name: "REDACTED" if key in NAMED_VALUES and name == "value" else of_pod(each, name)
            for name, each in value.items()
        }
    return [of_pod(each, key) for each in value] if isinstance(value, list) else value


def copy(name: str, log: IO[bytes], out: IO[bytes]) -> None:
    """Copy a log, which may be compressed, without its private parts. A damaged one ends at the damage."""
    if not name.endswith(".gz"):
        while lines := log.readlines(CHUNK):
            out.write(redacted(lines))
        return
    with gzip.open(log) as plain, gzip.open(out, "wb", compresslevel=1) as packed:
        try:
            while lines := plain.readlines(CHUNK):
                packed.write(redacted(lines))
        except DAMAGED:
            packed.write(b"REDACTED: the rest of this file is damaged\n")


def in_archive(path: Path) -> bool:
    """Redact the logs in a machine's archive. Return False if it is damaged, and keep its complete files."""
    with (
        atomicfile.replacing(path, atomicfile.PRIVATE) as file,
        tarfile.open(fileobj=file, mode="w:gz", compresslevel=1) as out,
    ):
        try:
            with tarfile.open(path, "r:gz") as source:
                for member in source:
                    if member.isreg() and (log := source.extractfile(member)):
                        with tempfile.TemporaryFile(dir=path.parent) as clean:
                            copy(member.name, log, clean)
                            member.size = clean.tell()
                            clean.seek(0)
                            out.addfile(member, clean)
        except DAMAGED:
            return False
    return True
