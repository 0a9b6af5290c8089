"""Aggregated discovery is encoded once, has an ETag, and follows each change of the APIs."""

from __future__ import annotations

from apiserver.kinds import SCHEME
from apiserver.rest.discovery import Discovery
from tests.apiserver.extensions.crds import CRDS, define
from tests.apiserver.harness import Harness, run
from tests.support.polling import poll_async

AGGREGATED = {"accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"}


def test_an_unchanged_document_is_not_encoded_again() -> None:
    discovery = Discovery(SCHEME, [], "127.0.0.1:6443")
    first = discovery.encoded_aggregated(core=False, pretty=False)
    assert discovery.encoded_aggregated(core=True, pretty=False) != first
    assert discovery.encoded_aggregated(core=False, pretty=True) != first
    assert discovery.encoded_aggregated(core=False, pretty=False) is first


def test_the_etag_matches_until_a_resource_is_added_or_changed() -> None:
    async def body(api: Harness) -> None:
        etag = (await api.call("GET", "/apis", headers=AGGREGATED)).headers["etag"]
        conditional = {**AGGREGATED, "if-none-match": etag}
        unchanged = await api.call("GET", "/apis", headers=conditional)
        assert (unchanged.status_code, unchanged.content) == (304, b"")
        assert (await api.call("POST", "/apis", headers=conditional)).status_code == 405

        await define(api)
        changed = await api.call("GET", "/apis", headers=conditional)
        assert changed.status_code == 200 and "widgets" in changed.text and changed.headers["etag"] != etag

        crd = await api.ok("GET", f"{CRDS}/widgets.stable.example.com")
        crd["spec"]["names"]["shortNames"] = ["gizmo"]
        await api.ok("PUT", f"{CRDS}/widgets.stable.example.com", crd)

        async def has_the_short_name() -> bool:
            return "gizmo" in (await api.call("GET", "/apis", headers=AGGREGATED)).text

        await poll_async(has_the_short_name)

    run(body)
