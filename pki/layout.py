"""The whole PKI of a cluster: a table of all certificates with their authorities and files.

Below `<state>/pki/` the shared files are at the top, and one folder per host has the files for that host
only. `Inventory.host_files` lists the files for a host with their paths there (see docs/hosts.md, "Files").
"""

from __future__ import annotations

import datetime
import enum
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from apimachinery import atomicfile, strictpath
from apimachinery.atomicfile import PRIVATE
from pki import encryption, exported, kubeconfig
from pki.clock import utc_now
from pki.errors import PKIError
from pki.profile import Profile, Usage

BOTH = frozenset({Usage.SERVER, Usage.CLIENT})
SERVER = frozenset({Usage.SERVER})
CLUSTER_CA, ETCD_CA, FRONT_PROXY_CA = "ca", "etcd-ca", "front-proxy-ca"
# Clients on the controllers whose user is `system:` and their name.
SYSTEM_CLIENTS = ("cloud-controller-manager", "metrics-server", "addon-manager")
AUTHORITIES: Mapping[str, str] = {
    CLUSTER_CA: "kubernetes-ca",
    ETCD_CA: "etcd-ca",
    FRONT_PROXY_CA: "kubernetes-front-proxy-ca",
}
# The administrator has three kubeconfigs: for the user (`exported.py`), for our commands, and for hosts.
EXPORTED_KUBECONFIG = "admin.kubeconfig"
COMMANDS_KUBECONFIG = "commands.kubeconfig"
INSIDE_KUBECONFIG = "admin-inside.kubeconfig"


@dataclass(frozen=True, kw_only=True)
class ClusterNames:
    """The names and addresses for the certificates of a cluster.

    `controllers` and `workers` map host names to addresses. A controller that runs a kubelet is in both.
    `service_ip` is the first address of the service range (the Service `kubernetes`). `server` is the
    apiserver's URL for the daemons, `outside_server` the one for the administrator.
    """

    name: str
    controllers: Mapping[str, str]
    workers: Mapping[str, str]
    service_ip: str
    server: str
    outside_server: str
    domain: str = "cluster.local"
    extra_names: tuple[str, ...] = ()
    extra_ips: tuple[str, ...] = ()

    def apiserver_names(self) -> tuple[str, ...]:
        """All DNS names of an apiserver."""
        service = ("kubernetes", "kubernetes.default", "kubernetes.default.svc")
        qualified = tuple(f"kubernetes.default.svc.{part}" for part in _suffixes(self.domain))
        return (*service, *qualified, "localhost", *self.controllers, *self.extra_names)

    def apiserver_ips(self) -> tuple[str, ...]:
        """All addresses of an apiserver."""
        return tuple(
            dict.fromkeys((self.service_ip, *self.controllers.values(), "127.0.0.1", *self.extra_ips))
        )


def _suffixes(domain: str) -> Iterator[str]:
    """`cluster` and `cluster.local`: resolvers try each, and The Hard Way's certificate has both too."""
    labels = domain.split(".")
    for count in range(1, len(labels) + 1):
        yield ".".join(labels[:count])


@dataclass(frozen=True)
class Leaf:
    """One row of the table: the file's stem below pki/, the authority, and the content."""

    stem: str
    authority: str
    profile: Profile


def _shared_leaves(names: ClusterNames) -> Iterator[Leaf]:
    serving = Profile(
        common_name="kube-apiserver", dns=names.apiserver_names(), ips=names.apiserver_ips(), usages=SERVER
    )
    yield Leaf("apiserver", CLUSTER_CA, serving)
    for stem, user, groups in (
        ("admin", "admin", ("system:masters",)),
        ("controller-manager", "system:kube-controller-manager", ("system:kube-controller-manager",)),
        ("scheduler", "system:kube-scheduler", ("system:kube-scheduler",)),
        ("cloud-controller-manager", "system:cloud-controller-manager", ()),
        # It makes objects of any kind, roles included, so it needs every right.
        ("addon-manager", "system:addon-manager", ("system:masters",)),
        ("kube-proxy", "system:kube-proxy", ("system:node-proxier",)),
        ("apiserver-kubelet-client", "kube-apiserver-kubelet-client", ()),
    ):
        yield Leaf(stem, CLUSTER_CA, Profile(common_name=user, organizations=groups))
    service = "metrics-server.kube-system.svc"
    yield Leaf(
        "metrics-server",
        CLUSTER_CA,
        Profile(
            common_name="system:metrics-server",
            dns=(service, "metrics-server.kube-system", "metrics-server"),
            usages=BOTH,
        ),
    )
    yield Leaf("apiserver-etcd-client", ETCD_CA, Profile(common_name="kube-apiserver-etcd-client"))
    yield Leaf("etcd-client", ETCD_CA, Profile(common_name="root"))
    yield Leaf("front-proxy-client", FRONT_PROXY_CA, Profile(common_name="front-proxy-client"))


def _host_leaves(names: ClusterNames) -> Iterator[Leaf]:
    for host, address in names.controllers.items():
        etcd = Profile(common_name=host, dns=(host, "localhost"), ips=(address, "127.0.0.1"), usages=BOTH)
        yield Leaf(f"{host}/etcd-server", ETCD_CA, etcd)
        yield Leaf(f"{host}/etcd-peer", ETCD_CA, etcd)
    for host, address in names.workers.items():
        kubelet = Profile(
            common_name=f"system:node:{host}",
            organizations=("system:nodes",),
            dns=(host,),
            ips=(address,),
            usages=BOTH,
        )
        yield Leaf(f"{host}/kubelet", CLUSTER_CA, kubelet)


def leaves(names: ClusterNames) -> tuple[Leaf, ...]:
    """All leaf certificates of the cluster."""
    return (*_shared_leaves(names), *_host_leaves(names))


@dataclass(frozen=True)
class Inventory:
    """The PKI of one cluster on disk.

    `changed` lists the files that the last `generate` wrote, with reasons. `warning` is for the user.
    """

    directory: Path
    names: ClusterNames
    changed: tuple[str, ...] = ()
    warning: str = ""

    def path(self, name: str) -> Path:
        """The file `name` below pki/, for example `ca.pem` or `worker-0/kubelet-key.pem`."""
        return self.directory / name

    @property
    def admin_kubeconfig(self) -> Path:
        """The exported kubeconfig. It is the user's, so no command may follow it."""
        return self.directory / EXPORTED_KUBECONFIG

    def host_files(self, host: str) -> dict[str, Path]:
        """Absolute paths on `host`, each with the file of this PKI that belongs there.

        Keys, and files that contain them, get mode 0600.
        """
        files = {"/etc/kubernetes/pki/ca.pem": self.path("ca.pem")}
        if host in self.names.controllers:
            files |= self._controller_files(host)
        if host in self.names.workers:
            files |= self._worker_files(host)
        return files

    def _controller_files(self, host: str) -> dict[str, Path]:
        pairs = (
            "apiserver",
            "apiserver-kubelet-client",
            "apiserver-etcd-client",
            "front-proxy-client",
            "metrics-server",
        )
        stems = ["ca", "ca-key", "etcd-ca", "front-proxy-ca", "service-account", "service-account-key"]
        stems += [stem + suffix for stem in pairs for suffix in ("", "-key")]
        files = {f"/etc/kubernetes/pki/{stem}.pem": self.path(f"{stem}.pem") for stem in stems}
        files["/etc/kubernetes/encryption-config.yaml"] = self.path("encryption-config.yaml")
        files["/etc/kubernetes/admin.kubeconfig"] = self.path(INSIDE_KUBECONFIG)
        for user in ("controller-manager", "scheduler", *SYSTEM_CLIENTS):
            files[f"/etc/kubernetes/{user}.kubeconfig"] = self.path(f"{user}.kubeconfig")
        files["/etc/etcd/ca.pem"] = self.path("etcd-ca.pem")
        for name in ("server", "server-key", "peer", "peer-key"):
            files[f"/etc/etcd/{name}.pem"] = self.path(f"{host}/etcd-{name}.pem")
        return files

    def _worker_files(self, host: str) -> dict[str, Path]:
        return {
            "/etc/kubernetes/pki/kubelet.pem": self.path(f"{host}/kubelet.pem"),
            "/etc/kubernetes/pki/kubelet-key.pem": self.path(f"{host}/kubelet-key.pem"),
            "/etc/kubernetes/kubelet.kubeconfig": self.path(f"{host}/kubelet.kubeconfig"),
            "/etc/kubernetes/kube-proxy.kubeconfig": self.path("kube-proxy.kubeconfig"),
        }


def kubeconfigs(names: ClusterNames) -> Iterator[tuple[str, str, str, str]]:
    """The kubeconfigs of the labs: (file, stem of the pair, user's name in the file, server)."""
    yield EXPORTED_KUBECONFIG, "admin", "admin", names.outside_server
    yield INSIDE_KUBECONFIG, "admin", "admin", names.server
    yield (
        "controller-manager.kubeconfig",
        "controller-manager",
        "system:kube-controller-manager",
        names.server,
    )
    yield "scheduler.kubeconfig", "scheduler", "system:kube-scheduler", names.server
    for name in SYSTEM_CLIENTS:
        yield f"{name}.kubeconfig", name, f"system:{name}", names.server
    yield "kube-proxy.kubeconfig", "kube-proxy", "system:kube-proxy", names.server
    for host in names.workers:
        yield f"{host}/kubelet.kubeconfig", f"{host}/kubelet", f"system:node:{host}", names.server


def _write_kubeconfigs(directory: Path, names: ClusterNames) -> Iterator[str]:
    ca_pem = (directory / "ca.pem").read_bytes()
    for file, stem, user, server in kubeconfigs(names):
        if file == EXPORTED_KUBECONFIG:
            continue  # it is merged, not replaced
        cert, key = (directory / f"{stem}.pem").read_bytes(), (directory / f"{stem}-key.pem").read_bytes()
        document = kubeconfig.build(names.name, server, ca_pem, cert, key, user=user)
        if atomicfile.write_if_changed(directory / file, kubeconfig.dump(document), PRIVATE):
            yield f"{file}: written"
    if write_commands_kubeconfig(directory, names.name, names.outside_server):
        yield f"{COMMANDS_KUBECONFIG}: written"


def write_commands_kubeconfig(directory: Path, name: str, server: str) -> bool:
    """Write the kubeconfig of our commands. True if it has changed. Raises OSError.

    It refers to the administrator's files, so it stays right when anybody renews them.
    """
    files = {"client-certificate": "admin.pem", "client-key": "admin-key.pem"}
    document = kubeconfig.single(name, {"certificate-authority": "ca.pem", "server": server}, "admin", files)
    return atomicfile.write_for_owner(directory / COMMANDS_KUBECONFIG, kubeconfig.dump(document), PRIVATE)


def export(directory: Path, name: str) -> tuple[bool, str]:
    """Bring the commands' credentials into the exported kubeconfig. `exported.update` has the result."""
    admin = kubeconfig.load(directory / COMMANDS_KUBECONFIG)
    return exported.update(directory / EXPORTED_KUBECONFIG, name, admin)


def _certificates(directory: Path, names: ClusterNames, now: datetime.datetime) -> Iterator[str]:
    from pki import ca  # `cryptography` loads slowly, and most commands do not need it

    authorities = {
        stem: ca.ensure_authority(directory, stem, common_name, now=now)
        for stem, common_name in AUTHORITIES.items()
    }
    for leaf in leaves(names):
        if reason := ca.ensure_leaf(directory, leaf.stem, leaf.profile, authorities[leaf.authority], now=now):
            yield f"{leaf.stem}.pem: {reason}"
    public, private = directory / "service-account.pem", directory / "service-account-key.pem"
    if strictpath.exists(public) and not strictpath.exists(private):
        raise PKIError(
            f"{public} has no {private.name} beside it: put the key back,"
            " or remove this file too, which makes all tokens invalid"
        )
    ca.ensure_public_key(public, ca.ensure_key(private))


class Part(enum.Enum):
    """The parts of a PKI, in the order of their creation."""

    CERTIFICATES = "certificates"
    KUBECONFIGS = "kubeconfigs"
    ENCRYPTION = "encryption"


def generate(
    state_dir: Path,
    names: ClusterNames,
    *,
    now: datetime.datetime | None = None,
    parts: Collection[Part] = tuple(Part),
) -> Inventory:
    """Create the PKI (or `parts` of it) below `<state_dir>/pki/`, or complete and renew an existing one.

    Keys are never replaced. A certificate is signed again when it is absent, has expired or will soon, is not
    signed by its authority, or lacks required names. Raises PKIError, OSError.
    """
    directory = state_dir / "pki"
    directory.mkdir(parents=True, exist_ok=True)
    directory.chmod(0o700)
    changed: list[str] = []
    warning = ""
    if Part.CERTIFICATES in parts:
        changed += _certificates(directory, names, now or utc_now())
    if Part.KUBECONFIGS in parts:
        changed += _write_kubeconfigs(directory, names)
        is_written, warning = export(directory, names.name)
        changed += [f"{EXPORTED_KUBECONFIG}: written"] if is_written else []
    if Part.ENCRYPTION in parts and encryption.ensure(directory / "encryption-config.yaml"):
        changed.append("encryption-config.yaml: absent")
    return Inventory(directory, names, tuple(changed), warning)
