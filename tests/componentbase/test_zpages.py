"""`/statusz` and `/flagz`: their media types, and what they do not show."""

from __future__ import annotations

import asyncio
import json
import re

import httpx
import pytest

from componentbase import features, zpages
from componentbase.flags import Flags
from componentbase.health import Health
from componentbase.zpages import FLAGZ, STATUSZ, Pages


def flags() -> dict[str, str]:
    declared = Flags("test", "A test.")
    declared.strings("modes", ["Node", "RBAC"])
    declared.duration("wait", "5m")
    declared.boolean("on", True)
    declared.number("qps", 10.0)
    declared.strings("servers", [])
    return declared.parse_or_raise(["--servers=https://me:secret@a.test:1,http://b.test"]).texts()


PAGES = Pages("kube-test", flags(), ("/b", "/a"), now=lambda: 3725.0, started=0.0)
WARNING = re.escape(zpages.HEADER.format("kube-test", "{}").partition("{}")[2])


def test_flags_are_printed_as_go_prints_them_without_passwords() -> None:
    assert flags() == {
        "modes": "[Node,RBAC]",
        "wait": "5m0s",
        "on": "true",
        "qps": "10",
        "servers": "[https://CLASSIFIED@a.test:1,http://b.test]",
    }


@pytest.mark.parametrize("accept", ["", "*/*", "text/plain;charset=utf-8", "application/json;v=x,*/*;q=0.1"])
def test_people_get_text(accept: str) -> None:
    page = PAGES.handle(STATUSZ, accept)
    lines = (r"Started(?P<s>:|: |=| ) Thu Jan  1 00:00:00 UTC 1970", "Up(?P=s) 1 hr 02 min 05 sec")
    text = page.body.decode()
    assert (page.status, page.media) == (200, zpages.TEXT)
    assert re.match(rf"\nkube-test statusz{WARNING}{chr(10).join(lines)}\n", text), text
    assert text.endswith(" /a /b\n")
    assert re.search(r"\non(:|: |=| )true\n", PAGES.handle(FLAGZ, accept).body.decode())


@pytest.mark.parametrize("version", ["v1beta1", "v1alpha1"])
def test_programs_get_objects(version: str) -> None:
    accept = f"application/json;v={version};g=config.k8s.io;as="
    status, listed = PAGES.handle(STATUSZ, accept + "Statusz"), PAGES.handle(FLAGZ, accept + "Flagz")
    found = json.loads(status.body)
    assert found["apiVersion"] == f"config.k8s.io/{version}" and found["metadata"] == {"name": "kube-test"}
    assert (found["startTime"], found["uptimeSeconds"]) == ("1970-01-01T00:00:00Z", 3725)
    assert (found["emulationVersion"], found["paths"]) == ("1.37", ["/a", "/b"])
    assert json.loads(listed.body)["flags"] == flags()
    assert ("deprecated" in status.headers.get("warning", "")) is (version == "v1alpha1")


@pytest.mark.parametrize(
    "accept",
    [
        "application/json",
        "application/xml",
        "application/json;v=v1beta1;g=config.k8s.io",
        "application/json;v=v1beta1;g=config.k8s.io;as=Flagz",
    ],
)
def test_other_media_types_are_not_acceptable(accept: str) -> None:
    assert PAGES.handle(STATUSZ, accept).status == 406


def test_the_pages_follow_the_emulated_version() -> None:
    async def get(path: str) -> httpx.Response:
        async with httpx.AsyncClient(
            transport=httpx.ASGITransport(zpages.WithPages(Health(), PAGES))
        ) as http:
            return await http.get(f"http://daemon{path}")

    with features.configured(["ComponentStatusz=true"], ["1.35"]):
        assert asyncio.run(get(FLAGZ)).status_code == 404
        assert re.search(r"Emulation version\W+1.35\n", asyncio.run(get(STATUSZ)).text)
        assert asyncio.run(get("/version")).json()["emulationMinor"] == "35"
