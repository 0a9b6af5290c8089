"""The things that the owner does. Each ends with a running cluster, and checks the data."""

from __future__ import annotations

import base64
import contextlib
import os
import signal
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random

import yaml

from deploy.access.control import Control
from deploy.bringup import clusters
from deploy.plan import folder as state_folder
from deploy.plan import sizes
from deploy.plan.sizes import Document
from deploy.plan.state import State, running_from
from deploy.system import rootless
from hardway.cli.up import READY_AGAIN
from tests.e2e.cluster import SMALL, eventually
from tests.e2e.owner import recipes
from tests.e2e.owner.application import Application, Moment
from tests.e2e.owner.terminal import Terminal
from tests.support import elsewhere
from tests.support.ports import free_port

NAME = "owner"
LENGTH = 8
PATIENCE = "--timeout=300"
USUAL_KEYS, MOVED_KEYS = "/etc/kubernetes/encryption-config.yaml", "/etc/kubernetes/enc/enc.yaml"


def smallest_topology() -> Document:
    document = clusters.read(clusters.DEFAULT)
    document["network"]["loadBalancers"] = "10.240.1.0/27"
    return document | {
        "name": NAME,
        "outside": f"127.0.0.1:{free_port()}",
        "localRegistry": "none",
        "addons": dict.fromkeys(("dns", "metrics", "ingress", "webui"), False),
        "hosts": [host for host in document["hosts"] if host["name"] in SMALL],
    }


def _flags(document: Document) -> dict[str, str]:
    """The flags of the API server, to be changed in place."""
    return document.setdefault("units", {}).setdefault("apiserver", {}).setdefault("flags", {})


@dataclass
class Owner:
    state: Path
    random: Random
    terminal: Terminal
    application: Application
    moment: Moment | None = None
    names: int = 1

    def _topology(self) -> Document:
        return clusters.read(self.state / clusters.KEPT)

    def write_topology(self, document: Document) -> None:
        self._own(clusters.write(self.state, document), self.state, self.state / state_folder.MARK)

    def _own(self, *paths: Path) -> None:
        """Give files to the owner, who may not be root."""
        home = self.state.parent.stat()
        for path in paths:
            os.chown(path, home.st_uid, home.st_gid)

    def _workers(self) -> list[str]:
        return [host["name"] for host in self._topology()["hosts"] if host["role"] == "worker"]

    def _new_name(self) -> str:
        self.names += 1
        return f"worker-{self.names}"

    def _stopped(self, meanwhile: Callable[[], object]) -> None:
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
        if holder := rootless.Handle(self.state).holder():  # it has all hosts of a user without root
            os.kill(holder, signal.SIGKILL)
            eventually("their namespace is gone", lambda: not running_from(self.state))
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
        self.moment = Moment(
            list(self.application.written), earliest, latest, self.application.settings, self._topology()
        )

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
            if "completed an interrupted restore" not in self.terminal.must("up") and self._has_last_write():
                self.application.check(has_saved=False)  # the old cluster is whole
            self.terminal.must("restore", "--replace", str(self.terminal.backup))
        self._start_restored(moment)

    def _has_last_write(self) -> bool:
        return self.application.look().rows == self.application.written

    def _start_restored(self, moment: Moment) -> None:
        if self.terminal.is_killed("up", PATIENCE):
            self.terminal.must("up", PATIENCE)
        else:
            assert READY_AGAIN in self.terminal.said, self.terminal.said
        self.application.check_restored(moment)

    def clean_and_restore(self) -> None:
        """With the backup's topology, or with one that has today's workers."""
        moment, hosts = self._a_backup(), self._topology()["hosts"]
        self.terminal.insist("clean")
        if self.random.random() < 0.5:
            self.write_topology(moment.topology | {"hosts": hosts})
        self.terminal.insist("restore", str(self.terminal.backup))
        self._start_restored(moment)

    def _add_worker(self) -> None:
        """Its kubelet has no label that the replicas need, so only the Node has it."""
        self.terminal.insist("worker", "add", self._new_name(), PATIENCE)
        self.label_workers()

    def label_workers(self) -> None:
        self.application.kubectl("label", "nodes", "--overwrite", *self._workers(), "disk=fast")

    def remove_its_worker(self) -> None:
        """Without a spare worker, one replica fits nowhere, until the owner follows the advice."""
        name, has_spare = self.application.node(), self.random.random() < 0.7
        if has_spare:
            self._add_worker()
        if self.terminal.is_killed("worker", "remove", name, PATIENCE):
            if self.random.random() < 0.5:
                self.terminal.must("up")
            if name in self._workers() or (self.state / "hosts" / name).exists():
                self.terminal.must("worker", "remove", name, PATIENCE)
        else:
            words = READY_AGAIN if has_spare else "StatefulSet default/shop is not ready again (1 of 2 pods)"
            assert words in self.terminal.said, self.terminal.said
        if not has_spare:
            self._add_worker()
            self.terminal.insist("up")
        self.application.check(has_saved=True)
        assert self.application.node() != name

    def replace_its_worker_in_a_file(self) -> None:
        """As docs/workers.md does it, in a file of the owner's. The new worker has flags of its own."""
        name, new_name, file = self.application.node(), self._new_name(), self.state.with_name("own.yaml")
        document = sizes.with_host(self._topology(), "worker", new_name)
        new = next(host for host in document["hosts"] if host["name"] == new_name)
        new["units"] = {"kubelet": {"flags": {"max-pods": 150, "node-labels": "disk=fast"}}}
        file.write_text(yaml.safe_dump(document))
        self.terminal.insist("up", "--topology", str(file))
        self.application.kubectl("drain", name, "--ignore-daemonsets", "--delete-emptydir-data")
        document = sizes.without_worker(document, name)
        self._stopped(lambda: file.write_text(yaml.safe_dump(document)))
        self.write_topology(document)  # `hardway worker` changes only the cluster's own file
        self.terminal.must("up", "--topology", str(self.state / clusters.KEPT))

    def follow_recipes(self) -> None:
        """All that the cluster lacks, or else one of them again with other secrets."""
        document, followed = self._topology(), dict(self.application.settings.recipes)
        for make in [each for each in recipes.ALL if each.__name__ not in followed] or [
            self.random.choice(recipes.ALL)
        ]:
            recipe = followed[make.__name__] = make(self.random.randbytes(8).hex())
            self.terminal.must("exec", "controller-0", "--", "sh", "-ec", recipe.script)
            _flags(document).update(recipe.flags)
        self.application.settings = replace(self.application.settings, recipes=followed)
        self._stopped(lambda: self.write_topology(document))

    def gain_ipv6(self) -> None:
        document = self._topology()
        document["network"]["ipFamily"] = "dual"
        self.application.settings = replace(self.application.settings, families=2)
        self._stopped(lambda: self.write_topology(document))

    def load_a_build(self) -> None:
        folder, build = self.state.with_name("app"), f"build-{self.application.serial}"
        folder.mkdir(exist_ok=True)
        (folder / "build").write_text(f"{build}\n")
        self.terminal.insist("load", str(folder), "--as", "shop:1", "--base", "busybox:1.35", "--to", "/app")
        self.application.settings = replace(self.application.settings, build=build)

    def release_a_build(self) -> None:
        """Under the same name, as docs/images.md teaches."""
        self.load_a_build()
        self.application.kubectl("rollout", "restart", "statefulset/shop")
        self.application.check(has_saved=True)

    def rename_its_worker(self) -> None:
        name, document = self.application.node(), self._topology()
        next(host for host in document["hosts"] if host["name"] == name)["name"] = self._new_name()
        self._stopped(lambda: self.write_topology(document))

    def try_another_network(self) -> None:
        def change_and_take_back() -> None:
            document = self._topology()
            network = document["network"] | {"services": "10.96.0.0/24", "clusterDNS": "10.96.0.10"}
            self.write_topology(document | {"network": network})
            code, said = self.terminal.run("up")
            assert code == 1 and "revert that change" in said and "clean" not in said, said
            self.write_topology(document)

        self._stopped(change_and_take_back)

    def rotate_the_key(self) -> None:
        """As Kubernetes' guide does it. In the end, the old key is gone. The file may get another path."""
        document = self._topology()
        path = _flags(document).get("encryption-provider-config", USUAL_KEYS)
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
            _flags(document)["encryption-provider-config"] = MOVED_KEYS
            self._stopped(lambda: self.write_topology(document))
            return
        self._write_keys(path, configuration)
        self.terminal.must("restart", "apiserver")
        self.application.check(has_saved=True)

    def _write_keys(self, path: str, configuration: Document) -> None:
        file = self.state / "hosts/controller-0" / path.lstrip("/")  # the host has this folder mounted
        file.parent.mkdir(exist_ok=True)
        file.write_text(yaml.safe_dump(configuration))
        self._own(file, file.parent)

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
    *(Owner.follow_recipes, Owner.gain_ipv6, Owner.release_a_build, Owner.replace_its_worker_in_a_file),
    *(Owner.restore_over_it, Owner.remove_its_worker),
)


@contextlib.contextmanager
def new_cluster(*, without_root: bool = False) -> Iterator[Owner]:
    with tempfile.TemporaryDirectory(prefix="hardway-owner-") as name, contextlib.ExitStack() as stack:
        state, random, front = Path(name) / "state", Random(0), []
        if without_root:
            os.chown(name, elsewhere.USER, elsewhere.USER)
            front = [*stack.enter_context(elsewhere.machine()), *elsewhere.as_user(Path(name))]
        owner = Owner(
            state, random, Terminal(state, random, Path(name) / "backup.tar", front), Application(state)
        )
        owner.write_topology(smallest_topology())
        try:
            owner.terminal.must("up")
            owner.label_workers()
            owner.load_a_build()
            owner.application.install()
            yield owner
        except Exception:
            for words in (("why", "pod/db-0"), ("why", "statefulset/shop"), ("status",)):
                print(owner.terminal.run(*words)[1])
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
