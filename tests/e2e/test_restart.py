"""Edit, restart, see: units, pods of add-ons, and static pods."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator

import pytest

from tests.e2e import workbench
from tests.e2e.cluster import CONTROLLERS, eventually
from tests.e2e.workbench import PROMPT, Workbench

pytestmark = [pytest.mark.needs("containerd"), pytest.mark.minutes(5)]
MAIN = ("scheduler/app.py", "main")


def saying(text: str) -> str:
    return f"print({text!r}, flush=True)"


def log_of(bench: Workbench, host: str) -> str:
    return bench.cluster.hardway("logs", host, "scheduler", "-n", "1000")


def check_addon_gets_the_edit(bench: Workbench, text: str) -> None:
    with bench.inserted("clusterdns/coredns.py", "main", saying(text)):
        assert "clusterdns" in bench.outdated()
        bench.cluster.hardway("restart", "clusterdns")
        assert not {"clusterdns", "webui"} & bench.outdated()
        pods = bench.cluster.get("-n", "kube-system", "pods", "-l", "k8s-app=kube-dns")["items"]
        names = [pod["metadata"]["name"] for pod in pods if "deletionTimestamp" not in pod["metadata"]]
        assert [text in bench.cluster.kubectl("-n", "kube-system", "logs", name) for name in names] == [
            True
        ] * 2


def check_killed_debugger_gives_the_work_back(bench: Workbench) -> None:
    with (
        bench.inserted("scheduler/binding.py", "bind_pod", "breakpoint()"),
        bench.terminal("debug", "scheduler") as terminal,
    ):
        terminal.until("in this terminal")
        bench.create_pod("held")
        terminal.until(PROMPT)
        os.kill(terminal.pid, signal.SIGKILL)
        bench.wait_for_pod("held")


class TestUnits:
    @pytest.fixture(scope="class")
    @classmethod
    def bench(cls) -> Iterator[Workbench]:
        with workbench.running(controllers=3, workers=1) as bench:
            yield bench

    def test_each_kind_of_restart_runs_the_edit(self, bench: Workbench) -> None:
        with bench.inserted(*MAIN, saying("first edit") + "; breakpoint()"):
            assert bench.outdated() == {"scheduler"}
            bench.cluster.hardway("restart", "controller-0", "scheduler")
            bench.cluster.hardway("restart", "controller-1", "scheduler", "--fresh")
            assert bench.outdated() == {"scheduler"}
            bench.cluster.on_host("controller-2", "systemctl", "restart", "kube-scheduler")
            assert bench.outdated() == set()
            eventually("the edit", lambda: all("first edit" in log_of(bench, host) for host in CONTROLLERS))
            bench.create_pod("despite-the-breakpoint")
            bench.wait_for_pod("despite-the-breakpoint")

    def test_bad_code_leaves_daemons_running(self, bench: Workbench) -> None:
        def pids(*hosts: str) -> list[str]:
            return [bench.cluster.on_host(host, "pidof", "kube-scheduler") for host in hosts]

        before = pids(*CONTROLLERS)
        with bench.inserted(*MAIN, "this is no Python") as line:
            place = f'scheduler/app.py", line {line}'
            assert place in bench.cluster.hardway("restart", "scheduler", code=1)
            assert place in bench.cluster.hardway("debug", "scheduler", code=1)
            assert place in bench.cluster.on_host("controller-0", "systemctl", "restart", "scheduler", code=1)
        assert pids(*CONTROLLERS) == before
        with bench.inserted(*MAIN, "1 / 0"):
            assert "ZeroDivisionError" in bench.cluster.hardway("restart", "scheduler", code=1)
        assert pids(*CONTROLLERS[1:]) == before[1:]

    def test_a_watch_restarts_at_each_save(self, bench: Workbench) -> None:
        with bench.terminal("restart", "scheduler", "--watch") as terminal:
            terminal.until("Watching")
            with bench.inserted(*MAIN, "this is no Python"):
                terminal.until("(?s)SyntaxError.*Watching")
            with bench.inserted(*MAIN, saying("saved edit")):
                eventually("the edit", lambda: "saved edit" in log_of(bench, CONTROLLERS[-1]))
                terminal.type("\x03")
                assert os.waitpid(terminal.pid, 0)[1] == 0

    def test_every_daemon_is_known_to_work_again(self, bench: Workbench) -> None:
        of_controllers = ("etcd", "apiserver", "controllers", "cloudcontroller", "metricsserver")
        for name in (*of_controllers, "kubelet", "kube-proxy", "gateway", "webui", "ingress"):
            assert "restarted" in bench.cluster.hardway("restart", name)

    def test_pods_of_an_addon(self, bench: Workbench) -> None:
        for text in ("first edit", "second edit", "third edit"):
            check_addon_gets_the_edit(bench, text)
        # The other add-ons use the original, and pods of the second edit may still have been terminating.
        assert len(list(bench.cluster.state.glob("images/clusterdns-*"))) <= 3


def test_static_pods() -> None:
    with workbench.running(controllers=1, workers=1, controlPlane="pods") as bench:
        with bench.inserted(*MAIN, saying("an edit")):
            eventually("a warning", lambda: bench.outdated() == {"scheduler"})
            bench.cluster.hardway("restart", "scheduler")
            assert "an edit" in log_of(bench, "controller-0")
            assert bench.outdated() == set()
        check_killed_debugger_gives_the_work_back(bench)


def test_without_root() -> None:
    with workbench.running(controllers=1, workers=1, rootless=True) as bench:
        check_addon_gets_the_edit(bench, "an edit")
        with bench.inserted(*MAIN, saying("an edit")):
            bench.cluster.hardway("restart", "scheduler")
            assert "an edit" in log_of(bench, "controller-0")
        check_killed_debugger_gives_the_work_back(bench)
