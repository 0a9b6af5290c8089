"""`hardway lab check NN`: checks the reader's work. Each result is a sentence that names the problem.

The expected files and units are those of the bring-up's own plan (`Plan.files`, `Plan.units`). The expected
results are its goals, except for goals that would do the work themselves. For these, this module only looks
at the result.
"""

from __future__ import annotations

import stat
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from deploy import systemd
from deploy.access.api import Api, APIError, Unreachable, collection_path
from deploy.access.control import HostDown
from deploy.access.goals import pursue
from deploy.addons import table
from deploy.bringup import doctor
from deploy.bringup.goals import Goals
from deploy.bringup.imagegoals import Building, ImageImport, Images
from deploy.bringup.plan import Plan
from deploy.images import standard
from deploy.plan import configs
from deploy.plan.steps import WORKERS, Step
from deploy.plan.units import Unit
from deploy.system.background import Background
from deploy.topology import Host
from hardway.labs import commandlines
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
                yield f"{error}: `hardway lab hosts` raises it"

    def _pki(self, part: Part, inventory: Inventory) -> Iterator[str]:
        if part is Part.CERTIFICATES:
            for row in rows(inventory, utc_now()):
                if row.problem:
                    yield f"{row.file}: {row.problem}"
        elif part is Part.ENCRYPTION:
            path = inventory.path("encryption-config.yaml")
            if flaw := encryption.flaw(path):
                yield f"{path} {flaw}"
        else:
            for file, stem, user, server in layout.kubeconfigs(inventory.names):
                if flaw := kubeconfig_flaw(inventory, file, stem, user, server):
                    yield f"{inventory.path(file)}: {flaw}"

    def _files(self, host: Host, root: Path, inventory: Inventory) -> Iterator[str]:
        try:
            files = self.plan.files(host, doctor.machine())
        except FileNotFoundError as error:
            yield f"{error.filename} is absent"
            return
        for path, (content, mode) in files.items():
            if flaw := self._file_flaw(root / path.lstrip("/"), content, mode, inventory, host, path):
                yield f"{host.name}: {path} {flaw}"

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
        if not file.exists():
            yield f"{name} is not in {systemd.DIRECTORY}"
            return
        if state is None or state["state"] != "running":
            why = (
                f" ({state['last_exit']}; see /var/log/{unit.name}.log)"
                if state and state["last_exit"]
                else ""
            )
            yield f"{name} does not run{why}: systemctl start {unit.name}"
            return
        link = root / systemd.WANTS.lstrip("/") / f"{unit.name}.service"
        if not link.is_symlink():
            yield f"{name} is not enabled, so it stays away when its host is started again"
        running = commandlines.running(root, int(state["pid"]))
        if difference := commandlines.difference(commandlines.wanted(unit), running):
            yield f"{host.name}: {unit.name} {difference}"

    # -- results ------------------------------------------------------------------------------------------

    def results(self) -> Iterator[str]:
        """The results of the step that are missing. Waits up to WAIT_TIMEOUT seconds for them."""
        [step], directory = self.plan.steps, self.plan.state.images
        images = Images(
            Building("basic images", Background("", lambda: None), standard.basic(directory)),
            Building("image of cluster DNS", Background("", lambda: None), self.plan.daemons_image),
        )
        if table.of_steps([step]) or step is WORKERS:
            api = Api.from_kubeconfig(self.plan.state.kubeconfig)
            yield from self._addons(api, step)
            if step is WORKERS:
                yield from self._pod_networks(api)
                yield from self._images(images.basic)
        goals = [goal for goal in Goals(self.plan, images).of_step(step) if not goal.acts]
        for missed in pursue(goals, timeout=WAIT_TIMEOUT, on_reached=lambda goal: None):
            yield f"{missed.goal.name}: not so, {missed.lacking}"

    def _addons(self, api: Api, step: Step) -> Iterator[str]:
        for obj in (obj for addon in table.of_steps([step]) for obj in self.plan.addon(addon.name)):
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
            file = self.plan.root(host) / configs.CNI_CONF.lstrip("/")
            if not cidr:
                yield f"node {host.name} has no podCIDR"
            elif not file.exists():
                yield f"{host.name}: {configs.CNI_CONF} is absent"
            elif file.read_text() != (
                text := configs.local_conflist(self.plan.topology, cidr, configs.Machine(restrict_oom=False))
            ):
                yield f"{host.name}: {configs.CNI_CONF} {text_difference(text.encode(), file.read_bytes())}"

    def _images(self, building: Building) -> Iterator[str]:
        for host in self.plan.topology.by_role("worker"):
            present = ImageImport(self.plan, host, building).present()
            if isinstance(present, str):
                yield f"{host.name}: {present}"
            elif missing := [name for name in building.archive.references if name not in present]:
                yield f"{host.name}: image {missing[0]} is not imported"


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
