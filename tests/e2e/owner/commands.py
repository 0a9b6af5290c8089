"""The things that the owner does. Each ends with a running cluster, and checks the data."""

from __future__ import annotations

import base64
import contextlib
import os
import signal
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from random import Random

import yaml

from deploy.access.control import Control
from deploy.bringup import clusters
from deploy.plan.sizes import Document
from deploy.plan.state import State
from tests.e2e.cluster import eventually
from tests.e2e.owner.application import Application, Moment
from tests.e2e.owner.terminal import Terminal
from tests.support.ports import free_port

NAME = "owner"
LENGTH = 8
USUAL_KEYS, MOVED_KEYS = "/etc/kubernetes/encryption-config.yaml", "/etc/kubernetes/enc/enc.yaml"


def smallest_topology() -> Document:
    document = clusters.read(clusters.DEFAULT)
    document["network"]["loadBalancers"] = "10.240.1.0/27"
    return document | {
        "name": NAME,
        "outside": f"127.0.0.1:{free_port()}",
        "localRegistry": "none",
        "addons": dict.fromkeys(("dns", "metrics", "ingress", "webui"), False),
        "hosts": [
            host for host in document["hosts"] if host["name"] in ("controller-0", "worker-0", "balancer")
        ],
    }


@dataclass
class Owner:
    state: Path
    random: Random
    terminal: Terminal
    application: Application
    moment: Moment | None = None
    names: int = 0

    def _topology(self) -> Document:
        return clusters.read(self.state / clusters.KEPT)

    def _workers(self) -> list[str]:
        return [host["name"] for host in self._topology()["hosts"] if host["role"] == "worker"]

    def _new_name(self) -> str:
        self.names += 1
        return f"worker-{self.names}"

    def _stopped(self, meanwhile: Callable[[], None]) -> None:
        """A `down` that is killed may not have let the database save."""
        if was_killed := self.terminal.is_killed("down"):
            self.terminal.must("down")
        meanwhile()
        self.terminal.insist("up")
        self.application.check(has_saved=not was_killed)

    def down_and_up(self) -> None:
        was_killed = self.terminal.is_killed("down")
        self.terminal.insist("up")
        self.application.check(has_saved=not was_killed)

    def lose_power(self) -> None:
        state = State(NAME, self.state)
        controls = [Control(path.stem, path) for path in state.run.glob("*.sock")]
        for pid in [control.pid() for control in controls if control.is_up()]:
            os.kill(pid, signal.SIGKILL)
        eventually("the hosts are down", lambda: not any(control.is_up() for control in controls))
        self.terminal.insist("up")
        self.application.check(has_saved=False)

    def back_up(self) -> None:
        earliest = self.application.look()
        if self.terminal.is_killed("backup", str(self.terminal.backup)):
            self.application.check(has_saved=True)  # it must go on without any command
            self.terminal.must("backup", str(self.terminal.backup))
        latest = self.application.check(has_saved=True)
        assert latest.starts == earliest.starts, "the backup has restarted the database"
        self.moment = Moment(list(self.application.written), earliest, latest)

    def _a_backup(self) -> Moment:
        if self.moment is None:
            self.back_up()
            self.application.write()
        assert self.moment is not None
        return self.moment

    def restore_over_it(self) -> None:
        moment = self._a_backup()
        options = ["--replace"] if self.random.random() < 0.7 else []  # without it, the message names it
        if self.terminal.is_killed("restore", *options, str(self.terminal.backup)):
            if "restore is finished" not in self.terminal.must("up") and self._has_last_write():
                self.application.check(has_saved=False)  # the old cluster is whole
            self.terminal.must("restore", "--replace", str(self.terminal.backup))
        self.terminal.insist("up")
        self.application.check_restored(moment)

    def _has_last_write(self) -> bool:
        return self.application.look().rows == self.application.written

    def clean_and_restore(self) -> None:
        moment, document = self._a_backup(), self._topology()
        self.terminal.insist("clean")
        clusters.write(self.state, document)
        self.terminal.insist("restore", str(self.terminal.backup))
        self.terminal.insist("up")
        self.application.check_restored(moment)

    def remove_its_worker(self) -> None:
        if len(self._workers()) == 1:
            self.terminal.insist("worker", "add", self._new_name())
        name = self.application.node()
        if self.terminal.is_killed("worker", "remove", name):
            if self.random.random() < 0.5:
                self.terminal.must("up")
            if (self.state / "hosts" / name).exists():
                self.terminal.must("worker", "remove", name)
        self.application.check(has_saved=True)
        assert self.application.node() != name

    def rename_its_worker(self) -> None:
        name, document = self.application.node(), self._topology()
        next(host for host in document["hosts"] if host["name"] == name)["name"] = self._new_name()
        self._stopped(lambda: clusters.write(self.state, document))

    def try_another_network(self) -> None:
        def change_and_take_back() -> None:
            document = self._topology()
            network = document["network"] | {"services": "10.96.0.0/24", "clusterDNS": "10.96.0.10"}
            clusters.write(self.state, document | {"network": network})
            code, said = self.terminal.run("up")
            assert code == 1 and "take that change back" in said and "clean" not in said, said
            clusters.write(self.state, document)

        self._stopped(change_and_take_back)

    def rotate_the_key(self) -> None:
        """As Kubernetes' guide does it. In the end, the old key is gone. The file may get another path."""
        document = self._topology()
        path = MOVED_KEYS if document.get("units") else USUAL_KEYS
        file = self.state / "hosts/controller-0" / path.lstrip("/")
        configuration = yaml.safe_load(file.read_text())
        keys = configuration["resources"][0]["providers"][0]["aescbc"]["keys"]
        secret = base64.b64encode(self.random.randbytes(32)).decode()
        keys.insert(0, {"name": f"key{self.application.serial}-new", "secret": secret})
        self._write_keys(path, configuration)
        self.terminal.must("restart", "apiserver")
        self.application.rewrite_secrets()
        del keys[1:]
        if path == USUAL_KEYS and self.random.random() < 0.5:
            self._write_keys(MOVED_KEYS, configuration)
            document["units"] = {"apiserver": {"flags": {"encryption-provider-config": MOVED_KEYS}}}
            self._stopped(lambda: clusters.write(self.state, document))
            return
        self._write_keys(path, configuration)
        self.terminal.must("restart", "apiserver")
        self.application.check(has_saved=True)

    def _write_keys(self, path: str, configuration: Document) -> None:
        file = self.state / "hosts/controller-0" / path.lstrip("/")  # the host has this folder mounted
        file.parent.mkdir(exist_ok=True)
        file.write_text(yaml.safe_dump(configuration))

    def renew_certificates(self) -> None:
        for pattern in ("apiserver.pem", "*/kubelet.pem", "*/etcd-server.pem"):
            for file in (self.state / "pki").glob(pattern):
                file.unlink()
        self.terminal.insist("pki", "generate")
        self.terminal.insist("up")
        self.application.check(has_saved=True)


COMMANDS = (
    *(Owner.down_and_up, Owner.lose_power, Owner.back_up, Owner.restore_over_it, Owner.clean_and_restore),
    *(Owner.remove_its_worker, Owner.rename_its_worker, Owner.try_another_network),
    *(Owner.back_up, Owner.rotate_the_key, Owner.renew_certificates),
)


@contextlib.contextmanager
def new_cluster() -> Iterator[Owner]:
    with tempfile.TemporaryDirectory(prefix="hardway-owner-") as name:
        state, random = Path(name) / "state", Random()
        owner = Owner(state, random, Terminal(state, random, Path(name) / "backup.tar"), Application(state))
        clusters.write(state, smallest_topology())
        try:
            owner.terminal.must("up")
            owner.application.install()
            yield owner
        except Exception:
            print(owner.terminal.run("why", "pod/db-0")[1], owner.terminal.run("status")[1])
            raise
        finally:
            owner.terminal.run("clean")


def play(owner: Owner, seed: int) -> None:
    """Run the commands of one seed. Raises AssertionError."""
    owner.random.seed(seed)
    for command in owner.random.choices(COMMANDS, k=LENGTH):
        print(f"{time.strftime('%T')} seed {seed}: {command.__name__}", flush=True)
        owner.application.write()
        command(owner)
