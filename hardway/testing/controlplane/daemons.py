"""Starts the daemons of a test control plane as ordinary processes that listen on loopback."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from componentbase.ports import Reservation
from hardway.testing.controlplane import daemon
from hardway.testing.controlplane.files import API, ETCD_HOST, NODES, RunDirectory
from hardway.testing.waiting import death

START_SECONDS = 120.0
POLL_INTERVAL = 0.02
AUDIT = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "omitStages": ["RequestReceived"],
    "omitManagedFields": True,
    "rules": [
        # A generated name appears only in the response. Cleanup needs it to delete the objects that a test
        # creates at cluster scope or in shared namespaces.
        {
            "level": "RequestResponse",
            "verbs": ["create"],
            "namespaces": ["", "default", "kube-system", "kube-public"],
        },
        {"level": "Metadata"},
    ],
}
STORAGE_CLASS = {
    "metadata": {
        "name": "local-path",
        "annotations": {"storageclass.kubernetes.io/is-default-class": "true"},
    },
    "provisioner": "hardway.dev/local-path",
    "volumeBindingMode": "WaitForFirstConsumer",
    "allowVolumeExpansion": True,
}
STORAGE_CLASSES = "/apis/storage.k8s.io/v1/storageclasses"
CLASSES = (
    (STORAGE_CLASSES, STORAGE_CLASS),
    (STORAGE_CLASSES, {**STORAGE_CLASS, "metadata": {"name": "standard"}}),
    (
        "/apis/networking.k8s.io/v1/ingressclasses",
        {"metadata": {"name": "hardway"}, "spec": {"controller": "hardway.dev/ingress"}},
    ),
)
"""The same classes as in a full cluster. `controllers.simulated` provisions the volumes."""
LOAD_BALANCER_CONTROLLER = {"service", "service-lb-controller"}


class NotStarted(Exception):
    """Raised when the control plane fails to start. The message has the daemon and its last log line."""


def _last_error(log: Path) -> str:
    """Return the last error in a daemon's log, or the last line if there is no error."""
    lines = log.read_text(errors="replace").strip().splitlines()
    errors = [line.partition(" ERROR ")[2] for line in lines if " ERROR " in line]
    return (errors or lines or ["its log is empty"])[-1]


@dataclass
class ControlPlane:
    """The daemons of one control plane. Their logs, certificates and etcd data are stored in `folder`."""

    folder: Path
    level: str = "api"
    port: int = 0
    without: Sequence[str] = ()
    """The names of the controllers to disable."""
    nodes: int = NODES
    daemons: dict[str, daemon.Daemon] = field(default_factory=dict)
    _reserved: list[Reservation] = field(default_factory=list)

    @property
    def server(self) -> str:
        return f"https://127.0.0.1:{self.port}"

    @property
    def pki(self) -> Path:
        return self.folder / "pki"

    def start(self) -> None:
        """Start the daemons, and wait until the API server is ready. Raises NotStarted on failure."""
        daemon.import_shared()
        RunDirectory(self.folder).policy.write_text(json.dumps(AUDIT))
        self.port = self.port or self._reserve()
        etcd, peer = self._reserve(), self._reserve()
        # The API server takes longest to import its package, so fork it first to give it its own core.
        self._prepare("apiserver", self._apiserver_flags(etcd))
        from hardway.testing.controlplane import certificates  # this import is also slow

        certificates.make(self.pki, self.server)
        self._prepare("etcdlite", self._etcd_flags(etcd, peer))
        for each in self.daemons.values():
            each.go()
        self._wait_ready()
        self._start_others()
        if self.level == "nodes":
            self._create_classes()

    def steered(self) -> list[int]:
        """Return the PIDs of the daemons whose clocks a test can advance."""
        return [each.pid for package, each in self.daemons.items() if package not in API]

    def kill(self) -> None:
        """Kill all daemons. Their data is no longer needed."""
        for each in self.daemons.values():
            each.kill()
        for each in self.daemons.values():
            each.wait()

    def report_exits(self) -> None:
        """Write the list of exited daemons to the run directory, where the test processes will see it."""
        exited = [(package, each) for package, each in self.daemons.items() if each.exited()]
        reported = [death(f"{name} of the test API", each.status or 0, each.log) for name, each in exited]
        if reported:
            RunDirectory(self.folder).report("\n".join(reported))

    def _reserve(self) -> int:
        self._reserved.append(Reservation())
        return self._reserved[-1].port

    def _check_alive(self) -> None:
        """Raise NotStarted if a daemon has exited, with the last log message of each that has."""
        if died := "; ".join(
            f"{package} exited with status {each.status}: {_last_error(each.log)}"
            for package, each in self.daemons.items()
            if each.exited()
        ):
            raise NotStarted(died)

    def _start_others(self) -> None:
        wanted = {"controllers": self._controllers_flags()}
        if self.level == "nodes":
            kubeconfig = self.pki / "scheduler.kubeconfig"
            wanted["scheduler"] = {"kubeconfig": str(kubeconfig), "leader-elect": "false", "secure-port": "0"}
            config = self.folder / "kubelet.json"
            config.write_text(json.dumps(self._kubelet_config()))
            wanted["kubelet"] = {
                "config": str(config),
                "kubeconfig": str(self.pki / "daemons.kubeconfig"),
                "hollow": "true",
                "hollow-directed": "true",
                "hollow-adopts": "true",
                "hollow-nodes": str(self.nodes),
                "hollow-prefix": "node-",
            }
            wanted["controllers.simulated"] = {
                "kubeconfig": str(self.pki / "daemons.kubeconfig"),
                "load-balancers": json.dumps(LOAD_BALANCER_CONTROLLER.isdisjoint(self.without)),
            }
        for package, flags in wanted.items():
            self._prepare(package, flags)
            self.daemons[package].go()

    def _create_classes(self) -> None:
        """Create the classes, so that the default one applies to the claims of even the first test."""
        from hardway.testing.http import Api, ApiError

        with contextlib.closing(Api(self.server, self.pki)) as api:
            try:
                for collection, obj in CLASSES:
                    api.create(collection, obj)
            except ApiError as error:
                raise NotStarted(f"a StorageClass or IngressClass was not created: {error}") from error

    def _prepare(self, package: str, flags: Mapping[str, str]) -> None:
        """Fork a daemon's process, which imports its package and then waits for the signal to start."""
        arguments = [f"--{name}={value}" for name, value in flags.items()]
        self.daemons[package] = daemon.Daemon(package, arguments, self.folder)

    def _wait_ready(self) -> None:
        from componentbase import tlsutil
        from kubeclient.blocking import Connection

        trust = tlsutil.client_context(self.pki / "ca.pem")
        connection = Connection("127.0.0.1", self.port, trust, timeout=5, user_agent="hardway-testing")
        with contextlib.closing(connection):
            try:
                connection.wait_until_ready(START_SECONDS, POLL_INTERVAL, self._check_alive)
            except TimeoutError as error:
                raise NotStarted(str(error)) from None

    def _etcd_flags(self, port: int, peer: int) -> dict[str, str]:
        own = self.pki / ETCD_HOST
        return {
            "name": ETCD_HOST,
            "data-dir": str(self.folder / "etcd"),
            "listen-client-urls": f"https://127.0.0.1:{port}",
            "advertise-client-urls": f"https://127.0.0.1:{port}",
            "listen-peer-urls": f"http://127.0.0.1:{peer}",
            "initial-advertise-peer-urls": f"http://127.0.0.1:{peer}",
            "initial-cluster": f"{ETCD_HOST}=http://127.0.0.1:{peer}",
            "cert-file": str(own / "etcd-server.pem"),
            "key-file": str(own / "etcd-server-key.pem"),
            "trusted-ca-file": str(self.pki / "etcd-ca.pem"),
            "client-cert-auth": "true",
        }

    def _apiserver_flags(self, etcd: int) -> dict[str, str]:
        pki = self.pki
        return {
            "advertise-address": "127.0.0.1",
            "bind-address": "127.0.0.1",
            "secure-port": str(self.port),
            "authorization-mode": "Node,RBAC",
            "allow-privileged": "true",
            "audit-log-path": str(RunDirectory(self.folder).audit),
            "audit-policy-file": str(RunDirectory(self.folder).policy),
            "audit-log-maxsize": "50",
            "audit-log-maxbackup": "1",
            # Without controllers, nothing creates the service accounts that this plugin requires.
            **({"disable-admission-plugins": "ServiceAccount"} if self.level == "api" else {}),
            "client-ca-file": str(pki / "ca.pem"),
            "kubelet-client-certificate": str(pki / "admin.pem"),  # admin needs no role binding
            "kubelet-client-key": str(pki / "admin-key.pem"),
            "kubelet-preferred-address-types": "InternalIP",
            "etcd-servers": f"https://127.0.0.1:{etcd}",
            "etcd-cafile": str(pki / "etcd-ca.pem"),
            "etcd-certfile": str(pki / "apiserver-etcd-client.pem"),
            "etcd-keyfile": str(pki / "apiserver-etcd-client-key.pem"),
            "service-account-issuer": "https://kubernetes.default.svc.cluster.local",
            "service-account-key-file": str(pki / "service-account.pem"),
            "service-account-signing-key-file": str(pki / "service-account-key.pem"),
            "service-cluster-ip-range": "10.32.0.0/16",
            "tls-cert-file": str(pki / "apiserver.pem"),
            "tls-private-key-file": str(pki / "apiserver-key.pem"),
        }

    def _kubelet_config(self) -> dict[str, Any]:
        """Return the KubeletConfiguration for simulated nodes.

        The API server does not verify their certificate.
        """
        return {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "port": self._reserve(),
            "healthzPort": 0,
            "tlsCertFile": str(self.pki / "apiserver.pem"),
            "tlsPrivateKeyFile": str(self.pki / "apiserver-key.pem"),
            "authentication": {"x509": {"clientCAFile": str(self.pki / "ca.pem")}},
            "podLogsDir": str(self.folder / "pods"),
            "enableSystemLogHandler": False,  # it would expose this machine's logs
            "registryPullQPS": 0,
        }

    def _controllers_flags(self) -> dict[str, str]:
        pki, left_out = self.pki, [f"-{name}" for name in self.without]
        return {
            "kubeconfig": str(pki / "daemons.kubeconfig"),
            "controllers": "namespace" if self.level == "api" else ",".join(["*", *left_out]),
            "leader-elect": "false",
            "secure-port": "0",
            "allocate-node-cidrs": "true",
            "cluster-cidr": "10.64.0.0/10",
            "service-cluster-ip-range": "10.32.0.0/16",
            "root-ca-file": str(pki / "ca.pem"),
            "service-account-private-key-file": str(pki / "service-account-key.pem"),
            "cluster-signing-cert-file": str(pki / "ca.pem"),
            "cluster-signing-key-file": str(pki / "ca-key.pem"),
        }
