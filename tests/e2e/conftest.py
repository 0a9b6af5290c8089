"""The clusters of the end-to-end tests, made with the command that users type.

Most files share a cluster with others (groups.py). A file that breaks its cluster has `own_cluster`.
Both marks take keywords: `hosts` selects some of the hosts, those in `real_kubelets` run that program, and
the others are fields of the topology.

If a shared cluster does not start, its other tests do not run. A failed test keeps the cluster's logs.
"""

from __future__ import annotations

import contextlib
import shutil
import subprocess
import tempfile
from collections.abc import Collection, Iterator
from pathlib import Path

import pytest
import yaml

from deploy.topology import TOPOLOGIES
from tests.e2e import groups
from tests.e2e.cluster import Cluster, CommandFailed
from tests.support.needs import require
from tests.support.ports import free_port

LOGS = "hosts/*/var-log/*.log"
SHOWN_LINES = 20  # of a failed `up`


def _describe(
    folder: Path, hosts: Collection[str] = (), real_kubelets: Collection[str] = (), **fields: object
) -> Cluster:
    """These hosts of the cluster, or all. Name, state and port are its own, so other clusters can run."""
    document = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())
    document["name"], document["outside"] = "e2e", f"127.0.0.1:{free_port()}"
    # In the cluster, where the clients of these tests are.
    document["network"]["loadBalancers"] = "10.240.1.0/27"
    document["localRegistry"] = free_port()
    document["hosts"] = [host for host in document["hosts"] if not hosts or host["name"] in hosts]
    for host in document["hosts"]:
        if host["name"] in real_kubelets:
            require("kubelet")
            host["units"] = {"kubelet": {"exec": shutil.which("kubelet")}}
    topology = folder / "e2e.yaml"
    topology.write_text(yaml.safe_dump({**document, **fields}))
    return Cluster(topology, folder / "state")


def _keep_logs(made: Cluster) -> None:
    """Copy the logs into the run's TMPDIR, which a failed run keeps. `clean` removes the originals."""
    for log in made.state.glob(LOGS):
        folder = Path(tempfile.gettempdir(), f"logs-of-{made.state.parent.name}", log.parents[1].name)
        with contextlib.suppress(OSError):  # the log was just rotated, or the disk is full
            folder.mkdir(parents=True, exist_ok=True)
            shutil.copy(log, folder)


def _start(made: Cluster) -> None:
    """Run `up`. If that fails, remove the cluster, and fail the test with the end of the output."""
    try:
        print(made.hardway("up", timeout=300))
        return
    except CommandFailed as error:
        lines = str(error).splitlines()[2:]  # after the command line and the exit status
    except subprocess.TimeoutExpired as error:
        lines = [*(error.output or b"").decode(errors="replace").splitlines(), "It ran out of time here."]
    except BaseException:
        made.hardway("clean", "--grace-period=0", timeout=120)
        raise
    _keep_logs(made)
    lines = ["`hardway up` failed. Its output ends with:", *lines[-SHOWN_LINES:]]
    try:
        made.hardway("clean", "--grace-period=0", timeout=120)
    except (CommandFailed, subprocess.TimeoutExpired) as error:
        lines.append(f"`hardway clean` failed too: {str(error).splitlines()[-1]}")
    pytest.fail("\n".join(lines), pytrace=False)


@contextlib.contextmanager
def _running(made: Cluster, session: pytest.Session) -> Iterator[Cluster]:
    _start(made)
    earlier_failures = session.testsfailed
    has_passed = False
    try:
        yield made
        assert [log for log in made.state.glob(LOGS) if b"--- Logging error ---" in log.read_bytes()] == []
        has_passed = session.testsfailed == earlier_failures
    finally:
        if not has_passed:
            _keep_logs(made)
        made.hardway("clean", "--grace-period=0", timeout=120)


class Clusters:
    """At most one cluster at a time."""

    def __init__(self, session: pytest.Session) -> None:
        self._session = session
        self._stack = contextlib.ExitStack()
        self._running: tuple[pytest.Mark, Cluster] | None = None

    def of(self, mark: pytest.Mark) -> Cluster:
        """Return the cluster that a mark describes. One that runs for another mark is removed first."""
        if self._running is None or self._running[0] != mark:
            self.close()
            folder = self._stack.enter_context(tempfile.TemporaryDirectory(prefix="hardway-e2e-"))
            made = _describe(Path(folder), **mark.kwargs)
            self._running = mark, self._stack.enter_context(_running(made, self._session))
        return self._running[1]

    def close(self) -> None:
        self._running = None
        self._stack.close()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Put the files of each group together, so that their cluster starts only once, also without forks."""
    names = {}
    for item in items:
        if "_clusters" in item.fixturenames and not item.get_closest_marker("own_cluster"):
            if not item.get_closest_marker("fork_group"):
                item.add_marker(groups.CORE)
            names[item] = item.get_closest_marker("fork_group").args[0]
    items.sort(key=lambda item: names.get(item, ""))


@pytest.fixture(scope="session")
def _clusters(request: pytest.FixtureRequest) -> Iterator[Clusters]:
    with contextlib.closing(Clusters(request.session)) as clusters:
        yield clusters


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest, _clusters: Clusters) -> Iterator[Cluster]:
    require("containerd")
    if own := request.node.get_closest_marker("own_cluster"):
        with contextlib.closing(_clusters):
            yield _clusters.of(own)
        return
    try:
        shared = _clusters.of(request.node.get_closest_marker("fork_group", groups.CORE.mark))
    except pytest.fail.Exception:  # each further file would wait for the same failure
        request.session.shouldfail = "the shared cluster did not start, so its other tests do not run"
        raise
    yield shared
