"""`hardway lab check` names each mistake in a sentence.

Directories replace the hosts. They get all files of the bring-up, then the test breaks one thing.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from deploy import systemd
from deploy.access.unitstatus import Phase, UnitStatus
from deploy.bringup import doctor
from deploy.bringup.plan import Plan
from deploy.hosts.files import write_files
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, Host, load
from hardway.labs import commandlines, text
from hardway.labs.check import marks, results
from hardway.labs.check import work as checked
from hardway.labs.check.controlplane import field_difference
from hardway.labs.check.files import text_difference
from hardway.labs.check.walk import Walk
from hardway.labs.commandlines import difference
from pki import encryption, layout
from pki.ca import ensure_authority, ensure_leaf
from pki.clock import utc_now
from pki.profile import Profile

pytestmark = pytest.mark.medium

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
PID = 77
ON_FOLDERS = ("names", "made", "sent", "same-key", "file", "daemon")


@cache
def marks_by_lab() -> list[list[marks.Mark]]:
    pages = map(marks.from_lab, text.load()[:13])
    return [[mark for mark in page if mark.text.split()[0] in ON_FOLDERS] for page in pages]


class Work:
    """A lab in which every step is complete."""

    def __init__(self, folder: Path) -> None:
        self.state = State("lab", folder / "state")
        self.roots = folder / "roots"
        layout.generate(self.state.root, TOPOLOGY.cluster_names())
        plan = Plan(TOPOLOGY, self.state)
        for host in TOPOLOGY.hosts:
            root = self.roots / host.name
            write_files(root, plan.files(host, doctor.machine()))
            wants = root / systemd.WANTS.lstrip("/")
            wants.mkdir(parents=True)
            for unit in plan.units(host):
                (wants / f"{unit.name}.service").symlink_to("/etc")
                shutil.copy(systemd.HERE / f"{unit.name}.service", wants.parent)
        self.stopped: set[tuple[str, str]] = set()  # these units of these hosts do not run
        for host in TOPOLOGY.hosts:
            for name, state in self.states(host).items():
                unit = next(unit for unit in plan.units(host) if unit.name == name)
                self.write_command_line(host.name, state.pid, ("python", *commandlines.wanted(unit)))

    def states(self, host: Host) -> Mapping[str, UnitStatus]:
        units = {}
        for pid, path in enumerate(self.on(host.name, "/etc/systemd/system").glob("*.service"), PID):
            units[path.stem] = unit = UnitStatus(path.stem, Phase.RUNNING, "running", pid)
            if (host.name, unit.name) in self.stopped:
                units[unit.name] = replace(unit, phase=Phase.WAITING, failures=3, last_exit="exit code 1")
        return units

    def access(self, host: Host) -> Any:
        """A host whose file tree is a folder."""
        return SimpleNamespace(root=self.roots / host.name, init_pid=int, units=partial(self.states, host))

    def write_command_line(self, host: str, pid: int, words: tuple[str, ...]) -> None:
        process = self.roots / host / "proc" / str(pid)
        for folder in ("fd", "net"):
            (process / folder).mkdir(parents=True)
        (process / "fd/3").symlink_to("socket:[9]")
        (process / "net/tcp").write_text("heading\n0 1 2 3 4 5 6 7 8 9\n")
        (process / "cmdline").write_text("\0".join(words) + "\0")

    def pid(self, host: str, unit: str) -> int:
        return self.states(TOPOLOGY.host(host))[unit].pid

    def pki(self, name: str) -> Path:
        return self.state.root / "pki" / name

    def on(self, host: str, path: str) -> Path:
        return self.roots / host / path.lstrip("/")

    def said(self, number: int) -> str:
        """What the check prints. Probes that need a live daemon are left out."""
        access = checked.Work(Plan(TOPOLOGY, self.state), lambda topology, state, host: self.access(host))
        pages = marks_by_lab()
        earlier = [mark for page in pages[:number] for mark in page]
        walk = Walk(pages[number], partial(results.examine, access), partial(results.differences, access))
        verdict = walk.by_results(earlier)
        return "\n".join(verdict.lines()) if verdict else ""

    def crash(self, host: str, unit: str) -> None:
        self.stopped.add((host, unit))
        log = self.state.log(host, unit)
        log.parent.mkdir(parents=True, exist_ok=True)
        log.write_text("starting\nno such key\n")


@pytest.fixture(scope="module")
def complete(tmp_path_factory: pytest.TempPathFactory) -> tuple[Work, Path]:
    """The lab, and a copy of its folder from before any mistake."""
    folder = tmp_path_factory.mktemp("check")
    return Work(folder / "lab"), shutil.copytree(folder / "lab", folder / "copy", symlinks=True)


@pytest.fixture
def work(complete: tuple[Work, Path]) -> Work:
    made, copy = complete
    shutil.rmtree(made.roots.parent)
    shutil.copytree(copy, made.roots.parent, symlinks=True)
    made.stopped.clear()
    return made


def test_nothing_is_wrong_with_what_the_bring_up_does(work: Work) -> None:
    assert work.said(12) == ""


def test_a_kubeconfig_may_name_a_file_of_its_host(work: Work) -> None:
    file = work.on("worker-0", "/etc/kubernetes/kubelet.kubeconfig")
    file.write_text(
        re.sub(r"certificate-authority-data: \S+", "certificate-authority: /etc/own.pem", file.read_text())
    )
    assert "cannot be read" in work.said(4)
    shutil.copy(work.pki("ca.pem"), work.on("worker-0", "/etc/own.pem"))
    assert work.said(4) == ""


def edit(path: Path, old: str, new: str) -> None:
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new))


def wrong_host_name(work: Work) -> None:
    edit(work.on("worker-1", "/etc/hosts"), "10.240.0.22 worker-2", "10.240.0.23 worker-2")


def certificate_of_another(work: Work) -> None:
    work.pki("worker-0/kubelet.pem").write_bytes(work.pki("worker-1/kubelet.pem").read_bytes())


def wrong_name_in_certificate(work: Work) -> None:
    folder = work.pki("")
    authority = ensure_authority(folder, "ca", "kubernetes-ca", now=utc_now())
    work.pki("scheduler.pem").unlink()
    ensure_leaf(folder, "scheduler", Profile(common_name="scheduler"), authority, now=utc_now())


def not_copied(work: Work) -> None:
    work.on("controller-2", "/etc/etcd/peer-key.pem").unlink()


def key_for_all_to_read(work: Work) -> None:
    work.on("worker-2", "/etc/kubernetes/pki/kubelet-key.pem").chmod(0o644)


def wrong_server(work: Work) -> None:
    edit(work.pki("scheduler.kubeconfig"), "https://10.240.0.30:6443", "https://10.240.0.10:6443")


def another_users_certificate(work: Work) -> None:
    text = (
        work.pki("admin-inside.kubeconfig").read_text().replace("user: admin", "user: system:kube-scheduler")
    )
    work.pki("scheduler.kubeconfig").write_text(text.replace("name: admin", "name: system:kube-scheduler"))


def short_key(work: Work) -> None:
    path = work.pki("encryption-config.yaml")
    path.write_text(path.read_text().replace("secret: ", "secret: AAAA # "))


def no_identity(work: Work) -> None:
    path = work.pki("encryption-config.yaml")
    path.write_text(path.read_text().replace("  - identity: {}\n", ""))


def not_started(work: Work) -> None:
    work.crash("controller-1", "etcdlite")


def service_absent(work: Work) -> None:
    work.on("controller-1", "/etc/systemd/system/etcdlite.service").unlink()


def not_enabled(work: Work) -> None:
    work.on("controller-1", f"{systemd.WANTS}/etcdlite.service").unlink()


def other_flag(work: Work) -> None:
    path = work.roots / "controller-0" / "proc" / str(work.pid("controller-0", "etcdlite")) / "cmdline"
    path.write_text(path.read_text().replace("hardway-lab", "hardway-other"))


def crash_after_a_typo(work: Work) -> None:
    edit(work.on("controller-0", f"{systemd.DIRECTORY}/etcdlite.service"), "peer-key.pem", "peer.key")
    work.crash("controller-0", "etcdlite")


def unknown_setting(work: Work) -> None:
    edit(work.on("controller-0", f"{systemd.DIRECTORY}/etcdlite.service"), "ExecStart", "ExecStrat")


def another_key(work: Work) -> None:
    copy = work.on("controller-2", "/etc/kubernetes/encryption-config.yaml")
    copy.unlink()
    encryption.ensure(copy)


def forgotten_line(work: Work) -> None:
    edit(work.on("balancer", "/etc/haproxy/haproxy.cfg"), "    mode tcp\n", "")


@pytest.mark.parametrize(
    ("step", "mistake", "sentence"),
    [
        ("Names", wrong_host_name, "gives worker-2 the address 10.240.0.23, must be 10.240.0.22"),
        ("The daemons as servers", certificate_of_another, "worker-0/kubelet.pem: belongs to another key"),
        ("The daemons as clients", wrong_name_in_certificate, "scheduler.pem: subject is CN=scheduler"),
        ("Send them to the hosts", not_copied, "controller-2: /etc/etcd/peer-key.pem is absent"),
        ("Send them to the hosts", key_for_all_to_read, "kubelet-key.pem: has mode 644"),
        (
            "Write the daemons' kubeconfigs",
            wrong_server,
            "10.240.0.10:6443, must be https://10.240.0.30:6443",
        ),
        ("Write the daemons' kubeconfigs", another_users_certificate, "certificate is not scheduler.pem"),
        ("Make the key", short_key, "keys[0].secret"),
        ("Make the key", no_identity, "lacks the `identity` provider"),
        ("Make the key", another_key, "controller-2: its encryption-config.yaml does not have the key"),
        ("Two are a majority", not_started, "etcdlite has exited (exit code 1). Its log says: no such key"),
        ("Write the service", service_absent, "controller-1: /etc/systemd/system/etcdlite.service is absent"),
        ("Write the service", crash_after_a_typo, "controller-0: etcdlite has exited"),
        ("Write the service", unknown_setting, "ExecStrat"),
        ("Two are a majority", not_enabled, "controller-1: etcdlite is not enabled"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_a_mistake_is_named(work: Work, step: str, mistake: Callable[[Work], None], sentence: str) -> None:
    mistake(work)
    first = work.said(12).partition("\n")[0]
    assert f'. Step "{step}": ' in first
    assert sentence in first


def test_what_works_in_the_same_way_is_no_mistake(work: Work) -> None:
    edit(work.on("worker-1", "/etc/hosts"), "worker-2\n", "worker-2\tw2  # mine\r\n::1 localhost\n")
    edit(work.pki("scheduler.kubeconfig"), "system:kube-scheduler", "admin")  # the Question of lab 04
    edit(work.pki("kube-proxy.kubeconfig"), "10.240.0.30", "balancer")
    edit(work.on("controller-1", "/etc/kubernetes/encryption-config.yaml"), "kind:", "# mine\nkind:")
    work.pki("apiserver.pem").unlink()  # it is issued again, and not sent
    layout.generate(work.state.root, TOPOLOGY.cluster_names(), parts=[layout.Part.CERTIFICATES])
    assert work.said(12) == ""


def test_a_difference_is_a_hint_once_something_fails(work: Work) -> None:
    forgotten_line(work)
    other_flag(work)
    assert work.said(7) == ""
    work.crash("balancer", "haproxy")
    _, file, flag, _ = work.said(7).splitlines()
    assert file.startswith("Hint: balancer: /etc/haproxy/haproxy.cfg lacks the line 'mode tcp'")
    assert "etcdlite is running with --initial-cluster-token=hardway-other" in flag
    assert flag.endswith("`on controller-0 'systemctl daemon-reload; systemctl restart etcdlite'`")


@pytest.mark.parametrize("name", ["pki/ca-key.pem", "encryption-config.yaml", "scheduler.kubeconfig"])
@pytest.mark.parametrize("damage", ["!{}", "{}: x", "[{}]", "\n{}"])
def test_no_sentence_shows_a_secret(work: Work, name: str, damage: str) -> None:
    copy = work.on("controller-0", f"/etc/kubernetes/{name}")
    secret = re.findall(r"[A-Za-z0-9+/=]{44,}", copy.read_text())[-1]
    edit(copy, secret, damage.format(secret) + "!")
    said = work.said(5)
    assert name in said
    assert secret[:12] not in said and secret[-12:] not in said


def test_a_skipped_lab_is_named_before_its_effects(work: Work) -> None:
    work.pki("encryption-config.yaml").unlink()
    work.crash("controller-0", "apiserver")
    assert work.said(7).startswith('Lab 05 is not complete. Next step "Make the key"')
    assert "apiserver" not in work.said(7)


def test_differences_of_texts() -> None:
    assert text_difference("a\nb\n", "a\nc\n") == "has 'c' where the lab has 'b'"
    assert text_difference("a\nb\n", "b\n") == "lacks the line 'a'"
    assert text_difference("a\n", "a\nb\n") == "has the extra line 'b'"
    assert text_difference("a\n", " a\n") == "has different indentation or a different ending in the line 'a'"
    assert text_difference("a\n", "# mine\r\n\r\na") is None


def test_differences_of_command_lines() -> None:
    wanted = ("-m", "x", "--a=1", "--b=2")
    assert difference(wanted, wanted) is None
    assert difference(wanted, ("-m", "x", "--a=1")) == "is running without --b=2"
    assert difference(wanted, ("-m", "x", "--a=3", "--b=2")) == "is running with --a=3, expected --a=1"
    assert difference(wanted, (*wanted, "--c")) == "is running with the unexpected argument --c"


def test_an_object_may_have_more_than_was_applied_but_not_less() -> None:
    wanted = {"spec": {"replicas": 2, "ports": [{"port": 53}]}}
    assert (
        field_difference(
            wanted, {"spec": {"replicas": 2, "ports": [{"port": 53, "name": "x"}]}, "status": {}}
        )
        is None
    )
    assert (
        field_difference(wanted, {"spec": {"replicas": 1, "ports": [{"port": 53}]}})
        == "spec.replicas is 1, must be 2"
    )
    assert field_difference(wanted, {"spec": {"replicas": 2, "ports": []}}) is not None
    assert field_difference(wanted, {"spec": {"replicas": 2}}) is not None
    assert field_difference({"ports": []}, {}) is None  # the API omits an empty list
