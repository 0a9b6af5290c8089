"""A bare host behaves like a machine of its own, and leaves the real one alone."""

from __future__ import annotations

import errno
import os
import platform
import pty
import shlex
import subprocess
import sys
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from deploy.bare import isolation, selftest
from deploy.bare.access import BareHost
from deploy.system import cgroups
from tests.bare.hosts import Hosts, raised
from tests.support.polling import poll

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(2),
    pytest.mark.needs("root"),
    pytest.mark.timeout(600),
]

UNIT = """\
cd /etc/systemd/system
mkdir demo.service.d
echo WORD=from-a-file > /etc/default/demo
printf '[Service]\\nEnvironmentFile=/etc/default/demo\\n' > demo.service.d/word.conf
cat > demo.service <<'END'
[Service]
Type=notify
NotifyAccess=all
Restart=on-failure
ExecStart=/bin/sh -c 'echo ${WORD}; systemd-notify --ready; exec sleep infinity'
[Install]
WantedBy=multi-user.target
END
systemctl daemon-reload
systemctl enable --now demo
systemctl kill --signal KILL demo
eventually sh -c 'test $(journalctl -u demo | grep -c from-a-file) = 2'
eventually systemctl status demo
"""


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    with raised(tmp_path_factory.mktemp("bare")) as made:
        yield made
    assert not made.state.root.exists() and not made.state.run.exists()
    assert [root for root in cgroups.find().everywhere if Path(f"{root}{made.state.cgroup}").exists()] == []
    assert made.state.id not in Path("/proc/self/mounts").read_text()


def until(condition: Callable[[], bool]) -> None:
    poll(condition, 120, pause=0.5)


def test_only_the_listed_services_run(hosts: Hosts) -> None:
    script = (
        "systemctl is-system-running --wait; systemctl --type service --plain --no-legend | cut -d . -f 1"
    )
    services = ["dbus", "ssh", "systemd-journal-flush", "systemd-journald", "systemd-sysctl"]
    assert hosts.sh("server", script).split() == ["running", *services]


def test_a_unit_of_the_reader_runs(hosts: Hosts) -> None:
    assert "active (running)" in hosts.sh("node-0", UNIT)


@pytest.mark.parametrize("way", ["bash", "ssh -T jumpbox"])
def test_the_kernel_of_the_machine_is_out_of_reach(hosts: Hosts, way: str) -> None:
    """Only looks, so that a broken guard harms nothing."""

    def there(script: str) -> str:
        return hosts.sh("jumpbox", f"{way} <<'END'\n{script}\nEND")

    skipped = "-path /proc/sys/net -prune -o -path /sys/fs/cgroup -prune"
    kinds = there(f"find /proc/sys /sys {skipped} -o -type f -writable -exec stat -f -c %T {{}} +")
    assert set(kinds.split()) == {"tmpfs"}
    assert there("find /dev -type b; swapon --show") == ""
    assert there("find /sys/fs/cgroup -name hardway") == ""
    capabilities = int(there("grep CapPrm /proc/self/status").split()[1], 16)
    assert [name for name, bit in isolation.DROPPED.items() if capabilities >> bit & 1] == []
    assert "Not superuser" in there("touch no-swap; swapoff no-swap 2>&1 || true")  # else: Invalid argument


def test_no_call_sets_the_clock(hosts: Hosts) -> None:
    """Each call gets a bad pointer, which the kernel would refuse with EFAULT."""
    column = isolation.PROCESSORS.index(platform.machine())
    for name in ("settimeofday", "adjtimex", "clock_settime", "clock_adjtime"):
        call = f"CDLL(None, use_errno=True).syscall({isolation.DENIED[name][column]}, 0, 1)"
        script = f"{shlex.quote(sys.executable)} -c 'from ctypes import *; {call}; print(get_errno())'"
        assert int(hosts.sh("server", script)) == errno.EPERM, name


def test_a_program_that_needs_more_than_its_file_is_named(hosts: Hosts, tmp_path: Path) -> None:
    (tmp_path / "kubectl").write_text("#!/bin/sh\necho 'cannot find the snap' >&2; exit 1")
    said = hosts.must("up", "--programs", str(tmp_path))
    assert "kubectl does not run on the hosts (cannot find the snap)" in said
    (tmp_path / "kubectl").unlink()
    assert "does not run" not in hosts.must("up", "--programs", str(tmp_path))


def test_a_bus_without_its_user_is_named(hosts: Hosts) -> None:
    hosts.sh("node-0", "sed -i '/bus:/d' /etc/passwd; systemctl restart dbus")
    hosts.sh("node-0", "eventually systemctl is-failed dbus")
    (warning,) = selftest.failed_services(BareHost(hosts.state, "node-0"))
    assert "dbus has failed on node-0" in warning and "user" in warning


def test_the_work_of_a_reader_is_not_replaced_by_a_cluster(hosts: Hosts, tmp_path: Path) -> None:
    (tmp_path / "kubeadm").write_text("#!/bin/sh")
    hosts.sh("server", "touch /etc/systemd/system/etcd.service")
    assert "has a cluster that you built" in hosts.tool(
        "bare", "up", "--kubeadm", "--programs", str(tmp_path), code=1
    )
    assert "Nothing was changed" in hosts.tool("bare", "reset", code=1)
    assert "no cluster yet" in hosts.tool("kubeconfig", code=1)
    hosts.sh("server", "rm /etc/systemd/system/etcd.service")


def test_the_tools_of_the_guides_run(hosts: Hosts) -> None:
    assert "10.240.0.21" in hosts.sh("server", "sudo killall -0 sshd; nslookup cluster-endpoint")
    hosts.sh("server", "update-ca-certificates; curl -fsS https://registry.k8s.io/v2/pause/manifests/3.10")


def test_modprobe_names_a_module_that_the_machine_lacks(hosts: Hosts) -> None:
    hosts.must("exec", "server", "--", "/sbin/modprobe", "-a", "overlay", "br-netfilter")
    done = hosts.hardway("exec", "server", "--", "modprobe", "no-such")
    assert done.returncode == 1 and "`sudo modprobe no_such` on the machine" in done.stderr


def test_up_opens_a_shell_on_a_terminal(hosts: Hosts) -> None:
    screen, terminal = pty.openpty()
    os.write(screen, b"exit $(hostname | wc -c)\n")
    try:
        code = subprocess.call(
            hosts.line("up"), stdin=terminal, stdout=terminal, stderr=terminal, timeout=300
        )
        assert code == len("jumpbox\n") and b"root@jumpbox:~#" in os.read(screen, 1 << 16)
    finally:
        os.close(screen)
        os.close(terminal)


def test_a_copy_overwrites_nothing(hosts: Hosts, tmp_path: Path) -> None:
    (folder := tmp_path / "-my guide").mkdir()
    for name in ("edited", "new"):
        (folder / name).write_text("given\n")
    hosts.sh("jumpbox", "mkdir './-my guide'; echo mine > './-my guide/edited'")
    hosts.must("up", "--copy", str(folder))
    assert hosts.sh("jumpbox", "cat './-my guide'/*") == "mine\ngiven\n"


def test_work_stays_on_its_host_through_reboot_and_poweroff(hosts: Hosts) -> None:
    host, name = BareHost(hosts.state, "node-1"), uuid.uuid4().hex
    files = [f"{folder}/{name}" for folder in ("/etc", "/root", "/bin", "/usr/local/bin", "/opt", "/var/lib")]
    hosts.sh("node-1", f"touch {' '.join(files)} /run/{name}; hostnamectl set-hostname renamed")
    assert not any(map(os.path.exists, files))

    host.run(["reboot"])
    until(lambda: hosts.hardway("exec", "node-1", "--", "test", "!", "-e", f"/run/{name}").returncode == 0)
    hosts.sh("node-1", "systemctl is-system-running --wait")
    host.run(["poweroff"])
    until(lambda: not host.control.is_up())
    hosts.must("up")
    assert hosts.sh("node-1", f"cat {' '.join(files)}; hostname") == "renamed\n"
