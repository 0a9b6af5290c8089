"""One suite for all runtimes: the fake, the real containerd over CRI v1, and the embedded one with and
without root.
"""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import pytest
import uvloop

from kubelet.cri.client import CriRuntime
from kubelet.cri.fake import FakeRuntime
from kubelet.cri.interface import NotFound, Runtime, RuntimeFailure, TimedOut, Unavailable
from kubelet.cri.pb import api_pb2 as pb
from kubelet.sync.prober import Outcome, act
from tests.kubelet import containerd, embedded
from tests.kubelet.criconfigs import cgroup_name, container_config, sandbox_config, until_exited
from tests.support.needs import require

pytestmark = pytest.mark.medium

Scenario = Callable[[Runtime], Awaitable[None]]
Play = Callable[[Scenario], None]
EMBEDDED = ("embedded", "embedded-rootless")


@pytest.fixture(scope="module")
def daemon() -> Iterator[containerd.Containerd]:
    require("root")
    require(*containerd.NEEDS)
    with containerd.running(cgroup_name()) as made:
        yield made


@pytest.fixture(
    params=[
        "fake",
        *(pytest.param(name, marks=pytest.mark.needs("root")) for name in ("containerd", *EMBEDDED)),
    ]
)
def play(request: pytest.FixtureRequest, tmp_path: Path) -> Play:
    """Run a scenario with one of the runtimes. No sandbox may be left."""
    if request.param in EMBEDDED:
        return play_embedded(tmp_path, rootless=request.param == "embedded-rootless")

    def against(scenario: Scenario) -> None:
        async def run() -> None:
            runtime: Runtime
            if request.param == "fake":
                fake = FakeRuntime(time.time)
                fake.add_images([containerd.IMAGE])
                runtime = fake
            else:
                runtime = CriRuntime(request.getfixturevalue("daemon").endpoint)
            try:
                async with asyncio.timeout(60):
                    await scenario(runtime)
            finally:
                for sandbox in await runtime.list_sandboxes():
                    await runtime.remove_sandbox(sandbox.id)
                await runtime.close()

        asyncio.run(run())

    return against


def play_embedded(tmp_path: Path, *, rootless: bool) -> Play:
    require("root")
    require(*embedded.NEEDS)
    return lambda scenario: embedded.play(scenario, tmp_path, rootless=rootless, group=cgroup_name())


def test_a_sandbox_from_its_creation_to_its_removal(play: Play, tmp_path: Path) -> None:
    async def scenario(runtime: Runtime) -> None:
        config = sandbox_config(tmp_path)
        sandbox_id = await runtime.run_sandbox(config)
        (listed,) = await runtime.list_sandboxes()
        assert (listed.id, listed.metadata, listed.state) == (sandbox_id, config.metadata, pb.SANDBOX_READY)
        assert dict(listed.labels) == dict(config.labels)
        assert await runtime.list_sandboxes(dict(config.labels)) == [listed]
        assert await runtime.list_sandboxes(dict.fromkeys(config.labels, "other")) == []
        status = (await runtime.sandbox_status(sandbox_id)).status
        assert status.network.ip.startswith("10.")
        assert dict(status.annotations) == {"a": "b"}
        with pytest.raises(RuntimeFailure):
            await runtime.run_sandbox(config)
        await runtime.stop_sandbox(sandbox_id)
        await runtime.stop_sandbox(sandbox_id)
        assert (await runtime.sandbox_status(sandbox_id)).status.state == pb.SANDBOX_NOTREADY
        second = await runtime.run_sandbox(sandbox_config(tmp_path, attempt=1))
        assert second != sandbox_id
        await runtime.remove_sandbox(sandbox_id)
        await runtime.remove_sandbox(sandbox_id)
        with pytest.raises(NotFound):
            await runtime.sandbox_status(sandbox_id)

    play(scenario)


@pytest.mark.needs("root")
@pytest.mark.parametrize("play", ["containerd"], indirect=True)
def test_containerd_announces_the_exit_of_a_container(play: Play, tmp_path: Path) -> None:
    async def scenario(runtime: Runtime) -> None:
        assert isinstance(runtime, CriRuntime)
        config, heard = sandbox_config(tmp_path), asyncio.Event()
        async with asyncio.TaskGroup() as group:
            listening = group.create_task(runtime.announce(heard.set))
            sandbox_id = await runtime.run_sandbox(config)
            made = container_config("sleep", "1000")
            container_id = await runtime.create_container(sandbox_id, made, config)
            await runtime.start_container(container_id)
            await runtime.exec_sync(container_id, ["true"], 5)
            heard.clear()
            await runtime.stop_container(container_id, 0)
            await heard.wait()
            assert not listening.done()
            listening.cancel()

    play(scenario)


def test_a_container_runs_responds_and_is_stopped(play: Play, tmp_path: Path) -> None:
    async def scenario(runtime: Runtime) -> None:
        config = sandbox_config(tmp_path)
        sandbox_id = await runtime.run_sandbox(config)
        container_id = await runtime.create_container(sandbox_id, container_config("sleep", "1000"), config)
        assert (await runtime.container_status(container_id)).state == pb.CONTAINER_CREATED
        await runtime.start_container(container_id)
        status = await runtime.container_status(container_id)
        assert status.state == pb.CONTAINER_RUNNING
        assert status.started_at >= status.created_at > 0
        assert status.metadata.attempt == 3
        assert status.annotations["io.kubernetes.container.restartCount"] == "3"
        (listed,) = await runtime.list_containers()
        assert (listed.id, listed.pod_sandbox_id) == (container_id, sandbox_id)
        assert await runtime.list_containers(dict(listed.labels)) == [listed]
        assert await runtime.list_containers({"absent": "label"}) == []
        result = await runtime.exec_sync(container_id, ["echo", "hello"], 5)
        assert (result.stdout, result.exit_code) == (b"hello\n", 0)
        assert (await runtime.exec_sync(container_id, ["false"], 5)).exit_code == 1
        await runtime.stop_container(container_id, 0)
        await runtime.stop_container(container_id, 0)
        exited = await until_exited(runtime, container_id)
        assert exited.exit_code == 137
        assert exited.finished_at >= exited.started_at
        await runtime.remove_container(container_id)
        await runtime.remove_container(container_id)
        with pytest.raises(NotFound):
            await runtime.container_status(container_id)

    play(scenario)


@pytest.mark.parametrize(("code", "reason"), [(0, "Completed"), (3, "Error")])
def test_a_container_exits_by_itself(play: Play, tmp_path: Path, code: int, reason: str) -> None:
    async def scenario(runtime: Runtime) -> None:
        config = sandbox_config(tmp_path)
        sandbox_id = await runtime.run_sandbox(config)
        made = container_config("sh", "-c", f"exit {code}")
        container_id = await runtime.create_container(sandbox_id, made, config)
        await runtime.start_container(container_id)
        exited = await until_exited(runtime, container_id)
        assert (exited.exit_code, exited.reason) == (code, reason)
        with pytest.raises(RuntimeFailure):
            await runtime.exec_sync(container_id, ["true"], 5)

    play(scenario)


def test_a_command_that_takes_too_long_times_out(play: Play, tmp_path: Path) -> None:
    async def scenario(runtime: Runtime) -> None:
        if isinstance(runtime, FakeRuntime):
            return  # its commands take no time
        config = sandbox_config(tmp_path, "slow")
        sandbox_id = await runtime.run_sandbox(config)
        container_id = await runtime.create_container(sandbox_id, container_config("sleep", "1000"), config)
        await runtime.start_container(container_id)
        with pytest.raises(TimedOut):
            await runtime.exec_sync(container_id, ["sleep", "30"], 1)
        outcome = await act(
            runtime, {"name": "c"}, container_id, "", {"exec": {"command": ["sleep", "30"]}}, 1.0
        )
        assert outcome == Outcome(False, 'command timed out: "sleep 30" timed out after 1s', timed_out=True)

    play(scenario)


@pytest.mark.needs("root")
@pytest.mark.parametrize("play", ["containerd", *EMBEDDED], indirect=True)
def test_the_first_process_of_a_container_is_known_while_it_runs(play: Play, tmp_path: Path) -> None:
    async def scenario(runtime: Any) -> None:
        config = sandbox_config(tmp_path)
        sandbox_id = await runtime.run_sandbox(config)
        container_id = await runtime.create_container(sandbox_id, container_config("sleep", "1000"), config)
        await runtime.start_container(container_id)
        pid, stop_signal = await runtime.first_process(container_id)
        await runtime.exec_sync(container_id, ["true"], 5)  # by now, runc has executed the program
        name = await asyncio.to_thread(Path(f"/proc/{pid}/comm").read_text)
        assert (name, stop_signal) == ("sleep\n", signal.SIGTERM)
        await runtime.stop_container(container_id, 0)
        assert await runtime.first_process(container_id) is None

    play(scenario)


def test_stopping_a_sandbox_stops_its_containers(play: Play, tmp_path: Path) -> None:
    async def scenario(runtime: Runtime) -> None:
        config = sandbox_config(tmp_path)
        sandbox_id = await runtime.run_sandbox(config)
        container_id = await runtime.create_container(sandbox_id, container_config("sleep", "1000"), config)
        await runtime.start_container(container_id)
        await runtime.stop_sandbox(sandbox_id)
        assert (await until_exited(runtime, container_id)).exit_code == 137

    play(scenario)


def test_images_by_any_of_their_names(play: Play, tmp_path: Path) -> None:
    async def scenario(runtime: Runtime) -> None:
        image = await runtime.image_status("busybox:1.36")
        assert image is not None
        by_id = await runtime.image_status(image.id)
        assert by_id is not None
        assert containerd.IMAGE in by_id.repo_tags
        assert await runtime.image_status("no-such-image:1") is None
        assert image.id in {listed.id for listed in await runtime.list_images()}
        with pytest.raises(RuntimeFailure):
            await runtime.pull_image("registry.invalid/none:1", None, sandbox_config(tmp_path))

    play(scenario)


def test_what_is_unknown_is_not_found(play: Play, tmp_path: Path) -> None:
    async def scenario(runtime: Runtime) -> None:
        await runtime.stop_sandbox("none")
        await runtime.stop_container("none", 0)
        with pytest.raises(NotFound):
            await runtime.start_container("none")
        with pytest.raises(NotFound):
            await runtime.create_container("none", container_config("true"), sandbox_config(tmp_path))

    play(scenario)


def test_the_runtime_reports_that_it_is_ready(play: Play) -> None:
    async def scenario(runtime: Runtime) -> None:
        assert (await runtime.version()).runtime_api_version == "v1"
        conditions = {condition.type: condition.status for condition in (await runtime.status()).conditions}
        assert conditions.pop("ContainerdHasNoDeprecationWarnings", True)  # containerd 1.7 adds this one
        assert conditions == {"RuntimeReady": True, "NetworkReady": True}

    play(scenario)


def test_a_runtime_that_is_not_there_is_unavailable(short_path: Path) -> None:
    async def scenario() -> None:
        runtime = CriRuntime(f"unix://{short_path}/absent.sock")
        with pytest.raises(Unavailable):
            await runtime.version()
        with pytest.raises(Unavailable):
            await runtime.announce(lambda: None)
        await runtime.close()

    asyncio.run(scenario())


def check_streams(front: Sequence[str], endpoint: str, tmp_path: Path) -> None:
    root = Path(__file__).resolve().parents[2]
    program = [sys.executable, "-m", "tests.kubelet.streams_check", endpoint, str(tmp_path), cgroup_name()]
    done = subprocess.run(
        [*front, "env", "-C", str(root), *program], capture_output=True, text=True, timeout=90, check=False
    )
    assert done.returncode == 0, done.stderr[-3000:]
    assert done.stdout.splitlines() == [
        "exit code",
        "standard input ends",
        "v4",
        "terminal is resized",
        "port-forward",
        "port-forward tells what failed",
    ]


@pytest.mark.needs("root")
def test_streams_reach_a_real_container(daemon: containerd.Containerd, tmp_path: Path) -> None:
    check_streams(daemon.inside(), daemon.endpoint, tmp_path)


@pytest.mark.needs("root")
@pytest.mark.slow
def test_streams_reach_an_embedded_container(tmp_path: Path) -> None:
    ground = embedded.Ground(tmp_path / "embedded")
    ground.prepare()
    own = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    try:
        check_streams([*own, "sh", "-c", 'ip link set lo up && exec "$@"', "sh"], ground.endpoint, tmp_path)
    finally:
        embedded.remove_groups(cgroup_name())


def test_calls_end_with_their_channel_and_programs_start_meanwhile(short_path: Path) -> None:
    async def test() -> None:
        arrived = asyncio.Event()

        async def never(*_: object) -> None:
            arrived.set()
            await asyncio.Event().wait()

        async def ask() -> None:
            with pytest.raises(Unavailable, match="closed"):
                await runtime.list_containers()

        methods = {"ListContainers": grpc.unary_unary_rpc_method_handler(never)}
        server = grpc.aio.server(
            handlers=[grpc.method_handlers_generic_handler("runtime.v1.RuntimeService", methods)]
        )
        server.add_insecure_port(f"unix://{short_path}/s")
        await server.start()
        runtime = CriRuntime(f"unix://{short_path}/s")
        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            group.create_task(ask())
            await arrived.wait()
            child = await asyncio.create_subprocess_exec("true", stderr=asyncio.subprocess.PIPE)
            _, message = await child.communicate()
            await runtime.close()
        await server.stop(None)
        assert message == b""

    uvloop.run(test())  # as in the kubelet: this loop starts programs with fork
