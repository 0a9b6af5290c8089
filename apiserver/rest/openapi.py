"""The OpenAPI documents: v3 for each group version, and one v2 document for everything.

kubectl checks in v3 whether PATCH and POST of a kind support `fieldValidation`; if so, it leaves validation
to the server. Up to 1.26 it checks in v2 whether PATCH supports `dryRun`.

Documents are made in a thread, of parts that are kept as long as their kinds are served. So a changed
CRD renews only its own parts, and other requests go on meanwhile. The v3 document of a group of CRDs is made
only when a client asks for it, so its hash is computed from those CRDs.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from functools import cached_property, partial
from typing import Any

import orjson

from apimachinery.objects import Object
from apimachinery.schema import openapi
from apimachinery.scheme import Kind, Scheme
from apiserver.aggregation.documents import openapi_path
from apiserver.extensions.serving import LIST_META, OBJECT_META, CustomKind, openapi_schemas
from apiserver.rest import operations, swagger
from apiserver.rest.discovery import Elsewhere, Extra, Nowhere, etag_of
from componentbase import features
from componentbase.version import GIT_VERSION

GroupVersion = tuple[str, str]
Document = tuple[bytes, str]
"""The bytes of a document, and their hash."""

SCALE = "io.k8s.api.autoscaling.v1.Scale"
EVICTION, TOKEN_REQUEST = "io.k8s.api.policy.v1.Eviction", "io.k8s.api.authentication.v1.TokenRequest"
"""The types of subresources that belong to other groups."""
REFERENCE = ("apiextensions.k8s.io", "v1")
INFO = {"title": "Kubernetes", "version": GIT_VERSION}


class _Cache[T]:
    """Results by key. One is made again if its sources are no longer the same objects."""

    def __init__(self) -> None:
        self._results: dict[Hashable, tuple[Sequence[object], T]] = {}

    def get(self, key: Hashable, sources: Sequence[object], make: Callable[[], T]) -> T:
        found = self._results.get(key)
        if found is None or [*map(id, found[0])] != [*map(id, sources)]:
            found = self._results[key] = (sources, make())
        return found[1]

    def retain(self, keys: Iterable[Hashable]) -> None:
        """Drop all other results."""
        self._results = {key: found for key in keys if (found := self._results.get(key))}

    def drop_outdated(self, served: Iterable[Kind]) -> None:
        """Drop the results that were made from other kinds."""
        current = set(map(id, served))
        for key, (sources, _) in list(self._results.items()):
            if any(isinstance(each, Kind) and id(each) not in current for each in sources):
                self._results.pop(key, None)


class _Part:
    """Some paths and definitions of the v2 document, each encoded on its own."""

    def __init__(self, paths: Object, schemas: Object) -> None:
        """The paths are in the format of v2, and the schemas in either."""
        self.paths = {path: swagger.linked(item) for path, item in paths.items()}
        self.definitions = {name: swagger.linked(swagger.to_v2(each)) for name, each in schemas.items()}
        self.digest = etag_of(b"".join((*self.paths.values(), *self.definitions.values())))

    @cached_property
    def protobuf(self) -> tuple[dict[str, bytes], dict[str, bytes]]:
        return (
            {path: swagger.path_entry(path, orjson.loads(item)) for path, item in self.paths.items()},
            {
                name: swagger.definition_entry(name, orjson.loads(each))
                for name, each in self.definitions.items()
            },
        )


class OpenApi:
    """The OpenAPI documents.

    The index lists the v3 documents of other API servers, which serve them themselves. The v2 document
    contains their paths and definitions; ours take precedence.
    """

    def __init__(
        self,
        scheme: Scheme,
        group_versions: Callable[[], Iterable[GroupVersion]],
        extras: Iterable[Extra] = (),
    ) -> None:
        """`extras` are served resources that are not in the scheme. No custom kind is served yet."""
        self._scheme = scheme
        self._extras = tuple(extras)
        self._group_versions = group_versions
        self._builtin = tuple(group_versions())
        self._v3: _Cache[Document] = _Cache()
        self._v2: _Cache[_Part] = _Cache()
        self._making = asyncio.Lock()
        self.elsewhere: Elsewhere = Nowhere()

    async def index(self) -> bytes:
        paths = {}
        for item, digest in (await self._digests(self._group_versions())).items():
            path = f"apis/{item[0]}/{item[1]}" if item[0] else f"api/{item[1]}"
            paths[path] = {"serverRelativeURL": f"/openapi/v3/{path}?hash={digest}"}
        for item, known in self.elsewhere.versions().items():
            if known.openapi_v3:
                paths[openapi_path(item)] = {"serverRelativeURL": known.openapi_v3}
        return orjson.dumps({"paths": paths})

    async def v3(self, path: str) -> Document | None:
        """The document of `apis/<group>/<version>` (or `api/v1`); None if it is not served."""
        parts = path.strip("/").split("/")
        item = (parts[1], parts[2]) if len(parts) == 3 else ("", parts[-1])
        if item not in self._group_versions():
            return None
        digest = (await self._digests([item]))[item]
        body, _ = (await self._documents([item]))[item]
        return body, digest

    def drop_outdated(self) -> None:
        """Free the documents of deleted and changed CRDs, which would otherwise wait for the next request."""
        for cache in (self._v3, self._v2):
            cache.drop_outdated(self._scheme)

    async def v2(self, *, protobuf: bool) -> Document:
        """The v2 document with all paths and definitions."""
        kinds = [*self._scheme]
        others = [known.openapi_v2 for known in self.elsewhere.versions().values()]
        return await self._build_in_thread(lambda: _joined(self._parts(kinds, others), protobuf=protobuf))

    async def _build_in_thread[T](self, make: Callable[[], T]) -> T:
        async with self._making:
            return await asyncio.to_thread(make)

    async def _digests(self, wanted: Iterable[GroupVersion]) -> dict[GroupVersion, str]:
        """The hashes of v3 documents. A built-in one stands for the code that makes those of CRDs."""
        wanted = list(wanted)
        made = await self._documents([REFERENCE, *(item for item in wanted if item in self._builtin)])

        def digest(item: GroupVersion) -> str:
            if item in made:
                return made[item][1]
            crds = (kind.digest for kind in self._scheme.kinds_of(*item) if isinstance(kind, CustomKind))
            return etag_of(b"".join((made[REFERENCE][1].encode(), item[1].encode(), *crds)))

        return {item: digest(item) for item in wanted}

    async def _documents(self, wanted: Iterable[GroupVersion]) -> dict[GroupVersion, Document]:
        served, kinds = [*self._group_versions()], {item: self._scheme.kinds_of(*item) for item in wanted}

        def make() -> dict[GroupVersion, Document]:
            self._v3.retain(served)
            return {
                item: self._v3.get(item, each, partial(self._document, item, each))
                for item, each in kinds.items()
            }

        return await self._build_in_thread(make)

    def _document(self, item: GroupVersion, kinds: Sequence[Kind]) -> Document:
        names = [*openapi.definitions_of(*item), *operations.SHARED, OBJECT_META, LIST_META]
        if any("scale" in kind.subresources for kind in kinds):
            names.append(SCALE)
        if not item[0]:
            names += [EVICTION, TOKEN_REQUEST]
        schemas, paths = _builtin_schemas(names), self._extra_paths(item)
        for kind in kinds:
            paths.update(operations.of_kind(kind))
            schemas.update(_custom(kind))
        document = {"openapi": "3.0.0", "info": INFO, "paths": dict(sorted(paths.items()))}
        body = orjson.dumps({**document, "components": {"schemas": schemas}})
        return body, etag_of(body)

    def _parts(self, kinds: Sequence[Kind], others: Sequence[Mapping[str, Object]]) -> list[_Part]:
        """The parts of the v2 document. Later ones take precedence."""
        wanted: dict[Hashable, tuple[Sequence[object], Callable[[], _Part]]] = {
            "others": (others, partial(_part_of_others, others)),
        }
        for kind in kinds:
            wanted[kind.api_version, kind.resource] = ((kind,), partial(_part_of, kind))
        wanted["built-in"] = ((), self._builtin_part)  # last, since a CRD can have the name of any definition
        self._v2.retain(wanted)
        return [self._v2.get(key, sources, make) for key, (sources, make) in wanted.items()]

    def _builtin_part(self) -> _Part:
        names = [name for item in self._builtin for name in openapi.definitions_of(*item)]
        return _from_v3(self._extra_paths(*self._builtin), _builtin_schemas([*names, *operations.SHARED]))

    def _extra_paths(self, *items: GroupVersion) -> Object:
        found = (
            operations.of_extra(extra) for extra in self._extras if (extra.group, extra.version) in items
        )
        return {path: item for paths in found for path, item in paths.items()}


def _custom(kind: Kind) -> Object:
    return openapi_schemas(kind) if isinstance(kind, CustomKind) else {}


def _part_of(kind: Kind) -> _Part:
    return _from_v3(operations.of_kind(kind), _custom(kind))


def _from_v3(paths: Object, schemas: Object) -> _Part:
    return _Part({path: swagger.path_to_v2(item) for path, item in paths.items()}, schemas)


def _part_of_others(documents: Sequence[Mapping[str, Object]]) -> _Part:
    paths: Object = {}
    definitions: Object = {}
    for document in documents:
        paths |= document.get("paths", {})
        definitions |= document.get("definitions", {})
    return _Part(paths, definitions)


def _joined(parts: Sequence[_Part], *, protobuf: bool) -> Document:
    paths: dict[str, bytes] = {}
    definitions: dict[str, bytes] = {}
    for part in parts:
        found = part.protobuf if protobuf else (part.paths, part.definitions)
        paths.update(found[0])
        definitions.update(found[1])
    digest = etag_of("".join(sorted(part.digest for part in parts)).encode())
    if protobuf:
        return swagger.encode(INFO, _in_order(paths).values(), _in_order(definitions).values()), digest
    members: dict[str, Any] = {
        name: {key: orjson.Fragment(text) for key, text in _in_order(found).items()}
        for name, found in (("paths", paths), ("definitions", definitions))
    }
    return orjson.dumps({"swagger": swagger.VERSION, "info": INFO, **members}), digest


def _in_order(found: dict[str, bytes]) -> dict[str, bytes]:
    return dict(sorted(found.items()))


def _builtin_schemas(names: Iterable[str]) -> Object:
    schemas = openapi.schemas(list(names))
    if not features.enabled("OpenAPIEnums"):
        for definition in schemas.values():
            for field in definition.get("properties", {}).values():
                (field.get("items") or field.get("additionalProperties") or field).pop("enum", None)
    return schemas
