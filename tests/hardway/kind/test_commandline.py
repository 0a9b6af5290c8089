"""`hardway-kind` takes kind's command line, and never touches a cluster that it did not create."""

from __future__ import annotations

import argparse
import socket
import subprocess
from pathlib import Path
from typing import Any

import pytest

from componentbase import mountinfo, version
from deploy.bringup import clusters, crashloop
from deploy.gateway import urls
from deploy.gateway.services import HOST_PORT
from deploy.plan import sizes
from deploy.system import statedir
from hardway.kind import commands, main
from tests.hardway.kind.recorded import recording


@pytest.fixture(autouse=True)
def states(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(statedir, "_folders", lambda code: [tmp_path])
    monkeypatch.delenv("KIND_CLUSTER_NAME", raising=False)
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    return tmp_path


@pytest.mark.parametrize(
    ("line", "function", "values"),
    [
        ("create cluster", "create_cluster", {"name": "", "retain": False}),
        ("create cluster --name=a --config - --wait 5m -v 3", "create_cluster", {"name": "a", "config": "-"}),
        (
            "--name get create -q cluster --retain=true",
            "create_cluster",
            {"name": "get", "quiet": True, "retain": True},
        ),
        (
            "load docker-image a:1 -n b c:2 --nodes x,y",
            "load_docker_image",
            {"images": ["a:1", "c:2"], "name": "b"},
        ),
        ("delete clusters -A", "delete_clusters", {"all": True, "names": []}),
        ("delete clusters -A=1 -q=False -v=2 -v3", "delete_clusters", {"all": True, "quiet": False}),
        ("export logs -n=a -- -out", "export_logs", {"folder": "-out", "name": "a"}),
        ("export logs --name a out", "export_logs", {"folder": "out"}),
    ],
)
def test_options_may_stand_anywhere(line: str, function: str, values: dict[str, object]) -> None:
    found, arguments = main.parse(line.split())
    assert (found, {name: getattr(arguments, name) for name in values}) == (function, values)


def test_the_option_wins_over_the_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KIND_CLUSTER_NAME", "variable")
    assert [main.parse(["get", "nodes", *more])[1].name for more in ([], ["-n", "option"])] == [
        "variable",
        "option",
    ]


@pytest.mark.parametrize(
    "line", ["build node-image", "create cluster x", "create", "get clusters --nam x", "load docker-image"]
)
def test_a_wrong_command_line_exits_with_1(line: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match=r"^1$"):
        main.parse(line.split())
    output = capsys.readouterr()
    assert output.err.startswith("ERROR: ") and not output.out


def test_other_clusters_are_neither_listed_nor_deleted(
    states: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in ("lab", "kind-a"):
        clusters.write(states / name, sizes.named(clusters.read(clusters.DEFAULT), name))
    ran = []
    monkeypatch.setattr(commands, "_hardway", lambda arguments, *words: ran.append(words))
    for line in ("get clusters", "delete cluster --name lab", "delete clusters --all"):
        assert main.main(line.split()) == 0
    assert (capsys.readouterr().out, ran) == ("a\n", [("a", "clean", "--grace-period=0")])
    assert main.main(["create", "cluster", "--name", "a"]) == 1
    assert "already exist" in capsys.readouterr().err and len(ran) == 1


def test_a_refused_file_creates_nothing(states: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (file := states / "kind.yaml").write_text("kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\nnode: []\n")
    assert main.main(["create", "cluster", "--config", str(file)]) == 1
    assert capsys.readouterr().err.startswith(f"ERROR: {file}:3: node: unknown field")
    assert list(states.iterdir()) == [file]


def create(states: Path, text: str, *more: str) -> int:
    (file := states / "kind.yaml").write_text(f"kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n{text}")
    return main.main(["create", "cluster", "--config", str(file), *more])


@pytest.fixture
def ran(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, ...]]:
    """The `hardway` commands, which are recorded and not run."""
    found: list[tuple[str, ...]] = []
    monkeypatch.setattr(commands, "_hardway", recording(found))
    return found


def test_logs_go_into_a_new_folder_inside_a_full_one(
    ran: list[tuple[str, ...]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(commands, "_existing", lambda arguments: "a")
    (tmp_path / "older.log").touch()
    commands.export_logs(argparse.Namespace(folder=str(tmp_path), quiet=True))
    assert Path(ran[0][1]).parent == tmp_path  # `export-logs` prints this path


@pytest.mark.parametrize(
    ("protocol", "text"),
    [
        ("TCP", "nodes: [{extraPortMappings: [{containerPort: 80, hostPort: PORT}]}]"),
        ("UDP", "nodes: [{extraPortMappings: [{containerPort: 53, hostPort: PORT, protocol: UDP}]}]"),
        ("TCP", "networking: {apiServerPort: PORT}"),
        (
            "TCP",
            """containerdConfigPatches:
            - |
              [plugins."io.containerd.grpc.v1.cri".registry.mirrors."localhost:PORT"]
              endpoint = ["http://kind-registry:5000"]""",
        ),
    ],
)
def test_a_port_that_is_taken_fails_before_anything_starts(
    protocol: str, text: str, states: Path, ran: list[tuple[str, ...]], capsys: pytest.CaptureFixture[str]
) -> None:
    with socket.socket(type=socket.SOCK_STREAM if protocol == "TCP" else socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", 0))
        port = other.getsockname()[1]
        assert create(states, text := text.replace("PORT", str(port))) == 1
    assert f"127.0.0.1:{port}/{protocol}: Address already in use" in capsys.readouterr().err
    assert not ran and not (states / "kind-kind").exists()
    assert create(states, text) == 0 and ran[0][0] == "up"


def test_a_missing_socket_does_not_become_a_folder(states: Path, ran: list[tuple[str, ...]]) -> None:
    text = f"nodes: [{{extraMounts: [{{hostPath: {states}/a.sock, containerPath: /run/a.sock}}]}}]"
    assert create(states, text) == 1 and not ran and not (states / "a.sock").exists()


@pytest.mark.parametrize(("tags", "code"), [("shared:2 ", 0), ("master:2 ", 0), ("", 1)])
def test_propagation_needs_a_mount_that_propagates(
    tags: str, code: int, states: Path, ran: list[tuple[str, ...]], monkeypatch: pytest.MonkeyPatch
) -> None:
    (table := states / "mountinfo").write_text(
        "1 0 0:1 / / rw shared:1 - ext4 a rw\n"
        f"2 1 0:2 / {states} rw shared:3 - tmpfs a rw\n3 2 0:3 / {states} rw {tags}- tmpfs a rw\n"
    )
    real = mountinfo.propagates
    monkeypatch.setattr(mountinfo, "propagates", lambda path: real(path, table))
    mount = f"{{hostPath: {states}/new, containerPath: /a, propagation: HostToContainer}}"
    assert create(states, f"nodes: [{{extraMounts: [{mount}]}}]") == code
    assert (states / "new").exists() == bool(ran) == (code == 0)


def test_the_version_of_the_image_is_passed_to_up(states: Path, ran: list[tuple[str, ...]]) -> None:
    assert create(states, "", "--image=kindest/node:v1.35.1") == 0
    assert "--kubernetes-version=v1.35.1" in ran[0]


def test_load_passes_on_the_nodes(states: Path, ran: list[tuple[str, ...]]) -> None:
    assert create(states, "") == 0
    assert main.main(["load", "docker-image", "a:1", "--nodes", "x,y", "--nodes", "z"]) == 0
    assert main.main(["load", "image-archive", f"{states}/kind.yaml", "--nodes="]) == 0
    assert ran[-2:] == [
        ("load", "--nodes=x,y", "--nodes=z", "--", "a:1"),
        ("load", "--", f"{states}/kind.yaml"),
    ]


@pytest.mark.parametrize("retain", [True, False])
def test_a_port_that_is_lost_during_the_start_fails_the_command(
    retain: bool,
    states: Path,
    ran: list[tuple[str, ...]],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    row = {
        "kind": HOST_PORT,
        "service": "80",
        "conflict": "it is in use",
        "problem": "",
        "url": "http://a:8080",
    }
    monkeypatch.setattr(urls, "reachable", lambda state: [row])
    assert create(states, "", f"--retain={retain}".lower()) == 1
    assert "it is in use" in capsys.readouterr().err
    assert [words[0] for words in ran] == (["up"] if retain else ["up", "clean"])


def test_the_variable_replaces_only_a_version_that_cannot_be_emulated(
    states: Path,
    ran: list[tuple[str, ...]],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.delenv(version.VARIABLE, raising=False)
    assert create(states, "", "--image=kindest/node:v1.29.2") == 1 and not ran
    assert f"{version.VARIABLE}=1.34" in capsys.readouterr().err
    monkeypatch.setenv(version.VARIABLE, "1.34")
    assert create(states, "", "--image=kindest/node:v1.29.2") == 0
    assert "warning: --image: the cluster runs v1.34.0 in place of v1.29.2" in capsys.readouterr().err
    assert create(states, "name: b", "--image=kindest/node:v1.35.1") == 0
    assert [words[-1].partition("=")[2] for words in ran if words[0] == "up"] == ["v1.34.0", "v1.35.1"]


@pytest.mark.parametrize(
    "option", ["--image=kindest/node:v1.29.2", "--image=kindest/node", "--image=own:1", "--name=Upper"]
)
def test_an_error_in_an_option_names_no_line_of_the_file(
    states: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], option: str
) -> None:
    monkeypatch.delenv(version.VARIABLE, raising=False)
    assert create(states, "name: right", option) == 1
    assert capsys.readouterr().err.startswith(f"ERROR: {option.partition('=')[0]}")


def test_a_quiet_command_still_prints_why_it_failed(
    states: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    def run(command: list[str], real: Any = subprocess.run, **options: Any) -> Any:
        return real(["sh", "-c", "echo the cause; exit 1" if "up" in command else "echo progress"], **options)

    monkeypatch.setattr(subprocess, "run", run)
    assert create(states, "", "--quiet") == 1
    assert capfd.readouterr() == ("", "the cause\nERROR: `hardway --name kind-kind up` has failed\n")


@pytest.mark.parametrize(
    ("last", "message"),
    [("name: piped", 'Creating cluster "piped"'), ("node: []", "line 3: node: unknown"), ("[", ": not YAML")],
)
def test_the_configuration_can_come_from_a_socket(
    last: str,
    message: str,
    ran: list[tuple[str, ...]],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    ours, theirs = socket.socketpair()  # Node.js gives a child such a standard input
    with ours:
        ours.sendall(f"kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n{last}\n".encode())
    with theirs, theirs.makefile() as stdin:
        monkeypatch.setattr("sys.stdin", stdin)
        assert main.main(["create", "cluster", "--config=-"]) == (0 if ran else 1)
    assert message in capsys.readouterr().err


def test_a_gateway_that_does_not_start_fails_the_command(
    states: Path,
    ran: list[tuple[str, ...]],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    def fail(state: object) -> None:
        raise crashloop.CannotStart("router: gateway cannot start")

    monkeypatch.setattr(crashloop, "wait_for_router", fail)
    assert create(states, "", "--quiet") == 1 and ran[-1][0] == "clean"
    assert "gateway cannot start" in capsys.readouterr().err
