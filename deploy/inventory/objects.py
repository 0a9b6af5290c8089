"""Reads the objects that refer to volumes: from the API, or from etcd's files while the API is down."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping
from typing import Any

from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.protobuf import envelope
from deploy.access.api import Api, try_to, unless_gone
from deploy.inventory import keys
from deploy.inventory.volumes import COLLECTIONS
from deploy.plan.state import State
from deploy.system import scratch
from deploy.topology import Topology

NODES, NAMESPACES = "/registry/minions/", "/registry/namespaces/"
CLAIMS, STORAGE_CLASSES = "/registry/persistentvolumeclaims/", "/registry/storageclasses/"
CSI_NODES, BUDGETS = "/registry/csinodes/", "/registry/poddisruptionbudgets/"
DEVICE_CLASSES, DEVICE_TAINT_RULES = "/registry/deviceclasses/", "/registry/devicetaintrules/"
RESOURCE_SLICES, RESOURCE_CLAIMS = "/registry/resourceslices/", "/registry/resourceclaims/"
# The objects that decide where a pod may run, and when it may leave.
FOR_PLACEMENT = {
    **COLLECTIONS,
    NODES: "/api/v1/nodes",
    NAMESPACES: "/api/v1/namespaces",
    CLAIMS: "/api/v1/persistentvolumeclaims",
    STORAGE_CLASSES: "/apis/storage.k8s.io/v1/storageclasses",
    CSI_NODES: "/apis/storage.k8s.io/v1/csinodes",
    BUDGETS: "/apis/policy/v1/poddisruptionbudgets",
    DEVICE_CLASSES: "/apis/resource.k8s.io/v1/deviceclasses",
    DEVICE_TAINT_RULES: "/apis/resource.k8s.io/v1/devicetaintrules",
    RESOURCE_SLICES: "/apis/resource.k8s.io/v1/resourceslices",
    RESOURCE_CLAIMS: "/apis/resource.k8s.io/v1/resourceclaims",
}


def below(stored: Mapping[str, Object], prefix: str) -> list[Any]:
    """Return the objects whose etcd key starts with `prefix`, that is, all objects of one resource."""
    return [each for key, each in stored.items() if key.startswith(prefix)]


def from_api(api: Api, collections: Mapping[str, str] = COLLECTIONS) -> dict[str, Object]:
    """List the collections from the API, and return the objects by etcd key.

    Raises Unreachable or APIError.
    """
    found: dict[str, Object] = {}
    for prefix, path in collections.items():
        with unless_gone():  # an older version, or a flag, may disable some API groups
            found |= {prefix + o.key(each): each for each in api.get(path)["items"]}
    return found


def decoded(
    values: Mapping[str, bytes], keyring: keys.Keyring, prefixes: tuple[str, ...] = tuple(COLLECTIONS)
) -> dict[str, Object]:
    """Decode the etcd values under these key prefixes into objects, skipping unreadable values."""
    found = {}
    for key, value in values.items():
        if key.startswith(prefixes) and (plain := keyring.opened(key, value)):
            with contextlib.suppress(ValueError):
                found[key] = envelope.read(plain) if plain.startswith(envelope.MAGIC) else json.loads(plain)
    return found


def from_members(
    topology: Topology, state: State, collections: Mapping[str, str] = COLLECTIONS
) -> dict[str, Object]:
    """Read the objects from the first readable etcd database on disk. After a crash, it may lag its WAL."""
    from etcdlite.mvcc.errors import DatabaseDamaged
    from etcdlite.tools import offline

    prefixes = tuple(prefix.encode() for prefix in collections)
    for host in topology.by_role("controller"):
        with contextlib.suppress(DatabaseDamaged, OSError), scratch.folder() as copies:
            values = offline.member_values(keys.etcd_folder(topology, state, host), prefixes, copies)
            configuration = next(iter(keys.encryption_files(topology, state, host)), None)
            keyring = keys.Keyring(configuration.read_bytes() if configuration else b"")
            return decoded(
                {key.decode(): value for key, value in values.items()}, keyring, tuple(collections)
            )
    return {}


def current(
    topology: Topology, state: State, collections: Mapping[str, str] = COLLECTIONS
) -> dict[str, Object]:
    """Return a local cluster's objects from its API if it is running, or else from etcd's files."""
    is_up = state.router_netns.exists()  # otherwise, another cluster may have the API's address
    found = try_to(lambda api: from_api(api, collections), state.kubeconfig) if is_up else None
    return from_members(topology, state, collections) if found is None else found
