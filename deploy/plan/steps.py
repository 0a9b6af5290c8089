"""Defines the steps that turn empty hosts into a cluster, in the order of the labs. Pure.

`hardway up` runs all the steps at once. `hardway lab NN` runs the steps before lab NN. Every file and unit
must belong to a step, so `up` cannot do anything that the labs do not explain.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from pki.layout import Part


class StepError(ValueError):
    """A file or unit belongs to no step, or to more than one."""


@dataclass(frozen=True, kw_only=True)
class Step:
    """One bring-up step: the host files (as path patterns), units and part of the PKI that one lab sets up.

    `lab` is the number of the lab that does the same by hand. The add-ons are in `deploy.addons.table`.
    """

    lab: int
    name: str
    files: tuple[str, ...] = ()
    units: tuple[str, ...] = ()
    makes: Part | None = None


HOSTS = Step(
    lab=2,
    name="hosts and network",
    files=("/etc/hostname", "/etc/machine-id", "/etc/hosts", "/etc/resolv.conf", "/etc/hardway/host.env"),
)
CERTIFICATES = Step(
    lab=3,
    name="certificates",
    makes=Part.CERTIFICATES,
    files=("/etc/etcd/*.pem", "/etc/kubernetes/pki/*.pem"),
)
KUBECONFIGS = Step(lab=4, name="kubeconfigs", makes=Part.KUBECONFIGS, files=("/etc/kubernetes/*.kubeconfig",))
ENCRYPTION = Step(
    lab=5,
    name="encryption key",
    makes=Part.ENCRYPTION,
    files=("/etc/kubernetes/encryption-config.yaml",),
)
ETCD = Step(lab=6, name="etcd", units=("etcdlite", "tracecollector"))
CONTROL_PLANE = Step(
    lab=7,
    name="control plane",
    files=(
        "/etc/kubernetes/audit-policy.yaml",
        "/etc/kubernetes/scheduler-config.yaml",
        "/etc/kubernetes/tracing-config.yaml",
        "/etc/haproxy/haproxy.cfg",
    ),
    units=("apiserver", "controllers", "scheduler", "haproxy"),
)
WORKERS = Step(
    lab=8,
    name="workers",
    files=(
        "/etc/containerd/config.toml",
        "/etc/containerd/handlers/*",
        "/etc/cni/net.d/10-bridge.conflist",
        "/etc/kubernetes/kubelet-config.yaml",
        "/etc/kubernetes/cloud-config.yaml",
    ),
    units=("containerd", "kubelet", "cloudcontroller", "overlay"),
)
REMOTE_ACCESS = Step(lab=9, name="remote access")
POD_NETWORK = Step(
    lab=10,
    name="pod network",
    files=("/etc/kubernetes/kube-proxy-config.yaml",),
    units=("kubeproxy", "networkpolicy"),
)
CLUSTER_DNS = Step(
    lab=11,
    name="cluster DNS",
    units=("metricsserver", "addonmanager"),
)
STEPS: tuple[Step, ...] = (
    HOSTS,
    CERTIFICATES,
    KUBECONFIGS,
    ENCRYPTION,
    ETCD,
    CONTROL_PLANE,
    WORKERS,
    REMOTE_ACCESS,
    POD_NETWORK,
    CLUSTER_DNS,
)


def _only(found: Sequence[Step], what: str) -> Step:
    if len(found) != 1:
        raise StepError(f"{what} belongs to {len(found)} bring-up steps, but must belong to exactly one")
    return found[0]


def of_file(path: str) -> Step:
    """Return the bring-up step that installs the file `path` on a host. Raises StepError."""
    return _only([step for step in STEPS if any(fnmatchcase(path, pattern) for pattern in step.files)], path)


def of_unit(name: str) -> Step:
    """Return the bring-up step that starts the unit `name`. Raises StepError."""
    return _only([step for step in STEPS if name in step.units], f"unit {name}")


def before(lab: int) -> tuple[Step, ...]:
    """Return the bring-up steps that belong to the labs before lab number `lab`."""
    return tuple(step for step in STEPS if step.lab < lab)
