"""Diagnoses a failing HTTP, TCP or gRPC probe by repeating it, because the kubelet's message is ambiguous."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.api import Pod
from apimachinery.objects import Object
from deploy.hosts.inspection import OK, REFUSED
from hardway.probes import responses, survey
from hardway.probes.connections import Connection
from hardway.probes.observation import End, Observation
from hardway.probes.responses import Response
from hardway.why import containers
from hardway.why.chain import Step
from hardway.why.live.outcome import PROGRAM, Outcome

FIELD = re.compile(r"(\w+\[\d+\])\.(readiness|liveness|startup)Probe")
HANDLERS = ("httpGet", "tcpSocket", "grpc")
SLOW_START = "If it needs more time to start, add a `startupProbe`, or raise that probe's `failureThreshold`."


class _Verdict(NamedTuple):
    """The diagnosis of a failed probe. `is_open` is true if the container's log may show a deeper cause."""

    title: str
    advice: str = ""
    is_open: bool = False


def check(seen: Observation, cause: Step, extend: survey.Extend) -> Outcome:
    """Repeat the failed probe of a running container, and return a more precise cause. Skips exec probes."""
    field, pod = FIELD.fullmatch(cause.field), seen.objects.pod(o.namespace(cause.obj), o.name(cause.obj))
    if field is None or pod is None or not o.status(pod).get("podIP"):
        return Outcome()
    container = next((each for each in containers.in_pod(dict(pod)) if each.field == field[1]), None)
    spec = container and container.spec.get(f"{field[2]}Probe")
    if not container or not spec or not any(each in spec for each in HANDLERS):
        return Outcome()
    found = _Probe(pod, container, field[2], spec, cause).explain(seen, extend)
    if found is None:
        return Outcome()
    log = cause.log if found.is_open else None
    return Outcome([replace(cause, title=found.title, by=PROGRAM, advice=found.advice, log=log)])


@dataclass(frozen=True)
class _Probe:
    """A failed probe. `cause` is the step that the rules derived from the kubelet's message."""

    pod: Pod
    container: containers.Container
    kind: str
    spec: Object
    cause: Step

    @property
    def handler(self) -> Object:
        handler: Object = next(self.spec[each] for each in HANDLERS if each in self.spec)
        return handler

    @property
    def port(self) -> int:
        """Return the probe's port number, or 0 for a named port that the container does not declare."""
        port = self.handler["port"]
        named = {each.get("name"): each["containerPort"] for each in self.container.spec.get("ports") or ()}
        return int(port if str(port).isdigit() else named.get(port, 0))

    @property
    def name(self) -> str:
        return f"{self.kind} probe of container {self.container.name}"

    def explain(self, seen: Observation, extend: survey.Extend) -> _Verdict | None:
        if self.handler.get("host") or not self.port or not o.dig(self.container.status, "state", "running"):
            return None
        end, was_refused = End.of(self.pod), "connect: connection refused" in self.cause.words
        tcp = Connection(End(end.host, o.status(self.pod).get("hostIP", "")), end, self.port)
        sent = self._request(tcp) if "httpGet" in self.spec and not was_refused else tcp
        seen = extend(seen, [sent])
        if sent.outcome(seen) == REFUSED:
            # If the probe failed differently, the port may be closed only because the kubelet has just
            # restarted the container.
            return self._refused(seen, end) if was_refused or "httpGet" not in self.spec else None
        if sent.outcome(seen) != OK:
            return None
        if was_refused and self.kind != "readiness":
            return _Verdict(
                f"Port {self.port} is open now, but opens too late for the {self.name}", SLOW_START
            )
        return self._explain_response(seen, tcp, extend) if sent.request else None

    def _request(self, tcp: Connection, path: str = "", *, other_scheme: bool = False) -> Connection:
        get = self.spec["httpGet"]
        headers = [(each["name"], each["value"]) for each in get.get("httpHeaders") or ()]
        tls = (get.get("scheme") == "HTTPS") != other_scheme
        path = "/" + (path or get.get("path", "")).removeprefix("/")
        return responses.request(tcp, f"{tcp.target.address}:{tcp.port}", path, tls=tls, headers=headers)

    def _refused(self, seen: Observation, end: End) -> _Verdict | None:
        finding, inside = next(seen.listener(end, self.port), None), seen.inside(end)
        if finding is None or inside is None:
            return None
        title = f"The {self.name} is refused: {finding.text}"
        if any(port == self.port for _, port in inside.listeners):
            return _Verdict(title, f"The kubelet connects to the pod's address. {finding.fix}")
        # The open ports may belong to another container, or the program may not have opened this port yet.
        if inside.listeners and len(self.pod["spec"]["containers"]) == 1 and end.pod:
            advice = "Point the probe at a port on which the program listens, or change the program's port."
            return _Verdict(title, advice, is_open=True)
        advice = "The program has not opened this port. Its log may show what it is waiting for."
        return _Verdict(title, advice if self.kind == "readiness" else f"{advice} {SLOW_START}", is_open=True)

    def _explain_response(self, seen: Observation, tcp: Connection, extend: survey.Extend) -> _Verdict | None:
        response, limit = Response.to(self._request(tcp), seen), self.spec.get("timeoutSeconds", 1)
        if response.has_timed_out:
            title = f"The program accepts the connection of the {self.name}, but returns {response}"
            return _Verdict(title, is_open=True)
        if response.status in (0, 400):
            other = self._request(tcp, other_scheme=True)
            if responses.needs_other_scheme(response, Response.to(other, extend(seen, [other]))):
                wrong, right = ("HTTPS", "HTTP") if response.tls else ("HTTP", "HTTPS")
                title = f"The {self.name} uses {wrong}, but port {self.port} speaks {right}"
                return _Verdict(title, f"Set `scheme: {right}` in the probe.")
        if not response.status:
            advice = f"Use a `{'grpc' if response.is_http2 else 'tcpSocket'}` probe." * bool(
                response.reply.text
            )
            return _Verdict(
                f"The {self.name} gets {response} from port {self.port}", advice, is_open=not advice
            )
        if response.status >= 400:
            return self._with_status(response)
        if response.reply.seconds > limit:
            title = f"The {self.name} waits {limit} s, but the response takes {response.reply.seconds:.1f} s"
            return _Verdict(
                title, "Raise the probe's `timeoutSeconds`, or give it a path that does less work."
            )
        return None

    def _with_status(self, response: Response) -> _Verdict:
        """Describe an HTTP error status, quoting the response body that the kubelet's message omits.

        The existing advice is kept if the kubelet saw the same status.
        """
        title = (
            f"The program returns {response.status} for {self.handler.get('path') or '/'} to the {self.name}"
        )
        title += f' ("{response.quotation}")' if response.quotation else ""
        advice = self.cause.advice if f"statuscode: {response.status}" in self.cause.words else ""
        return _Verdict(title, advice, is_open=response.status >= 500)
