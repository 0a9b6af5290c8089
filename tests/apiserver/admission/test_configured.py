"""The plugins that take their rules from a file: for node selectors, tolerations, images and Events."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.userfiles import configfile
from apiserver.admission import imagepolicy
from apiserver.admission.base import Plugin
from apiserver.admission.chain import AdmissionChain
from apiserver.admission.configuration import Section
from apiserver.admission.eventratelimit import EventRateLimit
from apiserver.admission.placement import PodNodeSelector, PodTolerationRestriction
from apiserver.registry.call import Call
from apiserver.registry.webhookresponses import Retriable, Unusable
from apiserver.request.user import User
from componentbase import virtualtime
from kubeclient.transport import Target
from tests.apiserver.admission.bench import admit, call, context, named, spec

Configure = Callable[..., Any]


@pytest.fixture
def configure(tmp_path: Path) -> Configure:
    """Makes a plugin from its file, if any, and from the scheduler's annotations of the namespace."""

    def make(plugin: type[Plugin], document: Object | None, annotations: Object | None = None) -> Plugin:
        file, section = tmp_path / "plugin.json", None
        if document is not None:
            if plugin in (EventRateLimit, PodTolerationRestriction):
                version = f"{plugin.__name__.lower()}.admission.k8s.io/v1alpha1"
                document = {"apiVersion": version, "kind": "Configuration", **document}
            file.write_text(json.dumps(document))
            section = Section(configfile.load(file))
        prefixed = {f"scheduler.alpha.kubernetes.io/{key}": text for key, text in (annotations or {}).items()}
        cluster = context(namespaces=[named("ns", {"annotations": prefixed})])
        return plugin(
            replace(cluster, settings={plugin.__name__: plugin.read_settings(section)}, hooks=Mock())
        )

    return make


async def code_of(plugin: Plugin, made: Call) -> int:
    try:
        await AdmissionChain([plugin]).validate(made)
    except StatusError as error:
        return error.code
    return 200


@pytest.mark.parametrize(
    ("annotation", "own", "merged"),
    [("", None, None), ("a=1,b=2", None, {"a": "1", "b": "2"}), ("a=1", {"a": "1"}, {"a": "1"})],
)
def test_the_selector_of_a_namespace_replaces_the_default(
    configure: Configure, annotation: str, own: Object | None, merged: Object | None
) -> None:
    document = {"podNodeSelectorPluginConfig": {"clusterDefaultNodeSelector": "c=3", "ns": ""}}
    plugin = configure(PodNodeSelector, document, {"node-selector": annotation})
    assert admit(plugin, call("pods", spec(nodeSelector=own)))["spec"]["nodeSelector"] == merged


@pytest.mark.parametrize(
    ("annotation", "code"), [("a=1,b=2", 403), ("b=", 200), ("-a=1", 500), ("a=-1", 500)]
)
def test_each_label_of_a_namespace_selector_counts(configure: Configure, annotation: str, code: int) -> None:
    plugin = configure(PodNodeSelector, None, {"node-selector": annotation})
    assert virtualtime.run(code_of(plugin, call("pods", spec(nodeSelector={"a": "1", "b": ""})))) == code


@pytest.mark.parametrize("plugin", [PodNodeSelector, PodTolerationRestriction])
def test_a_missing_namespace_gets_no_defaults(configure: Configure, plugin: type[Plugin]) -> None:
    admit(configure(plugin, None), call("pods", spec(), namespace="other"), '"other" not found')


EVERYTHING = {"operator": "Exists"}
ANY_A, ANY_B = EVERYTHING | {"key": "a"}, EVERYTHING | {"key": "b"}
A_IS_1, A_IS_2 = ({"key": "a", "operator": "Equal", "value": value} for value in "12")
NO_EXECUTE = {"effect": "NoExecute"}
FOR_NO_TIME = NO_EXECUTE | {"tolerationSeconds": 0}


@pytest.mark.parametrize(
    ("listed", "own", "covered"),
    [
        (ANY_A, ANY_B, False),
        (ANY_A, EVERYTHING, False),
        ({"key": "a"}, {"key": "a"}, True),
        ({"key": "a"}, ANY_A, False),
        ({"value": "1"}, A_IS_1, False),
        (ANY_A | NO_EXECUTE, ANY_A, False),
        (ANY_A | NO_EXECUTE, ANY_A | FOR_NO_TIME, True),
        (ANY_A | FOR_NO_TIME, ANY_A | NO_EXECUTE, False),
        (ANY_A | FOR_NO_TIME, A_IS_1 | FOR_NO_TIME, True),
    ],
)
def test_what_a_whitelist_covers(configure: Configure, listed: Object, own: Object, covered: bool) -> None:
    plugin = configure(PodTolerationRestriction, None, {"tolerationsWhitelist": json.dumps([listed])})
    admit(plugin, call("pods", spec(tolerations=[own])), "" if covered else "namespace whitelist")


@pytest.mark.parametrize(
    ("own", "defaults", "merged"),
    [
        ([A_IS_1, ANY_B], [A_IS_2, A_IS_1], [A_IS_1, ANY_B, A_IS_2]),
        ([A_IS_1, ANY_B, A_IS_2], [ANY_A], [ANY_B, ANY_A]),
        ([ANY_A | NO_EXECUTE, ANY_B], [EVERYTHING | NO_EXECUTE], [ANY_B, EVERYTHING | NO_EXECUTE]),
        ([A_IS_1, ANY_A], [], [A_IS_1, ANY_A]),
    ],
)
def test_defaults_are_merged_into_new_pods_only(
    configure: Configure, own: list[Object], defaults: list[Object], merged: list[Object]
) -> None:
    plugin, pod = configure(PodTolerationRestriction, {"default": defaults}), spec(tolerations=own)
    assert admit(plugin, call("pods", pod))["spec"]["tolerations"] == merged
    assert admit(plugin, call("pods", pod, pod)) == pod


POD = spec(containers=[{"image": "web"}])
ALLOWED, DENIED = {"status": {"allowed": True}}, {"status": {"allowed": False}}


@pytest.fixture
def image_policy(configure: Configure, monkeypatch: pytest.MonkeyPatch) -> Configure:
    """Makes an ImagePolicyWebhook, and its backend with these responses."""
    monkeypatch.setattr(imagepolicy, "from_kubeconfig", Target)

    def make(responses: list[object], **settings: object) -> tuple[Plugin, AsyncMock]:
        plugin = configure(
            imagepolicy.ImagePolicyWebhook, {"imagePolicy": {"kubeConfigFile": "a", **settings}}
        )
        bodies = [each if isinstance(each, Exception) else json.dumps(each).encode() for each in responses]
        backend = plugin.context.hooks.post = AsyncMock(side_effect=bodies)
        return plugin, backend

    return make


@pytest.mark.parametrize(
    ("settings", "response", "seconds", "is_kept"),
    [
        ({}, ALLOWED, 299, True),
        ({}, ALLOWED, 301, False),
        ({}, DENIED, 29, True),
        ({}, DENIED, 31, False),
        ({"allowTTL": -1}, ALLOWED, 0, False),
        ({"denyTTL": 100}, DENIED, 99, True),
        ({"defaultAllow": True}, Unusable("down"), 0, False),
    ],
)
def test_how_long_the_verdict_on_each_image_is_kept(
    image_policy: Configure, settings: Object, response: object, seconds: int, is_kept: bool
) -> None:
    plugin, backend = image_policy([response] * 3, **settings)

    async def scenario() -> None:
        first = await code_of(plugin, call("pods", POD))
        await code_of(plugin, call("pods", spec(containers=[{"image": "other"}])))
        virtualtime.running_clock().advance(seconds)
        assert await code_of(plugin, call("pods", POD)) == first

    virtualtime.run(scenario())
    assert backend.await_count == (2 if is_kept else 3)


@pytest.mark.parametrize(
    ("responses", "code", "audit"),
    [
        ([{"status": {"allowed": False, "auditAnnotations": {"scan": "7"}}}], 403, {"scan": "7"}),
        ([{}], 403, {}),
        ([{"status": "yes"}], 200, {"failed-open": "true"}),
        ([{"status": {"auditAnnotations": ["scan"]}}], 200, {"failed-open": "true"}),
        ([*[Retriable("busy")] * 4, DENIED], 403, {}),
        ([*[Retriable("busy")] * 5, DENIED], 200, {"failed-open": "true"}),
    ],
)
def test_default_allow_is_only_for_a_failure(
    image_policy: Configure, responses: list[object], code: int, audit: dict[str, str]
) -> None:
    plugin, _ = image_policy(responses, defaultAllow=True)
    made = call("pods", POD)
    assert virtualtime.run(code_of(plugin, made)) == code
    assert made.annotations == {imagepolicy.AUDIT_PREFIX + key: value for key, value in audit.items()}


@pytest.mark.parametrize(("milliseconds", "seconds"), [(0, 0.5 + 0.75), (2000, 2 + 3), (-1, 0)])
def test_each_retry_waits_half_as_long_again(
    image_policy: Configure, milliseconds: int, seconds: float
) -> None:
    plugin, _ = image_policy([Retriable("busy"), Retriable("busy"), ALLOWED], retryBackoff=milliseconds)

    async def scenario() -> float:
        started = time.monotonic()
        await plugin.validate(call("pods", POD))
        return time.monotonic() - started

    assert virtualtime.run(scenario()) == pytest.approx(seconds, rel=0.2)  # Kubernetes adds this much jitter


@pytest.mark.parametrize(("path", "image"), [("pods", "web"), ("pods/ephemeralcontainers", "debug")])
def test_ephemeral_containers_are_reviewed_alone(image_policy: Configure, path: str, image: str) -> None:
    plugin, backend = image_policy([ALLOWED])
    admit(plugin, call(path, spec(**POD["spec"], ephemeralContainers=[{"image": "debug"}]), POD))
    assert json.loads(backend.call_args.args[1])["spec"]["containers"] == [{"image": image}]


def codes_of_events(plugin: Plugin, changes: list[Object]) -> list[int]:
    """The responses to calls that arrive at the same moment."""

    async def scenario() -> list[int]:
        return [await code_of(plugin, call("events", named(), **change)) for change in changes]

    return virtualtime.run(scenario())


@pytest.mark.parametrize("limit", ["Server", "Namespace", "User", "SourceAndObject"])
@pytest.mark.parametrize(
    ("change", "separate_for"),
    [
        ({"namespace": "other"}, "Namespace"),
        ({"user": User("other")}, "User"),
        ({"obj": named(source={"host": "other"})}, "SourceAndObject"),
        ({"obj": named(involvedObject={"uid": "other"})}, "SourceAndObject"),
    ],
)
def test_which_events_share_a_bucket(
    configure: Configure, limit: str, change: Object, separate_for: str
) -> None:
    plugin = configure(EventRateLimit, {"limits": [{"type": limit, "qps": 1, "burst": 1}]})
    assert codes_of_events(plugin, [{}, change]) == [200, 200 if limit == separate_for else 429]


@pytest.mark.parametrize(
    ("cache_size", "server_burst", "namespaces", "codes"),
    [
        (0, 9, "aba", [200, 200, 429]),
        (1, 9, "aba", [200, 200, 200]),
        (0, 2, "aab", [200, 429, 429]),  # the refused Event has taken the server's last token
    ],
)
def test_two_limits_together(
    configure: Configure, cache_size: int, server_burst: int, namespaces: str, codes: list[int]
) -> None:
    limits = [
        {"type": "Namespace", "qps": 1, "burst": 1, "cacheSize": cache_size},
        {"type": "Server", "qps": 1, "burst": server_burst},
    ]
    plugin = configure(EventRateLimit, {"limits": limits})
    assert codes_of_events(plugin, [{"namespace": name} for name in namespaces]) == codes


def test_a_deletion_of_an_event_is_not_limited(configure: Configure) -> None:
    plugin = configure(EventRateLimit, {"limits": [{"type": "Server", "qps": 1, "burst": 1}]})
    assert codes_of_events(plugin, [{}, {"verb": "delete", "obj": None}]) == [200, 200]
