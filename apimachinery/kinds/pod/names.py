"""Validation of hostname, subdomain, host aliases and DNS settings."""

from __future__ import annotations

from collections.abc import Iterator

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.addresses import gated_ip
from apimachinery.kinds.pod.context import Spec

DNS_POLICIES = ("ClusterFirstWithHostNet", "ClusterFirst", "Default", "None")
_HOSTNAME_LIMIT = 64
_SERVERS, _SEARCHES, _SEARCH_LETTERS = 3, 32, 2048


def validate_dns(spec: Spec, path: str) -> Iterator[Cause]:
    yield from common.one_of(f"{path}.dnsPolicy", spec.get("dnsPolicy"), DNS_POLICIES)
    config, here = spec.get("dnsConfig"), f"{path}.dnsConfig"
    if config is None:
        if spec.get("dnsPolicy") == "None":
            yield field.required(here, "must provide `dnsConfig` when `dnsPolicy` is None")
        return
    servers = config.get("nameservers") or ()
    if spec.get("dnsPolicy") == "None" and not servers:
        detail = "must provide at least one DNS nameserver when `dnsPolicy` is None"
        yield field.required(f"{here}.nameservers", detail)
        return
    if len(servers) > _SERVERS:
        detail = f"must not have more than {_SERVERS} nameservers"
        yield field.invalid(f"{here}.nameservers", servers, detail)
    for at, server in enumerate(servers):
        yield from gated_ip(f"{here}.nameservers[{at}]", server)
    yield from _searches(config, f"{here}.searches")
    for at, option in enumerate(config.get("options") or ()):
        if not option.get("name"):
            yield field.required(f"{here}.options[{at}]", "must not be empty")


def _searches(config: Spec, path: str) -> Iterator[Cause]:
    domains = config.get("searches") or ()
    if len(domains) > _SEARCHES:
        yield field.invalid(path, domains, f"must not have more than {_SEARCHES} search paths")
    if len(" ".join(domains).encode()) > _SEARCH_LETTERS:
        detail = f"must not have more than {_SEARCH_LETTERS} characters (including spaces) in the search list"
        yield field.invalid(path, domains, detail)
    for at, domain in enumerate(domains):
        if domain != ".":
            name = domain.removesuffix(".")
            yield from checks.each(f"{path}[{at}]", name, checks.subdomain_underscore)


def validate_host_names(spec: Spec, path: str) -> Iterator[Cause]:
    for name in ("hostname", "subdomain"):
        if value := spec.get(name):
            yield from common.label(f"{path}.{name}", value)
    for at, alias in enumerate(spec.get("hostAliases") or ()):
        here = f"{path}.hostAliases[{at}]"
        yield from gated_ip(f"{here}.ip", alias.get("ip", ""))
        for index, name in enumerate(alias.get("hostnames") or ()):
            yield from common.subdomain(f"{here}.hostnames[{index}]", name)
    yield from _override(spec, f"{path}.hostnameOverride")


def _override(spec: Spec, path: str) -> Iterator[Cause]:
    name = spec.get("hostnameOverride")
    if name is None:
        return
    for other in ("setHostnameAsFQDN", "hostNetwork"):
        if spec.get(other):
            yield field.forbidden(path, f"may not be specified when {other} is true")
    if len(name) > _HOSTNAME_LIMIT:
        yield field.too_long(path, _HOSTNAME_LIMIT)
    yield from common.subdomain(path, name)
