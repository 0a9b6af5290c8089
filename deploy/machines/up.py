"""`hardway up` for machines: builds each host's package, installs it over ssh, and waits for readiness.

Hosts that are not running yet are installed in parallel, since the etcd members need each other. Running
hosts are updated one at a time, in the order of ROLES. If a host is unhealthy after its update, the remaining
hosts are left unchanged.
"""

from __future__ import annotations

import json
import os
import platform
import shlex
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from apimachinery import atomicfile
from deploy.access.api import Api
from deploy.access.goals import Goal, Missed, Reporter, pursue
from deploy.access.readiness import deployment_problem, node_problem, refused
from deploy.addons import leftout, table
from deploy.addons.webhooks import Writer
from deploy.advice import hardway
from deploy.bringup import applied, clusterinfo, loadedimages
from deploy.bringup import up as local
from deploy.bringup.plan import Plan
from deploy.hosts import keycopies
from deploy.images import stored
from deploy.images.catchup import CatchUp
from deploy.inventory import keys
from deploy.machines import facts, members, plan, scripts
from deploy.machines.package import Package
from deploy.machines.packager import Packing
from deploy.machines.remote import Machine
from deploy.machines.ssh import MachineError, Remote, each
from deploy.plan import folder, sizes, versions
from deploy.plan.state import State
from deploy.topology import Host, Topology

INCOMING = "/var/lib/hardway/incoming"
RECEIVE = f"umask 077; rm -rf {INCOMING}; mkdir -p {INCOMING} && tar -x -C {INCOMING}"
# A kubelet must not be newer than an API server, and the balancer must know how the new API servers shut
# down.
ROLES = ("balancer", "controller", "worker")


@dataclass
class Up:
    """One run of `hardway up` for a cluster on machines."""

    topology: Topology
    state: State
    report: Reporter
    timeout: float = local.DEFAULT_TIMEOUT
    found: dict[str, dict[str, Any]] = field(default_factory=dict)

    def run(self, on_accepted: Callable[[], None] = lambda: None) -> Sequence[Missed]:
        """Install and start all hosts, and return the goals that were missed. Raises MachineError.

        This is the counterpart of `BringUp.run` for machines.
        """
        self.examine()
        versions.check(self.state.root, self.topology.release)
        folder.claim(self.state.root, machines=True)
        self.adopt_rotated_key()
        folder.record_version(self.state.root, self.topology.release)
        on_accepted()
        packing = Packing(self.topology, self.state, self.report)
        packages = [packing.package(host) for host in self.topology.hosts]
        fresh = {
            package.host: replace(package, joins=self.joins(package.host))
            for package in packages
            if not self.found[package.host.name]["active"]
        }
        each(list(fresh), lambda host: self.install(fresh[host]))
        for package in sorted(packages, key=lambda package: ROLES.index(package.host.role)):
            if self.found[package.host.name]["active"]:
                self.install(package)
        # Hosts that were slow to install will also be slow to become ready.
        timeout = max(self.timeout, self.report.elapsed)
        return pursue(self.goals(), timeout=timeout, on_reached=lambda goal: self.report.step(goal.name))

    # -- before anything is changed -----------------------------------------------------------------------

    def examine(self) -> None:
        """Run the preflight checks on all machines. Raises MachineError, which lists every problem."""
        sizes.refuse_too_many(self.topology, applied.load(self.state.root))
        for host, found in zip(self.topology.hosts, each(self.topology.hosts, self.look), strict=True):
            self.found[host.name] = found
        self.report.step(f"{len(self.found)} machines are reachable")

    def look(self, host: Host) -> dict[str, Any]:
        """Collect and check the facts about one machine. Raises MachineError if it has a problem."""
        here: dict[str, Any] = {"machine": platform.machine(), "libc": os.confstr("CS_GNU_LIBC_VERSION")}
        here |= {"ca": authority(self.state), "before": time.time()}
        units = plan.units(self.topology, host)
        found = facts_of(host, *facts.programs(host, units))
        here["after"] = time.time()
        if wrong := list(facts.problems(host, units, found, here)):
            raise MachineError(f"{host.name}: {'; '.join(wrong)}")
        return found

    def adopt_rotated_key(self) -> None:
        """Copy an encryption configuration that was edited on the controllers into the state folder.

        A new controller gets its configuration from there, and could not read Secrets with the old key.
        Raises MachineError if one must be installed while the others disagree.
        """
        controllers = [self.found[host.name] for host in self.topology.by_role("controller")]
        edited = {found.get("editedKey", "").encode() for found in controllers if found["store"]}
        path = self.state.root / "pki" / keys.ENCRYPTION
        if not any(edited) or not path.exists():
            return
        versions = {each or path.read_bytes() for each in edited}
        if len(versions) > 1 and not all(found["store"] for found in controllers):
            raise MachineError(
                f"the controllers have different versions of {keys.ENCRYPTION}, so a new controller may "
                "not be able to read Secrets; give them the same file first"
            )
        if len(versions) == 1 and (current := versions.pop()) != path.read_bytes():
            keycopies.keep(path, current)
            atomicfile.write_for_owner(path, current, atomicfile.PRIVATE)
            self.report.step(f"the controllers' edited {keys.ENCRYPTION} is now in {path.parent}")

    def joins(self, host: Host) -> bool:
        """Replace the etcd member of a controller that lost its data. Returns True if it must rejoin."""
        controllers = self.topology.by_role("controller")
        others = [other for other in controllers if "etcdlite" in self.found[other.name]["active"]]
        if host.role != "controller" or self.found[host.name]["store"] or not others:
            return False
        joins = members.replace(host, others)
        if joins:
            self.report.step(f"{host.name}: its etcd data is missing, so the member was replaced")
        return joins

    # -- packages -----------------------------------------------------------------------------------------

    def install(self, package: Package) -> None:
        """Install a package, and the loaded images before a stopped kubelet starts. Raises MachineError."""
        host = package.host
        found, archives = self.found[host.name], stored.current(self.state.images)
        present = found["blobs"]
        if host.role == "worker" and "kubelet" not in found["active"] and stored.on_node(archives, host.name):
            self._run_installer(package, present, "--without-kubelet")
            images = loadedimages.imported(CatchUp(Machine(host), self.state.images))
            if missed := loadedimages.reach([images], self.report, self.timeout):
                raise MachineError(f"{host.name}: its kubelet was not started: {missed[0].problem}")
            present = [blob.name for blob in package.blobs]
        self._run_installer(package, present)

    def _run_installer(self, package: Package, present: Collection[str], option: str = "") -> None:
        """Upload a package without the large files that are `present`, and run its installer."""
        name = package.host.name
        remote = Remote(package.host)
        remote.run(RECEIVE, give=lambda stdin: package.write(stdin, present=present))
        install = f"python3 {INCOMING}/install.py --timeout {self.timeout:.0f} {option} 2>&1"
        install = f"{install}; code=$?; rm -rf {INCOMING}; exit $code"
        code, _ = remote.run(install, on_line=lambda line: self.report.step(f"{name}: {line}"), may_fail=(1,))
        if code != 0:
            undo = f"; run `{hardway('undo', name)}` to roll it back" if self.found[name]["active"] else ""
            raise MachineError(
                f"{name}: the installation failed (see above); the other running hosts were not changed{undo}"
            )

    # -- goals --------------------------------------------------------------------------------------------

    def goals(self) -> Iterable[Goal]:
        """Yield the cluster-wide goals to wait for after all hosts are installed."""
        api = Api.from_kubeconfig(self.state.kubeconfig)
        writer = Writer(api)
        responds = Goal(
            f"API responds on {self.topology.outside_server}", partial(refused, partial(api.get, "/readyz"))
        )
        yield responds
        yield clusterinfo.goal(writer, self.topology.server, authority(self.state).encode(), responds.name)
        for host in self.topology.by_role("worker"):
            yield Goal(f"{host.name}: node Ready", partial(node_problem, api, host.name, ""))
        common = Plan(self.topology, self.state)
        if common.includes(leftout.DNS):
            yield Goal("cluster DNS ready", partial(deployment_problem, api, "kube-system", "clusterdns"))
        for addon in (one for one in table.ADDONS.values() if not common.includes(one.field)):
            withdrawn = writer.probe(partial(common.withdraw, addon=addon))
            yield Goal(f"add-on {addon.name} disabled", withdrawn, acts=True, after=responds.name)


def authority(state: State) -> str:
    """Return the cluster's CA certificate, which identifies its machines, or "" before the first `up`."""
    path = state.root / "pki" / "ca.pem"
    return path.read_text() if path.exists() else ""


def take_down(host: Host, state: State, word: str) -> bool:
    """Run `install.py stop` or `install.py remove` on a host.

    Returns False if the machine belongs to another cluster. Raises MachineError.
    """
    if facts.is_of_another_cluster(facts_of(host), authority(state)):
        return False
    ask(host, word)
    return True


def facts_of(host: Host, *programs: str) -> dict[str, Any]:
    """Collect the facts about a machine, including which `programs` are missing. Raises MachineError."""
    said = ask(host, "facts", *programs)
    try:
        return dict(json.loads(said))
    except ValueError:
        first = said.strip().partition("\n")[0][:60]
        raise MachineError(
            f"{host.name}: a non-interactive login prints {first!r}; make its .bashrc print nothing in "
            "non-interactive shells"
        ) from None


def ask(host: Host, *words: str) -> str:
    """Run `install.py` on a host with these arguments, and return its output. Raises MachineError.

    The script is sent over ssh, so the host need not have it.
    """
    return Remote(host).run(shlex.join(["python3", "-", *words]), give=scripts.inlined(scripts.INSTALL))[1]
