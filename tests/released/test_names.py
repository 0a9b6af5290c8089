"""Commands, flags, make targets, Python names and files of 0.9.0 work, or have an upgrade step."""

from __future__ import annotations

import importlib.util
import re
import subprocess
from pathlib import Path

import pytest

from deploy import topology
from hardway.chaos.scenarios import schema
from tests.e2e.cluster import run
from tests.released.version import NAMES_SCRIPT, TODAY, Version
from tests.support import adding, pages
from tests.support.needs import PROMISED

pytestmark = [
    pytest.mark.slow,
    pytest.mark.minutes(3),
    pytest.mark.parametrize("release", [PROMISED], indirect=True),
]

DAEMONS = (
    *("apiserver", "cloudcontroller", "clusterdns", "controllers", "etcdlite", "kubelet", "kubeproxy"),
    *("metricsserver", "scheduler"),
)
REMOVED_TARGETS = ("e2e", "unit", "verify-newest")
COMMANDS = """
import argparse
from hardway.cli import app as cli

def show(parser, path):
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, inner in action.choices.items():
                show(inner, f"{path} {name}")
        for option in action.option_strings:
            print(path, option)

show(cli.parser(), "hardway")
"""
NAMES = """
import inspect, sys
import hardway.testing as testing

for name in filter(lambda name: hasattr(testing, name), sys.argv[1:]):
    found = getattr(testing, name)
    members = inspect.getmembers(found) if inspect.isclass(found) else [("", found)]
    for member, value in [(member, value) for member, value in members if not member.startswith("_")]:
        print(name, member)
        for parameter in inspect.signature(value).parameters if inspect.isfunction(value) else ():
            print(name, member, parameter)
"""


def lost(release: Version, pattern: str, *arguments: str) -> set[str]:
    """The matches in a program's output that only the release has."""
    then, now = (set(re.findall(pattern, each.output(*arguments))) for each in (release, TODAY))
    assert now
    return then - now


def upgrade_steps() -> str:
    """The sections "Upgrade" of all versions after 0.9.0."""
    later = TODAY.page("CHANGELOG.md").partition("\n## 0.9.0 ")[0]
    return "".join(re.findall(r"(?ms)^### Upgrade$(.*?)^###? ", later))


def has_step(*names: str) -> bool:
    """True if one line of the upgrade steps has all these names as code."""
    return any(all(f"`{name}`" in line for name in names) for line in upgrade_steps().splitlines())


def test_commands_keep_their_options(release: Version) -> None:
    assert lost(release, ".+", "-c", COMMANDS) == set()


@pytest.mark.parametrize("daemon", DAEMONS)
def test_daemons_keep_their_flags(release: Version, daemon: str) -> None:
    assert (
        lost(release, r"(?m)(?:^ {2,6}|^ +-\w, )(--[a-z][\w-]+)(?=[ ,=\n])", "-m", daemon, "--help") == set()
    )


def test_the_python_names_of_its_manual_stay(release: Version) -> None:
    names = release.python_names()
    assert {"hardway.chaos.active.inject", "hardway.chaos.cluster.Cluster.open"} <= set(names)
    gone = lost(release, ".+", NAMES_SCRIPT, "describe", *names)  # NAME, or NAME takes ARGUMENT [at POSITION]
    assert [line for line in gone if not has_step(*line.split()[:3:2])] == []


def test_its_recipe_for_a_controller_works(release: Version, tmp_path: Path) -> None:
    adding.check_controller_recipe(tmp_path, release.tree)


def test_its_recipe_for_a_scheduler_plugin_works(release: Version, tmp_path: Path) -> None:
    adding.check_plugin_recipe(tmp_path, release.tree)


def test_the_documented_members_of_the_test_api_stay(release: Version) -> None:
    manual = "".join(page.read_text() for page in release.tree.glob("docs/testing*.md"))
    documented = set(re.findall(r"\w+", manual)) | {""}
    exported = re.findall(r"import (\w+) as \1", release.page("hardway/testing/__init__.py"))
    gone = lost(release, ".+", "-c", NAMES, *exported)
    shown = [line for line in gone if line.split(" ")[1] in documented]
    assert [line for line in shown if not has_step(*f"hardway.testing.{line}".split())] == []


def test_documented_make_targets_stay(release: Version) -> None:
    targets = re.findall(r"(?m)^([a-z0-9-]+):.*## ", release.page("Makefile"))
    assert "up" in targets
    targets = [target for target in targets if target not in REMOVED_TARGETS]
    assert all(has_step(f"make {target}") for target in REMOVED_TARGETS)
    subprocess.run(
        ["make", "--touch", "--dry-run", *targets], cwd=TODAY.tree, check=True, capture_output=True
    )


def test_the_command_line_takes_each_call_of_its_pages(release: Version) -> None:
    texts = [page.read_text() for page in (release.tree / "README.md", *release.tree.glob("docs/**/*.md"))]
    calls = [call for text in texts for call in pages.hardway_calls(text)]
    assert len(calls) > 50
    assert pages.refused(calls) == []


def test_its_topology_and_scenarios_are_read(release: Version) -> None:
    assert len(topology.load(release.tree / "deploy/topologies/lab.yaml").hosts) == 7
    names = [schema.load(path).name for path in release.tree.glob("*/chaos/scenarios/*.yaml")]
    assert names and set(names) <= {scenario.name for scenario in schema.shipped()}


def _runs_as_main(module: str) -> bool:
    try:
        spec = importlib.util.find_spec(module)
    except ModuleNotFoundError:
        return False
    if spec and spec.submodule_search_locations:
        return _runs_as_main(f"{module}.__main__")
    if not spec or not spec.origin:
        return False
    return module.endswith(".__main__") or '__name__ == "__main__"' in Path(spec.origin).read_text()


def test_the_modules_that_its_pages_and_units_run_stay(release: Version) -> None:
    patterns = ("README.md", "docs/**/*.md", "deploy/**/DESIGN.md", "deploy/**/*.service", "deploy/**/*.yaml")
    texts = "".join(path.read_text() for pattern in patterns for path in release.tree.glob(pattern))
    plans = "".join(path.read_text() for path in release.tree.glob("deploy/**/*.py"))
    named = {
        *re.findall(r"python3? -m ([a-z]\w*(?:\.\w+)*)", texts),
        *re.findall(r'package="([\w.]+)"', plans),
    }
    ours = {name for name in named if not name.startswith(("tests.", "pip", "pytest", "venv"))}
    assert "kubelet" in ours
    gone = sorted(name for name in ours if not _runs_as_main(name))
    assert [name for name in gone if not has_step(f"python -m {name}")] == []


def test_its_units_keep_their_names(release: Version) -> None:
    then, now = ({path.name for path in v.tree.glob("deploy/systemd/*.service")} for v in (release, TODAY))
    assert then and then <= now


def test_the_operator_test_of_its_manual_passes(release: Version, tmp_path: Path) -> None:
    files = re.findall(r"<!-- file: (\S+) -->\n```\w+\n(.*?)```", release.page("docs/testing.md"), re.S)
    for name, text in files:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    command = ["env", "-C", str(tmp_path), *TODAY.python("-m", "pytest")]
    assert "3 passed" in run(command, timeout=600)  # as for today's page, in hardway/test_page.py
