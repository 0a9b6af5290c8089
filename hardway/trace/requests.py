"""Sends a request through the ingress proxy and diagnoses an error response, for `why` and `trace`.

The proxy's status code does not show what went wrong behind the proxy. After an error, the request is
therefore repeated from the proxy pod directly to one backend pod: unchanged, with the other scheme, and with
other paths.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.api import Pod
from controllers.ingress import loadbalancers, matching
from controllers.ingress.annotations import NGINX
from controllers.ingress.cache import Cache
from controllers.ingress.matching import Request
from controllers.ingress.model import Backend, Frontend, LoadBalancer, Rule, Upstream
from deploy.advice import kubectl
from deploy.bringup.finding import Finding, Topic
from deploy.hosts.inspection import MAX_RESPONSE, NOT_TRIED, OK
from hardway.probes import names, responses, survey
from hardway.probes.connections import Connection, end_at
from hardway.probes.observation import End, Observation
from hardway.probes.responses import Response
from hardway.probes.snapshot import Snapshot

SAFE_METHODS = ("GET", "HEAD")  # requests with other methods are never sent
MAX_ENDPOINTS = 10


def proxy_of(cache: Cache, objects: Snapshot, balancer: LoadBalancer, frontend: Frontend) -> Pod | None:
    """Return a ready proxy pod that serves the given frontend, or None if there is none."""
    key = f"{loadbalancers.NAMESPACE}/{balancer.service}"
    pods = cache.endpoints(Upstream(key, frontend.port, f"{frontend.scheme}-{frontend.port}"))
    return objects.pod_at(pods[0].rpartition(":")[0].strip("[]")) if pods else None


@dataclass(frozen=True)
class Route:
    """The computed path of a request through the ingress proxy. `endpoints` have the form `address:port`.

    If `may_send` is false, only the ports of the backend pods are tested.
    """

    proxy: Pod
    frontend: Frontend
    rule: Rule
    request: Request
    backend: Backend
    endpoints: Sequence[str]
    may_send: bool = True

    @property
    def upstream(self) -> Upstream | None:
        return to if isinstance(to := self.backend.destination, Upstream) else None

    @property
    def host(self) -> str:
        return dict(self.request.headers).get("host", self.request.host)

    @property
    def path(self) -> str:
        return matching.target(self.request, None)

    @property
    def url(self) -> str:
        return f"{self.frontend.scheme}://{self.host}{self.path}"

    def has_refused(self, response: Response) -> bool:
        """Return True if the proxy's access control rejected the request.

        Such a request is not repeated directly against the backend, which would bypass the access control.
        """
        return response.status in (401, 403) and self.backend.filters.access is not None


class Result(NamedTuple):
    """The proxy's response to a request, and the cause if it is an error.

    `has_arrived` is true if the response came from a backend pod and not from the proxy itself.
    """

    route: Route
    response: Response
    finding: Finding | None
    has_arrived: bool = True

    @property
    def was_sent(self) -> bool:
        return self.response.reply.outcome != NOT_TRIED

    @property
    def needs_credentials(self) -> bool:
        """Return True if access control rejected the request, as it should for an anonymous client."""
        return self.response.status == 401 or self.route.has_refused(self.response)

    @property
    def is_conclusive(self) -> bool:
        """Return False if there is no response, or if the proxy's access control may have sent it."""
        return bool(self.response.status) and not self.route.has_refused(self.response)

    def __str__(self) -> str:
        return f"{self.route.request.method} {self.route.url} ({self.response})"


def send(
    seen: Observation, routes: Sequence[Route], extend: survey.Extend
) -> tuple[Observation, list[Result]]:
    """Send the request for each route, and repeat failed requests directly against a backend pod.

    Returns the extended observation, and a result for each route.
    """
    seen = extend(seen, [each for route in routes for each in _Test(seen, route).first_round()])
    seen = extend(seen, [each for route in routes for each in _Test(seen, route).second_round()])
    return seen, [_Test(seen, route).result() for route in routes]


def _finding(text: str, fix: str = "", *, fatal: bool = True) -> Finding:
    return Finding(Topic.CONNECTION, "", text, fix, fatal=fatal)


@dataclass(frozen=True)
class _Test:
    seen: Observation
    route: Route

    @cached_property
    def connections(self) -> list[Connection]:
        """Return a plain TCP connection from the proxy pod to each backend pod."""
        ends = (each.rpartition(":") for each in self.route.endpoints[:MAX_ENDPOINTS])
        topology, objects, proxy = self.seen.topology, self.seen.objects, End.of(self.route.proxy)
        return [
            Connection(proxy, end_at(topology, objects, ip.strip("[]")), int(port)) for ip, _, port in ends
        ]

    @cached_property
    def front(self) -> Connection:
        """Return the request to the proxy.

        It is sent from the proxy's node, which NetworkPolicies never block.
        """
        route, proxy = self.route, End.of(self.route.proxy)
        node = End(proxy.host, o.status(route.proxy).get("hostIP", ""))
        return self._request(
            Connection(node, proxy, route.frontend.target), route.path, bool(route.frontend.fallback)
        )

    @property
    def forwarded_path(self) -> str:
        return matching.target(self.route.request, self.route.backend.filters.path)

    def _request(self, connection: Connection, path: str, tls: bool) -> Connection:
        request = self.route.request
        return responses.request(
            connection, self.route.host, path, tls=tls, method=request.method, headers=request.headers
        )

    def _direct(self, path: str = "", *, other_scheme: bool = False) -> Connection:
        uses_tls = bool(self.route.upstream and self.route.upstream.tls)
        return self._request(self.connections[0], path or self.forwarded_path, uses_tls != other_scheme)

    def _response(self, sent: Connection) -> Response:
        return Response.to(sent, self.seen)

    def _other_paths(self) -> list[str]:
        return [each for each in dict.fromkeys((self.route.path, "/")) if each != self.forwarded_path]

    def first_round(self) -> Iterator[Connection]:
        yield from self.connections
        is_grpc = self.route.upstream and self.route.upstream.http2
        if self.route.may_send and self.route.request.method in SAFE_METHODS and not is_grpc:
            yield self.front

    def second_round(self) -> Iterator[Connection]:
        front = self._response(self.front)
        is_connected = self.connections and all(each.outcome(self.seen) == OK for each in self.connections)
        is_error = front.reply.outcome == OK and not 0 < front.status < 400
        if not is_connected or not is_error or self.route.has_refused(front):
            return
        yield self._direct()
        if front.status in (0, 400) or front.status >= 500:
            yield self._direct(other_scheme=True)
        if front.status == 404:
            yield from map(self._direct, self._other_paths())

    def result(self) -> Result:
        front, direct = self._response(self.front), self.connections and self._response(self._direct())
        if failure := next(survey.failures(self.seen, self.connections), None):
            return Result(self.route, front, failure, 0 < front.status < 500)
        if not direct or direct.reply.outcome == NOT_TRIED:
            return Result(self.route, front, self._without_error(front))
        if finding := self._protocol_problem(direct) or self._proxy_error(front, direct):
            return Result(self.route, front, finding, has_arrived=False)
        return Result(self.route, front, self._backend_error(direct))

    @property
    def _pod(self) -> str:
        target = self.connections[0].target
        return f"pod {target.pod}" if target.pod else target.address

    def _advice(self, protocol: str) -> str:
        if self.route.rule.origin.kind != "Ingress":
            return ""
        return (
            f"Set the annotation `{NGINX}backend-protocol: {protocol}`, or use another port of the Service."
        )

    def _without_error(self, front: Response) -> Finding | None:
        if self.route.has_refused(front):
            return _finding("its access control rejected the request, so only TCP was tried", fatal=False)
        if front.location and front.location in (self.route.url, self.route.path) and self.route.upstream:
            text = f"the pod redirects {self.route.url} to itself in an endless loop"
            if self.route.frontend.fallback and not self.route.upstream.tls:
                fix = "The proxy terminates TLS, so the program sees HTTP. Make it trust X-Forwarded-Proto."
                return _finding(text, f"{fix} {self._advice('HTTPS').replace('Set', 'Or set', 1)}".strip())
            return _finding(text) if "set-cookie:" not in front.reply.text.lower() else None
        return None

    def _protocol_problem(self, direct: Response) -> Finding | None:
        where = f"port {self.connections[0].port} of {self._pod}"
        other = self._response(self._direct(other_scheme=True))
        if responses.needs_other_scheme(direct, other) and direct.tls:
            text = f"the proxy sends TLS to {where}, which speaks plain HTTP ({direct.reply.error})"
            return _finding(text, self._advice("HTTP"))
        if responses.needs_other_scheme(direct, other):
            return _finding(f"the proxy sends plain HTTP to {where}, which speaks TLS", self._advice("HTTPS"))
        if direct.is_http2:
            text = f"the proxy sends HTTP/1.1 to {where}, which speaks only HTTP/2"
            return _finding(text, self._advice("GRPCS" if direct.tls else "GRPC"))
        if direct.has_timed_out:
            return _finding(f"{where} accepts the connection, but returns {direct}")
        if not direct.status:
            fix = "The proxy forwards only HTTP. For another protocol, use a Service of type LoadBalancer."
            return _finding(
                f"{where} does not speak HTTP: it returns {direct}", fix if direct.reply.text else ""
            )
        return None

    def _proxy_error(self, front: Response, direct: Response) -> Finding | None:
        """Explain an error response that came from the proxy and not from the backend pod."""
        filters, upstream = self.route.backend.filters, self.route.upstream
        if front.status == direct.status:
            return None
        if front.status == 504 and filters.timeout:
            text = f"{self._pod} responds after {direct.reply.seconds:.1f} s, and the proxy waits only"
            fix = "Raise the timeout (`proxy-read-timeout`, or a route's `timeouts`), or speed up the pod."
            return _finding(f"{text} {filters.timeout / 1000:g} s", fix)
        if front.status == 503 and upstream and upstream.certificates.authorities:
            fix = "Compare the pod's certificate with `proxy-ssl-secret` and `proxy-ssl-name`."
            return _finding(f"{self._pod} responds only if its certificate is not verified", fix)
        text = f"the proxy returns {front}, although {self._pod} returns {direct} to a direct request"
        proxy = self.route.proxy
        log = f"`{kubectl('logs -n', o.namespace(proxy), o.name(proxy))}` shows the proxy's log."
        if front.status == 502 and "\r\n\r\n" not in direct.reply.text[:MAX_RESPONSE]:
            size = f"Its response headers are longer than {MAX_RESPONSE} bytes"
            fix = "Raise `proxy-buffer-size`." if filters.max_response_header else "Make them smaller."
            return _finding(text, f"{size}, which may exceed the proxy's limit. {fix} {log}")
        others = ", and may choose another pod" * (len(self.connections) > 1)
        return _finding(text, f"The proxy adds `X-Forwarded-*` headers{others}. See the pod's log. {log}")

    def _backend_error(self, direct: Response) -> Finding:
        """Explain an error response that came from the backend pod.

        A 404 alone is not fatal, because many healthy APIs serve nothing at their path prefix.
        """
        said = f' ("{direct.quotation}")' if direct.quotation else ""
        text = f"{self._pod} itself returns {direct.status} for {self.forwarded_path}{said}"
        served = [each for each in self._other_paths() if 0 < self._response(self._direct(each)).status < 400]
        if direct.status != 404 or not served:
            pod = self.connections[0].target.pod
            return _finding(text, pod and names.see_why("pod", pod), fatal=direct.status >= 500)
        rewrite = (
            f"`{NGINX}rewrite-target`" if self.route.rule.origin.kind == "Ingress" else "a URLRewrite filter"
        )
        fix = f"The pod gets the full path. Serve it in the application, or remove the prefix with {rewrite}."
        if self.route.backend.filters.path:
            fix = (
                f"The rule rewrites {self.route.path} to {self.forwarded_path}. Correct or remove {rewrite}."
            )
        return _finding(f"{text}, although it serves {served[0]}", fix)
