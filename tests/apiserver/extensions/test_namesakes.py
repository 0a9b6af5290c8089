"""A custom resource gets no trait of a built-in kind by having its name."""

from __future__ import annotations

from typing import Any

import pytest

from apiserver.kinds import SCHEME
from tests.apiserver.extensions.crds import GROUP, define, new_crd, widget
from tests.apiserver.harness import Harness, run


async def life_of(api: Harness, plural: str, kind: str, ttls: list[int]) -> dict[str, Any]:
    """What a client and etcd see of one object, from its creation to its deletion."""
    crd = new_crd(plural, kind)
    del crd["spec"]["names"]["shortNames"]
    await define(api, crd)
    path = f"{GROUP}/v1/namespaces/default/{plural}"
    made = await api.ok("POST", path, {**widget(), "kind": kind})
    deleted = await api.ok("DELETE", f"{path}/{made['metadata']['name']}")
    return {
        "owned": [entry["fieldsV1"] for entry in made["metadata"].get("managedFields", ())],
        "response to the deletion": deleted["kind"],
        "time to live": ttls[-1],
    }


@pytest.mark.parametrize("plural", ["events", "pods", "certificatesigningrequests"])
def test_a_namesake_lives_like_any_custom_resource(plural: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(api: Harness) -> None:
        ttls: list[int] = []
        create = api.server.store.create

        async def noting(key: str, value: bytes, *, ttl: int = 0) -> Any:
            ttls.extend([ttl] if "/default/" in key else [])
            return await create(key, value, ttl=ttl)

        monkeypatch.setattr(api.server.store, "create", noting)
        built_in = next(kind for kind in SCHEME if kind.resource == plural)
        namesake = await life_of(api, plural, built_in.kind, ttls)
        assert namesake == await life_of(api, "widgets", "Widget", ttls)
        note = {"metadata": {"name": "note"}, "involvedObject": {"namespace": "default"}}
        await api.ok("POST", "/api/v1/namespaces/default/events", note)
        assert (namesake["time to live"], ttls[-1]) == (0, 3600)

    run(body)
