"""Reads the objects that name volumes: from the API, or while that is down, from etcd's files."""

from __future__ import annotations

import contextlib
import json
import tempfile
from collections.abc import Mapping
from pathlib import Path

from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.protobuf import envelope
from deploy.access.api import Api, APIError, Unreachable
from deploy.inventory import keys
from deploy.inventory.volumes import COLLECTIONS
from deploy.plan.state import State
from deploy.topology import Topology
from pki.ca import PKIError


def from_api(api: Api) -> dict[str, Object]:
    """The objects by their keys in etcd. Raises Unreachable, APIError."""
    return {
        prefix + o.key(each): each for prefix, path in COLLECTIONS.items() for each in api.get(path)["items"]
    }


def decoded(
    values: Mapping[str, bytes], keyring: keys.Keyring, prefixes: tuple[str, ...] = tuple(COLLECTIONS)
) -> dict[str, Object]:
    """The objects among etcd's values. One that cannot be read is left out."""
    found = {}
    for key, value in values.items():
        if key.startswith(prefixes) and (plain := keyring.opened(key, value)):
            with contextlib.suppress(ValueError):
                found[key] = envelope.read(plain) if plain.startswith(envelope.MAGIC) else json.loads(plain)
    return found


def from_members(topology: Topology, state: State) -> dict[str, Object]:
    """The objects in the database of the first member that has one. After a crash, its log is ahead of it."""
    from etcdlite.mvcc.errors import DatabaseDamaged
    from etcdlite.tools import offline

    prefixes = tuple(prefix.encode() for prefix in COLLECTIONS)
    for host in topology.by_role("controller"):
        with contextlib.suppress(DatabaseDamaged, OSError), tempfile.TemporaryDirectory() as scratch:
            values = offline.member_values(keys.etcd_folder(topology, state, host), prefixes, Path(scratch))
            configuration = next(iter(keys.encryption_files(topology, state, host)), None)
            keyring = keys.Keyring(configuration.read_bytes() if configuration else b"")
            return decoded({key.decode(): value for key, value in values.items()}, keyring)
    return {}


def current(topology: Topology, state: State) -> dict[str, Object]:
    """The objects of a local cluster, whether it runs or not."""
    if state.router_netns.exists():  # otherwise, another cluster may have the API's address
        with (
            contextlib.suppress(Unreachable, APIError, PKIError, OSError),
            contextlib.closing(Api.from_kubeconfig(state.kubeconfig)) as api,
        ):
            return from_api(api)
    return from_members(topology, state)
