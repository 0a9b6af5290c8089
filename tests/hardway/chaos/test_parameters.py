"""The limits of fault parameters and of a simulation's options, and what a step derives from them."""

from __future__ import annotations

import argparse

import pytest

from hardway.chaos.catalogue import FAULTS, CatalogueError
from hardway.chaos.scenarios import schema
from hardway.chaos.scenarios.schema import Moment, Scenario, ScenarioError
from hardway.simulation import options
from tests.hardway.chaos.running.steps import step


@pytest.mark.parametrize("text", ["nan", "inf"])
def test_a_parameter_must_be_finite(text):
    with pytest.raises(CatalogueError, match="is not a number"):
        FAULTS["delay"].values({"ms": text})


@pytest.mark.parametrize(
    ("fault", "values", "shown"),
    [
        ("delay", {}, {"ms": 100}),
        ("delay", {"jitter": 5}, {"ms": 100, "jitter": 5}),
        ("partition", {}, {}),
        ("partition", {"direction": "in"}, {"direction": "in"}),
    ],
)
def test_a_step_shows_its_numbers_and_what_differs_from_the_default(fault, values, shown):
    assert step(0, fault, "w0", 1, values).parameters == shown


@pytest.mark.parametrize(
    ("more", "end"),
    [
        ({}, 3),
        ({"every": 5, "times": 3}, 13),
        ({"every": 1, "times": 3}, 7),
        ({"moment": Moment("", 10, timeout=100)}, 113),
    ],
)
def test_the_latest_end_of_a_step(more, end):
    assert step(1, "kill", "w0", 2, **more).ends == end


def test_a_restore_is_checked_only_for_its_recovery():
    assert Scenario("a", "", "", 1, (step(0, "restore", "all"),), ("rolls-out",)).checks == (
        "recovered",
        "rolls-out",
    )


def test_the_scenarios_for_applications_do_not_run_by_default(tmp_path):
    assert {each.name for each in schema.shipped()} - {each.name for each in schema.for_the_cluster()} == {
        "maintenance",
        "upgrade",
    }
    with pytest.raises(ScenarioError, match="needs two versions"):
        schema.find_for_the_cluster("upgrade")
    with pytest.raises(FileNotFoundError):
        schema.find(str(tmp_path / "a-path-without-a-suffix"))


@pytest.mark.parametrize(
    ("flag", "valid", "invalid"),
    [
        ("--length", {"1s": 1, "24h": 86400}, ["999ms", "24h1s", "soon"]),
        ("--stop-at", {"0": 0, "1.5": 1.5, "1m": 60}, ["-1s", "soon"]),
    ],
)
def test_the_times_that_a_simulation_accepts(flag, valid, invalid):
    parser = argparse.ArgumentParser(exit_on_error=False)
    options.add_to_run(parser)
    name = flag[2:].replace("-", "_")
    assert {text: getattr(parser.parse_args([flag, text]), name) for text in valid} == valid
    for text in invalid:
        with pytest.raises(argparse.ArgumentError, match="is not a time"):
            parser.parse_args([f"{flag}={text}"])


def test_a_whole_number_includes_its_limits():
    parse = options.whole(1, 3)
    assert (parse("1"), parse("3")) == (1, 3)
    for text in ("0", "4", "one"):
        with pytest.raises(argparse.ArgumentTypeError, match="from 1 to 3"):
            parse(text)
