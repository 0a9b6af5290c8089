"""Static pods run from files. The API has only mirror pods of them."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

import pytest

from apimachinery.objects import Object
from componentbase.http.server import serve
from kubeclient.rest import RestClient
from kubelet.pods.static import CONFIG_MIRROR, ManifestError, static_pod
from kubelet.server.gauges import kubelet_metrics
from kubelet.sync.manifests import Manifests
from tests.kubelet.staticpods import MANIFEST, PATH, ready, write
from tests.kubelet.world import NODE, World
from tests.support.ports import free_port


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("kind: Deployment", "expected a Pod"),
        ("{", "not YAML"),
        ("{apiVersion: v1, kind: Pod, metadata: {name: x}, spec: {}}", "containers"),
        (MANIFEST.replace("containers:", "serviceAccountName: x, containers:"), "service accounts"),
        (MANIFEST.replace("containers:", "volumes: [{name: v, secret: {}}], containers:"), "secret"),
        (MANIFEST.replace("containers:", "restartPolicy: always, containers:"), "spec.restartPolicy: Unsupp"),
        (MANIFEST.replace("name: web", "name: Web"), "metadata.name: Invalid value"),
        (MANIFEST.replace("name: c", "name: c, command: sleep 9"), "cannot unmarshal string"),
        (MANIFEST.replace("name: c", "name: c, command: [sleep, 9]"), "cannot unmarshal number"),
        (
            MANIFEST.replace("name: c", "name: c, resources: {limits: {memory: 64MB}}"),
            "quantities must match",
        ),
    ],
)
def test_what_is_no_static_pod(content: str, message: str) -> None:
    with pytest.raises(ManifestError, match=message):
        static_pod(content.encode(), "web.yaml", "worker-0")


def test_a_file_is_one_pod_for_ever_and_another_when_it_changes() -> None:
    first, _ = static_pod(MANIFEST.encode(), "web.yaml", "worker-0")
    assert (first, []) == static_pod(MANIFEST.encode(), "web.yaml", "worker-0")
    assert first["metadata"]["name"] == "web-worker-0"
    changed, _ = static_pod((MANIFEST + "#").encode(), "web.yaml", "worker-0")
    assert changed["metadata"]["uid"] != first["metadata"]["uid"]


def test_a_static_pod_is_decoded_and_defaulted_like_any_pod() -> None:
    content = MANIFEST.replace("name: c", "name: c, env: , colour: red, resources: {limits: {cpu: 0.5}}")
    pod, warnings = static_pod(content.encode(), "web.yaml", "worker-0")
    (container,) = pod["spec"]["containers"]
    assert "env" not in container and container["resources"]["requests"] == {"cpu": "500m"}
    assert warnings == ['unknown field "spec.containers[0].colour"']


def mirror(world: World) -> dict[str, Any]:
    return world.api.objects.get(PATH) or {"metadata": {"annotations": {}}, "status": {}}


def test_a_static_pod_runs_is_mirrored_and_follows_its_file(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        write(world, MANIFEST)
        await world.api.until(lambda: ready(world))
        reported = mirror(world)
        assert reported["metadata"]["ownerReferences"][0]["kind"] == "Node"
        first = world.living()
        await world.api.write(PATH, reported, "DELETED")
        await world.api.until(
            lambda: ready(world) and mirror(world)["metadata"]["uid"] != reported["metadata"]["uid"]
        )
        assert world.living() == first
        edited = MANIFEST.replace("terminationGracePeriodSeconds: 1", "terminationGracePeriodSeconds: 2")
        write(world, edited)
        wanted = static_pod(edited.encode(), "web.yaml", "worker-0")[0]["metadata"]["uid"]
        await world.api.until(
            lambda: ready(world) and mirror(world)["metadata"]["annotations"][CONFIG_MIRROR] == wanted
        )
        assert world.living() != first
        (world.root / "manifests" / "web.yaml").unlink()
        await world.api.until(lambda: PATH not in world.api.objects)
        while world.living():  # noqa: ASYNC110
            await asyncio.sleep(0.01)

    play(scenario)


@pytest.mark.parametrize("path", [PATH, "/api/v1/namespaces/default/pods/plain"])
def test_a_status_that_a_restore_has_undone_is_written_again(play: Callable[..., None], path: str) -> None:
    async def scenario(world: World) -> None:
        write(world, MANIFEST)
        await world.pod("plain")
        await world.api.until(lambda: world.condition(path, "Ready") == "True")
        saved = next(obj for _, each, obj in world.api.history if each == path)
        world.api.objects[path] = saved
        # What the informer does when a new list has an older version.
        assert world.kubelet is not None
        newest = next(obj for _, each, obj in reversed(world.api.history) if each == path)
        while newest not in world.kubelet.pod_informer.store.list():  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        world.kubelet._handle_new_version(cast(Any, newest), cast(Any, saved))
        await world.api.until(lambda: world.condition(path, "Ready") == "True")

    play(scenario)


def test_a_restarted_kubelet_finds_its_static_pods(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        write(world, MANIFEST)
        await world.api.until(lambda: ready(world))
        first = world.living()
        await world.restart()
        await asyncio.sleep(0.3)  # nothing may happen later, either
        assert world.living() == first
        assert ready(world)

    play(scenario)


def test_static_pods_run_before_there_is_an_apiserver(play: Callable[..., None]) -> None:
    """As on a controller: the apiserver itself is a static pod. The kubelet registers once it responds."""

    async def scenario(world: World) -> None:
        await world.kill()
        world.api.objects.clear()
        world.port = free_port()
        write(world, MANIFEST)
        await world.start()
        while not world.living():  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        first = world.living()
        assert not world.api.objects
        async with asyncio.TaskGroup() as group:
            server = group.create_task(serve(world.api, port=world.port, shutdown_grace=0.1))
            await world.api.until(lambda: NODE in world.api.objects and ready(world))
            assert world.living() == first
            await world.kill()
            server.cancel()

    play(scenario)


def test_manifests_are_followed_while_a_request_for_a_mirror_hangs(
    play: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The manifest that is being repaired may be that of the API server."""

    async def scenario(world: World) -> None:
        is_hanging = asyncio.Event()

        async def hang(*arguments: Any, **options: Any) -> None:
            is_hanging.set()
            await asyncio.Event().wait()

        write(world, MANIFEST)
        await world.api.until(lambda: ready(world))
        monkeypatch.setattr(RestClient, "delete", hang)
        write(world, MANIFEST + "# broken")
        await is_hanging.wait()
        while not (broken := world.living()):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        write(world, MANIFEST)
        while world.living() in ([], broken):  # noqa: ASYNC110
            await asyncio.sleep(0.01)

    play(scenario)


def test_a_new_pod_waits_for_the_end_of_the_one_before(tmp_path: Path) -> None:
    """Both may need the same port or data. A file that comes back while its pod stops starts a pod again."""
    calls: list[str] = []
    terminating: set[str] = set()

    def note(word: str) -> Callable[[Object], None]:
        return lambda pod: calls.append(f"{word} {pod['metadata']['labels']['is']}")

    manifests = Manifests(
        str(tmp_path),
        "n",
        cast(RestClient, None),
        dict,
        note("start"),
        note("end"),
        lambda uid: None,
        lambda pod: pod["metadata"]["name"] in terminating,
    )

    def look(label: str) -> list[str]:
        """The calls after a scan of the directory, which has one manifest or none."""
        path = tmp_path / "web.yaml"
        path.write_text(MANIFEST.replace("name: web", f"name: web, labels: {{is: {label}}}"))
        if not label:
            path.unlink()
        calls.clear()
        asyncio.run(manifests.once())
        return list(calls)

    assert look("a") == ["start a"]
    terminating.add("web-n")
    assert look("b") == ["end a"]
    assert look("b") == []
    assert look("c") == []
    terminating.clear()
    assert look("c") == ["start c"]
    terminating.add("web-n")
    assert look("") == ["end c"]
    assert look("c") == []
    terminating.clear()
    assert look("c") == ["start c"]
    manifests.close()


@pytest.mark.parametrize("successor", ["", MANIFEST], ids=["none", "changed"])
def test_a_mirror_stays_until_its_pod_has_stopped(play: Callable[..., None], successor: str) -> None:
    async def scenario(world: World) -> None:
        write(world, MANIFEST.replace("name: c", "name: c, lifecycle: {preStop: {sleep: {seconds: 1}}}"))
        await world.api.until(lambda: ready(world))
        uid, first = mirror(world)["metadata"]["uid"], world.running("c")
        write(world, successor)
        await asyncio.sleep(0.5)
        assert world.kubelet is not None
        text = (await kubelet_metrics(world.kubelet)).decode()
        await world.api.until(lambda: mirror(world)["metadata"].get("uid") != uid)
        assert first not in world.living()
        assert 'kubelet_working_pods{config="orphan",lifecycle="terminating",static="true"} 1' in text
        assert f'kubelet_desired_pods{{static="true"}} {int(bool(successor))}' in text
        assert "kubelet_mirror_pods 1" in text

    play(scenario)


@pytest.mark.parametrize(("policy", "restarts"), [("Always", 1), ("Never", 0)])
def test_a_manifest_that_is_put_back_at_once_restarts_its_pod(
    play: Callable[..., None], policy: str, restarts: int
) -> None:
    async def scenario(world: World) -> None:
        content = MANIFEST.replace("containers:", f"restartPolicy: {policy}, containers:")
        write(world, content)
        await world.api.until(lambda: ready(world))
        first, uid = world.living(), mirror(world)["metadata"]["uid"]
        write(world, content)
        await asyncio.sleep(0.2)
        assert world.living() == first, "the file was only overwritten"
        path = world.root / "manifests" / "web.yaml"
        path.rename(world.root / "away").rename(path)
        await asyncio.sleep(0.5)
        (second,) = world.living()
        (shown,) = mirror(world)["status"]["containerStatuses"]
        assert [second] != first and shown["containerID"].endswith(second)
        assert ready(world) and shown["restartCount"] == restarts
        # Under the policy Never, the API would not let the old mirror's container run again.
        assert (mirror(world)["metadata"]["uid"] == uid) is (policy == "Always")

    play(scenario)


def test_a_static_pod_stays_ready_through_a_restart_of_the_kubelet(
    play: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(world: World) -> None:
        probe = "{exec: {command: [check]}}"
        write(world, MANIFEST.replace("name: c", f"name: c, startupProbe: {probe}, readinessProbe: {probe}"))
        await world.api.until(lambda: ready(world))
        before = len(world.statuses("web-worker-0"))
        monkeypatch.setattr(world.runtime, "exec_sync", lambda *_: asyncio.Event().wait())
        await world.restart()
        await asyncio.sleep(0.5)
        assert all(
            each["containerStatuses"][0]["ready"] for each in world.statuses("web-worker-0")[before - 1 :]
        )

    play(scenario)


@pytest.mark.parametrize(
    ("fields", "warning"),
    [
        ({"priority": 2_000_001_000, "priorityClassName": "system-node-critical"}, ""),
        ({"priorityClassName": "system-node-critical"}, "set spec.priority too"),
        ({"priority": 5}, "the mirror pod may be refused"),
        ({"priority": 5, "priorityClassName": "low"}, "the mirror pod can be preempted"),
    ],
)
def test_an_incomplete_or_low_priority_is_a_warning(fields: dict[str, Any], warning: str) -> None:
    spec = {"containers": [{"name": "c", "image": "busybox"}], **fields}
    manifest = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec}
    _, warnings = static_pod(json.dumps(manifest).encode(), "web.yaml", "worker-0")
    assert [warning in each for each in warnings] == [True] * bool(warning)
