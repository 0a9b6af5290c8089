"""The scenario `upgrade` plays Helm 3 or 4. Each upgrades the same chart, and must leave the same objects."""

from __future__ import annotations

import asyncio
import os
import subprocess
from pathlib import Path

import pytest
import yaml

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.application.inputs import manifests
from hardway.application.release.release import Release
from hardway.chaos.checks.observed import Observed
from hardway.chaos.objects import merge
from hardway.chaos.owned import Owned
from hardway.testing import Namespace
from kubeclient.rest import RestClient
from kubeclient.transport import from_kubeconfig
from tests.support.seeds import sample

HELMS = [
    pytest.param(False, id="Helm 3", marks=pytest.mark.needs("helm")),
    pytest.param(True, id="Helm 4", marks=pytest.mark.needs("helm>=4.2")),
]


def resource(kind: str, name: str = "web", annotations: Object | None = None, **fields: object) -> Object:
    version = "apps/v1" if kind == "Deployment" else "v1"
    metadata = {"name": name, "annotations": annotations or {}}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def deployment(spec: Object | None = None, pod: Object | None = None, **container: object) -> Object:
    labels = {"app": "web"}
    containers = [{"name": "main", "image": "web:1", **container}]
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers, **(pod or {})}}
    return resource(
        "Deployment", spec={"selector": {"matchLabels": labels}, "template": template, **(spec or {})}
    )


def service(**spec: object) -> Object:
    return resource("Service", spec={"clusterIP": "None", "ports": [{"port": 80}], **spec})


def variables(*pairs: str) -> Object:
    return deployment(env=[dict(zip(("name", "value"), pair.split("="), strict=True)) for pair in pairs])


def hook(kind: str, name: str, weight: str = "0", policy: str = "before-hook-creation") -> Object:
    annotations = {"hook": "pre-install,pre-upgrade", "hook-weight": weight, "hook-delete-policy": policy}
    return resource(kind, name, {f"helm.sh/{key}": value for key, value in annotations.items()})


TCP, UDP = ({"name": each.lower(), "port": 53, "protocol": each} for each in ("TCP", "UDP"))
HOOKS = [
    hook("ConfigMap", "b"),
    hook("Secret", "a", weight="10"),
    hook("ConfigMap", "a"),
    hook("ConfigMap", "z", weight="-5"),
    hook("ConfigMap", "c", weight="first"),
    hook("ConfigMap", "d", policy="hook-succeeded"),
]
UPGRADES = {
    "replicas removed": ([deployment({"replicas": 3})], [deployment()]),
    "to Recreate": ([deployment()], [deployment({"strategy": {"type": "Recreate"}})]),
    "another selector": (
        [deployment()],
        [deployment({"selector": {"matchExpressions": [{"key": "app", "operator": "Exists"}]}})],
    ),
    "another probe": (
        [deployment(readinessProbe={"httpGet": {"port": 80}})],
        [deployment(readinessProbe={"tcpSocket": {"port": 80}})],
    ),
    "another volume": (
        [deployment(pod={"volumes": [{"name": "v"}]})],
        [deployment(pod={"volumes": [{"name": "v", "secret": {"secretName": "s"}}]})],
    ),
    "account removed": ([deployment(pod={"serviceAccountName": "web"})], [deployment()]),
    "variables reordered": ([variables("A=1", "B=2", "C=3")], [variables("D=4", "C=3", "A=2")]),
    "repeated variable removed": ([variables("A=1", "B=1", "A=2")], [variables("A=1", "B=1")]),
    "variable repeated": ([variables("A=1", "B=1")], [variables("A=1", "B=1", "A=2")]),
    "repeated, first changed": ([variables("A=1", "A=2")], [variables("A=3", "A=2")]),
    "repeated, second changed": ([variables("A=1", "A=2")], [variables("A=1", "A=3")]),
    "repeated, both added": ([variables("B=1")], [variables("B=1", "A=1", "A=2")]),
    "repeated, both removed": ([variables("B=1", "A=1", "A=2")], [variables("B=1")]),
    "another port": ([service()], [service(ports=[{"port": 8080}])]),
    "second protocol added": ([service(ports=[TCP])], [service(ports=[TCP, UDP])]),
    "second protocol removed": ([service(ports=[TCP, UDP])], [service(ports=[TCP])]),
    "both protocols stay": (
        [service(ports=[TCP, UDP])],
        [service(ports=[TCP, UDP], selector={"app": "web"})],
    ),
    "empty cluster IP": ([service()], [service(clusterIP="")]),
    "stringData removed": (
        [resource("Secret", stringData={"a": "1"})],
        [resource("Secret", stringData={"b": "2"})],
    ),
    "immutable": ([resource("ConfigMap", immutable=True)], [resource("ConfigMap", data={"a": "1"})]),
    "pruned": (
        [resource("ConfigMap"), resource("ConfigMap", "kept", {"helm.sh/resource-policy": "keep"})],
        [service()],
    ),
    "no longer a hook": ([hook("ConfigMap", "a")], [resource("ConfigMap", "a"), service()]),
    "hooks": (HOOKS, HOOKS),
    "hook that stays": 2 * ([hook("ConfigMap", "a", policy="hook-failed")],),
}


def write_chart(folder: Path, objects: list[Object]) -> Path:
    (folder / "templates").mkdir(parents=True)
    (folder / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")
    (folder / "templates/all.yaml").write_text(yaml.safe_dump_all(objects))
    return folder


def upgrade_with_helm(namespace: Namespace, old: Path, new: Path) -> bool | None:
    """None if even the installation fails."""
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(old.parent),
        "KUBECONFIG": str(namespace.kubeconfig),
    }
    if subprocess.run(["helm", "install", "shop", old], env=environment).returncode:
        return None
    return subprocess.run(["helm", "upgrade", "shop", new], env=environment).returncode == 0


async def upgrade_ourselves(namespace: Namespace, old: Path, new: Path, server_side: bool) -> bool | None:
    before, after = (manifests.read([str(chart / "templates")], namespace.name) for chart in (old, new))
    async with RestClient(from_kubeconfig(namespace.kubeconfig)) as client:
        release = Release(Owned(client), Observed())
        release.owned.server_side = server_side
        try:
            await release.install(before)
        except manifests.ManifestError:
            return None
        return await release.replace("upgrade", after)


def take_away(namespace: Namespace, objects: list[Object]) -> list[Object]:
    """Delete those that exist. Returns their content, in the order of their last writes."""
    names = {o.name(each) for each in objects}
    kinds = {(each["apiVersion"], each["kind"]) for each in objects}
    stored = [each for kind in kinds for each in namespace.list(*kind) if o.name(each) in names]
    stored.sort(key=lambda each: int(each["metadata"]["resourceVersion"]))
    for each in stored:
        namespace.delete(each)
    return [{**each, "metadata": o.name(each), "status": None} for each in stored]


@pytest.mark.parametrize("server_side", HELMS)
@pytest.mark.parametrize("name", sample(UPGRADES, 6))
def test_an_upgrade_ends_as_with_helm(
    hardway: Namespace, tmp_path: Path, name: str, server_side: bool
) -> None:
    old, new = UPGRADES[name]
    charts = write_chart(tmp_path / "old", old), write_chart(tmp_path / "new", new)
    if not hardway.list("v1", "ServiceAccount"):
        hardway.apply(resource("ServiceAccount", "default"))
    helms = upgrade_with_helm(hardway, *charts), take_away(hardway, old + new)
    ours = asyncio.run(upgrade_ourselves(hardway, *charts, server_side)), take_away(hardway, old + new)
    assert server_side or helms[0] is not None
    # Where Helm's patch goes wrong, we apply what the manifest says, and report that as a finding.
    if merge.ambiguous_items(old[0], new[0]) and not server_side:
        assert ours != helms
    else:
        assert ours == helms
