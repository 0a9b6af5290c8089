"""The scheme: the served kinds, and the differences between them.

A kind is one `Kind` value. It has names, scope, verbs, subresources and table columns, and a `Strategy` with
the steps that differ between kinds. Everything else is generic. The values are immutable. The functions in a
strategy are pure, except that they may change the object that they are given.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar, NamedTuple, Protocol

from apimachinery.errors import Cause
from apimachinery.objects import Object

type OfKind = Any
"""An object of a strategy's own kind. A step declares it with the type of the API, or as an Object."""

ALL_VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")


@dataclass(frozen=True, slots=True)
class Column:
    """One column of the server-side `Table` (`meta/v1` TableColumnDefinition), with
    the function for its cells. With a `summary`, that function gets its result instead of the object. Columns
    with the same summary share one result.
    """

    name: str
    cell: Callable[[Any], Any]
    type: str = "string"
    format: str = ""
    description: str = ""
    priority: int = 0
    summary: Callable[[Object], Any] | None = None


def _keep(_: Object) -> None:
    return None


def _keep_update(_new: Object, _old: Object) -> None:
    return None


def _accept(_: Object) -> Iterable[Cause]:
    return ()


def _accept_update(_new: Object, _old: Object) -> Iterable[Cause]:
    return ()


def _no_warnings(_new: Object, _old: Object | None) -> Iterable[str]:
    return ()


def _no_stamp(_new: Object, _old: Object | None, _now: str) -> None:
    return None


def _no_fields(_: Object) -> Mapping[str, str]:
    return {}


class UpdateRules(NamedTuple):
    """The steps of an update that differ between subresources. Each gets the new and the old object."""

    prepare: Callable[[OfKind, OfKind], None] = _keep_update
    validate: Callable[[OfKind, OfKind], Iterable[Cause]] = _accept_update
    warnings: Callable[[OfKind, OfKind], Iterable[str]] = _no_warnings


@dataclass(frozen=True, slots=True)
class Strategy:
    """The steps of a write that depend on the kind. By default they do nothing. The
    rules for metadata are generic.

    - `default` sets missing fields, after the defaults of the schema.
    - `prepare_*` drop fields that the client cannot set. The registry has already kept spec and status apart.
    - `validate` yields the faults of an object, with Kubernetes' field paths. It runs at each update too.
    - `revalidate` takes its place at an update, if a kind has rules that hold only for new objects.
    - `validate_update` yields the faults of a change, such as that of an immutable field.
    - `status_*` are the same steps for that subresource, and `subresource_rules` has those of others.
    - `warnings` yield texts about valid but deprecated or surprising fields. The old
      object is None at creation.
    - `canonicalize` gives a valid object the form in which it is stored.
    - `stamp` sets the server's time, which it gets as text. It runs after `prepare_*`.
    - `after_update` gets the new and the old object once an update is stored, also that of a subresource.
    - `after_read` repairs an object that was just read from etcd, before any conversion.
    - `fields` returns the selectable fields other than metadata.name and metadata.namespace. It returns all
      of them for any object, even an empty one.
    """

    default: Callable[[OfKind], None] = _keep
    prepare_create: Callable[[OfKind], None] = _keep
    prepare_update: Callable[[OfKind, OfKind], None] = _keep_update
    validate: Callable[[OfKind], Iterable[Cause]] = _accept
    revalidate: Callable[[OfKind, OfKind], Iterable[Cause]] | None = None
    validate_update: Callable[[OfKind, OfKind], Iterable[Cause]] = _accept_update
    status_prepare_update: Callable[[OfKind, OfKind], None] = _keep_update
    status_validate_update: Callable[[OfKind, OfKind], Iterable[Cause]] = _accept_update
    status_keeps_metadata: tuple[str, ...] = ()  # the fields that a write of the status cannot change or own
    subresource_rules: Mapping[str, UpdateRules] = field(default_factory=dict, hash=False)
    warnings: Callable[[OfKind, OfKind | None], Iterable[str]] = _no_warnings
    status_warnings: Callable[[OfKind, OfKind], Iterable[str]] = _no_warnings
    canonicalize: Callable[[OfKind], None] = _keep
    stamp: Callable[[OfKind, OfKind | None, str], None] = _no_stamp
    after_update: Callable[[OfKind, OfKind], None] = _keep_update
    after_read: Callable[[OfKind], None] = _keep
    fields: Callable[[OfKind], Mapping[str, str]] = _no_fields
    has_generation: bool = True  # metadata.generation counts changes of spec
    generation_counts: str = "spec"  # also "annotations", or "nothing": then it stays 1
    allow_create_on_update: bool = False
    allow_unconditional_update: bool = True
    default_grace_seconds: int = 0  # > 0: deletion is graceful (pods: 30)
    default_propagation: str = "Background"
    delete_warning: str = ""  # returned to clients that leave the propagation to the default

    def rules_for(self, subresource: str) -> UpdateRules:
        """A subresource without rules of its own, such as `scale`, has those of the object."""
        if subresource == "status":
            return UpdateRules(self.status_prepare_update, self.status_validate_update, self.status_warnings)
        if subresource in self.subresource_rules:
            return self.subresource_rules[subresource]
        return UpdateRules(self.prepare_update, self.update_causes, self.warnings)

    def update_causes(self, new: Object, old: Object) -> list[Cause]:
        """The faults of an update: those of the new state, then those of the change."""
        of_state = self.revalidate(new, old) if self.revalidate else self.validate(new)
        return [*of_state, *self.validate_update(new, old)]


@dataclass(frozen=True, slots=True)
class Scale:
    """The dotted paths of the numbers in the subresource `scale`."""

    spec_replicas: str = "spec.replicas"
    status_replicas: str = "status.replicas"
    selector: str = "spec.selector"


class Converter(Protocol):
    """A converter between the versions of a kind, for example a webhook."""

    storage_version: str  # the apiVersion in which new objects are stored

    async def convert(self, objects: list[Object], api_version: str) -> list[Object]: ...


@dataclass(frozen=True, slots=True)
class Kind:
    """One served kind."""

    group: str
    version: str
    kind: str
    resource: str  # plural, as in the path
    namespaced: bool
    storage_prefix: str = ""  # below /registry/; by default the resource
    singular: str = ""  # by default the kind in lower case
    list_kind: str = ""  # by default the kind and "List"
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ALL_VERBS
    subresources: tuple[str, ...] = ()  # "status", "scale", "binding", "eviction", "log", "exec", ...
    columns: tuple[Column, ...] = ()
    strategy: Strategy = field(default_factory=Strategy)
    scale: Scale | None = None
    scales: Mapping[str, Scale | None] | None = None  # of each version of a custom resource, by apiVersion
    # A kind that shares the storage of another (events) is stored as that kind. These functions convert it.
    stored_version: str = ""  # the apiVersion of stored objects; by default its own
    to_storage: Callable[[Object], Object] | None = None
    from_storage: Callable[[Object], Object] | None = None
    # The served versions other than the stored one, by apiVersion. Others may have put them into etcd.
    unstored_versions: Mapping[str, Kind] = field(default_factory=dict, compare=False, repr=False)
    conversion_changes_spec: bool = False  # True if the way there and back does not give the same spec
    is_custom: ClassVar[bool] = False  # True if a CustomResourceDefinition defines it
    row_conditions: Callable[[Object], list[Object] | None] | None = (
        None  # conditions of a table row, e.g. Completed for a pod
    )
    # Replaces `columns` in a list, if a cell depends on the other objects there.
    columns_of_list: Callable[[Iterable[Object]], tuple[Column, ...]] | None = None
    # Converts objects between the stored apiVersion and this one.
    converter: Converter | None = None
    # Traits of some built-in kinds. They are never decided by name, since a custom resource can have any.
    expires: bool = (
        False  # etcd deletes its objects after --event-ttl, and the garbage collector ignores them
    )
    has_consequences: bool = True  # False if no controller acts on a write, so that no trace is passed on
    returns_deleted: bool = False  # a DELETE returns the object, not a Status
    has_owned_spec: bool = True  # False if managedFields name neither the spec nor the status of its creator
    name_rule: str = "subdomain"  # a key of meta.NAME_RULES: the format of metadata.name
    api_version: str = field(init=False)
    group_resource: str = field(init=False)
    selectable_fields: tuple[str, ...] = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "storage_prefix", self.storage_prefix or self.resource)
        object.__setattr__(self, "singular", self.singular or self.kind.lower())
        object.__setattr__(self, "list_kind", self.list_kind or f"{self.kind}List")
        object.__setattr__(self, "api_version", f"{self.group}/{self.version}".removeprefix("/"))
        object.__setattr__(self, "stored_version", self.stored_version or self.api_version)
        object.__setattr__(self, "group_resource", f"{self.resource}.{self.group}".removesuffix("."))
        object.__setattr__(self, "selectable_fields", tuple(self.strategy.fields({})))


class Scheme:
    """The kinds that a server serves. Each lookup is one dictionary access."""

    def __init__(self, kinds: Iterable[Kind] = ()) -> None:
        self._by_resource: dict[tuple[str, str, str], Kind] = {}
        self._by_kind: dict[tuple[str, str, str], Kind] = {}
        self._by_version: dict[tuple[str, str], tuple[Kind, ...]] = {}
        self._by_prefix: dict[str, dict[tuple[str, str, str], Kind]] = {}
        for kind in kinds:
            self.add(kind)

    def add(self, kind: Kind) -> None:
        """Register a kind. Raises ValueError if its resource is already registered."""
        key = (kind.group, kind.version, kind.resource)
        if key in self._by_resource:
            raise ValueError(f"kind registered twice: {key}")
        self._by_resource[key] = kind
        self._by_kind[(kind.group, kind.version, kind.kind)] = kind
        self._by_version[key[:2]] = (*self.kinds_of(*key[:2]), kind)
        self._by_prefix.setdefault(kind.storage_prefix, {})[key] = kind

    def remove(self, kind: Kind) -> None:
        """Remove a kind, for custom resources."""
        del self._by_resource[(kind.group, kind.version, kind.resource)]
        del self._by_kind[(kind.group, kind.version, kind.kind)]
        item = (kind.group, kind.version)
        if left := tuple(each for each in self._by_version.pop(item) if each.resource != kind.resource):
            self._by_version[item] = left
        del self._by_prefix[kind.storage_prefix][(*item, kind.resource)]
        if not self._by_prefix[kind.storage_prefix]:
            del self._by_prefix[kind.storage_prefix]

    def equivalents(self, kind: Kind) -> list[Kind]:
        """The other versions of the same stored objects."""
        return [each for each in self._by_prefix.get(kind.storage_prefix, {}).values() if each is not kind]

    def kinds_of(self, group: str, version: str) -> tuple[Kind, ...]:
        return self._by_version.get((group, version), ())

    def resource(self, group: str, version: str, resource: str) -> Kind | None:
        return self._by_resource.get((group, version, resource))

    def built_in(self, group: str, resource: str) -> Kind:
        """Version v1 of a resource that the server cannot do without. Raises KeyError."""
        return self._by_resource[group, "v1", resource]

    def kind(self, group: str, version: str, kind: str) -> Kind | None:
        return self._by_kind.get((group, version, kind))

    def groups(self) -> dict[str, list[str]]:
        """Group -> served versions, in the order of registration."""
        out: dict[str, list[str]] = {}
        for group, version, _ in self._by_resource:
            versions = out.setdefault(group, [])
            if version not in versions:
                versions.append(version)
        return out

    def __iter__(self) -> Iterator[Kind]:
        return iter(self._by_resource.values())
