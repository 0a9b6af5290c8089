"""`Impersonate-*` headers: a request acts as another user, if the authorizer allows it.

There are several modes (KEP-5284). The older one needs the verb `impersonate` on each claim. The newer
ones are limited to a type of user and to certain requests: they need, for example,
`impersonate:user-info` on the claims and `impersonate-on:user-info:list` on the requested resource. The
first mode that applies and is allowed counts.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import NamedTuple
from urllib.parse import unquote

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.field import quote
from apiserver.auth.authorize import Attributes, Decision, Union, attributes_of, refusal
from apiserver.auth.tokens import EXTRA_NODE
from apiserver.request.message import Request, values_of
from apiserver.request.user import (
    ANONYMOUS,
    AUTHENTICATED,
    MASTERS,
    NODE_PREFIX,
    NODES,
    SERVICE_ACCOUNT_PREFIX,
    UNAUTHENTICATED,
    User,
)
from componentbase import features

AUTHN = "authentication.k8s.io"
PREFIX, EXTRA_PREFIX = "impersonate-", "impersonate-extra-"
MANY = 4  # with this many claims of one type, a permission for all of that type is tried first
_NODE = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*")
_EXTRA_KEY = re.compile(r"[a-z0-9]([-.a-z0-9]*[a-z0-9])?/.+")


@dataclass(frozen=True, slots=True)
class Wanted:
    """The user that the headers claim."""

    name: str
    groups: tuple[str, ...] = ()
    uid: str = ""
    extra: dict[str, list[str]] = field(default_factory=dict)

    @property
    def only_name(self) -> bool:
        return not (self.groups or self.uid or self.extra)

    @property
    def account(self) -> tuple[str, str] | None:
        """Namespace and name of the claimed service account, None for another user."""
        parts = self.name.removeprefix(SERVICE_ACCOUNT_PREFIX).split(":")
        is_account = self.name.startswith(SERVICE_ACCOUNT_PREFIX) and len(parts) == 2 and all(parts)
        return (parts[0], parts[1]) if is_account else None

    @property
    def node(self) -> str:
        name = self.name.removeprefix(NODE_PREFIX)
        return name if name != self.name and _NODE.fullmatch(name) else ""


class Acting(NamedTuple):
    """The user that the request acts as, and the verb that allowed it ("" for the older mode)."""

    user: User
    constraint: str = ""


class Impersonation:
    def __init__(self, authorizer: Union) -> None:
        self._authorizer = authorizer

    def __call__(self, request: Request) -> Acting | None:
        """The impersonated user; None if the request has no such headers. Raises 400 and 403.
        The headers are removed, so that no other server sees them.
        """
        wanted = claimed(request)
        if wanted is None:
            return None
        requested, first = attributes_of(request.user, request.info), None
        for mode in (*_modes(wanted, request.user), ""):
            try:
                user = self._allowed(requested, wanted, mode)
            except StatusError as error:
                first = first or error
                continue
            for name in [name for name in request.headers if name.startswith(PREFIX)]:
                del request.headers[name]
            return Acting(user, f"impersonate:{mode}" if mode else "")
        assert first is not None
        raise first

    def _allowed(self, requested: Attributes, wanted: Wanted, mode: str) -> User:
        if mode == "associated-node":
            keys = {"authentication.kubernetes.io/associated-node-keys": sorted(requested.user.extra)}
            requested = replace(requested, user=replace(requested.user, extra=keys))
        if mode:
            self._check(replace(requested, verb=f"impersonate-on:{mode}:{requested.verb}"))
        for claims in _claims(requested.user, wanted, mode):
            whole = [_all_of(claims[0])] if mode and len(claims) >= MANY else []
            if not any(map(self._authorizer.allows, whole)):
                for claim in claims:
                    self._check(claim)
        return acting(wanted, constrained=bool(mode))

    def _check(self, wanted: Attributes) -> None:
        decision, reason = self._authorizer.authorize(wanted)
        if decision is not Decision.ALLOW:
            raise refusal(wanted, reason)


def claimed(request: Request) -> Wanted | None:
    headers = request.headers
    if PREFIX not in "\n".join(headers):
        return None  # almost every request
    extra: dict[str, list[str]] = {}
    for header in headers:
        if header.startswith(EXTRA_PREFIX):
            extra.setdefault(unquote(header[len(EXTRA_PREFIX) :]), []).extend(values_of(headers, header))
    name, groups = headers.get("impersonate-user", ""), values_of(headers, "impersonate-group")
    wanted = Wanted(name, tuple(groups), headers.get("impersonate-uid", ""), extra)
    if name:
        return wanted
    if not wanted.only_name:
        raise errors.bad_request(f"requested {_as_go_value(wanted)} without impersonating a user name")
    return None


def _as_go_value(wanted: Wanted) -> str:
    """The claims as kube-apiserver prints them, which is with Go's %#v."""

    def literal(go_type: str, items: Iterable[str]) -> str:
        text = ", ".join(items)
        return f"{go_type}{{{text}}}" if text else f"{go_type}(nil)"

    def strings(values: Iterable[str]) -> str:
        return literal("[]string", map(quote, values))

    entries = [f"{quote(key)}:{strings(values)}" for key, values in sorted(wanted.extra.items())]
    fields = (
        f"Name:{quote(wanted.name)}",
        f"UID:{quote(wanted.uid)}",
        f"Groups:{strings(wanted.groups)}",
        f"Extra:{literal('map[string][]string', entries)}",
    )
    return literal("&user.DefaultInfo", fields)


def _modes(wanted: Wanted, caller: User) -> Iterator[str]:
    """The modes of KEP-5284 that apply to the claimed user."""
    if not features.enabled("ConstrainedImpersonation"):
        return
    if wanted.node:
        if wanted.only_name:
            if caller.name.startswith(SERVICE_ACCOUNT_PREFIX) and [*caller.extra.get(EXTRA_NODE, ())] == [
                wanted.node
            ]:
                yield "associated-node"
            yield "arbitrary-node"
    elif wanted.account:
        if wanted.only_name:
            yield "serviceaccount"
    else:
        yield "user-info"


def _claims(user: User, wanted: Wanted, mode: str) -> Iterator[list[Attributes]]:
    """The permissions that the caller needs, grouped by type.
    Raises 403 for claims that only the older mode allows.
    """
    verb, group = (f"impersonate:{mode}", AUTHN) if mode else ("impersonate", "")
    if wanted.account:
        namespace, name = wanted.account
        yield [Attributes(user, verb, group, "serviceaccounts", namespace, name)]
    elif mode and wanted.node:
        yield [Attributes(user, verb, group, "nodes", name="*" if mode == "associated-node" else wanted.node)]
    else:
        yield [Attributes(user, verb, group, "users", name=wanted.name)]
    if wanted.uid:
        yield [Attributes(user, verb, AUTHN, "uids", name=wanted.uid)]
    groups = [Attributes(user, verb, group, "groups", name=name) for name in wanted.groups]
    for each in groups if mode else ():
        if each.name in ("", MASTERS):
            which = f"the {each.name} group" if each.name else "the empty string group"
            raise refusal(each, f"impersonating {which} is not allowed")
    if groups:
        yield groups
    extra = [
        Attributes(user, verb, AUTHN, "userextras", name=value, subresource=key)
        for key, values in wanted.extra.items()
        for value in values
    ]
    for each in extra if mode else ():
        if not each.name or not _EXTRA_KEY.fullmatch(each.subresource):
            raise refusal(each, "impersonating an invalid key or an empty value in extra is not allowed")
    if extra:
        yield extra


def _all_of(claim: Attributes) -> Attributes:
    return replace(claim, name="*", subresource="*" if claim.subresource else "")


def acting(wanted: Wanted, *, constrained: bool) -> User:
    """The claimed user, with the groups that follow from its name."""
    groups = list(wanted.groups)
    if wanted.account and not groups:
        groups = ["system:serviceaccounts", f"system:serviceaccounts:{wanted.account[0]}"]
    elif wanted.node and constrained:
        groups = [NODES]
    if wanted.name == ANONYMOUS:
        groups.append(UNAUTHENTICATED)
    elif UNAUTHENTICATED not in groups:
        groups.append(AUTHENTICATED)
    return User(wanted.name, tuple(dict.fromkeys(groups)), wanted.uid, wanted.extra)
