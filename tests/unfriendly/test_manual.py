"""The README, `smoke`, lab 00 and the testing tutorial work there, and reach none of the user's things."""

from __future__ import annotations

import json
import re
import shlex
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.topology.model import loopback_of
from tests.hardway import tutorial
from tests.support import pages, readme, seeds
from tests.support.needs import ROOT
from tests.unfriendly.machine import NAME, Machine, clean, unfriendly

pytestmark = [pytest.mark.minutes(3)]
README = (ROOT / "README.md").read_text()
EXAMPLES = dict(zip(dict(pages.RUN.findall(README)), readme.blocks(README), strict=True))
EXPORT = "export KUBECONFIG=$(hardway kubeconfig)"
# `lab run` gives its shells a fixed environment, which a reader does not have.
LAB = """
import os, sys
from hardway.labs import executor, onehour, text
executor.KEPT_VARIABLES = tuple(os.environ)
sys.exit(onehour.run(text.load()[0], patience=2))
"""


@pytest.fixture(scope="module")
def machine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    with unfriendly(tmp_path_factory.mktemp(NAME)) as made:
        yield made


@pytest.fixture(autouse=True)
def _no_other_server_gets_a_request(machine: Machine) -> Iterator[None]:
    yield
    assert machine.take_requests() == {}


@pytest.fixture(scope="module")
def up(machine: Machine) -> Iterator[str]:
    """Start a cluster, and give the output of `up`. It has a name, because the default ports are taken."""
    try:
        yield machine.sh(f"hardway --name {NAME} up")
    finally:
        clean(machine, "")


def test_the_machine_is_unfriendly(machine: Machine) -> None:
    assert machine.sh("date +%z; umask; printf '%.1f\\n' 1").split() == ["+0545", "0077", "1,0"]
    machine.sh("curl -s http://web.test http://127.0.0.1:8080; kubectl get --raw /version")
    expected = {"the proxy", "the user's cluster", "the program on 0.0.0.0:8080"}
    assert machine.take_requests().keys() == expected


@pytest.mark.needs("HARDWAY_LONG=1")  # it starts a cluster as `up` does, with commands like the README's
def test_lab_00(machine: Machine) -> None:
    machine.sh(shlex.join([sys.executable, "-c", LAB]))


def test_the_testing_tutorial(machine: Machine, tmp_path: Path) -> None:
    tutorial.follow(tutorial.blocks("testing.md"), tmp_path, machine.prefix(tmp_path))


def test_smoke(machine: Machine, up: str) -> None:
    for client in ("kubectl", "curl"):
        assert " 0 failed" in machine.sh(f"hardway smoke --client {client}")
    machine.sh("hardway status")


def test_up_and_doctor_name_the_value_for_no_proxy(machine: Machine, up: str) -> None:
    advice = "export no_proxy=localhost,127.0.0.1,127.0.0.0/8 NO_PROXY=localhost,127.0.0.1,127.0.0.0/8"
    assert advice in up and advice in machine.sh("hardway doctor")
    assert "export no_proxy" not in machine.sh(f"{advice}; hardway doctor")


def test_the_examples_of_the_readme(machine: Machine, up: str) -> None:
    """Only the cluster's place differs, and git is not needed to undo the edit."""
    changes = {
        ".venv/bin/hardway": "hardway",
        ".state/lab": "$HARDWAY_STATE",
        "127.0.0.1:6443": f"{loopback_of(NAME)}.1:6443",
        "git restore": "sed -i 's/My scheduler sent/Successfully assigned/'",
    }
    problems = []
    with machine.terminal() as terminal:
        terminal.run("\n".join(re.findall(r"export no_proxy=.*", up)), timeout=60)
        for name in ("kubectl", "request", *seeds.sample(["chaos", "simulate", "edit"], 1)):
            commands, shown = EXAMPLES[name]
            for old, new in changes.items():
                commands = commands.replace(old, new)
            shown = shown.replace("controller-1", "…").replace("worker-0", "…")
            problems.append(readme.paste(terminal, readme.Block(commands, shown), 600))
    assert [*filter(None, problems)] == []


def test_hosts_have_their_own_zone_and_variables(machine: Machine, up: str) -> None:
    script = "date +%z; env -u TZ date +%z; umask; env; cat /proc/[0-9]*/environ 2> /dev/null | tr '\\0' ' '"
    for host in ("controller-0", "worker-0", "balancer"):
        printed = machine.sh(f"hardway exec {host} -- sh -c {shlex.quote(script)}")
        assert printed.split()[:3] == ["+0000", "+0000", "0022"]
        assert re.findall(rf"{machine.mark}|Kathmandu|de_DE|stargz|_proxy=http", printed) == []


def test_a_pod_reads_no_private_file_and_loses_no_log_line(machine: Machine, up: str) -> None:
    files = [*machine.private_files, machine.folder / "state/pki/ca-key.pem"]
    script = f"cat {' '.join(f'/host{file}' for file in files)} 2> /dev/null; ls -d /host/usr; seq 5000"
    container = {"name": "reader", "image": "busybox:1.35", "command": ["sh", "-c", script]}
    container["volumeMounts"] = [{"name": "root", "mountPath": "/host", "readOnly": True}]
    spec = {"containers": [container], "volumes": [{"name": "root", "hostPath": {"path": "/"}}]}
    overrides = shlex.quote(json.dumps({"spec": spec}))
    machine.sh(f"{EXPORT}; kubectl run reader --image=busybox:1.35 --restart=Never --overrides={overrides}")
    machine.sh(f"{EXPORT}; kubectl wait pod/reader --for=jsonpath={{.status.phase}}=Succeeded --timeout=200s")
    lines = machine.sh(f"{EXPORT}; kubectl logs reader --since=1h").splitlines()
    assert lines[0] == "/host/usr" and len(lines) == 5001


def test_a_folder_becomes_an_image(machine: Machine, up: str, tmp_path: Path) -> None:
    (tmp_path / "site").mkdir()
    (tmp_path / "site/page").write_text("loaded")
    machine.sh(f"hardway load {tmp_path}/site --as site:1 --base busybox --to /site")
    assert "site" in machine.sh("hardway exec worker-0 -- crictl images")


@pytest.mark.needs("systemd", "ssh")
def test_the_bare_hosts_of_the_readme(machine: Machine) -> None:
    options = f"--name {NAME}-bare --state {machine.folder}/bare bare"
    try:
        machine.sh(f"hardway {options} up --no-shell")
        printed = machine.sh(f"hardway {options} exec server -- sh -c 'date +%z; umask; env'")
        assert printed.split()[:2] == ["+0000", "0022"] and machine.mark not in printed
    finally:
        clean(machine, options)
