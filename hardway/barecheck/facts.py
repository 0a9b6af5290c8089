"""Data types for the state collected from the bare hosts, and the names and paths that the tutorial uses."""

from __future__ import annotations

import datetime
import itertools
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, TypedDict

from deploy.bringup.finding import Finding

JUMPBOX, SERVER, NODES = "jumpbox", "server", ("node-0", "node-1")
MACHINES = (SERVER, *NODES)
HOME = "/root"
FOLDER = f"{HOME}/kubernetes-the-hard-way"
KUBERNETES, KUBELET, PROXY = "/var/lib/kubernetes", "/var/lib/kubelet", "/var/lib/kube-proxy"
CNI_CONFIG, CNI_BIN = "/etc/cni/net.d", "/opt/cni/bin"
USER_KUBECONFIG = f"{HOME}/.kube/config"
CONTROL_PLANE = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
WORKER = ("containerd", "kubelet", "kube-proxy")
SHIM = "containerd-shim-runc-v2"
SECRET = "kubernetes-the-hard-way"  # noqa: S105 - the name of an object


class Unit(TypedDict):
    """The observed state of a systemd unit. `state` holds the properties from `systemctl show`."""

    state: dict[str, str]
    argv: list[str]
    complaint: str  # the last line of its log that looks like an error
    ignored: str  # systemd's warning about the first ignored line in the unit file
    age: float  # seconds since its start
    newer: list[str]  # its files that have changed since its start


class Kubeconfig(TypedDict):
    """The server and PEM data of a kubeconfig's current context, or the error from reading the file."""

    error: str
    server: str
    ca: str
    certificate: str
    key: str


class Response(TypedDict):
    """The result of a query. `error` is empty if it succeeded."""

    error: str
    body: Any


@dataclass
class Host:
    """The state collected from one bare host. Files that do not exist are absent from its mappings."""

    name: str
    address: str
    hostname: str
    folder: str = HOME  # where the reader works
    executable: dict[str, bool] = field(default_factory=dict)  # every file that was seen
    texts: dict[str, str] = field(default_factory=dict)  # the content of the small files
    kubeconfigs: dict[str, Kubeconfig] = field(default_factory=dict)
    has_shim: bool = False  # containerd finds SHIM
    units: dict[str, Unit] = field(default_factory=dict)
    routes: dict[str, str] = field(default_factory=dict)  # destination -> gateway
    sysctls: dict[str, str] = field(default_factory=dict)
    responses: dict[str, Response] = field(default_factory=dict)


@dataclass(frozen=True)
class Facts:
    """The collected state of all bare hosts by name, and the time at which it was collected."""

    hosts: Mapping[str, Host]
    now: datetime.datetime

    def made(self, name: str) -> File:
        """Return a file in the jumpbox's working directory. Raises Missing if it does not exist."""
        return self.file(JUMPBOX, f"{self.hosts[JUMPBOX].folder}/{name}")

    def on_server(self, name: str) -> File:
        """Return a file on the server from /var/lib/kubernetes, or else from /root. Raises Missing if absent.

        The tutorial first copies these files to /root, and moves them in a later chapter.
        """
        moved = f"{KUBERNETES}/{name}"
        return self.file(SERVER, moved if moved in self.hosts[SERVER].executable else f"{HOME}/{name}")

    def file(self, host: str, path: str) -> File:
        """Return the file at `path` on a host. Raises Missing if it does not exist."""
        files, at_home = self.hosts[host].executable, f"{HOME}/{path.rpartition('/')[2]}"
        if path not in files:
            raise Missing(host, f"{path} is missing", f"There is a {at_home}." if at_home in files else "")
        return File(self.hosts[host], path)

    def program(self, host: str, path: str) -> None:
        """Raise Problem unless the file at `path` on a host exists and is executable."""
        file = self.file(host, path)
        if not file.host.executable[path]:
            raise file.wrong("is not executable")


@dataclass(frozen=True)
class File:
    """A file that was found on one of the bare hosts."""

    host: Host
    path: str

    @property
    def text(self) -> str:
        return self.host.texts.get(self.path, "")

    def wrong(self, what: str, fix: str = "") -> Problem:
        return Problem(self.host.name, f"{self.path} {what}", fix)


class Problem(Exception):
    """Raised by a rule with the reason why a chapter is not complete."""

    kind = "mistake"

    def __init__(self, host: str, what: str, fix: str = "") -> None:
        super().__init__(f"{host}: {what}")
        self.finding = Finding(self.kind, host, what, fix)


class Missing(Problem):
    """Raised by a check when the reader has not done a tutorial step yet."""

    kind = "next step"


def flag(unit: Unit, name: str) -> str:
    """Return the last value of a flag in a unit's command line, or "" if the flag is not set."""
    words = [part for word in unit["argv"] for part in (word.split("=", 1) if word[:2] == "--" else [word])]
    return dict(itertools.pairwise(words)).get(f"--{name}", "")


def input_files(argv: list[str]) -> list[str]:
    """Return the absolute paths in a command line's flags, such as `--config` or `--tls-cert-file`."""
    endings = ("file", "config", "authority", "certificate", "key")
    pairs = (word.partition("=")[::2] for word in argv)
    return [path for name, path in pairs if name.endswith(endings) and path.startswith("/")]
