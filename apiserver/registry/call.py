"""A `Call` says who wants to do what to which object, without any HTTP.

The verbs make one from each request, and the server makes some for its own writes. It travels through the
registry, which fills in the objects as it learns them, and it is all that an admission plugin sees.

    operation     obj              old
    create        the new object   None
    update        the new state    the stored state
    delete        None             the stored state

To tell these apart, look at `obj` and `old` and not at `verb`: a PUT or an apply may create its object.

Invariant: a call belongs to one request, but may pass admission several times, once for each attempt to
write. Upstream: `admission.Attributes`.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.registry.patching import clone
from apiserver.request.user import User


class Writer(NamedTuple):
    """The field manager that will own the changed fields, and the subresource that it writes through."""

    name: str
    subresource: str = ""


SELF = Writer("kube-apiserver")  # for the server's own writes


@dataclass(slots=True)
class Reinvocation:
    """Remembers the first round of mutating admission, to decide who takes part in the second.

    A webhook or a policy does if its reinvocationPolicy is IfNeeded, and the object has changed since.
    """

    round: int = 0
    changes: int = 0  # by webhooks and policies
    _results: dict[Hashable, tuple[int, Object]] = field(default_factory=dict)

    def should_invoke(self, who: Hashable, obj: Object | None) -> bool:
        if self.round == 0:
            return True
        # Built-in plugins do not report their changes. Only the object shows those.
        return who in self._results and self._results[who] != (self.changes, obj)

    def record(self, who: Hashable, policy: str | None, before: Object | None, after: Object | None) -> None:
        """Note what a webhook or a policy has made of the object. `policy` is its reinvocationPolicy."""
        if after != before:
            self.changes += 1
        if policy == "IfNeeded" and after is not None:
            self._results[who] = (self.changes, clone(after))


@dataclass(slots=True)
class Call:
    """One operation on one object."""

    verb: str  # create, update, patch, apply, delete, deletecollection or connect
    kind: Kind
    namespace: str
    name: str  # of a POST, it is that in the body. A generated one is empty during mutating admission
    user: User
    subresource: str = ""
    dry_run: bool = False  # every check runs, but nothing may be stored or charged
    obj: Object | None = None
    old: Object | None = None
    options: Any = None  # WriteOptions or DeleteOptions

    # The request shares these two, so what is added here reaches the client and the audit log.
    warnings: list[str] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)

    writer: Writer | None = SELF  # None leaves managedFields alone
    body: Kind | None = None  # of a subresource with a kind of its own, such as Scale or Binding
    admitted: bool = (
        False  # the writes that carry out an Eviction skip admission, which the Eviction has passed
    )
    reinvocation: Reinvocation = field(default_factory=Reinvocation)
    may_be_stored: bool = False  # the write was sent to etcd, and is not known to have failed

    @property
    def object_kind(self) -> Kind:
        """The kind of `obj` and `old`."""
        return self.body or self.kind

    def warn(self, texts: Iterable[str]) -> None:
        """Add warnings for the client. Each text is added once, even if the write is tried several times."""
        if texts:
            self.warnings[:] = dict.fromkeys([*self.warnings, *texts])

    def is_for(self, group: str, resource: str) -> bool:
        """True for this resource in any version, and for its subresources."""
        return self.kind.group == group and self.kind.resource == resource
