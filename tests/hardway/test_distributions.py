"""The wheel, the sdist and a git URL each install outside the checkout, and run a cluster.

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

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800), pytest.mark.needs("root", "git", "apt")]


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """The argument of pip for each form, and their commit."""
    place = tmp_path_factory.mktemp("built")
    url, tree = git_url(place / "repository"), place / "tree"
    run(["git", "clone", str(place / "repository"), str(tree)])
    subprocess.run([sys.executable, "-m", "hatchling", "build"], cwd=tree, check=True, timeout=600)
    return {
        "wheel": str(tree / f"dist/hardway-{VERSION}-py3-none-any.whl"),
        "sdist": str(tree / f"dist/hardway-{VERSION}.tar.gz"),
        "git": url,
        "commit": run(["git", "-C", str(tree), "rev-parse", "HEAD"]).strip(),
    }


@pytest.mark.parametrize("form", ["wheel", "sdist", "git"])
def test_it_knows_its_commit_and_passes_the_smoke_test(
    built: dict[str, str], form: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    foreign = [folder for folder in os.get_exec_path() if not Path(folder).is_relative_to(sys.prefix)]
    monkeypatch.setenv("PATH", os.pathsep.join(foreign))
    monkeypatch.chdir("/")
    with tempfile.TemporaryDirectory(prefix="hardway-install-", dir="/var/tmp") as place:
        run([sys.executable, "-m", "venv", f"{place}/environment"])
        run([f"{place}/environment/bin/pip", "install", "--quiet", built[form]], timeout=900)
        hardway = [f"{place}/environment/bin/hardway"]
        versions = json.loads(run([*hardway, "version", "-o", "json"]))
        assert (versions["hardway"], versions["commit"]) == (VERSION, built["commit"])
        run([*hardway, "install-packages"], timeout=900)
        hardway += ["--topology", str(small_topology(Path(place), form)), "--state", f"{place}/state"]
        try:
            run([*hardway, "up"], timeout=600)
            print(run([*hardway, "smoke"], timeout=600))
        finally:
            run([*hardway, "clean"])


def use_kind(front: Sequence[str], programs: Path, home: Path) -> None:
    """Create a cluster, run a pod, and delete the cluster, as the user that `front` switches to."""
    settings = ["-u", "KUBECONFIG", "-u", "XDG_STATE_HOME", f"HOME={home}", "HARDWAY_OUTSIDE=none"]
    start = [*front, "env", "-C", str(home), *settings, f"PATH={programs}:/usr/sbin:/usr/bin"]
    try:
        print(run([*start, "hardway-kind", "create", "cluster", "--name=wheel"], timeout=600))
        assert run([*start, "hardway-kind", "get", "clusters"]) == "wheel\n"
        kubectl = [*start, "kubectl", "--context=kind-wheel"]
        run([*kubectl, "create", "job", "hello", "--image=busybox", "--", "echo", "it runs"])
        run([*kubectl, "wait", "job/hello", "--for=condition=Complete", "--timeout=100s"])
        assert run([*kubectl, "logs", "job/hello"]) == "it runs\n"
    finally:
        run([*start, "hardway-kind", "delete", "cluster", "--name=wheel"])
    assert not any(home.glob(".local/state/hardway/*"))
    assert "kind-wheel" not in (home / ".kube/config").read_text()


def test_the_wheel_stands_in_for_kind_with_and_without_root(built: dict[str, str]) -> None:
    with tempfile.TemporaryDirectory(prefix="hardway-install-") as place:
        programs, homes = Path(place, "environment/bin"), [Path(place, name) for name in ("root", "user")]
        run([sys.executable, "-m", "venv", str(programs.parent)])
        run([str(programs / "pip"), "install", "--quiet", built["wheel"]], timeout=900)
        run(["env", "PATH=/usr/sbin:/usr/bin", str(programs / "hardway"), "install-packages"], timeout=900)
        Path(place).chmod(0o755)
        for home in homes:
            home.mkdir()
        os.chown(homes[1], elsewhere.USER, elsewhere.USER)
        use_kind((), programs, homes[0])
        with elsewhere.machine() as front:
            use_kind((*front, *elsewhere.as_user(homes[1])), programs, homes[1])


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
def test_after_one_up_the_wheel_serves_the_pages_without_a_network(
    built: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The npm registry is down during `install-packages`, so it is `up` that fetches the libraries."""
    monkeypatch.chdir("/")
    with tempfile.TemporaryDirectory(prefix="hardway-install-", dir="/var/tmp") as place:
        run([sys.executable, "-m", "venv", f"{place}/environment"])
        run([f"{place}/environment/bin/pip", "install", "--quiet", built["wheel"]], timeout=900)
        monkeypatch.setenv("XDG_CACHE_HOME", f"{place}/cache")
        hardway = [f"{place}/environment/bin/hardway"]
        no_registry = ["env", f"npm_config_registry=http://127.0.0.1:{free_port()}/"]
        assert "cannot download the libraries" in run(
            [*no_registry, *hardway, "install-packages"], timeout=900
        )
        hardway += ["--state", f"{place}/state"]
        try:
            said = run([*hardway, "--topology", str(small_topology(Path(place), "pages")), "up"], timeout=600)
            assert "fetching the libraries of the web pages" in said
            run([*hardway, "down"])
            with ThreadPoolExecutor(1, initializer=lose_network) as offline:
                assert "libraries" not in offline.submit(run, [*hardway, "up"], timeout=600).result()
                kubectl = ["kubectl", f"--kubeconfig={run([*hardway, 'kubeconfig'], warnings=False).strip()}"]
                offline.submit(use_the_pages, hardway, kubectl).result()
        finally:
            run([*hardway, "clean"])


def simulate_as_nobody(place: str, line: str, stdin: str = "") -> str:
    nobody = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
    alone = ["env", "-i", "-C", "/", "PATH=/nonexistent", "HOME=/nonexistent", f"TMPDIR={place}"]
    command = [f"{place}/environment/bin/hardway", "chaos", "run", "--simulate", *line.split()]
    with elsewhere.machine() as front:  # the interpreter may be in root's home folder
        argv = [*front, *nobody, *alone, *command]
        done = subprocess.run(argv, input=stdin, capture_output=True, text=True, timeout=600, check=False)
    print(done.stdout)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


def test_the_wheel_simulates_for_an_ordinary_user_without_any_program(built: dict[str, str]) -> None:
    with tempfile.TemporaryDirectory(prefix="hardway-install-", dir="/var/tmp") as place:
        run([sys.executable, "-m", "venv", f"{place}/environment"])
        run([f"{place}/environment/bin/pip", "install", "--quiet", built["wheel"]], timeout=900)
        shutil.chown(place, "nobody")
        text = simulate_as_nobody(place, "maintenance -f -", text_of({"shop": Sample()}))
        assert "maintenance: passed." in text
        text = simulate_as_nobody(place, "leader-killed --seed 7")
        assert re.search(r"(?m)^history: [0-9a-f]{16}$", text)
        report = Path(text.rpartition("Report: ")[2].strip())
        assert "This run was simulated" in report.read_text()
