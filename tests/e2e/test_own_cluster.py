"""No command reaches another cluster, wherever the user's kubeconfigs lead. The tests run in their order."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from deploy.plan.state import State
from pki import exported
from tests.e2e.cluster import eventually, run
from tests.hardway.cli import reach
from tests.support.otherapi import OtherApi, listening

pytestmark = [
    pytest.mark.needs("root", "containerd", "kubectl"),
    pytest.mark.timeout(600),
    pytest.mark.minutes(4),
]
ADDON = "{apiVersion: v1, kind: ConfigMap, metadata: {name: mine, namespace: default}}"
SCENARIO = """\
name: short
title: The scheduler restarts
why: The load of a scenario uses the API.
length: 2s
faults: [{at: 1s, fault: restart, target: scheduler-holder/scheduler}]
"""


@dataclass(frozen=True)
class User:
    folder: Path
    state: State
    other: OtherApi

    def command(self, line: str) -> list[str]:
        words = [word.format(folder=self.folder) for word in shlex.split(line)]
        variables = [f"KUBECONFIG={self.folder}/config", f"KUBERC={self.folder}/kuberc"]
        where = ["--name", self.state.name, "--state", str(self.state.root)]
        return ["env", *variables, sys.executable, "-m", "hardway", *where, *words]

    def types(self, line: str, code: int = 0, stdin: str = "") -> str:
        return run(self.command(line), timeout=500, code=code, stdin=stdin)

    @contextlib.contextmanager
    def runs(self, line: str, ready: str) -> Iterator[str]:
        """Run a command until the block ends. Yields its first output that matches `ready`."""
        log = self.folder / "output"
        with (
            log.open("w") as output,
            subprocess.Popen(
                self.command(line), stdin=subprocess.PIPE, stdout=output, stderr=output
            ) as process,
        ):
            try:
                eventually(line, lambda: re.search(ready, log.read_text()) or process.poll(), 120)
                assert process.poll() is None, log.read_text()
                yield re.findall(ready, log.read_text())[0]
            finally:
                process.send_signal(signal.SIGTERM)
                process.wait(120)


@pytest.fixture(scope="module")
def user() -> Iterator[User]:
    with tempfile.TemporaryDirectory(prefix="hardway-own-") as name, listening() as other:
        folder = Path(name)
        made = User(folder, State(f"own{os.getpid()}", folder / "state"), other)
        (folder / "site").mkdir()
        (folder / "site/addon.yaml").write_text(ADDON)
        (folder / "scenario.yaml").write_text(SCENARIO)
        (folder / "kuberc").write_text(other.kuberc())
        other.switch(folder / "config")
        try:
            made.types("up --controllers 1 --workers 1")
            for line in (
                "create namespace shop",
                "create deployment web --image=busybox:1.35 -- httpd -f -p 8080",
                "expose deployment web --port=8080 --type=NodePort",
                "rollout status deployment/web",
            ):
                run(
                    ["kubectl", f"--kubeconfig={made.state.exported_kubeconfig}", "-n", "shop", *line.split()]
                )
            other.switch(made.state.exported_kubeconfig)
            yield made
        finally:
            run([sys.executable, "-m", "hardway", "--state", str(made.state.root), "clean"])


@pytest.fixture(autouse=True)
def _sees_nothing(user: User) -> Iterator[None]:
    yield
    assert user.other.connections() == 0


def test_kubectl_itself_goes_to_the_other_api(user: User) -> None:
    for file in (user.state.exported_kubeconfig, user.folder / "config"):
        run(["kubectl", f"--kubeconfig={file}", "--request-timeout=1s", "get", "--raw", "/version"], code=1)
        assert user.other.connections() > 0


@pytest.mark.parametrize("line", reach.LOCAL)
def test_a_command(user: User, line: str) -> None:
    user.types(line)
    assert exported.read(user.state.exported_kubeconfig)["current-context"] == "work"


def test_the_check_of_a_lab(user: User) -> None:
    assert "is not begun" in user.types("lab check services", code=1)


def test_a_shell(user: User) -> None:
    assert "node/worker-0" in user.types("shell controller-0", stdin="kubectl get nodes -o name\n")


@pytest.mark.parametrize(("line", "path"), [("open --url", "/api/v1/pods"), ("console --port 0", "/stream")])
def test_a_page(user: User, line: str, path: str) -> None:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with (
        user.runs(line, r"(http://[\d.:]+)/") as address,
        direct.open(address + path, timeout=60) as response,
    ):
        assert any(b"clusterdns" in piece for piece in response)


def test_a_debugging_session(user: User) -> None:
    with user.runs("debug worker-0 kubelet", "Ctrl-"):
        assert "kubelet" in user.types("logs kubelet")


def test_a_drill(user: User) -> None:
    switch = "exec controller-0 -- kubectl config set current-context"
    user.types(f"{switch} elsewhere")
    start, *rest = reach.DRILL
    user.types(start)
    user.types("drill check", code=1)
    for line in rest:
        user.types(line)
    user.types(f"{switch} {user.state.name}")


def test_clean_and_restore(user: User) -> None:
    assert "yours.kubeconfig" in user.types("clean")
    for file in (user.state.root / "yours.kubeconfig", user.folder / "config"):
        assert list(exported.entries(exported.read(file), "cluster")) == ["work"]
    user.types("restore {folder}/backup.tar --controllers 1 --workers 1")
    assert "site:1" in user.types("load --list")
