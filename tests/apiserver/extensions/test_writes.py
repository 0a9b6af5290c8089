"""Writes of custom resources. `tests/real/test_crds.py` sends the same examples to the real server."""

from __future__ import annotations

from typing import Any

import orjson
import pytest

from apimachinery.objects import Object
from componentbase.cel import values
from tests.apiserver.extensions.crds import CRDS, WIDGETS, define, new_crd, widget
from tests.apiserver.harness import Harness, run
from tests.real.crds import cases
from tests.real.crds.examples import EXAMPLES, INT, create, example, rule
from tests.real.crds.responses import comparable

pytestmark = pytest.mark.medium


@pytest.fixture(scope="module")
def responses() -> dict[str, list[Object]]:
    played = {}

    async def play_all(api: Harness) -> None:
        for name, row in EXAMPLES.items():
            played[name] = await cases.play(api.client, row.case)

    run(play_all)
    return played


@pytest.mark.parametrize("name", EXAMPLES)
def test_example(name: str, responses: dict[str, list[Object]]) -> None:
    case, code, expected, _ = EXAMPLES[name]
    *earlier, last = map(comparable, responses[name])
    assert [response["code"] < 300 for response in earlier] == [True] * len(case["steps"]), responses[name]
    assert last["code"] == code, last
    if isinstance(expected, str):
        assert expected in "\n".join([*last.get("causes", ()), *last["warnings"]])
    else:
        assert {part: last.get(part) for part in expected} == expected


@pytest.mark.parametrize("bug", [TypeError, ValueError, AttributeError])
def test_a_bug_of_ours_is_a_logged_500(
    bug: type[Exception], monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def compare(*_: Any) -> int:
        raise bug("planted")

    async def play(api: Harness) -> None:
        case, code, *_ = example(INT | rule("self > 0"), create(1), 500, {})
        assert (await cases.play(api.client, case))[-1]["code"] == code

    monkeypatch.setattr(values, "compare", compare)
    run(play)
    assert f"{bug.__name__}: planted" in caplog.text


def test_an_unchanged_update_moves_an_object_to_the_storage_version() -> None:
    async def test(api: Harness) -> None:
        crd = await define(api)
        created = await api.ok("POST", WIDGETS, widget())
        (first,) = crd["spec"]["versions"]
        crd["spec"]["versions"] = [first | {"storage": False}, first | {"name": "v2"}]
        await api.ok("PUT", f"{CRDS}/{crd['metadata']['name']}", crd)
        migrated = await api.ok("PUT", f"{WIDGETS}/w", created)
        stored, _ = await api.store.get("/registry/stable.example.com/widgets/default/w")
        assert stored is not None
        assert orjson.loads(stored.value)["apiVersion"] == "stable.example.com/v2"
        assert await api.ok("PUT", f"{WIDGETS}/w", migrated) == migrated

    run(test)


def test_an_unchanged_update_stores_a_new_default() -> None:
    async def test(api: Harness) -> None:
        crd = await define(api)
        await api.ok("POST", WIDGETS, widget())
        fields = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
        fields["shape"] = {"type": "string", "default": "round"}
        await api.ok("PUT", f"{CRDS}/{crd['metadata']['name']}", crd)
        migrated = await api.ok("PUT", f"{WIDGETS}/w", await api.ok("GET", f"{WIDGETS}/w"))
        stored, _ = await api.store.get("/registry/stable.example.com/widgets/default/w")
        assert stored is not None and b"round" in stored.value
        assert await api.ok("PUT", f"{WIDGETS}/w", migrated) == migrated

    run(test)


def test_a_status_update_takes_no_field_of_the_spec_from_another_version() -> None:
    async def body(api: Harness) -> None:
        crd = new_crd()
        [first] = crd["spec"]["versions"]
        crd["spec"]["versions"].append({**first, "name": "v2", "storage": False})
        await define(api, crd)
        created = await api.ok("POST", WIDGETS, widget(size=1))
        patch = {"spec": {"size": 2}, "status": {"phase": "Ready"}}
        path = f"{WIDGETS.replace('/v1/', '/v2/')}/w/status"
        patched = await api.ok("PATCH", path, patch, headers={"content-type": "application/merge-patch+json"})
        assert created["metadata"]["managedFields"][0] in patched["metadata"]["managedFields"]

    run(body)
