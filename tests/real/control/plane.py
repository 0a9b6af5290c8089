"""The daemons under test: a controller manager and a scheduler, ours or the real ones."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence

from apimachinery.objects import Object
from componentbase import version
from tests.apiserver import devserver
from tests.real.control.paths import merged
from tests.support import commandlines, needs
from tests.support.launcher import Daemon

SIDES = ("ours", "real")
MANAGER_FLAGS = (
    "--leader-elect=false",
    "--secure-port=0",
    "--node-monitor-grace-period=1h",  # the fake nodes send no heartbeats
    "--node-monitor-period=1s",
    "--node-eviction-rate=100",
    *(
        f"--concurrent-{kind}-syncs=20"
        for kind in ("daemonset", "deployment", "job", "replicaset", "statefulset")
    ),
    "--horizontal-pod-autoscaler-sync-period=2s",
    "--pvclaimbinder-sync-period=5s",
    "--controllers=*,bootstrapsigner,tokencleaner,selinux-warning-controller",
)
REAL_MANAGER_FLAGS = (
    "--kube-api-qps=1000",
    "--kube-api-burst=1000",
    "--kube-api-content-type=application/json",
)


def minor_of(side: str) -> int:
    """The minor version of Kubernetes that a side's daemons have."""
    return needs.version_of("kube-controller-manager")[1] if side == "real" else version.MINOR


class Daemons:
    def __init__(self, side: str, server: devserver.Running) -> None:
        self.side, self._server = side, server
        self.minor = minor_of(side)
        self._running: dict[str, tuple[object, Daemon]] = {}
        self._settings: dict[str, object] = {}

    def configure(self, flags: Sequence[str], config: Object) -> None:
        """Run both daemons with these settings."""
        self._settings = {"manager": flags, "scheduler": config}
        for name in self._settings:
            self.start(name)

    def start(self, name: str) -> None:
        settings = self._settings[name]
        if name in self._running and self._running[name][0] == settings:
            return
        self.stop(name)
        command = self._manager(settings) if name == "manager" else self._scheduler(settings)
        daemon = Daemon(command, self._server.directory / f"{name}.log")
        self._running[name] = settings, daemon
        daemon.start()

    def stop(self, *names: str) -> None:
        for name in names:
            if name in self._running:
                _, daemon = self._running.pop(name)
                daemon.kill()

    def exited(self) -> list[str]:
        return [name for name, (_, daemon) in self._running.items() if daemon.has_exited]

    def _manager(self, flags: Sequence[str]) -> list[str]:
        """Ours runs with the permissions that it has in a cluster."""
        pki = self._server.inventory.directory
        common = [*MANAGER_FLAGS, *commandlines.arguments(commandlines.controller_manager_keys(pki)), *flags]
        if self.side == "real":
            admin = f"--kubeconfig={self._server.admin}"
            return ["kube-controller-manager", admin, *REAL_MANAGER_FLAGS, *common]
        own = [f"--kubeconfig={pki / 'controller-manager.kubeconfig'}", "--use-service-account-credentials"]
        return [sys.executable, "-m", "controllers", *own, *common]

    def _scheduler(self, config: Object) -> list[str]:
        kubeconfig = self._server.inventory.directory / "scheduler.kubeconfig"
        base = {
            "apiVersion": "kubescheduler.config.k8s.io/v1",
            "kind": "KubeSchedulerConfiguration",
            "clientConnection": {"kubeconfig": str(kubeconfig), "qps": 1000, "burst": 1000},
            "leaderElection": {"leaderElect": False},
        }
        file = self._server.directory / "scheduler.json"
        file.write_text(json.dumps(merged(base, config)))
        program = ["kube-scheduler"] if self.side == "real" else [sys.executable, "-m", "scheduler"]
        return [*program, f"--config={file}", "--secure-port=0"]
