"""`hardway lab check NN`: checks the reader's work. Each result names a problem and its cure.

The expected files and units are those of the bring-up's own plan (`Plan.files`, `Plan.units`). The expected
results are its goals, except for goals that would do the work themselves. For these, this module only looks
at the result.
"""

from __future__ import annotations

import shlex
import stat
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from deploy import addons, systemd
from deploy.access.api import Api, APIError, Unreachable, collection_path
from deploy.access.control import HostDown
from deploy.access.goals import Goal, pursue
from deploy.addons import table
from deploy.bringup import doctor
from deploy.bringup.goals import Goals
from deploy.bringup.imagegoals import Building, ImageImport, Images
from deploy.bringup.plan import Plan
from deploy.images import standard
from deploy.plan import configs, steps
from deploy.plan.state import IMAGES
from deploy.plan.steps import CLUSTER_DNS, ENCRYPTION, ETCD, HOSTS, WORKERS, Step
from deploy.plan.units import Unit
from deploy.system.background import Background
from deploy.systemd import services
from deploy.topology import Host
from hardway.labs import commandlines, given
from hardway.labs.prepare import states
from pki import encryption, kubeconfig, layout
from pki.ca import in_traditional_form, utc_now
from pki.layout import Inventory, Part
from pki.status import rows

# A daemon that was just started may need some time.
WAIT_TIMEOUT = 60.0


def text_difference(expected: bytes, found: bytes) -> str:
    """Describe the first difference between two texts."""
    ours, theirs = expected.decode().splitlines(), found.decode(errors="replace").splitlines()
    for number, (wanted, line) in enumerate(zip(ours, theirs, strict=False), 1):
        if wanted != line:
            return f"line {number} is {line.strip()!r}, must be {wanted.strip()!r}"
    if len(theirs) < len(ours):
        return f"ends before line {len(theirs) + 1}, which must be {ours[len(theirs)].strip()!r}"
    if len(theirs) > len(ours):
        return f"line {len(ours) + 1} is too much: {theirs[len(ours)].strip()!r}"
    return "differs in blanks or line ends"


def lacks(wanted: object, found: object, path: str = "") -> str | None:
    """Describe the first field of an applied object that differs in the stored object, or return None."""
    if isinstance(wanted, Mapping) and isinstance(found, Mapping):
        whys = (lacks(value, found.get(key), f"{path}.{key}") for key, value in wanted.items())
        return next((why for why in whys if why), None)
    if isinstance(wanted, list) and isinstance(found, list) and len(wanted) == len(found):
        whys = (lacks(a, b, f"{path}[]") for a, b in zip(wanted, found, strict=True))
        return next((why for why in whys if why), None)
    if wanted == [] and found is None:  # the API omits an empty list
        return None
    return None if wanted == found else f"{path.lstrip('.')} is {found!r}, must be {wanted!r}"


def _on(host: Host, script: str) -> str:
    """A cure, as the reader types it. `hardway lab env` defines the function."""
    return f"`on {host.name} {shlex.quote(script)}`"


def earliest_problems(plan: Plan, number: int) -> list[str]:
    """The problems of the first lab up to `number` that has any. Later ones may only be their effects."""
    for step in steps.before(number + 1):
        check = Check(replace(plan, steps=(step,)))
        if wrong := list(check.problems()) or list(check.results()):
            is_earlier = step.lab < number
            return [f"lab {step.lab:02} is not complete: {wrong[0]}", *wrong[1:]] if is_earlier else wrong
    return []


@dataclass
class Check:
    """Checks the work of the only step of a plan."""

    plan: Plan

    def problems(self) -> Iterator[str]:
        """All problems with a step's files and units, causes before their effects."""
        [step], inventory = self.plan.steps, self.plan.inventory
        if step.makes is not None:
            yield from self._pki(step.makes, inventory)
        for host in self.plan.topology.hosts:
            try:
                root = self.plan.root(host)
                yield from self._files(host, root, inventory)
                yield from self._units(host, root)
            except HostDown as error:
                yield f"{error}: `hardway lab hosts` starts it, with all your work"

    def _pki(self, part: Part, inventory: Inventory) -> Iterator[str]:
        if part is Part.CERTIFICATES:
            for row in rows(inventory, utc_now()):
                if row.problem:
                    yield f"{row.file}: {row.problem}. Issue it again, and send it to the hosts again"
        elif part is Part.ENCRYPTION:
            path = inventory.path("encryption-config.yaml")
            if flaw := encryption.flaw(path):
                yield f"{path} {flaw}. {'Make' if not path.exists() else 'Correct'} it, and send it"
        else:
            for file, stem, user, server in layout.kubeconfigs(inventory.names):
                if flaw := kubeconfig_flaw(inventory, file, stem, user, server):
                    yield f"{inventory.path(file)}: {flaw}. Write it again, and send it to the hosts again"

    def _files(self, host: Host, root: Path, inventory: Inventory) -> Iterator[str]:
        try:
            files = self.plan.files(host, doctor.machine())
        except FileNotFoundError as error:
            yield f"{error.filename} is absent"
            return
        for path, (content, mode) in files.items():
            if flaw := self._file_flaw(root / path.lstrip("/"), content, mode, inventory, host, path):
                yield f"{host.name}: {path} {flaw}. {self._file_cure(host, path, mode)}"

    def _file_cure(self, host: Host, path: str, mode: int) -> str:
        [step] = self.plan.steps
        if step is ENCRYPTION:
            return "Send it again, unless the host's file has a key of yours that Secrets need"
        if step.makes is not None:
            return f"Send it as lab {step.lab:02} does, and restart each daemon that has read a wrong one"
        if step is HOSTS:
            return f"`hardway lab {step.lab + 1:02}` writes it"
        install = f"on {host.name} install -D -m {mode:o} {given.copy_of(path)} {path}"
        return f"`{install}` puts the right one there; then restart its daemon"

    def _file_flaw(
        self, file: Path, content: bytes, mode: int, inventory: Inventory, host: Host, path: str
    ) -> str | None:
        try:
            found = file.read_bytes()
        except FileNotFoundError:
            return "is absent"
        source = inventory.host_files(host.name).get(path)
        if found != content:
            # A file of the PKI may contain a key, so its content is never shown.
            return f"is not the file {source}" if source else text_difference(content, found)
        actual = stat.S_IMODE(file.stat().st_mode)
        if mode == 0o600 and actual & 0o077:
            return f"has mode {actual:o}{' and holds a key' if source else ''}: it must be 600"
        return None

    def _units(self, host: Host, root: Path) -> Iterator[str]:
        units = self.plan.units(host)
        found = states(self.plan, host) if units else {}
        for unit in units:
            yield from self._unit(host, root, unit, found.get(unit.name))

    def _unit(self, host: Host, root: Path, unit: Unit, state: Mapping[str, Any] | None) -> Iterator[str]:
        file = root / systemd.DIRECTORY.lstrip("/") / f"{unit.name}.service"
        name = f"{host.name}: {unit.name}.service"
        install = f"cp {given.copy_of(file.name)} {systemd.DIRECTORY}/; systemctl daemon-reload"
        if not file.exists():
            cure = _on(host, f"{install}; systemctl enable --now {unit.name}")
            yield f"{name} is not in {systemd.DIRECTORY}: {cure}"
            return
        is_right = file.read_text(errors="replace") == services.of_the_labs(unit.name)
        restart = f"{'systemctl daemon-reload' if is_right else install}; systemctl restart {unit.name}"
        if state is None or state["state"] != "running":
            has_exited = state and state["last_exit"]
            why = f" ({state['last_exit']}; see /var/log/{unit.name}.log)" if state and has_exited else ""
            yield f"{name} does not run{why}: {_on(host, restart)}"
            return
        link = root / systemd.WANTS.lstrip("/") / f"{unit.name}.service"
        if not link.is_symlink():
            cure = _on(host, f"systemctl enable {unit.name}")
            yield f"{name} is not enabled, so it stays away when its host is started again: {cure}"
        running = commandlines.running(root, int(state["pid"]))
        if difference := commandlines.difference(commandlines.wanted(unit), running):
            cause = "Its file is right, but a daemon gets flags only at its start" if is_right else "The cure"
            yield f"{host.name}: {unit.name} {difference}. {cause}: {_on(host, restart)}"

    # -- results ------------------------------------------------------------------------------------------

    def results(self) -> Iterator[str]:
        """The results of the step that are missing. Waits up to WAIT_TIMEOUT seconds for them."""
        [step], directory = self.plan.steps, self.plan.state.images
        if step.lab < ETCD.lab:  # no daemon runs yet
            return
        images = Images(
            Building("basic images", Background("", lambda: None), standard.basic(directory)),
            Building("image of cluster DNS", Background("", lambda: None), self.plan.daemons_image),
        )
        if undone := list(self._undone(step, images)):  # the goals would wait for these in vain
            yield from undone
            return
        goals = [goal for goal in Goals(self.plan, images).of_step(step) if not goal.acts]
        for missed in pursue(goals, timeout=WAIT_TIMEOUT, on_reached=lambda goal: None):
            yield f"{missed.goal.name}: not so, {missed.lacking}{self._goal_cure(step, missed.goal)}"

    def _goal_cure(self, step: Step, goal: Goal) -> str:
        state, controllers = self.plan.state, self.plan.topology.by_role("controller")
        if step is ETCD and not any(state.log(host.name, "apiserver").exists() for host in controllers):
            return (
                ". A member keeps the --initial-* flags of its first start in its data. No API server has "
                "stored anything yet, so let all begin anew: `on controllers systemctl stop etcdlite; "
                "on controllers 'rm -rf /var/lib/etcd/member; systemctl start etcdlite'`"
            )
        return "".join(f". See {log}" for log in goal.logs[:1])

    def _undone(self, step: Step, images: Images) -> Iterator[str]:
        """The reader's work that needs the API or a container runtime."""
        if not table.of_steps([step]):
            return
        api = Api.from_kubeconfig(self.plan.state.kubeconfig)
        if step is WORKERS:
            yield from self._images(images.basic)
            yield from self._pod_networks(api)
        if step is CLUSTER_DNS:
            yield from self._images(images.dns)
        for addon in table.of_steps([step]):
            cure = f"`on controller-0 kubectl apply -f {given.FOLDER}/addons/{addon.name}.yaml`"
            if given.AUTHORITY in addons.render(addon.name, self.plan.addon_values_with(given.AUTHORITY)):
                cure = f"fill {given.AUTHORITY} into {addon.name}.yaml, as lab {step.lab:02} does"
            yield from (f"{problem}: {cure}" for problem in self._objects(api, addon.name))

    def _objects(self, api: Api, addon: str) -> Iterator[str]:
        for obj in self.plan.addon(addon):
            kind, metadata = obj["kind"], obj["metadata"]
            path = f"{collection_path(kind, metadata.get('namespace'))}/{metadata['name']}"
            try:
                found = api.get(path)
            except (Unreachable, APIError) as error:
                yield f"{kind} {metadata['name']} cannot be read: {error}"
                continue
            wanted = {key: value for key, value in obj.items() if key not in ("apiVersion", "kind")}
            if why := lacks(wanted, found):
                yield f"{kind} {metadata['name']}: {why}"

    def _pod_networks(self, api: Api) -> Iterator[str]:
        for host in self.plan.topology.by_role("worker"):
            try:
                cidr = api.get(f"/api/v1/nodes/{host.name}").get("spec", {}).get("podCIDR")
            except (Unreachable, APIError) as error:
                yield f"node {host.name} cannot be read: {error}"
                continue
            if not cidr:
                yield f"node {host.name} has no podCIDR: see /var/log/controllers.log on the controllers"
            elif flaw := self._conflist_flaw(host, cidr):
                fill = f"sed s,{given.POD_RANGE},{cidr}, {given.copy_of(configs.CNI_CONF)}"
                cure = _on(host, f"{fill} | install -D -m 600 /dev/stdin {configs.CNI_CONF}")
                yield f"{host.name}: {configs.CNI_CONF} {flaw}: {cure}"

    def _conflist_flaw(self, host: Host, cidr: str) -> str | None:
        file, machine = self.plan.root(host) / configs.CNI_CONF.lstrip("/"), doctor.machine()
        if not file.exists():
            return "is absent"
        by_hand = given.conflist(self.plan, cidr, machine).encode()
        if file.read_bytes() in (by_hand, configs.local_conflist(self.plan.topology, cidr, machine).encode()):
            return None
        return text_difference(by_hand, file.read_bytes())

    def _images(self, building: Building) -> Iterator[str]:
        for host in self.plan.topology.by_role("worker"):
            present = ImageImport(self.plan, host, building).present()
            if isinstance(present, str):
                yield f"{host.name}: {present}"
            elif missing := [name for name in building.archive.references if name not in present]:
                cure = _on(
                    host, f"ctr --namespace k8s.io images import {IMAGES}/{building.archive.path.name}"
                )
                yield f"{host.name}: image {missing[0]} is not imported: {cure}"


def kubeconfig_flaw(inventory: Inventory, file: str, stem: str, user: str, server: str) -> str | None:
    """Describe the first problem of a kubeconfig, or return None. Secrets are never shown."""
    path = inventory.path(file)
    is_exported = file == layout.EXPORTED_KUBECONFIG  # the reader may have added contexts to that one
    try:
        found = kubeconfig.load(path, inventory.names.name if is_exported else "")
        expected = kubeconfig.build(
            inventory.names.name,
            server,
            inventory.path("ca.pem").read_bytes(),
            inventory.path(f"{stem}.pem").read_bytes(),
            inventory.path(f"{stem}-key.pem").read_bytes(),
            user=user,
        )
    except FileNotFoundError as error:
        return "is absent" if error.filename == str(path) else f"{error.filename} is absent"
    except kubeconfig.KubeconfigError as error:
        return str(error)
    wanted = kubeconfig.parse(expected, path.parent)
    for field, what in (
        ("server", f"server is {found.server}, must be {wanted.server}"),
        ("ca_pem", "its certificate authority is not ca.pem"),
        ("cert_pem", f"its client certificate is not {stem}.pem"),
    ):
        if getattr(found, field) != getattr(wanted, field):
            return what
    if in_traditional_form(found.key_pem or b"") != in_traditional_form(wanted.key_pem or b""):
        return f"its client key is not {stem}-key.pem"
    if is_exported or path.read_bytes() == kubeconfig.dump(expected):
        return None
    return "names or order are not as in the lab"
