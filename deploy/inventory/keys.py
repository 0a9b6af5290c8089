"""Finds a cluster's keys from its daemons' actual flags, and decrypts etcd values with them."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

import yaml

from apimachinery import strictpath
from apimachinery.protobuf import envelope
from componentbase import portable
from deploy.access.control import Control, HostDown, Refused
from deploy.hosts import keycopies, staticpods
from deploy.inventory import places
from deploy.plan.state import State
from deploy.plan.units import ETC, Unit, static_units, units_for
from deploy.systemd import services, unitfile
from deploy.topology import Host, Topology

if TYPE_CHECKING:
    from apiserver.storage.transform import Transformers

ENCRYPTION = "encryption-config.yaml"
ENCRYPTION_FLAG = "encryption-provider-config"
ENCRYPTED, BY_A_PLUGIN = b"k8s:enc:", b"k8s:enc:kms:"


# -- flags -------------------------------------------------------------------------------------------------


def flag_values(arguments: Sequence[str], flag: str) -> list[str]:
    """Return all values of a flag on a command line, given as `--flag=value` or as `--flag value`."""
    found = []
    for word, following in zip(arguments, [*arguments[1:], ""], strict=False):
        name, has_value, value = word.partition("=")
        if name == f"--{flag}":
            found.append(value if has_value else following)
    return [value for value in found if value]


def command_lines(topology: Topology, state: State, host: Host, unit: str) -> Iterator[Sequence[str]]:
    """Yield a daemon's command lines: the running one, the one on the host's disk, and the planned one.

    These differ after an edit on the host, or between an edit and the restart.
    """
    with contextlib.suppress(HostDown, Refused, OSError):  # a separate machine has no local socket or files
        described = Control(host.name, state.socket(host.name)).call("describe", unit=unit)
        yield Unit.from_json(described["unit"]).argv
    with contextlib.suppress(OSError, ValueError, LookupError, TypeError, yaml.YAMLError):
        yield _written_command_line(topology, state.host(host.name), unit)
    planned = (*units_for(topology, host, cgroup_root="/"), *static_units(topology, host))
    yield from (each.argv for each in planned if each.name == unit)


def _written_command_line(topology: Topology, base: Path, unit: str) -> Sequence[str]:
    def read(path: str) -> str:
        return (base / places.folder_of(path)).read_text(encoding="utf-8-sig", errors="replace")

    if topology.has_static_pods:
        container = yaml.safe_load(read(staticpods.manifest_path(unit)))["spec"]["containers"][0]
        return [str(word) for word in (*container.get("command", ()), *container.get("args", ()))]
    texts = [path.read_text(encoding="utf-8-sig") for path in services.files(unit, base / "systemd")]
    return unitfile.parse(unit, texts, read, {}).argv


def _paths(topology: Topology, state: State, host: Host, unit: str, flags: Sequence[str]) -> list[str]:
    lines = list(command_lines(topology, state, host, unit))
    values = (value for line in lines for flag in flags for value in reversed(flag_values(line, flag)))
    return list(dict.fromkeys(f"/{value.lstrip('/')}" for value in values))  # daemons run in /


def encryption_paths(topology: Topology, state: State, host: Host) -> list[str]:
    """Return the paths where a controller may have its encryption configuration, most likely first."""
    named = _paths(topology, state, host, "apiserver", [ENCRYPTION_FLAG])
    return list(dict.fromkeys([*named, f"{ETC}/{ENCRYPTION}"]))


def etcd_folder(topology: Topology, state: State, host: Host) -> Path:
    """Return the etcd data directory of a simulated controller."""
    path = next(iter(_paths(topology, state, host, "etcdlite", ["data-dir"])), "/var/lib/etcd")
    return state.host(host.name) / places.folder_of(path)


def wal_folder(topology: Topology, state: State, host: Host) -> Path | None:
    """Return a simulated controller's etcd WAL directory, or None if `--wal-dir` is not set."""
    paths = _paths(topology, state, host, "etcdlite", ["wal-dir"])
    return state.host(host.name) / places.folder_of(paths[0]) if paths else None


def etcd_files(topology: Topology, state: State, host: Host) -> list[Path]:
    """Return all possible etcd data and WAL directories of a controller, including the defaults."""
    paths = _paths(topology, state, host, "etcdlite", ["data-dir", "wal-dir"])
    return [
        state.host(host.name) / places.folder_of(path) for path in (*paths, *places.CONTROLLER_OWNED_PATHS)
    ]


def encryption_files(topology: Topology, state: State, host: Host) -> list[Path]:
    """Return a controller's current and earlier encryption configuration files in the state folder."""
    base = state.host(host.name)
    named = [base / places.folder_of(path) for path in encryption_paths(topology, state, host)]
    copies = [path for path in keycopies.found(base) if path.name.startswith(ENCRYPTION)]
    return [path for path in (*named, *copies, state.root / "pki" / ENCRYPTION) if strictpath.is_file(path)]


def copies(state: State) -> set[Path]:
    """Return the backup copies of replaced keys on all hosts."""
    return {copy for base in strictpath.glob(state.root, "hosts/*") for copy in keycopies.found(base)}


# -- decryption --------------------------------------------------------------------------------------------


class Keyring:
    """Encrypts and decrypts etcd values with an encryption configuration. An invalid one has no keys."""

    def __init__(self, configuration: bytes) -> None:
        self.configuration = configuration

    @cached_property
    def _transformers(self) -> Transformers:
        from apiserver import encryptionconfig  # imported late, because it takes a second to load
        from apiserver.storage.transform import Transformers

        with portable.private_file(self.configuration) as path:
            try:
                return encryptionconfig.load(path)
            except encryptionconfig.ConfigurationError:
                return Transformers({})

    def opened(self, key: str, value: bytes) -> bytes | None:
        """Return the plaintext of an etcd value, or None if no key decrypts it."""
        if not value.startswith(ENCRYPTED):
            return value
        from apiserver.storage.interface import Undecodable

        for transformer in self._transformers:
            with contextlib.suppress(Undecodable):
                plain = transformer.from_storage(key, value)
                if plain.startswith((b'{"', envelope.MAGIC)):  # AES-CBC does not always notice a wrong key
                    return plain
        return None

    def sealed(self, resource: str, key: str, plain: bytes) -> bytes:
        """Encrypt a value as the API server would store it in etcd."""
        return self._transformers.of(resource).to_storage(key, plain)

    def unreadable(self, values: Mapping[str, bytes]) -> list[str]:
        """Return the etcd keys of the values that cannot be decrypted, such as `secrets/NAMESPACE/NAME`."""
        closed = (key for key, value in values.items() if self.opened(key, value) is None)
        return sorted(key.removeprefix("/registry/") for key in closed)
