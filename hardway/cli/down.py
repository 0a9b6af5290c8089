"""`hardway down` stops a cluster, and `hardway clean` also deletes its state."""

from __future__ import annotations

import argparse
import math
import sys
from functools import partial

from deploy import topology
from deploy.access import kubeconfig
from deploy.bringup import down
from deploy.plan import folder
from deploy.topology import Host, origin
from hardway import lastgood
from hardway.cli.context import Context


def _seconds(text: str) -> float:
    seconds = float(text)
    if not 0 <= seconds < math.inf:
        raise argparse.ArgumentTypeError(f"{text!r} must be a number of seconds, 0 or more")
    return seconds


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--grace-period",
        type=_seconds,
        metavar="SECONDS",
        help="limit the total wait for pods; 0 kills them at once (default: each pod's own grace period)",
    )


def stop(context: Context) -> int:
    return _stop(context)


def _undo_faults(context: Context) -> None:
    if context.state.chaos.exists():
        with lastgood.late_imports():  # they would take a twentieth of the time in which a cluster stops
            from hardway.chaos import commands
        commands.before_down(context.topology, context.state, context.arguments)


def _stop(context: Context, *, at_once: bool = False) -> int:
    _undo_faults(context)
    stopped = down.stop(
        context.state,
        context.topology,
        limit=context.arguments.grace_period,
        say=partial(print, flush=True),
        at_once=at_once,
    )
    for name in stopped.leftovers:
        print(f"could not remove cgroup {name}", file=sys.stderr)
    print(f"stopped {len(stopped.hosts)} hosts" if stopped.hosts else "the cluster was already down")
    return 1 if stopped.leftovers else 0


def check_removable(context: Context) -> None:
    """Raise ValueError if `clean` would stop the cluster, but then refuse to delete its files."""
    if not context.topology.on_machines:
        down.refuse_foreign(context.state)
    folder.check_empty(context.state.root)


def clean(context: Context) -> int:
    code = _stop(context, at_once=True)
    remove_state(context)
    return code


def remove_state(context: Context) -> None:
    """Delete the files of a stopped local cluster, and remove its context from the user's kubeconfig."""
    context.state.refuse_running()  # such hosts were out of reach, so nothing has changed yet
    forget_context(context)
    print(down.clean(context.state))


def _abandoned_machines(context: Context) -> list[Host]:
    """Return the unreachable machines that the user has removed from the topology file.

    They are still in the applied topology, because `hardway up` may never be able to apply the removal.
    """
    with lastgood.late_imports():
        from deploy.machines import roster

    try:
        listed = topology.load(origin.read(context.state.root / origin.APPLIED).file).hosts
    except OSError, ValueError:
        return []
    names = {host.name for host in listed}
    return [host for host in context.topology.hosts if host.name not in names and roster.problem(host)]


def down_on_machines(context: Context, word: str = "stop") -> int:
    with lastgood.late_imports():  # a local cluster stops sooner without them
        from deploy.machines import facts, grace, up
        from deploy.machines.ssh import each

    others, given_up = [], _abandoned_machines(context)
    for host in given_up:
        print(f"{host.name}: skipped, because it is unreachable and no longer in the topology")
    _undo_faults(context)
    nodes = [host for host in context.topology.nodes if host not in given_up]
    grace.stop_pods(
        context.state, context.topology, nodes, context.arguments.grace_period, partial(print, flush=True)
    )
    for role in ("worker", "balancer", "controller"):
        hosts = [host for host in context.topology.by_role(role) if host not in given_up]
        stopped = each(hosts, lambda host: up.take_down(host, context.state, word))
        others += [host.name for host, done in zip(hosts, stopped, strict=True) if not done]
    for name in others:
        print(f"{name}: skipped, because {facts.IN_ANOTHER_CLUSTER}")
    print(f"stopped {len(context.topology.hosts) - len(others) - len(given_up)} hosts")
    return 0


def clean_on_machines(context: Context) -> int:
    down_on_machines(context, "remove")
    forget_context(context)
    print(down.clean(context.state))
    return 0


def forget_context(context: Context) -> None:
    """Remove the cluster's context from the user's kubeconfig. On failure, print a warning and continue."""
    try:
        kubeconfig.forget(context.state, "" if context.topology.is_bare else context.topology.server)
    except (ValueError, OSError) as error:
        print(
            f"warning: could not remove the cluster's context from your kubeconfig: {error}", file=sys.stderr
        )
