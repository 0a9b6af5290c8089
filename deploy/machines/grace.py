"""Stops the pods on machines gracefully before a command stops the machines, with `deploy.bringup.grace`."""

import contextlib
from collections.abc import Callable, Sequence
from functools import partial

from deploy.bringup import grace
from deploy.bringup.localnode import program_arguments
from deploy.machines import facts, plan, up
from deploy.machines.remote import Machine
from deploy.machines.ssh import MachineError, each
from deploy.plan.state import State
from deploy.topology import Host, Topology

PYTHON = (f"{plan.PYTHON}/python", "-m")


def stop_pods(
    state: State, topology: Topology, hosts: Sequence[Host], limit: float | None, say: Callable[[str], None]
) -> None:
    """Gracefully stop the pods on those of the hosts on which this cluster's containerd runs."""

    def is_ours(host: Host) -> bool:
        with contextlib.suppress(MachineError):  # the error is reported when the host's units are stopped
            found = up.facts_of(host)  # `active` has only units that we have installed
            is_foreign = facts.is_of_another_cluster(found, up.authority(state))
            return not is_foreign and "containerd" in found.get("active", ())
        return False

    with grace.best_effort(say):
        nodes = [
            grace.SystemdNode(
                host.name, Machine(host).command, PYTHON, program_arguments(topology, state, host)
            )
            for host, is_own in zip(hosts, each(hosts, is_ours), strict=True)
            if is_own
        ]
        grace.stop_pods(nodes, partial(grace.objects_from_api, state), limit, say)
