"""A bare host gets the files of a fresh installation, and cannot change the machine's kernel."""

from __future__ import annotations

import ctypes
import errno
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from componentbase import linux
from deploy.bare import aptkey, boot, isolation, layout, provision
from deploy.bare.layout import KEYS, OWN, PACKAGES, UNITS
from tests.support.privatemachine import PrivateMachine

pytestmark = pytest.mark.needs("root")
PROXY = UNITS / "containerd.service.d/hardway-proxy.conf"
AUTHORITIES = Path(provision.AUTHORITIES)


@pytest.fixture
def host(machine: PrivateMachine) -> PrivateMachine:
    """The tree of a host before its first boot. It still shows the machine's settings and units."""
    machine.writable("/usr")
    machine.empty("/etc", "/root", "/opt", "/var/log", "/usr/sbin", UNITS.parent, "/usr/share/dbus-1")
    if not Path("/lib").is_symlink():
        machine.writable("/lib")
    for path in ("/etc/shadow", "/etc/services", "/etc/vim/vimrc", "/root/secret", UNITS / "cron.service"):
        machine.write(path, "of the machine")
    machine.write(UNITS / "basic.target", "old")
    Path("/etc/alternatives").symlink_to("vim")
    for name in ("ca.pem", "ssh.pub", "ssh-key.pem"):
        machine.write(KEYS / name, name)
    machine.write(KEYS / layout.TRUSTED, "ca.pem")
    machine.write(KEYS / layout.PROXY_DROP_IN, "")
    machine.write(KEYS / layout.VERSION_DROP_IN, "version")
    return machine


def reboot(name: str) -> None:
    """The mounts of a boot end with it."""
    for folder in reversed(provision.REPLACED):
        linux.unmount(folder, linux.MNT_DETACH)
    linux.mount("tmpfs", "/etc", "tmpfs")
    provision.install(name)


def test_a_host_of_an_earlier_release_trusts_the_stored_apt_key(host: PrivateMachine) -> None:
    aptkey.ensure(KEYS)
    provision.install("server")
    (keyring := Path("/etc/apt/keyrings/kubernetes.gpg")).parent.mkdir(parents=True, exist_ok=True)
    keyring.write_bytes(derived := bytes.fromhex("990033046553f10016"))
    reboot("server")
    assert keyring.read_bytes() == derived + aptkey.public(KEYS, armored=False)


def mode(path: str | Path) -> int:
    return Path(path).stat().st_mode & 0o777


@pytest.mark.parametrize("name", ["jumpbox", "server"])
def test_a_host_has_its_own_settings_and_only_listed_ones_of_the_machine(
    host: PrivateMachine, name: str
) -> None:
    host.writable(provision.FILES)
    for file in ("etc/passwd", "modprobe"):
        (provision.FILES / file).chmod(0o600)
    provision.install(name)
    assert not any(map(os.path.exists, ("/etc/shadow", "/root/secret", UNITS / "cron.service")))
    assert Path("/etc/services").read_text() == Path("/etc/vim/vimrc").read_text() == "of the machine"
    assert Path("/etc/alternatives").readlink() == Path("vim")
    assert Path("/etc/hostname").read_text() == f"{name}\n" and name in Path("/etc/hosts").read_text()
    assert Path("/etc/systemd/system/sshd.service").resolve() == UNITS / "ssh.service"
    assert Path("/root/.ssh/authorized_keys").read_text() == "ssh.pub"
    assert Path("/etc/ssh/agent_key").exists() is (name == "jumpbox")
    assert Path("/usr/local/share/ca-certificates/hardway.crt").read_text() == AUTHORITIES.read_text()
    assert Path(f"{UNITS}.conf.d/hardway-version.conf").read_text() == "version"
    assert all(map(os.path.isdir, (*provision.FOLDERS, "/var/log/journal", "/lib/modules")))
    places = ("/root", "/root/.ssh", "/etc/passwd", UNITS / "ssh.service", "/usr/sbin/modprobe")
    assert list(map(mode, places)) == [0o700, 0o700, 0o644, 0o644, 0o755]
    assert Path("/proc/self/mounts").read_text().count(" /etc ") == 1


def test_a_reboot_keeps_the_users_changes_and_renews_the_machines_units(host: PrivateMachine) -> None:
    provision.install("server")
    host.write("/etc/hostname", "renamed")
    (UNITS / "basic.target").unlink()
    (UNITS / "basic.target").symlink_to("/etc/hostname")
    reboot("server")
    assert Path("/etc/hostname").read_text() == "renamed"
    assert (UNITS / "basic.target").read_text() == "old" and not (UNITS / "basic.target").is_symlink()


def test_an_interrupted_first_boot_is_repeated(host: PrivateMachine) -> None:
    provision.install("server")
    (OWN / "installed").unlink()
    reboot("node-0")
    assert Path("/etc/hostname").read_text() == "node-0\n"


def test_packages_and_tools_fill_only_the_machines_gaps(host: PrivateMachine) -> None:
    for path in ("usr/sbin/present", "usr/sbin/sshd", "usr/share/doc/made-up/copyright", "opt/file"):
        host.write(PACKAGES / "ssh" / path, "of the package")
    (PACKAGES / "ssh/var").symlink_to("opt")
    Path("/usr/share/doc").mkdir(exist_ok=True)
    host.hide_programs()
    host.write("/usr/sbin/present", "of the machine")
    for name in ("nft", "conntrack", "iptables"):
        for folder in ("/usr/bin", "/usr/local/bin"):
            Path(folder, name).unlink(missing_ok=True)
    host.install("/usr/sbin/conntrack")
    tools = [host.install(name) for name in ("nft", "conntrack")]
    provision.install("server")
    assert [Path("/usr/sbin", name).read_text()[7:] for name in ("present", "sshd")] == ["machine", "package"]
    assert not Path("/usr/share/doc/made-up").exists() and not Path("/var/file").exists()
    assert Path("/usr/sbin/nft").readlink() == tools[0] and not Path("/usr/sbin/conntrack").is_symlink()
    assert not os.path.lexists("/usr/sbin/iptables")
    assert Path("/usr/sbin/reboot").readlink() == Path("/usr/bin/systemctl")


def test_python_stays_visible_below_a_replaced_folder(
    host: PrivateMachine, monkeypatch: pytest.MonkeyPatch
) -> None:
    for path in ("/root/checkout/module.py", "/root/library.zip"):
        host.write(path)
    monkeypatch.syspath_prepend("/root/checkout")
    sys.path.append("/root/library.zip")
    provision.install("server")
    assert Path("/root/checkout/module.py").exists() and not Path("/root/secret").exists()


def test_egress_adds_the_machines_authorities_and_proxy_unless_the_user_has_other_plans(
    host: PrivateMachine,
) -> None:
    host.write(KEYS / layout.TRUSTED, "all authorities")
    host.write(KEYS / layout.PROXY_DROP_IN, "[Service]")
    provision.install("server")
    assert (AUTHORITIES.read_text(), PROXY.read_text()) == ("all authorities", "[Service]")
    host.write(KEYS / layout.PROXY_DROP_IN, "")
    host.write(AUTHORITIES, "the user's list")
    reboot("server")
    assert AUTHORITIES.read_text() == "the user's list" and not PROXY.exists()
    AUTHORITIES.unlink()
    reboot("server")
    assert not AUTHORITIES.exists()


def test_a_host_can_neither_set_the_clock_nor_load_modules() -> None:
    def restricted() -> tuple[int, int, int, str]:
        """Only this thread loses its privileges. Its call of adjtimex(2) only reads."""
        libc, reads = ctypes.CDLL(None, use_errno=True), ctypes.create_string_buffer(512)
        before = libc.adjtimex(reads)
        isolation.drop_privileges()
        return before, libc.adjtimex(reads), ctypes.get_errno(), Path("/proc/thread-self/status").read_text()

    with ThreadPoolExecutor(1) as pool:
        before, after, error, status = pool.submit(restricted).result()
    assert before >= 0 and (after, error) == (-1, errno.EPERM)
    allowed = int(status.partition("CapBnd:")[2].split()[0], 16)
    assert [name for name, number in isolation.DROPPED.items() if allowed >> number & 1] == []


@pytest.mark.usefixtures("machine")
def test_the_boot_program_refuses_to_run_outside_of_a_host() -> None:
    with pytest.raises(SystemExit, match="can only run on a host"):
        boot.main(["/cgroup"])
