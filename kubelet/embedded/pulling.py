"""Pulls images for the embedded runtime."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import logging
import tempfile
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from pathlib import Path
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from kubelet.base.blocking import in_own_thread
from kubelet.cri.interface import NotFound, RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded import certsd
from kubelet.embedded.images import ImageStore
from kubelet.embedded.local import SUBSTITUTES, LocalImage
from kubelet.embedded.pulled import UNREADABLE, Interrupted, Listed
from ociimage import ownimages, platforms, substitutes
from ociimage.errors import BadImage, Missing, OtherPlatform
from ociimage.layout import INDEX, INDEXES, LARGEST_DOCUMENT, MANIFESTS, Descriptor
from ociimage.reference import Reference, full_name, parse

if TYPE_CHECKING:
    from kubelet.embedded.registry import Registry

log = logging.getLogger(__name__)

NO_URLS = "layers outside the registry (`urls`) are not supported by the embedded runtime"


class Puller:
    """Pulls into one store. Pods that want the same image at the same time share the content."""

    def __init__(self, store: ImageStore, certs: Path = certsd.CERTS_D) -> None:
        self._store, self._certs = store, certs
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def pull(self, reference: str, auth: pb.AuthConfig | None) -> LocalImage:
        """Get what is missing of an image. Raises `RuntimeFailure`.

        No registry is queried for an image that the node has as an archive. Such images are loaded by hand or
        made by `deploy`. The exception is a preloaded substitute for a public image.
        """
        archived = await in_own_thread(self._store.restore, reference)
        name = ownimages.current_name(full_name(reference))
        if archived is None or (archived.archive.name == SUBSTITUTES and substitutes.own_name(reference)):
            return await self._pull_locked(name, auth)
        return archived

    async def _pull_locked(self, name: str, auth: pb.AuthConfig | None) -> LocalImage:
        lock = self._locks.setdefault(name, asyncio.Lock())
        try:
            async with lock:
                with self._store.pulled.pulling():
                    return await self._pull(parse(name), auth)
        except (*UNREADABLE, RuntimeFailure) as error:
            kind = NotFound if isinstance(error, NotFound | OtherPlatform) else RuntimeFailure
            raise kind(f'failed to pull and unpack image "{name}": {_message(error)}') from error

    async def _pull(self, name: Reference, auth: pb.AuthConfig | None) -> LocalImage:
        # Their HTTP client takes long to import.
        from kubelet.embedded.login import credentials_of
        from kubelet.embedded.registry import Registry

        pulled, endpoints = self._store.pulled, certsd.endpoints(name.registry, self._certs)
        async with Registry(name.registry, name.repository, endpoints, credentials_of(auth)) as registry:
            try:
                # Even for a digest whose content is stored, because only the registry knows who may have it.
                digest = await registry.resolve(name.digest or name.tag)
                await self._get(registry, {"digest": digest})
            except RuntimeFailure as error:
                message = f"{name}: not found" if isinstance(error, NotFound) else str(error)
                raise type(error)(f'failed to resolve reference "{name}": {message}') from error
            listed = await self._complete(registry, await asyncio.to_thread(pulled.entry, str(name), digest))
        await in_own_thread(self._store.add_pulled, listed)
        return listed.image

    async def _complete(self, registry: Registry, entry: Descriptor) -> Listed:
        """Get what the reader of layouts misses, until it finds the image for this machine."""
        fetched = [entry["digest"]]
        while True:
            try:
                return await asyncio.to_thread(self._store.pulled.read, entry)
            except Missing as missing:
                wanted = missing.descriptors
            for each in wanted:
                try:
                    await self._get(registry, each)
                except RuntimeFailure as error:
                    if isinstance(error, Interrupted):
                        self._store.pulled.spare(fetched)
                    raise type(error)(f"failed to copy: {error}") from error
                fetched.append(each["digest"])

    async def _get(self, registry: Registry, wanted: Descriptor) -> None:
        """Get one blob, unless it is there. It appears only when it is complete and has its digest."""
        digest, limit = wanted["digest"], wanted.get("size", LARGEST_DOCUMENT)
        path = self._store.pulled.blob(digest)
        if path.exists():
            return
        found, size = hashlib.sha256(), 0
        with tempfile.NamedTemporaryFile(dir=path.parent, suffix=".part") as file:
            async with aclosing(_content(registry, wanted)) as parts:
                async for part in parts:
                    if (size := size + len(part)) > limit:
                        raise RuntimeFailure(f"unexpected size: {digest} has more than {limit} bytes")
                    found.update(part)
                    await asyncio.to_thread(file.write, part)
            file.flush()
            if f"sha256:{found.hexdigest()}" != digest:
                raise RuntimeFailure(f"unexpected digest sha256:{found.hexdigest()}, expected {digest}")
            with suppress(FileExistsError):  # another image has the same layer
                path.hardlink_to(file.name)


async def _content(registry: Registry, wanted: Descriptor) -> AsyncGenerator[bytes]:
    """The parts of a blob. A small one may be in its descriptor (image-spec, "Embedded Content")."""
    if wanted.get("data"):
        yield base64.b64decode(wanted["data"])
        return
    kind = "manifests" if wanted.get("mediaType", INDEX) in (*INDEXES, *MANIFESTS) else "blobs"
    try:
        async with aclosing(registry.content(f"{kind}/{wanted['digest']}")) as parts:
            async for part in parts:
                yield part
    except NotFound as error:
        if wanted.get("urls"):
            raise RuntimeFailure(NO_URLS) from error
        raise


def _message(error: BaseException) -> str:
    if isinstance(error, OSError) and error.strerror:
        return error.strerror.lower()  # "no space left on device"
    if isinstance(error, OtherPlatform):
        return f"no match for platform {platforms.ours()} in manifest: {error}"
    return str(error) if isinstance(error, RuntimeFailure | BadImage) else f"invalid manifest: {error!r}"
