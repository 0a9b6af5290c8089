"""Each rule about the options of a command, next to a line that differs only in that rule."""

from __future__ import annotations

import argparse
import json
import os
import signal
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from deploy import ExpectedError, topology
from deploy.bringup import clusters
from deploy.plan.state import State
from hardway.chaos.scenarios import schema
from hardway.cli import app, chaos, commandline, dispatch, hosts, labs, table
from hardway.cli.command import Command
from hardway.cli.context import Context
from hardway.labs import shell
from pki import exported
from tests.deploy.bringup.stubhosts import SMALL, TemporaryState
from tests.support.fakehost import FakeHosts

pytestmark = pytest.mark.medium
PARSER = app.parser()
LAB = topology.load(clusters.DEFAULT)


@pytest.fixture(autouse=True)
def _without_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("HARDWAY_STATE", "HARDWAY_TOPOLOGY"):
        monkeypatch.delenv(name, raising=False)


@pytest.fixture
def state(tmp_path: Path, short_path: Path) -> TemporaryState:
    return TemporaryState("lab", tmp_path / "state", short_path / "run")


def parsed(line: str) -> argparse.Namespace:
    arguments = commandline.parse(PARSER, line.split())
    arguments.topology = arguments.topology or clusters.DEFAULT
    return arguments


def run(line: str, state: State, cluster: topology.Topology = SMALL) -> int:
    arguments = parsed(line)
    function = table.COMMANDS[arguments.verb].local
    assert function is not None
    return function(Context(cluster, state, arguments))


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("debug scheduler --port 5000", "requires --debugpy"),
        ("debug scheduler --debugpy --port 0", "from 1 to 65535"),
        ("debug scheduler --debugpy --port 65536", "from 1 to 65535"),
        ("doctor --host worker-0", "only for hosts with a `machine`"),
        ("kubeconfig", "no kubeconfig yet; run `hardway up`"),
        ("kubeconfig --merge", "no kubeconfig yet; run `hardway up`"),
        ("export-logs", "no cluster yet"),
        ("lab 01 -o json", "only for `lab list`"),
        ("lab 01", "need root and its packages"),
        ("lab check 04", "need root and its packages"),
    ],
)
def test_a_refused_line_makes_no_state_folder(state: State, line: str, words: str) -> None:
    with pytest.raises(ValueError, match=words):
        run(line, state)
    assert not state.root.exists()


@pytest.mark.parametrize("port", [1, 65535])
def test_the_first_and_the_last_port_are_accepted_for_a_debugger(state: State, port: int) -> None:
    with pytest.raises(ValueError, match="no host 'absent'"):
        run(f"debug absent scheduler --debugpy --port {port}", state)


def test_the_labs_refuse_static_pods(state: State) -> None:
    with pytest.raises(ValueError, match="controlPlane: units"):
        run("lab 01", state, replace(SMALL, control_plane="pods", runtime="containerd"))


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("load --list a", "takes no IMAGE"),
        ("load", "required: IMAGE"),
        ("load --remove", "required: IMAGE"),
        ("load a -o json", "only for --list"),
        *(
            (f"load --remove a --{each} b", "does not take")
            for each in ("as", "nodes", "base", "to", "command")
        ),
    ],
)
def test_options_of_load_that_do_not_fit_are_a_usage_error(
    state: State, capsys: pytest.CaptureFixture[str], line: str, words: str
) -> None:
    with pytest.raises(SystemExit) as exited:
        run(line, state)
    assert exited.value.code == 2 and words in capsys.readouterr().err


@pytest.mark.parametrize(("line", "printed"), [("", "no image is loaded"), ("-o json", "[]")])
def test_an_empty_list_of_images(
    state: State, capsys: pytest.CaptureFixture[str], line: str, printed: str
) -> None:
    assert run(f"load --list {line}", state) == 0 and capsys.readouterr().out == f"{printed}\n"


@pytest.mark.parametrize(
    ("text", "number"),
    [("0", 0), ("64", 64), ("65", None), ("٩", None), ("sigterm", 15), ("RTMIN+1", signal.SIGRTMIN + 1)],
)
def test_a_signal_is_a_number_of_the_kernel_or_a_name(text: str, number: int | None) -> None:
    if number is None:
        with pytest.raises(ValueError, match="unknown signal"):
            hosts.signal_number(text)
    else:
        assert hosts.signal_number(text) == number


def test_following_a_log_replaces_the_process_with_tail(
    state: State, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "execvp", lambda _, words: sys.exit(" ".join(words)))
    fakes = FakeHosts(SMALL, state.root)
    with pytest.raises(SystemExit, match=f"tail -n 3 -F {state.root}/worker-0/kubelet.log$"):
        hosts.logs(
            Context(
                SMALL,
                state,
                argparse.Namespace(host="worker-0", unit="kubelet", lines=3, follow=True),
                chooser=fakes,
            )
        )


# -- kubeconfig and pki ------------------------------------------------------------------------------------


def test_kubeconfig_prints_its_path_or_merges_it_but_never_both(
    state: TemporaryState, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("KUBECONFIG", str(own := tmp_path / "config"))
    state.with_keys()
    assert run("kubeconfig", state) == 0 and not own.exists()
    assert capsys.readouterr().out == f"{state.exported_kubeconfig}\n"
    state.exported_kubeconfig.unlink()
    assert run("kubeconfig --merge", state) == 0
    [context], [line] = exported.entries(exported.read(own), "context"), capsys.readouterr().out.splitlines()
    assert line.startswith(str(own)) and f"kubectl --context {context} " in line
    with pytest.raises(ValueError, match="no kubeconfig yet"):
        run("kubeconfig", state)


def test_pki_status_fails_for_one_missing_certificate_until_generate_makes_it(
    state: TemporaryState, capsys: pytest.CaptureFixture[str]
) -> None:
    state.with_keys()
    assert run("pki generate", state) == 0 and capsys.readouterr() == ("nothing to do\n", "")
    (state.root / "pki/apiserver.pem").unlink()
    assert run("pki status -o json", state) == 1
    assert [row["expires"] for row in json.loads(capsys.readouterr().out) if row["problem"]] == [None]
    assert run("pki generate", state) == 0 and "apiserver.pem" in capsys.readouterr().out
    assert run("pki status", state) == 0


def test_pki_generate_does_not_replace_the_lost_key_of_existing_secrets(state: TemporaryState) -> None:
    state.with_keys()
    (state.host("controller-0") / "var-lib/etcd/member").mkdir(parents=True)
    (key := state.root / "pki/encryption-config.yaml").unlink()
    with pytest.raises((ExpectedError, ValueError), match="its key is needed to decrypt Secrets"):
        run("pki generate", state)
    assert not key.exists()


# -- lab ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("line", "is_alone"),
    [
        *((line, True) for line in ("env", "env --functions", "00", "vote", "check vote --no-simulation")),
        *((line, False) for line in ("01", "check 01", "list", "run vote")),
    ],
)
def test_which_calls_of_lab_need_no_cluster(line: str, is_alone: bool) -> None:
    assert labs.needs_no_cluster(parsed(f"lab {line}")) is is_alone


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("lab vote --no-simulation", "--no-simulation is only for"),
        ("lab check 01 --no-simulation", "--no-simulation is only for"),
        ("lab 01 --functions", "only for `lab env`"),
        ("lab env 01", "takes no lab"),
        ("--name two lab env", "no --name"),
        ("--state /s lab env --functions", "cannot be combined with --state"),
        ("lab env -o json", "only for `lab list`"),
        ("lab check vote rbac", "specify exactly one lab"),
        ("--name two lab 00", "omit --name"),
    ],
)
def test_a_wrong_call_of_lab_is_refused(capsys: pytest.CaptureFixture[str], line: str, words: str) -> None:
    assert app.main(line.split()) == 1
    out, err = capsys.readouterr()
    assert out == "" and words in err


@pytest.mark.parametrize("source", ["flag", "variable"])
def test_lab_env_exports_the_chosen_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], source: str
) -> None:
    monkeypatch.setenv("HARDWAY_STATE", str(tmp_path / "variable"))
    assert app.main([*["--state", str(tmp_path / "flag")] * (source == "flag"), "lab", "env"]) == 0
    out, err = capsys.readouterr()
    assert (out.splitlines()[0], err) == (f"export HARDWAY_STATE={tmp_path / source}", "")
    assert app.main(["lab", "env", "--functions"]) == 0 and capsys.readouterr().out == shell.functions()


@pytest.mark.parametrize(("option", "action"), [("", "check"), ("--no-simulation", "cases")])
def test_the_check_of_an_exercise_continues_in_the_learners_copy(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    option: str,
    action: str,
) -> None:
    monkeypatch.setenv("HARDWAY_EXERCISES", str(tmp_path))
    monkeypatch.setattr(
        os, "execve", lambda _, words, env: sys.exit(" ".join([env["PYTHONPATH"], *words[2:]]))
    )
    line = f"lab check vote {option}".split()
    assert app.main(line) == 1 and "Run `hardway lab vote`" in capsys.readouterr().err
    (tmp_path / ".exercises").mkdir()
    (tmp_path / ".exercises/format").touch()
    for words, expected in ((line, action), (["lab", "vote"], "begin")):
        with pytest.raises(SystemExit, match=f"^{tmp_path} hardway.labs.exercises {expected} 31$"):
            app.main(words)


# -- errors and imports ------------------------------------------------------------------------------------


def with_note(error: Exception) -> Exception:
    error.add_note("how to go on")
    return error


ERRORS = {
    "no keys": (FileNotFoundError(2, "absent", "/s/pki/ca.pem"), 0, 7, "there is no cluster yet"),
    "another file": (FileNotFoundError(2, "absent", "/s/file"), 1000, 7, "/s/file: absent"),
    "closed keys": (
        PermissionError(13, "denied", "/s/pki/ca.pem"),
        1000,
        7,
        "/s/pki/ca.pem: permission denied",
    ),
    "sudo would not help root": (PermissionError(13, "denied", "/s"), 0, 7, "/s: denied"),
    "no file is named": (PermissionError("ask its owner"), 1000, 7, "ask its owner\n"),
    "a note": (with_note(ValueError("wrong")), 0, 7, "wrong\nhow to go on\n"),
    "deep input": (RecursionError(), 0, 7, "the input is nested too deeply"),
    "full disk": (RuntimeError("a: Disk quota exceeded"), 0, 7, "the disk is full: a"),
    "Ctrl-C": (KeyboardInterrupt(), 0, 130, "interrupted"),
}


@pytest.mark.parametrize(("error", "uid", "code", "text"), ERRORS.values(), ids=list(ERRORS))
def test_an_error_is_explained_and_the_umask_comes_back(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    error: BaseException,
    uid: int,
    code: int,
    text: str,
) -> None:
    def fail(_: argparse.Namespace) -> int:
        raise error

    monkeypatch.setattr(os, "geteuid", lambda: uid)
    before = os.umask(0o027)
    try:
        command = Command("verb", "", alone=fail, error_code=lambda _: 7)
        assert dispatch.run(command, argparse.Namespace(), lambda: 0) == code
    finally:
        assert os.umask(before) == 0o027
    assert capsys.readouterr().err.startswith(f"hardway: {text}")


@pytest.mark.parametrize(
    ("line", "runs_code"),
    [("", False), ("--help", False), ("help up", False), ("completion bash", False), ("status", True)],
)
def test_only_a_line_that_runs_a_command_loads_its_code(line: str, runs_code: bool) -> None:
    assert app.load(line.split()) is runs_code


# -- chaos and trace ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("option", ["--length 60s", "--stop-at 5", "generated"])
def test_an_option_of_the_simulation_is_refused_for_a_real_cluster(option: str) -> None:
    line = "chaos run " + (schema.GENERATED if option == "generated" else f"{option} mine.yaml")
    assert chaos.is_simulated(parsed(f"{line} --simulate"))
    with pytest.raises(ValueError, match=r"needs? --simulate"):
        chaos.is_simulated(parsed(line))


@pytest.mark.parametrize(("line", "code"), [("chaos run mine.yaml", 1), ("chaos run -f app.yaml", 2)])
def test_an_error_in_the_test_of_an_application_does_not_look_like_a_finding(line: str, code: int) -> None:
    assert chaos.error_code(parsed(line)) == code


@pytest.mark.parametrize(
    ("ends", "words"),
    [
        ("web", "specify a source and a destination"),
        ("a b c", "specify a source and a destination"),
        ("a b http://c/", "specify a source and a destination"),
        ("a b -X POST", "only for a URL"),
        ("a b -H a:b", "only for a URL"),
        ("http://c/ -6", "--ipv6 is not supported for a URL"),
        ("a http://c/ -6", "--ipv6 is not supported for a URL"),
    ],
)
def test_wrong_ends_of_a_trace_are_refused_before_the_api_is_needed(
    state: State, ends: str, words: str
) -> None:
    with pytest.raises(ValueError, match=f"^trace: .*{words}"):
        run(f"trace {ends}", state)


@pytest.mark.parametrize("field", ["proxy_mode", "pod_network"])
def test_a_trace_needs_our_proxy_and_our_pod_network(state: State, field: str) -> None:
    with pytest.raises(ValueError, match="`proxyMode: none` or `podNetwork: none`"):
        run("trace a b", state, replace(SMALL, network=replace(SMALL.network, **{field: "none"})))
