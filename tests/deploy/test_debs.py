"""Debian packages without installing them. The real apt-get reads a repository in a folder of the test."""

from __future__ import annotations

import hashlib
import shutil
import socket
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from deploy.system import apt, browserlibs, debs, newer, packages, pinned, provide, searchpath
from deploy.system.debs import DebError
from deploy.system.packages import Package, Way
from tests.programs import pins

pytestmark = [pytest.mark.slow, pytest.mark.needs("apt")]

DEPENDS = {
    "web": "libweb1 (>= 1), helper",
    "libweb1": "libdeep1",
    "libdeep1": "",
    "helper": "",
    "other": "",
    "fresh": "old (>= 1)",
    "old": "",
    "rival": "",
    "client": "daemon",
    "daemon": "",
    "tool": "libtool1",
    "libtool1": "",
}
FIELDS = {"rival": "Conflicts: old\n"}
FILES = {
    "daemon": {"DEBIAN/postinst": "#!/bin/sh\ndeb-systemd-helper enable daemon.service\n"},
    "tool": {"usr/sbin/tool": '#!/bin/sh\necho "$1" "$(ls "$LD_LIBRARY_PATH")"\n', "usr/bin/python": ""},
    "libtool1": {"usr/lib/x86_64-linux-gnu/libtool.so.1": ""},
}
INSTALLED = "Package: old\nStatus: install ok installed\nVersion: 0.9\nArchitecture: all\nDescription: test\n"


def package(repository: Path, name: str, version: str = "1") -> str:
    """Build a package with one file. Returns its entry for the index."""
    tree, file = repository / name, repository / f"{name}_{version}_all.deb"
    fields = f"Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: test\nDescription: test\n"
    fields += f"Depends: {DEPENDS[name]}\n" if DEPENDS[name] else ""
    fields += FIELDS.get(name, "")
    for path, text in {"DEBIAN/control": fields, f"usr/{name}": name, **FILES.get(name, {})}.items():
        (tree / path).parent.mkdir(0o755, parents=True, exist_ok=True)
        (tree / path).write_text(text)
        (tree / path).chmod(0o755)
    subprocess.run(["dpkg-deb", "-Znone", "--build", tree, file], check=True, capture_output=True)
    digest = hashlib.sha256(file.read_bytes()).hexdigest()
    return f"{fields}Filename: {file.name}\nSize: {file.stat().st_size}\nSHA256: {digest}\n"


@pytest.fixture
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, no_shared_downloads: None) -> Path:
    """The only source of a machine whose lists are empty."""
    folder, etc = tmp_path / "repository", tmp_path / "etc"
    for each in (folder, etc, tmp_path / "lists"):
        each.mkdir()
    (folder / "Packages").write_text("\n".join(package(folder, name) for name in DEPENDS))
    (etc / "sources.list").write_text(f"deb [trusted=yes] copy:{folder} ./\n")
    (etc / "status").write_text(INSTALLED)
    (etc / "config").write_text(
        f'Dir::Etc "{etc}"; Dir::State::lists "{tmp_path}/lists"; Dir::Cache "{tmp_path}";'
        f'Dir::State::status "{etc}/status";'
    )
    monkeypatch.setenv("APT_CONFIG", str(etc / "config"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.delenv("HARDWAY_OUTSIDE", raising=False)
    monkeypatch.setattr(debs, "STATUS", etc / "status")
    monkeypatch.setattr(debs, "WANTED", ("web", "other"))
    return folder


@pytest.fixture
def installed(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The packages that apt was asked to install. Nothing is installed on the machine."""
    recorded: list[str] = []
    monkeypatch.setattr(apt, "_install", lambda names, archives: recorded.extend(names) or 0)
    return recorded


@pytest.fixture
def require_only(monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Make set-up provide only the given packages, and no newer versions of the machine's programs."""
    monkeypatch.setattr(newer, "programs", list)
    monkeypatch.setattr(browserlibs, "downloaded", Path)
    return lambda *wanted: monkeypatch.setattr(packages, "PACKAGES", wanted)


def test_what_was_downloaded_is_unpacked_offline_with_its_libraries(
    repository: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert debs.download_wanted() == ""
    shutil.rmtree(repository)
    monkeypatch.setenv("HARDWAY_OUTSIDE", "none")
    assert debs.download_wanted() == ""
    tree = debs.unpacked("web")
    assert sorted(path.name for path in (tree / "usr").iterdir()) == ["libdeep1", "libweb1", "web"]
    assert tree.parent == debs.SHARED


@pytest.mark.usefixtures("repository")
def test_several_at_once_get_one_tree_in_a_folder_that_they_can_write_to(tmp_path: Path) -> None:
    debs.SHARED.touch()  # nobody can write below a file
    with ThreadPoolExecutor(3) as pool:
        (tree,) = set(pool.map(debs.unpacked, ["other"] * 3))
    assert (tree / "usr/other").read_text() == "other"
    assert tree.parent == tmp_path / "cache/hardway/debs"
    assert sorted(path.name.partition("-")[0] for path in tree.parent.iterdir()) == ["download", "tree"]


def test_ssh_is_unpacked_with_the_package_that_has_its_key_generator() -> None:
    depends = "openssh-common (= 1:10.6p1-1), systemd | systemd-sysusers, libc6 (>= 2.42)"
    assert debs.libraries_in(depends) == ["openssh-common", "libc6"]


def test_errors_name_the_cause(repository: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(DebError, match=r"package absent: .*Unable to locate package absent"):
        debs.unpacked("absent")
    with pytest.raises(DebError, match="not a valid Debian package name"):
        debs.unpacked("--purge")
    shutil.rmtree(repository)
    assert "Failed to fetch" in debs.download_wanted()
    assert list(debs.SHARED.iterdir()) == []
    monkeypatch.setenv("HARDWAY_OUTSIDE", "none")
    with pytest.raises(DebError, match="not downloaded, and HARDWAY_OUTSIDE is none"):
        debs.unpacked("web")


@pytest.mark.usefixtures("repository", "installed")
def test_no_download_has_a_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    deadlines: list[float | None] = []
    real_run = subprocess.run

    def run(command: list[str], **options: Any) -> Any:
        if {"update", "--download-only"}.intersection(command):
            deadlines.append(options.get("timeout"))
        return real_run(command, **options)

    monkeypatch.setattr(subprocess, "run", run)
    assert debs.download_wanted() == ""  # it tries the empty lists, fetches its own, and tries again
    apt.update()
    assert apt.add(["web"]) == {}
    assert deadlines == [None] * 5


@pytest.mark.usefixtures("repository")
def test_a_download_from_a_silent_server_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    limit = f"Timeout={debs.SILENCE_SECONDS}"
    monkeypatch.setattr(debs, "APT", [word.replace(limit, "Timeout=1") for word in debs.APT])
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        (tmp_path / "etc/sources.list").write_text(f"deb [trusted=yes] {url} ./\n")
        assert f"Failed to fetch {url}" in debs.download_wanted()


@pytest.mark.usefixtures("repository")
@pytest.mark.parametrize(
    ("in_13", "in_14", "outcome"),
    [
        ("3.5.16", "3.5.30", "3.5.30"),
        ("3.5.16", "3.6.9", "3.5.16"),
        ("3.4.23", "3.6.9", "Debian 14: .* was not found; Debian 13: .* was not found"),
        ("3.5.16", "", "Failed to fetch"),  # an outage is no reason to take an older version
    ],
)
def test_debian_13_serves_a_pin_that_debian_14_has_left_behind(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, in_13: str, in_14: str, outcome: str
) -> None:
    archive = tmp_path / "archive"
    for codename, version in (("trixie", in_13), ("forky", in_14)):
        if version:
            monkeypatch.setitem(FILES, "other", {"version": version})
            (index := archive / f"dists/{codename}/main/binary-all").mkdir(parents=True)
            (index / "Packages").write_text(package(archive, "other", version))
    monkeypatch.setenv("HARDWAY_DEBIAN_MIRROR", f"[trusted=yes arch=all] copy:{archive}")
    monkeypatch.setattr(pinned, "KEYRING", "dev/null")
    source = pins.Debian14(("other=3.5.*",), "other_*.deb")
    if outcome[0].isdigit():
        assert (pinned.fetch(source) / "version").read_text() == outcome
    else:
        with pytest.raises(pinned.FetchError, match=outcome):
            pinned.fetch(source)


@pytest.mark.usefixtures("repository")
def test_an_installed_package_serves_too() -> None:
    assert debs.unpacked("dpkg") == Path("/")


@pytest.mark.usefixtures("repository")
def test_only_a_package_that_just_adds_files_is_installed(installed: list[str]) -> None:
    apt.update()
    assert apt.add(["web", "fresh", "rival", "client", "absent"]) == {
        "fresh": "that would replace or remove old",
        "rival": "that would replace or remove old",
        "client": "that would add the services of daemon",
        "absent": "apt-get: Unable to locate package absent",
    }
    assert installed == ["web"]
    assert [apt.candidate(name) for name in ("old", "absent", "ol.")] == ["1", "", ""]


def test_a_package_that_cannot_be_looked_at_is_not_installed(
    repository: Path, tmp_path: Path, installed: list[str]
) -> None:
    (tmp_path / "etc/sources.list").write_text(f"deb [trusted=yes] file:{repository} ./\n")
    apt.update()
    assert apt.add(["client"]) == {"client": "cannot determine whether daemon would add a service"}
    assert installed == []


@pytest.mark.usefixtures("repository")
@pytest.mark.parametrize(("uid", "way"), [(0, Way.UNPACK), (1000, Way.EITHER)])
def test_a_service_and_the_packages_of_a_user_are_unpacked_and_run_with_their_libraries(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    installed: list[str],
    require_only: Callable[..., None],
    uid: int,
    way: Way,
) -> None:
    python = tmp_path / "an environment/python"
    python.parent.mkdir()
    python.write_text("the user's")
    monkeypatch.setattr(searchpath.sys, "executable", str(python))
    require_only(Package("tool", "tool", "helps", way=way))
    monkeypatch.setattr(packages.os, "geteuid", lambda: uid)
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    assert provide.provide() == 0
    assert packages.which("tool") == str(python.with_name("tool"))
    assert packages.says("tool", "a b") == "a b libtool.so.1\n"
    assert (origin := searchpath.origin("tool")) and origin[1] == "usr/sbin/tool"
    assert python.read_text() == "the user's"
    assert installed == []


@pytest.mark.usefixtures("repository")
def test_a_package_that_apt_lacks_does_not_hold_back_the_others(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    require_only: Callable[..., None],
    capsys: pytest.CaptureFixture[str],
) -> None:
    wanted = [Package(name, name, "helps", way=Way.UNPACK) for name in ("unknown", "tool")]
    (tmp_path / "bin").mkdir()
    monkeypatch.setattr(searchpath.sys, "executable", str(tmp_path / "bin/python"))
    require_only(*wanted)
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    assert provide.provide(for_hosts=False) == 1
    assert packages.which("tool") == str(tmp_path / "bin/tool")
    assert "absent: unknown (helps)" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("optional", "runtime", "code"), [(False, "", 1), (True, "", 0), (False, "containerd", 0)]
)
def test_without_apt_the_missing_programs_are_named(
    monkeypatch: pytest.MonkeyPatch,
    require_only: Callable[..., None],
    capsys: pytest.CaptureFixture[str],
    optional: bool,
    runtime: str,
    code: int,
) -> None:
    lacking = Package("some-tools", "some-tool", "helps", runtime, optional=optional)
    require_only(lacking)
    monkeypatch.setenv("PATH", "/absent")
    assert provide.provide() == code
    assert (
        "absent: some-tool (helps): install it with this machine's package manager" in capsys.readouterr().err
    )
