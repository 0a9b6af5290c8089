"""Remembers which credentials have pulled a private image, so that other pods cannot use it (KEP-2535).

Only an image that has *arrived* with credentials gets a record. So public images, loaded ones and those of
earlier releases are free for all pods. A pod that fails the check pulls, and the registry decides.

Upstream: `images/pullmanager`, with the policy NeverVerifyPreloadedImages.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

import orjson

from apimachinery import atomicfile, objects
from kubelet.cri.pb import api_pb2 as pb
from kubelet.sync.keyring import credentials_for
from ociimage.reference import full_name, parse

log = logging.getLogger(__name__)

FILE, VERSION = "image_pulls.json", 1
ANYONE = "anyone"
MAX_PROOFS = 200  # for one image; a pod whose proof was dropped pulls again

Secrets = Sequence[Mapping[str, Any]]


def proofs_of(reference: str, credential: pb.AuthConfig | None, secrets: Secrets) -> list[str]:
    """The hash of a credential, and the uids of its Secrets, which still count after a new password."""
    if credential is None:
        return [ANYONE]
    digest = hashlib.sha256(orjson.dumps([credential.username, credential.password])).hexdigest()
    holders = [secret for secret in secrets if credential in credentials_for(parse(reference), [secret])]
    return [digest, *filter(None, map(objects.uid, holders))]


class PullRecords:
    """The records of one node. Without a `file`, they end with the process."""

    def __init__(self, file: Path | None) -> None:
        self._file = file
        self._proofs: dict[str, dict[str, list[str]]] = {}  # by the image's id, and by its repository
        # Names that are being pulled with credentials. The runtime has such an image before it has a record.
        self._intents: list[str] = []
        self._interrupted: set[str] = set()  # the same, for pulls whose end is unknown
        self._is_loaded = file is None
        self._lock = asyncio.Lock()

    async def load(self) -> None:
        """Read the file, unless that is done. Raises OSError."""
        async with self._lock:
            if self._is_loaded or self._file is None:
                return
            try:
                stored = orjson.loads(await asyncio.to_thread(self._file.read_bytes))
                if stored["version"] != VERSION:
                    raise ValueError(f"version {stored['version']} is unknown")
                self._proofs = {image: dict(proofs) for image, proofs in stored["images"].items()}
                self._interrupted = set(stored["intents"])
            except FileNotFoundError:
                pass
            except (ValueError, LookupError, TypeError, AttributeError) as error:
                log.warning("%s is damaged, so all pods can use the present images: %s", self._file, error)
            self._is_loaded = True

    def allows(self, image: pb.Image, reference: str, secrets: Secrets = ()) -> bool:
        """True if a pod with these pull secrets may use an image that the node has."""
        names = {*image.repo_tags, *image.repo_digests}
        by_repository = self._proofs.get(image.id)
        if by_repository is None:
            return names.isdisjoint([*self._intents, *self._interrupted])
        known = by_repository.get(_repository(reference))
        if known is None:  # it has also arrived under this name, unless the pod names it by its id
            return full_name(reference) in names
        credentials = [None, *credentials_for(parse(reference), secrets)]
        return any(proof in known for each in credentials for proof in proofs_of(reference, each, secrets))

    @contextlib.asynccontextmanager
    async def intent(self, reference: str) -> AsyncIterator[None]:
        """Keep pods from an image until its pull is recorded. Raises OSError."""
        self._intents.append(full_name(reference))
        try:
            await self._save()
            yield
        except asyncio.CancelledError:
            self._interrupted.add(full_name(reference))  # the runtime may have finished the pull
            raise
        finally:
            self._intents.remove(full_name(reference))
            await self._save()

    async def record(self, image: pb.Image, reference: str, proofs: Sequence[str]) -> None:
        """Note a pull that has succeeded. Raises OSError."""
        by_repository = self._proofs.setdefault(image.id, {})
        known = by_repository.get(_repository(reference), [])
        by_repository[_repository(reference)] = list(dict.fromkeys([*proofs, *known]))[:MAX_PROOFS]
        self._interrupted.discard(full_name(reference))
        await self._save()

    def ids(self) -> set[str]:
        """The images that have a record."""
        return set(self._proofs)

    def forget(self, ids: Collection[str]) -> None:
        """Drop the records of images that are gone."""
        self._proofs = {image: proofs for image, proofs in self._proofs.items() if image not in ids}

    async def _save(self) -> None:
        if self._file is None:
            return
        async with self._lock:
            intents = sorted({*self._intents, *self._interrupted})
            content = orjson.dumps({"version": VERSION, "images": self._proofs, "intents": intents})
            await asyncio.to_thread(atomicfile.write, self._file, content, 0o600)


def _repository(reference: str) -> str:
    name = parse(reference)
    return f"{name.registry}/{name.repository}"
