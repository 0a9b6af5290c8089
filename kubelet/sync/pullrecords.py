"""Remembers which credentials have pulled a private image, so that other pods cannot use it (KEP-2535).

Only an image that has *arrived* with a pod's credentials is restricted. So public images, loaded images,
images that were pulled with the node's login and those of earlier releases are free for all pods. A pod that
fails the check pulls, and the registry decides.

`ociimage.pullrecords` has the format of the records. The empty file `pulling/<hash of the name>` beside them
says that a pull with credentials has begun.

A private image from a backup arrives without a pull and without a tag, and brings its record along. That
record is never forgotten, because the node can get the image again. It does not apply to an image that the
user has loaded under a tag.

Upstream: `images/pullmanager`, with the policy NeverVerifyPreloadedImages.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

import orjson

from apimachinery import atomicfile, objects, strictpath
from kubelet.cri.pb import api_pb2 as pb
from kubelet.sync.keyring import credentials_for
from ociimage import pullrecords as files
from ociimage.pullrecords import ANYONE, LOST, Record
from ociimage.reference import full_name, parse

MAX_PROOFS = 200  # for one image; a pod whose proof was dropped pulls again

Secrets = Sequence[Mapping[str, Any]]
Records = dict[str, Record]  # by the image's id


def proofs_of(reference: str, credential: pb.AuthConfig | None, secrets: Secrets) -> list[str]:
    """The hash of a credential, and the uids of its Secrets, which still count after a new password."""
    if credential is None:
        return [ANYONE]
    digest = hashlib.sha256(orjson.dumps([credential.username, credential.password])).hexdigest()
    holders = [secret for secret in secrets if credential in credentials_for(parse(reference), [secret])]
    return [digest, *filter(None, map(objects.uid, holders))]


class PullRecords:
    """The records of one node. Without a `directory`, they end with the process.

    The folder `restored` has the records of the images that came from a backup.
    """

    def __init__(self, directory: Path | None, restored: Path | None = None) -> None:
        self._directory, self._restored = directory, restored
        self._records: Records = {}
        self._inherited: Records = {}
        # The hashes of names that are being pulled with credentials. Such an image comes before its record.
        self._intents: list[str] = []
        self._interrupted: set[str] = set()  # the same, for pulls whose end is unknown
        self._is_loaded = False
        self._lock = asyncio.Lock()

    async def load(self) -> None:
        """Read the files, unless that is done. Raises OSError."""
        async with self._lock:
            if not self._is_loaded and self._directory is not None:
                found = await asyncio.to_thread(_read_all, self._directory, self._restored)
                self._records, self._inherited, self._interrupted = found
                self._is_loaded = True

    def refusal(self, image: pb.Image, reference: str, secrets: Secrets = ()) -> str:
        """Why a pod with these pull secrets may not use an image that the node has; "" if it may."""
        names = {*image.repo_tags, *image.repo_digests}
        record = self._records.get(image.id)
        if image.id in self._inherited and (record is not None or not image.repo_tags):
            record = files.merged(record or {}, self._inherited[image.id])
        if record is None:
            is_pending = any(self._is_pending(_hash_name(name)) for name in names)
            return "a pull with credentials has not been recorded" if is_pending else ""
        known = record.get(_repository(reference))
        if known is not None:
            credentials = [None, *credentials_for(parse(reference), secrets)]
            if any(proof in known for each in credentials for proof in proofs_of(reference, each, secrets)):
                return ""
        elif LOST in record:
            return "the record of its pull was damaged"
        elif full_name(reference) in names:
            return ""  # it has also arrived under this name, without credentials
        return "it was pulled with credentials that the pod lacks"

    @contextlib.asynccontextmanager
    async def intent(self, reference: str) -> AsyncIterator[None]:
        """Keep pods from an image until its pull is recorded. Raises OSError."""
        intent = _hash_name(full_name(reference))
        self._intents.append(intent)
        try:
            await self._save_intent(intent)
            yield
        except asyncio.CancelledError:
            self._interrupted.add(intent)  # the runtime may have finished the pull
            raise
        finally:
            self._intents.remove(intent)
            await self._save_intent(intent)

    async def record(self, image: pb.Image, reference: str, proofs: Sequence[str]) -> None:
        """Note a pull that has succeeded. Raises OSError."""
        record = self._records.setdefault(image.id, {})
        known = record.get(_repository(reference), [])
        record[_repository(reference)] = list(dict.fromkeys([*proofs, *known]))[:MAX_PROOFS]
        intent = _hash_name(full_name(reference))
        self._interrupted.add(intent)  # it stays if the record cannot be written, as on a full disk
        await self._save(files.file_of(image.id), files.encoded(record))
        self._interrupted.discard(intent)
        await self._save_intent(intent)

    def ids(self) -> set[str]:
        """The images that have a record."""
        return set(self._records)

    async def forget(self, ids: Collection[str]) -> None:
        """Drop the records of images that are gone. Raises OSError."""
        self._records = {image: record for image, record in self._records.items() if image not in ids}
        for image in ids:
            if image not in self._records:  # another pod may have pulled it meanwhile
                await self._save(files.file_of(image), None)

    def _is_pending(self, intent: str) -> bool:
        return intent in self._intents or intent in self._interrupted

    async def _save_intent(self, intent: str) -> None:
        await self._save(f"pulling/{intent}", b"" if self._is_pending(intent) else None)

    async def _save(self, name: str, content: bytes | None) -> None:
        """Write a file, or delete it if there is no content. The lock keeps the changes in their order."""
        if self._directory is None:
            return
        file = self._directory / name
        async with self._lock:
            if content is None:
                await asyncio.to_thread(file.unlink, missing_ok=True)
            else:
                await asyncio.to_thread(atomicfile.write_if_changed, file, content, 0o600)


def _read_all(directory: Path, restored: Path | None) -> tuple[Records, Records, set[str]]:
    """Read the node's records, those from a backup, and the intents. Blocking."""
    # A kubelet that does not run on a host of a local cluster may be unable to enter the parent folder.
    inherited = files.read_all(restored) if restored and os.path.isdir(restored) else {}  # noqa: PTH112
    pulling = {file.name for file in strictpath.glob(directory, "pulling/*")}
    return files.read_all(directory), inherited, pulling


def _hash_name(name: str) -> str:
    """Hash the name of an image, which can be too long for that of a file."""
    return hashlib.sha256(name.encode()).hexdigest()


def _repository(reference: str) -> str:
    name = parse(reference)
    return f"{name.registry}/{name.repository}"
