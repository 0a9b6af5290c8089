"""Resources that clients create although nothing stores them: Binding, Eviction, TokenRequest, the reviews.

Such an object is a command or a question. It passes the write path too (`Registry.create_virtual`),
so webhooks can change or refuse it. Upstream: a `rest.Creater` that is no `Store`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod

from apimachinery.objects import Object
from apimachinery.scheme import Kind
from apiserver.registry.call import Call

SUCCESS: Object = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201}
"""The response to a command."""


class VirtualResource(ABC):
    kind: Kind
    """The kind of the body."""
    older_versions: tuple[str, ...] = ()
    """Other values of apiVersion that the body may have. They have the same fields."""
    keeps_system_fields = False
    """True if the UID in the body is a precondition for the object in the URL."""

    @abstractmethod
    async def validate(self, call: Call, obj: Object) -> None:
        """Complete and check the object, between the two phases of admission. Raises StatusError."""

    @abstractmethod
    async def create(self, call: Call, obj: Object) -> Object:
        """Do what the admitted object asks for, and return the response."""
