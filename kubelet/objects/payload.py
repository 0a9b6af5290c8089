"""Builds the files of configMap, secret, downwardAPI and projected volumes. Pure."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from kubelet.linux.atomicwriter import File, check_path
from kubelet.pods.environment import Sources, field_value, resource_value
from kubelet.pods.resources import every_container

Object = Mapping[str, Any]
DEFAULT_MODE = 0o644
CONTENT_KINDS = ("configMap", "secret", "downwardAPI", "projected")
"""Volumes whose files the kubelet writes from API objects."""


class VolumeError(Exception):
    """A volume cannot be set up. The message is used for the FailedMount event."""


class WrongVolumeMode(VolumeError):
    """A container mounts a raw block volume, or takes a file system for a device."""


class AttachLimitExceeded(VolumeError):
    """The node cannot have another volume of this driver. A pod that has not started is rejected."""


@dataclass(frozen=True, slots=True)
class TokenRequest:
    """A service account token for a projected volume."""

    audience: str
    seconds: int


@dataclass(frozen=True, slots=True)
class Needs:
    """The objects and tokens that a volume needs."""

    configmaps: frozenset[str] = frozenset()
    secrets: frozenset[str] = frozenset()
    tokens: frozenset[TokenRequest] = frozenset()


@dataclass(frozen=True, slots=True)
class Material:
    """The objects and tokens that were found for `Needs`, and the files from each source's `Projector`."""

    sources: Sources = field(default_factory=Sources)
    tokens: Mapping[TokenRequest, str] = field(default_factory=dict)
    projected: Mapping[int, Mapping[str, bytes]] = field(default_factory=dict)  # by the source's position


def token_request(source: Mapping[str, Any]) -> TokenRequest:
    return TokenRequest(source.get("audience", ""), int(source.get("expirationSeconds", 3600)))


def projections(volume: Object) -> list[tuple[str, Mapping[str, Any]]]:
    """Every volume as a list of projections, so that all kinds have the same code."""
    if "projected" in volume:
        return [
            (kind, body) for source in volume["projected"].get("sources", []) for kind, body in source.items()
        ]
    if "configMap" in volume:
        return [("configMap", volume["configMap"])]
    if "secret" in volume:
        secret = volume["secret"]
        return [("secret", {**secret, "name": secret.get("secretName", "")})]
    return [("downwardAPI", volume["downwardAPI"])]


def needs(volume: Object) -> Needs:
    """The objects and tokens that the volume refers to."""
    sources = projections(volume)
    return Needs(
        frozenset(body["name"] for kind, body in sources if kind == "configMap"),
        frozenset(body["name"] for kind, body in sources if kind == "secret"),
        frozenset(token_request(body) for kind, body in sources if kind == "serviceAccountToken"),
    )


def default_mode(volume: Object) -> int:
    for kind in CONTENT_KINDS:
        if kind in volume:
            mode = volume[kind].get("defaultMode")
            return DEFAULT_MODE if mode is None else int(mode)
    return DEFAULT_MODE


def files(pod: Object, volume: Object, material: Material) -> dict[str, File]:
    """The volume's files by path. Later projections replace earlier ones. Raises `VolumeError`.

    With an fsGroup, the group can read every file.
    """
    group = (pod["spec"].get("securityContext") or {}).get("fsGroup")
    mode = default_mode(volume)
    out: dict[str, File] = {}
    owner = _common_user(pod["spec"])
    credential_mode = 0o600 if group is not None or owner >= 0 else mode
    for position, (kind, body) in enumerate(projections(volume)):
        if kind == "configMap":
            out.update(_from_object("configmap", body, material.sources.configmaps, mode, pod))
        elif kind == "secret":
            out.update(_from_object("secret", body, material.sources.secrets, mode, pod))
        elif kind == "downwardAPI":
            out.update(_downward(pod, body, material.sources, mode))
        elif kind == "serviceAccountToken":
            out[body["path"]] = File(material.tokens[token_request(body)].encode(), credential_mode, owner)
        elif position in material.projected:
            for path, content in material.projected[position].items():
                out[path] = File(content, credential_mode, owner)
        else:
            raise VolumeError(f"projected volume source {kind!r} is not supported")
    for path in out:
        try:
            check_path(path)
        except ValueError as error:
            raise VolumeError(str(error)) from error
    return out if group is None else {path: replace(f, mode=f.mode | 0o440) for path, f in out.items()}


def _common_user(spec: Object) -> int:
    """The user that all containers run as; -1 if they differ or the spec names none.

    If there is one, tokens, certificates and trust bundles belong to this user.
    """
    of_pod = (spec.get("securityContext") or {}).get("runAsUser")
    users = {(each.get("securityContext") or {}).get("runAsUser", of_pod) for each in every_container(spec)}
    return int(user) if len(users) == 1 and (user := users.pop()) is not None else -1


def _content(obj: Object, what: str) -> dict[str, bytes]:
    if what == "secret":
        return {key: base64.b64decode(value) for key, value in (obj.get("data") or {}).items()}
    text = {key: value.encode() for key, value in (obj.get("data") or {}).items()}
    return text | {key: base64.b64decode(value) for key, value in (obj.get("binaryData") or {}).items()}


def _from_object(
    what: str, body: Object, objects: Mapping[str, Object | None], mode: int, pod: Object
) -> dict[str, File]:
    name, optional = body["name"], bool(body.get("optional"))
    obj = objects.get(name)
    if obj is None:
        if optional:
            return {}
        raise VolumeError(f'{what} "{name}" not found')
    content = _content(obj, what)
    if not body.get("items"):
        return {key: File(value, mode) for key, value in content.items()}
    out = {}
    for item in body["items"]:
        if item["key"] in content:
            out[item["path"]] = File(content[item["key"]], int(item.get("mode", mode)))
        elif not optional:
            namespace = pod["metadata"].get("namespace", "")
            raise VolumeError(f"references non-existent {what} key: {namespace}/{name}: {item['key']}")
    return out


def _downward(pod: Object, body: Object, sources: Sources, mode: int) -> dict[str, File]:
    out = {}
    for item in body.get("items", []):
        if "fieldRef" in item:
            value = field_value(pod, item["fieldRef"]["fieldPath"], sources)
        else:
            reference = item["resourceFieldRef"]
            value = resource_value(pod, {"name": reference["containerName"]}, reference, sources.allocatable)
        out[item["path"]] = File(value.encode(), int(item.get("mode", mode)))
    return out
