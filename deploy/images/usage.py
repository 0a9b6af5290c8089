"""Queries the API server for the image versions that the cluster's pods and workloads still need.

The responses are searched as text, so that every field that can name an image is covered: containers of all
kinds, image volumes, the image IDs in a pod's status, and an operator's arguments.
"""

from __future__ import annotations

import contextlib
import re
from pathlib import Path

from deploy.access.api import Api, APIError, Unreachable
from ociimage import ownimages
from pki.kubeconfig import KubeconfigError

DIGEST = re.compile(r"sha256:[0-9a-f]{64}")
# A cluster that an earlier version created still has images with the legacy names.
_OWNERS = "|".join(map(re.escape, (ownimages.REGISTRY, f"docker.io/{ownimages.LEGACY_ACCOUNT}")))
OUR_IMAGE = re.compile(rf"(?:{_OWNERS})/(?:{'|'.join(ownimages.BUILT_FROM_SOURCES)}):[0-9a-f]{{12}}")

WORKLOADS = (
    "/api/v1/pods?fieldSelector=status.phase!%3DSucceeded,status.phase!%3DFailed",
    *(f"/api/v1/{plural}" for plural in ("podtemplates", "replicationcontrollers")),
    *(f"/apis/apps/v1/{plural}" for plural in ("daemonsets", "deployments", "statefulsets")),
    *(f"/apis/batch/v1/{plural}" for plural in ("cronjobs", "jobs")),
)
# `kubectl rollout undo` needs the digests in these. Our own add-ons are never rolled back.
REVISIONS = tuple(f"/apis/apps/v1/{plural}" for plural in ("controllerrevisions", "replicasets"))


class Unknown(Exception):
    """The API could not be queried for the images in use, so no image may be freed."""


def needed(kubeconfig: Path) -> set[str]:
    """Query the API server for the digests and daemon image names in use (blocking). Raises Unknown."""
    try:
        with contextlib.closing(Api.from_kubeconfig(kubeconfig)) as api:
            workloads = "".join(map(api.text, WORKLOADS))
            revisions = "".join(map(api.text, REVISIONS))
    except (Unreachable, APIError, KubeconfigError, OSError) as error:
        raise Unknown(f"cannot query the API server for the images in use: {error}") from error
    return {*DIGEST.findall(workloads), *DIGEST.findall(revisions), *OUR_IMAGE.findall(workloads)}
