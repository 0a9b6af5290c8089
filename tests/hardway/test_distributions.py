"""The wheel installs outside the checkout and runs a cluster. The sdist and a git URL give the same wheel.

pip resolves the dependencies as it does for a user, without our lock files.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from componentbase import linux
from componentbase.version import VERSION
from tests.e2e.cluster import run, small_topology
from tests.hardway.application.samples import Sample, text_of
from tests.hardway.conftest import git_url
from tests.hardway.console.webdriver import chromium
from tests.support import elsewhere
from tests.support.ports import free_port
from tests.webui.driving import Page

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(5),
    pytest.mark.timeout(1800),
    pytest.mark.needs("root", "git", "apt"),
]
WHEEL = f"hardway-{VERSION}-py3-none-any.whl"


@pytest.fixture(scope="module")
def tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A clone of this checkout, with the wheel and the sdist in `dist`. Its origin is beside it."""
    place = tmp_path_factory.mktemp("built")
    git_url(place / "repository")
    run(["git", "clone", str(place / "repository"), str(place / "tree")])
    subprocess.run([sys.executable, "-m", "hatchling", "build"], cwd=place / "tree", check=True, timeout=600)
    return place / "tree"


@pytest.fixture(scope="module")
def installed(tree: Path) -> Iterator[Path]:
    """The command `hardway` of an environment that has the wheel, and that every user can read."""
    with tempfile.TemporaryDirectory(prefix="hardway-install-", dir="/var/tmp") as place:
        Path(place).chmod(0o755)
        run([sys.executable, "-m", "venv", f"{place}/environment"])
        run([f"{place}/environment/bin/pip", "install", "--quiet", str(tree / "dist" / WHEEL)], timeout=900)
        yield Path(place, "environment/bin/hardway")


@pytest.fixture(scope="module")
def with_programs(installed: Path) -> Path:
    """The same command after `install-packages`, during which the npm registry was down."""
    command = [*outside_the_checkout(installed), without_npm(), str(installed), "install-packages"]
    assert "cannot download the libraries" in run(command, timeout=900)
    return installed


@pytest.fixture
def place() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="hardway-install-", dir="/var/tmp") as name:
        Path(name).chmod(0o755)
        yield Path(name)


def outside_the_checkout(hardway: Path) -> list[str]:
    """The start of a command line that finds neither our sources, nor programs that others have unpacked."""
    return ["env", "-C", "/", "PATH=/usr/sbin:/usr/bin", f"XDG_CACHE_HOME={hardway.parents[2]}/cache"]


def without_npm() -> str:
    return f"npm_config_registry=http://127.0.0.1:{free_port()}/"


def checksums(wheel: Path) -> dict[str, int]:
    """The checksum of each file, except for the two that depend on the version of hatchling."""
    with zipfile.ZipFile(wheel) as archive:
        files = archive.infolist()
    return {each.filename: each.CRC for each in files if not each.filename.endswith(("/WHEEL", "/RECORD"))}


@pytest.mark.parametrize("form", ["sdist", "git"])
def test_pip_builds_the_same_wheel_from(form: str, tree: Path, tmp_path: Path) -> None:
    """One isolated build shows that the build's requirements are complete."""
    source = {
        "sdist": [str(tree / f"dist/hardway-{VERSION}.tar.gz")],
        "git": ["--no-build-isolation", f"git+file://{tree.with_name('repository')}"],
    }
    pip = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", f"--wheel-dir={tmp_path}"]
    run(["env", "-C", "/", *pip, *source[form]], timeout=900)
    assert checksums(tmp_path / WHEEL) == checksums(tree / "dist" / WHEEL)


def test_it_knows_its_commit(installed: Path, tree: Path) -> None:
    versions = json.loads(run([*outside_the_checkout(installed), str(installed), "version", "-o", "json"]))
    commit = run(["git", "-C", str(tree), "rev-parse", "HEAD"]).strip()
    assert (versions["hardway"], versions["commit"]) == (VERSION, commit)


def simulate_as_nobody(hardway: Path, place: Path, line: str, stdin: str = "") -> str:
    nobody = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
    alone = ["env", "-i", "-C", "/", "PATH=/nonexistent", "HOME=/nonexistent", f"TMPDIR={place}"]
    command = [str(hardway), "chaos", "run", "--simulate", *line.split()]
    with elsewhere.machine() as front:  # the interpreter may be in root's home folder
        argv = [*front, *nobody, *alone, *command]
        done = subprocess.run(argv, input=stdin, capture_output=True, text=True, timeout=600, check=False)
    print(done.stdout)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


# This comes before the tests that unpack programs into the environment.
def test_it_simulates_for_an_ordinary_user_without_any_program(installed: Path, place: Path) -> None:
    shutil.chown(place, "nobody")
    text = simulate_as_nobody(installed, place, "maintenance -f -", text_of({"shop": Sample()}))
    assert "maintenance: passed." in text
    text = simulate_as_nobody(installed, place, "leader-killed --seed 7")
    assert re.search(r"(?m)^history: [0-9a-f]{16}$", text)
    report = Path(text.rpartition("Report: ")[2].strip())
    assert "This run was simulated" in report.read_text()


def test_it_stands_in_for_kind_without_root(with_programs: Path, place: Path) -> None:
    """`kind/test_action.py` does the same as root."""
    os.chown(place, elsewhere.USER, elsewhere.USER)
    settings = ["-u", "KUBECONFIG", "-u", "XDG_STATE_HOME", "HARDWAY_OUTSIDE=none", without_npm()]
    settings.append(f"PATH={with_programs.parent}:/usr/sbin:/usr/bin")
    with elsewhere.machine() as front:
        start = [*front, *elsewhere.as_user(place), "env", "-C", str(place), *settings]
        try:
            print(run([*start, "hardway-kind", "create", "cluster", "--name=wheel"], timeout=600))
            assert run([*start, "hardway-kind", "get", "clusters"]) == "wheel\n"
            kubectl = [*start, "kubectl", "--context=kind-wheel"]
            run([*kubectl, "create", "job", "hello", "--image=busybox", "--", "echo", "it runs"])
            run([*kubectl, "wait", "job/hello", "--for=condition=Complete", "--timeout=100s"])
            assert run([*kubectl, "logs", "job/hello"]) == "it runs\n"
        finally:
            run([*start, "hardway-kind", "delete", "cluster", "--name=wheel"])
    assert not any(place.glob(".local/state/hardway/*"))
    assert "kind-wheel" not in (place / ".kube/config").read_text()


def lose_network() -> None:
    """Give this thread, and the programs that it starts from now on, a network with only a loopback."""
    linux.unshare(linux.CLONE_NEWNET)
    run(["ip", "link", "set", "lo", "up"])


@contextlib.contextmanager
def serving(*command: str) -> Iterator[str]:
    """Run a server, and yield the address that it prints, as HOST:PORT."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            [address] = re.findall(r"127\.0\.0\.1:\d+", server.stdout.readline())
            yield address
        finally:
            server.terminate()


def use_the_pages(hardway: Sequence[str], kubectl: Sequence[str]) -> None:
    """Load the console, the page and the add-on. The editor and the terminal have libraries of their own."""
    run([*kubectl, "-n", "kube-system", "rollout", "status", "deployment/webui"], timeout=300)
    name = run([*kubectl, "-n", "kube-system", "get", "pods", "-l", "k8s-app=webui", "-o", "name"]).strip()
    route = f"#/object/pods/kube-system/{name.removeprefix('pod/')}"
    with (
        serving(*hardway, "console", "--port=0") as console,
        serving(*hardway, "open", "--url") as relay,
        serving(*kubectl, "proxy", "--port=0") as proxy,
        chromium() as browser,
    ):
        browser.open(f"http://{console}/")
        Page(browser, "").shows("API ready", "Kill the leader", "kubelet: running", within="body")
        for address in (f"{relay}/ui/", f"{proxy}/api/v1/namespaces/kube-system/services/webui/proxy/"):
            page = Page(browser, f"http://{address}")
            page.open(f"{route}?tab=yaml")
            page.until("the editor", lambda page=page: "kind: Pod" in page.document())  # type: ignore[misc]
            page.click(".tabs a", "Terminal")
            page.find(".xterm")
            assert page.faults() == []


@pytest.mark.needs("chromedriver", "kubectl")
def test_it_passes_the_smoke_test_and_then_serves_the_pages_without_a_network(
    with_programs: Path, place: Path
) -> None:
    hardway = [*outside_the_checkout(with_programs), str(with_programs), "--state", f"{place}/state"]
    try:
        said = run([*hardway, "--topology", str(small_topology(place, "pages")), "up"], timeout=600)
        assert "fetching the libraries of the web pages" in said
        print(run([*hardway, "smoke"], timeout=600))
        run([*hardway, "down"])
        with ThreadPoolExecutor(1, initializer=lose_network) as offline:
            assert "libraries" not in offline.submit(run, [*hardway, "up"], timeout=600).result()
            kubectl = ["kubectl", f"--kubeconfig={run([*hardway, 'kubeconfig'], warnings=False).strip()}"]
            offline.submit(use_the_pages, hardway, kubectl).result()
    finally:
        run([*hardway, "clean", "--grace-period=0"])
