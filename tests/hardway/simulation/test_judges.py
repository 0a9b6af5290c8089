"""The judges on a simulated cluster: they accept our daemons, and find a fault that is planted in them."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest

from controllers.garbage.monitors import Monitors
from hardway.chaos.simulation.cluster import simulate
from hardway.chaos.simulation.judges.judges import Judges
from hardway.chaos.simulation.user import manifests
from hardway.chaos.simulation.user.actions import Action
from hardway.chaos.simulation.user.generator import DEFINITION
from hardway.chaos.simulation.user.perform import perform
from kubeclient.rest import RestClient
from kubeproxy.proxy import Proxy

SERVICE = {"spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}}
ACTIONS = (
    Action(0, "create", "Service", "web", "default", SERVICE),
    Action(
        0, "create", "Deployment", "web", "default", manifests.workload(Random(1), "Deployment", "web", ())
    ),
    Action(0, "create", *DEFINITION, manifests.widget_definition(["v1alpha1"])),
    Action(0, "patch", *DEFINITION, manifests.widget_definition(["v1"])),
    Action(0, "create", "Widget", "owner", "default"),
    Action(0, "create", "ConfigMap", "part", "default"),
    Action(0, "own", "ConfigMap", "part", "default", {"kind": "Widget", "name": "owner"}),
    Action(0, "delete", "Widget", "owner", "default"),
    Action(0, "delete", "ConfigMap", "kube-root-ca.crt", "kube-public"),
)


def keep_the_old_version(patch):
    patch.setattr(Monitors, "_stop", lambda monitors, name: monitors._running[name].informer.gvr)


def ignore_slices(patch):
    patch.setattr(Proxy, "_on_slice", lambda *_: None)


def forget_a_creation(patch):
    """No rule asks for this ConfigMap. Only a new controller manager shows that it is missing."""
    create = RestClient.create

    async def forget_once(client, resource, obj, *arguments, **options):
        if obj.get("metadata", {}).get("name") == "kube-root-ca.crt" and performed:
            patch.undo()
            return obj
        return await create(client, resource, obj, *arguments, **options)

    patch.setattr(RestClient, "create", forget_once)


FAULTS = {
    "": lambda patch: None,
    "garbage collection": keep_the_old_version,
    "proxy rules": ignore_slices,
    "restart": forget_a_creation,
}
performed = []


async def broken_rules(cluster):
    judges = Judges(cluster)
    async with judges.watching(), cluster.client() as client:
        for action in ACTIONS:
            await asyncio.sleep(1)
            performed.append(action)
            judges.note_action(action)
            assert await perform(client, action) == ""
        await judges.check_convergence()
        await judges.check_restart()
    return {violation.rule for violation in judges.violations}


@pytest.mark.slow
@pytest.mark.parametrize("rule", FAULTS)
def test_a_fault_breaks_its_rule(rule):
    command = [sys.executable, "-m", "tests.hardway.simulation.test_judges", rule]
    assert subprocess.check_output(command, text=True, cwd=Path(__file__).parents[3]).strip() == rule


if __name__ == "__main__":
    FAULTS[sys.argv[1]](pytest.MonkeyPatch())
    print(*simulate(1, broken_rules, controllers=1, workers=1))
