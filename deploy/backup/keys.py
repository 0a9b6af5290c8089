"""Selects the keys for a backup, and verifies the encryption keys by decrypting the etcd snapshot."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from apimachinery import strictpath
from deploy.access.control import HostDown
from deploy.backup import programs
from deploy.backup.archive import KEYS, KUBECONFIG, BackupError
from deploy.backup.programs import Access, Failed
from deploy.inventory import keys
from deploy.inventory.keys import Keyring
from deploy.plan.state import State
from deploy.topology import Host, Topology
from pki import layout


@dataclass(frozen=True)
class Choice:
    """An encryption configuration, where it was found, and the objects that it cannot decrypt."""

    keyring: Keyring
    origin: str
    unreadable: Sequence[str]


def _configurations(
    topology: Topology, state: State, access: Access, first: Host
) -> Iterator[tuple[str, bytes]]:
    """Yield (origin, content) for each encryption configuration: the API servers' first, then older ones."""
    controllers = sorted(topology.by_role("controller"), key=lambda host: host != first)
    for host in controllers:
        for path in keys.encryption_paths(topology, state, host):
            with contextlib.suppress(HostDown, Failed):  # any configuration that decrypts the values will do
                if (content := programs.read(access(host), path)) is not None:
                    yield f"{host.name}:{path}", content
    for host in controllers:
        yield from ((str(file), file.read_bytes()) for file in keys.encryption_files(topology, state, host))


def choose(
    topology: Topology, state: State, access: Access, first: Host, values: Mapping[str, bytes]
) -> Choice:
    """Return the first encryption configuration that decrypts all etcd values, or else the best one.

    The best one decrypts the most values. `first` is the controller that provided the snapshot. Raises
    BackupError, OSError.
    """
    # Only the KMS plugin can decrypt the values that it has encrypted.
    ours = {key: value for key, value in values.items() if not value.startswith(keys.BY_A_PLUGIN)}
    choices = []
    for origin, content in _configurations(topology, state, access, first):
        keyring = Keyring(content)
        names_a_plugin = len(ours) < len(values) and b"kms" in content
        choice = Choice(keyring, origin, () if names_a_plugin else keyring.unreadable(values))
        if not choice.unreadable and content.strip():
            return choice
        choices.append(choice)
    if not choices:
        raise BackupError(f"{first.name}: its encryption configuration cannot be read")
    return min(choices, key=lambda choice: len(choice.unreadable))


def from_state_folder(topology: Topology, state: State) -> dict[str, bytes]:
    """Return the files in the state's `pki` that `up` cannot regenerate, by relative path. Raises OSError.

    `up` could generate new keys, but the user may have signed their own certificates for the old keys.
    """
    pki = state.root / "pki"
    left_out = {*KEYS, *(f"{leaf.stem}.pem" for leaf in layout.leaves(topology.cluster_names()))}
    names = sorted(
        str(path.relative_to(pki)) for path in strictpath.glob(pki, "**/*") if strictpath.is_file(path)
    )
    return {
        name: (pki / name).read_bytes() for name in names if name not in left_out and KUBECONFIG not in name
    }
