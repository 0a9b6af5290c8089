"""A host looks like a node of the guides: service files decide, edits stay, and the usual commands work."""

from __future__ import annotations

import socket
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from deploy import systemd
from deploy.access.control import Refused
from deploy.hosts import files, launch, programs
from deploy.hosts.edits import Edits
from deploy.plan.units import Unit, units_for
from deploy.systemd import journalctl, services, systemctl
from deploy.topology import TOPOLOGIES, load
from tests.hardway.labs.systemctl import Quiet, run

pytestmark = pytest.mark.medium

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
PROXY = Unit(name="kubeproxy", package="kubeproxy", flags={"config": "/etc/p.yaml"})
KUBELET = Unit(name="kubelet", package="kubelet", flags={"v": "1"})
CONFIG = "/etc/kubernetes/p.yaml"
SUPERVISOR_LOG = """\
2026-03-01T10:00:00.000Z INFO supervisor host h is up
2026-03-01T10:00:00.100Z INFO supervisor kubeproxy: started as 2
2026-03-01T10:00:00.200Z INFO supervisor containerd: started as 3
"""
PROXY_LOG = """\
2026-03-01T10:00:01.000Z INFO kubeproxy ready
2026-03-01T10:30:00.000Z ERROR kubeproxy failed
    Traceback
2026-03-01T11:00:00.000Z INFO kubeproxy again
"""


@pytest.fixture
def base(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The folder of a host, whose parts are also where the host would have them."""
    for module in (systemd, systemctl):
        monkeypatch.setattr(module, "DIRECTORY", str(tmp_path / "systemd"))
        monkeypatch.setattr(module, "WANTS", str(tmp_path / "systemd/multi-user.target.wants"))
    monkeypatch.setattr(journalctl, "LOGS", tmp_path)
    monkeypatch.setattr(programs, "link_paths", lambda: None)
    read = services._read
    monkeypatch.setattr(
        services, "_read", lambda path: "HOST=h\n" if str(path).endswith(".env") else read(path)
    )
    (tmp_path / "supervisor.log").write_text(SUPERVISOR_LOG)
    (tmp_path / "kubeproxy.log").write_text(PROXY_LOG)
    (tmp_path / "containerd.log").write_text('time="2026-03-01T10:15:00.123456789Z" level=warning msg=hm\n')
    files.prepare(tmp_path, {CONFIG: (b"one", 0o600)}, [PROXY, KUBELET])
    return tmp_path


@pytest.fixture
def host(base: Path) -> Iterator[Quiet]:
    with socket.socket() as listener:
        made = Quiet([PROXY, KUBELET], listener, has_files=True)
        made.boot()
        yield made


def drop_in(base: Path, name: str, text: str) -> None:
    files.write_file(base, base / f"systemd/{name}.service.d/10.conf", f"[Service]\n{text}\n".encode(), 0o644)


@pytest.mark.parametrize("name", ["controller-0", "worker-0", "balancer"])
def test_a_written_service_means_its_unit(base: Path, name: str) -> None:
    for planned in units_for(TOPOLOGY, TOPOLOGY.host(name), cgroup_root="/"):
        unit = replace(planned, flags={**planned.flags, "odd": 'a "b" 100% $HOME ${X} \\ ;'})
        (base / f"systemd/{unit.name}.service").write_text(f"# edited\n{services.text(unit)}")
        found = services.load(unit.name, services.read(unit.name), {}, unit)
        assert (found.package, found.program, found.argv) == (unit.package, unit.program, unit.argv)


@pytest.mark.parametrize(
    ("name", "text", "package", "argv"),
    [
        ("kubelet", 'Environment="KUBELET_EXTRA_ARGS=--v=4 --x=y"', "kubelet", ("--v=1", "--v=4", "--x=y")),
        (
            "kube-proxy",
            "ExecStart=\nExecStart=/usr/bin/env python -m kubeproxy \\\n# --b \\\n --a",
            "kubeproxy",
            ("--a",),
        ),
        ("kubeproxy", "ExecStart=\r\nExecStart=/opt/kube-proxy \\\r\n --name=${HOST}\r", None, ("--name=h",)),
    ],
)
def test_a_drop_in_counts_after_a_reload(
    host: Quiet,
    base: Path,
    capsys: pytest.CaptureFixture[str],
    name: str,
    text: str,
    package: str | None,
    argv: tuple[str, ...],
) -> None:
    drop_in(base, name, text)
    run(host, "restart", name)
    assert host.started[-1] in (PROXY, KUBELET) and "daemon-reload" in capsys.readouterr().err
    run(host, "daemon-reload")
    run(host, "restart", name)
    assert (host.started[-1].package, host.started[-1].argv) == (package, argv)
    assert capsys.readouterr().err == ""


def test_an_environment_file_is_read_at_each_start(host: Quiet, base: Path) -> None:
    file = base / "tuning"
    file.write_text("KUBELET_EXTRA_ARGS=--a=1\n")
    drop_in(base, "kubelet", f"EnvironmentFile={file}")
    run(host, "daemon-reload")
    file.unlink()
    run(host, "restart", "kubelet")
    assert "tuning does not exist" in host.started[-1].argv[-1]
    file.write_text("KUBELET_EXTRA_ARGS=--b=2\n")
    host.lives["kubelet"].mark_exited(256, 0.0)
    host.tick()
    assert (host.started[-1].package, host.started[-1].argv) == ("kubelet", ("--v=1", "--b=2"))


def test_a_unit_with_a_bad_file_fails_with_the_reason(host: Quiet, base: Path) -> None:
    drop_in(base, "kubelet", "ExecStart=/bin/other")
    with pytest.raises(Refused, match="exactly one ExecStart, but has 2"):
        run(host, "daemon-reload")
    run(host, "restart", "kubelet")
    done = subprocess.run(
        [str(host.started[-1].program), *host.started[-1].argv], capture_output=True, check=False
    )
    assert done.returncode != 0 and b"an empty `ExecStart=` drops" in done.stderr


@pytest.mark.parametrize(
    ("line", "code", "words"),
    [
        ("status kube-proxy --no-pager -l", 0, "Active: active (running)"),
        ("-n 1 status kubeproxy.service", 0, "kubeproxy again"),
        ("cat kube-proxy", 0, "    --config=/etc/p.yaml\n"),
        ("is-enabled kubelet", 0, "enabled"),
        ("is-enabled nothing", 4, "not-found"),
        ("show -p MainPID --value kubelet", 0, "1002\n"),
        ("list-units --type=service kube-*", 0, "1 loaded units"),
        ("--failed", 0, "0 loaded units"),
        ("list-unit-files", 0, "kube-proxy.service alias"),
    ],
)
def test_systemctl_responds(
    host: Quiet, capsys: pytest.CaptureFixture[str], line: str, code: int, words: str
) -> None:
    assert run(host, *line.split()) == code
    assert words in capsys.readouterr().out


def add(base: Path, name: str, text: str) -> None:
    (base / f"systemd/{name}.service").write_text(f"[Service]\nExecStart=/bin/thing\n{text}\n")


@pytest.mark.parametrize(
    ("text", "status", "wait", "failed"),
    [
        ("", 0, 0.1, False),
        ("Restart=on-failure\nRestartSec=1min 5s", 1 << 8, 65.0, False),
        ("Restart=on-failure\nRestartSec=1", 9, 1.0, False),
        ("Restart=on-failure", 0, None, False),
        ("Restart=on-failure", 15, None, False),
        ("Restart=on-abort", 1 << 8, None, True),
        ("Restart=no", 9, None, True),
        ("Type=oneshot", 0, None, False),
        ("Type=oneshot", 15, None, True),
    ],
)
def test_the_file_decides_about_a_restart(
    host: Quiet, base: Path, text: str, status: int, wait: float | None, failed: bool
) -> None:
    add(base, "thing", text)
    host.command({"command": "start", "unit": "thing"})
    assert host.lives["thing"].mark_exited(status, 1.0, host.units["thing"].rules) == wait
    assert (run(host, "is-failed", "thing") == 0) == failed
    assert (run(host, "reset-failed"), run(host, "is-failed", "thing")) == (0, 1)


def test_a_unit_follows_those_that_it_requires(host: Quiet, base: Path) -> None:
    add(base, "top", "[Unit]\nRequires=middle.service network.target")
    with pytest.raises(Refused, match=r"Unit middle\.service not found"):
        run(host, "start", "top")
    add(base, "middle", "[Unit]\nRequires=kube-proxy.service top.service")
    run(host, "start", "top")
    assert [unit.name for unit in host.started[2:]] == ["middle", "top"]
    run(host, "restart", "kube-proxy")
    assert sorted(unit.name for unit in host.started[4:]) == ["kubeproxy", "middle", "top"]
    run(host, "stop", "kube-proxy")
    assert [name for name, life in host.lives.items() if life.pid] == ["kubelet"]


def test_commands_before_the_start_run_until_one_fails(
    host: Quiet, base: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    commands = ("-/bin/false", "/bin/echo ${HOST}", "/bin/sh -c 'exit 7'", "/bin/echo never")
    drop_in(base, "kubelet", "\n".join(f"ExecStartPre={each}" for each in commands))
    run(host, "daemon-reload")
    assert launch.run_before(host.units["kubelet"]) == 7
    assert capfd.readouterr().out == "h\n"


def test_a_reload_refuses_a_new_bad_file(host: Quiet, base: Path) -> None:
    add(base, "thing", "User=nobody")
    with pytest.raises(Refused, match="User is not supported"):
        run(host, "daemon-reload")


def test_a_service_with_a_real_name_is_a_unit_of_its_own(base: Path) -> None:
    assert services.resolve("etcd") == "etcdlite"
    (base / "systemd/etcd.service").touch()
    assert services.resolve("etcd") == "etcd"


def test_edits_stay_and_the_rest_follows_the_plan(host: Quiet, base: Path) -> None:
    edits, service = Edits(base), f"{systemd.DIRECTORY}/kubeproxy.service"
    assert edits.edited() == edits.disabled() == []
    edits.place(CONFIG).write_text("mine")
    edits.place(service).write_text("mine")
    drop_in(base, "kubelet", "RestartSec=2")
    run(host, "disable", "kubelet")
    changed = replace(KUBELET, flags={"v": "2"})
    files.prepare(base, {CONFIG: (b"two", 0o600)}, [PROXY, changed])
    assert set(edits.edited()) == {CONFIG, service, f"{systemd.DIRECTORY}/kubelet.service.d/10.conf"}
    assert edits.place(CONFIG).read_text() == "mine" and edits.disabled() == ["kubelet"]
    assert (base / "systemd/kubelet.service").read_text() == services.text(changed)
    edits.place(CONFIG).unlink()
    files.prepare(base, {CONFIG: (b"two", 0o600)}, [])  # as for the labs
    assert edits.place(CONFIG).read_text() == "two" and edits.edited() == []
    assert [path.name for path in (base / "systemd").rglob("*.service")] == ["kubeproxy.service"]


def test_the_file_of_a_local_cluster_stays_and_overrides_nothing(base: Path) -> None:
    files.prepare(base, {}, [])
    file, text = base / "systemd/kubeproxy.service", services.lab_service_file("kubeproxy")
    file.write_text(str(text))
    files.prepare(base, {}, [PROXY])
    assert file.read_text() == text and Edits(base).edited() == []
    assert services.load("kubeproxy", services.read("kubeproxy"), {}, PROXY) is PROXY


def test_no_link_of_a_host_leads_a_write_to_the_machine(tmp_path: Path) -> None:
    for name in ("host/etc", "machine"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "host/etc/kubernetes").symlink_to(tmp_path / "machine")
    with pytest.raises(OSError, match="etc/kubernetes is an absolute symbolic link"):
        files.prepare(tmp_path / "host", {CONFIG: (b"one", 0o600)}, [])
    assert list((tmp_path / "machine").iterdir()) == []


def test_a_link_that_an_editor_has_replaced_gives_its_content_to_the_file(tmp_path: Path) -> None:
    link, target = tmp_path / "config.yaml", tmp_path / "kubelet-config.yaml"
    target.write_text("ours")
    for text, expected in (("the machine's", "ours"), ("edited", "edited")):
        link.unlink(missing_ok=True)
        link.write_text(text)
        programs.link_paths({str(link): str(target)}, tmp_path / "mark")
        assert link.is_symlink() and target.read_text() == expected


@pytest.mark.parametrize(
    ("argv", "ends"),
    [
        (["-u", "kube-proxy"], ["2", "ready", "failed", "Traceback", "again"]),
        (["-xeu", "kubeproxy.service", "-n", "2", "-r"], ["again", "Traceback"]),
        (["-p", "warning"], ["msg=hm", "failed", "Traceback"]),
        (["--since", "2026-03-01 10:10 UTC", "--until", "2026-03-01T10:20Z"], ["msg=hm"]),
        (["-u", "containerd", "-u", "kube*", "-g", "started", "-o", "cat"], ["2", "3"]),
        (["-u", "nothing"], ["--"]),
        (["--since", "-5min"], ["--"]),
    ],
)
def test_journalctl_chooses_lines(
    base: Path, capsys: pytest.CaptureFixture[str], argv: list[str], ends: list[str]
) -> None:
    assert journalctl.run(argv) == 0
    assert [line.split()[-1] for line in capsys.readouterr().out.splitlines()] == ends


def test_a_line_without_a_time_is_under_its_own_start(base: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (base / "kubelet.log").write_text("one\ntwo\nsix\n")
    (base / "supervisor.log").write_text(
        "".join(
            f"2026-03-01T10:00:0{n}.000Z INFO supervisor kubelet: started as 7, logs from byte {4 * n}\n"
            f"2026-03-01T10:00:0{n}.500Z INFO supervisor kubelet: died\n"
            for n in range(4)
        )
    )
    journalctl.run(["-u", "kubelet"])
    ends = [line.split()[-1] for line in capsys.readouterr().out.splitlines()]
    assert " ".join(ends) == "0 one died 4 two died 8 six died 12 died"


def test_a_log_is_followed_over_its_rotation(base: Path) -> None:
    log = journalctl.Log("kubeproxy")
    assert len(list(log.old())) == 4
    (base / "kubeproxy.log").write_text("new\nhalf")
    assert [entry.text for entry in log.new()] == ["new"] and list(log.new()) == []


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("1 hour ago", 3600),
        ("10 minutes ago", 600),
        ("-1h 30min", 5400),
        ("today", 43200),
        ("now", 0),
        ("-500ms", 0.5),
        ("5 mins ago", 300),
        ("-2weeks", 1209600),
    ],
)
def test_times_are_read_as_systemd_has_them(text: str, seconds: int) -> None:
    now = datetime(2026, 3, 1, 12, tzinfo=UTC)
    assert now.timestamp() - journalctl.moment(text, now) == seconds


@pytest.mark.parametrize("argv", [["-k"], ["--since", "soon"], ["--since", "3 ages ago"], ["-o", "json"]])
def test_journalctl_refuses_by_name(capsys: pytest.CaptureFixture[str], argv: list[str]) -> None:
    with pytest.raises(SystemExit):
        journalctl.run(argv)
    assert argv[-1] in capsys.readouterr().err


def test_a_process_shows_the_name_and_flags_that_it_is_given() -> None:
    code = (
        "import sys; from deploy.system import proctitle;"
        "proctitle.show(['kube-apiserver', 'a b', 'x' * 9000]);"
        "grown = [bytes(999) for _ in range(9999)];"
        "print(open('/proc/self/comm').read(), open('/proc/self/cmdline').read())"
    )
    said = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout
    assert said == f"kube-apiserver\n kube-apiserver\0a b\0{'x' * 9000}\0\n"
