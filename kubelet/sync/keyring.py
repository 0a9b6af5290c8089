"""The keyring: finds the credentials for an image in pull secrets and Docker configuration files. Pure."""

from __future__ import annotations

import base64
import logging
from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase
from typing import Any

import orjson

from apimachinery import objects
from kubelet.cri.pb import api_pb2 as pb
from ociimage.reference import HUB, Reference

log = logging.getLogger(__name__)

KEYS = {"kubernetes.io/dockerconfigjson": ".dockerconfigjson", "kubernetes.io/dockercfg": ".dockercfg"}

Entry = tuple[str, pb.AuthConfig]  # a registry's host with an optional path, and the credential for it


def credentials_for(image: Reference, secrets: Iterable[Mapping[str, Any]]) -> list[pb.AuthConfig]:
    """Return the credentials in these pull secrets that match an image."""
    return matching(image, [entry for secret in secrets for entry in _entries_in_secret(secret)])


def matching(image: Reference, entries: Iterable[Entry]) -> list[pb.AuthConfig]:
    """Return the credentials that match, in the order in which they are tried: longer paths first."""
    known = sorted(entries, key=lambda entry: entry[0], reverse=True)
    found = [credential for url, credential in known if _matches(url, image)]
    if not found and image.registry == HUB:
        return [credential for url, credential in known if url == f"index.{HUB}"]
    return found


def entries_of(document: Mapping[str, Any], *, is_legacy: bool) -> list[Entry]:
    """Return the entries of a config.json, or of a legacy .dockercfg. Raises ValueError."""
    servers = document if is_legacy else document.get("auths")
    return [
        (_url(server), _credential(server, as_object(entry, f"the entry for {server}")))
        for server, entry in as_object({} if servers is None else servers, "auths").items()
    ]


def as_object(value: object, name: str) -> dict[str, Any]:
    """Return a JSON value if it is an object. Otherwise raise ValueError, which calls it `name`."""
    if isinstance(value, dict):
        return value
    raise ValueError(f"{name} is not a JSON object")


def _entries_in_secret(secret: Mapping[str, Any]) -> list[Entry]:
    """An unreadable secret has no entries, and the pull fails at the registry."""
    key = KEYS.get(secret.get("type", ""), "")
    if encoded := (secret.get("data") or {}).get(key):
        try:
            document = as_object(orjson.loads(base64.b64decode(encoded)), key)
            return entries_of(document, is_legacy=key == ".dockercfg")
        except ValueError as error:
            log.warning("ignoring the pull secret %s: %s", objects.name(secret), error)
    return []


def _credential(server: str, entry: Mapping[str, Any]) -> pb.AuthConfig:
    """The field `auth` takes priority, and may lack its padding. Raises ValueError."""
    for name in ("auth", "username", "password"):
        if entry.get(name) is not None and not isinstance(entry[name], str):
            raise ValueError(f"the field {name} of {server} is not a string")
    if not entry.get("auth"):
        return pb.AuthConfig(username=entry.get("username"), password=entry.get("password"))
    try:
        user, password = base64.b64decode(entry["auth"] + "==").decode().split(":", 1)
    except ValueError:
        raise ValueError(f"the field auth of {server} is not USER:PASSWORD in base64") from None
    return pb.AuthConfig(username=user, password=password)


def _url(server: str) -> str:
    """Host and path of a server, without its scheme and the version of its API."""
    host, _, path = server.removeprefix("https://").removeprefix("http://").partition("/")
    path = path[3:] if path.startswith(("v1/", "v2/")) else path
    return f"{host}/{path}" if path else host


def _matches(url: str, image: Reference) -> bool:
    """A `*` stands for one label of the host, or a part of one. The port is equal, the path a beginning."""
    host, _, path = url.partition("/")
    (patterns, port), (labels, wanted) = _labels(host), _labels(image.registry)
    return (
        (len(patterns), port) == (len(labels), wanted)
        and all(
            each == label or fnmatchcase(label, each) for each, label in zip(patterns, labels, strict=True)
        )
        and image.repository.startswith(path)
    )


def _labels(host: str) -> tuple[list[str], str]:
    name, colon, port = host.rpartition(":")
    return (name.split("."), port) if colon and port.isdigit() else (host.split("."), "")
