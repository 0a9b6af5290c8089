"""Custom resources behave as on the real kube-apiserver. `python -m tests.real.crds` plays more seeds."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.real.crds import cases, compare
from tests.real.crds.examples import EXAMPLES

pytestmark = [pytest.mark.real, pytest.mark.needs("etcd", "kube-apiserver")]


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[compare.Servers]:
    with compare.both_servers(tmp_path_factory.mktemp("crds")) as both:
        yield both


def test_the_examples(servers: compare.Servers) -> None:
    assert servers.unexplained([example.case for example in EXAMPLES.values()]) == []


def test_generated_schemas(servers: compare.Servers) -> None:
    assert servers.unexplained([cases.generate(seed) for seed in range(80)]) == []
