"""A read-only OCI registry that serves the substitute images of `deploy.images.substitutes`.

A kubelet asks for a substitute under its own name (`ociimage.substitutes`) after a pull has failed. Nodes
also use this registry as the last resort for docker.io and for Kubernetes' registries, whose names they
prefix to the repository. Under such a name it serves only loaded images, except on bare hosts.
Otherwise, the pod must show the upstream registry's error: see `_no_such_image`.
It is also the only registry for Hardway's own images, so a node that has lost the cluster DNS image pulls it
from the cluster's archive.
"""

from __future__ import annotations

import asyncio
import json
import logging
import re
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from starlette.requests import Request
from starlette.responses import RedirectResponse, Response, StreamingResponse

from componentbase.tasks import Background
from deploy.gateway.plan import OWN_REGISTRY, OWN_REPOSITORIES
from deploy.gateway.prepare import NotPrepared
from deploy.gateway.pulls import Refusal
from deploy.images import standard, stored, substitutes
from ociimage import files, layout, ownimages, streams
from ociimage.errors import BadImage

log = logging.getLogger(__name__)

TARGET = re.compile(r"/v2/([a-z0-9/._-]+)/(manifests|blobs)/([\w.:-]+)")
CONTAINERD = re.compile(r"containerd/v?(?P<major>[0-9]{1,3})\.")  # the start of its User-Agent
BUILDS = {f"{OWN_REPOSITORIES}/{name}": name for name in ownimages.BUILT_FROM_SOURCES}


@dataclass(frozen=True)
class Content:
    """A manifest or blob in an image archive. `changed`, if set, overrides the archive's content."""

    archive: Path
    digest: str
    media_type: str
    size: int
    changed: bytes | None = None


def contents(archive: Path) -> list[Content]:
    """List the manifest and then the blobs of an archive's image (blocking). Raises BadImage or OSError."""
    with files.opened(archive) as opened:
        image = layout.read_images(opened)[0]
    parts = [(image.digest, image.media_type, len(image.manifest))]
    parts += [
        (each["digest"], each["mediaType"], each["size"]) for each in (b.descriptor for b in image.blobs)
    ]
    return [Content(archive, *part) for part in parts]


def with_environment(parts: list[Content], variables: Mapping[str, str]) -> list[Content]:
    """Return a copy of an image with extra environment variables and the same layers.

    This call blocks on file I/O. Raises OSError.
    """
    manifest = json.loads(b"".join(_chunks(parts[0])))
    old_config = next(each for each in parts if each.digest == manifest["config"]["digest"])
    config = json.loads(b"".join(_chunks(old_config)))
    config["config"].setdefault("Env", []).extend(f"{name}={value}" for name, value in variables.items())
    new_config = _changed(old_config, layout.encoded(config))
    manifest["config"] |= {"digest": new_config.digest, "size": new_config.size}
    return [_changed(parts[0], layout.encoded(manifest)), new_config, *parts[1:]]


def _changed(content: Content, data: bytes) -> Content:
    return replace(content, digest=layout.digest_of(data), size=len(data), changed=data)


@dataclass(frozen=True, kw_only=True)
class Sources:
    """The folder and callbacks through which the substitute registry finds and builds images.

    - `loaded` is the cluster's image folder.
    - `build` returns a repository's archive, or raises NotPrepared.
    - `online` returns True if the upstream registry is reachable.
    - `failed` is called with the repository, tag and cause of a failure.
    - `has` returns True if `build` can provide a repository and tag.
    - `environment` returns the extra environment variables for a tag.
    - `missing` is called with the repository and tag of a request for any other image, and with the version
      of the substitute if the tag promises another one.
    - `any_tag` allows such tags.
    - `public_names` serves substitutes under the names of the real images, for any kubelet and for `ctr`.
    """

    loaded: Path
    build: Callable[[str], Awaitable[Path]]
    online: Callable[[], Awaitable[bool]]
    failed: Callable[[str, str, str], None]
    has: Callable[[str, str], bool] = substitutes.has
    environment: Callable[[str, str], Mapping[str, str]] = lambda _repository, _tag: {}
    missing: Callable[[str, str, str], None] = lambda _repository, _tag, _version: None
    any_tag: bool = False
    public_names: bool = False


class SubstituteRegistry:
    """Serves substitute images to nodes, building each image when it is first requested."""

    def __init__(self, sources: Sources, background: Background) -> None:
        self._sources, self._background = sources, background
        self._builds: dict[str, asyncio.Future[Path | str]] = {}  # the archive's path, or an error message
        self._contents: dict[str, Content] = {}

    async def pull(self, request: Request, *, may_substitute: bool = True) -> Response:
        """Serve a node's request for a manifest or blob. Raises Refusal.

        Without `may_substitute`, a tag gives only an image that the user has loaded.
        """
        target = TARGET.fullmatch(request.scope["path"])
        # Bare hosts have no mirror configuration, and reach this server under the name of our registry.
        owner = f"{OWN_REPOSITORIES}/" if request.url.hostname == OWN_REGISTRY else ""
        content = (
            await self._find(owner + target[1], target[2], target[3], may_substitute) if target else None
        )
        if content is None:
            return _no_such_image(request)
        fields = {"Content-Type": content.media_type, "Content-Length": str(content.size)}
        fields["Docker-Content-Digest"] = content.digest
        return StreamingResponse(_chunks(content) if request.method == "GET" else (), headers=fields)

    async def _find(self, repository: str, kind: str, reference: str, may_substitute: bool) -> Content | None:
        if kind == "blobs" or ":" in reference:
            return self._contents.get(reference)
        if repository not in BUILDS and not self._sources.has(repository, reference):
            self._sources.missing(repository, reference, "")
            return None
        try:
            archive = await asyncio.to_thread(self._archived, repository, reference)
            if archive is None and not (may_substitute and self._is_built_for(repository)):
                return None
            if _has_upstream(repository) and await self._sources.online():
                return None
            found = await (
                asyncio.to_thread(contents, archive) if archive else self._substitute(repository, reference)
            )
        except (NotPrepared, BadImage, OSError) as error:
            self._builds.pop(repository, None)
            log.warning("no substitute image for %s:%s: %s", repository, reference, error)
            self._sources.failed(repository, reference, str(error))
            raise Refusal(503, str(error)) from error
        self._contents |= {each.digest: each for each in found}
        return found[0] if found else None

    def _is_built_for(self, repository: str) -> bool:
        """Return False for a name under which a node may have the real image, which we must not replace."""
        is_own = repository.startswith(f"{OWN_REPOSITORIES}/")
        return (is_own or self._sources.public_names) and repository not in BUILDS

    async def _substitute(self, repository: str, tag: str) -> list[Content]:
        """Build an image, and return its contents, or none if the tag promises another version."""
        archive = await self._built(repository)
        version = await asyncio.to_thread(substitutes.version_of, archive)
        if not self._sources.any_tag and not substitutes.fits(repository, tag, version):
            self._sources.missing(repository, tag, version)
            return []
        found = await asyncio.to_thread(contents, archive)
        if variables := self._sources.environment(repository, tag):
            return await asyncio.to_thread(with_environment, found, variables)
        return found

    def _archived(self, repository: str, tag: str) -> Path | None:
        """Return the cluster's archive of an image: a build of our daemons, or one that the user has loaded.

        A substitute image must not replace a loaded image. One for some nodes only is never served.
        """
        if repository in BUILDS:
            return standard.find_build(self._sources.loaded, BUILDS[repository], tag)
        name = substitutes.full_name(repository, tag)
        newest_first = reversed(stored.archives(self._sources.loaded))
        return next((each.path for each in newest_first if name in each.references and not each.nodes), None)

    async def _built(self, repository: str) -> Path:
        """Wait for a repository's shared build, which continues if the caller is cancelled.

        Raises NotPrepared.
        """
        if repository not in self._builds:
            self._builds[repository] = result = asyncio.get_running_loop().create_future()
            self._background.spawn(repository, self._build(repository, result))
        outcome = await asyncio.shield(self._builds[repository])
        if isinstance(outcome, str):
            raise NotPrepared(outcome)
        return outcome

    async def _build(self, repository: str, result: asyncio.Future[Path | str]) -> None:
        try:
            result.set_result(await self._sources.build(repository))
        except NotPrepared as error:
            result.set_result(str(error))


def _has_upstream(repository: str) -> bool:
    """Return True if a public registry has the real image. On bare hosts, kubeadm's images do not count."""
    return repository in substitutes.RECIPES and substitutes.stands_in(repository)


def _no_such_image(request: Request) -> Response:
    """Reject a pull in a way that keeps the upstream registry's error visible on the node. Raises Refusal.

    For containerd 1 and the embedded runtime, a 404 does that. containerd 2 would report a 404 instead of a
    failed login or connection, so it gets a redirect that it cannot follow.
    """
    # A node passes the upstream registry's name in `ns`. Our own images have no upstream registry.
    is_last_resort = request.query_params.get("ns", OWN_REGISTRY) != OWN_REGISTRY
    client = CONTAINERD.match(request.headers.get("User-Agent", ""))
    if is_last_resort and client and int(client["major"]) >= 2:
        return RedirectResponse("none://no-substitute-image")
    raise Refusal(404, "Not Found")


def _chunks(content: Content) -> Iterator[bytes]:
    """Yield the content of a manifest or blob in chunks. This blocks, so the response runs it in a thread."""
    if content.changed is not None:
        yield content.changed
        return
    with files.opened(content.archive) as opened:
        part = opened.open(layout.blob_path(content.digest))
        while data := part.read(streams.CHUNK):
            yield data
