"""Sets up the single host for lab 00, with containerd running and our daemons under their upstream names.

The host belongs to a separate cluster that opens no port on the machine, so other clusters can run alongside.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from apimachinery import yamldoc
from deploy import topology
from deploy.access.goals import Goal, Reporter, pursue
from deploy.bare.downloads import launcher
from deploy.bringup import clusters
from deploy.bringup.imagegoals import Building, ImageImport
from deploy.bringup.plan import Plan
from deploy.bringup.start import Start, UpError
from deploy.hosts.files import write_files
from deploy.hosts.solo import CLUSTER, DAEMONS, DOCUMENT, HOST, NAME, TOPOLOGY, is_its_topology
from deploy.hosts.start import HostPlan
from deploy.images import standard
from deploy.plan import configs, folder, steps, versions
from deploy.plan.state import IMAGES, State
from deploy.plan.units import ETC, units_for
from deploy.system.background import Background
from deploy.system.hostenvironment import PROGRAMS
from deploy.topology import Host

__all__ = ["CLUSTER", "DAEMONS", "DOCUMENT", "HOST", "NAME", "TOPOLOGY", "is_its_topology"]

START_TIMEOUT = 120.0

KUBELET_CONFIG = f"""\
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration

# This host shares the swap and the disk of your machine. The kubelet must tolerate both.
failSwapOn: false
{yamldoc.text(dict(configs.SHARED_DISK))}
# This lab has no certificates, so the kubelet must allow anonymous access for `kubectl logs` and `exec`.
authentication:
  anonymous: {{enabled: true}}
  webhook: {{enabled: false}}
authorization: {{mode: AlwaysAllow}}
"""


class SoloStart(Start):
    """Starts the lab 00 host with only its identity files, its pod network and containerd."""

    def _check_data(self) -> None:
        """Skip the check for etcd data on the controllers, because in lab 00 etcd runs on the worker."""

    def host_plan(self, host: Host, machine: configs.Machine) -> HostPlan:
        rendered = configs.files_for(TOPOLOGY, host, machine)
        given = (*steps.HOSTS.files, "/etc/containerd/config.toml", configs.CNI_CONF)
        texts = {path: rendered[path] for path in given} | {f"{ETC}/kubelet-config.yaml": KUBELET_CONFIG}
        files = {path: (text.encode(), configs.mode(path)) for path, text in texts.items()}
        units = units_for(TOPOLOGY, host, cgroup_root="/")
        runtime = tuple(unit for unit in units if unit.name == "containerd")
        return replace(super().host_plan(host, machine), units=runtime, files=files)


def plan_of(state: State) -> Plan:
    return Plan(TOPOLOGY, state, steps=())


def topology_file(state: State) -> Path:
    return state.root / clusters.KEPT


def is_in(state: State) -> bool:
    """Return True if lab 00 created this state folder, and not a user's cluster with the same name."""
    try:
        return HOST in topology.load(topology_file(state)).hosts
    except OSError, ValueError:
        return False


def start(state: State) -> None:
    """Start the lab 00 host if it is down, and install its programs and images.

    Raises UpError, Busy or HostError.
    """
    plan, report = plan_of(state), Reporter()
    with state.lock():
        clusters.write(state.root, DOCUMENT)  # `shell`, `down` and `clean` read the topology from there
        state.make()
        folder.record_version(state.root, release := versions.kept(state.root))
        if not plan.control(HOST).is_up():
            starting = SoloStart(plan, report)
            starting.preflight([HOST])
            starting.fork([HOST])
        # This folder comes first in the PATH, because a later folder may contain the real etcd.
        programs = {f"{PROGRAMS}/{name}": (launcher(name, release).encode(), 0o755) for name in DAEMONS}
        write_files(plan.root(HOST), programs)
        _import_images(plan)


def _import_images(plan: Plan) -> None:
    """Import the basic images into both containerd namespaces: the one for pods, and the default of `ctr`."""
    images = plan.state.images
    work = Background("building basic images", lambda: standard.build_basic(images)).start()
    imported = ImageImport(plan, HOST, Building("basic images", work, standard.basic(images)))
    try:
        missed = pursue([Goal("images", imported)], timeout=START_TIMEOUT, on_reached=lambda goal: None)
    finally:
        work.abandon()
    if missed:
        raise UpError(f"{NAME} has no images: {missed[0].problem}")
    archive = f"{IMAGES}/{standard.basic(images).path.name}"
    process = plan.control(HOST).start(["timeout", f"{START_TIMEOUT:g}", "ctr", "images", "import", archive])
    output, _ = process.communicate()
    if process.returncode != 0:
        raise UpError(f"{NAME} has no images: {output.strip()}")
