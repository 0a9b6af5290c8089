"""Bodies are read as Go reads them: whole numbers, Base64, and YAML that looks like JSON."""

from __future__ import annotations

from apiserver.storage import codec
from apiserver.storage.interface import PREFIX
from tests.apiserver.harness import CONFIG_MAPS, Harness, run

LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
SECRETS = "/api/v1/namespaces/default/secrets"
APPLY, MERGE = "application/apply-patch+yaml", "application/merge-patch+json"
LEASE = b'{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "l"}, "spec": %b}'


def test_a_whole_number_with_a_fraction_is_an_integer_only_in_yaml() -> None:
    async def test(api: Harness) -> None:
        for number in (b"3.0", b"3e0"):
            body = LEASE % b'{"leaseDurationSeconds": %b}' % number
            for method, media, status in [
                ("PUT", "application/json", 400),
                ("PUT", "application/yaml", 201),
                ("PATCH", APPLY, 200),
                ("PATCH", "application/strategic-merge-patch+json", 200),
                ("PATCH", MERGE, 422),
            ]:
                response = await api.call(
                    method, f"{LEASES}/l?fieldManager=m", body, headers={"content-type": media}
                )
                assert response.status_code == status, (media, response.text)
                assert ('"leaseDurationSeconds":3}' if status < 400 else "number 3.0 into") in response.text
            await api.ok("DELETE", f"{LEASES}/l")

    run(test)


def test_an_applied_body_that_begins_like_json_may_be_yaml() -> None:
    async def test(api: Harness) -> None:
        path, headers = f"{CONFIG_MAPS}/a?fieldManager=m", {"content-type": APPLY}
        start = (
            b'{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "finalizers": ["a/b",],},'
        )
        for rest in (b'"data": {"k": "v",},}', b"data: {k: v}} # a comment"):
            assert (await api.ok("PATCH", path, start + rest, headers=headers))["data"] == {"k": "v"}
        await api.fails(400, "BadRequest", "PATCH", path, start, headers=headers)
        await api.fails(
            400, "BadRequest", "POST", CONFIG_MAPS, start + b"}", headers={"content-type": "application/json"}
        )

    run(test)


def test_base64_is_stored_without_line_ends() -> None:
    async def test(api: Harness) -> None:
        made = await api.ok("POST", SECRETS, {"metadata": {"name": "new"}, "data": {"k": "YW\r\nJj\n"}})
        assert made["data"] == (await api.ok("GET", f"{SECRETS}/new"))["data"] == {"k": "YWJj"}
        # An earlier version stored them. Such a Secret is still the same when it is written again.
        metadata = {"name": "old", "namespace": "default", "uid": "u"}
        old = {**made, "metadata": metadata, "immutable": True, "data": {"k": "YWJj\n"}}
        await api.store.create(f"{PREFIX}secrets/default/old", codec.to_storage(old))
        await api.list_again()
        headers = {"content-type": MERGE}
        await api.ok("PATCH", f"{SECRETS}/old", {"metadata": {"labels": {"a": "b"}}}, headers=headers)
        await api.fails(422, "Invalid", "PATCH", f"{SECRETS}/old", {"data": {"k": "eHl6"}}, headers=headers)

    run(test)
