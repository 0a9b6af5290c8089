"""Follows each piece of advice about data with Helm 3 and Helm 4, on the real API server and controllers.

A case has an old chart, and a harmful new one. Our verdict on the two gives the advice. Helm must then do the
harm without that advice, and with it must upgrade and keep each claim. There are no nodes, so no pod starts.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import shlex
import subprocess
import uuid
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.application.inputs import manifests
from hardway.application.inputs.manifests import Application
from hardway.application.release.release import Release
from hardway.application.run.tracker import Tracker
from hardway.application.verdict import data
from hardway.application.verdict.verdict import decide
from hardway.chaos.checks.observed import Observed
from hardway.chaos.checks.record import Run
from hardway.chaos.owned import Owned
from hardway.chaos.running.maintenance.observer import Observer
from hardway.chaos.scenarios import schema
from kubeclient.rest import RestClient
from kubeclient.transport import from_kubeconfig
from tests.hardway.application import flaws
from tests.hardway.application.flaws import manifest
from tests.real import servers
from tests.support import needs
from tests.support.launcher import Daemon
from tests.support.polling import poll
from tests.support.seeds import sample

pytestmark = [
    pytest.mark.needs("kube-apiserver", "kube-controller-manager", "kubectl"),
    pytest.mark.minutes(2),
    pytest.mark.timeout(600),
]

HELM_4 = "helm>=4.2"
HELMS = [pytest.param(need, marks=pytest.mark.needs(need)) for need in ("helm", HELM_4)]
SECONDS = 90.0
KEEP = {"helm.sh/resource-policy": "keep"}
IN_CRDS = "in-crds"  # an annotation that puts an object into the chart's folder `crds`
STORAGE = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
Chart = Sequence[Object]


def annotated(obj: Object, annotations: Object) -> Object:
    return {**obj, "metadata": {**obj["metadata"], "annotations": annotations}}


def claim(name: str = "data", **spec: object) -> Object:
    return manifest("v1", "PersistentVolumeClaim", name, spec=STORAGE | spec)


def workload(kind: str, name: str, labels: Object, pod: Object, spec: Object) -> Object:
    password = {"secretKeyRef": {"name": "login", "key": "password", "optional": True}}
    container = {
        "name": "main",
        "image": "db:1",
        "env": [{"name": "PASSWORD", "valueFrom": password}],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container], **pod}}
    return manifest(
        "apps/v1", kind, name, spec={"selector": {"matchLabels": labels}, "template": template, **spec}
    )


def deployment(claim_name: str = "data", app: str = "db", **spec: object) -> Object:
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": claim_name}}]
    return workload("Deployment", "db", {"app": app}, {"volumes": volumes}, spec)


def stateful_set(name: str = "db", app: str = "db", size: str = "1Gi", **spec: object) -> Object:
    template = {
        "metadata": {"name": "data"},
        "spec": STORAGE | {"resources": {"requests": {"storage": size}}},
    }
    spec = {"podManagementPolicy": "Parallel", "volumeClaimTemplates": [template], **spec}
    return workload("StatefulSet", name, {"app": app}, {}, spec)


def scaled(replicas: int, when_scaled: str) -> Chart:
    return [stateful_set(replicas=replicas, persistentVolumeClaimRetentionPolicy={"whenScaled": when_scaled})]


def with_password(value: str) -> Chart:
    return [*DATABASE, manifest("v1", "Secret", "login", stringData={"password": value})]


DATABASE = [claim(), deployment()]
RECREATE = [claim(), deployment(strategy={"type": "Recreate"})]
HOOKED = [annotated(claim(), {"helm.sh/hook": "pre-install,pre-upgrade"}), deployment()]
INSTALLED_AS_HOOK = [annotated(claim(), {"helm.sh/hook": "pre-install"}), deployment()]
KEPT = [annotated(claim(), KEEP), deployment()]
CRD = flaws.definition("NAMESPACE")
CRD_IN_CRDS = annotated(CRD, {IN_CRDS: ""})


@dataclass(frozen=True)
class Case:
    """`advised` are the charts of the upgrades that follow the advice. `words` of the advice lead to them."""

    old: Chart
    harmful: Chart
    reason: str
    words: str
    advised: Sequence[Chart]
    by_hand: str = ""  # before the upgrades. So are all commands of kubectl that the advice has.


CASES = {
    "renamed claim": Case(
        DATABASE, [claim("files"), deployment("files")], "claim-deleted", "under the same name", [DATABASE]
    ),
    "retired claim": Case(DATABASE, [], "claim-deleted", "keep` one release earlier", [KEPT, []]),
    "claim as a hook": Case(HOOKED, HOOKED, "claim-deleted", "rather than a hook", [KEPT]),
    "claim no longer a hook": Case(INSTALLED_AS_HOOK, DATABASE, "upgrade-refused", "adopt it", [KEPT]),
    "claim no longer from a template": Case(
        [stateful_set()],
        [claim("data-db-0"), deployment("data-db-0")],
        "upgrade-refused",
        "adopt it",
        [[annotated(claim("data-db-0"), KEEP), deployment("data-db-0")]],
    ),
    "changed claim": Case(
        DATABASE,
        [claim(storageClassName="a", accessModes=["ReadWriteMany"]), deployment()],
        "upgrade-refused",
        "Keep the old value",
        [DATABASE],
    ),
    "fewer members": Case(
        scaled(2, "Delete"),
        scaled(1, "Delete"),
        "claim-deleted",
        "`Retain` one release earlier",
        [scaled(2, "Retain"), scaled(1, "Retain")],
    ),
    "renamed set": Case(
        [stateful_set()],
        [stateful_set("store")],
        "claim-left-behind",
        "Keep the names",
        [[stateful_set(replicas=2)]],
    ),
    "larger template": Case(
        [stateful_set()],
        [stateful_set(size="2Gi")],
        "upgrade-refused",
        "--cascade=orphan",
        [[stateful_set(size="2Gi")]],
        "delete statefulset db --cascade=orphan",
    ),
    "selector of a set": Case(
        [stateful_set()],
        [stateful_set(app="store")],
        "upgrade-refused",
        "--cascade=foreground",
        [[stateful_set(app="store")]],
        "delete statefulset db --cascade=foreground",
    ),
    "selector of a deployment": Case(
        DATABASE,
        [claim(), deployment(app="store")],
        "upgrade-refused",
        "--cascade=foreground",
        [[claim(), deployment(app="store")]],
        "delete deployment db --cascade=foreground",
    ),
    "retired definition": Case(
        [*DATABASE, CRD],
        DATABASE,
        "crd-deleted",
        "keep` one release earlier",
        [[*DATABASE, annotated(CRD, KEEP)], DATABASE],
    ),
    "definition into crds": Case(
        [*DATABASE, CRD],
        [*DATABASE, CRD_IN_CRDS],
        "crd-deleted",
        "moving it to the `crds` folder",
        [[*DATABASE, annotated(CRD, KEEP)], [*DATABASE, CRD_IN_CRDS]],
    ),
    "definition out of crds": Case(
        [*DATABASE, CRD_IN_CRDS],
        [*DATABASE, CRD],
        "upgrade-refused",
        "adopt it",
        [[*DATABASE, annotated(CRD, KEEP)]],
    ),
}


@pytest.fixture(scope="module")
def kubeconfig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    needs.require("kube-apiserver", "kube-controller-manager")
    folder = tmp_path_factory.mktemp("control-plane")
    with servers.real(folder) as server:
        flags = [f"--kubeconfig={server.admin}", "--leader-elect=false", "--secure-port=0"]
        with Daemon(["kube-controller-manager", *flags], folder / "manager.log").running():
            yield server.admin


def wait_until(what: str, is_true: Callable[[], bool]) -> None:
    poll(is_true, SECONDS, what=what, pause=0.2)


class Team:
    """Has a namespace of its own, with the release `shop`."""

    def __init__(self, kubeconfig: Path, folder: Path) -> None:
        self.kubeconfig = kubeconfig
        self.namespace = f"team-{uuid.uuid4().hex[:8]}"
        self._folder = folder
        self.check(f"kubectl create namespace {self.namespace}")

    def run(self, line: str) -> subprocess.CompletedProcess[str]:
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self._folder),
            "KUBECONFIG": str(self.kubeconfig),
        }
        command = [*shlex.split(line), "--namespace", self.namespace]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    def check(self, line: str) -> str:
        done = self.run(line)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def chart(self, objects: Chart) -> Path:
        folder = self._folder / uuid.uuid4().hex
        for number, obj in enumerate([manifest("v1", "ConfigMap", "settings"), *objects]):
            file = folder / ("crds" if IN_CRDS in o.annotations_of(obj) else "templates") / f"{number}.yaml"
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(yaml.safe_dump(obj).replace("NAMESPACE", self.namespace))
        (folder / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")
        return folder

    def render(self, objects: Chart) -> Application:
        file = self._folder / f"{uuid.uuid4().hex}.yaml"
        file.write_text(self.check(f"helm template shop {self.chart(objects)} --include-crds"))
        return manifests.read([str(file)], self.namespace)

    def release(self, verb: str, objects: Chart, options: str = "") -> None:
        self.check(f"helm {verb} shop {self.chart(objects)} {options}")
        self.settle()

    def list(self, kinds: str) -> list[Object]:
        found: list[Object] = json.loads(self.check(f"kubectl get {kinds} -o json"))["items"]
        return found

    def settle(self) -> None:
        def has_its_pods(each: Object) -> bool:
            status = each["status"]
            return (status.get("observedGeneration"), status["replicas"]) == (
                o.generation(each),
                o.replicas(each),
            )

        wait_until("the pods of the sets", lambda: all(map(has_its_pods, self.list("statefulsets"))))

    def data(self) -> set[tuple[str, str]]:
        """What identifies its claims, its definition and its password."""
        found = set()
        for obj in self.list("pvc,crd,secrets"):
            is_doomed = o.is_terminating(obj) or any(
                each["kind"] == "Pod" for each in o.owner_references(obj)
            )
            if obj["kind"] == "Secret":
                found.add(("password", obj["data"].get("password", "")))
            elif (
                self.namespace in (o.namespace(obj), o.spec(obj).get("group", "").partition(".")[0])
                and not is_doomed
            ):
                found.add((o.name(obj), o.uid(obj)))
        return found


async def our_advice(team: Team, old: Application, new: Application, reason: str, server_side: bool) -> str:
    run = Run(schema.find("upgrade"), 1, application=Observed(server_side=server_side))
    async with RestClient(from_kubeconfig(team.kubeconfig)) as client:
        owned = Owned(client)
        owned.server_side = server_side
        release = Release(owned, run.application)
        observer = Observer(client, run, [each.obj for each in (*old.everything, *new.everything)])
        tracker = Tracker(release, observer)
        async with observer.watching():
            await release.install(old)
            await asyncio.to_thread(team.settle)
            await tracker.take_snapshot("install", 0.0)
            before = await asyncio.to_thread(team.data)
            await release.replace("upgrade", new)
            if reason == "claim-deleted":  # a controller may do that
                await asyncio.to_thread(wait_until, "the loss", lambda: not before <= team.data())
            await tracker.take_snapshot("upgrade", 1.0)
        assert await owned.remove_all() == []
    verdict = decide(run)
    texts = [each.cause.change for each in verdict.findings if each.cause.reason == reason]
    (text,) = texts + [each.text for each in verdict.unjudged if each.reason == reason]
    return text


def advice_for(team: Team, old: Chart, new: Chart, reason: str, helm: str) -> str:
    versions = team.render(old), team.render(new)
    return asyncio.run(our_advice(team, *versions, reason, server_side=helm == HELM_4))


@pytest.mark.parametrize("helm", HELMS)
@pytest.mark.parametrize("name", sample(CASES, 2))
def test_the_advice_keeps_the_data(kubeconfig: Path, tmp_path: Path, name: str, helm: str) -> None:
    case, team = CASES[name], Team(kubeconfig, tmp_path)
    advice = advice_for(team, case.old, case.harmful, case.reason, helm)
    assert case.words in advice

    team.release("install", case.old)
    before = team.data()
    assert any(name.startswith("data") for name, _ in before)
    for command in re.findall("`(kubectl [^`]+)`", advice):
        team.check(command.replace("RELEASE", "shop").replace("NAMESPACE", team.namespace))
    if case.by_hand:
        team.check(f"kubectl {case.by_hand}")
    for chart in case.advised:
        team.release("upgrade", chart)
    assert before <= team.data()
    if "or a rollback will delete it" in advice:
        team.check("helm rollback shop")
        assert before <= team.data()


@pytest.mark.parametrize("helm", HELMS)
@pytest.mark.parametrize("name", sample(CASES, 2))
def test_helm_does_the_harm_without_it(kubeconfig: Path, tmp_path: Path, name: str, helm: str) -> None:
    case, team = CASES[name], Team(kubeconfig, tmp_path)
    team.release("install", case.old)
    before = team.data()
    done = team.run(f"helm upgrade shop {team.chart(case.harmful)}")
    assert (done.returncode != 0) == (case.reason == "upgrade-refused"), done.stderr
    if case.reason.endswith("-deleted"):
        wait_until("the loss", lambda: not before <= team.data())
    elif case.reason == "claim-left-behind":
        wait_until("an empty claim", lambda: before < team.data())


@pytest.mark.parametrize("helm", HELMS)
@pytest.mark.parametrize("replicas", [1, 2])
def test_the_advice_for_a_shared_volume(kubeconfig: Path, tmp_path: Path, replicas: int, helm: str) -> None:
    team, old = Team(kubeconfig, tmp_path), [claim(), deployment(replicas=replicas)]
    advice = data.shared_volume(old[1]).change
    assert "`Recreate`" in advice
    options = ""
    if helm == HELM_4:
        (options,) = re.findall("Helm 4 needs `([^`]+)`", advice)
        assert options in advice_for(team, old, RECREATE, "upgrade-refused", helm)
    team.release("install", old)
    before = team.data()
    if options:
        assert "rollingUpdate: Forbidden" in team.run(f"helm upgrade shop {team.chart(RECREATE)}").stderr
    team.release("upgrade", RECREATE, options)
    (upgraded,) = team.list("deployments")
    assert (o.replicas(upgraded), upgraded["spec"]["strategy"]) == (1, {"type": "Recreate"})
    assert team.data() == before


@pytest.mark.parametrize("helm", HELMS)
def test_the_advice_for_a_random_password(kubeconfig: Path, tmp_path: Path, helm: str) -> None:
    team = Team(kubeconfig, tmp_path)
    chart = with_password("{{ .Values.password | default (randAlpha 12) }}")
    assert "set a fixed one" in advice_for(team, chart, chart, "secret-changed", helm)
    team.release("install", chart, "--set password=fixed")
    before = team.data()
    team.release("upgrade", chart, "--set password=fixed")
    assert team.data() == before
    team.release("upgrade", chart, "--reset-values")
    assert team.data() != before
