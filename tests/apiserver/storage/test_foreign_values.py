"""Our server gets, lists and deletes the values of `foreignvalues.py`."""

from __future__ import annotations

import orjson
import pytest

from apiserver.extensions.serving import kinds_of
from apiserver.storage.entries import decode_before_conversion
from tests.apiserver.extensions.crds import CRDS, until
from tests.apiserver.harness import Harness, run
from tests.apiserver.storage.foreignvalues import CASES, CRD, PEARS

pytestmark = pytest.mark.medium


@pytest.mark.parametrize("name", CASES)
def test_it_is_served_as_by_kubernetes(name: str) -> None:
    case = CASES[name]

    async def body(api: Harness) -> None:
        await api.ok("POST", CRDS, CRD)
        await until(api, 200, "GET", PEARS)
        await api.store.create(case.key, case.value)
        served = await api.ok("GET", case.path)
        assert case.fields_of(served) == case.expected
        (listed,) = (await api.ok("GET", case.path.rpartition("/")[0]))["items"]
        assert {"kind": served["kind"], "apiVersion": served["apiVersion"], **listed} == served
        await api.ok("DELETE", case.path)

    run(body)


def test_embedded_metadata_that_is_no_object_can_be_repaired() -> None:
    """Kubernetes responds with a 500 to each read of such an object."""
    case = CASES["a generation"]
    embedded = {"apiVersion": "v1", "kind": "A", "metadata": 3}

    async def body(api: Harness) -> None:
        await api.ok("POST", CRDS, CRD)
        await until(api, 200, "GET", PEARS)
        await api.store.create(case.key, orjson.dumps({**orjson.loads(case.value), "one": embedded}))
        served = await api.ok("GET", case.path)
        assert served["one"] == embedded
        served["one"]["metadata"] = {"name": "b"}
        assert (await api.ok("PUT", case.path, served))["one"] == served["one"]

    run(body)


def test_a_conversion_webhook_gets_no_malformed_metadata() -> None:
    case = CASES["malformed metadata"]
    (kind,) = kinds_of(CRD)
    assert case.fields_of(decode_before_conversion(kind, case.value, 1)) == case.expected
