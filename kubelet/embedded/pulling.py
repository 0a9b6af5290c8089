"""Pulls images for the embedded runtime."""

from __future__ import annotations

import asyncio
import hashlib
import json
import logging
import tempfile
from contextlib import aclosing, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any
from weakref import WeakValueDictionary

from kubelet.cri.fake import normalize
from kubelet.cri.pb import api_pb2 as pb
from kubelet.cri.port import NotFound, RuntimeFailure
from kubelet.embedded import certsd, layers
from kubelet.embedded.images import ImageStore
from kubelet.embedded.layout import Layout, LocalImage
from kubelet.embedded.pulled import UNREADABLE

if TYPE_CHECKING:
    from kubelet.embedded.registry import Registry

log = logging.getLogger(__name__)

STAND_INS = "basic.tar"  # the lab's archive with its own busybox
INDEX = "application/vnd.oci.image.index.v1+json"
MANIFEST = "application/vnd.oci.image.manifest.v1+json"


class Puller:
    """Pulls into one store. Pods that want the same image at the same time share the content."""

    def __init__(self, store: ImageStore, certs: Path = certsd.CERTS_D) -> None:
        self._store, self._certs = store, certs
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def pull(self, reference: str, auth: pb.AuthConfig | None) -> LocalImage:
        """Get what is missing of an image. Raises `RuntimeFailure`.

        No registry is asked for an image that the node has as an archive. Such images are loaded by hand or
        made by the lab. But a stand-in for a public image is used only if the pull fails.
        """
        archived = await asyncio.to_thread(self._store.restore, reference)
        name = normalize(reference)
        if archived is None:
            return await self._pull_in_turn(name, auth)
        if archived.archive.name == STAND_INS and name in archived.references:
            try:
                return await self._pull_in_turn(name, auth)
            except RuntimeFailure as error:
                log.info("the stand-in is used: %s", error)
        return archived

    async def _pull_in_turn(self, name: str, auth: pb.AuthConfig | None) -> LocalImage:
        turn = self._turns.setdefault(name, asyncio.Lock())
        try:
            async with turn:
                with self._store.pulled.pulling():
                    return await self._pull(name, auth)
        except (*UNREADABLE, EOFError) as error:
            kind = NotFound if isinstance(error, NotFound) else RuntimeFailure
            raise kind(f'failed to pull and unpack image "{name}": {_said(error)}') from error

    async def _pull(self, name: str, auth: pb.AuthConfig | None) -> LocalImage:
        from kubelet.embedded.registry import Registry, login_of  # its HTTP client takes long to import

        host, _, path = name.partition("/")
        repository, _, digest = path.partition("@")
        repository, _, tag = repository.partition(":")
        endpoints = certsd.endpoints(host, self._certs)
        async with Registry(host, repository, endpoints, login_of(auth)) as registry:
            try:
                digest = digest or await registry.resolve(tag)
                await self._get(registry, "manifests", digest)
            except RuntimeFailure as error:
                said = f"{name}: not found" if isinstance(error, NotFound) else str(error)
                raise type(error)(f'failed to resolve reference "{name}": {said}') from error
            entry = await self._content(registry, name, digest)
        image = await asyncio.to_thread(self._store.pulled.read, entry)
        await asyncio.to_thread(self._store.tree, image)
        await asyncio.to_thread(self._store.pulled.add, entry, image)
        return image

    async def _content(self, registry: Registry, name: str, digest: str) -> dict[str, Any]:
        """Get everything that a manifest or an index names for this machine."""
        pulled = self._store.pulled
        document = json.loads(pulled.blob(digest).read_bytes())
        if "manifests" not in document and "config" not in document:
            raise RuntimeFailure(f"the manifest {digest} has an old format, which is not supported")
        kind = document.get("mediaType") or (INDEX if "manifests" in document else MANIFEST)
        entry = pulled.entry(name, digest, kind)
        with Layout(pulled.root) as layout:
            ours = layout.ours(entry)["digest"]
            await self._get(registry, "manifests", ours)
            manifest = layout.json(layout.blob(ours))
        for layer in manifest["layers"]:
            layers.check_kind(layer["mediaType"])
        for each in (manifest["config"], *manifest["layers"]):
            try:
                await self._get(registry, "blobs", each["digest"])
            except RuntimeFailure as error:
                raise type(error)(f"failed to copy: {error}") from error
        return entry

    async def _get(self, registry: Registry, kind: str, digest: str) -> None:
        """Get one blob, unless it is there. It appears only when it is complete and has this digest."""
        place = self._store.pulled.blob(digest)
        if place.exists():
            return
        found = hashlib.sha256()
        with tempfile.NamedTemporaryFile(dir=place.parent, suffix=".part") as file:
            async with aclosing(registry.content(f"{kind}/{digest}")) as parts:
                async for part in parts:
                    found.update(part)
                    await asyncio.to_thread(file.write, part)
            file.flush()
            if f"sha256:{found.hexdigest()}" != digest:
                raise RuntimeFailure(f"unexpected digest sha256:{found.hexdigest()}, expected {digest}")
            with suppress(FileExistsError):  # another image has the same layer
                place.hardlink_to(file.name)


def _said(error: BaseException) -> str:
    if isinstance(error, OSError) and error.strerror:
        return error.strerror.lower()  # "no space left on device"
    return str(error) if isinstance(error, RuntimeFailure) else f"invalid manifest: {error!r}"
