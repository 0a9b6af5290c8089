"""Reads and writes the files that say which pull secrets may use a private image. Blocking.

A kubelet writes one file for each image that it has pulled with credentials. A restored cluster also has such
files next to its image archives, for the private images of its backup. Each file is named after its image, so
a damaged one still says that the image is private, and it affects no other image:

    image_pulls/pulled/<id of the image>.json    the proofs, by repository
"""

from __future__ import annotations

import json
import logging
import re
from pathlib import Path
from urllib.parse import quote, unquote

from apimachinery import strictpath

log = logging.getLogger(__name__)

DIRECTORY, VERSION = "image_pulls", 2
ANYONE = "anyone"
CREDENTIAL = re.compile("[0-9a-f]{64}")  # the other proofs are the uids of Secrets
LOST = "*"  # in place of a repository: stands for those that a damaged record may have had

Record = dict[str, list[str]]  # the proofs of one image, by repository


def file_of(image_id: str) -> str:
    """Return the path of an image's record, relative to DIRECTORY."""
    return f"pulled/{quote(image_id, safe=':')}.json"


def encoded(record: Record) -> bytes:
    """Return the content of a record's file."""
    return json.dumps({"version": VERSION, "proofs": record}).encode()


def decoded(content: bytes, title: str) -> Record:
    """Parse a record's file. A damaged record allows no pod to use the image."""
    try:
        stored = json.loads(content)
        if stored["version"] not in (1, VERSION):
            raise ValueError(f"version {stored['version']} is unknown")
        record = {repository: list(map(str, proofs)) for repository, proofs in stored["proofs"].items()}
        return record if stored["version"] == VERSION else _from_version_1(record)
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        return _damaged(title, error)


def read_all(directory: Path) -> dict[str, Record]:
    """Return the records in a DIRECTORY, by the image's id. Raises OSError if it cannot be listed."""
    return {unquote(file.stem): _read(file) for file in strictpath.glob(directory, "pulled/*.json")}


def merged(first: Record, second: Record) -> Record:
    """Return a record with the proofs of both."""
    return {
        repository: list(dict.fromkeys([*first.get(repository, ()), *second.get(repository, ())]))
        for repository in {**first, **second}
    }


def _read(file: Path) -> Record:
    try:
        return decoded(file.read_bytes(), str(file))
    except OSError as error:
        return _damaged(str(file), error)


def _damaged(title: str, error: Exception) -> Record:
    log.warning("%s is damaged, so pods must pull its image again: %s", title, error)
    return {LOST: []}


def _from_version_1(record: Record) -> Record:
    """Keep only the proofs that a registry has certainly accepted. Other pods pull once more. Pure.

    The releases that wrote version 1 let the embedded runtime pull a stored digest without asking the
    registry, and then recorded the pod's credential, or ANYONE. Only the first credential of a record is
    known to be right, and it can be identified only if there is no other.
    """
    credentials = {proof for proofs in record.values() for proof in proofs if CREDENTIAL.fullmatch(proof)}
    return {
        repository: [proof for proof in proofs if proof != ANYONE] if len(credentials) == 1 else []
        for repository, proofs in record.items()
    }
