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

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.request.user import User


class Writer(NamedTuple):
    """The field manager that will own the changed fields, and the subresource that it writes through."""

    name: str
    subresource: str = ""


SELF = Writer("kube-apiserver")  # for the server's own writes


class ObjectType(NamedTuple):
    """The group, version and kind of an object."""

    group: str
    version: str
    kind: str


@dataclass(slots=True)
class Call:
    """One operation on one object."""

    verb: str
    kind: Kind
    namespace: str
    name: str  # a POST has none in its URL; the registry sets it before admission
    user: User
    subresource: str = ""
    dry_run: bool = False  # every check runs, but nothing may be stored or charged
    obj: Object | None = None
    old: Object | None = None
    # An update of `status` ignores changes of other fields. This is the object with them, as it was sent.
    sent: Object | None = None
    options: Any = None  # WriteOptions or DeleteOptions

    # The request shares these two, so what is added here reaches the client and the audit log.
    warnings: list[str] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)

    # None leaves managedFields alone: an apply has set them already, and bindings and evictions own nothing.
    writer: Writer | None = SELF
    # Some subresources have a type of their own, such as Scale or Binding. Admission sees that object, with
    # its type in `body`. The write of the real object that follows is `admitted`, and skips admission.
    body: ObjectType | None = None
    admitted: bool = False

    @property
    def type(self) -> ObjectType:
        """The type of `obj` and `old`."""
        return self.body or ObjectType(self.kind.group, self.kind.version, self.kind.kind)

    def warn(self, texts: Iterable[str]) -> None:
        """Add warnings for the client. Each text is added once, even if the write is tried several times."""
        if texts:
            self.warnings[:] = dict.fromkeys([*self.warnings, *texts])

    def is_for(self, group: str, resource: str) -> bool:
        """True for this resource in any version, and for its subresources."""
        return self.kind.group == group and self.kind.resource == resource
