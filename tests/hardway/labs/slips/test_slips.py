"""`lab check` names the step of a slip, and accepts one that does no harm. HARDWAY_SEED makes other slips."""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from deploy.bringup.plan import Plan
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, load
from hardway.labs import executor, onehour, solo
from tests.hardway.labs.slips.generate import LABS, generate
from tests.hardway.labs.slips.reader import Reader, stretches
from tests.support.ports import free_port

pytestmark = [pytest.mark.cluster, pytest.mark.needs("root", "containerd"), pytest.mark.timeout(5400)]

SEED = int(os.environ.get("HARDWAY_SEED", "1"))
COUNT = 60
PATIENCE = 2.0


def readers(folder: Path) -> Iterator[Reader]:
    state = State(solo.CLUSTER, folder / solo.CLUSTER)
    yield Reader(solo.plan_of(state), onehour.Terminal(state, PATIENCE), folder, stretches(LABS[:1]))
    document = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())
    document |= {"outside": f"127.0.0.1:{free_port()}", "localRegistry": "none"}
    document["network"]["loadBalancers"] = "127.240.250.0/27"  # `make labs` runs meanwhile
    file = folder / "lab.yaml"
    file.write_text(yaml.safe_dump(document, sort_keys=False))
    plan = Plan(load(file), State("lab", folder / "state"))
    terminal = executor.Terminal(file, plan.topology, plan.state, patience=PATIENCE)
    yield Reader(plan, terminal, folder, stretches(LABS[1:]))


def test_generated_slips() -> None:
    slips, results = generate(SEED, COUNT), []
    with tempfile.TemporaryDirectory(prefix="hardway-slips-") as folder:
        for reader in readers(Path(folder)):
            with contextlib.closing(reader.terminal):
                try:
                    reader.learn()
                    reader.make(slips)
                finally:
                    reader.clean()
            results += reader.results.values()
    harmful = [result for result in results if result.harm]
    misnamed = [str(result) for result in harmful if not result.names_the_step]
    print(f"{len(harmful)} of {len(results)} slips do harm; the check misnames {len(misnamed)}")
    assert len(results) == COUNT
    assert COUNT / 4 < len(harmful) < COUNT
    assert [str(result) for result in harmful if result.is_passed] == []
    assert [str(result) for result in results if not result.harm and not result.is_accepted] == []
    assert len(misnamed) <= len(harmful) / 10, misnamed
