"""The subresources that read or write a part of their object.

They use the verbs of every resource. What a write through one of them may change is in the strategy of its
kind (`Strategy.rules_for`), and how it shows the object in registry/views.py.
"""

from __future__ import annotations

from apiserver.rest.resources import Endpoint, Subresources
from apiserver.rest.verbs import Verbs


def table(verbs: Verbs) -> Subresources:
    read_and_write: dict[str, Endpoint] = {"get": verbs.get, "update": verbs.update, "patch": verbs.patch}
    return {
        ("*", "*", "status"): read_and_write,
        ("*", "*", "scale"): read_and_write,
        ("", "namespaces", "finalize"): {"update": verbs.update},
        ("", "pods", "ephemeralcontainers"): read_and_write,
        ("", "pods", "resize"): read_and_write,
        ("certificates.k8s.io", "certificatesigningrequests", "approval"): read_and_write,
    }
