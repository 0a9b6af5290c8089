"""Each row gives on each runtime what it gives on containerd 2, or the runtime refuses it by name."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import pytest

from kubelet.embedded.isolation import ONE_IDENTITY
from tests.kubelet import containerd, embedded
from tests.kubelet.criconfigs import cgroup_name
from tests.real.images.building import CONTAINERS
from tests.real.images.formats import FORMATS
from tests.real.images.playing import CGROUP_VARIABLE, Outcome
from tests.real.images.registries import REGISTRIES
from tests.support.needs import ROOT, require
from tests.support.seeds import sample

pytestmark = [pytest.mark.needs("root", *embedded.NEEDS), pytest.mark.minutes(2), pytest.mark.timeout(600)]

JUDGE = "containerd-2"
RUNTIMES = (JUDGE, "containerd-1.7", "embedded", "rootless", "one-user")
"""The last two are the embedded runtime without root: with the ranges of /etc/subuid, and without."""


@dataclass(frozen=True)
class Expected:
    """The judge's result for a row: all of its output, or words of its error."""

    gives: str
    fails: Sequence[str] = ()
    refused: Mapping[str, Sequence[str]] = field(default_factory=dict)
    needs_users: bool = False


ROWS = {
    **{
        f"container/{name}": Expected(
            row.get("gives", ""), row.get("fails", ()), row.get("refused", {}), row.get("users", False)
        )
        for name, row in CONTAINERS.items()
    },
    **{f"format/{name}": Expected("runs", each.fails, each.refused) for name, each in FORMATS.items()},
    **{f"registry/{name}": Expected("pulled", each.fails, each.refused) for name, each in REGISTRIES.items()},
    # The gateway is asked after the registry has failed. It must not change the error.
    **{f"gateway/{name}": Expected("", each.fails) for name, each in REGISTRIES.items() if each.fails},
    "gateway/substitute": Expected("pulled"),
}


@pytest.fixture(scope="module", params=sample(RUNTIMES, 2))
def runtime(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def outcomes(runtime: str, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Outcome]:
    folder = tmp_path_factory.mktemp(runtime)
    if runtime.startswith("containerd"):
        require("containerd>=2.0" if runtime == JUDGE else "containerd>=1.7")
    # The test has no way out, so a proxy of the machine would only fail.
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    environment[CGROUP_VARIABLE] = cgroup_name()
    if runtime == JUDGE:
        environment["PATH"] = containerd.path_with_version_2()

    def play() -> None:
        command = [sys.executable, "-m", "tests.real.images.node", runtime, str(folder)]
        done = subprocess.run(command, cwd=ROOT, env=environment, stderr=subprocess.PIPE, timeout=500)
        assert done.returncode == 0, done.stderr.decode()

    machine = "subordinate ids" if runtime == "rootless" else ""
    embedded.in_child(
        play, folder, rootless=runtime in ("rootless", "one-user"), group=cgroup_name(), machine=machine
    )
    found: dict[str, Outcome] = json.loads((folder / "outcomes.json").read_text())
    return found


def test_the_judge_is_containerd_2(runtime: str, outcomes: dict[str, Outcome]) -> None:
    version = outcomes["version"]["output"].removeprefix("v")
    assert version.startswith("2.") or runtime != JUDGE


@pytest.mark.parametrize("row", ROWS)
def test_habit(row: str, runtime: str, outcomes: dict[str, Outcome]) -> None:
    expected, outcome = ROWS[row], outcomes[row]
    if words := expected.refused.get(runtime) or expected.fails:
        assert all(each in outcome.get("error", "") for each in words), outcome
    elif runtime == "one-user" and expected.needs_users:
        # The container runs as root, and the node says so. If the container fails, its status says so too.
        assert ONE_IDENTITY in outcomes["lacking"]["output"]
        assert "exit " not in outcome["output"] or ONE_IDENTITY in outcome["message"], outcome
    else:
        assert outcome.get("output") == expected.gives, outcome
