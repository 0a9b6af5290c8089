"""Applies kind's `containerdConfigPatches`, and translates the result to fields of a topology. Pure."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Any

from apimachinery.userfiles.nodes import Node
from apimachinery.userfiles.shapes import Field, ListOf, Shape, Switch, Text
from deploy.bringup.registries import CERTS_D
from deploy.topology.fields import PATH
from deploy.topology.model import SERVERS
from hardway.kind import mounts, patches
from hardway.kind.draft import Document, Draft, Place
from hardway.kind.mounts import Mount
from hardway.kind.patches import PatchText

PATCH_FIELDS = (
    Field("containerdConfigPatches", ListOf(PatchText()), ()),
    Field("containerdConfigPatchesJSON6902", ListOf(PatchText()), ()),
)
VERSION = 2
# The sections of containerd 1 and 2 that configure pods and images.
CRI = ("io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images", "io.containerd.cri.v1.runtime")
RUNC = ("containerd", "runtimes", "runc")
# The settings of kind's node image that a patch can refer to.
DEFAULTS = {
    "version": VERSION,
    "plugins": {
        CRI[0]: {
            "sandbox_image": "pause",
            "tolerate_missing_hugepages_controller": True,
            "restrict_oom_score_adj": False,
            "containerd": {
                "discard_unpacked_layers": True,
                "snapshotter": "overlayfs",
                "default_runtime_name": "runc",
                "runtimes": {
                    "runc": {"runtime_type": "io.containerd.runc.v2", "options": {"SystemdCgroup": True}}
                },
            },
        }
    },
}
# Our nodes have these settings anyway.
ALREADY_SET: Mapping[tuple[str, ...], Sequence[object]] = {
    ("enable_cdi",): [True],
    ("enable_unprivileged_ports",): [True],
    ("enable_unprivileged_icmp",): [True],
    ("tolerate_missing_hugepages_controller",): [True],
    ("containerd", "default_runtime_name"): ["runc"],
    (*RUNC, "runtime_type"): ["io.containerd.runc.v2"],
    # These only adapt a kind node to the machine's file system.
    ("containerd", "snapshotter"): ["overlayfs", "native", "fuse-overlayfs", "btrfs", "zfs"],
}
# These concern only how a node fits its machine, which Hardway decides for itself.
MOOT = (
    ("sandbox_image",),
    ("restrict_oom_score_adj",),
    ("containerd", "discard_unpacked_layers"),
    (*RUNC, "options", "SystemdCgroup"),
)
LOCAL_REGISTRY = re.compile(r"(?:localhost|127\.0\.0\.1):(\d{1,5})")
LOGIN_FILE = "/var/lib/kubelet/config.json"
HUB, HUB_LOGIN = ("docker.io", "index.docker.io", *SERVERS.values()), "https://index.docker.io/v1/"
INSTEAD = "only the settings of registries are; a topology has the field `runtimeClasses`"


def _effective(cluster: Mapping[str, Any], draft: Draft) -> Node:
    document = Node.of(DEFAULTS)
    for patch in cluster["containerdConfigPatches"]:
        table = patch.toml()
        if (version := table.value.get("version")) and version.value not in (0, VERSION):
            draft.warn(
                patch.flaw(f"skipped, as in kind: the node's file has version {VERSION}", version.line)
            )
        else:
            document = patches.merged(document, table, {})
    for patch in cluster["containerdConfigPatchesJSON6902"]:
        document = patches.operated(document, patch)
    return document


def _settings(table: Node, above: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Node]]:
    for key, node in table.value.items():
        if isinstance(node.value, dict):
            yield from _settings(node, (*above, key))
        else:
            yield (*above, key), node


@dataclass(frozen=True)
class Setting:
    """A value of containerd's configuration."""

    node: Node
    place: Place

    def read(self, shape: Shape) -> Any:
        with self.place.locating():
            return shape.read(self.node, self.place.where)


@dataclass
class Translator:
    """Adds containerd's settings to a draft. `logins` collects the entries of a Docker `config.json`."""

    draft: Draft
    mounted: list[Mount]
    logins: Document = field(default_factory=dict)
    _on_localhost: dict[str, str] = field(default_factory=dict)  # the URLs of a container, and of its port

    def run(self, cluster: Mapping[str, Any]) -> None:
        """Raises Invalid."""
        settings = sorted(
            _settings(_effective(cluster, self.draft)), key=lambda each: "mirrors" not in each[0]
        )
        for path, node in settings:
            name = ".".join(f'"{part}"' if "." in part else part for part in path)
            setting = Setting(node, Place(Node(None, node.line), name))
            match path:
                case ("version",):
                    pass
                case ("plugins", plugin, *rest) if plugin in CRI:
                    self._cri(tuple(rest), setting)
                case _:
                    raise setting.place.flaw(f"not supported; {INSTEAD}")
        for entry in self.draft.topology.get("registries", {}).values():
            if "mirrors" in entry:
                entry["mirrors"] = [self._on_localhost.get(url.rstrip("/"), url) for url in entry["mirrors"]]

    def _cri(self, path: tuple[str, ...], setting: Setting) -> None:
        match path:
            case ("registry", "config_path"):
                self._config_path(setting)
            case ("registry", "mirrors", registry, "endpoint"):
                self._add_mirrors(registry, setting)
            case ("registry", "configs", server, "tls", "insecure_skip_verify" | "ca_file" as name):
                self._tls(server, name, setting)
            case ("registry", "configs", server, "auth", "username" | "password" | "auth" as name):
                self._login(server, name, setting)
            case _ if path not in MOOT and setting.node.plain() not in ALREADY_SET.get(path, ()):
                raise setting.place.flaw(f"not supported; {INSTEAD}")

    def _config_path(self, setting: Setting) -> None:
        """Show at our folder what is mounted at the folders that the setting names."""
        for folder in setting.read(Text()).split(":") if setting.node.value != "" else ():
            self.mounted += mounts.repeated_at(list(self.mounted), mounts.normalized(folder), CERTS_D)

    def _add_mirrors(self, registry: str, setting: Setting) -> None:
        """With kind, the mirror of `localhost:PORT` is a container that publishes this port."""
        urls = [url if "://" in url else f"https://{url}" for url in setting.read(ListOf(Text()))]
        if not (local := LOCAL_REGISTRY.fullmatch(registry)):
            self._set(registry, "mirrors", urls, setting)
        elif self.draft.topology.get("localRegistry", int(local[1])) == int(local[1]):
            self.draft.set(("localRegistry",), int(local[1]), setting.place)
            self._on_localhost |= {url.rstrip("/"): f"http://localhost:{local[1]}" for url in urls}
        else:
            raise setting.place.flaw("a cluster has only one registry on localhost; remove one of the two")

    def _set(self, registry: str, name: str, value: object, setting: Setting) -> None:
        if any(
            PurePosixPath(CERTS_D, registry, "hosts.toml").is_relative_to(each.at) for each in self.mounted
        ):
            raise setting.place.flaw(
                f"not supported together with a mount at {CERTS_D}; use a hosts.toml there"
            )
        self.draft.set(("registries", registry, name), value, setting.place)
        self.draft.origins.setdefault(f"registries.{registry}", setting.place)

    def _mirrored_by(self, server: str) -> list[str]:
        """Return the other registries that have a mirror on this server."""
        return [
            name
            for name, entry in self.draft.topology.get("registries", {}).items()
            if name != server and any(url.split("/")[2] == server for url in entry.get("mirrors", ()))
        ]

    def _tls(self, server: str, name: str, setting: Setting) -> None:
        if LOCAL_REGISTRY.fullmatch(server) or not setting.node.value:  # that registry is reached without TLS
            return
        for registry in (HUB[0] if server in HUB else server, *self._mirrored_by(server)):
            entry = self.draft.topology.get("registries", {}).get(registry, {})
            if name == "ca_file":
                if entry.get("ca", file := self._on_the_machine(setting)) != file:
                    raise setting.place.flaw(f"{registry} and its mirrors can have only one CA file")
                self._set(registry, "ca", file, setting)
            elif setting.read(Switch()):
                self._set(registry, "skipVerify", [*entry.get("skipVerify", ()), server], setting)

    def _on_the_machine(self, setting: Setting) -> str:
        path = mounts.normalized(setting.read(PATH))
        if (mount := mounts.covering(self.mounted, path)) is None:
            raise setting.place.flaw(f"no entry of `extraMounts` provides {path}")
        return str(mount.source / PurePosixPath(path).relative_to(mount.at))

    def _login(self, server: str, name: str, setting: Setting) -> None:
        """The kubelet chooses a login by the image's registry, so a mirror cannot have one of its own."""
        if setting.node.value == "":
            return
        if server not in HUB and (registries := self._mirrored_by(server)):
            raise setting.place.flaw(f"not supported for a mirror, because {registries[0]} would get it too")
        if mounts.covering(self.mounted, LOGIN_FILE):
            raise setting.place.flaw(
                f"not supported together with a mount at {LOGIN_FILE}; add the login there"
            )
        self.logins.setdefault(HUB_LOGIN if server in HUB else server, {})[name] = setting.read(Text())
