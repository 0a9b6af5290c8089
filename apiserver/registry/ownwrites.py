"""Creates the objects that the API server itself needs."""

from apimachinery import errors, objects
from apimachinery.scheme import Kind
from apiserver.registry.call import Call
from apiserver.registry.registry import Registry
from apiserver.request.user import LOOPBACK


async def create_if_missing(registry: Registry, kind: Kind, obj: objects.Object) -> bool:
    """True if the object was created. Another server may be faster."""
    if registry.cacher.of(kind).get(objects.key(obj)) is not None:
        return False
    call = Call("create", kind, objects.namespace(obj), objects.name(obj), LOOPBACK)
    with errors.ignoring(errors.is_already_exists):
        await registry.create(call, objects.with_metadata(obj))  # a copy, because the server fills it in
        return True
    return False
