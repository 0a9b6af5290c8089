"""Rules for all tests: their part, their needs, their logs, and the event loop (CONTRIBUTING.md).

Test clusters have no egress from the machine. Tests of egress build a simulated outside world, and pass
another value to their commands.
"""

from __future__ import annotations

import contextlib
import gc
import logging
import os
import signal
import sys
import time
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, find, settings, strategies
from hypothesis.internal.conjecture import providers

import componentbase.grpcfork  # noqa: F401
from deploy import UMASK, advice
from deploy.system import invoker, packages
from tests.support import (
    blocking,
    durations,
    egress,
    forkhooks,
    forks,
    gittrust,
    needs,
    parts,
    progress,
    seeds,
    skips,
    sockets,
    tempfolders,
)

os.environ["HARDWAY_OUTSIDE"] = "none"
os.umask(UMASK)  # containers and other users read the files that tests write
packages.extend_path()
SUDOER = invoker.sudoer()
os.environ.pop("SUDO_UID", None)  # or tests would use the real home of that user
# A run in the background or under `nohup` ignores these signals. The programs of tests would inherit that,
# and miss Ctrl-C. A handler ignores them too, but is not inherited.
for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT):
    if signal.getsignal(number) is signal.SIG_IGN:
        signal.signal(number, lambda *_: None)
# A forked child must not collect the garbage of earlier tests. That can be a channel of grpcio, whose
# clean-up reads the stack of a thread that the child lacks. It crashes once a new thread has that memory.
os.register_at_fork(after_in_child=gc.freeze)
# A forked child must also have only one thread.
os.register_at_fork = forkhooks.without_tracing_hooks(os.register_at_fork)

# No example has a deadline, and every run has the same examples. `make test-all` draws them with its seed.
settings.register_profile(
    "seeded", deadline=None, suppress_health_check=[HealthCheck.too_slow], database=None, derandomize=False
)
settings.register_profile("fixed", settings.get_profile("seeded"), derandomize=True)
settings.load_profile("fixed")
# Hypothesis would parse all our loaded modules for constants to draw. That takes seconds, and the examples
# would change with each commit and each selection of tests. It has no setting for this.
providers.is_local_module_file = lambda _: False


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    for plugin in (forks, parts, progress, tempfolders):
        pluginmanager.register(plugin)


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("hypothesis_profile", None) == "seeded":
        config.option.hypothesis_seed = seeds.seed()
    if config.pluginmanager.has_plugin("cacheprovider"):
        config.pluginmanager.register(durations.Recorder())
    config.addinivalue_line("markers", "own_cluster: the file breaks its cluster, so it gets a new one")
    config.addinivalue_line("markers", "needs(*names): what it needs of the machine (tests/support/needs.py)")


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop(session: pytest.Session) -> Generator[None, object, object]:
    """Under sudo, git accepts the user's checkout although SUDO_UID is gone."""
    if SUDOER is None:
        return (yield)
    with gittrust.trusting(session.config.rootpath, SUDOER.uid):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """The collected tests stay to the end. A walk of the garbage collector over them takes seconds."""
    gc.disable()
    try:
        return (yield)
    finally:
        # At its first run, Hypothesis asks the collector who refers to its generator of random numbers.
        # A frozen object is never the answer, so that run must come first.
        find(strategies.none(), lambda _: True)
        gc.collect()
        gc.freeze()
        gc.set_threshold(10_000, 20, 20)  # as in the daemons: most objects go soon without help
        gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    needs.require(*parts.needs_of(item))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol() -> Generator[None, object, object]:
    """The programs that a test requires leave the PATH after it."""
    with contextlib.ExitStack() as scope:
        needs.scopes.append(scope)
        scope.callback(needs.scopes.pop)
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(request: pytest.FixtureRequest) -> Generator[None, object, object]:
    """The programs that a fixture requires stay on the PATH as long as it lives."""
    needs.scopes.append(scope := contextlib.ExitStack())
    request.addfinalizer(scope.close)
    try:
        return (yield)
    finally:
        needs.scopes.pop()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if forks.worker_name():
        return  # the main process has the reports of all forks
    if warning := egress.warning():
        terminalreporter.write_line(warning, yellow=True)
    if skipped := terminalreporter.stats.get("skipped"):
        reasons = [report.longrepr[2].removeprefix("Skipped: ") for report in skipped]
        terminalreporter.write_line(skips.summary(reasons), yellow=True)
    if seeds.seed.cache_info().currsize:
        terminalreporter.write_line(f"Samples were taken with HARDWAY_SEED={seeds.seed()}.")


@pytest.fixture
def short_path() -> Iterator[Path]:
    """Like `tmp_path`, but short enough for Unix sockets."""
    with sockets.short_folder() as folder:
        yield folder


@pytest.fixture
def run_folder(short_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The replacement for /run/hardway. It does not exist yet, as on a machine without running clusters."""
    folder = short_path / "run"
    monkeypatch.setattr("deploy.plan.state.RUN", folder)
    return folder


@pytest.fixture(autouse=True, scope="module")
def _clock_is_put_back() -> Iterator[None]:
    """A file fails if it leaves a replaced clock behind, as two patches do that end in the wrong order.

    Otherwise unrelated tests would fail later: grpcio, for example, computes deadlines from `time.time`.
    """
    before = time.time, time.monotonic, time.sleep
    yield
    after = time.time, time.monotonic, time.sleep
    time.time, time.monotonic, time.sleep = before
    assert after == before, "the tests of this file left a replaced clock behind"


@pytest.fixture(autouse=True, scope="module")
def _forget_apiservers() -> Iterator[None]:
    """FastAPI caches facts about each handler, and so keeps its apiserver in memory with all objects."""
    yield
    if models := sys.modules.get("fastapi.dependencies.models"):
        for function in vars(models).values():
            if hasattr(function, "cache_clear"):
                function.cache_clear()


@pytest.fixture(autouse=True, scope="module")
def _forget_series() -> Iterator[None]:
    """Metrics are global. Drop the series that a file adds, or each later scrape would have to parse them."""

    def tables() -> list[dict[tuple[str, ...], object]]:
        if not (metrics := sys.modules.get("componentbase.metrics")):
            return []
        of_library = [metric._metrics for metric in metrics._known.values() if metric._labelnames]
        return of_library + [render.__self__.series for render in metrics._text_sources]

    # An import makes some series for good. So a metric that first appears during the file keeps its series.
    before = [(table, set(table)) for table in tables()]
    yield
    for table, old_series in before:
        for labels in table.keys() - old_series:
            del table[labels]
    # These caches would go on counting in the dropped series.
    for name, cache in (("apiserver.rest.metrics", "_open_requests"), ("clusterdns.metrics", "series")):
        if module := sys.modules.get(name):
            getattr(module, cache).cache_clear()


@pytest.fixture(scope="session", autouse=True)
def _forbidden_calls() -> Iterator[tuple[list[str], list[str]]]:
    """The places where the product has blocked an event loop, and the machine's addresses that were tried."""
    places: list[str] = []
    addresses: list[str] = []
    with pytest.MonkeyPatch.context() as patch:
        egress.watch(patch, addresses)
        blocking.watch(patch, places)
        yield places, addresses


@pytest.fixture(autouse=True)
def _rules_for_each_test(
    request: pytest.FixtureRequest, _forbidden_calls: tuple[list[str], list[str]]
) -> Iterator[None]:
    """A test fails after a forbidden call, even if the product has handled the error.

    This is one fixture because each further one costs a run of all tests several seconds.
    """
    root = logging.getLogger()
    handlers = list(root.handlers)
    if root.level != logging.DEBUG:  # so that every log call builds and formats its record
        root.setLevel(logging.DEBUG)
    yield
    filters = {each for mark in request.node.iter_markers("filterwarnings") for each in mark.args}
    if filters & {"ignore", "ignore::ResourceWarning"}:
        gc.collect()  # or the warnings about this test's leaks would fail a later test
    # A daemon sets up logging, and a command selects its cluster, for the whole process.
    root.handlers[:] = [handler for handler in root.handlers if handler in handlers]
    advice.select(advice.Cluster())
    places, addresses = (sorted(set(found)) for found in _forbidden_calls)
    for found in _forbidden_calls:
        found.clear()
    assert not places, "the event loop was blocked"
    assert not addresses, "the test tried to reach the machine's network"


def pytest_unconfigure(config: pytest.Config) -> None:
    """After `sudo make test`, the user can still run tests and remove the checkout."""
    if SUDOER is None or forks.worker_name():
        return
    for cache in (config.rootpath / ".pytest_cache", config.rootpath / ".hypothesis"):
        invoker.give([cache, *cache.rglob("*")], SUDOER)
    for top in config.rootpath.iterdir():
        if top.name != ".state":
            invoker.give_back(top, SUDOER, "*" if top.name == ".venv" else "__pycache__")
