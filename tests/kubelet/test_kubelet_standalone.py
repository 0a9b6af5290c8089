"""Without `--kubeconfig`, the kubelet runs static pods and sends no request."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from componentbase.virtualtime import VirtualClock
from kubelet import app
from kubelet.config import flags
from kubelet.config.file import GROUP_VERSION, ConfigurationError, KubeletConfig
from kubelet.server.auth import Guard
from kubelet.server.refusal import Refused
from kubelet.standalone import client_without_server
from tests.kubelet.staticpods import MANIFEST, write
from tests.kubelet.world import NODE, World
from tests.support.polling import poll_async

NO_WEBHOOKS = "authentication: {webhook: {enabled: false}}\nauthorization: {mode: AlwaysAllow}\n"


async def go_standalone(world: World) -> None:
    await world.kill()
    world.standalone = True
    await world.start()


def statuses(world: World) -> list[dict[str, Any]]:
    """What `/pods` shows."""
    kubelet = world.kubelet
    pods = kubelet.workers.known_pods() if kubelet else []
    return [dict(kubelet.statuses.latest_status(pod)) for pod in pods if kubelet]


def test_a_static_pod_runs_changes_and_leaves_nothing(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        await go_standalone(world)
        write(world, MANIFEST)
        await poll_async(lambda: [status.get("phase") for status in statuses(world)] == ["Running"])
        assert statuses(world)[0]["podIP"]
        first = world.running("c")

        write(world, MANIFEST + "# changed")
        await poll_async(lambda: world.running("c") not in ("", first))
        assert len(world.living()) == 1

        (world.root / "manifests" / "web.yaml").unlink()
        await poll_async(lambda: not world.runtime._containers and not any((world.root / "pods").iterdir()))
        assert not [path for _, path, _ in world.api.history if "/pods/" in path]

    play(scenario)


def test_only_static_pods_outlive_the_change_to_standalone_mode(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        write(world, MANIFEST.replace("name: c", "name: static"))
        await world.pod("bound")
        await poll_async(lambda: world.running("static") and world.running("c"))
        static = world.running("static")
        await go_standalone(world)
        await poll_async(lambda: world.living() == [static])

    play(scenario)


@pytest.mark.parametrize(("system", "phase"), [("linux", "Running"), ("windows", "Failed")])
def test_a_node_selector_counts_without_a_node(play: Callable[..., None], system: str, phase: str) -> None:
    async def scenario(world: World) -> None:
        await go_standalone(world)
        write(
            world,
            MANIFEST.replace("containers:", f"nodeSelector: {{kubernetes.io/os: {system}}}, containers:"),
        )
        await poll_async(lambda: [status.get("phase") for status in statuses(world)] == [phase])

    play(scenario)


def configured(tmp_path: Path, fields: str | None, *argv: str) -> KubeletConfig:
    if fields is not None:
        file = tmp_path / "config.yaml"
        file.write_text(f"apiVersion: {GROUP_VERSION}\nkind: KubeletConfiguration\n{fields}")
        argv = (*argv, f"--config={file}")
    return app.settings_from(app.declare_flags().parse(["--node-ip=10.0.0.1", *argv])).config


@pytest.mark.parametrize("fields", [None, NO_WEBHOOKS])
def test_no_anonymous_access_without_a_kubeconfig_either(tmp_path: Path, fields: str | None) -> None:
    config = configured(tmp_path, fields)
    assert (config.anonymous, config.webhook_authentication, config.read_only_port) == (False, False, 0)


@pytest.mark.parametrize(
    ("fields", "argv", "remedy"),
    [
        ("", [], "authentication.webhook.enabled to false"),
        ("", ["--authentication-token-webhook=false"], "authorization.mode to AlwaysAllow"),
        (None, ["--authentication-token-webhook"], "authentication.webhook.enabled to false"),
        (None, ["--authorization-mode=Webhook"], "authorization.mode to AlwaysAllow"),
        (None, ["--bootstrap-kubeconfig=b"], "--bootstrap-kubeconfig"),
        (NO_WEBHOOKS + "serverTLSBootstrap: true", [], "serverTLSBootstrap to false"),
    ],
)
def test_what_needs_an_api_server_is_refused(
    tmp_path: Path, fields: str | None, argv: list[str], remedy: str
) -> None:
    with pytest.raises(ConfigurationError, match=f"without --kubeconfig.*{remedy}"):
        configured(tmp_path, fields, *argv)


@pytest.mark.parametrize(
    ("config", "status", "remedy"),
    [
        (KubeletConfig(), 401, "Give it --client-ca-file"),
        (KubeletConfig(client_ca_file="ca"), 401, "neither a client certificate nor a token"),
        (KubeletConfig(anonymous=True), 403, "--authorization-mode=AlwaysAllow"),
    ],
)
def test_the_log_names_the_remedy_for_a_refused_request(
    config: KubeletConfig, status: int, remedy: str, caplog: pytest.LogCaptureFixture
) -> None:
    guard = Guard(client_without_server(), config, "n", VirtualClock(), standalone=True)
    for _ in range(2):
        with pytest.raises(Refused) as denied:
            asyncio.run(guard.check("GET", "/pods", "", None))
        assert denied.value.status == status
    (line,) = (each.message for each in caplog.records if each.levelname == "WARNING")
    assert remedy in line


@pytest.mark.parametrize(
    ("argv", "remedies"),
    [
        ([], ["--anonymous-auth=true", "--read-only-port=10255"]),
        (["--client-ca-file=ca"], ["--read-only-port=10255"]),
        (["--anonymous-auth=false", "--read-only-port=0"], []),
        (["--config=file"], []),
    ],
)
def test_the_log_names_the_defaults_that_are_safer_here(argv: list[str], remedies: list[str]) -> None:
    notes = flags.safer_defaults(app.declare_flags().parse(argv))
    assert all(remedy in note for remedy, note in zip(remedies, notes, strict=True))


def test_the_runtime_learns_the_configured_pod_range_and_then_the_nodes(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        await world.api.until(lambda: NODE in world.api.objects)
        world.config = replace(world.config, pod_cidr="10.1.0.0/24", node_status_update=0.1)
        await go_standalone(world)
        await asyncio.sleep(1)
        assert world.runtime.pod_cidrs == ("10.1.0.0/24",)

        await world.kill()
        await world.api.write(NODE, {**world.api.objects[NODE], "spec": {"podCIDRs": ["10.2.0.0/24"]}})
        world.standalone = False
        await world.start()
        await poll_async(lambda: world.runtime.pod_cidrs[-1] == "10.2.0.0/24")

    play(scenario)
