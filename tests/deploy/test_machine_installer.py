"""The installer of a machine changes it, takes a change back, and removes only what it has made."""

from __future__ import annotations

import http.server
import io
import json
import os
import shutil
import socket
import subprocess
import tarfile
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from componentbase import linux
from deploy.machines import install, podnetwork
from deploy.machines.install import ENCRYPTION
from deploy.machines.installer import machine as paths
from deploy.machines.installer import records, services
from deploy.machines.installer.machine import CA, HOME, IMAGES, INSTALLED, KEPT, KUBELET, UNITS
from deploy.machines.installer.services import pulled_images
from kubeproxy import linklocal, nftables, policy
from tests.deploy import fakesystem
from tests.deploy.fakesystem import add, names
from tests.support.needs import NOBODY
from tests.support.privatemachine import PrivateMachine, skipped_sleeps

pytestmark = [pytest.mark.medium, pytest.mark.needs("root")]
CONFIG, KEY, MEMBER = Path("/etc/x/deep/config"), Path(ENCRYPTION), Path("/var/lib/etcd/member")
WORKER = ("containerd", "kubelet")
PLACES = ("/etc", "/opt", "/var/lib", "/var/log")


@pytest.fixture(autouse=True)
def _new_machine(machine: PrivateMachine) -> Iterator[None]:
    machine.hide_processes()
    machine.empty(*PLACES)
    machine.write("/proc/1/comm", "systemd\n")
    fakesystem.install(machine)
    for program in ("nft", "ip"):
        machine.install(program)
    with skipped_sleeps(shortest=1000):
        yield


def package(
    version: str = "1",
    units: Sequence[str] = ("x",),
    files: Mapping[str | Path, str] | None = None,
    folder: Path = Path("/run/package"),
    **fields: Any,
) -> Path:
    """An unpacked package. The unit `x` is in Python and reads CONFIG, which by default has the version."""
    contents = {f"{UNITS}/{name}.service": f"ExecStart={name} /etc/{name}/deep/config\n" for name in units}
    contents |= {CA: "our CA", "/etc/hardway/host": "a", str(CONFIG): version}
    contents |= {str(path): text for path, text in (files or {}).items()}
    for path, text in contents.items():
        paths.write(paths.packed(folder, path), text.encode())
    manifest = {
        "host": "a",
        "joins": False,
        "environment": f"python-{version}",
        "images": {},
        "files": dict.fromkeys(contents, 0o640),
        "units": [{"name": name, "python": name == "x", "health": ""} for name in units],
    } | fields
    paths.write(folder / "manifest.json", json.dumps(manifest).encode())
    for name, references in manifest["images"].items():
        paths.write(folder / "blobs" / name, references[0].encode())
    (folder / "blobs").mkdir(exist_ok=True)
    with tarfile.open(folder / f"blobs/python-{version}", "w") as tar:
        tar.addfile(tarfile.TarInfo("python"), io.BytesIO())
    return folder


def installs(*arguments: Any, **keywords: Any) -> bool:
    return install.install(package(*arguments, **keywords), 1)


def all_files() -> list[str]:
    return sorted(str(path) for place in PLACES for path in Path(place).rglob("*"))


def current() -> str:
    assert (HOME / "current/python").exists()
    return str((HOME / "current").readlink())


def printed(capsys: pytest.CaptureFixture[str], *words: str) -> Any:
    capsys.readouterr()
    assert install.main(list(words)) == 0
    return json.loads(capsys.readouterr().out)


def test_a_package_is_installed_and_removed_without_a_trace(
    machine: PrivateMachine, capsys: pytest.CaptureFixture[str]
) -> None:
    before = all_files()
    machine.writable(folder := Path(install.__file__).parent)
    package(units=("etcdlite", "x"), folder=folder)
    os.umask(0o077)
    assert install.main(["--timeout", "1"]) == 0
    assert capsys.readouterr().out.splitlines() == [
        *("starting etcdlite", "starting x", "etcdlite works", "x works", "all services are healthy")
    ]
    assert names("active") == names("enabled") == ["etcdlite", "x"] and current() == "python-1"
    assert [path.stat().st_mode & 0o777 for path in (CONFIG, CONFIG.parent, KEPT)] == [0o640, 0o755, 0o700]
    assert (KEPT / "install.py").read_bytes() == Path(install.__file__).read_bytes()
    assert not paths.JOIN.exists() and not paths.RESOLVER.is_symlink()
    assert printed(capsys, "status")[1] == {"name": "x", "lacking": ""}
    machine.write(MEMBER / "wal")
    machine.write(KEPT / "incoming/part")
    add("broken", "x")
    assert printed(capsys, "stop") == ["etcdlite", "x"] and names("active") == names("enabled") == []
    assert install.main([]) == 1 and MEMBER.exists() and "ip link delete cni0" not in machine.commands()
    assert printed(capsys, "remove") == ["etcdlite", "x"]
    assert all_files() == before and names("active") == names("enabled") == []
    assert machine.commands("systemctl")[-1] == "systemctl daemon-reload" and machine.commands("ctr") == []


@pytest.mark.parametrize("words", ["reserve", "reserve a b", "undo 1", "--timeout", "x 1", "x", "status 1"])
def test_an_unknown_command_prints_the_usage(words: str) -> None:
    with pytest.raises(SystemExit, match="Installs one host"):
        install.main(words.split())


def test_another_host_and_an_ordinary_user_are_refused(machine: PrivateMachine) -> None:
    (folder := package()).chmod(0o755)
    (folder / "manifest.json").chmod(0o644)
    with machine.as_user(NOBODY), pytest.raises(SystemExit, match="needs root"):
        install.install(folder, 1)
    assert installs()
    with pytest.raises(SystemExit, match="is already installed as a;"):
        installs("2", host="b")
    assert current() == "python-1"


def test_only_units_whose_files_have_changed_restart(
    machine: PrivateMachine, capsys: pytest.CaptureFixture[str]
) -> None:
    def changes(version: str, secret: str) -> list[str]:
        config = Path("/etc/y/deep/config")
        files = {CONFIG: "same", config: f"{config} /etc/secret", "/etc/secret": secret, "/etc/sec": version}
        machine.forget_commands()
        assert installs(version, ("y", "x", "z"), files)
        verbs = [line.split()[1] for line in machine.commands("systemctl") if "is-" not in line]
        assert verbs[:3] == ["daemon-reload", "daemon-reload", "enable"]
        lines = [line for line in capsys.readouterr().out.splitlines() if not line.endswith("works")]
        assert verbs[3:] == [{"stopping": "stop", "starting": "restart"}[line.split()[0]] for line in lines]
        return lines

    assert changes("1", "a") == ["starting y", "starting x", "starting z"]
    inode = CONFIG.stat().st_ino
    assert changes("1", "a") == [] and CONFIG.stat().st_ino == inode
    assert changes("1", "b") == ["stopping y", "starting y"]
    assert changes("2", "c") == ["stopping x", "stopping y", "starting y", "starting x"]
    (fakesystem.STATE / "active/z").unlink()
    CONFIG.chmod(0o666)
    assert changes("2", "c") == ["starting z"] and CONFIG.stat().st_mode & 0o777 == 0o640


def test_a_unit_and_a_file_that_leave_the_package_leave_the_machine() -> None:
    assert installs("1", ("x", "y"), {"/etc/old": ""}) and installs("1")
    assert names("active") == names("enabled") == ["x"]
    assert not Path("/etc/old").exists() and list(UNITS.iterdir()) == [UNITS / "x.service"]
    assert list(records.record()["units"]) == ["x"]


def test_etcd_joins_a_cluster_only_once() -> None:
    service = {UNITS / "etcdlite.service": "ExecStart=etcd \\\n --initial-cluster-state=new\nUser=x\n"}
    assert installs("1", ["etcdlite"], service, joins=True)
    assert paths.JOIN.read_text().splitlines()[2:] == [
        "ExecStart=etcd \\",
        " --initial-cluster-state=existing",
    ]
    assert installs("1", ["etcdlite"], service) and not paths.JOIN.exists()


def test_a_change_that_does_not_work_can_be_undone() -> None:
    assert installs("good") and installs("good")  # an equal package leaves nothing to undo
    with pytest.raises(SystemExit, match="nothing has changed"):
        install.main(["undo"])
    add("broken", "x")
    assert not installs("bad") and not installs("worse")  # what never worked is not kept
    assert current() == "python-worse"
    assert sorted(path.name for path in HOME.iterdir()) == ["current", "python-good", "python-worse"]
    (fakesystem.STATE / "broken/x").unlink()
    assert install.main(["undo"]) == 0 and (CONFIG.read_text(), current()) == ("good", "python-good")


def test_an_upgrade_that_works_can_be_undone_and_done_again(machine: PrivateMachine) -> None:
    assert installs("0") and installs("old", files={"/etc/deleted": ""})
    Path("/etc/deleted").unlink()
    machine.write(KEPT / ".before.new/left")
    machine.write(HOME / ".python-new.new/left")
    machine.write(HOME / ".current.new")
    machine.write(CONFIG.with_name(".config.new"))
    assert installs("new") and not [path for path in all_files() if path.endswith(("left", ".new"))]
    for expected in ("old", "new"):
        assert install.undo(1) and (CONFIG.read_text(), current()) == (expected, f"python-{expected}")
    paths.BEFORE.rename(KEPT / "undoing")  # as an interrupted `undo` leaves it
    add("broken", "x")
    began = time.monotonic()
    assert install.main(["undo", "--timeout", "3000"]) == 1 and current() == "python-old"
    assert time.monotonic() - began > 3000  # on the virtual clock


@pytest.mark.parametrize("change", [{"environment": "python-2"}, {"files": {CONFIG: "2"}}], ids=str)
def test_a_change_of_only_one_part_can_be_undone(change: dict[str, Any]) -> None:
    package("2")
    assert installs("1") and installs("1", **change) and install.undo(1)
    assert (CONFIG.read_text(), current()) == ("1", "python-1")


def test_what_the_machine_had_comes_back_and_foreign_files_stay(machine: PrivateMachine) -> None:
    machine.write(CONFIG, "mine", 0o604)
    for foreign in (HOME / "checkout/notes", MEMBER / "wal", KUBELET / "pods"):
        machine.write(foreign)
    Path("/etc/hardway").mkdir()
    add("active", "x", "y")
    add("enabled", "x")
    before = all_files()
    for version in ("1", "2"):
        assert installs(version, ("x", "y", "z")) and CONFIG.read_text() == version
    assert install.remove() == ["x", "y", "z"]
    assert (CONFIG.read_text(), CONFIG.stat().st_mode & 0o777) == ("mine", 0o604) and all_files() == before
    assert (names("active"), names("enabled")) == (["x", "y"], ["x"])


def test_nothing_is_removed_from_a_machine_without_an_installation(machine: PrivateMachine) -> None:
    machine.write(IMAGES / "of-a-local-cluster.tar")
    for folder in (KUBELET, MEMBER.parent):
        folder.mkdir()
    before = all_files()
    assert install.remove() == [] and all_files() == before and machine.commands() == []


def test_an_installation_of_a_release_without_a_record_is_removed() -> None:
    assert installs("1", WORKER) and installs("2", WORKER)
    add("images", "theirs")
    (KEPT / paths.MADE).unlink()
    assert records.facts([])["ca"] == "our CA"
    install.remove()
    assert not any(map(Path.exists, (HOME, KEPT, CONFIG))) and names("images") == []


@pytest.mark.parametrize("released", [False, True])
def test_a_rotated_key_stays(released: bool, capsys: pytest.CaptureFixture[str]) -> None:
    assert installs("old", files={KEY: "first"})
    if released:
        manifest = paths.read(INSTALLED)
        del manifest["key"]
        INSTALLED.write_text(json.dumps(manifest))
    KEY.write_text("rotated")
    for _ in range(2):  # an equal package does not cost the way back
        assert installs("new", files={KEY: "first"}) and KEY.read_text() == "rotated"
    assert f"kept the edited {KEY}" in capsys.readouterr().out
    assert install.undo(1) and current() == "python-old"
    assert installs("new", files={KEY: "first"}) and KEY.read_text() == "rotated"


def test_an_edit_is_saved_before_it_is_replaced(capsys: pytest.CaptureFixture[str]) -> None:
    def copies() -> dict[str, str]:
        return {path.name: path.read_text() for path in Path("/etc").rglob("*.edited-*")}

    assert installs("1", files={"/etc/x/dropped": "ours"}) and installs("2", files={"/etc/x/dropped": "ours"})
    assert copies() == {}
    Path("/etc/x/dropped").write_text("also mine")
    for text in ("mine", "mine", "mine again"):
        CONFIG.write_text(text)
        assert installs("2") and CONFIG.read_text() == "2"
    assert copies() == {
        "config.edited-1": "mine",
        "config.edited-2": "mine again",
        "dropped.edited-1": "also mine",
    }
    assert f"your version is in {CONFIG}.edited-2" in capsys.readouterr().out


def test_the_facts_have_only_an_edited_key() -> None:
    assert installs(files={KEY: "first"}) and records.facts([])["editedKey"] == ""
    KEY.write_text("rotated")
    assert records.facts([])["editedKey"] == "rotated"


def test_a_key_that_we_wrote_follows_the_package(machine: PrivateMachine) -> None:
    machine.write(KEY, "of another cluster")
    for text in ("first", "second"):
        assert installs(files={KEY: text}) and KEY.read_text() == text
    KEY.write_text("third")
    for text in ("third", "fourth"):  # with the same edit in the package, the file is ours again
        assert installs(files={KEY: text}) and KEY.read_text() == text
    KEY.unlink()
    assert installs(files={KEY: "fourth"}) and KEY.read_text() == "fourth"


@pytest.mark.parametrize("is_written", [False, True])
def test_an_interrupted_change_of_the_key_goes_on(machine: PrivateMachine, is_written: bool) -> None:
    assert installs(files={KEY: "first"})
    folder = package(files={KEY: "second"})
    if is_written:
        machine.install("systemctl", "echo no bus >&2; exit 1")
    else:
        KEY.with_name(f".{KEY.name}.new").mkdir()
    with pytest.raises((OSError, SystemExit), match=r"systemctl daemon-reload: no bus|Is a directory"):
        install.install(folder, 1)
    assert not paths.read(INSTALLED)["works"]
    shutil.rmtree(KEY.with_name(f".{KEY.name}.new"), ignore_errors=True)
    machine.install("systemctl", fakesystem.SYSTEMCTL)
    assert installs(files={KEY: "third"}) and KEY.read_text() == "third"


@pytest.mark.parametrize(
    ("unit", "wanted"),
    [
        ("scheduler", []),
        ("podnetwork", [podnetwork.rules("").splitlines()[1], f"route flush proto {podnetwork.PROTOCOL}"]),
        ("kubeproxy", [f"delete table {each}" for each in (nftables.TABLE, policy.TABLE, *linklocal.TABLES)]),
    ],
)
def test_the_rules_and_routes_of_our_units_go_with_them(
    machine: PrivateMachine, unit: str, wanted: list[str]
) -> None:
    records.take("", [unit])
    install.remove()
    assert [line.partition(" ")[2] for line in machine.commands("nft", "ip")] == wanted
    assert not KEPT.exists()


# -- other programs on the machine -------------------------------------------------------------------------


def shim(machine: PrivateMachine, pid: int, namespace: str, program: str = "", folder: str = "") -> None:
    address = f"{folder or paths.RUNTIME}/containerd.sock"
    words = [program or "/bin/containerd-shim-runc-v2", "-namespace", namespace, "-address", address]
    machine.write(f"/proc/{pid}/cmdline", "\0".join(words))


@pytest.fixture
def sleepers() -> Iterator[list[subprocess.Popen[bytes]]]:
    """Processes that stand for shims and containers."""
    processes = [subprocess.Popen(["sleep", "600"]) for _ in range(3)]
    yield processes
    for process in processes:
        process.kill()
        process.wait()


def test_the_facts_name_what_is_in_the_way(
    machine: PrivateMachine, capsys: pytest.CaptureFixture[str], sleepers: list[subprocess.Popen[bytes]]
) -> None:
    machine.write(KUBELET / "lost+found/file")
    shim(machine, sleepers[0].pid, "moby", folder="/run/docker")
    shim(machine, sleepers[1].pid, "moby", program="ctr")
    facts = printed(capsys, "facts", "ctr", "absent")
    assert (facts["obstacles"], facts["absent"], facts["init"], facts["ca"]) == (
        {},
        ["absent"],
        "systemd",
        "",
    )
    shim(machine, sleepers[2].pid, "moby")
    for path in (KEPT / "pki", MEMBER, KUBELET / "pods"):
        machine.write(path)
    with socket.create_server(("127.0.0.1", 443)) as ours, socket.create_server(("127.0.0.1", 22)):
        machine.write("/proc/1/comm", "haproxy\n")
        Path("/proc/1/fd").mkdir()
        Path("/proc/1/fd/3").symlink_to(f"socket:[{os.fstat(ours.fileno()).st_ino}]")
        Path("/proc/1/fd/4").symlink_to("/dev/null")
        with socket.create_connection(("127.0.0.1", 22)):
            facts = printed(capsys, "facts")
    assert facts["ports"] == {"443": "haproxy", "22": "another program"} and facts["store"]
    assert list(facts["obstacles"]) == ["", "etcdlite", "kubelet", "containerd", "haproxy"]
    with pytest.raises(
        SystemExit, match=r"folder of a cluster; /var/lib/kubelet contains data from another kubelet$"
    ):
        installs(units=["kubelet"])
    assert not CONFIG.exists()


def test_etcds_data_is_no_obstacle_once_it_is_reserved(machine: PrivateMachine) -> None:
    machine.write(CA, "of another cluster")
    KEPT.mkdir()
    assert records.facts([])["ca"] == "" and install.main(["reserve", "our CA"]) == 0
    machine.write(MEMBER / "wal")
    facts = records.facts([])
    assert (facts["obstacles"], facts["ca"], KEPT.stat().st_mode & 0o777) == ({}, "our CA", 0o700)
    add("broken", "x")
    assert not installs("1", ("etcdlite", "x"), environment="") and not HOME.exists()
    assert records.facts([])["active"] == ["etcdlite"]


@pytest.mark.parametrize(("has_file", "runs"), [(True, True), (True, False), (False, True)])
def test_pods_get_the_name_servers_behind_systemd_resolved(
    machine: PrivateMachine, has_file: bool, runs: bool
) -> None:
    if has_file:
        machine.write(paths.RESOLVED)
    add("active", *["systemd-resolved"] * runs)
    assert installs(units=["kubelet"])
    assert paths.RESOLVER.readlink() == (paths.RESOLVED if has_file and runs else Path("/etc/resolv.conf"))


def test_images_are_loaded_once_and_only_ours_are_removed(
    machine: PrivateMachine, capsys: pytest.CaptureFixture[str]
) -> None:
    add("images", "theirs")
    for version in "123":
        images = {"pause.tar": ["pause"], f"dns-{version}.tar": [f"dns:{version}"]}
        assert installs(version, WORKER, images=images, pinning=[["images", "label", "pause", "pinned"]])
    assert names("images") == ["dns:1", "dns:2", "dns:3", "pause", "theirs"]
    assert (fakesystem.STATE / "images/pause").read_text() == "pinned\n"
    assert capsys.readouterr().out.count("loading the image pause") == 1
    assert sum(" label " in line for line in machine.commands("ctr")) == 3
    assert sorted(path.name for path in IMAGES.iterdir()) == ["dns-2.tar", "dns-3.tar", "pause.tar"]
    add("containers", "web")
    add("tasks", "web")
    install.remove()
    assert (names("images"), names("containers"), names("active")) == (["theirs"], [], [])


def test_a_pulled_image_is_told_from_a_preloaded_substitute() -> None:
    rows = {"busybox:1.35": "sha256:a", "busybox@sha256:a": "sha256:a", "busybox:latest": "sha256:b"}
    listing = " ".join(
        f"{name} application/json {digest} 2.1 MiB linux/amd64 -" for name, digest in rows.items()
    )
    tags = ["busybox:1.35", "busybox:latest", "pause:3.9"]
    assert pulled_images(listing.split(), tags) == {"busybox:1.35": "busybox@sha256:a"}


def test_a_containerd_that_does_not_respond_ends_the_installation() -> None:
    add("broken", "containerd")
    add("images", "theirs")
    with pytest.raises(SystemExit, match="containerd is not responding"):
        installs(units=WORKER)
    assert time.monotonic() > paths.TIMEOUT  # on the virtual clock
    (fakesystem.STATE / "broken/containerd").unlink()
    install.remove()
    assert names("images") == ["theirs"]


@pytest.mark.parametrize("other", ["", "data before", "namespace", "folder of a namespace"])
def test_containerds_data_goes_only_if_nobody_else_has_any(machine: PrivateMachine, other: str) -> None:
    data = paths.CONTAINERD / "io.containerd.content"
    if other == "data before":
        machine.write(data)
    assert installs(units=WORKER)
    machine.write(data)
    if other == "folder of a namespace":
        machine.write(paths.CONTAINERD / "io.containerd.runtime.v2.task/moby")
    else:
        add("namespaces", "k8s.io", *["moby"] * (other == "namespace"))
    install.remove()
    assert data.exists() is bool(other)


def test_stop_ends_only_the_pods_containers_and_mounts(
    machine: PrivateMachine, sleepers: list[subprocess.Popen[bytes]]
) -> None:
    assert installs(units=WORKER)
    ours, container, theirs = sleepers
    shim(machine, ours.pid, "k8s.io")
    shim(machine, theirs.pid, "moby")
    machine.write(f"/proc/{ours.pid}/task/{ours.pid}/children", f"{container.pid} ")
    mounts = [KUBELET / "pods/a volume", Path("/run/netns/cni-1"), Path("/run/netns/own"), KUBELET / "kept"]
    spec = {"linux": {"namespaces": [{"path": str(each)} for each in mounts[1:3]]}}
    machine.write(paths.TASKS / "k8s.io/web/config.json", json.dumps(spec))
    for place in mounts[:3]:
        place.mkdir(parents=True)
        linux.mount("tmpfs", place, "tmpfs")
    install.stop()
    assert (ours.wait(10), container.wait(10), theirs.poll()) == (-9, -9, None)
    assert [place.is_mount() for place in mounts[:3]] == [False, False, True]
    assert (names("active"), names("enabled")) == (["containerd"], []), "others use that containerd"
    assert machine.commands("ip") == ["ip link delete cni0"]


def test_a_volume_that_cannot_be_unmounted_keeps_its_data(
    machine: PrivateMachine, capsys: pytest.CaptureFixture[str]
) -> None:
    assert installs(units=["kubelet"])
    machine.install("umount", "exit 1")
    (volume := KUBELET / "pods/volume").mkdir(parents=True)
    linux.mount("tmpfs", volume, "tmpfs")
    for path in (volume / "data", KUBELET / "plugins/file", paths.CNI_CONF):
        machine.write(path)
    (KUBELET / "link").symlink_to(volume)
    install.remove()
    assert list(KUBELET.iterdir()) == [volume.parent] and (volume / "data").exists()
    assert (
        "/var/lib/kubelet/pods was not removed" in capsys.readouterr().err
        and not Path(paths.CNI_CONF).exists()
    )


# -- health ------------------------------------------------------------------------------------------------


class Health(http.server.BaseHTTPRequestHandler):
    """Responds with the status in the path."""

    def do_GET(self) -> None:
        self.send_response(int(self.path[1:]))
        self.end_headers()
        self.wfile.write(b"[+]ping ok\n[-]etcd failed\n" if self.path == "/500" else b"")

    def log_message(self, *_: object) -> None:
        """Keeps the output for the installer."""


def test_units_that_do_not_work_are_named_with_their_logs(
    machine: PrivateMachine, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("no_proxy", "*")
    units = [{"name": code, "health": f"http://127.0.0.1/{code}"} for code in ("200", "204", "403", "500")]
    units += [{"name": "deaf", "health": "http://127.0.0.1:1"}, {"name": "dead", "health": ""}]
    add("active", "200", "204", "403", "500", "deaf")
    machine.write("/var/log/dead.log", "".join(f"{number}\n" for number in range(20)))
    with http.server.HTTPServer(("127.0.0.1", 80), Health) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            assert not services.await_units(units, 1)
        finally:
            server.shutdown()
    assert capsys.readouterr().out.splitlines() == [
        "200 works",
        "204 does not work: responds with 204",
        "403 does not work: responds with 403",
        "500 does not work: responds with 500, since this is not ready: etcd",
        "deaf does not work: [Errno 111] Connection refused",
        "dead does not work: does not run",
        *(f"    {number}" for number in range(12, 20)),
    ]


def test_the_kubelet_can_be_left_to_the_next_run(machine: PrivateMachine) -> None:
    machine.writable(folder := Path(install.__file__).parent)
    package(units=("x", "kubelet"), folder=folder)
    assert install.main(["--timeout", "1", "--without-kubelet"]) == 0
    assert names("active") == names("enabled") == ["x"]
    assert install.main(["--timeout", "1"]) == 0
    assert sorted(names("active")) == sorted(names("enabled")) == ["kubelet", "x"]
    assert machine.commands("systemctl").count("systemctl restart x") == 1
