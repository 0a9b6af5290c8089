"""Our controllers and scheduler and the real ones pass the same scenarios.

Each side runs a sample. The real side checks only the scenarios themselves, so its sample is smaller.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from apimachinery.schema import table
from controllers.registry import CONTROLLERS
from scheduler.plugins import PLUGINS
from tests.real.control import paths, plane, runner, steps, tables
from tests.support.seeds import sample

SCENARIOS = {each.name: each for each in tables.scenarios()}
REAL = [
    pytest.mark.needs("kube-controller-manager", "kube-scheduler"),
    pytest.mark.fork_group("real-control"),
]
RUNS = [
    *(("ours", name) for name in sample(SCENARIOS, 250)),
    *(pytest.param("real", name, marks=REAL) for name in sample(SCENARIOS, 40)),
]
CHECKS = {"expect", "keep", "always", "events", "order"}


@pytest.fixture(scope="module")
def failures(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Callable[..., dict]:
    """The first test of a side runs all selected scenarios of that side at once."""

    @functools.cache
    def run(side: str) -> dict[str, str]:
        tests = [item.callspec.params for item in request.session.items if "failures" in item.fixturenames]
        chosen, found = [SCENARIOS[each["name"]] for each in tests if each["side"] == side], {}
        minor = plane.minor_of(side)
        chosen = [each for each in chosen if each.since <= minor]
        try:
            runner.run(
                side, chosen, tmp_path_factory.mktemp(side), lambda r: found.update({r.name: r.failure})
            )
        except Exception as error:
            return {each.name: f"the control plane failed: {error!r}" for each in chosen} | found
        return found

    return run


@pytest.mark.slow
@pytest.mark.minutes(6)
@pytest.mark.timeout(1800)
@pytest.mark.needs("etcd")
@pytest.mark.parametrize(("side", "name"), RUNS)
def test_scenario(failures: Callable[..., dict], side: str, name: str) -> None:
    if SCENARIOS[name].since > plane.minor_of(side):
        pytest.skip(f"needs the real daemons of 1.{SCENARIOS[name].since}")
    if failure := failures(side)[name]:
        pytest.fail(failure, pytrace=False)


def test_scenarios_are_well_formed() -> None:
    for each in SCENARIOS.values():
        verbs = {step.verb for step in each.steps}
        assert verbs <= steps.VERBS.keys() - {"show"}, each.name
        assert verbs & CHECKS, f"{each.name} checks nothing"
        assert bool(each.differs) == any("side" in step.options for step in each.steps), each.name
        checks_ours = any(step.verb in CHECKS and step.options.get("side") == "ours" for step in each.steps)
        assert checks_ours or not each.differs, f"{each.name} does not state our result"


@pytest.mark.parametrize(
    "file", [*(entry.alias for entry in CONTROLLERS), *(f"scheduler{name}" for name in PLUGINS)]
)
def test_every_controller_and_plugin_has_scenarios(file: str) -> None:
    """The file is named after the controller's short name, or is `scheduler-` and the plugin's name."""
    files = {name.partition("/")[0].replace("-", "") for name in SCENARIOS}
    assert file.lower().replace("-", "") in files


def unknown_fields(schema: table.Type, pattern: Any) -> Iterator[str]:
    """The keys of a pattern that its type does not have."""
    if not isinstance(schema, list) or not isinstance(pattern, dict | list):
        return
    fields = table.load()[schema[1]].fields if schema[0] == "ref" else None
    for key, value in pattern.items() if isinstance(pattern, dict) else enumerate(pattern):
        if fields is None:
            yield from unknown_fields(schema[1], value)
        elif key in fields:
            yield from unknown_fields(fields[key].type, value)
        elif fields:
            yield str(key)


def _preference(item: tuple[tuple[str, ...], str]) -> tuple[bool, bool, str]:
    """Of several types with one kind, the core group and then the highest stable version come last."""
    group, version, _ = item[0]
    return group == "", version[1:].isdigit(), version


def test_scenarios_name_only_fields_that_exist() -> None:
    """An expectation of null, 0 or [] at a mistyped path could never fail."""
    kinds = {kind: name for (_, _, kind), name in sorted(table.load().by_kind.items(), key=_preference)}
    for scenario in SCENARIOS.values():
        for step in (step for step in scenario.steps if step.verb in ("expect", "keep", "always")):
            target = paths.Target.parse(step.target)
            items = [target.filters, *(step.body if isinstance(step.body, list) else [step.body])]
            for path, value in (pair for item in items if isinstance(item, dict) for pair in item.items()):
                if target.kind in kinds and path not in {"count", *paths.COMPUTED}:
                    words = reversed(paths.split(target.kind, path))
                    nested = functools.reduce(lambda inner, word: {word: inner}, words, value)
                    assert not list(unknown_fields(["ref", kinds[target.kind]], nested)), (
                        scenario.name,
                        path,
                    )
