"""Conversion webhooks: versions that differ, in every verb; forbidden changes; an unavailable webhook."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import orjson
import pytest

from apimachinery.objects import Object
from apiserver.extensions.conversion import WebhookConversion, converted
from apiserver.registry.webhookresponses import Unusable
from apiserver.storage.interface import PREFIX
from tests.apiserver.admission.webhooks import expose
from tests.apiserver.extensions.conversionwebhook import (
    NAME,
    V1,
    V2,
    Webhook,
    endpoint,
    new_crd,
)
from tests.apiserver.extensions.crds import CRDS, condition, until
from tests.apiserver.harness import Harness, harness, run_on_virtual_time

pytestmark = pytest.mark.medium

KEY = f"{PREFIX}stable.example.com/endpoints/default/"


def check(
    directory: Path, test: Callable[[Harness, Webhook], Awaitable[None]], *, storage: str = "v1"
) -> None:
    async def main() -> None:
        hook = Webhook()
        async with hook.running(directory), harness() as api:
            await api.ok("POST", CRDS, new_crd(hook.client, storage))
            await condition(api, NAME, "Established")
            await until(api, 200, "GET", V1)
            await test(api, hook)

    run_on_virtual_time(main())


async def stored(api: Harness, name: str) -> Object:
    found, _ = await api.store.get(KEY + name)
    assert found is not None
    out: Object = orjson.loads(found.value)
    return out


def test_every_version_is_read_as_it_was_written(tmp_path: Path) -> None:
    async def test(api: Harness, hook: Webhook) -> None:
        made = await api.ok("POST", V2, endpoint("a", host="h", port="80"))
        assert made["apiVersion"] == "stable.example.com/v2" and made["spec"]["host"] == "h"
        kept = await stored(api, "a")
        assert kept["apiVersion"] == "stable.example.com/v1" and kept["spec"]["hostPort"] == "h:80"
        assert kept["metadata"]["generation"] == 1 and kept["metadata"]["annotations"] == {"from": "v2"}
        old = await api.ok("GET", f"{V1}/a")
        assert old["spec"] == {"hostPort": "h:80", "mode": "one"}
        new = await api.ok("GET", f"{V2}/a")
        assert (new["spec"]["host"], new["spec"]["port"]) == ("h", "80")
        assert made == new  # what a write returns is what the next read shows
        sent = hook.seen[0]
        assert sent["desiredAPIVersion"] == "stable.example.com/v1" and len(sent["objects"]) == 1

    check(tmp_path, test)


class Speaker:
    """A client that responds in the version of ConversionReview that the request has."""

    async def post(self, _config: Object, review: Object, _schema: object, _timeout: int) -> Object:
        assert review["apiVersion"] == "apiextensions.k8s.io/v1beta1"
        return {**review, "response": Webhook().respond(review["request"])}


def test_a_webhook_may_speak_the_older_review() -> None:
    client: Any = Speaker()
    old = WebhookConversion({}, "stable.example.com/v1", {}, client, review="v1beta1")
    given = [endpoint("a", host="h", port="1")]
    (found,) = asyncio.run(old.convert(given, "stable.example.com/v1"))
    assert found["spec"]["hostPort"] == "h:1"
    response = {"kind": "ConversionReview", "apiVersion": "apiextensions.k8s.io/v1beta1"}
    with pytest.raises(Unusable, match="expected webhook response of apiextensions"):
        converted(response, SENT)


def test_an_object_that_cannot_be_converted_hides_no_other(tmp_path: Path) -> None:
    async def test(api: Harness, hook: Webhook) -> None:
        convert = hook.respond
        hook.respond = lambda sent: {} if sent["objects"][0]["metadata"]["name"] == "bad" else convert(sent)
        for name in ("bad", "good"):
            await api.ok("POST", V1, endpoint(name, "v1", hostPort="h:1"))
        paths = (f"{V2}/good", f"{V2}/bad", f"{V2}/absent", V2)
        assert [(await api.call("GET", path)).status_code for path in paths] == [200, 500, 404, 500]
        await api.ok(
            "PATCH",
            f"{V2}/good",
            {"spec": {"port": "2"}},
            headers={"content-type": "application/merge-patch+json"},
        )
        await api.ok("DELETE", f"{V1}/bad")
        await until(api, 200, "GET", V2)

    check(tmp_path, test)


def test_what_needs_no_conversion_calls_no_webhook(tmp_path: Path) -> None:
    async def test(api: Harness, hook: Webhook) -> None:
        hook.fail = {"status": "Failure", "message": "never"}
        await api.ok("POST", V1, endpoint("a", "v1", hostPort="h:1"))
        before = len(hook.seen)
        assert (await api.ok("GET", f"{V1}/a"))["spec"]["hostPort"] == "h:1"
        assert len((await api.ok("GET", V1))["items"]) == 1
        status = await api.fails(500, "", "GET", f"{V2}/a")
        expected = "conversion webhook for stable.example.com/v1, Kind=Endpoint failed: never"
        assert status["message"] == expected
        assert len(hook.seen) > before
        hook.fail = None
        assert (await api.ok("GET", f"{V2}/a"))["spec"]["host"] == "h"  # called again at once

    check(tmp_path, test)


def test_updates_patches_applies_and_deletions_in_the_other_version(tmp_path: Path) -> None:
    async def test(api: Harness, hook: Webhook) -> None:
        made = await api.ok("POST", V2, endpoint("a", host="h", port="80"))
        made["spec"]["port"] = "81"
        assert (await api.ok("PUT", f"{V2}/a", made))["spec"]["port"] == "81"
        merge = {"content-type": "application/merge-patch+json"}
        patched = await api.ok("PATCH", f"{V2}/a", {"spec": {"host": "i"}}, headers=merge)
        assert patched["spec"]["host"] == "i" and patched["metadata"]["generation"] == 3
        apply = {"content-type": "application/apply-patch+yaml"}
        applied = await api.ok(
            "PATCH", f"{V2}/b?fieldManager=me", endpoint("b", host="x", port="1"), headers=apply
        )
        assert applied["metadata"]["managedFields"][0]["apiVersion"] == "stable.example.com/v2"
        assert (await api.ok("GET", f"{V1}/b"))["spec"]["hostPort"] == "x:1"
        await api.ok("DELETE", f"{V2}/a")
        await api.fails(404, "NotFound", "GET", f"{V1}/a")
        assert [item["metadata"]["name"] for item in (await api.ok("GET", V2))["items"]] == ["b"]

    check(tmp_path, test)


def test_lists_are_converted_in_one_request_and_watches_in_order(tmp_path: Path) -> None:
    async def test(api: Harness, hook: Webhook) -> None:
        for name in "abc":
            await api.ok("POST", V1, endpoint(name, "v1", hostPort=f"{name}:1"))
        listed = await api.ok("GET", V2)
        assert [item["spec"]["host"] for item in listed["items"]] == ["a", "b", "c"]
        start = listed["metadata"]["resourceVersion"]
        for name in "ab":
            await api.ok("DELETE", f"{V1}/{name}")
        await api.ok("POST", V1, endpoint("d", "v1", hostPort="d:1"))
        response = await api.call("GET", f"{V2}?watch=true&resourceVersion={start}&timeoutSeconds=1")
        events = [orjson.loads(line) for line in response.text.splitlines()]
        seen = [(event["type"], event["object"]["spec"]["host"]) for event in events]
        assert seen == [("DELETED", "a"), ("DELETED", "b"), ("ADDED", "d")]

    check(tmp_path, test)


def test_objects_of_an_earlier_storage_version_are_still_read(tmp_path: Path) -> None:
    async def test(api: Harness, hook: Webhook) -> None:
        await api.ok("POST", V1, endpoint("old", "v1", hostPort="h:1"))
        crd = await api.ok("GET", f"{CRDS}/{NAME}")
        for version in crd["spec"]["versions"]:
            version["storage"] = version["name"] == "v2"
        await api.ok("PUT", f"{CRDS}/{NAME}", crd)

        async with asyncio.timeout(60):
            while (await api.ok("GET", f"{CRDS}/{NAME}"))["status"]["storedVersions"] != ["v1", "v2"]:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            while True:  # until the new storage version is the one that is written
                await api.ok("POST", V2, endpoint("new", host="n", port="2"))
                if (await stored(api, "new"))["apiVersion"].endswith("/v2"):
                    break
                await api.ok("DELETE", f"{V2}/new")
        before = len(hook.seen)
        listed = await api.ok("GET", V2)
        assert [item["spec"]["host"] for item in listed["items"]] == ["n", "h"]
        await api.ok("GET", V1)
        assert all(len(request["objects"]) == 1 for request in hook.seen[before:])
        got = await api.ok("GET", f"{V2}/old")
        await api.ok("PUT", f"{V2}/old", {**got, "spec": {**got["spec"], "port": "9"}})
        assert (await stored(api, "old"))["apiVersion"] == "stable.example.com/v2"

    check(tmp_path, test)


def test_a_webhook_behind_a_service(tmp_path: Path) -> None:
    async def main() -> None:
        hook = Webhook()
        async with hook.running(tmp_path), harness() as api:
            service = {"namespace": "default", "name": "hook", "path": "/convert"}
            client = {"service": service, "caBundle": hook.bundle}
            crd = await api.ok("POST", CRDS, new_crd(client))
            assert crd["spec"]["conversion"]["webhook"]["clientConfig"]["service"]["port"] == 443
            await condition(api, NAME, "Established")
            await until(api, 200, "GET", V1)
            status = await api.fails(500, "", "POST", V2, endpoint("a", host="h", port="1"))
            assert (
                'Post "https://hook.default.svc:443/convert?timeout=30s": service "hook" not found'
                in (status["message"])
            )
            await expose(api, hook.port)
            await api.ok("POST", V2, endpoint("a", host="h", port="1"))

    run_on_virtual_time(main())


OLD = {"apiVersion": "g/v1", "kind": "K", "metadata": {"name": "a", "uid": "u", "generation": 3}}
NEW = {"apiVersion": "g/v2", "kind": "K", "metadata": {"name": "a", "uid": "u"}}
SENT = {
    "kind": "ConversionReview",
    "apiVersion": "apiextensions.k8s.io/v1",
    "request": {"uid": "1", "objects": [OLD], "desiredAPIVersion": "g/v2"},
}


def respond(*objects: Object, uid: str = "1", **result: str) -> Object:
    given = {"uid": uid, "convertedObjects": list(objects), "result": {"status": "Success", **result}}
    return {"kind": "ConversionReview", "apiVersion": "apiextensions.k8s.io/v1", "response": given}


@pytest.mark.parametrize(
    ("reply", "why"),
    [
        ({"kind": "Other"}, "expected webhook response of"),
        ({**respond(NEW), "response": None}, "no response provided"),
        (respond(NEW, uid="2"), 'expected response.uid="1", got "2"'),
        (respond(NEW, status="Failure", message="no way"), "no way"),
        (respond(NEW, NEW), "returned 2 objects, expected 1"),
        (respond(OLD), "index 0: invalid groupVersion (expected g/v2, received g/v1)"),
        (respond({**NEW, "kind": "L"}), "invalid kind (expected K, received L)"),
        (respond({**NEW, "metadata": {"name": "b", "uid": "u"}}), "must have the same name: a != b"),
        (respond({**NEW, "metadata": {"name": "a", "uid": "v"}}), "must have the same UID: u != v"),
        (respond({**NEW, "metadata": {**NEW["metadata"], "labels": {"a": 1}}}), "metadata.labels"),  # type: ignore[dict-item]
        (respond({**NEW, "metadata": {**NEW["metadata"], "labels": {"?": "1"}}}), "invalid metadata"),  # type: ignore[dict-item]
    ],
)
def test_responses_that_are_not_trusted(reply: Object, why: str) -> None:
    with pytest.raises(Unusable) as caught:
        converted(reply, SENT)
    assert why in str(caught.value)


def test_a_crd_with_an_unreadable_ca_bundle_is_not_served() -> None:
    async def main() -> None:
        async with harness() as api:
            sent, path = new_crd({"url": "https://x", "caBundle": "Cg=="}), f"{CRDS}/{NAME}"
            await api.ok("POST", CRDS, sent)

            async def established(status: str, reason: str) -> None:
                while True:
                    found = (await api.ok("GET", path))["status"]["conditions"] or ()
                    if ("Established", status, reason) in [
                        (each["type"], each["status"], each["reason"]) for each in found
                    ]:
                        return
                    await asyncio.sleep(0.01)

            await established("False", "InvalidCABundle")
            response = await api.call("GET", "/apis/stable.example.com/v1")
            assert (response.status_code, response.text) == (404, "404 page not found\n")
            merge = {"content-type": "application/merge-patch+json"}
            repaired = {"spec": {"conversion": {"webhook": {"clientConfig": {"caBundle": None}}}}}
            await api.ok("PATCH", path, repaired, headers=merge)
            await established("True", "InitialNamesAccepted")
            spoiled = {"spec": {"conversion": {"webhook": {"clientConfig": {"caBundle": "Cg=="}}}}}
            status = await api.fails(422, "Invalid", "PATCH", path, spoiled, headers=merge)
            (cause,) = status["details"]["causes"]
            assert cause["field"] == "spec.conversion.webhookClientConfig.caBundle"
            assert "unable to load root certificates" in cause["message"]

    run_on_virtual_time(asyncio.wait_for(main(), 60))


def test_of_the_metadata_labels_and_annotations_are_taken() -> None:
    new = {**NEW, "metadata": {"name": "a", "uid": "u", "generation": 9, "labels": {"a": "b"}}}
    found = converted(respond(new), SENT)
    assert found[0]["metadata"] == {"name": "a", "uid": "u", "generation": 3, "labels": {"a": "b"}}


@pytest.mark.parametrize(
    ("webhook", "field", "message"),
    [
        (
            {"conversionReviewVersions": ["v1"]},
            "spec.conversion.webhookClientConfig",
            "required when strategy",
        ),
        ({"clientConfig": {"url": "https://x"}}, "spec.conversion.conversionReviewVersions", "Required"),
        (
            {"clientConfig": {"url": "http://x"}, "conversionReviewVersions": ["v1"]},
            "spec.conversion.webhookClientConfig.url",
            "'https' is the only allowed URL scheme",
        ),
        (
            {"clientConfig": {"url": "https://x"}, "conversionReviewVersions": ["v9"]},
            "spec.conversion.conversionReviewVersions",
            "must include at least one of v1",
        ),
    ],
)
def test_rules(webhook: Object, field: str, message: str) -> None:
    async def main() -> None:
        async with harness() as api:
            sent = new_crd({})
            sent["spec"]["conversion"]["webhook"] = webhook
            status = await api.fails(422, "Invalid", "POST", CRDS, sent)
            causes = {cause["field"]: cause["message"] for cause in status["details"]["causes"]}
            assert message in causes[field]

    run_on_virtual_time(main())


@pytest.mark.parametrize(("storage", "mode"), [("v1", "one"), ("v2", None)])
def test_a_read_has_only_the_defaults_of_the_stored_version(
    tmp_path: Path, storage: str, mode: str | None
) -> None:
    async def body(api: Harness, hook: Webhook) -> None:
        await api.ok("POST", V2, endpoint("e", host="a", port="1"))
        for path in (V1, V2):
            assert (await api.ok("GET", f"{path}/e"))["spec"].get("mode") == mode

    check(tmp_path, body, storage=storage)
