"""`hardway down` and `hardway clean`."""

from __future__ import annotations

import sys

from deploy.bringup import down
from deploy.chaos import commands as chaos
from deploy.commands.context import Context
from deploy.machines.up import ask, each
from deploy.operate import userconfig


def end(context: Context) -> int:
    chaos.before_down(context.topology, context.state, context.arguments)
    with context.lock():
        ended = down.end(context.state, context.topology)
    for name in ended.leftovers:
        print(f"could not remove cgroup {name}", file=sys.stderr)
    print(f"ended {len(ended.hosts)} hosts" if ended.hosts else "the cluster was down already")
    return 1 if ended.leftovers else 0


def clean(context: Context) -> int:
    down.refuse_foreign(context.state)
    code = end(context)
    userconfig.forget(context.admin_kubeconfig, context.topology.name)
    with context.lock():
        try:
            print(down.clean(context.state))
        finally:
            context.state.forget()
    return code


def end_on_machines(context: Context, word: str = "stop") -> int:
    with context.lock():
        hosts = context.topology.hosts
        for role in ("worker", "balancer", "controller"):
            each([host for host in hosts if host.role == role], lambda host: ask(host, word))
    print(f"ended {len(hosts)} hosts")
    return 0


def clean_on_machines(context: Context) -> int:
    end_on_machines(context, "remove")
    print(down.clean(context.state))
    return 0
