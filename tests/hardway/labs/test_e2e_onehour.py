"""Lab 00 for a reader who stops halfway and comes back after a reboot."""

from __future__ import annotations

import contextlib
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.plan.state import State
from hardway.labs import executor, onehour, solo, text
from tests.e2e.cluster import run

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(2),
    pytest.mark.needs("root", "containerd"),
    pytest.mark.timeout(900),
]

LAB = text.load()[0]


def hardway(state: State, *words: str, code: int = 0) -> str:
    return run([sys.executable, "-m", "hardway", "--state", str(state.root), *words], timeout=800, code=code)


@pytest.fixture
def state() -> Iterator[State]:
    with tempfile.TemporaryDirectory(prefix="hardway-") as folder:
        made = State(solo.CLUSTER, Path(folder, "state"))
        try:
            yield made
        finally:
            hardway(made, "clean")


def type_blocks(state: State, blocks: list[text.Command]) -> None:
    with contextlib.closing(onehour.Terminal(state)) as terminal:
        for block in blocks:
            assert executor.perform(terminal, block, solo.NAME) is None, block.text


def test_the_commands_that_the_check_prints_bring_a_reader_back_after_a_reboot(state: State) -> None:
    on_the_host = [block for block in LAB.commands if block.where == solo.NAME]
    pause = next(at for at, block in enumerate(on_the_host) if "kubectl expose" in block.text)
    assert " lab 00` starts it" in hardway(state, "lab", "check", "00", code=1)
    hardway(state, "lab", "00")
    type_blocks(state, on_the_host[:pause])
    assert 'Next step "6. kube-proxy' in hardway(state, "lab", "check", "00", code=1)

    hardway(state, "down")
    hardway(state, "lab", "00")
    said = hardway(state, "lab", "check", "00", code=1)
    begun = [line for line in said.splitlines() if line.startswith("    ")]
    assert [line.split()[0] for line in begun] == list(solo.DAEMONS[:-1])
    # The API still has the pods' status of yesterday, until the kubelet has started them again.
    restarted = "kubectl get pods --selector=app=web --no-headers"
    running = text.Command(0, solo.NAME, restarted, "<word> 1/1 Running 1 <any>\n" * 3, within=180)
    type_blocks(state, [text.Command(0, solo.NAME, "\n".join(begun)), running])
    assert 'Next step "6. kube-proxy' in hardway(state, "lab", "check", "00", code=1)
