"""`up` writes only what differs, and a write that waits for a webhook does not hold it up."""

import copy
import ssl
import threading
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest

from apimachinery.objects import Object
from deploy import addons
from deploy.access.api import Api, APIError
from deploy.access.goals import WAITS_FOR_WEBHOOK, Goal, Missed
from deploy.addons import apply, webhooks
from deploy.addons.table import ADDONS
from deploy.bringup import clusterinfo, nodelabels
from deploy.bringup.progress import Progress
from deploy.plan import handlers
from deploy.topology import Handler, Host
from tests.deploy.addonvalues import VALUES
from tests.deploy.bringup.stubhosts import Lines
from tests.support import memoryapi
from tests.support.polling import poll

pytestmark = pytest.mark.medium

DNS = "/apis/apps/v1/namespaces/kube-system/deployments/clusterdns"
ROLE = "/apis/rbac.authorization.k8s.io/v1/clusterroles/dns?fieldManager=x"


def everything() -> list[Object]:
    return [obj for name in ADDONS for obj in addons.load(name, VALUES)]


def dns() -> Object:
    return next(
        obj for obj in everything() if (obj["kind"], obj["metadata"]["name"]) == ("Deployment", "clusterdns")
    )


def test_a_second_start_writes_nothing(server: memoryapi.Server) -> None:
    for _ in range(2):
        server.writes.clear()
        apply.settle(server.api, [*everything(), *handlers.classes({"crun": Handler("crun", (), "")})])
        clusterinfo.publish(server.api, clusterinfo.objects("https://10.0.0.1:6443", b"ca"))
        nodelabels.apply(server.api, Host("worker-0", "worker", "10.0.0.2", labels={"role": ""}))
    assert server.writes == []


def test_a_new_cluster_is_not_read_first(server: memoryapi.Server) -> None:
    server.fail("GET", 500)
    apply.settle(server.api, objects := everything(), are_new=True)
    assert len(server.writes) == len(objects)


def pod_of(deployment: Object) -> Object:
    spec: Object = deployment["spec"]["template"]["spec"]
    return spec


@pytest.mark.parametrize(
    "change",
    [
        lambda obj: obj["metadata"]["labels"].update(empty=""),
        lambda obj: obj["spec"].update(minReadySeconds=7),
        lambda obj: pod_of(obj).update(nodeSelector={**pod_of(obj).get("nodeSelector", {}), "disk": "ssd"}),
        lambda obj: pod_of(obj)["containers"][0].update(image="other:1"),
        lambda obj: pod_of(obj)["containers"][0]["ports"].append({"containerPort": 1}),
        lambda obj: pod_of(obj)["tolerations"][0].update(effect="NoExecute"),
    ],
)
def test_a_change_is_written_once_and_so_is_its_removal(
    server: memoryapi.Server, change: Callable[[Object], object]
) -> None:
    changed = copy.deepcopy(original := dns())
    change(changed)
    for manifest in (original, changed, changed, original, original):
        apply.settle(server.api, [manifest])
    assert len(server.writes) == 3


@pytest.mark.parametrize(
    ("edit", "writes"), [({"metadata": {"labels": {"mine": "yes"}}}, 0), ({"spec": {"replicas": 7}}, 1)]
)
def test_only_an_edit_to_a_field_of_the_manifest_is_undone(
    server: memoryapi.Server, edit: Object, writes: int
) -> None:
    manifest = dns()
    manifest["spec"]["replicas"] = 2
    apply.settle(server.api, [manifest])
    server.call("PATCH", f"{DNS}?fieldManager=kubectl", edit)
    apply.settle(server.api, [manifest])
    assert (len(server.writes), server.find(DNS)["spec"]["replicas"]) == (1 + writes, 2)


def webhook(name: str, group: str = "*", resource: str = "*") -> Object:
    return {"name": name, "rules": [{"apiGroups": [group], "resources": [resource]}]}


@pytest.mark.parametrize(
    ("path", "names"),
    [
        (ROLE, ["all"]),
        (DNS, ["all", "apps"]),
        ("/api/v1/namespaces/a/services/b", ["all", "services"]),
        ("", []),
    ],
)
def test_a_webhook_is_named_only_for_its_resources(path: str, names: list[str]) -> None:
    core = [webhook(name, "", name) for name in ("pods", "namespaces", "services")]
    assert list(webhooks.matching([webhook("all"), webhook("apps", "apps"), *core], path)) == names


def writing_probe(
    monkeypatch: pytest.MonkeyPatch, write: Callable[[], None], which: int = 0
) -> Callable[[], str | None]:
    """A probe that writes once. The cluster's only webhook is in the list with the index `which`."""

    def request(self: Api, method: str, path: str, *_: object) -> Any:
        is_listed = path == webhooks.CONFIGURATIONS[which]
        return (
            {"items": [{"webhooks": [webhook("policy.example.org")]}] * is_listed}
            if method == "GET"
            else write()
        )

    monkeypatch.setattr(Api, "request", request)
    writer = webhooks.Writer(Api("nowhere", 0, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)))
    return writer.probe(lambda api: api.request("PATCH", ROLE))


@pytest.mark.parametrize("which", [0, 1], ids=["mutating", "validating"])
def test_a_slow_webhook_is_named_and_blocks_no_probe(monkeypatch: pytest.MonkeyPatch, which: int) -> None:
    responds = threading.Event()
    probe = writing_probe(monkeypatch, write := Mock(side_effect=lambda: responds.wait(60)), which)
    poll(lambda: probe() == f'{WAITS_FOR_WEBHOOK}"policy.example.org"')
    responds.set()
    poll(lambda: probe() is None)
    assert write.call_count == 1


def test_a_webhook_with_the_policy_fail_is_named_once_and_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    refusal = APIError(500, 'Internal error occurred: failed calling webhook "policy.example.org": refused')
    probe, report = writing_probe(monkeypatch, write := Mock(side_effect=refusal)), Lines()
    problem = f'{WAITS_FOR_WEBHOOK}"policy.example.org": refused'
    poll(lambda: probe() == problem)
    progress = Progress(report, [], list, 90, clock=lambda: 0)
    progress.waiting([Missed(Goal(name, probe), problem) for name in ("one", "other")])
    assert report.lines == [f'waiting for one: {WAITS_FOR_WEBHOOK}"policy.example.org"']
    write.side_effect = None
    poll(lambda: probe() is None)
