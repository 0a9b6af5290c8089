"""Chooses the credentials for an admission webhook, from a kubeconfig whose users are named after hosts.

Upstream: `util/webhook/authentication.go`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from urllib.parse import urlsplit

from pki.kubeconfig import Kubeconfig

Users = Mapping[str, Kubeconfig]


def user_for(url: str, users: Users) -> Kubeconfig | None:
    """The user whose name fits the URL best."""
    if not users:  # most servers have none, and should not parse a URL for each call
        return None
    return next((users[name] for name in _names_for(url) if name in users), None)


def _names_for(url: str) -> Iterator[str]:
    address = urlsplit(url).netloc
    if not re.search(r":\d+$", address):
        address += ":443"
    yield from _with_wildcards(address)
    if address.endswith(":443"):
        yield from _with_wildcards(address.removesuffix(":443").strip("[]"))
    yield "*"


def _with_wildcards(name: str) -> Iterator[str]:
    """For a.b.c, that is a.b.c, *.b.c and *.c."""
    yield name
    while "." in name:
        _, _, name = name.partition(".")
        yield f"*.{name}"
