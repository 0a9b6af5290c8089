"""The requests that PodSecurity checks or skips, with their warnings and audit annotations."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apiserver.admission.podsecurity import plugin
from apiserver.admission.podsecurity.policy import PREFIX, Defaults, Standard
from apiserver.kinds import SCHEME
from apiserver.registry.call import Call
from apiserver.request.user import User

EXEMPT = frozenset({"exempt"})
DEFAULTS = Defaults(users=EXEMPT, runtime_classes=EXEMPT, namespaces=EXEMPT)
BOX = {"name": "a", "image": "x"}
HEAD = 'existing pods in namespace "n" violate the new PodSecurity enforce level "baseline:latest"'


def pod(name: str = "p", owner: str = "", **spec: Any) -> Object:
    """A pod that violates `baseline`."""
    owners = [{"uid": owner, "controller": True}] if owner else []
    return {
        "metadata": {"name": name, "ownerReferences": owners},
        "spec": {"hostPID": True, "containers": [BOX], **spec},
    }


def namespace(labels: str) -> Object:
    """A namespace with labels like `enforce=baseline warn-version=v1.30`."""
    return {"metadata": {"labels": dict(f"{PREFIX}{each}".split("=") for each in labels.split())}}


def admit(
    resource: str,
    new: Object,
    old: Object | None = None,
    labels: str = "",
    pods: Sequence[Object] = (),
    where: str = "n",
    user: str = "u",
    defaults: Defaults = DEFAULTS,
) -> tuple[int, list[str], dict[str, str]]:
    """The code, the warnings and the audit annotations of a call."""

    async def current(*_: str) -> Object:
        return namespace(labels)

    cache = SimpleNamespace(scan=lambda _: [SimpleNamespace(decoded=each.copy) for each in pods])
    context: Any = SimpleNamespace(
        settings={"PodSecurity": defaults}, current=current, objects=lambda *_: cache
    )
    kind = SCHEME.resource("", "v1", resource)
    assert kind is not None
    call, code = Call("update", kind, where, where, User(user), obj=new, old=old), 200
    try:
        asyncio.run(plugin.PodSecurity(context).validate(call))
    except StatusError as error:
        code = error.code
    return code, call.warnings, {key.removeprefix(PREFIX): text for key, text in call.annotations.items()}


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({}, 200),
        ({"tolerations": [{"operator": "Exists"}]}, 200),
        ({"containers": [{**BOX, "resources": {"limits": {"cpu": "1"}}}]}, 200),
        ({"containers": [{**BOX, "image": "y"}]}, 403),
        ({"initContainers": [{"name": "i", "image": "y"}]}, 403),
        ({"ephemeralContainers": [{"name": "e", "image": "x"}]}, 403),
    ],
)
def test_only_a_new_image_or_container_is_checked_again(change: Object, code: int) -> None:
    old = pod(initContainers=[{"name": "i", "image": "x"}])
    new = {"metadata": {"annotations": {"a": "b"}}, "spec": old["spec"] | change}
    assert admit("pods", new, old, "enforce=baseline")[0] == code


def test_audit_annotations() -> None:
    strict = "enforce=baseline"
    assert admit("pods", pod()) == (200, [], {"enforce-policy": "privileged:latest"})
    assert admit("pods", pod(), labels=strict) == (403, [], {"enforce-policy": "baseline:latest"})
    assert admit("pods", pod(), labels=strict, where="exempt", user="exempt")[2] == {"exempt": "namespace"}
    assert admit("pods", pod(), labels=strict, user="exempt") == (200, [], {"exempt": "user"})
    sandboxed = pod(runtimeClassName="exempt")
    assert admit("pods", sandboxed, labels=strict) == (200, [], {"exempt": "runtimeClass"})
    assert admit("podtemplates", {"template": sandboxed}, labels=strict) == (
        200,
        [],
        {"exempt": "runtimeClass"},
    )
    assert admit("podtemplates", {"template": sandboxed}, labels=f"{strict} warn=privileged") == (200, [], {})
    error = admit("pods", pod(), labels="audit=x")[2]["error"]
    assert error.startswith(f'Failed to parse policy: metadata.labels[{PREFIX}audit]: Invalid value: "x"')


@pytest.mark.parametrize(
    ("old", "new", "warns"),
    [
        ("", "enforce=baseline", True),
        ("enforce=baseline", "enforce=restricted", True),
        ("enforce=baseline", "enforce=baseline warn=restricted", False),
        ("enforce=restricted", "enforce=baseline", False),
        ("enforce=restricted", "enforce=baseline enforce-version=v1.30", True),
        ("enforce=restricted", "enforce=privileged enforce-version=v1.30", False),
    ],
)
def test_existing_pods_are_checked_if_the_level_may_refuse_more(old: str, new: str, warns: bool) -> None:
    assert bool(admit("namespaces", namespace(new), namespace(old), pods=[pod()])[1]) is warns


@pytest.mark.parametrize(
    ("limit", "warnings"),
    [
        (3, [HEAD, "a (and 1 other pod): host namespaces, hostPath volumes", "c: host namespaces"]),
        (
            2,
            [
                "new PodSecurity enforce level only checked against the first 2 of 3 existing pods",
                *(HEAD, "a: host namespaces, hostPath volumes", "c: host namespaces"),
            ],
        ),
    ],
)
def test_warnings_about_existing_pods(
    limit: int, warnings: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(plugin, "MAX_PODS", limit)
    replicas = [pod(name, "set", volumes=[{"name": "v", "hostPath": {}}]) for name in "ab"]
    pods = [*replicas, pod("c"), pod("d", runtimeClassName="exempt")]
    assert admit("namespaces", namespace("enforce=baseline"), namespace(""), pods=pods)[1] == warnings


@pytest.mark.parametrize(
    ("labels", "ignored"),
    [
        ("", ""),
        ("audit=baseline enforce=privileged", ""),
        ("audit=privileged", ""),
        ("audit-version=v1.30", "audit=baseline:v1.30"),
        ("enforce=restricted", "enforce=restricted:latest"),
    ],
)
def test_an_exempt_namespace_is_warned_about_its_labels(labels: str, ignored: str) -> None:
    defaults = DEFAULTS._replace(audit=Standard("baseline"))
    text = f'namespace "exempt" is exempt from Pod Security, and the policy ({ignored}) will be ignored'
    assert admit("namespaces", namespace(labels), where="exempt", defaults=defaults)[1] == [text] * bool(
        ignored
    )


@pytest.mark.parametrize(("old", "code"), [(None, 422), (namespace(""), 422), (namespace("warn=x"), 200)])
def test_only_a_new_wrong_label_is_refused(old: Object | None, code: int) -> None:
    assert admit("namespaces", namespace("warn=x"), old)[0] == code


@pytest.mark.parametrize(
    ("old", "pods", "expected"),
    [
        (None, [pod()], []),
        (namespace(""), [pod(hostPID=False)], []),
        (namespace(""), [pod(name) for name in "abc"], [HEAD, "a (and 2 other pods): host namespaces"]),
    ],
)
def test_only_violations_in_an_existing_namespace_are_listed(
    old: Object, pods: list[Object], expected: list[str]
) -> None:
    assert admit("namespaces", namespace("enforce=baseline"), old, pods=pods)[1] == expected


def test_a_limited_check_skips_only_replicas(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(plugin, "MAX_PODS", 4)
    pods = [pod("e", "one"), pod("a", "one"), pod("b"), pod("c"), pod("d", "two")]
    pods[2]["metadata"]["ownerReferences"] = [{"uid": "one"}]
    assert admit("namespaces", namespace("enforce=baseline"), namespace(""), pods=pods)[1][-1].startswith(
        "b (and 3"
    )


def test_wrong_labels_of_warn_and_audit_are_only_recorded() -> None:
    code, warnings, notes = admit("podtemplates", {"template": pod()}, labels="warn=x audit=x")
    assert (code, warnings) == (200, []) and notes["error"].startswith("Failed to parse policy: [")
    assert admit("podtemplates", {}, labels="warn=x") == (200, [], {})
