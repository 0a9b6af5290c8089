"""Authorization: the attributes of a request, the authorizers in their order,
and the message of a refusal.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Protocol

from apimachinery import errors
from apimachinery.errors import StatusError
from apiserver.request.info import RequestInfo
from apiserver.request.user import MASTERS, User


class Decision(Enum):
    ALLOW = "allow"
    DENY = "deny"
    NO_OPINION = "no opinion"


class Failure(str):
    """The reason of an authorizer that could not decide. Unless another one does, the client gets a 500."""

    __slots__ = ()


@dataclass(slots=True)
class Attributes:
    """The request to authorize: the user, and the ResourceAttributes or NonResourceAttributes.
    Do not change an instance; see RequestInfo.
    """

    user: User
    verb: str
    group: str = ""
    resource: str = ""
    namespace: str = ""
    name: str = ""
    subresource: str = ""
    path: str = ""
    version: str = ""
    field_selector: str = ""  # as in the request; only authorizers that are stricter without one read it
    label_selector: str = ""

    @property
    def is_resource(self) -> bool:
        # A token's audience is checked as a resource, and that of this server is "".
        return bool(self.resource or (self.version and not self.path))


def attributes_of(user: User, info: RequestInfo) -> Attributes:
    if not info.is_resource:
        return Attributes(user, info.verb, path=info.path)
    # Other verbs ignore a selector, so it must not make them look narrower than they are.
    selects = info.query and info.verb in ("list", "watch", "deletecollection")
    return Attributes(
        user,
        info.verb,
        info.group,
        info.resource,
        info.namespace,
        info.name,
        info.subresource,
        info.path,
        info.version,
        info.first("fieldSelector") if selects else "",
        info.first("labelSelector") if selects else "",
    )


class Authorizer(Protocol):
    def authorize(self, wanted: Attributes) -> tuple[Decision, str]:
        """The decision and its reason."""


class AlwaysAllow:
    def authorize(self, wanted: Attributes) -> tuple[Decision, str]:
        return Decision.ALLOW, ""


class AlwaysDeny:
    def authorize(self, wanted: Attributes) -> tuple[Decision, str]:
        return Decision.NO_OPINION, "Everything is forbidden."


class Union:
    """Several authorizers by their names, in order. The first one with an opinion decides.
    Members of system:masters may do everything.
    """

    def __init__(self, authorizers: Mapping[str, Authorizer]) -> None:
        self.replace(authorizers)

    def replace(self, authorizers: Mapping[str, Authorizer]) -> None:
        """Use these from now on, after their configuration has changed."""
        self._authorizers = tuple(authorizers.items())

    def authorize(self, wanted: Attributes) -> tuple[Decision, str]:
        if MASTERS in wanted.user.groups:
            return Decision.ALLOW, ""
        reasons = []
        for name, authorizer in self._authorizers:
            decision, reason = authorizer.authorize(wanted)
            if decision is not Decision.NO_OPINION:
                return decision, reason
            if reason:
                reasons.append(reason if isinstance(reason, Failure) else f"{name}: {reason}")
        if failures := [reason for reason in reasons if isinstance(reason, Failure)]:
            return Decision.NO_OPINION, Failure("\n".join(failures))
        return Decision.NO_OPINION, "\n".join(reasons)

    def allows(self, wanted: Attributes) -> bool:
        return self.authorize(wanted)[0] is Decision.ALLOW


def refusal(wanted: Attributes, reason: str = "") -> StatusError:
    """A 403 with the message of Kubernetes, or a 500 for a Failure."""
    if isinstance(reason, Failure):
        return errors.internal_error(reason)
    who = f'User "{wanted.user.name}" cannot {wanted.verb}'
    if not wanted.is_resource:
        text = f'{who} path "{wanted.path}"'
    else:
        resource = f"{wanted.resource}/{wanted.subresource}" if wanted.subresource else wanted.resource
        where = f' in the namespace "{wanted.namespace}"' if wanted.namespace else " at the cluster scope"
        text = f'{who} resource "{resource}" in API group "{wanted.group}"{where}'
    if reason:
        text += f": {reason}"
    if wanted.is_resource:
        return errors.forbidden(wanted.group, wanted.resource, wanted.name, text)
    return errors.status(403, "Forbidden", f"forbidden: {text}", details={})
