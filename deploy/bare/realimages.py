"""Finds out whether a bare host has a real image under a name, so that no image of ours replaces it.

Bare hosts get substitutes under the public names, and a pull moves the name to the image that it receives.
The `registry` host cannot reach a host's containerd, so it reads that containerd's database. It therefore
knows all images, whether they were pulled, imported or tagged. These functions block.
"""

from __future__ import annotations

import json
from pathlib import Path

from starlette.requests import Request

from deploy.bare import images, layout
from deploy.gateway.pulls import Refusal
from deploy.gateway.substitutes import TARGET
from deploy.images import oci
from deploy.plan.state import State
from etcdlite.bbolt.pages import Malformed
from etcdlite.bbolt.reader import Reader
from ociimage.reference import HUB

DATABASE = "io.containerd.metadata.v1.bolt/meta.db"
BLOBS = "io.containerd.content.v1.content/blobs"
ATTEMPTS = 3  # containerd may overwrite a page while it is being read


def would_replace(state: State, request: Request) -> bool:
    """Return True if this request is for a tag under which its sender has a real image. Raises Refusal."""
    target = TARGET.fullmatch(request.scope["path"])
    host = next(
        (each for each in layout.HOSTS if request.client and each.address == request.client.host), None
    )
    if target is None or host is None or request.url.hostname not in layout.REGISTRY_NAMES:
        return False
    repository, kind, tag = target.groups()
    if kind != "manifests" or ":" in tag or not images.has(repository, tag):
        return False
    registry = HUB if request.url.hostname == layout.REGISTRY_NAMES[0] else request.url.hostname
    root = state.host(host.name) / "var-lib/containerd"
    for _ in range(ATTEMPTS):
        try:
            return not all(_is_ours(root, each) for each in _digests(root, f"{registry}/{repository}:{tag}"))
        except FileNotFoundError:  # containerd has not run yet
            return False
        except (Malformed, OSError) as error:
            cause = error
    raise Refusal(503, f"cannot read the list of images on {host.name}: {cause}")


def _digests(root: Path, name: str) -> list[str]:
    """Return the digests that a name has in containerd's namespaces. Raises Malformed or OSError."""
    with (root / DATABASE).open("rb") as file:
        reader = Reader(file)
        namespaces = reader.nested(b"v1").keys() - {b"version"}
        targets = [reader.nested(b"v1", each, b"images", name.encode(), b"target") for each in namespaces]
    return [each[b"digest"].decode() for each in targets if b"digest" in each]


def _is_ours(root: Path, digest: str) -> bool:
    """Return True if Hardway has built this image. An image derived from one has a longer history."""
    try:
        manifest = json.loads((root / BLOBS / digest.replace(":", "/")).read_bytes())
        config = json.loads((root / BLOBS / manifest["config"]["digest"].replace(":", "/")).read_bytes())
        return bool(config["history"] == oci.HISTORY)
    except OSError, ValueError, LookupError, TypeError:  # as for the index of a multi-platform image
        return False
