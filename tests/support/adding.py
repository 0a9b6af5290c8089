"""Follow the recipe of a DESIGN.md for adding something, in a copy of the package, and run the copy."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
FUTURE = "from __future__ import annotations\n"
RUN_CONTROLLER = """
from componentbase import virtualtime
from controllers.registry import select
from kubeclient import resources as r
from tests.controllers import make
from tests.controllers.world import World

async def scenario():
    [entry] = [each for each in select(["*"]) if each.name == "colour-controller"]
    assert select(["colour"]) == [entry] and entry not in select(["*", "-colour"])
    world = World()
    world.api.put(r.NAMESPACES, {"metadata": make.meta("plain", "")})
    async with world.running(entry.build):
        await world.settle()
        print(world.api.get(r.NAMESPACES, "plain")["metadata"]["labels"])

virtualtime.run(scenario())
"""
RUN_PLUGIN = """
import random
from scheduler import config, core
from scheduler.columns import Columns
from scheduler.podinfo import compile_pod
from tests.scheduler.objects import node, pod

nodes = Columns()
nodes.set_node(node("n1", labels={"rest": ""}))
nodes.set_node(node("n2"))

def decided(**plugins):
    body = {"apiVersion": config.API_VERSION, "kind": "KubeSchedulerConfiguration"}
    body["profiles"] = [{"schedulerName": "default-scheduler", "plugins": plugins}]
    [profile] = config.parse(body).profiles
    return core.decide(profile, compile_pod(pod("p")), nodes, random.Random(1))

print(decided().node)
nodes.set_node(node("n2", labels={"rest": "yes"}))
print(decided().message, decided().rejected_by)
print(decided(filter={"disabled": [{"name": "NodeRest"}]}).node is not None)
"""


def blocks(document: Path, heading: str) -> list[str]:
    """The indented blocks of code below a heading."""
    text = document.read_text().split(f"## {heading}\n", 1)[1].split("\n## ", 1)[0]
    found: list[str] = []
    now: list[str] = []
    for line in [*text.splitlines(), "end"]:
        if line.startswith("    ") or (not line and now):
            now.append(line[4:])
        elif now:
            found.append("\n".join(now).strip("\n") + "\n")
            now = []
    return found


def added(package: str, heading: str, file: str, table: str, above: str, to: Path, manual: Path) -> None:
    """Copy the package to `to` and add the new file, its line in `table`, and the import of its class.

    The line goes above the one that begins with `above`. The recipe is that of the tree `manual`.
    """
    shutil.copytree(ROOT / package, to / package, ignore=shutil.ignore_patterns("__pycache__"))
    source, line = blocks(manual / package / "DESIGN.md", heading)
    (to / package / file).write_text(source)
    match = re.search(r"^class (\w+)", source, re.M)
    assert match is not None and len(line.splitlines()) == 1
    imported = f"from {package}.{file.removesuffix('.py').replace('/', '.')} import {match[1]}\n"
    path = to / package / table
    before, first, after = path.read_text().partition(f"\n    {above}")
    assert first, f"{table} has no line that begins with {above}"
    before = before.replace(FUTURE, f"{FUTURE}\n{imported}", 1)
    path.write_text(f"{before}\n    {line.strip()}{first}{after}")


def run(script: str, to: Path) -> str:
    """The output of a script that uses the copy instead of the package."""
    environment = {**os.environ, "PYTHONPATH": f"{to}{os.pathsep}{ROOT}"}
    done = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, timeout=60, env=environment, cwd=to
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def check_controller_recipe(to: Path, manual: Path = ROOT) -> None:
    added("controllers", "Adding a controller", "colours.py", "registry.py", "Entry(", to, manual)
    assert run(RUN_CONTROLLER, to) == "{'colour': 'green'}\n"


def check_plugin_recipe(to: Path, manual: Path = ROOT) -> None:
    added("scheduler", "Adding a plugin", "plugins/node_rest.py", "plugins/__init__.py", "(", to, manual)
    lines = run(RUN_PLUGIN, to).splitlines()
    assert lines == ["n2", "0/2 nodes are available: 2 node(s) were at rest. {'NodeRest'}", "True"]
