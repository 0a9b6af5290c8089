"""Redirects, retries and deadlines in the calls of webhooks, and what the audit log learns of them."""

from __future__ import annotations

import base64
import json
import time
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import httpx
import pytest

from apimachinery.schema.responses import TYPE_META
from apiserver.registry import webhookconnections
from apiserver.registry.webhookclient import poster
from apiserver.registry.webhookconnections import WebhookConnections
from apiserver.registry.webhookresponses import Unusable
from componentbase import virtualtime
from kubeclient.http1.message import Request, Response
from kubeclient.transport import Target
from tests.apiserver.admission.webhooks import register, webhook
from tests.apiserver.harness import CONFIG_MAPS, Harness, config_map, run

TARGET = Target("https://hook.test/check", token=lambda: "secret")
REVIEW = {"apiVersion": "a/v1", "kind": "Review"}
OK = Response(200, {}, b"{}")


class Network:
    """Every server returns the next of `responses`. The last one is repeated."""

    def __init__(self) -> None:
        self.responses: list[Response] = []
        self.requests: list[Request] = []

    async def send(self, request: Request) -> Response:
        response = self.responses[min(len(self.requests), len(self.responses) - 1)]
        self.requests.append(request)
        return Response(response.status, response.headers, stream=httpx.ByteStream(response.content))

    def review(self, *responses: Response) -> tuple[str, float]:
        """The error of a call, if any, and the seconds that it took."""
        self.responses = list(responses)

        async def scenario() -> tuple[str, float]:
            started = time.monotonic()
            try:
                await poster(WebhookConnections(), TARGET, TYPE_META)(REVIEW)
            except Unusable as error:
                return str(error), time.monotonic() - started
            return "", time.monotonic() - started

        return virtualtime.run(scenario())


@pytest.fixture
def network(monkeypatch: pytest.MonkeyPatch) -> Network:
    made = Network()
    monkeypatch.setattr(
        webhookconnections, "open_transport", lambda *_: Mock(send=made.send, aclose=AsyncMock())
    )
    return made


@pytest.mark.parametrize(
    ("status", "location", "second"),
    [
        (307, "/check/", ("POST", "hook.test", "/check/", "Bearer secret")),
        (308, "https://hook.test:443/b", ("POST", "hook.test:443", "/b", "Bearer secret")),
        (302, "b", ("GET", "hook.test", "/b", "Bearer secret")),
        (307, "https://other.test", ("POST", "other.test", "/", "")),
    ],
)
def test_a_redirect_is_followed(network: Network, status: int, location: str, second: object) -> None:
    assert network.review(Response(status, {"location": location}), OK) == ("", 0)
    request = network.requests[1]
    assert (request.method, request.header("host"), request.path, request.header("authorization")) == second


@pytest.mark.parametrize(
    ("response", "calls", "message"),
    [
        (Response(500, {}, b"no database\n"), 5, 'an error on the server ("no database")'),
        (Response(502), 5, "an error on the server"),
        (Response(429), 5, "too many requests"),
        (Response(429, {"retry-after": "0"}), 55, "too many requests"),
        (Response(503, {"retry-after": "soon"}), 1, "currently unable"),
        (Response(503, {"retry-after": "60"}), 1, "context deadline exceeded"),
        (Response(404, {"retry-after": "1"}), 1, "could not find"),
        (Response(403, {}, b'{"kind": "Status", "message": "who are you"}'), 1, "who are you"),
        (Response(307, {"location": "/again"}), 10, "stopped after 10 redirects"),
        (Response(307, {"location": "https://hook.test:99999"}), 1, "Port out of range"),
        (Response(200, {}, b'{"kind": 1}'), 1, "kind: cannot unmarshal number"),
        (Response(200, {}, b'{"apiVersion": "a/v2"}'), 1, "expected webhook response of a/v1"),
    ],
)
def test_which_failures_are_retried(network: Network, response: Response, calls: int, message: str) -> None:
    assert message in network.review(response)[0]
    assert len(network.requests) == calls


def test_retry_after_sets_the_delay(network: Network) -> None:
    assert network.review(Response(503, {"retry-after": "7"}), OK) == ("", pytest.approx(7))


@pytest.mark.parametrize("status", [204, 404])
def test_a_document_counts_only_with_status_200(network: Network, status: int) -> None:
    network.responses = [Response(status, {}, b"{}")]
    with pytest.raises(Unusable, match=f'Get "{TARGET.server}"'):
        virtualtime.run(WebhookConnections().get(TARGET, seconds=1))


def test_a_webhook_learns_the_earlier_deadline(network: Network) -> None:
    network.responses = [OK]

    async def body(api: Harness) -> None:
        await register(api, "ValidatingWebhookConfiguration", TARGET.server, "", timeoutSeconds=30)
        for seconds in (20, 50):
            await api.call("POST", f"{CONFIG_MAPS}?timeout={seconds}s", config_map("a"))

    run(body)
    assert [request.target for request in network.requests] == [b"/check?timeout=20s", b"/check?timeout=30s"]


@pytest.mark.parametrize("level", ["Metadata", "Request"])
def test_the_audit_log_shows_what_webhooks_have_done(tmp_path: Path, level: str) -> None:
    patch = [{"op": "add", "path": "/data", "value": {"a": "b"}}]
    response = {"patchType": "JSONPatch", "patch": base64.b64encode(json.dumps(patch).encode()).decode()}
    response |= {"auditAnnotations": {"rule": "7", "no key": "8"}}
    policy, log = tmp_path / "policy", tmp_path / "log"
    policy.write_text(f"{{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{{level: {level}}}]}}")

    async def body(api: Harness) -> None:
        async with webhook(tmp_path, lambda _: response) as (url, bundle, _):
            await register(api, "MutatingWebhookConfiguration", url, bundle)
            # This one fails, because it returns a patch.
            await register(api, "ValidatingWebhookConfiguration", url, bundle, failurePolicy="Ignore")
            await api.ok("POST", CONFIG_MAPS, config_map("a"))

    run(body, f"--audit-policy-file={policy}", f"--audit-log-path={log}")
    annotations = json.loads(log.read_text().splitlines()[-1])["annotations"]
    place = "webhook.admission.k8s.io/round_0_index_0"
    hook = {"configuration": "test", "webhook": "check.example.com"}
    assert [key for key in annotations if key.startswith("check.")] == ["check.example.com/rule"]
    assert annotations[f"failed-open.validating.{place}"] == "check.example.com"
    assert json.loads(annotations[f"mutation.{place}"]) == hook | {"mutated": True}
    shown = hook | {"patch": patch, "patchType": "JSONPatch"} if level == "Request" else None
    assert json.loads(annotations.get(f"patch.{place}", "null")) == shown
