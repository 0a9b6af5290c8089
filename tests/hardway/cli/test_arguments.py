"""What the commands accept, what they refuse before they touch a cluster, and what they print for it."""

from __future__ import annotations

import argparse
import contextlib
import json
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from deploy import topology
from deploy.access.api import APIError, Unreachable
from deploy.access.control import HostDown
from deploy.bringup import clusters
from deploy.gateway import urls
from deploy.topology import Topology
from hardway.cli import (
    app,
    chaos,
    commandline,
    completion,
    down,
    hosts,
    labs,
    output,
    status,
    table,
)
from hardway.cli.context import Context
from tests.deploy.machines import DOCUMENT
from tests.hardway.supervisors import FolderState, sized
from tests.support import memoryapi
from tests.support.fakehost import FakeHosts
from tests.support.keys import write_keys

pytestmark = pytest.mark.usefixtures("run_folder")  # a running cluster may have the same address
PARSER, SMALL, FAR = app.parser(), sized(1, 2), topology.parse(DOCUMENT)


def parsed(line: str) -> argparse.Namespace:
    return commandline.parse(PARSER, shlex.split(line))


@dataclass
class User:
    state: FolderState
    hosts: FakeHosts
    capsys: pytest.CaptureFixture[str]

    def context(self, line: str, cluster: Topology = SMALL) -> Context:
        arguments = parsed(line)
        arguments.topology = arguments.topology or clusters.DEFAULT
        return Context(cluster, self.state, arguments, chooser=self.hosts)

    def types(self, line: str, cluster: Topology = SMALL) -> str:
        """Run a command that must succeed, and return what it has printed."""
        context = self.context(line, cluster)
        command = table.COMMANDS[context.arguments.verb]
        assert (command.machines if cluster.on_machines else command.local)(context) == 0
        return self.capsys.readouterr().out


@pytest.fixture
def user(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> User:
    (state := FolderState("lab", tmp_path / "state")).make()
    return User(state, FakeHosts(SMALL, tmp_path / "hosts"), capsys)


@pytest.fixture
def server(user: User) -> Iterator[memoryapi.Server]:
    write_keys(user.state.root, SMALL.cluster_names())
    with memoryapi.serving() as made:
        yield made


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("debug scheduler --port 1", "--port: requires --debugpy"),
        ("debug scheduler --debugpy --port 0", "from 1 to 65535"),
        ("debug scheduler --debugpy --port 65536", "from 1 to 65535"),
        ("debug webui --debugpy --port 1", "runs only in pods"),
        ("debug webui --debugpy --port 65535", "runs only in pods"),
        ("debug scheduler", "the cluster is not up"),
        ("debug worker-9 kubelet", "no host 'worker-9'"),
        ("doctor --host worker-0", "only for hosts with a `machine`"),
        ("kubeconfig --merge", "has no kubeconfig yet"),
        ("logs worker-0 kubelet -n shop", "a namespace needs --for"),
        ("logs --lines -1", "must not be negative"),
        ("logs --for a/b/c/d", r"is not \[KIND/\]"),
        ("logs --for pod/", r"is not \[KIND/\]"),
        ("logs nothing", "no host 'nothing'"),
        ("logs ''", "no host ''"),
        ("lab folder -o json", "--output is only for"),
    ],
)
def test_a_mistake_is_named(user: User, line: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        user.types(line)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("worker add", "add the machine to the topology"),
        ("worker remove balancer", "balancer is not a worker"),
        ("restore --replace a.tar", "not supported for a cluster on machines"),
    ],
)
def test_a_mistake_on_machines_is_named(user: User, line: str, message: str) -> None:
    write_keys(user.state.root, FAR.cluster_names())
    with pytest.raises(ValueError, match=message):
        user.types(line, FAR)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("load --remove a --base b", "--remove does not take"),
        ("load --remove a --to b", "--remove does not take"),
        ("load --list --command b", "--list does not take"),
        ("logs -n Not_A_Name", "is not a valid namespace name"),
        ("backup a.tar --without volumes,keys", "'keys' is not one of"),
        ("down --name", "expected one argument"),
        ("logs worker-0 --lines", "expected one argument"),
        ("worker rm a", "unknown command 'rm'; `hardway help worker`"),
        ("stop worker-0", "arguments are required: unit"),
        ("console --port 99999", "'99999' is not a port number"),
        ("open --port=-1", "'-1' is not a port number"),
    ],
)
def test_a_wrong_line_exits_with_2(user: User, line: str, message: str) -> None:
    with pytest.raises(SystemExit) as exited:
        user.types(line)
    assert exited.value.code == 2 and message in user.capsys.readouterr().err


def test_a_command_without_a_cluster_explains_that_it_takes_no_name() -> None:
    command = [sys.executable, "-m", "hardway", "--name", "mine", "explore", "a.yaml"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode and "explore: must be the first argument" in done.stderr


@pytest.mark.parametrize(
    ("line", "given"),
    [
        ("up --tracing --ip-family dual --verbose --controllers 1", {"tracing": True, "ip_family": "dual"}),
        ("restore a --replace --trust-topology --workers 1", {"trust_topology": True, "workers": 1}),
        (
            "backup a --without volumes --without 'images, unreadable'",
            {"without": ["volumes", "images", "unreadable"]},
        ),
        ("restart a b --watch --fresh --signal HUP", {"host": "a", "watch": True, "fresh": True}),
        ("start a b --fresh", {"unit": "b", "fresh": True}),
        ("open --kubeconfig k --port 1 --url", {"kubeconfig": Path("k"), "port": 1, "url": True}),
        ("console --port 0 --prometheus p", {"port": 0, "prometheus": Path("p")}),
        ("story a --spans -o yaml", {"spans": True, "output": "yaml"}),
        ("trace -6 -X PUT -H a -H b c", {"ipv6": True, "method": "PUT", "header": ["a", "b"]}),
        ("smoke --client curl", {"client": "curl"}),
        ("doctor -o json", {"output": "json"}),
        ("install-packages --tests", {"tests": True}),
        ("lab env --functions --no-simulation", {"functions": True, "no_simulation": True}),
        ("drill", {"action": "list", "level": None, "output": "text"}),
        ("bare shell node-0", {"host": "node-0"}),
        ("bare exec server -- ls -l", {"host": "server", "command": ["ls", "-l"]}),
        ("bare check 4", {"chapter": 4}),
        ("bare up --programs p --no-shell", {"programs": [Path("p")], "no_shell": True}),
        ("chaos run a -o json", {"output": "json", "manifests": None}),
        ("chaos list", {"manifests": None}),
        ("worker add", {"worker": "", "verbose": False}),
        ("load a --base b --command c", {"base": "b", "command": "c"}),
        ("why -- -a", {"object": ["-a"]}),
        ("why up down", {"object": ["up", "down"]}),
    ],
)
def test_an_option_reaches_its_command(line: str, given: dict[str, object]) -> None:
    found = vars(parsed(line))
    found["command"] = (
        [word for word in found["command"] if word != "--"] if "exec" in line else found.get("command")
    )
    assert {name: found[name] for name in given} == given


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("lab env", ""),
        ("lab 00", ""),
        ("lab check vote --no-simulation", ""),
        ("lab vote --no-simulation", "--no-simulation is only for"),
        ("lab check 03 --no-simulation", "--no-simulation is only for"),
        ("lab 03 --functions", "--functions is only for"),
        ("lab env 03", "takes no lab"),
        ("lab env --name a", "takes no lab"),
        ("lab env --functions --state a", "cannot be combined with --state"),
        ("lab env -o json", "--output is only for"),
        ("lab check vote commit", "specify exactly one lab"),
        ("lab check 00 --name other", "always called"),
    ],
)
def test_the_options_of_lab_belong_to_certain_actions(line: str, problem: str) -> None:
    arguments = parsed(line)
    with pytest.raises(ValueError, match=problem) if problem else contextlib.nullcontext():
        assert labs.needs_no_cluster(arguments)
        if problem and arguments.action in ("env", "check"):
            labs.without_cluster(arguments)


def test_lab_env_leads_to_the_chosen_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("HARDWAY_STATE", str(tmp_path / "exported"))
    for option, folder in (("", "exported"), (f"--state {tmp_path}/given", "given")):
        assert labs.without_cluster(parsed(f"lab env {option}")) == 0
        printed = capsys.readouterr()
        assert f"{tmp_path}/{folder}" in printed.out and printed.err == ""
    assert not labs.needs_no_cluster(parsed("lab check 03"))


@pytest.mark.parametrize(
    ("fields", "message"),
    [({"controlPlane": "pods"}, "controlPlane: units"), ({"runtime": "embedded"}, "root")],
)
def test_the_labs_that_build_need_the_usual_hosts(user: User, fields: dict[str, str], message: str) -> None:
    for line in ("lab folder", "lab check 03", "lab check backup 03"):
        with pytest.raises(ValueError, match=message):
            user.types(line, sized(1, 1, **fields))


@pytest.mark.parametrize(
    ("line", "result"),
    [
        ("run maintenance", False),
        ("run maintenance --simulate", True),
        ("run random", "need --simulate"),
        ("run maintenance --length 5s", "need --simulate"),
        ("run maintenance --only 1", "need --simulate"),
        ("run maintenance --stop-at 5", "time cannot be stopped"),
    ],
)
def test_some_options_of_chaos_need_a_simulation(line: str, result: bool | str) -> None:
    arguments = parsed(f"chaos {line.replace('random', chaos.schema.GENERATED)}")
    if isinstance(result, str):
        with pytest.raises(ValueError, match=result):
            chaos.is_simulated(arguments)
    else:
        assert chaos.is_simulated(arguments) is result
    assert (chaos.error_code(arguments), chaos.error_code(parsed("chaos run -f a.yaml"))) == (1, 2)


def test_machines_have_fewer_faults(user: User) -> None:
    local, far = (json.loads(user.types("chaos list -o json", each))["faults"] for each in (SMALL, FAR))
    assert set() < {each["name"] for each in far} < {each["name"] for each in local}


@pytest.mark.parametrize(
    ("operands", "shown"),
    [
        ("", "1234"),
        ("-n 0", ""),
        ("worker-1", "4"),
        ("kubelet", "124"),
        ("--for shop/web", "1"),
        ("--for pod/shop/web", "1"),
        ("--for web -n dev", "2"),
        ("--for Pod/web -n dev", "2"),
        ("--for widgets.example.com/web -n dev", "2"),
        ("--for pod/pod/web -n dev", "3"),
        ("worker-0 kubelet --for web", "12"),
    ],
)
def test_logs_are_chosen_by_host_unit_and_object(user: User, operands: str, shown: str) -> None:
    written = ["worker-0 kubelet shop/web", "worker-0 kubelet dev/web", "worker-0 kubeproxy pod/web"]
    for number, line in enumerate([*written, "worker-1 kubelet other"], 1):
        host, unit, key = line.split()
        user.hosts[host].write_log(unit, f"2026-01-02T03:04:0{number}.000Z INFO key={key} #{number}")
    assert "".join(line[-1] for line in user.types(f"logs {operands}").splitlines()) == shown


def test_logs_say_why_there_are_none(user: User) -> None:
    user.hosts["balancer"].statuses.clear()
    with pytest.raises(ValueError, match="no log of any daemon on balancer"):
        user.types("logs balancer")
    user.state.root.rename(user.state.root.with_name("gone"))
    with pytest.raises(ValueError, match="there is no cluster yet"):
        user.types("logs")


def test_a_reader_of_the_labs_is_told_how_to_start_their_hosts(user: User) -> None:
    user.hosts["worker-0"].go_down()
    with pytest.raises(HostDown, match=r"is not up$"):
        user.types("exec worker-0 true")
    user.state.host("worker-0").mkdir(parents=True)
    with pytest.raises(HostDown, match="is not up: `hardway lab hosts`"):
        user.types("exec worker-0 true")


@pytest.mark.parametrize("text", [str(signal.NSIG), "\N{ARABIC-INDIC DIGIT ONE}", "RTMIN+99"])
def test_a_number_that_is_no_signal_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="unknown signal"):
        hosts.signal_number(text)


def test_open_says_why_a_service_has_no_address(user: User, server: memoryapi.Server) -> None:
    for kind in ("ClusterIP", "NodePort"):
        spec = {"type": kind, "ports": [{"port": 80}]}
        server.create(
            "/api/v1/namespaces/default/services", {"metadata": {"name": kind.lower()}, "spec": spec}
        )
    admin = user.context("open a").admin_kubeconfig
    assert "patch service clusterip" in urls.why_not_open(admin, "default/clusterip")
    assert "has no address yet" in urls.why_not_open(admin, "default/nodeport")


@pytest.mark.usefixtures("server")
@pytest.mark.parametrize(
    ("code", "said"), [(499, ""), (401, "fails"), (500, "fails"), (0, "does not respond")]
)
def test_only_a_failure_of_the_whole_api_gets_a_cause(user: User, code: int, said: str) -> None:
    user.state.run.mkdir()
    user.state.router_netns.touch()
    user.hosts["controller-0"].stop_unit("apiserver")
    expected = (
        pytest.raises(Unreachable, match=f"^the API {said} .* Cause: ") if said else pytest.raises(APIError)
    )
    with expected, status.explained_api(user.context("status")):
        raise APIError(code, "no") if code else Unreachable("no")


def test_kubeconfig_prints_the_file_or_merges_its_context(
    user: User, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KUBECONFIG", str(own := tmp_path / "mine"))
    monkeypatch.setenv("HOME", str(tmp_path))
    user.types("pki generate")
    assert user.types("kubeconfig") == f"{user.state.exported_kubeconfig}\n" and not own.exists()
    assert user.types("kubeconfig --merge").startswith(f"{own} now has the context")
    assert len(yaml.safe_load(own.read_text())["contexts"]) == 1
    down.forget_context(user.context("clean"))
    assert not yaml.safe_load(own.read_text())["contexts"]


def test_a_table_becomes_records(capsys: pytest.CaptureFixture[str]) -> None:
    header, rows = ("LAST EXIT", "RESTARTS", "FOR"), [("1", "2", "-"), ("", "many", "3s")]
    assert output.records(header, rows) == [
        {"lastExit": "1", "restarts": 2, "uptime": None},
        {"lastExit": None, "restarts": "many", "uptime": "3s"},
    ]
    output.warn("careful")
    assert completion.script(parsed("completion fish")) == 0
    assert capsys.readouterr() == (completion.SCRIPTS["fish"] + "\n", "warning: careful\n")
