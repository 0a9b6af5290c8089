"""A server that follows its Corefile."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from clusterdns import coredns
from componentbase.clock import RealClock
from tests.clusterdns.running import SERVICES, kubeconfig, lookup, service, until
from tests.kubeclient.fakeapi import running
from tests.kubeclient.loops import eventually, on_loop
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
            api.put("/api/v1/namespaces", {"metadata": {"name": "default"}})
            api.put(SERVICES, service("web", "10.32.0.20"))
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
