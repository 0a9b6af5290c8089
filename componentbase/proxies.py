"""The proxy for a request, from the usual variables: HTTPS_PROXY, HTTP_PROXY and NO_PROXY.

httpx reads them too, but fails at a range of IPv6 in NO_PROXY, and at a SOCKS proxy that no request uses.
"""

from __future__ import annotations

import contextlib
import ssl
from collections.abc import Mapping
from ipaddress import ip_address, ip_network

import httpx

from componentbase.loopback import is_local


def with_all_proxy(environment: Mapping[str, str]) -> dict[str, str]:
    """The variables with ALL_PROXY as the default for both schemes. curl and pip read it, and Go does not."""
    default = environment.get("ALL_PROXY") or environment.get("all_proxy") or ""
    return {
        **environment,
        **{name: environment.get(name) or default for name in ("http_proxy", "https_proxy")},
    }


def proxy_for(url: httpx.URL, environment: Mapping[str, str]) -> str | None:
    """The URL of the proxy, or None for a direct request. Loopback never has one."""
    name = f"{url.scheme}_proxy"
    proxy = environment.get(name.upper()) or environment.get(name)
    if not proxy or is_local(url.host):
        return None
    exceptions = environment.get("NO_PROXY") or environment.get("no_proxy") or ""
    if any(_covers(each.strip(), url) for each in exceptions.split(",") if each.strip()):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def _covers(exception: str, url: httpx.URL) -> bool:
    """True if an entry of NO_PROXY means this host: a domain, an address or a range, perhaps with a port."""
    if exception == "*":
        return True
    try:
        return ip_address(url.host) in ip_network(exception, strict=False)
    except ValueError:
        pass
    name, _, port = exception.partition(":")
    own = url.port or (443 if url.scheme == "https" else 80)
    domain = name.lower().removeprefix("*").lstrip(".")
    return port in ("", str(own)) and f".{url.host}".endswith(f".{domain}")


def _supported_proxy(request: httpx.Request, environment: Mapping[str, str]) -> str | None:
    """Raises ProxyError without the proxy's URL, which may contain a password."""
    proxy = proxy_for(request.url, environment)
    if proxy is not None and not proxy.lower().startswith(("http://", "https://")):
        raise httpx.ProxyError(f"a {proxy.partition(':')[0]} proxy is not supported", request=request)
    return proxy


class ByEnvironment(httpx.AsyncBaseTransport):
    """Sends each request directly or through its proxy."""

    def __init__(self, context: ssl.SSLContext, environment: Mapping[str, str]) -> None:
        self._context, self._environment = context, environment
        self._ways: dict[str | None, httpx.AsyncHTTPTransport] = {}

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        proxy = _supported_proxy(request, self._environment)
        if proxy not in self._ways:
            self._ways[proxy] = httpx.AsyncHTTPTransport(verify=self._context, proxy=proxy)
        return await self._ways[proxy].handle_async_request(request)

    async def aclose(self) -> None:
        for way in self._ways.values():
            await way.aclose()


class BlockingByEnvironment(httpx.BaseTransport):
    """The same for a client without an event loop."""

    def __init__(self, context: ssl.SSLContext, environment: Mapping[str, str]) -> None:
        self._context, self._environment = context, environment
        self._transports = contextlib.ExitStack()

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        proxy = _supported_proxy(request, self._environment)
        transport = self._transports.enter_context(httpx.HTTPTransport(verify=self._context, proxy=proxy))
        return transport.handle_request(request)

    def close(self) -> None:
        self._transports.close()
