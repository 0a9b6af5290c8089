"""A server that follows its Corefile."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import orjson
import pytest

from clusterdns import coredns, status
from componentbase.clock import RealClock
from tests.clusterdns.running import SERVICES, kubeconfig, lookup, service, until
from tests.kubeclient.loops import eventually, on_loop
from tests.support.fakeapi.api import FakeApi, running
from tests.support.ports import free_port


class Hurried(RealClock):
    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(0.005)


def corefile(address: str, more: str = "", bind: str = "127.0.0.1") -> str:
    return f". {{\nreload\nbind {bind}\nhosts {{\n{address} db.test\nfallthrough\n}}\n{more}\n}}\n"


@pytest.fixture
def source(tmp_path: Path) -> coredns.Source:
    return coredns.Source(tmp_path / "Corefile", free_port(), tmp_path / "last-good")


def write(source: coredns.Source, text: str) -> None:
    """In one step, as the kubelet does."""
    draft = source.path.with_suffix(".draft")
    draft.write_text(text)
    draft.replace(source.path)


@contextlib.asynccontextmanager
async def serving(source: coredns.Source, text: str) -> AsyncIterator[None]:
    write(source, text)
    async with asyncio.TaskGroup() as group:
        daemon = group.create_task(coredns.run(source, Hurried()))
        yield
        daemon.cancel()


def test_no_query_fails_during_reloads(source: coredns.Source, tmp_path: Path) -> None:
    async def test() -> None:
        async with running() as (api, _):
            api.store("/api/v1/namespaces", {"metadata": {"name": "default"}})
            api.store(SERVICES, service("web", "10.32.0.20"))
            access = kubeconfig(tmp_path, f"http://127.0.0.1:{api.port}")
            plugin = "kubernetes lab.test {{\npods {}\nkubeconfig {}\n}}"
            async with serving(source, corefile("192.0.2.1", plugin.format("insecure", access))):
                await until(source.port, "web.default.svc.lab.test", ["10.32.0.20"])
                # `verified` needs other informers.
                for number, pods in enumerate(("insecure", "verified", "disabled"), 2):
                    write(source, corefile(f"192.0.2.{number}", plugin.format(pods, access)))
                    while str((await lookup(source.port, "db.test")).a.rdata) != f"192.0.2.{number}":
                        assert (await lookup(source.port, "web.default.svc.lab.test")).rr

    on_loop(test)


@pytest.mark.parametrize(
    ("more", "cause"),
    [
        ("whoami", "Corefile:8 - Error during parsing: 'whoami'"),
        ("health :99999", "Corefile:8 - Error during parsing: plugin/health"),
        ("health 127.0.0.1:TAKEN", "cannot listen on 127.0.0.1:"),
        ("bind 192.0.2.99", "cannot listen on 192.0.2.99:"),
        ("kubernetes a.test {\nkubeconfig /absent\n}", "/absent"),
        ("forward . /a\0b", "null byte"),
        ("prometheus a..b:9153", "reload failed"),
        ("file /dev/null", "/dev/null:1 - Error during parsing: plugin/file"),
        ("kubernetes a.test", "there is no kubeconfig"),
    ],
)
def test_a_wrong_file_is_logged_and_the_last_good_one_stays(
    source: coredns.Source,
    more: str,
    cause: str,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)

    async def test() -> None:
        with socket.create_server(("127.0.0.1", 0)) as taken:
            wrong = corefile("192.0.2.2", more.replace("TAKEN", str(taken.getsockname()[1])))
            async with serving(source, corefile("192.0.2.1")):
                await until(source.port, "db.test", ["192.0.2.1"])
                write(source, wrong)
                await eventually(lambda: cause in caplog.text)
                await until(source.port, "db.test", ["192.0.2.1"])
            async with serving(source, wrong):
                await eventually(lambda: "starting with the last good Corefile" in caplog.text)
                await until(source.port, "db.test", ["192.0.2.1"])
                write(source, corefile("192.0.2.3"))
                await until(source.port, "db.test", ["192.0.2.3"])

    on_loop(test)


def test_a_reload_moves_a_listener_between_a_wildcard_and_one_address(source: coredns.Source) -> None:
    async def test() -> None:
        async with serving(source, corefile("192.0.2.1", bind="0.0.0.0 ::")):
            await until(source.port, "db.test", ["192.0.2.1"])
            write(source, corefile("192.0.2.2"))
            await until(source.port, "db.test", ["192.0.2.2"])

    on_loop(test)


def test_a_loop_only_ends_forwarding_if_a_flag_says_so(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    source = coredns.Source(tmp_path / "Corefile", free_port(), exit_on_loop=False)

    async def test() -> None:
        async with serving(source, corefile("192.0.2.1", f"loop\nforward . 127.0.0.1:{source.port}")):
            await eventually(lambda: "forwarding is off" in caplog.text)
            write(source, corefile("192.0.2.2"))
            await until(source.port, "db.test", ["192.0.2.2"])

    on_loop(test)


def test_a_zone_file_is_followed_without_the_plugin_reload(source: coredns.Source, tmp_path: Path) -> None:
    zone = replace(source, path=tmp_path / "zone")

    async def test() -> None:
        write(zone, "@ SOA ns admin 1 2 3 4 5\ndb A 192.0.2.1")
        async with serving(source, f"test {{\nbind 127.0.0.1\nfile {zone.path}\n}}"):
            await until(source.port, "db.test", ["192.0.2.1"])
            write(source, corefile("192.0.2.9"))
            write(zone, "@ SOA ns admin 1 2 3 4 5\ndb A 192.0.2.2")
            await until(source.port, "db.test", ["192.0.2.2"])

    on_loop(test)


class AddOnPod:
    """The add-on in a cluster with the Service `web`."""

    def __init__(self, source: coredns.Source, api: FakeApi) -> None:
        self._api = api
        api.store("/api/v1/namespaces", {"metadata": {"name": "default"}})
        api.store(SERVICES, service("web", "10.32.0.20"))
        metadata = {"name": "coredns", "namespace": "default", "uid": "the-uid"}
        api.store("/api/v1/namespaces/default/configmaps", {"kind": "ConfigMap", "metadata": metadata})
        self.health, self.ready = free_port(), free_port()
        flags = {
            "domain": "lab.test",
            "listen": f"127.0.0.1:{source.port}",
            "health-listen": f"127.0.0.1:{self.health}",
            "ready-listen": f"127.0.0.1:{self.ready}",
            "metrics-listen": "",
            "lameduck": "0s",
            "resolv-conf": "/dev/null",
            "kubeconfig": str(kubeconfig(source.path.parent, f"http://127.0.0.1:{api.port}")),
        }
        self.source = replace(source, addon=coredns.AddOn("default/coredns", flags))

    def event(self, reason: str) -> Any:
        return next((each for each in self._api.objects.values() if each.get("reason") == reason), {})


async def page(port: int, path: str) -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with contextlib.closing(writer):
        writer.write(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        return (await reader.read()).partition(b"\r\n\r\n")[2]


def test_the_addon_follows_its_file_and_serves_its_probes_without_those_plugins(
    source: coredns.Source,
) -> None:
    async def test() -> None:
        async with running() as (api, _):
            pod = AddOnPod(source, api)
            async with serving(pod.source, corefile("192.0.2.1").replace("reload", "")):
                await until(source.port, "db.test", ["192.0.2.1"])
                assert await page(pod.health, "/health") == await page(pod.ready, "/ready") == b"OK"
                write(source, corefile("192.0.2.2"))
                await until(source.port, "db.test", ["192.0.2.2"])
                assert not api.requests

    on_loop(test)


@pytest.mark.parametrize(
    ("copy", "in_force", "name"),
    [
        (None, "default", "web.default.svc.lab.test"),
        ("import gone", "default", "web.default.svc.lab.test"),
        (corefile("10.32.0.20"), "last good", "db.test"),
    ],
)
def test_the_addon_reports_a_refusal_while_it_lasts(
    source: coredns.Source, copy: str | None, in_force: str, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(status, "REPEAT", 0.2)
    if copy and source.last_good:
        source.last_good.write_text(copy)

    async def test() -> None:
        async with running() as (api, _):
            pod = AddOnPod(source, api)
            async with serving(pod.source, corefile("192.0.2.1", "whoami")):
                await until(source.port, name, ["10.32.0.20"])
                await eventually(lambda: pod.event("InvalidCorefile").get("count", 0) > 1)
                event, shown = pod.event("InvalidCorefile"), orjson.loads(await page(pod.ready, "/corefile"))
                assert (event["type"], event["involvedObject"]["uid"]) == ("Warning", "the-uid")
                assert event["message"] == f"{shown['error']}. The {in_force} Corefile is in force"
                assert "Corefile:8 - " in shown["error"] and shown["inForce"] == in_force
                write(source, corefile("10.32.0.20"))
                await eventually(lambda: bool(pod.event("CorefileLoaded")))
                assert orjson.loads(await page(pod.ready, "/corefile")) == {"error": "", "inForce": "current"}

    on_loop(test)


def test_the_second_address_of_a_pod_and_of_a_service_has_a_name(
    source: coredns.Source, tmp_path: Path
) -> None:
    async def test() -> None:
        async with running() as (api, _):
            api.store("/api/v1/namespaces", {"metadata": {"name": "default"}})
            api.store(SERVICES, service("web", "") | {"spec": {"clusterIPs": ["10.32.0.20", "::2"]}})
            of_pod = {
                "phase": "Running",
                "podIP": "10.0.0.5",
                "podIPs": [{"ip": "10.0.0.5"}, {"ip": "fd00::5"}],
            }
            api.store(
                "/api/v1/namespaces/default/pods",
                {"metadata": {"name": "a", "namespace": "default"}, "status": of_pod},
            )
            access = kubeconfig(tmp_path, f"http://127.0.0.1:{api.port}")
            plugin = f"kubernetes lab.test ip6.arpa {{\npods verified\nkubeconfig {access}\n}}"
            async with serving(source, corefile("192.0.2.1", plugin)):
                await until(source.port, "fd00--5.default.pod.lab.test", ["fd00::5"], "AAAA")
                await until(source.port, f"2.{'0.' * 31}ip6.arpa", ["web.default.svc.lab.test."], "PTR")

    on_loop(test)
