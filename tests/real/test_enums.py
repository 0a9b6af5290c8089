"""The enumerations of our OpenAPI documents, compared with those of the real kube-apiserver."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import orjson
import pytest

from apimachinery.schema import enums
from kubeclient.rest import RestClient
from tests.real import servers

pytestmark = [pytest.mark.slow, pytest.mark.needs("etcd", "kube-apiserver")]


async def definitions(kubeconfig: Path) -> dict[str, Any]:
    async with RestClient.from_kubeconfig(kubeconfig) as client:
        return dict(orjson.loads((await client.raw("GET", "/openapi/v2")).content)["definitions"])


def test_we_have_each_value_that_the_real_server_has(tmp_path: Path) -> None:
    """The real server may be older, so we may have more."""
    with servers.real(tmp_path) as running:
        found = asyncio.run(definitions(running.admin))
    theirs = {
        f"{owner}.{name}": set(values)
        for owner, schema in found.items()
        for name, field in schema.get("properties", {}).items()
        if (values := (field.get("items") or field.get("additionalProperties") or field).get("enum"))
    }
    missing = {path: values - set(enums.load().get(path, ())) for path, values in theirs.items()}
    assert theirs and not any(missing.values()), missing
