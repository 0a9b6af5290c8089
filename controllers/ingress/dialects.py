"""Reads the annotations of Traefik, Kong and the clouds' controllers that change routing. Pure.

The annotations of a controller count in its own classes, and in classes that belong to no other controller.
"""

from __future__ import annotations

import json
import re
from typing import Any

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.ingress import filters, model, nginx
from controllers.ingress.annotations import ALB, APPGW, KONG, TRAEFIK, Annotations, items, one_of
from controllers.ingress.model import Cookie, HeaderChange, Unsupported
from controllers.ingress.nginx import Options

ENTRYPOINTS = {"web": "http", "http": "http", "websecure": "https", "https": "https"}
ACTION = "use-annotation"  # as the name of a port, it makes the backend an action of ALB


def read(annotations: Annotations, controller: str | None) -> Options:
    """Raises Broken for an invalid annotation without which requests would go to a wrong place."""
    options = nginx.read(annotations, controller) if controller in (None, "nginx") else Options()
    readers = {"traefik": _traefik, "kong": _kong, "alb": _alb, "gce": _gce, "application-gateway": _appgw}
    for name, reader in readers.items():
        if controller in (None, name):
            options = reader(annotations, options)
    return options


def _json(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError, RecursionError:
        raise Unsupported(f"{text[:80]!r} is not JSON") from None


def _with_cookie(options: Options, name: str) -> Options:
    return options._replace(filters=options.filters._replace(affinity=Cookie(name, "/", "")))


def _traefik(annotations: Annotations, options: Options) -> Options:
    def entrypoints(text: str) -> frozenset[str]:
        return frozenset(ENTRYPOINTS[one_of(*ENTRYPOINTS)(each)] for each in items(text) or [text])

    schemes = annotations.get(f"{TRAEFIK}router.entrypoints", entrypoints, options.schemes)
    return options._replace(
        schemes=model.HTTPS if annotations.flag(f"{TRAEFIK}router.tls") else schemes,
        matcher=annotations.strict(
            f"{TRAEFIK}router.pathmatcher", one_of("Path", "PathPrefix", "PathRegexp"), ""
        ),
    )


def _kong(annotations: Annotations, options: Options) -> Options:
    def protocols(text: str) -> frozenset[str]:
        return frozenset(map(one_of(*model.PORT_OF), items(text) or [text]))

    schemes = annotations.get(f"{KONG}protocols", protocols, options.schemes)
    status = annotations.get(f"{KONG}https-redirect-status-code", one_of(*map(str, filters.REDIRECTS)), "")
    if status and schemes == model.HTTPS:
        options, schemes = options._replace(force_ssl_redirect=True, ssl_status=int(status)), model.SCHEMES
    changed = options.filters._replace(pod_as_host=not annotations.flag(f"{KONG}preserve-host", True))
    return options._replace(
        filters=changed, schemes=schemes, prefix="/" * annotations.flag(f"{KONG}strip-path")
    )


def _gce(annotations: Annotations, options: Options) -> Options:
    allows_http = annotations.flag("kubernetes.io/ingress.allow-http", True)
    return options if allows_http else options._replace(schemes=model.HTTPS)


def _appgw(annotations: Annotations, options: Options) -> Options:
    """Azure's Application Gateway."""
    if annotations.flag(f"{APPGW}ssl-redirect"):
        options = options._replace(force_ssl_redirect=True, ssl_status=301)
    if annotations.flag(f"{APPGW}cookie-based-affinity"):
        options = _with_cookie(options, "ApplicationGatewayAffinity")
    changed = options.filters
    if host := annotations.get(f"{APPGW}backend-hostname", filters.header_value, ""):
        changed = changed._replace(request=(*changed.request, HeaderChange("set", "host", host)))
    timeout = annotations.get(f"{APPGW}request-timeout", nginx.milliseconds, changed.timeout)
    return options._replace(
        filters=changed._replace(timeout=timeout),
        prefix=annotations.strict(f"{APPGW}backend-path-prefix", model.url_path, options.prefix),
        protocol=annotations.strict(f"{APPGW}backend-protocol", one_of("HTTP", "HTTPS"), options.protocol),
    )


def _alb(annotations: Annotations, options: Options) -> Options:
    """The AWS Load Balancer Controller."""
    protocol = annotations.strict(f"{ALB}backend-protocol", one_of("HTTP", "HTTPS"), options.protocol)
    versions = one_of("HTTP1", "HTTP2", "GRPC")
    if annotations.strict(f"{ALB}backend-protocol-version", versions, "HTTP1") != "HTTP1":
        protocol = "GRPCS" if protocol == "HTTPS" else "GRPC"
    attributes = annotations.values.get(f"{ALB}target-group-attributes", "")
    if "stickiness.enabled=true" in items(attributes):
        annotations.text(f"{ALB}target-group-attributes")
        options = _with_cookie(options, "AWSALB")
    schemes = annotations.get(f"{ALB}listen-ports", _listen_ports, options.schemes)
    actions = [key for key in annotations.unread() if key.startswith(f"{ALB}actions.")]
    redirects = {key.partition("/actions.")[2] for key in actions if annotations.get(key, _to_https, False)}
    if annotations.text(f"{ALB}ssl-redirect") or redirects:
        options, schemes = options._replace(force_ssl_redirect=True, ssl_status=301), model.SCHEMES
    return options._replace(protocol=protocol, schemes=schemes, ssl_actions=frozenset(redirects))


def _listen_ports(text: str) -> frozenset[str]:
    found = _json(text)
    usual = [{scheme.upper(): port} for scheme, port in model.PORT_OF.items()]
    if not (found and isinstance(found, list) and all(each in usual for each in found)):
        raise Unsupported(f"only {json.dumps(usual)} are supported, not {text[:80]!r}")
    return frozenset(scheme.lower() for each in found for scheme in each)


def _to_https(text: str) -> bool:
    """ALB ignores the case of the names in an action."""
    action = _json(text.lower())
    config = action.get("redirectconfig") if isinstance(action, dict) else None
    if not (isinstance(config, dict) and config.get("protocol") == "https"):
        raise Unsupported("the only supported action is a redirect to HTTPS")
    if any(config.get(name) not in (None, f"#{{{name}}}", "/#{path}") for name in ("host", "path", "query")):
        raise Unsupported("a redirect can only change the protocol")
    return True


def action_of(backend: Object) -> str:
    """The name of the action that a backend stands for, or ""."""
    return backend["service"]["name"] if o.dig(backend, "service", "port", "name") == ACTION else ""


def expression_of(wildcards: str) -> str:
    """The regular expression for a path of a cloud's balancer, in which `*` and `?` are wildcards."""
    text = re.sub(r"[^\w/-]", lambda each: {"*": ".*", "?": "."}.get(each[0], f"\\{each[0]}"), wildcards)
    return text if wildcards.endswith("*") else f"{text}$"
