"""Writes containerd's `certs.d/<registry>/hosts.toml` for the topology's and the gateway's registries.

containerd reads these files on every pull, so changes also take effect on running hosts.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Collection, Mapping
from pathlib import Path
from urllib.parse import urlsplit

from deploy.gateway import plan
from deploy.hosts.files import write_files
from deploy.hosts.layers import is_below
from deploy.images.substitutes import OTHER_REGISTRIES
from deploy.inventory import hostfiles
from deploy.topology import Registry, Topology, TopologyError

CERTS_D = "/etc/containerd/certs.d"
OURS = hostfiles.REGISTRY_HEAD
DEFAULT = "_default"  # the folder for registries that do not have their own
WITH_SUBSTITUTES = (plan.PUBLIC_REGISTRY.name, *OTHER_REGISTRIES)


def hosts_toml(registry: Registry, last_resort: str = "") -> str:
    """Render a registry's hosts.toml, which tries the mirrors, then the registry, then `last_resort`.

    The `host` table is always written, because containerd 1.6 rejects a file without it.
    """
    lines = [f"server = {_quoted(last_resort or registry.server)}"]
    lines += [] if last_resort else _tls_settings(registry, registry.server)
    if "/v2/" in last_resort:  # otherwise containerd appends /v2
        lines.append("override_path = true")
    lines.append("\n[host]")
    for url in registry.urls if last_resort else registry.mirrors:
        only_pulls = "" if url == registry.server else 'capabilities = ["pull", "resolve"]'
        lines += [f"\n[host.{_quoted(url)}]", only_pulls, *_tls_settings(registry, url)]
    return OURS + "\n".join(line for line in lines if line) + "\n"


def _tls_settings(registry: Registry, url: str) -> list[str]:
    authority = [f"ca = {_quoted(ca_path(registry))}"] if registry.ca else []
    return [*authority, "skip_verify = true"] if urlsplit(url).netloc in registry.skip_verify else authority


def _quoted(text: str) -> str:
    """Quote the text as a TOML string. JSON quoting is identical for all values that a topology allows."""
    return json.dumps(text)


def ca_path(registry: Registry) -> str:
    """Return the path of the registry's CA certificate on a host."""
    return f"{CERTS_D}/{registry.name}/ca.pem"


def files(registries: Mapping[str, Registry]) -> dict[str, tuple[bytes, int]]:
    """Return these registries' files as path -> (content, mode). Raises TopologyError for an invalid CA."""
    found: dict[str, tuple[bytes, int]] = {}
    for registry in registries.values():
        found[f"{CERTS_D}/{registry.name}/hosts.toml"] = (hosts_toml(registry).encode(), 0o644)
        if registry.ca:
            found[ca_path(registry)] = (_authority(registry), 0o644)
    return found


def _authority(registry: Registry) -> bytes:
    field = f"registries.{registry.name}.ca"
    try:
        content = Path(registry.ca).read_bytes()
    except OSError as error:
        raise TopologyError(f"{field}: {registry.ca}: {error.strerror}") from error
    if b"-----BEGIN CERTIFICATE-----" not in content:
        raise TopologyError(f"{field}: {registry.ca} has no certificate in PEM format")
    return content


def gateway_configs(topology: Topology) -> dict[str, str]:
    """Return the hosts.toml contents that route pulls to the gateway, keyed by registry name."""
    router = topology.network.router.ip
    substitutes, public = f"http://{router}:{plan.SUBSTITUTES_PORT}", plan.public_registry(topology)
    own = f'server = "{substitutes}/v2/{plan.OWN_REPOSITORIES}"\noverride_path = true'
    found = {plan.OWN_REGISTRY: f"{OURS}{own}\n[host]\n"}
    if name := topology.local_registry_name:
        address = plan.registry_address(topology)
        found[name] = f'{OURS}server = "http://{address}"\n[host]\n'
        if topology.push_from_pods:  # a build in the cluster deploys the name under which it has pushed
            found[address] = found[name]
    found = {name: text for name, text in found.items() if name not in topology.registries}
    for name in OTHER_REGISTRIES:
        registry = topology.registries.get(name, Registry(name=name))
        found[name] = hosts_toml(registry, f"{substitutes}/v2/{name}")
    return {**found, public.name: hosts_toml(public, substitutes)}


def former_name_config(topology: Topology) -> bytes:
    """Return the hosts.toml for a name that the local registry had before a restore."""
    return f'server = "http://{topology.network.router.ip}:{plan.REGISTRY_PORT}"\n[host]\n'.encode()


def share_former_names(roots: Collection[Path], topology: Topology) -> None:
    """Give all these nodes the former names of the local registry that one of them has."""
    content = former_name_config(topology)
    found = (path for root in roots for path in root.glob(f"{CERTS_D.lstrip('/')}/localhost:*/hosts.toml"))
    for name in {path.parent.name for path in found if path.read_bytes() == content}:
        for root in roots:
            if not (root / CERTS_D.lstrip("/") / name).exists():
                write_files(root, {f"{CERTS_D}/{name}/hosts.toml": (content, 0o644)})


def by_hand(name: str, root: Path) -> bool:
    """Return True if the user has configured this registry by hand on the host with this root directory."""
    folder = root / CERTS_D.lstrip("/") / name
    with contextlib.suppress(OSError):
        return any(folder.iterdir()) and not _is_ours(folder / "hosts.toml")
    return False


def _is_ours(path: Path) -> bool:
    return path.is_file() and path.read_bytes().startswith(OURS.encode())


def configure(root: Path, topology: Topology, shared: Collection[str] = ()) -> None:
    """Write a node's registry configuration under its root directory `root`. Raises TopologyError.

    The user's own configuration on the host takes precedence over the gateway's registries. Nothing is
    written at or below the paths in `shared`, because those are files of the machine.
    """
    wanted = files(topology.registries)
    for name, text in gateway_configs(topology).items():
        folders = (name, DEFAULT) if name in WITH_SUBSTITUTES else (name,)
        if name in topology.registries or not any(by_hand(each, root) for each in folders):
            wanted[f"{CERTS_D}/{name}/hosts.toml"] = (text.encode(), 0o644)
    settle(root, wanted, shared)


def settle(root: Path, wanted: Mapping[str, tuple[bytes, int]], shared: Collection[str] = ()) -> None:
    """Write the wanted registry files below a host's root directory, and remove obsolete ones.

    Files that the user wrote by hand are kept, and so is everything at or below the paths in `shared`.
    """
    for path in (root / CERTS_D.lstrip("/")).glob("*/hosts.toml"):
        name = f"/{path.relative_to(root)}"
        if name not in wanted and not is_below(Path(name), shared) and _is_ours(path):
            if b"\nca = " in path.read_bytes():
                path.with_name("ca.pem").unlink(missing_ok=True)
            path.unlink()
            with contextlib.suppress(OSError):  # the user has put other files there
                path.parent.rmdir()
    write_files(root, {name: file for name, file in wanted.items() if not is_below(Path(name), shared)})
