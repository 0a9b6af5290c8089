"""The pytest plugin that provides the `hardway*` fixtures. It must be fast to import."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from hardway import isolation
from hardway.testing import usage

if TYPE_CHECKING:
    from hardway.testing.cluster import Cluster
    from hardway.testing.controlplane.access import Access
    from hardway.testing.controlplane.existing import Existing
    from hardway.testing.namespace import Namespace

NAMESPACE: pytest.StashKey[Namespace] = pytest.StashKey()
READ_AT_IMPORT = "KUBE_CONFIG_DEFAULT_LOCATION"  # a global in the kubernetes and kubernetes_asyncio packages
ISOLATION: pytest.StashKey[contextlib.ExitStack] = pytest.StashKey()
CLIENTS = ("kubernetes", "kubernetes_asyncio", "lightkube", "kr8s", "pykube")
NEEDS = "hardway_needs"
LEVELS = ("api", "controllers", "nodes")
LEVEL_HELP = (
    "which components run for the tests: api (the default), controllers (Deployments create pods, garbage is "
    "collected), or nodes (pods are scheduled and run on simulated nodes)"
)
VERSION_HELP = "an older Kubernetes version to emulate, such as 1.35"


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("hardway", "a real Kubernetes API")
    group.addoption("--hardway-level", choices=LEVELS, help=LEVEL_HELP)
    group.addoption("--hardway-kubernetes-version", metavar="VERSION", help=VERSION_HELP)
    group.addoption(
        "--hardway-kubeconfig",
        metavar="FILE",
        help="run the tests against this existing cluster. Each test gets its own namespace, which is "
        "deleted afterwards",
    )
    group.addoption(
        "--hardway-roles", action="store_true", help="print the minimal RBAC roles that the operators needed"
    )
    group.addoption(
        "--hardway-only", default="", metavar="TRIAL", help="make hardway_explore run only this trial"
    )
    parser.addini("hardway_level", LEVEL_HELP)
    parser.addini("hardway_kubernetes_version", VERSION_HELP)
    parser.addini("hardway_nodes", "the initial number of simulated nodes at the level `nodes`")
    parser.addini("hardway_install", "manifests that are applied before the first test", type="paths")


@pytest.hookimpl(wrapper=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> Generator[None, object, object]:
    """Hide the user's own clusters before any user code is imported, if the run may use the fixtures."""
    if usage.is_declared(early_config):
        early_config.stash[ISOLATION] = undo = contextlib.ExitStack()
        early_config.add_cleanup(undo.close)
        undo.enter_context(isolation.only())
    return (yield)


def pytest_collection_finish(session: pytest.Session) -> None:
    """Give the user's clusters back to a run whose selected tests use none of the fixtures."""
    used = {name for item in session.items for name in getattr(item, "fixturenames", ())}
    if ISOLATION in session.config.stash and "_hardway_isolation" not in used:
        session.config.stash[ISOLATION].close()
        for module in _readers_at_import():
            setattr(module, READ_AT_IMPORT, os.environ.get("KUBECONFIG", "~/.kube/config"))


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_setupnodes(config: pytest.Config) -> None:
    """Start pytest-xdist's workers in the user's environment, because each worker isolates itself."""
    if ISOLATION in config.stash:
        config.stash[ISOLATION].close()


def _readers_at_import() -> list[object]:
    """Return the loaded modules that have kept the value that KUBECONFIG had when they were imported."""
    modules = (module for name, module in [*sys.modules.items()] if name.startswith("kubernetes"))
    return [module for module in modules if READ_AT_IMPORT in getattr(module, "__dict__", ())]


@pytest.fixture(scope="session")
def _hardway_isolation(pytestconfig: pytest.Config) -> Iterator[None]:
    """Hide the user's clusters from a run in which a fixture is requested unexpectedly, as by a plugin."""
    if ISOLATION not in pytestconfig.stash and (loaded := sorted(sys.modules.keys() & CLIENTS)):
        pytest.fail(
            f"{loaded[0]} was imported before Hardway could tell that these tests use its fixtures, so it "
            "may be connected to your own cluster. Add `hardway_level = api` to pytest's configuration.",
            pytrace=False,
        )
    with isolation.only():
        yield


def _level(config: pytest.Config) -> str:
    level = str(config.getoption("--hardway-level") or config.getini("hardway_level") or LEVELS[0])
    if level not in LEVELS:
        raise pytest.UsageError(f"hardway_level is {level!r}; it must be one of {', '.join(LEVELS)}")
    return level


def _nodes(config: pytest.Config) -> int:
    from hardway.testing.controlplane.files import NODES, node_count

    try:
        return node_count(str(config.getini("hardway_nodes")) or NODES)
    except ValueError as error:
        raise pytest.UsageError(f"hardway_nodes: {error}") from None


def _version(config: pytest.Config) -> str:
    from componentbase.version import release

    chosen = config.getoption("--hardway-kubernetes-version") or config.getini("hardway_kubernetes_version")
    try:
        return release(str(chosen)) if chosen else ""
    except ValueError as error:
        raise pytest.UsageError(f"hardway_kubernetes_version: {error}") from None


def _access(config: pytest.Config) -> Access | Existing:
    """Start or attach to the control plane for this pytest run. Raises NotAvailable on failure."""
    from hardway.testing.controlplane import access

    if kubeconfig := config.getoption("--hardway-kubeconfig"):
        from hardway.testing.controlplane.existing import Existing

        return Existing(Path(kubeconfig))
    level, nodes, version = _level(config), _nodes(config), _version(config)
    if not (run := os.environ.get("PYTEST_XDIST_TESTRUNUID")):
        return access.attach(access.new_folder(), level, nodes=nodes, version=version)
    shared = access.attach(access.shared_folder(run), level, nodes=nodes, version=version)
    shared.share()
    return shared


@pytest.fixture(scope="session")
def hardway_cluster(pytestconfig: pytest.Config, _hardway_isolation: None) -> Iterator[Cluster]:
    """Provide the test cluster that all tests in this run share, including other pytest-xdist workers."""
    from hardway.testing.cluster import Cluster
    from hardway.testing.controlplane.access import NotAvailable

    cluster, reason = None, ""
    try:
        cluster = Cluster(_access(pytestconfig))
    except NotAvailable as error:
        reason = str(error)
    if cluster is None:
        pytest.fail(f"Hardway cannot provide a Kubernetes API for the tests: {reason}", pytrace=False)
    try:
        if paths := pytestconfig.getini("hardway_install"):
            cluster.install(list(paths))
        yield cluster
    finally:
        cluster.close()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Fail a passing test if a daemon or operator exited during it, or if a fault was never injected."""
    result = yield
    if (namespace := item.stash.get(NAMESPACE, None)) is not None:
        namespace.verify()
        _note_rbac(item, namespace)
    return result


def _note_rbac(item: pytest.Item, namespace: Namespace) -> None:
    """Warn about requests that RBAC denied, and record the needed permissions for `--hardway-roles`.

    They are stored in the test report, so that pytest-xdist workers pass them to the main process.
    """
    from hardway.testing.operators import rbac

    requests = [request for client in namespace.clients for request in client.requests()]
    if missing := rbac.missing(requests, namespace.name):
        item.warn(rbac.Refused(f"RBAC has refused requests. These rules are missing: {'; '.join(missing)}"))
    if item.config.getoption("--hardway-roles"):
        item.user_properties.append((NEEDS, [[*each] for each in rbac.needs(requests, namespace.name)]))


def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    if config.getoption("--hardway-roles"):
        from hardway.testing.operators import rbac

        passed = terminalreporter.stats.get("passed", [])
        noted = [needs for report in passed for name, needs in report.user_properties if name == NEEDS]
        roles = rbac.roles({rbac.Need(*need) for needs in noted for need in needs}, "operator")
        terminalreporter.section("Hardway: minimal roles for the tests that passed")
        terminalreporter.write_line(roles or "No request came from `hardway.operator` or `hardway.client`.")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add a section about the test's namespace to the report of a failure."""
    made = yield
    namespace = item.stash.get(NAMESPACE, None)
    if made.failed and namespace is not None:
        from hardway.testing import report

        made.sections.append((f"Hardway, namespace {namespace.name}", report.text(namespace)))
    return made


@pytest.fixture
def hardway(
    hardway_cluster: Cluster, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> Iterator[Namespace]:
    """Provide a new namespace for the test, and delete it with all its contents afterwards.

    During the test, KUBECONFIG points to the namespace's kubeconfig, so clients use the test API by default.
    """
    # Use the same path in every test, because some clients read KUBECONFIG only once, when they are imported.
    namespace = hardway_cluster.namespace(kubeconfig=hardway_cluster.folder / f"{os.getpid()}.kubeconfig")
    monkeypatch.setenv("KUBECONFIG", str(namespace.kubeconfig))
    for module in _readers_at_import():
        monkeypatch.setattr(module, READ_AT_IMPORT, str(namespace.kubeconfig))
    # This package remembers its default server, which an operator may have loaded when it was imported.
    if "kubernetes.config" in sys.modules:
        sys.modules["kubernetes.config"].load_kube_config(str(namespace.kubeconfig))
    request.node.stash[NAMESPACE] = namespace
    yield namespace
    del request.node.stash[NAMESPACE]
    with contextlib.ExitStack() as cleanups:  # all run, in reverse order, even if one raises
        cleanups.callback(hardway_cluster.wait_gone)
        cleanups.callback(namespace.delete)
        cleanups.callback(hardway_cluster.sweep, namespace)
        namespace.stop()
        namespace.check_watches()


@pytest.fixture
def hardway_kubernetes(hardway: Namespace) -> Iterator[Any]:
    """Provide an `ApiClient` from the `kubernetes` package, connected to the test API."""
    from hardway.testing import clients

    with clients.kubernetes(hardway) as client:
        yield client


@pytest.fixture
def hardway_kubernetes_asyncio(hardway: Namespace) -> Any:
    """Provide a `kubernetes_asyncio` `Configuration` with which an `ApiClient` connects to the test API."""
    from hardway.testing import clients

    return clients.kubernetes_asyncio(hardway)


@pytest.fixture
def hardway_lightkube(hardway: Namespace) -> Any:
    """Provide a lightkube `Client` for the test's namespace."""
    from hardway.testing import clients

    return clients.lightkube(hardway)


@pytest.fixture
def hardway_kr8s(hardway: Namespace) -> Any:
    """Provide a kr8s `Api` for the test's namespace."""
    from hardway.testing import clients

    return clients.kr8s(hardway)


@pytest.fixture
def hardway_kopf(hardway: Namespace, request: pytest.FixtureRequest) -> Iterator[Any]:
    """Provide a context manager that runs a kopf operator, as in `with hardway_kopf("operator.py"):`."""
    from hardway.testing import clients

    with clients.kopf(hardway, getattr(request.module, "__name__", "")) as run:
        yield run


@pytest.fixture
def hardway_explore(request: pytest.FixtureRequest, _hardway_isolation: None) -> Any:
    """Provide `hardway_explore(command, scenario)`, which fails the test if it finds an operator bug."""
    import dataclasses
    import shlex

    from hardway.testing import manifests
    from hardway.testing.exploring import reports, scenario, search

    def repeat(trial: object) -> str:
        test = f"{os.path.relpath(request.path)}::{str(request.node.nodeid).partition('::')[2]}"
        return shlex.join(["pytest", test, *([f"--hardway-only={trial}"] if trial else [])])

    def run(command: Any, source: Any, **options: Any) -> search.Exploration:
        given = scenario.read(source)
        install = (*manifests.read(request.config.getini("hardway_install")), *given.install)
        options["only"] = request.config.getoption("--hardway-only") or options.get("only", "")
        found = search.explore(command, dataclasses.replace(given, install=install), **options)
        if found.code:
            pytest.fail(reports.text(found, repeat), pytrace=False)
        return found

    return run
