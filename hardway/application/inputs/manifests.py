"""Reads an application's manifests from files, directories and standard input.

The file and line of each object are recorded for use in errors and findings. A note is added for every object
that is skipped.
"""

from __future__ import annotations

import copy
import re
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from apimachinery import objects as o
from apimachinery.objects import Object
from apimachinery.userfiles import manifestfiles, nodes
from apimachinery.userfiles import manifests as schema
from apimachinery.userfiles.nodes import Invalid, Node
from apimachinery.userfiles.text import decoded
from hardway.chaos.checks.observed import Remark
from hardway.chaos.objects import helm
from hardway.chaos.objects.references import MADE_BY_CLUSTER
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref
from hardway.why.kinds import BUILT_IN
from kubeclient.resources import HORIZONTALPODAUTOSCALERS, NAMESPACES, SERVICES
from kubelet.pods import behaviour

MAX_BYTES = 8 << 20
MAX_OBJECTS = 2000
MAX_PODS = 500
STANDARD_INPUT = "<stdin>"
API_VERSION = re.compile(r"([a-z0-9][a-z0-9.-]*/)?[a-z0-9][a-z0-9-]*")
NAME = re.compile(r"(?!\.\.?$)[^/%]+")  # any valid URL path segment; the API server validates the rest
SOURCE = re.compile(r"# Source: (.*\S)\s*")  # Helm names the template at the top of each document
# `kubectl get -o yaml` prints these fields too, but they are valid only in the original cluster.
SET_BY_CLUSTER = ("uid", "resourceVersion", "creationTimestamp", "managedFields", "ownerReferences")


class ManifestError(ValueError):
    """Raised when the application cannot be installed. The message gives the file, line and problem."""


@dataclass(frozen=True)
class Manifest:
    obj: Object
    file: str
    node: Node
    template: str = ""  # the Helm template that rendered the object, if any

    @property
    def ref(self) -> Ref:
        return Ref.to(self.obj)

    def error(self, problem: str, field_path: str = "") -> ManifestError:
        invalid = Invalid(str(self.ref), problem, self.node.line_of(field_path))
        return _error(invalid, self.file, self.node, self.template)


def _error(invalid: Invalid, file: str, node: Node, template: str) -> ManifestError:
    return ManifestError(
        nodes.located(invalid, f"{template}, rendered at {file}" if template else file, node)
    )


@dataclass
class Application:
    """One version of an application: its manifests and its Helm hooks.

    Hooks are kept in a list, because a hook may have the same name as another hook or an ordinary object.
    """

    manifests: dict[Ref, Manifest] = field(default_factory=dict)
    hooks: list[Manifest] = field(default_factory=list)
    notes: list[Remark] = field(default_factory=list)

    @property
    def everything(self) -> list[Manifest]:
        return [*self.manifests.values(), *self.hooks]

    def find(self, ref: Ref) -> Manifest | None:
        return self.manifests.get(ref) or next((hook for hook in self.hooks if hook.ref == ref), None)

    def add(self, manifest: Manifest) -> None:
        if helm.events(manifest.obj):
            self.hooks.append(manifest)
        else:
            self.manifests[manifest.ref] = manifest

    def changed(self, change: Callable[[Object], Object | None]) -> Application:
        """Return a copy of the application, with `change` applied to a copy of each object.

        Objects for which `change` returns None are dropped.
        """
        changed = Application(notes=self.notes)
        for manifest in self.everything:
            if obj := change(copy.deepcopy(manifest.obj)):
                changed.add(replace(manifest, obj=obj))
        return changed


def read(sources: Sequence[str], namespace: str, config: Path | None = None, flag: str = "-f") -> Application:
    """Read an application from files, directories or standard input.

    `namespace` is the default for objects without a namespace. The `config` file is skipped if it is among
    the manifests. Raises ManifestError for invalid manifests, or OSError.
    """
    application = Application()
    found: list[Manifest] = []
    for file, content in _contents(sources, config, flag):
        templates = _templates(content)
        repeated: list[Invalid] = []
        try:
            for node in manifestfiles.parse(content, repeated):
                if len(found) == MAX_OBJECTS:
                    raise Invalid("", f"an application may have at most {MAX_OBJECTS} objects", node.line)
                found.append(_manifest(node, file, templates.get(node.line, ""), namespace, len(found)))
        except Invalid as error:
            raise ManifestError(nodes.located(error, file)) from None
        for invalid in repeated:  # Helm accepts duplicate keys
            application.notes.append(Remark(None, f"{nodes.located(invalid, file)}. The last value is used."))
    if not found:
        raise ManifestError(f"{flag} {' '.join(sources)}: no objects were found")
    _add_manifests(application, found)
    _check_size(application)
    return application


def _templates(content: bytes) -> dict[int, str]:
    """Map each line number to the Helm template that rendered it, using the `# Source:` comments."""
    templates = {}
    template = ""
    for number, line in enumerate(decoded(content).splitlines(), start=1):
        if line.startswith("---"):
            template = ""
        elif source := SOURCE.fullmatch(line):
            template = template or source[1]
        elif template and line:
            templates[number] = template
    return templates


def _contents(sources: Sequence[str], config: Path | None, flag: str) -> list[tuple[str, bytes]]:
    """Read all input files before any is parsed, so that oversized input is rejected immediately."""
    contents = []
    room = MAX_BYTES
    for file in dict.fromkeys(file for source in sources for file in _files(source, flag)):
        if file == STANDARD_INPUT:
            content = sys.stdin.buffer.read(room + 1)
        elif config and config.samefile(file):
            continue
        else:
            content = nodes.content_of(Path(file))
        room -= len(content)
        if room < 0:
            raise ManifestError(f"{file}: the manifests must not exceed {MAX_BYTES >> 20} MiB in total")
        contents.append((file, content))
    return contents


def _files(source: str, flag: str) -> list[str]:
    if source == "-":
        return [STANDARD_INPUT]
    path = Path(source)
    if not source or not path.exists():
        raise ManifestError(f"{flag} {source}: no such file or folder")
    if not path.is_dir():
        return [source]
    for marker, command in (("Chart.yaml", "helm template"), ("kustomization.yaml", "kubectl kustomize")):
        if (path / marker).exists():
            raise ManifestError(f"{source} has a {marker}: pipe `{command} {source}` into `{flag} -`")
    return [str(file) for file in manifestfiles.in_folder(path)]


def _manifest(node: Node, file: str, template: str, namespace: str, number: int) -> Manifest:
    obj = node.plain()
    try:
        _check_head(obj)
        schema.check(node)
        metadata = obj["metadata"]
        if metadata.get("generateName") and not metadata.get("name"):
            metadata["name"] = f"{metadata['generateName']}{number:05d}"
        metadata["namespace"] = metadata.get("namespace") or namespace
        for key in ("name", "namespace"):
            if not NAME.fullmatch(metadata.get(key) or ""):
                raise Invalid(f"metadata.{key}", "must be a valid name without / or %")
        _check_annotations(obj)
    except Invalid as error:
        raise _error(error, file, node, template) from None
    if any(workloads.is_a(obj, kind) for kind in BUILT_IN if not kind.namespaced):
        del metadata["namespace"]
    return Manifest(obj, file, node, template)


def _check_head(obj: Object) -> None:
    for key, kind in (("apiVersion", str), ("kind", str), ("metadata", dict)):
        if not obj.get(key) or not isinstance(obj[key], kind):
            raise Invalid(
                key, "is required and must be " + ("a string" if kind is str else "a mapping with a name")
            )
    if not API_VERSION.fullmatch(obj["apiVersion"]):
        raise Invalid("apiVersion", "must be a version such as v1 or apps/v1")


def _check_annotations(obj: Object) -> None:
    """Reject misplaced or invalid simulation annotations, which would silently change the verdict."""
    path = "metadata.annotations"
    if workloads.is_workload(obj) and obj["kind"] != "Pod":
        for name in behaviour.directions(o.annotations_of(obj)):
            raise Invalid(path, f"{name} has no effect here; move it to spec.template.{path}")
        annotated, path = workloads.template_of(obj), f"spec.template.{path}"
    elif workloads.is_workload(obj) or workloads.is_a(obj, NAMESPACES):
        annotated = obj
    else:
        return
    for problem in behaviour.faults({key: text or "" for key, text in o.annotations_of(annotated).items()}):
        raise Invalid(path, problem)


def _add_manifests(application: Application, found: Sequence[Manifest]) -> None:
    uids = {o.uid(manifest.obj) for manifest in found} - {""}
    for manifest in found:
        if reason := _why_left_out(manifest.obj, uids):
            application.notes.append(Remark(manifest.ref, f"The object is skipped, because {reason}."))
            continue
        if manifest.ref in application.manifests and not helm.events(manifest.obj):
            place = f"{manifest.file}:{manifest.node.line}"
            application.notes.append(
                Remark(manifest.ref, f"The object is defined again at {place}, and that definition is used.")
            )
        if o.uid(manifest.obj):
            drop_cluster_ip(manifest.obj)
        for key in SET_BY_CLUSTER:
            manifest.obj["metadata"].pop(key, None)
        application.add(manifest)


def _why_left_out(obj: Object, uids: set[str]) -> str:
    events = helm.events(obj)
    if events and events.isdisjoint(helm.EVENTS):
        return f"Helm does not install a hook for {', '.join(sorted(events))}"
    if (obj["kind"], o.name(obj)) in MADE_BY_CLUSTER:
        return "every cluster creates its own"
    if any(owner and owner.get("uid") in uids for owner in o.owner_references(obj)):
        return "its owner creates it"
    return ""


def drop_cluster_ip(obj: Object) -> None:
    """Remove a Service's cluster IP, which may come from another cluster and be outside this one's range."""
    if workloads.is_a(obj, SERVICES) and o.spec(obj).get("clusterIP") not in (None, "None"):
        del obj["spec"]["clusterIP"]
        obj["spec"].pop("clusterIPs", None)


def _check_size(application: Application) -> None:
    pods = 0
    for manifest in application.everything:
        if workloads.is_workload(manifest.obj):
            key = "replicas"
        elif workloads.is_batch(manifest.obj):
            key = "parallelism"
        elif workloads.is_a(manifest.obj, HORIZONTALPODAUTOSCALERS):
            key = "minReplicas"
        else:
            continue
        number = o.dig(manifest.obj, "spec", key)
        pods += max(number, 0) if isinstance(number, int) else 1
        if pods > MAX_PODS:
            raise manifest.error(f"an application may have at most {MAX_PODS} pods", f"spec.{key}")
