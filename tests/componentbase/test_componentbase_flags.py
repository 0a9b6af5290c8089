"""Flags are parsed as by pflag, and durations as by Go."""

from __future__ import annotations

import pytest

from componentbase.flags import FlagError, Flags, format_duration, parse_duration


def declared(env_prefix: str = "") -> Flags:
    flags = Flags("thing", "A thing.", env_prefix=env_prefix, version="v1")
    flags.string("data-dir", "default.etcd", "Where data is.")
    flags.integer("secure-port", 6443, "The port.", short="p")
    flags.boolean("leader-elect", True, "Whether to.")
    flags.boolean("verbose")
    flags.duration("election-timeout", "1s")
    flags.strings("etcd-servers")
    flags.number("kube-api-qps", 50.0)
    flags.string("mode", "a", choices=["a", "b"])
    return flags


@pytest.mark.parametrize(
    ("argv", "attribute", "expected"),
    [
        ([], "data_dir", "default.etcd"),
        (["--data-dir=x"], "data_dir", "x"),
        (["--data-dir", "x"], "data_dir", "x"),
        (["--data-dir", "-x"], "data_dir", "-x"),
        (["--data-dir=a=b"], "data_dir", "a=b"),
        (["--data-dir="], "data_dir", ""),
        (["--data-dir=a", "--data-dir=b"], "data_dir", "b"),
        (["--secure-port=0x10"], "secure_port", 16),
        (["-p", "7"], "secure_port", 7),
        ([], "leader_elect", True),
        (["--leader-elect=false"], "leader_elect", False),
        (["--leader-elect=F"], "leader_elect", False),
        (["--verbose"], "verbose", True),
        (["--election-timeout=1m30s"], "election_timeout", 90.0),
        (["--etcd-servers=a,b", "--etcd-servers=c"], "etcd_servers", ["a", "b", "c"]),
        (["--etcd-servers="], "etcd_servers", []),
        (["--kube-api-qps=0.5"], "kube_api_qps", 0.5),
        (["--mode=b"], "mode", "b"),
    ],
)
def test_values(argv: list[str], attribute: str, expected: object) -> None:
    assert getattr(declared().parse(argv), attribute) == expected


@pytest.mark.parametrize(
    ("argv", "complaint"),
    [
        (["--nothing"], "unknown flag: --nothing"),
        (["--nothing=1"], "unknown flag: --nothing"),
        (["--verbose", "false"], 'unknown command "false" for "thing"'),
        (["serve"], 'unknown command "serve" for "thing"'),
        (["-x"], "unknown shorthand flag: 'x' in -x"),
        (["--data-dir"], "flag needs an argument: --data-dir"),
        (["--secure-port=x"], 'invalid argument "x" for "--secure-port" flag'),
        (["--leader-elect=maybe"], 'invalid argument "maybe" for "--leader-elect" flag'),
        (
            ["--election-timeout=5"],
            'invalid argument "5" for "--election-timeout" flag: invalid duration "5"',
        ),
        (["--mode=c"], "must be one of 'a', 'b'"),
    ],
)
def test_what_cannot_be_used(argv: list[str], complaint: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(FlagError, match=complaint.replace("(", r"\(")):
        declared().parse_or_raise(argv)
    with pytest.raises(SystemExit) as left:
        declared().parse(argv)
    assert left.value.code == 2
    assert complaint in capsys.readouterr().err


def test_environment_is_used_where_the_command_line_is_silent() -> None:
    environ = {"ETCD_DATA_DIR": "/env", "ETCD_SECURE_PORT": "1", "OTHER_MODE": "b"}
    values = declared("ETCD_").parse(["--secure-port=2"], environ)
    assert (values.data_dir, values.secure_port, values.mode) == ("/env", 2, "a")
    assert values.changed("data-dir")
    assert not values.changed("mode")
    assert declared().parse([], environ).data_dir == "default.etcd"


@pytest.mark.parametrize(("argv", "output"), [(["--help"], "--secure-port int"), (["--version"], "v1")])
def test_informative_flags_exit_with_success(
    argv: list[str], output: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as left:
        declared().parse(argv)
    assert left.value.code == 0
    assert output in capsys.readouterr().out


def test_a_flag_is_declared_once() -> None:
    flags = declared()
    with pytest.raises(ValueError, match="redefined: mode"):
        flags.string("mode")


def test_a_misspelt_attribute_is_an_error() -> None:
    with pytest.raises(AttributeError, match="data_dirr"):
        _ = declared().parse([]).data_dirr


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("0", 0.0),
        ("1m30s", 90.0),
        ("100ms", 0.1),
        ("1.5h", 5400.0),
        ("-2s", -2.0),
        ("+.5s", 0.5),
        ("1h1m1s", 3661.0),
        ("10us", 1e-5),
        ("10µs", 1e-5),
        ("3ns", 3e-9),
    ],
)
def test_durations(text: str, seconds: float) -> None:
    assert parse_duration(text) == pytest.approx(seconds)


@pytest.mark.parametrize("text", ["", "5", "s", "1x", "1m 30s", "--1s", "1m30", "."])
def test_no_durations(text: str) -> None:
    with pytest.raises(ValueError, match="invalid duration"):
        parse_duration(text)


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(0, "0s"), (90, "1m30s"), (0.1, "100ms"), (3600, "1h0m0s"), (1.5, "1.5s"), (1e-5, "10µs"), (-2, "-2s")],
)
def test_durations_as_go_prints_them(seconds: float, text: str) -> None:
    assert format_duration(seconds) == text
    assert parse_duration(text) == pytest.approx(seconds)


def with_tables(*, go_flag: bool = False) -> Flags:
    flags = Flags("daemon", "", go_flag=go_flag)
    flags.integer("v", short="v")
    flags.ignore("no reason", "profiling=true|false workers=1")
    flags.refuse("wait=1m file= backend=|etcd3 lookup=true")
    return flags


@pytest.mark.parametrize(
    ("line", "stderr"),
    [
        ("-v2 --wait=60s --file= --backend etcd3 --lookup --profiling=false", ""),
        ("--profiling", "Flag --profiling has no effect here: no reason"),
        ("--workers 1 --workers=2", "Flag --workers has no effect here: no reason"),
    ],
)
def test_flags_of_the_tables_are_accepted(capsys: pytest.CaptureFixture[str], line: str, stderr: str) -> None:
    with_tables().parse(line.split())
    assert capsys.readouterr().err.strip() == stderr


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("--wait=61s", "--wait is not supported: it is accepted only with its default, 1m0s"),
        ("--file=x", "--file is not supported"),
        ("--backend=etcd2", "--backend is not supported"),
        ("--lookup=false", "--lookup is not supported"),
        ("--workers=many", 'invalid argument "many" for "--workers" flag'),
    ],
)
def test_values_of_the_tables_are_refused(line: str, message: str) -> None:
    with pytest.raises(FlagError, match=message):
        with_tables().parse_or_raise([line])


def test_the_syntax_of_etcd() -> None:
    assert with_tables(go_flag=True).parse_or_raise(["-workers", "3"]).workers == 3
    with pytest.raises(FlagError, match="flag provided but not defined: -nothing"):
        with_tables(go_flag=True).parse_or_raise(["--nothing=1"])


def test_a_removed_flag_is_accepted_only_by_older_versions(monkeypatch: pytest.MonkeyPatch) -> None:
    flags = Flags("daemon", "")
    flags.ignore("no reason", "old=1", removed=37)
    monkeypatch.setattr("componentbase.flags.MINOR", 36)
    assert flags.parse_or_raise(["--old=2"]).changed("old")
    monkeypatch.setattr("componentbase.flags.MINOR", 37)
    with pytest.raises(FlagError, match=r"unknown flag: --old, which 1\.37 has removed"):
        flags.parse_or_raise(["--old=2"])
