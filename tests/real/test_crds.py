"""Custom resources behave as on the real kube-apiserver. `python -m tests.real.crds` plays more seeds."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from apimachinery.objects import Object
from tests.real.crds import cases, compare
from tests.real.crds.examples import EXAMPLES
from tests.support.needs import version_of
from tests.support.seeds import sample

pytestmark = [pytest.mark.slow, pytest.mark.needs("etcd", "kube-apiserver")]

KNOWN = yaml.safe_load((Path(__file__).parent / "crds/known.yaml").read_text())


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[compare.Servers]:
    with compare.both_servers(tmp_path_factory.mktemp("crds")) as both:
        yield both


def check(servers: compare.Servers, named_cases: dict[Any, Object], known: dict[Any, Object]) -> None:
    differences = servers.differences([{"title": name, **case} for name, case in named_cases.items()])
    assert [difference for difference in differences if not difference.explanation] == []
    found = {
        difference.case["title"]: {
            "step": difference.step,
            "why": difference.explanation,
            "ours": difference.ours,
        }
        for difference in differences
    }
    assert found == (known if servers.is_real_older else {})


def test_the_examples(servers: compare.Servers) -> None:
    _, minor = version_of("kube-apiserver")
    chosen = {name: example.case for name, example in EXAMPLES.items() if example.since <= minor}
    check(servers, chosen, KNOWN["examples"])


def test_generated_schemas(servers: compare.Servers) -> None:
    seeds = [seed for seed in range(80) if not (servers.is_real_older and seed in KNOWN["newer seeds"])]
    chosen = {seed: cases.generate(seed) for seed in sample(seeds, 12)}
    check(servers, chosen, {seed: known for seed, known in KNOWN["seeds"].items() if seed in chosen})
