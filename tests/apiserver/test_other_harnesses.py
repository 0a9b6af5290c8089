"""Repeats the API's tests over a socket and on the real etcd, where these can change the result.

The harness normally needs neither a socket nor etcd. Each slow test here starts pytest again with one of the
harness's environment variables. It runs the files about the transport or the storage, and a sample of the
other files that use the harness.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import grimp
import pytest

from apiserver.storage.etcd import EtcdStore
from tests.apiserver import harness
from tests.etcdlite.server import members
from tests.support import seeds
from tests.support.launcher import ROOT

pytestmark = pytest.mark.minutes(5)
FOLDER = Path("tests/apiserver")
TRANSPORT = ("request", "rest", "flowcontrol", "registry/test_reads.py", "test_responses.py")
STORAGE = ("storage", "registry", "allocation", "bootstrap")
SAMPLED_FILES = 6
TIMEOUT = 3600 if seeds.IS_LONG else 900


def files_with_harness() -> list[Path]:
    users = grimp.build_graph("tests", cache_dir=None).find_downstream_modules(harness.__name__)
    files = (Path(*module.split(".")).with_suffix(".py") for module in sorted(users))
    return [file for file in files if file.is_relative_to(FOLDER) and file.name.startswith("test_")]


def repeat(subjects: tuple[str, ...], folder: Path, **variables: str) -> None:
    """Run the quick and medium tests at the paths `subjects`, and a sample of the others."""
    files = files_with_harness()
    always = [Path(__file__).relative_to(ROOT)]
    for subject in subjects:
        found = [file for file in files if file.is_relative_to(FOLDER / subject)]
        assert found, f"no test in {subject} uses the harness"
        always += found
    sampled = seeds.sample((file for file in files if file not in always), SAMPLED_FILES)
    options = ["-q", "-p", "no:cacheprovider", f"--basetemp={folder}", "--part=quick", "--part=medium"]
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options, *always, *sampled],
        cwd=ROOT,
        env=os.environ | variables | {"HARDWAY_LONG": ""},  # the long searches need no repetition
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=TIMEOUT,
    )
    assert done.returncode == 0, f"with {variables}:\n{done.stdout[-20_000:]}"


@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT + 60)
@pytest.mark.parametrize("version", ["1.1", "2"])
def test_over_a_socket(version: str, short_path: Path) -> None:
    repeat(TRANSPORT, short_path / "tests", HARDWAY_HTTP=version)


@pytest.mark.slow
@pytest.mark.needs("etcd")
@pytest.mark.timeout(TIMEOUT + 60)
def test_on_the_real_etcd(short_path: Path) -> None:
    with members.serving("etcd", short_path / "etcd") as url:
        repeat(STORAGE, short_path / "tests", HARDWAY_ETCD_SERVERS=url)


def test_the_environment_selects_the_transport_and_the_storage() -> None:
    """Each repetition includes this test, so none can fall back to the usual harness unnoticed."""

    async def test(api: harness.Harness) -> None:
        response = await api.call("GET", "/version")
        over_socket = "network_stream" in response.extensions
        version = response.http_version.removeprefix("HTTP/") if over_socket else None
        assert version == os.environ.get("HARDWAY_HTTP")
        assert isinstance(api.store, EtcdStore) == ("HARDWAY_ETCD_SERVERS" in os.environ)

    harness.run(test)
