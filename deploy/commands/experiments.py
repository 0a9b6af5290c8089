"""`hardway lab` and `hardway chaos`. Their many actions are declared in their own folders."""

from __future__ import annotations

from deploy.chaos import commands as faults
from deploy.commands.context import Context
from deploy.labs import command as labs
from deploy.machines import chaos as faults_on_machines


def lab(context: Context) -> int:
    if context.topology.has_static_pods:
        raise ValueError("lab: the labs start daemons by hand, so they need `controlPlane: units`")
    if context.topology.runtime == "embedded":
        raise ValueError("lab: the labs install containerd by hand, so they need root and its packages")
    return labs.run(context.topology, context.state, context.arguments.topology, context.arguments)


def chaos(context: Context) -> int:
    return faults.run(context.topology, context.state, context.arguments)


def chaos_on_machines(context: Context) -> int:
    return faults_on_machines.run(context.topology, context.arguments)
