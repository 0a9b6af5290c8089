"""Admission from manifests: webhooks and policies that a plugin reads from its `staticManifestsDir`.

They apply from the first request on, before those that are stored in etcd, and the API neither shows nor
changes them. Unlike stored ones, they also apply to writes of webhook configurations, policies and bindings:
an administrator can always repair a file, so a rule that refuses everything locks nobody out.

Invariants:

- A folder is loaded as a whole or not at all. A mistake stops the server's start, and later changes nothing.
- A manifest depends on no stored object. So it has no parameters, and its webhook is not behind a Service.
- A binding finds only the policies of its own source: the folder, or etcd.

Upstream: the packages `manifest` below `admission/plugin`.
"""

import asyncio
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from apimachinery import field
from apimachinery import objects as o
from apimachinery.errors import Cause
from apimachinery.objects import Object
from apimachinery.schema.decode import decode
from apimachinery.scheme import Kind
from apimachinery.userfiles import manifestfiles, manifests, nodes
from apimachinery.userfiles.nodes import Invalid, Node
from apimachinery.userfiles.shapes import Field, Text
from apiserver.admission.webhookrules import GROUP
from apiserver.kinds import SCHEME
from apiserver.kinds.admissionrules import STATIC_SUFFIX, reserved_name_causes
from apiserver.registry import metadata
from apiserver.storage.entries import make_entry
from apiserver.storage.watchcache import Entry, ResourceCache
from componentbase import features

GATE = "ManifestBasedAdmissionControlConfig"
CONFIG_VERSIONS = ("apiserver.config.k8s.io/v1",)
ABSOLUTE_PATH = Text("an absolute file path", re.compile("/.+"))
SETTINGS = (
    Field("apiVersion", Text()),
    Field("kind", Text()),
    Field("staticManifestsDir", ABSOLUTE_PATH, "", optional=True),
)
"""The fields that the configurations of all four plugins have."""
_UNSUPPORTED = "not supported in static manifests"

type _Entries = dict[str, dict[str, Entry]]  # by resource and name


class Manifests:
    """The objects in one plugin's folder. They are kept like a watch cache, so plugins read both alike."""

    def __init__(self, plugin: str, folder: str, resources: Sequence[str]) -> None:
        """Load the folder. Raises ValueError and OSError."""
        if not features.enabled(GATE):
            raise ValueError(f"staticManifestsDir requires the {GATE} feature gate to be enabled")
        self.plugin = plugin
        self.folder = Path(folder)
        self._kinds = [kind for name in resources if (kind := SCHEME.resource(GROUP, "v1", name))]
        self._caches = {name: ResourceCache() for name in resources}
        self._use(self._load())

    def objects(self, resource: str) -> ResourceCache:
        return self._caches[resource]

    def read_content(self) -> list[bytes]:
        """What the reloader compares and hashes. As upstream, the hash has a zero byte after each file."""
        try:
            return [content + b"\0" for content in self._read_files().values()]
        except OSError as error:
            return [str(error).encode()]  # a change too, so `reload` runs and reports it

    async def reload(self) -> None:
        """Raises ValueError and OSError, and then the old objects remain in use."""
        self._use(await asyncio.to_thread(self._load))

    def _use(self, entries: _Entries) -> None:
        for resource, cache in self._caches.items():
            cache.reset(entries[resource], 0)

    def _read_files(self) -> dict[Path, bytes]:
        """The manifest files that are not empty. Subfolders are skipped."""
        paths = sorted(
            path for path in self.folder.iterdir() if path.suffix.lower() in manifestfiles.SUFFIXES
        )
        return {path: content for path in paths if not path.is_dir() and (content := nodes.content_of(path))}

    def _load(self) -> _Entries:
        return load(self._read_files(), self._kinds)


def load(files: Mapping[Path, bytes], kinds: Sequence[Kind]) -> _Entries:
    """The valid objects in the files. Raises ValueError with the file and the line of the first mistake."""
    entries: _Entries = {kind.resource: {} for kind in kinds}
    wanted_policies: dict[str, str] = {}  # each with the place of a binding that names it
    for path, content in files.items():
        try:
            for node in manifestfiles.parse(content):
                kind = _find_kind(node, kinds)
                obj = _read_object(node, kind)
                name = o.name(obj)
                if name in entries[kind.resource]:
                    raise Invalid("", f'duplicate name "{name}"', node.line)
                entries[kind.resource][name] = make_entry(kind, name, obj, 0)
                if policy := o.dig(obj, "spec", "policyName"):
                    wanted_policies[policy] = f'{path}:{node.line}: binding "{name}"'
        except Invalid as error:
            raise ValueError(nodes.located(error, path)) from None
    for policy, binding in wanted_policies.items():
        if policy not in entries[kinds[0].resource]:
            raise ValueError(
                f'{binding} references policy "{policy}", which is not in the manifest directory'
            )
    return entries


def _find_kind(node: Node, kinds: Sequence[Kind]) -> Kind:
    named = tuple(node.value.get(key, Node(None)).value for key in ("apiVersion", "kind"))
    for kind in kinds:
        if named == (kind.api_version, kind.kind):
            return kind
    expected = " or ".join(kind.kind for kind in kinds)
    raise Invalid("", f"unsupported resource type: expected {expected} of {GROUP}/v1", node.line)


def _read_object(node: Node, kind: Kind) -> Object:
    """Decode, default and validate an object like the body of a request. Raises Invalid."""
    manifests.check(node)
    obj, _ = decode(kind, node.plain(), strict="Ignore")
    obj.setdefault("metadata", {})
    kind.strategy.default(obj)
    reserved = list(reserved_name_causes(obj))  # here that name is required
    causes = [*_static_causes(obj), *metadata.causes(obj, kind), *kind.strategy.validate(obj)]
    for cause in causes:
        if cause not in reserved:
            raise Invalid(cause.field, cause.message, node.line_of(cause.field) or node.line)
    return obj


def _static_causes(obj: Object) -> Iterator[Cause]:
    """The rules that hold only for manifests."""
    if not o.name(obj).endswith(STATIC_SUFFIX):
        yield field.invalid("metadata.name", o.name(obj), f'must end with "{STATIC_SUFFIX}"')
    for name in ("paramKind", "paramRef"):
        if o.dig(obj, "spec", name) is not None:
            yield field.forbidden(f"spec.{name}", _UNSUPPORTED)
    for index, hook in enumerate(obj.get("webhooks") or ()):
        if o.dig(hook, "clientConfig", "service") is not None:
            path = f"webhooks[{index}].clientConfig.service"
            yield field.forbidden(path, f"{_UNSUPPORTED}; use clientConfig.url instead")
