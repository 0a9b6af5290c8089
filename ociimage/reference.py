"""The names of images: `[registry/]repository[:tag][@digest]`. Pure.

The rules and the messages are those of the Go package distribution/reference, which the kubelet and
containerd use.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from ociimage.errors import BadImage

HUB = "docker.io"
LONGEST_REPOSITORY = 255
LONGEST = 4096  # of a whole name
_LABEL = r"[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?"
_PART = r"[a-z0-9]+(?:(?:\.|__?|-+)[a-z0-9]+)*"
_REGISTRY = re.compile(rf"(?:{_LABEL}(?:\.{_LABEL})*|\[[a-fA-F0-9:]+\])(?::[0-9]+)?")
_REST = re.compile(
    rf"(?P<repository>{_PART}(?:/{_PART})*)(?::(?P<tag>\w[\w.-]{{0,127}}))?"
    r"(?:@(?P<digest>[a-zA-Z][a-zA-Z0-9]*(?:[-_+.][a-zA-Z][a-zA-Z0-9]*)*:[0-9a-fA-F]{32,}))?",
    re.ASCII,
)
_DIGITS = {"sha256": 64, "sha384": 96, "sha512": 128}


@dataclass(frozen=True, slots=True)
class Reference:
    """A complete name. It has a tag or a digest, or both."""

    registry: str
    repository: str
    tag: str = ""
    digest: str = ""

    @property
    def name(self) -> str:
        """Registry and repository."""
        return f"{self.registry}/{self.repository}"

    def __str__(self) -> str:
        """The name under which runtimes keep the image. A digest makes a tag meaningless."""
        return f"{self.name}@{self.digest}" if self.digest else f"{self.name}:{self.tag}"


def parse(text: str) -> Reference:
    """Complete a name: `nginx` is `docker.io/library/nginx:latest`. Raises BadImage."""
    if re.fullmatch("[0-9a-f]{64}", text):
        raise BadImage(f"invalid repository name ({text}), cannot specify 64-byte hexadecimal strings")
    if len(text) > LONGEST:
        raise BadImage("invalid reference format")
    registry, rest = _split(text)
    repository = rest.partition(":")[0]
    if repository != repository.lower():
        raise BadImage(f"invalid reference format: repository name ({repository}) must be lowercase")
    found = _REST.fullmatch(rest)
    if found is None or not _REGISTRY.fullmatch(registry):
        raise BadImage("invalid reference format")
    if len(found["repository"]) > LONGEST_REPOSITORY:
        raise BadImage(f"repository name must not be more than {LONGEST_REPOSITORY} characters")
    digest = _checked(found["digest"]) if found["digest"] else ""
    return Reference(registry, found["repository"], found["tag"] or ("" if digest else "latest"), digest)


def full_name(text: str) -> str:
    """The name under which runtimes keep an image. A text that is no name stays as it is."""
    try:
        return str(parse(text))
    except BadImage:
        return text


def _split(text: str) -> tuple[str, str]:
    """The registry and the rest. A first part is a registry if it cannot be the name of a user."""
    first, slash, rest = text.partition("/")
    if not slash or not ("." in first or ":" in first or first == "localhost" or first != first.lower()):
        first, rest = HUB, text
    if first in (HUB, f"index.{HUB}"):
        return HUB, rest if "/" in rest else f"library/{rest}"
    return first, rest


def _checked(digest: str) -> str:
    algorithm, _, digits = digest.partition(":")
    if algorithm not in _DIGITS:
        raise BadImage("unsupported digest algorithm")
    if len(digits) != _DIGITS[algorithm]:
        raise BadImage("invalid checksum digest length")
    if digits != digits.lower():
        raise BadImage("invalid checksum digest format")
    return digest
