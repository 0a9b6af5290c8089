"""Reads the annotations `proxy-ssl-*` of ingress-nginx: the certificates between proxy and pod. Pure."""

from __future__ import annotations

from controllers.ingress import model
from controllers.ingress.annotations import NGINX, Annotations, one_of, secret_key
from controllers.ingress.cache import Cache
from controllers.ingress.model import BackendTLS

_SWITCH = one_of("on", "off")


def read(annotations: Annotations, cache: Cache, namespace: str) -> BackendTLS:
    """Raises Broken, so that a pod that was to be verified gets no request without that."""
    # Without a Secret, ingress-nginx ignores the switch. It stays unread, so an event names it.
    has_secret = bool(annotations.text("proxy-ssl-secret"))
    is_off = annotations.values.get(f"{NGINX}proxy-ssl-verify", "").lower() in ("off", "false")
    verify = (has_secret or is_off) and annotations.strict("proxy-ssl-verify", _verify, False)

    def from_secret(name: str) -> BackendTLS:
        key = secret_key(name, namespace)
        has_key = "tls.key" in cache.secret_data(key)
        return BackendTLS(
            cache.authorities(key) if verify else b"", cache.certificate(key) if has_key else b""
        )

    found = annotations.strict("proxy-ssl-secret", from_secret, BackendTLS())
    read_name = annotations.strict if verify else annotations.get
    return found._replace(
        name=read_name("proxy-ssl-name", model.host_name, ""),
        sends_name=annotations.get("proxy-ssl-server-name", _SWITCH, "off") == "on",
    )


def _verify(text: str) -> bool:
    """Guides also write `false`, which ingress-nginx takes for `off`."""
    return one_of("on", "off", "true", "false")(text) in ("on", "true")
