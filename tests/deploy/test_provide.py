"""`hardway install-packages` on a private machine, whose apt only records what it is asked."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from deploy.system import browserlibs, debs, packages, provide
from deploy.system.packages import Package, Way
from tests.deploy import healthymachine
from tests.support.needs import NOBODY
from tests.support.privatemachine import PrivateMachine

pytestmark = [pytest.mark.medium, pytest.mark.needs("root", "busybox")]
# A package has one program with its name. apt does not know a name that is in the file /run/unknown.
APT_GET = """
for word; do
    case $word in
        Dir::Cache::archives=*) archives=${word#*=};;
        --simulate|--download-only|update) mode=$word;;
        -*|*=*|install) ;;
        *) names="$names $word"; ! grep -qx $word /run/unknown || { echo "E: no $word" >&2; exit 100; };;
    esac
done
for name in $names; do
    case $mode in
        --download-only) echo $name >> /run/downloaded; : > $archives/${name}_1_all.deb;;
        "") install /dev/null /run/private-machine/bin/$name;;
    esac
done
"""
APT_CACHE = r'for n; do :; done; grep -qx $n /run/unknown || printf "$n:\n x\n Candidate: 1\n"'
TAR = 'read name; for last; do :; done; install -D /dev/null "$last/usr/bin/$name"'
DPKG_DEB = '[ "$1" != --fsys-tarfile ] || { name=${2##*/}; echo ${name%%_*}; }'
TOOL = Package("tool", "tool", "is for tests")


@pytest.fixture
def debian(machine: PrivateMachine, monkeypatch: pytest.MonkeyPatch) -> Iterator[PrivateMachine]:
    """The machine has all programs of a cluster, and lacks `envsubst` and `killall` of bare hosts."""
    monkeypatch.setattr(browserlibs, "downloaded", Path)
    with healthymachine.equipped(machine):
        machine.writable("/usr/bin", "/usr/lib", "/usr/share")
        for proof in (*packages.FOR_BARE_HOSTS.values(), "/usr/bin/sudo", "/usr/bin/nslookup"):
            machine.write(proof)
        for name in ("envsubst", "killall"):
            Path("/usr/bin", name).unlink(missing_ok=True)
        for name, script in {"apt-get": APT_GET, "tar": TAR, "dpkg-deb": DPKG_DEB}.items():
            machine.install(name, script)
        machine.install("apt-cache", APT_CACHE)
        machine.install("kubectl", "echo v1.36.0")
        machine.write("/proc/self/uid_map", "0 0 4294967295\n")
        for name in ("unknown", "downloaded"):
            machine.write(f"/run/{name}", "", 0o666)
        yield machine


def downloaded() -> list[str]:
    return Path("/run/downloaded").read_text().split()


@pytest.mark.parametrize(
    ("for_tests", "for_hosts", "names"),
    [
        ([], False, []),
        ([], True, ["gettext-base", "psmisc"]),
        ([TOOL], False, ["systemd"]),
        ([TOOL], True, ["systemd", "gettext-base", "psmisc", "containerd"]),
    ],
)
def test_what_is_unpacked_later_is_downloaded_once(
    debian: PrivateMachine,
    capsys: pytest.CaptureFixture[str],
    for_tests: Sequence[Package],
    for_hosts: bool,
    names: list[str],
) -> None:
    debian.install("tool")
    for _ in range(2):
        assert provide.provide(for_tests=for_tests, for_hosts=for_hosts) == 0
        assert downloaded() == [*debs.WANTED, *names]
    said = capsys.readouterr()
    title = "programs for the tests" if for_tests else "programs"
    assert said.out.startswith(f"{title}: checking the packages for later use\n") and said.err == ""
    assert said.out.endswith("every package is present\n")


@pytest.mark.parametrize(
    ("name", "warning"),
    [
        ("nginx", "the local registry, nginx and the toolbox will need a download"),
        ("systemd", "the unit file tests will lack systemd-analyze"),
        ("gettext-base", "bare hosts will need a download when they first start"),
        ("psmisc", "bare hosts will lack psmisc"),
        ("containerd", "the machine and upgrade tests will lack"),
    ],
)
def test_a_download_for_later_that_fails_is_only_a_warning(
    debian: PrivateMachine, capsys: pytest.CaptureFixture[str], name: str, warning: str
) -> None:
    debian.install("tool")
    debian.write("/run/unknown", f"{name}\n")
    assert provide.provide(for_tests=[TOOL]) == 0
    [said] = capsys.readouterr().err.splitlines()
    assert said.startswith(f"warning: {warning}") and said.endswith(f"no {name}")


def test_root_installs_plain_packages_and_unpacks_services(
    debian: PrivateMachine, capsys: pytest.CaptureFixture[str]
) -> None:
    debian.uninstall("runc", "haproxy", "ipvsadm")
    assert provide.provide(for_hosts=False) == 0
    assert (debian.bin / "runc").exists() and not (debian.bin / "haproxy").exists()
    assert (
        Path(sys.executable).with_name("haproxy").exists()
        and str(Path(sys.executable).parent) in os.get_exec_path()
    )
    assert debian.commands("apt-get")[0] == "apt-get --quiet update"
    assert sum(line.endswith(" haproxy ipvsadm") for line in debian.commands("apt-get")) == 1
    assert capsys.readouterr().out.splitlines()[:5] == [
        "programs: installing runc",
        "installed with apt: runc",
        "programs: downloading packages",
        "programs: unpacking haproxy",
        "programs: unpacking ipvsadm",
    ]


@pytest.mark.parametrize(
    ("name", "for_tests", "code"), [("runc", [], 1), ("curl", [], 0), ("tool", [TOOL], 1), ("haproxy", [], 1)]
)
def test_only_a_package_that_a_cluster_or_the_tests_need_fails_the_command(
    debian: PrivateMachine, capsys: pytest.CaptureFixture[str], name: str, for_tests: list[Package], code: int
) -> None:
    (debian.bin / name).unlink(missing_ok=True)
    debian.write("/run/unknown", f"{name}\n")
    assert provide.provide(for_tests=for_tests, for_hosts=False) == code
    said = capsys.readouterr()
    assert said.err.startswith(f"absent: {name} (") and said.err.endswith(f"no {name}\n")
    assert not [words for words in ("every package", "installed with", "downloading") if words in said.out]


@pytest.mark.parametrize(("for_tests", "code"), [([], 0), ([TOOL], 1)])
def test_without_apt_a_cluster_can_do_without_containerd_but_the_tests_cannot(
    debian: PrivateMachine, capsys: pytest.CaptureFixture[str], for_tests: list[Package], code: int
) -> None:
    debian.install("tool")
    debian.uninstall("apt-get", "containerd")
    provide.provide_ahead()
    assert capsys.readouterr().out == "" and provide.provide(for_tests=for_tests) == code
    assert capsys.readouterr().err.endswith("package manager; Debian calls it containerd\n")


def test_a_user_is_told_how_to_install_what_cannot_be_unpacked(
    debian: PrivateMachine, capsys: pytest.CaptureFixture[str]
) -> None:
    debian.uninstall("faketime")
    with debian.as_user(NOBODY):
        provide.provide(for_hosts=False)
    assert (
        "installing it needs root; to install it yourself: sudo apt-get install faketime"
        in capsys.readouterr().err
    )


def test_a_package_is_unpacked_under_its_former_name(debian: PrivateMachine) -> None:
    debian.write("/run/unknown", "new\n")
    renamed = Package("new", "old", "is for tests", way=Way.UNPACK, formerly="old")
    assert provide.provide(for_tests=[renamed], for_hosts=False) == 0


def test_the_step_ahead_leaves_kubectl_for_later(
    debian: PrivateMachine, capsys: pytest.CaptureFixture[str]
) -> None:
    debian.uninstall("kubectl", "runc")
    umask = os.umask(0o077)
    provide.main()
    assert os.umask(umask) == 0o022
    assert (debian.bin / "runc").exists() and not packages.KUBECTL.present()
    assert downloaded()[-2:] == ["gettext-base", "psmisc"]
    assert "Debian packages: downloading packages for later use" in capsys.readouterr().out
