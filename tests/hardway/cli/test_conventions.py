"""What users expect of a command line: help, hints, completion, lists, data and exit codes."""

from __future__ import annotations

import argparse
import json
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from deploy import ROOT
from deploy.plan.state import State
from deploy.system import cgroups
from hardway.cli import app, commandline, completion, namespaces
from hardway.cli.command import Command
from hardway.cli.context import Context
from hardway.cli.table import COMMANDS, GROUPS
from hardway.testing.commands import HELP
from tests.deploy import archives
from tests.hardway.cli import reach

pytestmark = pytest.mark.medium

Run = Callable[[str], tuple[int, str, str]]


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Run:
    """Runs a line on a machine without clusters. Returns exit code, output and errors."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("deploy.system.statedir._folders", lambda code: [tmp_path / "usual"])
    monkeypatch.setattr("deploy.plan.state.RUN", Path("run"))  # relative, since a socket's path must be short
    monkeypatch.setattr("deploy.system.rootless.wanted", lambda: False)
    for name in ("HARDWAY_STATE", "HARDWAY_TOPOLOGY"):
        monkeypatch.delenv(name, raising=False)

    def run(line: str) -> tuple[int, str, str]:
        try:
            code = app.main(shlex.split(line))
        except SystemExit as end:
            code = int(end.code or 0)
        return code, *capsys.readouterr()

    return run


def test_the_version(run: Run) -> None:
    assert run("--version") == run("version")
    assert run("--version")[1].startswith("hardway 0.")
    assert json.loads(run("version -o json")[1])["kubernetes"].startswith("v1.37")


def test_help_has_groups(run: Run) -> None:
    code, text, _ = run("help")
    assert code == 0 and run("")[::2] == (2, text) and run("--help")[1] == text
    assert all(f"\n{title}:\n" in text for title in GROUPS)
    assert all(f"\n  {name} " in text for name in COMMANDS)
    assert run("help worker add") == run("worker add -h") == run("-h worker add")


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("stauts", "hardway: unknown command 'stauts'; did you mean status?"),
        ("--name two delete", "did you mean clean?"),
        ("help stauts", "did you mean status?"),
        ("worker remov w", "hardway worker: unknown command 'remov'; did you mean remove?"),
        ("pki xyz", "`hardway help pki` lists all commands"),
        ("start", "`hardway up` starts the whole cluster"),
        ("stop --name two", "`hardway --name two down` stops the whole cluster"),
        ("up --wokers 2", "unrecognized arguments: --wokers 2; did you mean --workers?"),
        ("logs a b --lines", "argument --lines: expected one argument"),
        ("status -o xml", "invalid choice: 'xml'"),
    ],
)
def test_a_wrong_line_gets_a_hint(run: Run, line: str, said: str) -> None:
    code, out, error = run(line)
    assert (code, out) == (2, "")
    assert said in error.splitlines()[-1]


@pytest.mark.parametrize(
    ("line", "wanted"),
    [
        ("st", "start status stop story"),
        ("help worker ''", "add remove"),
        ("--name lab worker re", "remove"),
        ("up --wo", "--workers"),
        ("status -o ''", "json text yaml"),
        ("logs -f wo", "worker-0 worker-1 worker-2"),
        ("logs worker-0 kube", "kubelet kubeproxy"),
        ("logs moon ''", ""),
        ("chaos run power-loss leader", "leader-killed"),
        ("down --name ''", "two"),
        ("exec worker-0 -- ls --", ""),
        ("backup ''", ""),
    ],
)
def test_completion(run: Run, tmp_path: Path, line: str, wanted: str) -> None:
    (tmp_path / "usual/two").mkdir(parents=True)
    assert run(f"__complete {line}")[1].split() == wanted.split()


@pytest.mark.slow
@pytest.mark.needs("bash")
def test_bash_completes_with_the_script(tmp_path: Path) -> None:
    program = Path(sys.executable).with_name("hardway")
    ask = f"COMP_WORDS=({shlex.quote(str(program))} status --output = j); COMP_CWORD=4; _hardway"
    command = ["bash", "-c", f'{completion.SCRIPTS["bash"]}\n{ask}; echo "${{COMPREPLY[@]}}"']
    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout == "json\n"


def test_the_recipe_for_a_command_works(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    recipe = (ROOT / "docs/contributing/adding.md").read_text().partition("## A command")[2]
    functions, row = re.findall(r"```python\n(.*?)```", recipe, re.S)[:2]
    names = {"argparse": argparse, "Context": Context}
    exec(functions, names)  # noqa: S102
    command = eval(row, {"Command": Command, "checks": SimpleNamespace(**names)})
    monkeypatch.setattr("hardway.cli.table.GROUPS", {"New": (command,)})
    assert run("--role balancer hosts --name lab") == (0, "balancer 10.240.0.30\n", "")


def test_clusters_are_listed(run: Run, tmp_path: Path) -> None:
    assert json.loads(run("list -o json")[1]) == []
    clusters = [State(name, tmp_path / "usual" / name) for name in ("one", "two")]
    for cluster in clusters:
        cluster.make()
        cluster.host("controller-0").mkdir(parents=True)
    (tmp_path / "usual/notes").mkdir()
    for running in (clusters[1], State("far", tmp_path / "elsewhere")):
        running.run.mkdir(parents=True)
        running.router_netns.touch()
    assert json.loads(run("-o json list")[1]) == [
        {"name": "far", "state": "up", "hosts": None, "folder": None},
        {"name": "one", "state": "down", "hosts": 1, "folder": str(clusters[0].root)},
        {"name": "two", "state": "up", "hosts": 1, "folder": str(clusters[1].root)},
    ]


@pytest.mark.parametrize(("pids", "expected"), [("", "down"), ("42\n", "up")])
def test_a_cluster_without_processes_is_down(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pids: str, expected: str
) -> None:
    cluster = State("one", tmp_path / "usual/one")
    cluster.make()
    cluster.run.mkdir(parents=True)
    cluster.router_netns.touch()
    group = Path(f"{tmp_path}/cgroup{cluster.host_cgroup('worker-0')}")
    group.mkdir(parents=True)
    (group / "cgroup.procs").write_text(pids)
    monkeypatch.setattr(cgroups, "mounted", lambda: cgroups.Hierarchies(2, (tmp_path / "cgroup",)))
    assert [row["state"] for row in json.loads(run("-o json list")[1])] == [expected]


def test_without_a_cluster_scripts_are_told_so(run: Run, tmp_path: Path) -> None:
    code, text, _ = run("status -o yaml")
    found = yaml.safe_load(text)
    assert (code, found["state"], found["units"][0]["host"]) == (3, "down", "controller-0")
    assert run("kubeconfig")[:2] == (1, f"{tmp_path}/usual/lab/pki/admin.kubeconfig\n")
    assert run("export-logs")[0] == 1
    assert list(tmp_path.iterdir()) == []


def test_logs_are_exported_without_keys_and_over_nothing(run: Run, tmp_path: Path) -> None:
    assert run("pki generate")[0] == 0
    state = State("lab", tmp_path / "usual/lab")
    log = state.log("worker-0", "kubelet")
    (log.parent / "pods/a/web").mkdir(parents=True)
    log.write_text("one\n")
    (log.parent / "pods/a/web/0.log").write_text("two\n")
    (log.parent / "key.log").symlink_to(state.root / "pki/ca-key.pem")
    (log.parent / "keys").symlink_to(state.root / "pki")
    os.mkfifo(log.parent / "pipe")
    assert run("export-logs out") == (0, "out\n", "")
    out = tmp_path / "out"
    assert sorted(str(path.relative_to(out)) for path in out.rglob("*") if not path.is_dir()) == [
        *("status.txt", "topology.yaml", "versions.json", "worker-0/kubelet.log", "worker-0/pods/a/web/0.log")
    ]
    assert (out / "worker-0/kubelet.log").read_text() == "one\n"
    assert run("export-logs out")[::2] == (
        1,
        "hardway: export-logs: out is not empty; specify a new or empty folder\n",
    )
    assert json.loads(run("pki status -o json")[1])[0]["problem"] == ""


def test_the_logs_of_machines_are_archives(run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    roles = enumerate(("controller", "balancer"), 2)
    hosts = [{"name": role, "role": role, "machine": f"127.9.6.{number}"} for number, role in roles]
    (tmp_path / "far.yaml").write_text(json.dumps({"name": "far", "hosts": hosts}))
    scripts = {"controller": "tar -cz far.yaml", "balancer": "echo No route to host >&2; exit 255"}
    monkeypatch.setattr("deploy.machines.ssh.command_line", lambda host, _: ["sh", "-c", scripts[host.name]])
    (tmp_path / "ssh").write_text("#!/bin/sh\necho No route to host >&2; exit 255\n")
    (tmp_path / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    assert run("--topology far.yaml pki generate")[0] == 0
    assert run("--topology far.yaml export-logs out") == (
        0,
        "out\n",
        "warning: balancer: it is not reachable\n",
    )
    assert [path.name for path in tmp_path.glob("out/*.gz")] == ["controller.tar.gz"]
    assert (
        "is unknown: controller: the host could not be reached" in (tmp_path / "out/status.txt").read_text()
    )


def test_loaded_images_are_listed_and_removed(run: Run, tmp_path: Path) -> None:
    assert run("load --list")[:2] == (0, "no image is loaded\n")
    archives.oci(tmp_path / "web.tar")
    assert run("load web.tar")[0] == 0
    assert [image["name"] for image in json.loads(run("load --list -o json")[1])] == [archives.NAME]
    assert run("load web:1 --remove")[0] == 0
    assert json.loads(run("load --list -o json")[1]) == []
    for line in ("", "--remove", "--list web", "--remove web --as other", "web.tar -o json"):
        assert run(f"load {line}")[0] == 2


@pytest.mark.parametrize("line", ["why web", "story web", "open web", "trace a b", "logs -n 5 --for web"])
def test_a_namespace_is_given_as_to_kubectl(line: str) -> None:
    parser = app.parser()
    for option in ("-n dev", "--namespace=dev"):
        arguments = commandline.parse(parser, f"{line} {option}".split())
        assert arguments.namespace == "dev" and getattr(arguments, "lines", 5) == 5


def test_an_operand_keeps_its_own_namespace() -> None:
    operands = {"web:80": "dev/web:80", "svc/web": "svc/dev/web"}
    operands |= {own: own for own in ("shop/web", "svc/shop/web", "http://web/")}
    assert {each: namespaces.qualified(each, "dev", ["svc"]) for each in operands} == operands


def test_each_command_is_classified_by_the_api_that_it_reaches() -> None:
    lines = (*reach.LOCAL, *reach.DRILL, *reach.SPECIAL, *reach.MACHINES, *reach.WITHOUT_API)
    commands = commandline.subcommands(app.parser(HELP))
    assert {line.split()[0] for line in lines} == set(commands)
    # The actions of `chaos` are its faults, which all get the same cluster.
    for name in commands.keys() - {"chaos", *reach.WITHOUT_API}:
        for action in commandline.subcommands(commands[name]):
            assert [name, action] in [line.split()[:2] for line in lines]
