"""Containers of the embedded runtime as real processes: users, isolation, limits, logs and restarts.

They keep running if the kubelet exits.
"""

from __future__ import annotations

import asyncio
import contextlib
import glob
import json
import os
import signal
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from componentbase import linux
from kubelet.cri.interface import RuntimeFailure, TimedOut
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded.runtime import EmbeddedRuntime
from kubelet.linux import cgroups
from tests.kubelet import containerd, embedded
from tests.kubelet.criconfigs import cgroup_name, container_config, sandbox_config, until_exited
from tests.kubelet.embeddedcontainers import alone, running
from tests.support.needs import require
from tests.support.polling import poll_async

pytestmark = pytest.mark.medium

Scenario = Callable[[EmbeddedRuntime], Awaitable[None]]


@pytest.fixture(params=["embedded", "embedded-rootless"])
def live(request: pytest.FixtureRequest, tmp_path: Path) -> Callable[[Scenario], None]:
    require("root")
    require(*embedded.NEEDS)
    rootless = request.param == "embedded-rootless"
    return lambda scenario: embedded.play(scenario, tmp_path, rootless=rootless, group=cgroup_name())


async def said(runtime: EmbeddedRuntime, container: str, *argv: str) -> str:
    result = await runtime.exec_sync(container, list(argv), 20)
    return (result.stdout + result.stderr).decode().strip()


def stat_of(pid: int) -> list[str]:
    """The fields of /proc/PID/stat from the state on (proc(5)). The state is "" if the process has exited."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return [""]


@pytest.mark.needs("root")
def test_a_kubelet_that_starts_anew_finds_everything(
    live: Callable[[Scenario], None], tmp_path: Path
) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        sandbox, container = await running(runtime, tmp_path, alone("sh", "-c", "sleep 1000"))
        exited = await runtime.create_container(
            sandbox, alone("sh", "-c", "exit 9"), sandbox_config(tmp_path)
        )
        await runtime.start_container(exited)
        await until_exited(runtime, exited)
        again = embedded.Ground(tmp_path / "embedded").runtime()
        assert [each.id for each in await again.list_sandboxes()] == [sandbox]
        before, after = [await each.sandbox_status(sandbox) for each in (runtime, again)]
        assert after.status.network.ip == before.status.network.ip != ""
        assert (await again.container_status(container)).state == pb.CONTAINER_RUNNING
        assert (await again.container_status(exited)).exit_code == 9
        assert await said(again, container, "echo", "still") == "still"
        await again.stop_container(container, 0)
        assert (await runtime.container_status(container)).exit_code == 137

    live(scenario)


@pytest.mark.needs("root", "seccomp-profile")
def test_the_default_seccomp_profile_is_applied(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        config = alone("sleep", "1000")
        config.linux.security_context.seccomp.profile_type = pb.SecurityProfile.RuntimeDefault
        config.linux.security_context.run_as_user.value = 0
        _, container = await running(runtime, tmp_path, config)
        for path in ("1", "self"):  # its first process, and a command that came later
            assert "Seccomp:\t2" in await said(runtime, container, "cat", f"/proc/{path}/status")
        assert "not permitted" in await said(runtime, container, "/bin/busybox", "unshare", "-U", "true")

    live(scenario)


@pytest.mark.needs("root")
def test_a_container_gets_a_terminal(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        config = alone("sleep", "1000")
        config.tty = True
        _, container = await running(runtime, tmp_path, config)
        assert await said(runtime, container, "/bin/busybox", "readlink", "/proc/1/fd/1") == "/dev/pts/0"

    live(scenario)


@pytest.mark.needs("root")
@pytest.mark.needs("user-namespaces")
def test_a_pod_with_users_of_its_own_owns_nothing_outside(
    live: Callable[[Scenario], None], tmp_path: Path
) -> None:
    """Root in the pod has all privileges over the pod's files. Outside, it is an unprivileged user."""

    async def scenario(runtime: EmbeddedRuntime) -> None:
        if not runtime.privileges.user_namespaces:  # without root, or on an old kernel
            assert not (await runtime.features()).handlers[""].user_namespaces
            return
        for folder in (tmp_path, runtime.root.parent, runtime.root):  # as /var/lib is
            folder.chmod(0o755)
        linux.bind("/dev/null", "/proc/sys/kernel/panic")  # a host covers such files
        ranges = [pb.IDMapping(host_id=131072, container_id=0, length=65536)]
        own = pb.UserNamespace(mode=pb.POD, uids=ranges, gids=ranges)
        made = sandbox_config(tmp_path)
        config = alone("sh", "-c", "echo said > /dev/stdout; sleep 1000")
        for options in (made.linux.security_context, config.linux.security_context):
            options.namespace_options.userns_options.CopyFrom(own)
            options.namespace_options.pid = pb.CONTAINER
        volume = tmp_path / "volume"
        volume.mkdir()
        (volume / "mine").write_text("1")
        config.mounts.append(pb.Mount(container_path="/v", host_path=str(volume)))
        sandbox = await runtime.run_sandbox(made)
        container = await runtime.create_container(sandbox, config, made)
        await runtime.start_container(container)
        box = "/bin/busybox"
        assert (await said(runtime, container, "cat", "/proc/self/uid_map")).split() == [
            "0",
            "131072",
            "65536",
        ]
        assert await said(runtime, container, box, "stat", "-c", "%u", "/v/mine", "/bin/busybox") == "0\n0"
        assert await said(runtime, container, box, "touch", "/v/new", "/tmp/new") == ""
        assert (volume / "new").stat().st_uid == 0
        record = runtime.records.containers[container]
        assert os.stat(f"/proc/{record.pid}").st_uid == 131072  # noqa: PTH116
        assert Path(record.log).read_text().endswith("said\n")  # noqa: ASYNC240

    live(scenario)


@pytest.mark.needs("root")
def test_an_image_is_a_read_only_volume(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        config, image = alone("sleep", "1000"), pb.ImageSpec(image=containerd.IMAGE)
        config.mounts.append(pb.Mount(container_path="/v", image=image, image_sub_path="bin"))
        sandbox, container = await running(runtime, tmp_path, config)
        assert await said(runtime, container, "/v/busybox", "echo", "read") == "read"
        assert "Read-only" in await said(runtime, container, "mkdir", "/v/x")
        config.mounts[0].image_sub_path = "absent"
        with pytest.raises(RuntimeFailure, match="absent"):
            await runtime.create_container(sandbox, config, sandbox_config(tmp_path))

    live(scenario)


@pytest.mark.needs("root")
def test_without_its_shim_a_container_is_over(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        _, container = await running(runtime, tmp_path, alone("sh", "-c", "sleep 1000"))
        pid = runtime.records.containers[container].pid
        shim = int(stat_of(pid)[1])
        os.kill(shim, signal.SIGKILL)
        exited = await until_exited(runtime, container)
        assert (exited.exit_code, exited.reason) == (255, "Unknown")
        while stat_of(pid)[0] not in ("", "Z"):  # noqa: ASYNC110
            await asyncio.sleep(0.02)

    live(scenario)


@pytest.mark.needs("root")
def test_mounts_stay_in_the_containers_tree(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    """Another container of the pod could create links at the paths of the next container's mounts."""

    async def scenario(runtime: EmbeddedRuntime) -> None:
        shared, given = tmp_path / "embedded" / "shared", tmp_path / "embedded" / "given"
        shared.mkdir()
        given.mkdir()
        (given / "file").write_text("given")
        outside = tmp_path / "embedded" / "outside"
        (shared / "link").symlink_to(outside)
        config = alone("sh", "-c", "sleep 1000")
        config.mounts.append(pb.Mount(container_path="/shared", host_path=str(shared)))
        config.mounts.append(pb.Mount(container_path="/shared/link/in", host_path=str(given), readonly=True))
        _, container = await running(runtime, tmp_path, config)
        assert not outside.exists()
        assert await said(runtime, container, "cat", f"{outside}/in/file") == "given"
        script = f"(echo > {outside}/in/x) 2>/dev/null || echo kept; grep -c outside /proc/self/mountinfo"
        assert (await said(runtime, container, "sh", "-c", script)).split() == ["kept", "1"]

    live(scenario)


@pytest.mark.needs("root")
def test_what_a_container_sees(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        config = alone("sh", "-c", "sleep 1000")
        security = config.linux.security_context
        security.readonly_rootfs = True
        security.masked_paths.append("/proc/keys")
        security.readonly_paths.append("/proc/sys")
        secret = tmp_path / "embedded" / "volume"
        secret.mkdir()
        (secret / "file").write_text("content")
        config.mounts.append(pb.Mount(container_path="/deep/volume", host_path=str(secret), readonly=True))
        config.mounts.append(
            pb.Mount(container_path="/tmp", host_path=str(tmp_path / "embedded" / "scratch"))
        )
        sandbox, container = await running(runtime, tmp_path, config)
        script = (
            "cat /deep/volume/file; echo; cat /proc/keys; "
            "(echo x > /deep/volume/file) 2>/dev/null || echo volume-kept; "
            "(echo x > /bin/x) 2>/dev/null || echo root-kept; "
            "(echo x > /proc/sys/kernel/hostname) 2>/dev/null || echo sysctl-kept; "
            "echo $$; echo x > /tmp/x && cat /tmp/x"
        )
        lines = (await said(runtime, container, "sh", "-c", script)).splitlines()
        assert lines[:4] == ["content", "volume-kept", "root-kept", "sysctl-kept"]
        assert int(lines[4]) < 100  # processes of its own
        assert lines[5] == "x"
        # The host's files are not there.
        assert await said(runtime, container, "sh", "-c", "echo /home /usr /root") == "/home /usr /root"
        assert str(tmp_path) not in await said(runtime, container, "cat", "/proc/self/cmdline")
        assert (await runtime.sandbox_status(sandbox)).status.state == pb.SANDBOX_READY

    live(scenario)


@pytest.mark.needs("root")
def test_a_program_that_is_not_there_reports_it(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        with pytest.raises(RuntimeFailure, match='exec: "no-such": executable file not found'):
            await running(runtime, tmp_path, alone("no-such"))
        (container,) = await runtime.list_containers()
        exited = await runtime.container_status(container.id)
        assert (exited.exit_code, exited.reason) == (128, "StartError")

    live(scenario)


@pytest.mark.needs("root")
def test_a_log_that_was_moved_is_opened_anew(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        config = alone("sh", "-c", "echo first; while [ ! -e /go ]; do sleep 0.05; done; echo second; exit 0")
        _, container = await running(runtime, tmp_path, config)
        log = tmp_path / "p" / "c" / "0.log"
        while "first" not in log.read_text():  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        log.rename(log.with_suffix(".old"))
        await runtime.reopen_log(container)
        await said(runtime, container, "sh", "-c", "echo > /go")
        await until_exited(runtime, container)
        assert log.read_text().endswith(" stdout F second\n")
        assert "second" not in log.with_suffix(".old").read_text()

    live(scenario)


@pytest.mark.needs("root")
def test_a_stopped_container_had_its_time(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        obeys = "trap 'echo bye; exit 5' TERM; echo up; while :; do sleep 0.05; done"
        _, container = await running(runtime, tmp_path, alone("sh", "-c", obeys))
        log = tmp_path / "p" / "c" / "0.log"
        while "up" not in log.read_text():  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        await runtime.stop_container(container, 60)
        assert (await runtime.container_status(container)).exit_code == 5
        assert "bye" in log.read_text()

    live(scenario)


@pytest.mark.needs("root")
def test_more_memory_than_allowed_is_an_oom_kill(tmp_path: Path) -> None:
    """This needs cgroups. Without them, the runtime reports that limits are not enforced."""
    require("root")
    require("cgroup-limits")

    async def scenario(runtime: EmbeddedRuntime) -> None:
        config = alone("sh", "-c", "x=aaaaaaaaaaaaaaaa; while :; do x=$x$x; done")
        config.linux.resources.memory_limit_in_bytes = 32 << 20
        _, container = await running(runtime, tmp_path, config)
        exited = await until_exited(runtime, container)
        assert (exited.exit_code, exited.reason) == (137, "OOMKilled")

    embedded.play(scenario, tmp_path, rootless=False, group=cgroup_name())


@pytest.mark.needs("root")
def test_a_limit_that_cannot_be_set_is_refused(tmp_path: Path) -> None:
    require("root")

    async def scenario(runtime: EmbeddedRuntime) -> None:
        _, container = await running(runtime, tmp_path, alone("sh", "-c", "sleep 1000"))
        with pytest.raises(RuntimeFailure, match="limits are not enforced"):
            await runtime.update_container(container, pb.LinuxContainerResources(cpu_shares=100))
        (stats,) = await runtime.container_stats()
        assert stats.attributes.id == container
        assert stats.memory.working_set_bytes.value > 0
        with pytest.raises(RuntimeFailure, match='no runtime for "crun" is configured'):
            await runtime.run_sandbox(sandbox_config(tmp_path, "other"), "crun")

    embedded.play(scenario, tmp_path, rootless=True)


@pytest.mark.needs("root", "busybox", "ip", "nsenter")
def test_a_container_reads_its_own_limits_and_cannot_change_them(tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        config = alone("sh", "-c", "sleep 1000")
        config.linux.resources.memory_limit_in_bytes = 64 << 20
        _, container = await running(runtime, tmp_path, config)
        name = "memory.max" if cgroups.version(cgroups.MOUNT) == 2 else "memory/memory.limit_in_bytes"
        assert await said(runtime, container, "cat", f"/sys/fs/cgroup/{name}") == str(64 << 20)
        assert "Read-only" in await said(runtime, container, "sh", "-c", f"echo 1G > /sys/fs/cgroup/{name}")
        lines = await said(runtime, container, "cat", "/proc/1/cgroup", "/proc/self/cgroup")
        # As with containerd, only version 2 has a cgroup namespace.
        version = cgroups.version(cgroups.MOUNT)
        mark, own = (
            ("0::", "/") if version == 2 else (":memory:", f"/{cgroup_name()}/kubepods/poduid-p/{container}")
        )
        assert [line.partition(mark)[2] for line in lines.splitlines() if mark in line] == [own, own]

    embedded.play(scenario, tmp_path, rootless=False, group=cgroup_name())


@pytest.mark.needs("root")
def test_the_reported_user_is_that_of_the_process(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        config = alone("sleep", "1000")
        config.linux.security_context.run_as_user.value = 1234
        config.linux.security_context.supplemental_groups.append(77)
        _, container = await running(runtime, tmp_path, config)
        status = await runtime.container_status(container)
        assert status.HasField("user") == runtime.privileges.identities
        if runtime.privileges.identities:
            user = status.user.linux
            seen = await said(runtime, container, "cat", "/proc/1/status")
            assert (user.uid, user.gid, user.supplemental_groups) == (1234, 0, [0, 77])
            assert all(line in seen for line in ("Uid:\t1234\t", "Gid:\t0\t", "Groups:\t0 77"))

    live(scenario)


async def until_gone(*command: str) -> None:
    """Wait until no process has this command line."""

    def runs() -> bool:
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (process / "cmdline").read_text().split("\0")[:-1] == list(command):
                    return True
        return False

    await poll_async(lambda: not runs(), pause=0.02)


@pytest.mark.slow
@pytest.mark.needs("root", "seccomp-profile", *embedded.NEEDS)
@pytest.mark.parametrize(
    ("rootless", "machine"),
    [
        (False, "usual"),
        (False, "read-only cgroups"),
        (False, "no cgroups"),
        (True, "usual"),
        (True, "subordinate ids"),
        (True, "no cgroups"),
        (True, "covered sysfs"),
    ],
)
def test_runc_runs_a_pod_on_each_kind_of_machine(tmp_path: Path, rootless: bool, machine: str) -> None:
    """Its containers share their PID namespace, so the kernel does not clean up after them."""

    async def scenario(runtime: EmbeddedRuntime) -> None:
        pod = sandbox_config(tmp_path)
        sandbox = await runtime.run_sandbox(pod)
        plain, privileged = container_config("sh", "-c", "sleep 1001 & wait"), container_config("sleep", "99")
        plain.linux.security_context.run_as_user.value = 1000
        plain.mounts.append(pb.Mount(container_path="/v", host_path="/sys/class", readonly=True))
        privileged.linux.security_context.privileged = True
        first, second = [await runtime.create_container(sandbox, each, pod) for each in (plain, privileged)]
        for container in (first, second):
            await runtime.start_container(container)
        has_users = not rootless or machine == "subordinate ids"
        assert await said(runtime, first, "busybox", "id", "-u") == ("1000" if has_users else "0")
        assert await said(runtime, first, "sh", "-c", "echo shared > /dev/shm/file") == ""
        assert await said(runtime, second, "cat", "/dev/shm/file") == "shared"
        assert " /proc/sys ro," in await said(runtime, first, "cat", "/proc/1/mountinfo")
        assert "CapBnd:\t0000000000000000" in await said(runtime, first, "cat", "/proc/1/status")
        await runtime.stop_container(first, 0)
        await until_gone("sleep", "1001")
        assert await said(runtime, second, "echo", "still") == "still"
        os.kill(int(stat_of(runtime.records.containers[second].pid)[1]), signal.SIGKILL)
        await until_exited(runtime, second)
        await until_gone("sleep", "99")
        await runtime.remove_sandbox(sandbox)
        assert list(runtime.root.glob("[sc]*/*")) == []

    embedded.play(scenario, tmp_path, rootless=rootless, group=cgroup_name(), machine=machine)


@pytest.mark.needs("root")
def test_a_running_container_needs_nothing_of_a_removed_image(
    live: Callable[[Scenario], None], tmp_path: Path
) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        archive = runtime.images.archives / "busybox.tar"
        settings = {"StopSignal": "sigrtmin+3", "Volumes": {"/bin/": {}, "/data": {}}}
        archive.write_bytes(containerd.oci_image(containerd.IMAGE, ["sh"], **settings))
        config = alone("sh", "-c", "trap 'exit 6' 37; echo > /data/up; sleep 1000 & wait")
        config.linux.security_context.readonly_rootfs = True
        _, container = await running(runtime, tmp_path, config)
        await runtime.remove_image(containerd.IMAGE)
        archive.unlink()
        script = "until [ -e /data/up ]; do sleep 0.02; done; cd /tmp && echo kept > /bin/new; cat /bin/new"
        assert await said(runtime, container, "sh", "-c", script) == "kept"
        await runtime.stop_container(container, 20)
        assert (await runtime.container_status(container)).exit_code == 6
        await runtime.remove_container(container)
        assert list(runtime.images.root.glob("sha256-*")) == []

    live(scenario)


@pytest.mark.slow
@pytest.mark.needs("root")
def test_commands_that_fail_or_hang(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        _, container = await running(runtime, tmp_path, alone("sleep", "1000"))
        with pytest.raises(RuntimeFailure, match=r"OCI runtime exec failed: .*executable file not found"):
            await said(runtime, container, "no-such")
        with pytest.raises(TimedOut):
            await runtime.exec_sync(container, ["sleep", "1002"], 1)
        await until_gone("sleep", "1002")
        flood = await runtime.exec_sync(container, ["busybox", "head", "-c", "20000000", "/dev/zero"], 60)
        assert (len(flood.stdout), flood.exit_code) == (16 << 20, 0)

    live(scenario)


@pytest.mark.slow
@pytest.mark.needs("root")
def test_a_seccomp_profile_of_the_node(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        file, config = runtime.root / "profile.json", alone("sleep", "1000")
        rule = {"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}
        file.write_text(json.dumps({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule]}), "utf-8-sig")
        config.linux.security_context.seccomp.profile_type = pb.SecurityProfile.Localhost
        config.linux.security_context.seccomp.localhost_ref = str(file)
        sandbox, container = await running(runtime, tmp_path, config)
        assert "not permitted" in await said(runtime, container, "mkdir", "/new")
        file.write_text("{}")
        with pytest.raises(RuntimeFailure, match="it has no defaultAction"):
            await runtime.create_container(sandbox, config, sandbox_config(tmp_path))

    live(scenario)


@pytest.mark.slow
@pytest.mark.needs("root")
def test_a_cancelled_start_leaves_no_process(live: Callable[[Scenario], None], tmp_path: Path) -> None:
    async def scenario(runtime: EmbeddedRuntime) -> None:
        for kind in ("sandboxes", "containers"):
            async with asyncio.TaskGroup() as group:
                starting = group.create_task(running(runtime, tmp_path, alone("sleep", "1003")))
                while not any(runtime.root.glob(f"{kind}/*/lock")):  # noqa: ASYNC110
                    await asyncio.sleep(0.001)
                starting.cancel()
            for sandbox in await runtime.list_sandboxes():
                await runtime.remove_sandbox(sandbox.id)
            while len(await asyncio.to_thread(glob.glob, "/proc/[0-9]*")) > 2:  # noqa: ASYNC110 - init and us
                await asyncio.sleep(0.02)

    live(scenario)
