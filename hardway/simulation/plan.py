"""Builds the plan of a simulated run, which consists of a scenario, a seed and the user's actions.

The scenario `generated` has no file: its cluster, faults and user actions are derived from the seed and the
length. These events are numbered in time order. A shrunk plan is a list of such numbers, so it fits on a
command line. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from random import Random

from hardway.chaos.scenarios.schema import GENERATED, Scenario, Step, Work
from hardway.simulation.options import DEFAULT_LENGTH, format_numbers
from hardway.simulation.schedule import generate_failovers, generate_faults
from hardway.simulation.settings import Settings, generate_settings
from hardway.simulation.user.actions import Action
from hardway.simulation.user.generator import generate_actions
from hardway.simulation.user.manifests import TAINT

Event = Step | Action

# The default load would use most of the CPU time, which is better spent on more seeds.
LIGHT_WORK = Work(
    etcd_clients=1,
    etcd_keys=3,
    api_writers=1,
    replicas=1,
    pause=3.0,
    probe_interval=8.0,
    # The user may leave every node cordoned or tainted, and the Deployment must still recover.
    tolerated=("node.kubernetes.io/unschedulable", TAINT),
)


@dataclass(frozen=True)
class Plan:
    """The complete input of a simulated run.

    `options` holds the command-line options that reproduce this plan. `may_overlap` exempts a generated plan
    from the rule for overlapping faults, because it looks for failures that need several faults at once.
    """

    scenario: Scenario
    seed: int
    actions: tuple[Action, ...] = ()
    options: tuple[str, ...] = ()
    settings: Settings = field(default_factory=Settings)
    may_overlap: bool = False


def _settings_of(seed: int) -> Settings:
    return generate_settings(Random(f"{seed}/settings"))


def generate_events(seed: int, length: float) -> dict[int, Event]:
    """Generate the faults and user actions for a seed, numbered from 1 in time order."""
    settings = _settings_of(seed)
    actions = generate_actions(Random(f"{seed}/user"), length, settings.hosts("worker"))
    faults = generate_faults(Random(f"{seed}/faults"), length, settings, actions)
    failovers = generate_failovers(Random(f"{seed}/failovers"), faults, actions)
    events: list[Event] = [*faults, *actions, *failovers]
    events.sort(key=lambda event: event.at)
    return dict(enumerate(events, start=1))


def generate_plan(seed: int, length: float, only: Collection[int] | None = None) -> Plan:
    """Generate the plan for a seed, keeping only the events numbered in `only` if it is given.

    Raises ValueError if `only` contains a number that the plan does not have.
    """
    numbered = generate_events(seed, length)
    events = list(numbered.values())
    options: list[str] = []
    if length != DEFAULT_LENGTH:
        options += ["--length", f"{length:.15g}s"]
    if only is not None:
        if not numbered.keys() >= set(only):
            raise ValueError(
                f"--only: seed {seed} has no event {max(only)}, only {len(numbered)} events in {length:g} s"
            )
        events = [numbered[number] for number in sorted(only)]
        options += ["--only", format_numbers(only)]
    scenario = Scenario(
        name=GENERATED,
        title="Random faults during random user activity",
        why="The seed selects a few kinds of faults, workloads and changes to those workloads.",
        length=max((event.at for event in events), default=0.0),
        steps=tuple(event for event in events if isinstance(event, Step)),
        work=LIGHT_WORK,
        seed=seed,
    )
    actions = tuple(event for event in events if isinstance(event, Action))
    return Plan(scenario, seed, actions, tuple(options), _settings_of(seed), may_overlap=True)
