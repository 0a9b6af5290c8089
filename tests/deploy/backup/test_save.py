"""`backup` on hosts that fail halfway. Each test ends with the members of the file, or without a new file."""

from __future__ import annotations

import argparse
import contextlib
import io
import json
import math
import os
import re
import socket
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest

from deploy.addons.folders import REMOVED, Folders, changes_folder
from deploy.backup import archive, copies, files, images, programs, save, volumes
from deploy.backup.archive import BackupError
from deploy.bringup import clusters
from deploy.images import stored
from deploy.inventory import unusedimages
from deploy.plan import folder, losses
from deploy.topology import UnitOverride
from hardway.cli import backups
from hardway.cli.context import Context
from tests.deploy.backup.objects import volume
from tests.deploy.backup.oldcluster import (
    LAST,
    TAG,
    TOPOLOGY,
    Old,
    ShellHost,
    fake_pauser,
    volumes_of,
    write_snapshot,
)

pytestmark = [pytest.mark.medium, pytest.mark.needs("root")]
Hosts = dict[str, ShellHost]


@pytest.fixture(autouse=True)
def no_file_is_settled(monkeypatch: pytest.MonkeyPatch) -> None:
    """All files are copied during the pause, however long ago the test has written them."""
    monkeypatch.setattr(copies, "SETTLE_SECONDS", math.inf)


def members(file: Path) -> dict[str, bytes]:
    content = archive.read(file, file.with_name("unpacked"))
    return {name: (content.folder / name).read_bytes() for name in content.names}


def listed(file: Path) -> dict[str, list[str]]:
    """The files in each tar of a host, or of the registry."""
    found = {}
    for name, data in members(file).items():
        if name.endswith(".tar") and not name.startswith("images/") and data:
            with tarfile.open(fileobj=io.BytesIO(data)) as tar:
                found[name.removesuffix(".tar")] = sorted(each.name for each in tar if each.isfile())
    return found


def fails(mine: Old, hosts: Hosts, words: str, *without: str) -> None:
    """The backup fails, and leaves the last one and nothing else."""
    mine.file.write_bytes(LAST)
    with pytest.raises(BackupError, match=words):
        mine.save(mine.file, without, hosts)
    assert mine.file.read_bytes() == LAST and not any(mine.file.parent.glob(".*"))
    assert not (mine.state.root / folder.SAVING).exists()


@pytest.fixture
def tar(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A file in which each line "WORD CODE" fails the next tar that has WORD in its folder or arguments."""
    (tmp_path / "bin").mkdir()
    (plan := tmp_path / "bin/failures").touch()
    (tmp_path / "bin/tar").write_text(
        f"#!/bin/sh\nread word code < {plan}\n"
        f'PATH="{os.environ["PATH"]}" tar "$@" || exit\n'
        f'case "$PWD: $*" in *"${{word:-?}}"*) '
        f'sed -i 1d {plan}; echo "tar: it has failed" >&2; exit $code;; esac\n'
    )
    (tmp_path / "bin/tar").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=":")
    return plan


def test_each_file_is_in_exactly_one_part(mine: Old, hosts: Hosts) -> None:
    state = mine.state
    (state.root / folder.SAVING / "of-a-killed-backup").mkdir(parents=True)
    (volumes_of(state, "worker-1") / "pvc-c").mkdir(parents=True)
    (volumes_of(state, "worker-1") / "pvc-c/rows").touch()
    state.host("worker-1").rename(state.host("former"))
    (state.host("balancer") / "root/mnt/rows").mkdir(parents=True)
    (state.host("balancer") / "root/mnt/rows/table").touch()
    (unusedimages.storage(state) / TAG / "link").touch()
    (unusedimages.storage(state) / TAG / "../../../_uploads").mkdir()
    (unusedimages.storage(state) / TAG / "../../../_uploads/half").touch()
    Folders(TOPOLOGY, state).write("40-webui.yaml", REMOVED)
    with socket.socket(socket.AF_UNIX) as bound, contextlib.chdir(state.host("worker-0")):
        bound.bind("etc/socket")
        mine.save(mine.file, hosts=hosts)
    assert listed(mine.file) == {
        "volumes/worker-0": ["pvc-a/data/rows"],
        "volumes/worker-2": ["pvc-b/data/rows"],
        "volumes/former": ["pvc-c/rows"],
        "hostpaths/worker-2": ["root/mnt/rows/table"],
        "files/worker-0": ["etc/notes"],
        "files/balancer": ["root/mnt/rows/table"],
        "registry": [f"{TAG}/link"],
    }
    assert list(json.loads(members(mine.file)[archive.ADDONS])) == ["40-webui.yaml", "mine.yaml"]
    assert not (state.root / folder.SAVING).exists()


def test_a_registry_without_blobs_has_nothing_to_save(mine: Old, hosts: Hosts) -> None:
    (unusedimages.storage(mine.state) / images.PARTS[1]).rmdir()
    assert archive.REGISTRY not in members(mine.save(mine.file, hosts=hosts))


@pytest.mark.parametrize("name", [folder.HANDOVER, f"{losses.RESTORING}/{losses.READY}"])
def test_data_that_is_half_moved_is_not_saved(mine: Old, hosts: Hosts, name: str) -> None:
    (mine.state.root / name).mkdir(parents=True)
    fails(mine, hosts, "run `hardway up` to finish the move")


def test_the_file_must_be_an_ordinary_one_in_a_folder(mine: Old, hosts: Hosts, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(BackupError, match="pipe is not a regular file"):
        mine.save(tmp_path / "pipe", hosts=hosts)
    with pytest.raises(BackupError, match=r"nowhere/x\.tar: cannot be written: No such file"):
        mine.save(tmp_path / "nowhere/x.tar", hosts=hosts)
    assert (tmp_path / "pipe").is_fifo()


# -- etcd --------------------------------------------------------------------------------------------------


def test_the_snapshot_is_that_of_the_first_member_with_a_quorum(mine: Old, hosts: Hosts) -> None:
    said: list[str] = []
    hosts["controller-0"].error = hosts["controller-1"].error = None
    (hosts["controller-0"].folder / "snapshot").write_text("it lacks the last writes")
    half = 'case "$*" in *" save "*) head -c 999999 /dev/zero; echo "no response" >&2; exit 1;; esac'
    hosts["controller-1"].install("cat", half.replace('" save "', "db"))
    hosts["controller-1"].serve(mine.snapshot)
    save.save(mine.source(hosts), mine.file, save.PARTS, said.append)
    assert members(mine.file)[archive.SNAPSHOT] == mine.snapshot.read_bytes()
    assert said == [
        "controller-0: its etcd member cannot serve reads",
        "controller-1: no response",
    ]


def test_a_member_is_asked_again_after_an_election(mine: Old, hosts: Hosts) -> None:
    said: list[str] = []
    hosts["controller-1"].become_unreachable("its supervisor does not respond")
    (hosts["controller-2"].folder / "quorum").unlink()
    fails(
        mine,
        hosts,
        "controller-0: it is down; controller-1: its supervisor does not respond; controller-2: its",
    )

    def elect(line: str) -> None:
        said.append(line.partition(":")[0])
        if said[-1] == "controller-2":
            (hosts["controller-2"].folder / "quorum").touch()

    save.save(mine.source(hosts), mine.file, save.PARTS, elect)
    assert said == ["controller-1", "controller-2"] and archive.SNAPSHOT in members(mine.file)


def test_a_member_that_hangs_is_passed_over(mine: Old, hosts: Hosts, monkeypatch: pytest.MonkeyPatch) -> None:
    hosts["controller-0"].error = None
    hosts["controller-0"].install("etcdctl", "exec sleep 3")
    with monkeypatch.context() as patch:
        patch.setattr(programs, "SILENCE", 0.05)
        save.save(mine.source(hosts), mine.file, save.PARTS, lambda line: patch.undo())
    assert members(mine.file)[archive.SNAPSHOT] == mine.snapshot.read_bytes()


# -- volumes and files -------------------------------------------------------------------------------------


def test_all_workers_are_paused_with_the_folders_of_their_volumes(mine: Old, hosts: Hosts) -> None:
    for host in hosts.values():
        host.error = None
    mine.save(mine.file, hosts=hosts)
    paused = {name: file.read_text() for name, host in hosts.items() for file in host.folder.glob("paused")}
    assert {name: text.replace(str(hosts[name].root), "") for name, text in paused.items()} == {
        "worker-0": "/var/lib/local-path\n",
        "worker-1": "\n",  # only its kubelet
        "worker-2": "/var/lib/local-path /mnt/rows\n",
    }


def test_a_shared_volume_is_saved_once_while_its_writers_on_all_workers_are_paused(
    mine: Old, hosts: Hosts
) -> None:
    (mine.state.shared_volumes / "pvc-s").mkdir(parents=True)
    (mine.state.shared_volumes / "pvc-s/rows").touch()
    for host in hosts.values():
        host.error = None
    found = listed(mine.save(mine.file, hosts=hosts))
    assert [name for name, paths in found.items() if "pvc-s" in str(paths)] == ["shared"]
    assert found["shared"] == ["pvc-s/rows"]
    for name in ("worker-0", "worker-1", "worker-2"):
        assert "/var/lib/local-path-shared" in (hosts[name].folder / "paused").read_text()


def record_events(hosts: Hosts, file: Path, while_paused: str = ":") -> None:
    """Start two workers, whose pausers write their steps to a file."""
    for name in ("worker-0", "worker-2"):
        hosts[name].error = None
        ready, paused, resumed = (f"echo {step} >> {file}" for step in ("ready", "paused", "resumed"))
        hosts[name].install(
            "python3", fake_pauser(ready=ready, pause=f"{paused}; {while_paused}", resume=resumed)
        )


@pytest.mark.parametrize("on_machines", [False, True])
def test_all_workers_are_paused_before_the_first_copy_and_until_the_last(
    mine: Old, hosts: Hosts, tar: Path, on_machines: bool
) -> None:
    said: list[str] = []
    record_events(hosts, events := tar.with_name("events"))
    with tar.with_name("tar").open("a") as file:
        file.write(f'case "$*" in *"-b 128"*) echo copied >> {events};; esac\n')
    source = mine.source(hosts)
    if on_machines:
        write_snapshot(mine.snapshot, {"/registry/a": b"1"})
        workers = [TOPOLOGY.host(name) for name in ("worker-0", "worker-2")]
        source = save.Source(TOPOLOGY, mine.state, lambda host: hosts[host.name], workers)
        for name, host in hosts.items():
            host.error = host.state_folder = None
            host.write(f"/var/lib/local-path/pvc-{name}/rows", "")
    save.save(source, mine.file, [archive.IMAGES], said.append)
    copied = ["copied"] * (2 if on_machines else 3)
    assert events.read_text().split() == ["ready", "ready", "paused", "paused", *copied, "resumed", "resumed"]
    assert re.fullmatch(
        r"The containers with volumes on worker-0, worker-2 were paused for [\d.]+ s\.", said[-1]
    )


@pytest.mark.parametrize(
    ("writable", "pauses"), [("", 0), ('"/var/lib/local-path"', 0), ('"/mnt/rows/a"', 1)]
)
def test_only_a_volume_that_a_container_can_write_to_needs_a_pause(
    mine: Old, hosts: Hosts, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, writable: str, pauses: int
) -> None:
    monkeypatch.setattr(copies, "SETTLE_SECONDS", 0)
    hosts["worker-2"].error = None
    escaped = writable.replace('"', '\\"')
    hosts["worker-2"].install(
        "python3", fake_pauser(pause="echo >> paused").replace("[], ", f"[{escaped}], ")
    )
    (hosts["worker-2"].folder / "paused").touch()
    assert listed(mine.save(mine.file, hosts=hosts))["hostpaths/worker-2"] == ["root/mnt/rows/table"]
    assert (hosts["worker-2"].folder / "paused").read_text() == "\n" * pauses


def test_a_change_in_an_idle_volume_gets_a_pause_that_covers_all_volumes(
    mine: Old, hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(copies, "SETTLE_SECONDS", 0)
    late = volumes_of(mine.state, "worker-0") / "pvc-a/late"
    hosts["worker-2"].error = None
    script = fake_pauser(resume=f"[ -e {late} ] || touch {late}").replace("[], ", '[\\"/mnt/rows\\"], ')
    hosts["worker-2"].install("python3", script)
    assert listed(mine.save(mine.file, hosts=hosts))["volumes/worker-0"] == ["pvc-a/data/rows", "pvc-a/late"]


def test_no_pause_is_reported_for_workers_that_are_down(mine: Old, hosts: Hosts) -> None:
    said: list[str] = []
    save.save(mine.source(hosts), mine.file, (), said.append)
    assert said == [] and "volumes/worker-0" in listed(mine.file)


def test_no_worker_is_paused_if_another_is_not_ready(mine: Old, hosts: Hosts, tmp_path: Path) -> None:
    record_events(hosts, tmp_path / "events")
    hosts["worker-2"].install("python3", fake_pauser(ready="echo 'ssh: no route' >&2; exit 255"))
    fails(mine, hosts, "worker-2: its volumes cannot be copied: ssh: no route")
    assert (tmp_path / "events").read_text().split() == ["ready"]


def test_all_workers_resume_after_a_failed_copy(mine: Old, hosts: Hosts, tar: Path) -> None:
    record_events(hosts, events := tar.with_name("events"))
    tar.write_text("worker-0/var-lib/local-path: 2\n")
    fails(mine, hosts, "worker-0: its volumes cannot be copied")
    assert events.read_text().split() == ["ready", "ready", "paused", "paused", "resumed", "resumed"]


@pytest.mark.parametrize("path", ["var-lib/local-path/pvc-b/data/rows", "root/mnt/rows/table"])
def test_a_change_between_the_pause_and_the_copy_repeats_all_copies(
    mine: Old, hosts: Hosts, tmp_path: Path, path: str
) -> None:
    said: list[str] = []
    once = f"[ -e done ] || {{ touch done; sleep 0.02; echo late > {mine.state.host('worker-2') / path}; }}"
    record_events(hosts, tmp_path / "events", once)
    save.save(mine.source(hosts), mine.file, (), said.append)
    assert (tmp_path / "events").read_text().split().count("resumed") == 4
    assert said[0].startswith("worker-2: ") and said[0].endswith("Pausing the containers again.")


@pytest.mark.parametrize("without", [[], [archive.IMAGES]])
def test_only_a_backup_with_images_waits_for_a_load(mine: Old, hosts: Hosts, without: list[str]) -> None:
    said: list[str] = []
    with contextlib.ExitStack() as load:

        def end_load(line: str) -> None:
            said.append(line)
            load.close()

        load.enter_context(stored.alone(mine.state.images, lambda: None))
        about = save.save(mine.source(hosts), mine.file, without, end_load)
    assert said == ([] if without else ["waiting for an image load to finish"])
    assert "docker.io/library/web:1" in about.loaded


def test_volumes_are_not_copied_from_a_host_that_cannot_be_paused(mine: Old, hosts: Hosts) -> None:
    hosts["worker-0"].become_unreachable("no route")
    fails(mine, hosts, r"worker-0: its volumes cannot be copied: no route\. Use `--without volumes`")
    hosts["worker-0"].error = None
    for script, words in (
        ("echo one >&2; echo last >&2; exit 1", "last"),
        ("echo other", "its containers could not be examined"),
        (fake_pauser(ready="echo other"), "its containers could not be paused"),
    ):
        hosts["worker-0"].install("python3", script)
        fails(mine, hosts, f"worker-0: its volumes cannot be copied: {words}")
    assert "volumes/worker-0" not in listed(mine.save(mine.file, [archive.VOLUMES], hosts))


def test_a_copy_whose_pause_has_expired_is_made_again(mine: Old, hosts: Hosts) -> None:
    hosts["worker-2"].error = None

    def script(needed: int) -> str:
        return fake_pauser(ready="echo >> tries", end=f"[ $(wc -l < tries) -ge {needed} ]")

    hosts["worker-2"].install("python3", script(volumes.ATTEMPTS + 1))
    fails(mine, hosts, "worker-2: its volumes cannot be copied: the pause ended too early")
    (hosts["worker-2"].folder / "tries").unlink()
    hosts["worker-2"].install("python3", script(volumes.ATTEMPTS))
    with tarfile.open(mine.save(mine.file, hosts=hosts)) as outer:
        assert [outer.getnames().count(f"volumes/worker-{number}.tar") for number in (0, 2)] == [1, 1]
    assert listed(mine.file)["volumes/worker-2"] == ["pvc-b/data/rows"]


@pytest.mark.parametrize(
    ("failures", "words"),
    [
        (["worker-2: 1"] * 2, ""),
        (["worker-2: 1"] * 3, "worker-2: its volumes cannot be copied: tar: it has failed"),
        (["worker-0/var-lib/local-path: 2"], "worker-0: its volumes cannot be copied: tar: it has failed"),
        (["-C 2", "-C 2", "-C 1", "registry 1"], ""),
        (["-C 2"] * 3, "worker-0: its files cannot be copied: tar: it has failed"),
        (["registry 2"], "the pushed images cannot be copied: tar: it has failed. Use `--without images`"),
    ],
)
def test_a_copy_is_made_again_only_if_files_may_have_changed(
    old: Old, mine: Old, hosts: Hosts, tar: Path, failures: list[str], words: str
) -> None:
    tar.write_text("".join(f"{line}\n" for line in failures))
    if words:
        fails(mine, hosts, words)
    else:
        with tarfile.open(mine.save(mine.file, hosts=hosts)) as outer, tarfile.open(old.file) as whole:
            assert outer.getnames() == whole.getnames()
        assert listed(mine.file)["hostpaths/worker-2"] == ["root/mnt/rows/table"]
    assert tar.read_text() == ""


# -- machines, and the command -----------------------------------------------------------------------------


def test_machines_give_their_volumes_and_the_files_that_flags_name(mine: Old, hosts: Hosts) -> None:
    names = ("/etc/tokens.csv", "/etc/absent", "/var/log/audit", "/etc/my.log", "no/path")
    flags = {f"flag-{number}": name for number, name in enumerate(names)}
    topology = replace(TOPOLOGY, units={"apiserver": UnitOverride(flags=flags)})
    assert files.named_by_flags(topology, topology.hosts[0]) == ["/etc/absent", "/etc/tokens.csv"]
    write_snapshot(
        mine.snapshot, {"/registry/persistentvolumes/pvc-a": json.dumps(volume("pvc-a", "worker-0")).encode()}
    )
    for host in hosts.values():
        host.error = None
        host.write("/etc/kubernetes/pki/service-account.pem", "of this machine")
        host.write("/etc/kubernetes/pki/ca.pem", (mine.state.root / "pki/ca.pem").read_text())
    hosts["controller-0"].become_unreachable("no route")
    hosts["balancer"].become_unreachable("no route")
    hosts["controller-1"].write("/etc/tokens.csv", "")
    (hosts["controller-2"].root / "etc/kubernetes/pki/service-account.pem").unlink()
    hosts["worker-0"].write("/var/lib/local-path/pvc-a/on-the-machine", "")
    changes_folder(mine.state).mkdir()
    (changes_folder(mine.state) / "for-machines.yaml").write_text("kind: List")
    source = save.Source(topology, mine.state, lambda host: hosts[host.name], topology.nodes)
    about = save.save(source, mine.file, [archive.IMAGES], lambda _: None)
    assert listed(mine.file) == {
        "volumes/worker-0": ["pvc-a/on-the-machine"],
        "files/controller-1": ["etc/kubernetes/pki/service-account.pem", "etc/tokens.csv"],
    }
    assert about.lacks == ["/etc/absent, /etc/tokens.csv of controller-0: no route"]
    assert list(json.loads(members(mine.file)[archive.ADDONS])) == ["for-machines.yaml"]
    assert volumes.names(mine.file.with_name("unpacked") / "volumes/worker-1.tar") == set()


@pytest.mark.parametrize(("name", "has_topology"), [("mine.yaml", True), (folder.RECOVERED, False)])
def test_the_command_says_what_the_file_has_and_lacks(
    mine: Old, hosts: Hosts, capsys: pytest.CaptureFixture[str], name: str, has_topology: bool
) -> None:
    (described := mine.file.with_name(name)).write_bytes(clusters.DEFAULT.read_bytes())
    without = None if has_topology else [archive.VOLUMES]
    arguments = argparse.Namespace(file=mine.file, without=without, topology=described)
    access = mine.source(hosts).access
    context = Context(TOPOLOGY, mine.state, arguments, chooser=lambda *found: access(found[2]))
    assert backups.run_backup(context) == 0
    assert (archive.TOPOLOGY in members(mine.file)) is has_topology
    said = capsys.readouterr().out.partition(" contains the cluster's ")[2]
    if has_topology:
        assert said.startswith("objects, volumes, images, files and keys, except for those below.")
        assert "Not included:\n  claim default/of-tmp: its data is in /tmp/data" in said
    else:
        assert said == "objects, images, files and keys. Keep this file private.\n"


def test_a_worker_with_only_a_host_path_has_no_tar_for_the_default_class(mine: Old, hosts: Hosts) -> None:
    folder.remove(volumes_of(mine.state, "worker-2"))
    found = members(mine.save(mine.file, [archive.IMAGES], hosts))
    assert [name for name in found if "worker-2" in name] == ["hostpaths/worker-2.tar"]


def test_an_unreachable_machine_whose_flags_name_no_file_lacks_nothing(mine: Old, hosts: Hosts) -> None:
    for name in hosts.keys() - {"controller-2"}:
        hosts[name].become_unreachable("no route")
    source = save.Source(TOPOLOGY, mine.state, lambda host: hosts[host.name], TOPOLOGY.nodes)
    assert save.save(source, mine.file, save.PARTS, lambda _: None).lacks == []
