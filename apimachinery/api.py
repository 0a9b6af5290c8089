"""The types of the built-in API objects: `Pod`, `Node`, `ReplicaSet` and all their parts (`k8s.io/api`).

An object is a plain dict, in the form of its JSON. Its type matters only to mypy and to editors. They read
`api.pyi`, where `schema/typestub.py` writes one TypedDict for each type at build time.

A running program reads this file instead. Here every type is `dict`, so no daemon spends its start on
building 600 classes.
"""

from typing import Any


def __getattr__(name: str) -> object:
    # Python's own tools probe modules for names such as `__path__`. Only types begin with a capital.
    if not name[:1].isupper():
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return dict[str, Any]
