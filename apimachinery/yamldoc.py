"""Reads and writes YAML documents as Kubernetes does (see `yamlvalues`).

Few requests have YAML, and its library takes long to import. So the first document imports it.
"""

from __future__ import annotations

from typing import Any

from apimachinery.errors import bad_request


def parse(body: bytes) -> tuple[Any, tuple[str, ...]]:
    """The first document of a body, and a text for each duplicate key. Raises BadRequest."""
    documents, duplicates = parse_all(body, limit=1)
    return documents[0] if documents else None, duplicates


def parse_all(body: bytes, *, limit: int | None = None) -> tuple[list[Any], tuple[str, ...]]:
    """The documents of a body, at most `limit`, and a text for each duplicate key. Raises BadRequest."""
    try:
        return _read(body, limit)
    except ValueError as error:
        raise bad_request(f"yaml: {error}") from None


def load(content: bytes) -> Any:
    """The first document of a file, such as a configuration. Raises ValueError."""
    return next(iter(_read(content, 1)[0]), None)


def _read(content: bytes, limit: int | None) -> tuple[list[Any], tuple[str, ...]]:
    from apimachinery import yamlvalues

    return yamlvalues.read(content, limit)


def write(document: Any) -> bytes:
    """A document as YAML, with sorted keys."""
    return text(document, sort_keys=True).encode()


def text(document: Any, *, sort_keys: bool = False) -> str:
    """A document as YAML, by default with its keys in their given order."""
    from apimachinery import yamlvalues

    return yamlvalues.write(document, sort_keys=sort_keys)
