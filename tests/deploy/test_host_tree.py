"""A host sees only the listed files of the machine and keeps its writes to itself, with root and without.

The machine is a mount namespace with a folder TOP of its own. That has the user's home, the state and
other mounts.
"""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from deploy.topology import TOPOLOGIES
from tests.deploy.waiting import eventually
from tests.support import elsewhere

pytestmark = [pytest.mark.needs("root", "ip"), pytest.mark.slow, pytest.mark.minutes(2)]
# The mount must not hide the checkout.
TOP = "/media" if any(path.is_relative_to("/srv") for path in elsewhere.interpreter()) else "/srv"
MACHINE = f"""
mount --bind "$0" {TOP} && mount --make-shared {TOP} && cd {TOP}
mkdir -p home/project home/out 'home/usb, disk' closed && chmod 700 closed && ln -s home/project link
mount -t tmpfs usb 'home/usb, disk' && echo photo > 'home/usb, disk/photo'
mkdir home/project/inner && mount -t tmpfs inner home/project/inner
mkdir home/plain && echo first > home/plain/file && echo first > home/project/file && echo rc > home/.rc
chown -R "$1:$1" home
"""
PLACES = (
    "/data",
    "/mnt/data",
    "/usr/local/bin",
    "/var/tmp",
    "/dev/shm",
    f"{TOP}/home/plain",
    f"{TOP}/home/.kube",
)


@dataclass
class Machine:
    """The simulated machine, and the prefix for the commands of the cluster's owner."""

    front: list[str]
    owner: list[str]
    folder: Path
    python: str = sys.executable

    def sh(self, script: str) -> str:
        return elsewhere.run([*self.owner, "sh", "-ec", script])

    def bare(self, *words: str) -> None:
        where = [f"{TOP}/lab.yaml", f"{TOP}/home/state"]
        elsewhere.run([*self.owner, self.python, "-m", "tests.deploy.bare", *where, *words])

    def hardway(self, *words: str) -> subprocess.CompletedProcess[str]:
        where = ["--topology", f"{TOP}/lab.yaml", "--state", f"{TOP}/home/state"]
        argv = [*self.owner, self.python, "-m", "hardway", *where, *words]
        return subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)

    def on(self, host: str, script: str) -> str:
        done = self.hardway("exec", host, "--", "sh", "-ec", script)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def share(self, *shares: dict[str, object]) -> None:
        document = yaml.safe_load((self.folder / "lab.yaml").read_text())
        (self.folder / "lab.yaml").write_text(yaml.safe_dump({**document, "shares": list(shares)}))

    def name(self, *paths: str) -> None:
        """Let the topology name these paths of the machine, so that the workers see them."""
        document = yaml.safe_load((self.folder / "lab.yaml").read_text())
        units = {"kubelet": {"flags": {"pod-manifest-path": ",".join(paths)}}}
        (self.folder / "lab.yaml").write_text(yaml.safe_dump({**document, "units": units}))

    def files(self) -> str:
        listing = f"find {TOP} -path {TOP}/home/state -prune -o -type f -exec md5sum {{}} + | sort"
        return elsewhere.run([*self.front, "sh", "-c", f"{listing}; grep -v ' /run/' /proc/self/mounts"])


@pytest.fixture(params=[0, elsewhere.USER], ids=["root", "user"])
def machine(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Machine]:
    document = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())
    (tmp_path / "lab.yaml").write_text(yaml.safe_dump({**document, "localRegistry": "none"}))
    tmp_path.chmod(0o755)
    with elsewhere.machine(reachable=[tmp_path]) as front:
        elsewhere.run([*front, "sh", "-ec", MACHINE, str(tmp_path), str(request.param)])
        user = elsewhere.as_user(Path(f"{TOP}/home")) if request.param else ["env", f"HOME={TOP}/home"]
        made = Machine(front, [*front, *user, "HARDWAY_OUTSIDE=none"], tmp_path)
        try:
            yield made
        finally:
            made.bare("down")


def test_a_python_whose_prefix_is_the_home_folder_works_and_reveals_nothing_else(machine: Machine) -> None:
    home, libraries = f"{TOP}/home", sysconfig.get_path("purelib")
    machine.sh(
        f"cd {home}; {sys.executable} -m venv --without-pip .; mkdir .docker; touch .docker/config.json; "
        f"cd lib/python*/site-packages; printf '%s\\n' {libraries} {elsewhere.ROOT} > hardway.pth"
    )
    machine.python = f"{home}/bin/python"
    machine.bare("up", "worker-0")
    seen = machine.on("worker-0", f"python -c 'import sys, grpc, kubelet; print(sys.prefix)'; ls -A {home}")
    assert set(seen.split()) - {"lib64"} == {home, "bin", "lib", "pyvenv.cfg"}
    assert machine.on("worker-0", f"find {elsewhere.ROOT} -maxdepth 1 -name .git -o -name README.md") == ""


def test_writes_stay_on_the_host_until_clean(machine: Machine) -> None:
    machine.name(f"{TOP}/home")
    before, name = machine.files(), f"hardway-test-{os.getpid()}"
    machine.bare("up", "worker-0", "worker-1")
    files = [f"{place}/{name}" for place in PLACES]
    write = f"mkdir -p {' '.join(PLACES)}; echo x | tee {' '.join(files)}"
    machine.on("worker-0", f"{write}; cd {TOP}/home; rm usb*/photo; echo more >> plain/file")
    anywhere = f"for file in {' '.join(files)}; do test ! -e $file || echo $file; done"
    assert machine.sh(anywhere) == "" and machine.files() == before
    seen = machine.on(
        "worker-1", f"{anywhere}; cat {TOP}/home/project/file {TOP}/home/usb*/photo {TOP}/home/.rc"
    )
    assert seen == "first\nphoto\nrc\n"
    machine.bare("down")
    machine.bare("up", "worker-0")
    seen = machine.on("worker-0", f"{anywhere}; cat {TOP}/home/plain/file; ls {TOP}/home/usb*")
    assert seen.split() == [*(file for file in files if "/shm/" not in file), "first", "more"]
    assert machine.hardway("clean").returncode == 0
    assert machine.sh(f"ls {TOP}/home").count("state") == 0 and machine.files() == before


def test_a_host_follows_a_file_that_the_topology_names(machine: Machine) -> None:
    machine.name(f"{TOP}/link/file")
    machine.bare("up", "worker-0")
    look = f"cd {TOP}/link; cat *"
    assert machine.on("worker-0", look) == "first\n"
    machine.sh(f"cd {TOP}/link; echo second > saved; mv saved file; echo private > new")
    assert machine.on("worker-0", look) == "second\n"


def test_a_host_follows_the_machine(machine: Machine) -> None:
    machine.name(f"{TOP}/home")
    machine.bare("up", "worker-0")
    look = f"cd {TOP}/home/plain; cat file; test ! -e new || cat new"
    assert machine.on("worker-0", look) == "first\n"
    machine.sh(f"cd {TOP}/home/plain; echo second > saved; mv saved file; echo new > new")  # as editors save
    assert machine.on("worker-0", look) == "second\nnew\n"
    table = [
        line.split(" - ")[0].split() for line in machine.on("worker-0", "cat /proc/1/mountinfo").splitlines()
    ]
    assert all(any(word.startswith("shared:") for word in words) for words in table)
    assert any("usb" in words[4] for words in table)
    before = machine.files()
    machine.on("worker-0", f"mount -t tmpfs own {TOP}/home/plain; find {TOP}/home > /dev/null")
    assert machine.files() == before
    elsewhere.run([*machine.front, "umount", f"{TOP}/home/usb, disk"])
    eventually(lambda: "usb" not in machine.on("worker-0", "cat /proc/1/mountinfo"))


# Replaces two listed folders with the user's own, on a disk or on an overlay as in a container.
LISTED = f"""
cd {TOP}; mkdir share certs lower work; chown "$0:$0" share certs
mount --bind certs /etc/ssl/certs
[ "$1" = overlay ] || exec mount --bind share /usr/local/share
mount -t overlay -o lowerdir=lower,upperdir=share,workdir=work overlay /usr/local/share
"""
PRIVATE = """
for folder in /usr/local/share /etc/ssl/certs; do
    cd $folder; mkdir -p open closed searchable
    for file in open/public open/owner open/group closed/inner closed/named searchable/inner; do
        echo $file > $file
    done
    chmod 600 open/owner closed/named; chmod 640 open/group; chmod 700 closed; chmod 711 searchable
    ln -s open/owner link
done
"""
READ_ALL = "for folder in /usr/local/share /etc/ssl/certs; do cat $folder/link $folder/*/* || true; done"


@pytest.mark.parametrize("below", ["disk", "overlay"])
def test_a_host_reads_no_private_file_of_a_listed_folder_unless_it_is_named(
    machine: Machine, below: str
) -> None:
    elsewhere.run([*machine.front, "sh", "-ec", LISTED, machine.sh("id -u").strip(), below])
    machine.sh(PRIVATE)
    machine.bare("up", "worker-0")
    assert machine.on("worker-0", READ_ALL).split() == ["open/public"] * 2
    own = "cd /usr/local/share; umask 077; echo own > own; cat own"
    assert machine.on("worker-0", own) == "own\n"
    machine.name("/etc/ssl/certs/closed/named", "/usr/local/share/searchable")
    machine.bare("up", "worker-1")
    seen = machine.on("worker-1", READ_ALL).split()
    assert seen == ["open/public", "searchable/inner", "closed/named", "open/public"]


@pytest.mark.parametrize("machine", [0], indirect=True)
def test_a_host_follows_a_listed_folder_without_its_new_private_files(machine: Machine) -> None:
    elsewhere.run([*machine.front, "sh", "-ec", LISTED, "0", "disk"])
    machine.bare("up", "worker-0")
    assert machine.on("worker-0", f"test ! -e /etc/ssl/certs/open; {READ_ALL}") == ""
    machine.sh(PRIVATE)
    assert machine.on("worker-0", READ_ALL).split() == ["open/public"] * 2
    machine.sh("cd /etc/ssl/certs/open; echo second > saved; mv saved public")
    assert machine.on("worker-0", READ_ALL).split() == ["open/public", "second"]


@pytest.mark.parametrize("umask", ["022", "077"])
def test_the_private_files_of_a_python_are_shown_only_if_it_was_installed_privately(
    machine: Machine, umask: str
) -> None:
    venv, libraries = f"{TOP}/home/venv", sysconfig.get_path("purelib")
    machine.sh(
        f"umask {umask}; {sys.executable} -m venv --without-pip {venv}; cd {venv}/lib/python*/site-packages; "
        f"printf '%s\\n' {libraries} {elsewhere.ROOT} > hardway.pth; echo data > data; chmod 600 data"
    )
    machine.python = f"{venv}/bin/python"
    machine.bare("up", "worker-0")
    seen = machine.on("worker-0", f"python -c 'import kubelet'; cat {venv}/lib/python*/site-packages/data")
    assert seen == ("data\n" if umask == "077" else "")


def test_a_share_is_read_only_unless_the_topology_says_otherwise(machine: Machine) -> None:
    machine.share(
        {"folder": "link", "at": "/usr/share/project"},
        {"folder": "~/out", "at": "/var/lib/out", "writable": True, "hosts": ["worker-0"]},
    )
    machine.bare("up", "worker-0", "worker-1")
    attempts = "cd /usr/share/project; cat file; touch new inner/new 2>&1 | grep -c Read-only"
    assert machine.on("worker-1", f"{attempts}; test ! -e /var/lib/out") == "first\n2\n"
    machine.on("worker-0", "echo result > /var/lib/out/file")
    machine.share({"folder": "absent"})
    with pytest.raises(AssertionError, match=f"shares: {TOP}/absent does not exist"):
        machine.bare("up", "controller-0")
    assert machine.hardway("clean").returncode == 0
    assert machine.sh(f"cat {TOP}/home/out/file") == "result\n"


def test_sysfs_has_the_interfaces_of_the_host(machine: Machine) -> None:
    machine.bare("up", "worker-0")
    address = machine.on(
        "worker-0", "ip link add only-here type bridge; cat /sys/class/net/only-here/address"
    )
    assert address.strip() in machine.on("worker-0", "ip link show only-here")


def test_the_tools_of_a_node_are_not_written_to_a_share(machine: Machine) -> None:
    machine.share({"folder": "~/out", "at": "/usr/local/bin", "writable": True})
    machine.bare("up", "worker-0")
    machine.on("worker-0", "touch /usr/local/bin/mine")
    assert machine.sh(f"ls {TOP}/home/out") == "mine\n"
