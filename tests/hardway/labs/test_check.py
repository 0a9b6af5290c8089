"""`hardway lab check` names each mistake in a sentence.

Directories replace the hosts. They get all files of the bring-up, then the test breaks one thing.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from deploy import systemd
from deploy.bringup import doctor
from deploy.bringup.plan import Plan
from deploy.hosts.start import write_files
from deploy.plan.state import State
from deploy.plan.steps import CERTIFICATES, CONTROL_PLANE, ENCRYPTION, ETCD, HOSTS, KUBECONFIGS, STEPS, Step
from deploy.topology import TOPOLOGIES, Host, load
from hardway.labs import commandlines
from hardway.labs.check import Check, earliest_problems, lacks, text_difference
from hardway.labs.commandlines import difference
from pki import layout
from pki.ca import ensure_authority, ensure_leaf, utc_now
from pki.certs import Profile

pytestmark = pytest.mark.medium

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
PID = 77


class OnFolders(Plan):
    """The plan with directories in place of hosts."""

    def root(self, host: Host) -> Path:
        return self.state.root.parent / "roots" / host.name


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
                (wants.parent / f"{unit.name}.service").write_text("")
        self.stopped: set[tuple[str, str]] = set()  # these units of these hosts do not run
        for host in TOPOLOGY.hosts:
            for name, state in self.states(host).items():
                unit = next(unit for unit in plan.units(host) if unit.name == name)
                self.write_command_line(host.name, state["pid"], ("python", *commandlines.wanted(unit)))

    def states(self, host: Host) -> Mapping[str, Mapping[str, Any]]:
        names = [path.stem for path in self.on(host.name, "/etc/systemd/system").glob("*.service")]
        return {
            name: {
                "state": "waiting" if (host.name, name) in self.stopped else "running",
                "last_exit": "exit code 1" if (host.name, name) in self.stopped else "",
                "pid": PID + names.index(name),
            }
            for name in names
        }

    def write_command_line(self, host: str, pid: int, words: tuple[str, ...]) -> None:
        process = self.roots / host / "proc" / str(pid)
        process.mkdir(parents=True, exist_ok=True)
        (process / "cmdline").write_text("\0".join(words) + "\0")

    def pid(self, host: str, unit: str) -> int:
        return int(self.states(TOPOLOGY.host(host))[unit]["pid"])

    def pki(self, name: str) -> Path:
        return self.state.root / "pki" / name

    def on(self, host: str, path: str) -> Path:
        return self.roots / host / path.lstrip("/")

    def problems(self, step: Step) -> list[str]:
        return list(Check(OnFolders(TOPOLOGY, self.state, (step,))).problems())


@pytest.fixture
def work(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Work:
    made = Work(tmp_path)
    monkeypatch.setattr("hardway.labs.check.states", lambda _, host: made.states(host))
    return made


def test_nothing_is_wrong_with_what_the_bring_up_does(work: Work) -> None:
    assert {step.name: work.problems(step) for step in STEPS} == {step.name: [] for step in STEPS}


def edit(path: Path, old: str, new: str) -> None:
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new))


def wrong_host_name(work: Work) -> None:
    edit(work.on("worker-1", "/etc/hosts"), "10.240.0.22 worker-2", "10.240.0.23 worker-2")


def environment_absent(work: Work) -> None:
    work.on("controller-0", "/etc/hardway/host.env").unlink()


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
    work.stopped.add(("controller-1", "etcdlite"))


def service_absent(work: Work) -> None:
    work.on("controller-1", "/etc/systemd/system/etcdlite.service").unlink()


def not_enabled(work: Work) -> None:
    work.on("controller-1", f"{systemd.WANTS}/etcdlite.service").unlink()


def other_flag(work: Work) -> None:
    path = work.roots / "controller-0" / "proc" / str(work.pid("controller-0", "etcdlite")) / "cmdline"
    path.write_text(path.read_text().replace("hardway-lab", "hardway-other"))


def flag_missing(work: Work) -> None:
    pid = work.pid("controller-2", "apiserver")
    words = (work.roots / "controller-2" / "proc" / str(pid) / "cmdline").read_text().rstrip("\0").split("\0")
    without = tuple(word for word in words if not word.startswith("--encryption-provider-config"))
    work.write_command_line("controller-2", pid, without)


def forgotten_line(work: Work) -> None:
    edit(work.on("balancer", "/etc/haproxy/haproxy.cfg"), "    mode tcp\n", "")


@pytest.mark.parametrize(
    ("step", "mistake", "sentence"),
    [
        (
            HOSTS,
            wrong_host_name,
            "worker-1: /etc/hosts line 7 is '10.240.0.23 worker-2', must be '10.240.0.22 worker-2'",
        ),
        (HOSTS, environment_absent, "controller-0: /etc/hardway/host.env is absent"),
        (CERTIFICATES, certificate_of_another, "worker-0/kubelet.pem: belongs to another key"),
        (CERTIFICATES, wrong_name_in_certificate, "scheduler.pem: subject is CN=scheduler"),
        (CERTIFICATES, not_copied, "controller-2: /etc/etcd/peer-key.pem is absent"),
        (CERTIFICATES, key_for_all_to_read, "kubelet-key.pem has mode 644 and holds a key: it must be 600"),
        (KUBECONFIGS, wrong_server, "server is https://10.240.0.10:6443, must be https://10.240.0.30:6443"),
        (
            KUBECONFIGS,
            another_users_certificate,
            "scheduler.kubeconfig: its client certificate is not scheduler.pem",
        ),
        (ENCRYPTION, short_key, "has a key of 3 bytes, must be 32"),
        (ENCRYPTION, no_identity, "does not end its providers with identity"),
        (
            ETCD,
            not_started,
            "controller-1: etcdlite.service does not run (exit code 1; see /var/log/etcdlite.log)",
        ),
        (ETCD, service_absent, "controller-1: etcdlite.service is not in /etc/systemd/system"),
        (ETCD, not_enabled, "controller-1: etcdlite.service is not enabled"),
        (
            ETCD,
            other_flag,
            "controller-0: etcdlite runs with --initial-cluster-token=hardway-other, must be "
            "--initial-cluster-token=hardway-lab",
        ),
        (CONTROL_PLANE, flag_missing, "controller-2: apiserver runs without --encryption-provider-config="),
        (CONTROL_PLANE, forgotten_line, "balancer: /etc/haproxy/haproxy.cfg line 6 is 'timeout connect 3s'"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_a_mistake_is_named(work: Work, step: Step, mistake: Callable[[Work], None], sentence: str) -> None:
    mistake(work)
    problems = work.problems(step)
    assert problems and sentence in problems[0], problems


def test_no_sentence_shows_a_secret(work: Work) -> None:
    secret = work.pki("service-account-key.pem").read_text().splitlines()[1]
    for host in TOPOLOGY.by_role("controller"):
        work.on(host.name, "/etc/kubernetes/pki/service-account-key.pem").write_text("something else\n")
        work.on(host.name, "/etc/kubernetes/encryption-config.yaml").write_text("something else\n")
    said = "\n".join(work.problems(CERTIFICATES) + work.problems(ENCRYPTION))
    assert "service-account-key.pem is not the file" in said
    assert secret not in said and "secret:" not in said


def test_a_skipped_lab_is_named_before_its_effects(work: Work, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Check, "results", lambda check: [])
    work.pki("encryption-config.yaml").unlink()
    work.stopped.add(("controller-0", "apiserver"))
    problems = earliest_problems(OnFolders(TOPOLOGY, work.state), 7)
    assert problems[0].startswith("lab 05 is not complete: ")
    assert "apiserver" not in "".join(problems)


def test_a_corrected_file_needs_a_restart(work: Work) -> None:
    other_flag(work)
    restart = "systemctl daemon-reload; systemctl restart etcdlite'`"
    [before] = work.problems(ETCD)
    assert before.endswith(f"'cp /etc/hardway/given/etcdlite.service /etc/systemd/system/; {restart}")
    shutil.copy(systemd.HERE / "etcdlite.service", work.on("controller-0", systemd.DIRECTORY))
    [after] = work.problems(ETCD)
    assert after.endswith(f"`on controller-0 '{restart}")


def test_differences_of_texts() -> None:
    assert text_difference(b"a\nb\n", b"a\nc\n") == "line 2 is 'c', must be 'b'"
    assert text_difference(b"a\nb\n", b"a\n") == "ends before line 2, which must be 'b'"
    assert text_difference(b"a\n", b"a\nb\n") == "line 2 is too much: 'b'"
    assert text_difference(b"a\n", b"a") == "differs in blanks or line ends"


def test_differences_of_command_lines() -> None:
    wanted = ("-m", "x", "--a=1", "--b=2")
    assert difference(wanted, wanted) is None
    assert difference(wanted, ("-m", "x", "--a=1")) == "runs without --b=2"
    assert difference(wanted, ("-m", "x", "--a=3", "--b=2")) == "runs with --a=3, must be --a=1"
    assert difference(wanted, (*wanted, "--c")) == "runs with --c, which is too much"


def test_an_object_may_have_more_than_was_applied_but_not_less() -> None:
    wanted = {"spec": {"replicas": 2, "ports": [{"port": 53}]}}
    assert (
        lacks(wanted, {"spec": {"replicas": 2, "ports": [{"port": 53, "name": "x"}]}, "status": {}}) is None
    )
    assert (
        lacks(wanted, {"spec": {"replicas": 1, "ports": [{"port": 53}]}}) == "spec.replicas is 1, must be 2"
    )
    assert lacks(wanted, {"spec": {"replicas": 2, "ports": []}}) is not None
    assert lacks(wanted, {"spec": {"replicas": 2}}) is not None
    assert lacks({"ports": []}, {}) is None  # the API omits an empty list
