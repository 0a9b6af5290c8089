"""Reads the annotations of one Ingress, and records those that are invalid or that nothing has read. Pure."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.ingress.classes import OLD_CLASS
from controllers.ingress.model import Broken, Unsupported

NGINX, TRAEFIK, ALB, APPGW = (
    f"{name}.ingress.kubernetes.io/" for name in ("nginx", "traefik", "alb", "appgw")
)
KONG = "konghq.com/"
# The prefix of an annotation of an Ingress controller or of a cloud's load balancer has one of these.
_CONTROLLERS = re.compile(
    r"kubernetes\.io/ingress\.|[^/]*(ingress|nginx|haproxy|traefik|konghq|contour|cilium|apisix|pomerium|zalando"
    r"|higress|ngrok|ambassador|citrix|netscaler|f5\.com|router\.openshift|gke\.io|cloud\.google|istio|caddy|tyk\.io"
    r"|bunkerweb|ako\.vmware|easyhaproxy|kubernetes\.io/elb)",
    re.IGNORECASE,
)
_BOOLEANS = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}
MAX_RANGES = 10_000


class Annotations:
    """The annotations of controllers. A name without a prefix is that of ingress-nginx.

    An empty value counts as absent, since charts render unset values so.
    """

    def __init__(self, ingress: Object) -> None:
        self.owner = o.key(ingress)
        self.values = {
            key: value.strip()
            for key, value in sorted(o.annotations_of(ingress).items())
            if key != OLD_CLASS and _CONTROLLERS.match(key) and value.strip()
        }
        self.invalid: list[Broken] = []
        self._read: set[str] = set()
        self._partly_read: dict[str, list[str]] = {}

    def text(self, name: str) -> str:
        self._read.add(_full(name))
        return self.values.get(_full(name), "")

    def strict[T, D](self, name: str, parse: Callable[[str], T], default: D) -> T | D:
        """The parsed value. Raises Broken, which names the annotation."""
        try:
            return parse(text) if (text := self.text(name)) else default
        except Broken as error:
            raise Unsupported(f"{_full(name)}: {error}") from None

    def get[T, D](self, name: str, parse: Callable[[str], T], default: D) -> T | D:
        """The parsed value. An invalid one is recorded, and gives the default."""
        try:
            return self.strict(name, parse, default)
        except Broken as error:
            self.invalid.append(Broken("InvalidAnnotation", f"{error}; the annotation has no effect"))
            return default

    def flag(self, name: str, default: bool = False) -> bool:
        return self.get(name, boolean, default)

    def leave_unread(self, name: str, directives: list[str]) -> None:
        """Only these directives of a snippet are still unread."""
        if directives:
            self.values[_full(name)] = "\n".join(directives)
            self._partly_read[_full(name)] = [directive.split()[0][:40] for directive in directives]
        else:
            del self.values[_full(name)]

    def describe_unread(self, key: str) -> str:
        directives = dict.fromkeys(self._partly_read.get(key, ()))
        return f"{key} (only its directives {', '.join(directives)})" if directives else key

    def unread(self) -> list[str]:
        """The full names of the annotations that nothing has read."""
        return [key for key in self.values if key not in self._read]


def _full(name: str) -> str:
    return name if "/" in name else NGINX + name


def boolean(text: str) -> bool:
    if text.lower() not in _BOOLEANS:
        raise Unsupported(f"{text[:80]!r} is neither true nor false")
    return _BOOLEANS[text.lower()]


def number(text: str) -> int:
    if not re.fullmatch(r"[0-9]{1,10}", text):
        raise Unsupported(f"{text[:80]!r} is not a whole number of at most 10 digits")
    return int(text)


def one_of(*choices: str) -> Callable[[str], str]:
    """A parser that ignores case, and returns the choice as it is written here."""

    def parse(text: str) -> str:
        if found := [each for each in choices if each.lower() == text.lower()]:
            return found[0]
        raise Unsupported(f"{text[:80]!r} is not supported, only {', '.join(choices)}")

    return parse


def secret_key(name: str, namespace: str) -> str:
    """The key of a Secret that an Ingress of this namespace names."""
    key = name if "/" in name else f"{namespace}/{name}"
    if not key.startswith(f"{namespace}/"):
        raise Unsupported(f"Secret {key[:320]} is not in the namespace of the Ingress")
    return key


def items(text: str) -> list[str]:
    """The items of a list with commas, spaces or line breaks."""
    return text.replace(",", " ").split()


def ranges(text: str) -> tuple[str, ...]:
    """The ranges of IPv4. No client has an address of IPv6, and HAProxy would let `::/0` match them all."""
    if not 0 < len(entries := items(text)) <= MAX_RANGES:
        raise Unsupported(f"it must have 1 to {MAX_RANGES} ranges")
    return tuple(sorted({str(each) for each in map(_range, entries) if each.version == 4}))


def _range(text: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
    try:
        return ipaddress.ip_network(text, strict=False)
    except ValueError:
        raise Unsupported(f"{text[:80]!r} is neither an address nor a range") from None
