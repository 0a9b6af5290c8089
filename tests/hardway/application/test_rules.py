"""The verdict rules for data, containers, Secrets, upgrades, refusals and the scope of a run."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from hardway.application.verdict import containers, data, policies, refusals, scope, secrets, upgrades
from hardway.chaos.checks.observed import NEVER, FailedHook, Refusal, Remedy, Stall, Update, Via
from hardway.chaos.objects import helm
from hardway.why import components as by
from hardway.why.chain import Ref, Step
from tests.hardway.application import flaws
from tests.hardway.application.cases import REMOVED, Case, autoscaler, claim, in_shop, rows
from tests.hardway.application.records import WEB

CLAIM, CRD = "PersistentVolumeClaim", "CustomResourceDefinition"
RECREATE = {"type": "Recreate"}
MOUNT = "container.volumeMounts.0"


def writer(obj: Any = None, created: float = 17, **sample: Any) -> Case:
    """One pod with a claim, whose successor is created at this time."""
    return Case(replicas=1, **sample).mounting(obj).set("new.created", created)


def outside_the_release(case: Case, *claims: Any) -> Case:
    case.snapshot.claims.update({Ref.to(each): each for each in claims})
    return case


def members() -> Case:
    case = Case(kind="StatefulSet", has_claim=True)
    return outside_the_release(case, claim("data-web-0"), claim("data-web-1"))


def scratch(path: str) -> Case:
    case = Case().set("template.spec.volumes", [{"name": "a", "emptyDir": {}}])
    return case.set("container.volumeMounts", [{"name": "a", "mountPath": path}])


def backup(case: Case) -> Case:
    return case.add(in_shop("batch/v1", "Job", "backup", spec={"template": copy.deepcopy(case.template)}))


def image(old: str, new: str) -> Case:
    return writer().set("container.image", old).then().set("container.image", new)


def with_reader(case: Case, role: str) -> Case:
    """Add a container with another image that mounts the claim, before the main container."""
    mounts = [{"name": "data", "mountPath": "/data", "readOnly": role == "containers"}]
    case.template["spec"].setdefault(role, []).insert(
        0, {"name": "tool", "image": "tool", "volumeMounts": mounts}
    )
    return case


DATA = {
    "a rolling update overlaps a stopping pod": writer(created=15).gives(
        "shared-volume", "`Recreate` strategy, which stops the old pod first. Helm 4", "external"
    ),
    "the old pod is gone": writer(created=16),
    "Recreate waits for the old pod": writer(created=15, strategy=RECREATE),
    "a StatefulSet waits for the old pod": writer(created=15, kind="StatefulSet"),
    "ReadWriteOncePod guards a stopping pod": writer(claim(mode="ReadWriteOncePod"), 15),
    "but two pods still want it": writer(claim(mode="ReadWriteOncePod"), 9).gives("shared-volume"),
    "two replicas": Case().mounting().gives("shared-volume", "Run one pod, with the `Recreate` strategy"),
    "two members": Case(kind="StatefulSet").mounting().gives("shared-volume", "Run one pod. Running several"),
    "a claim for many workers": Case().mounting(claim(mode="ReadWriteMany")),
    "a claim that is only read": Case().mounting(readOnly=True),
    "a claim that never existed": Case().mounting().remove(CLAIM),
    "an external claim": Case()
    .mounting()
    .configured(external={})
    .gives("shared-volume", "The external claim"),
    "data in an emptyDir": scratch("/journal").gives("note", "at /journal."),
    "temporary files in an emptyDir": scratch("/var/cache/web"),
    "an emptyDir whose pod stays": scratch("/journal").set("old.deleted", NEVER),
    "an unchanged claim": writer().then(),
    "a deleted claim": writer().then().remove(CLAIM).gives("claim-deleted", "To retire it"),
    "a recreated claim": writer().then().add(claim(uid="new")).gives("claim-deleted"),
    "a terminating claim": writer().then().add(claim(deletionTimestamp="now")).gives("claim-deleted"),
    "a claim that was terminating before": writer(claim(deletionTimestamp="now")).then().remove(CLAIM),
    "an unmounted claim of the application": Case().add(claim()).then().remove(CLAIM).gives("claim-deleted"),
    "an unmounted claim that stays": Case().add(claim()).then(),
    "a foreign claim": outside_the_release(Case(), claim()).then().remove(CLAIM),
    "a claim that is a hook": writer(claim(annotations={helm.HOOK: "pre-install"}))
    .then()
    .remove(CLAIM)
    .gives("claim-deleted", "persistentvolumeclaim data -n shop"),
    "the claims of one template": members()
    .then()
    .remove(CLAIM)
    .gives("claim-deleted", "RetentionPolicy |  | data-web-N"),
    "a rollback deletes a new claim": Case().then().add(claim()).then("rollback").remove(CLAIM).gives("note"),
    "an upgrade deletes a new claim": Case().then().add(claim()).then().remove(CLAIM).gives("claim-deleted"),
    "a rollback deletes an old claim": writer()
    .then()
    .then("rollback")
    .remove(CLAIM)
    .gives("claim-deleted", "in the new version"),
    "a deleted CRD": Case()
    .add(flaws.definition("a"))
    .then()
    .remove(CRD)
    .gives("crd-deleted", "Keep the CRD in the chart's templates"),
    "a CRD that stays": Case().add(flaws.definition("a")).then(),
    "a rollback deletes a new CRD": Case()
    .then()
    .add(flaws.definition("a"))
    .then("rollback")
    .remove(CRD)
    .gives("note"),
    "an upgrade deletes a new CRD": Case()
    .then()
    .add(flaws.definition("a"))
    .then()
    .remove(CRD)
    .gives("crd-deleted"),
    "a rollback deletes an old CRD": Case()
    .add(flaws.definition("a"))
    .then("rollback")
    .remove(CRD)
    .gives("crd-deleted", "in the new version"),
    "a deleted Service holds no data": Case().then().remove("Service"),
    "a claim left behind": writer().then().set("container.volumeMounts", []).gives("claim-left-behind"),
    "a rollback may unmount a claim": writer().then("rollback").set("container.volumeMounts", []),
    "only a backup still mounts it": backup(writer())
    .then()
    .set("container.volumeMounts", [])
    .gives("claim-left-behind"),
    "only a backup ever mounted it": backup(writer()).set("container.volumeMounts", []).then(),
    "another path": writer()
    .then()
    .set(f"{MOUNT}.mountPath", "/files")
    .gives("?mount-changed", "/data to /files"),
    "another folder": writer()
    .then()
    .set(f"{MOUNT}.subPath", "a")
    .gives("?mount-changed", "/data to /data (subPath a)"),
    "a major version": image("db:17.1", "db:v18.0").gives("?data-format", "db 17 to db 18"),
    "a minor version in another registry": image("db:17.1", "example.com:5000/db:17.2"),
    "a commit hash is not a version": image("db:1a2b", "db:2b3c"),
    "another program": image("db", "store").gives("?data-format", "db to store"),
    "the image of an init container does not count": with_reader(writer().then(), "initContainers"),
    "the image of a reader does not count": with_reader(writer().then(), "containers"),
}


@rows(DATA)
def test_risks_to_data(case: Case) -> None:
    case.check(data)


def slow(start: int, restarts: int = 1, name: str = "web") -> Case:
    """The liveness probe can kill the container after 20 seconds."""
    case = Case(start=start).set("container.livenessProbe", {"exec": {}})
    statuses = [{"name": "other", "restartCount": 0}, {"name": name, "restartCount": restarts}]
    return case.set("old.pod.status.containerStatuses", statuses)


def with_proxy(seconds: int = 0, **sample: Any) -> Case:
    case = Case(**sample)
    hook = {"lifecycle": {"preStop": {"sleep": {"seconds": seconds}}}} if seconds else {}
    case.template["spec"]["containers"].append({"name": "proxy", **hook})
    return case


def unstated(case: Case) -> Case:
    return case.set("old.pod.metadata.annotations", {})


PROBE_PORT = "container.readinessProbe.tcpSocket.port"
CONTAINERS = {
    "a probe with a known port name": Case(),
    "an unknown port name": Case()
    .real()
    .set(PROBE_PORT, "htp")
    .gives("probe-port", "containers[0].readinessProbe"),
    "a declared port number": Case().set(PROBE_PORT, 8080),
    "an undeclared port number": Case().set(PROBE_PORT, 81).gives("?undeclared-port"),
    "a real run tests the number": Case().real().set(PROBE_PORT, 81),
    "the Service's target port counts": Case().set(PROBE_PORT, 81).set("service.ports.0.targetPort", 81),
    "no port is known at all": Case().set(PROBE_PORT, 81).set("container.ports", []).set("service.ports", []),
    "a probe kills a slow start": slow(21).gives(
        "probe-kills-start", "needs 21 s to start, but a probe can kill it after 20 s"
    ),
    "a start just in time": slow(20),
    "a slow start without a restart": slow(21, restarts=0),
    "another container restarted": slow(21, name="logs"),
    "a real start is not annotated": slow(21).real(),
    "an unknown start with a probe": unstated(slow(0)).gives("", "starts within 20 s"),
    "an unknown start without a probe": unstated(Case()).gives("", omits="starts within"),
    "a proxy stops before the server": with_proxy(2).gives("?sidecar-stops-first", "Container proxy"),
    "a proxy that waits": with_proxy(3),
    "a server that does not wait either": with_proxy(pre_stop=0),
    "a real run observes the order": with_proxy().real(),
    "a lost worker sends no SIGTERM": with_proxy().scenario("worker-lost"),
}


@rows(CONTAINERS)
def test_probes_and_the_order_of_stops(case: Case) -> None:
    case.check(containers)


def secret(password: str, name: str = "login", **fields: Any) -> Any:
    return in_shop("v1", "Secret", name, data={"user": "a", "password": password}, **fields)


def changed(old: Any, new: Any, key: str = "password", step: str = "upgrade", on: Case | None = None) -> Case:
    source = {"secretKeyRef": {"name": new["metadata"]["name"], "key": key}}
    return (on or writer()).add(old).then(step).add(new).set("container.env", [{"valueFrom": source}])


SECRETS = {
    "a changed password": changed(secret("1"), secret("2")).gives("?secret-changed", "key password"),
    "all keys are read": changed(secret("1"), secret("2"), key="").gives("?secret-changed", omits="key user"),
    "another key is read": changed(secret("1"), secret("2"), key="user"),
    "the same password": changed(secret("1"), secret("1")),
    "an application without data": changed(secret("1"), secret("2"), on=Case()),
    "no upgrade": changed(secret("1"), secret("2"), step="install"),
    "a renewed certificate": changed(secret("1"), secret("2", type="kubernetes.io/tls")),
    "a Secret with a Kustomize hash": changed(secret("1", "a-2222222222"), secret("2", "a-4444444444")).gives(
        "?secret-changed"
    ),
    "another Secret": changed(secret("1", "a"), secret("2", "b")),
}


@rows(SECRETS)
def test_changed_secrets(case: Case) -> None:
    case.check(secrets)


def updated(
    old: int | None, new: int | None, before: int = 2, after: int = 2, on: Case | None = None
) -> Case:
    """An upgrade with these `replicas` in both manifests, and in the object before and after it."""
    case = on or Case().then()
    versions = [copy.deepcopy(case.workload) for _ in range(4)]
    for version, replicas in zip(versions, (old, new, before, after), strict=True):
        del version["spec"]["replicas"]
        version["spec"].update({"replicas": replicas} if replicas else {})
    return case.set("observed.updates", [Update(*versions)]).set("after", versions[-1])


def second_protocol() -> Case:
    ports = [{"port": 53, "protocol": protocol} for protocol in ("TCP", "UDP")]
    old, new = (in_shop("v1", "Service", "dns", spec={"ports": each}) for each in (ports[:1], ports))
    return Case().then().set("observed.updates", [Update(old, new, old, new)])


def hook(event: str, *chain: dict[str, Any], needs: tuple[Ref, ...] = ()) -> Case:
    case = Case()
    steps = [Step(case.workload, "It failed", by.JOB, **each) for each in chain]
    return case.set("observed.failed_hooks", [FailedHook(event, WEB, steps, needs)])


def needing_secret() -> Case:
    return Case().add(secret("1")).set("container.envFrom", [{"secretRef": {"name": "login"}}])


NEW_TEMPLATE = ("after.spec.template.metadata", {})
UPGRADES = {
    "replicas beside an autoscaler": updated(2, 2, 5)
    .add(autoscaler(3))
    .gives("replicas-reset", "to 2. It was 5.", "conflict"),
    "an idle autoscaler": updated(2, 2).add(autoscaler()).gives("replicas-reset", "up to 9 pods", "It was"),
    "server-side apply conflicts": updated(2, 2)
    .add(autoscaler())
    .set("observed.server_side", True)
    .gives("replicas-reset", "conflict"),
    "an autoscaler without room": updated(2, 2).add(autoscaler(2)),
    "replicas left to the autoscaler": updated(None, None, on=Case().add(autoscaler()).then()),
    "replicas removed": updated(2, None, 2, 1).gives("replicas-reset", "replicas removed"),
    "the default was stated": updated(1, None, 1, 1),
    "removed under an autoscaler": updated(1, None, 1, 1, on=Case().add(autoscaler()).then()).gives(
        "replicas-reset", "replicas removed"
    ),
    "a deliberate scale-down": updated(2, 1, 2, 1),
    "a paused rollout": updated(2, 2)
    .set(*NEW_TEMPLATE)
    .set("after.spec.paused", True)
    .gives("?not-rolled-out"),
    "paused without a change": updated(2, 2).set("after.spec.paused", True),
    "an ordinary rollout": updated(2, 2).set(*NEW_TEMPLATE),
    "an ambiguous patch": second_protocol().gives("duplicate-merge-key"),
    "server-side apply knows both keys": second_protocol().set("observed.server_side", True),
    "a hook that runs too early": hook("pre-install", needs=(Ref.to(claim()),)).gives(
        "hook-failed", "has created PersistentVolumeClaim shop/data"
    ),
    "a hook that waits for a volume": hook("pre-upgrade", {"words": "Multi-Attach"}).gives("multi-attach"),
    "a failed install hook": hook("post-install", {}).gives("?not-started"),
    "a hook on a broken cluster": hook("pre-upgrade", {}, {"silent": "kubelet"}).gives("?not-started"),
    "a failed upgrade hook": hook("pre-upgrade", {}).gives("hook-failed", "It failed. | Fix the hook"),
    "a hook that does not end": hook("pre-upgrade").gives("hook-failed", "still running"),
    "a hook that lacks a Secret": hook("pre-upgrade")
    .set("container.envFrom", [{"secretRef": {"name": "a"}}])
    .gives("hook-failed", "`external`"),
    "a removed port": Case().then().set("port.is_removed", True).gives("service-removed", "port 80"),
    "only an upgrade removes a port": Case().set("port.is_removed", True),
    "a needed Secret is removed": needing_secret().then().remove("Secret").gives("object-removed"),
    "a needed Secret stays": needing_secret().then(),
    "only a finished Job needs it": backup(needing_secret())
    .then()
    .remove("Secret")
    .set("container.envFrom", []),
    "a removed claim has a finding of its own": writer().then().remove(CLAIM),
}


@rows(UPGRADES)
def test_the_effects_of_an_upgrade(case: Case) -> None:
    case.check(upgrades)


def refusal(
    kind: str = "Deployment", message: str = "is immutable", field: str = "spec", **spec: Any
) -> Refusal:
    old = Case(kind=kind).workload | {"apiVersion": "apps/v1" if kind != "Pod" else "v1"}
    return Refusal("upgrade", old | {"spec": old["spec"] | spec}, message, field, old, old)


OTHER_SELECTOR = {"matchLabels": {"app": "other"}}
DELETING = refusal("StatefulSet", persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"}).obj
ROLLING = "spec.strategy.rollingUpdate"
ADVICE = {
    "an invalid value": (refusal(message="must be positive"), "Correct the manifest.", None),
    "a name in use": (refusal(message="already exists"), "Rename the object.", None),
    "a webhook": (refusal(message='failed calling webhook "a"'), "Keep a pod of that webhook", None),
    "a field of another manager": (
        refusal(message="Apply failed with 1 conflict"),
        "--force-conflicts",
        None,
    ),
    "a rollback": (refusal()._replace(step="rollback"), "cannot be rolled back", None),
    "a claim": (refusal(CLAIM), "Never delete the claim", None),
    "a Job": (refusal("Job"), "Make the Job a hook", None),
    "a Pod": (refusal("Pod"), "Keep the old value.", None),
    "a new object": (refusal()._replace(old_manifest=None), "Keep the old value.", None),
    "an object that is gone": (refusal()._replace(stored=None), "Keep the old value.", None),
    "a DaemonSet": (refusal("DaemonSet"), "--cascade=foreground", Remedy.DELETE),
    "a stated rollingUpdate": (
        refusal(field=ROLLING, strategy={"rollingUpdate": {"maxSurge": 1}}),
        "Remove the `rollingUpdate` field.",
        None,
    ),
    "a defaulted rollingUpdate": (
        refusal(field=ROLLING, strategy=RECREATE),
        "--server-side=false",
        Remedy.CLIENT_SIDE,
    ),
    "a StatefulSet that adopts its pods": (refusal("StatefulSet"), "--cascade=orphan", Remedy.ORPHAN),
    "a StatefulSet with another selector": (
        refusal("StatefulSet", selector=OTHER_SELECTOR),
        "Its claims are kept.",
        Remedy.DELETE,
    ),
    "a StatefulSet that deletes its claims": (
        refusal("StatefulSet", selector=OTHER_SELECTOR)._replace(stored=DELETING),
        "Never delete the StatefulSet",
        None,
    ),
    "an object outside the release": (refusal(message=helm.NOT_OWNED), "adopt it", Remedy.ADOPT),
}


@pytest.mark.parametrize(("refused", "advice", "remedy"), list(ADVICE.values()), ids=list(ADVICE))
def test_the_run_applies_the_advised_workaround_only_if_it_is_accepted(
    refused: Refusal, advice: str, remedy: Remedy | None
) -> None:
    change = refusals.cause_of(refused).change
    assert advice in change
    assert change.endswith(refusals.THEN_ACCEPT) == bool(remedy)
    accepting = Case().configured(accept={"finding": f"{refused.step}-refused"}).config
    assert refusals.accepted_remedy(accepting, "upgrade", refused) == remedy
    assert refusals.accepted_remedy(Case().config, "upgrade", refused) is None


def test_the_refusal_of_a_stateful_set_names_only_immutable_fields_that_really_change() -> None:
    message = 'spec.serviceName: Invalid value: "b": field is immutable'
    changes: dict[str, Any] = {"replicas": 5, "podManagementPolicy": "OrderedReady", "serviceName": "b"}
    refused = refusal("StatefulSet", message, "spec.serviceName", **changes)
    cause = refusals.cause_of(
        refused._replace(stored=refusal("StatefulSet", podManagementPolicy="OrderedReady").obj)
    )
    assert (cause.field, cause.text) == (
        "spec.serviceName",
        f"{message}. The manifest changes `spec.serviceName`.",
    )
    assert refusals.cause_of(refusal("StatefulSet", message, "spec.serviceName")).text == message


@pytest.mark.parametrize(
    ("length", "text"), [(400, "a" * 400), (401, f"{'a' * 200} … {'a' * 200}")], ids=["fits", "cut"]
)
def test_a_long_message_keeps_its_start_and_end(length: int, text: str) -> None:
    assert refusals.cause_of(refusal(message="a" * length)).text == text


def routed(name: str = "web", **port: Any) -> Case:
    backend = {"service": {"name": name, "port": port}}
    return Case().add(in_shop("networking.k8s.io/v1", "Ingress", "in", spec={"defaultBackend": backend}))


def second_service(pods: int = 2, **spec: Any) -> Case:
    """A Service `peers` comes first in the manifests, and has this many of the workload's two pods."""
    case = Case()
    service = in_shop("v1", "Service", "peers", spec=case.service | spec)
    for history in case.pods[:pods]:
        history.services[Ref.to(service)] = history.services[case.service_ref]
    own = case.snapshot.objects[case.service_ref]
    return case.remove("Service").add(service, own)


def argo() -> Case:
    job = flaws.job("migrate", {})
    job["metadata"]["annotations"] = {"argocd.argoproj.io/hook": "PreSync"}
    return Case().add(job)


def balancer(**spec: Any) -> Case:
    case = Case().set("service.ports.0.nodePort", 30000)
    case.service.update({"type": "LoadBalancer", "externalTrafficPolicy": "Local", **spec})
    return case


UDP = [{"port": 53, "targetPort": 53, "protocol": "UDP"}]
ONE_POD = {"statefulset.kubernetes.io/pod-name": "web-0"}
SCOPE = {
    "a plain application": Case().gives("", "Each drain waits", "Helm"),
    "no assumption about other faults": Case().scenario("worker-lost").gives("", omits="Each"),
    "an upgrade like Helm 3": Case().scenario("upgrade").gives("", "three-way merge", "clients of"),
    "an upgrade like Helm 4": Case()
    .scenario("upgrade")
    .set("observed.server_side", True)
    .gives("", omits="three-way"),
    "clients that use DNS": Case().set("port.via", Via.DNS).gives("", "The clients of Service shop/web"),
    "Argo CD in an upgrade": argo().scenario("upgrade").gives("?argo-cd"),
    "Argo CD in maintenance": argo(),
    "an operator's object": Case().add(in_shop("example.com/v1", "Db", "a")).gives("?custom-resource"),
    "a passive custom resource": Case().add(in_shop("cert-manager.io/v1", "Issuer", "a")).gives("note"),
    "a route to a port": routed(number=80).gives("", "An ingress controller"),
    "a route to a container port": routed(number=8080).gives("broken-route", "has no port 8080"),
    "a route to a missing Service": routed("other", number=80).gives(
        "broken-route", "has no Service shop/other"
    ),
    "a route to an external Service": routed("other", number=80).configured(external={}),
    "an ExternalName has any port": routed(number=1).set("service.type", "ExternalName"),
    "an ignored Service": Case()
    .configured(ignorePorts={"port": "80"})
    .gives("note", "No requests were sent to the workload's pods"),
    "an ignored Service with a minimum": Case().configured(ignorePorts={"port": "80"}, minReady={"pods": 1}),
    "an ignored Service without pods": second_service(0, ports=UDP).configured(ignorePorts={"port": "53"}),
    "only a UDP port": Case().set("service.ports", UDP).gives("?no-requests note", "53/UDP"),
    "a UDP port of tested pods": second_service(ports=UDP).gives("note"),
    "a Service without ports": second_service(ports=[]).gives("note", "it has no ports"),
    "a headless twin": second_service(clusterIP="None").gives("note", "another Service covers its pods"),
    "a headless Service for a role": second_service(1, clusterIP="None"),
    "a headless Service for one member": second_service(1, clusterIP="None", selector=ONE_POD).gives("note"),
    "the only Service is headless": Case().set("service.clusterIP", "None"),
    "a node-local twin": second_service(internalTrafficPolicy="Local").gives("note"),
    "a node-local Service for a role": second_service(1, internalTrafficPolicy="Local").gives("?no-requests"),
    "an ExternalName": second_service(0, type="ExternalName", ports=[]).gives("note", "points outside"),
    "a selector without pods": second_service(0, ports=[]).gives("?no-requests", "sets these labels"),
    "neither selector nor ports": second_service(0, ports=[], selector=None).gives("note"),
    "pods that did not start": Case()
    .set("observed.stalls", [Stall("start", 1, WEB, [])])
    .gives("?no-requests", "did not start"),
    "a simulated load balancer": balancer(),
    "a real load balancer": balancer().real().gives("?unknown-clients"),
    "a local node port": balancer(type="NodePort").gives("?unknown-clients"),
    "a port that the upgrade adds": Case()
    .then()
    .set("service.ports.0.port", 81)
    .gives("note", "port 81 was not serving before"),
    "a port that the upgrade keeps": Case().then(),
    "a port that was dropped without an upgrade": Case().set("observed.requests", []),
    "a real run tests the target port": Case().real().set("port.target_port", 81),
    "a container that declares no port": Case().set("port.target_port", 81).set("container.ports", REMOVED),
    "a Gateway API route makes no pods": Case()
    .add(in_shop("gateway.networking.k8s.io/v1", "HTTPRoute", "a"))
    .gives("", "gateway"),
    "one of two ports is ignored": Case()
    .set("service.ports", [*Case().service["ports"], *UDP])
    .configured(ignorePorts={"port": "53"}),
    "another Service is ignored": Case().configured(ignorePorts={"object": "Service other", "port": "80"}),
}


@rows(SCOPE)
def test_what_a_run_leaves_untested(case: Case) -> None:
    case.check(scope)


def isolated(
    *rules: Any, namespace: str = "shop", direction: str = "ingress", on: Case | None = None
) -> Case:
    spec = {"podSelector": {}, "policyTypes": [direction.title()], direction: list(rules)}
    case = on or Case()
    case.snapshot.policies.append({"metadata": {"name": "a", "namespace": namespace}, "spec": spec})
    return case


OWN_NAMESPACE = {"from": [{"podSelector": {}}]}


@rows(
    {
        "no rule": isolated().gives("policy-blocks-port"),
        "an ignored port": isolated().configured(ignorePorts={"port": "80"}),
        "pods without an address": isolated().set("old.pod.status", {}).set("pods.1.pod.status", {}),
        "a port that no endpoint has": isolated().set("service.ports.0.name", "other"),
        "no DNS": isolated(direction="egress").gives("?no-dns"),
        "DNS in a known namespace": isolated(
            {"to": [{"namespaceSelector": {"matchLabels": {"a": "b"}}}]}, direction="egress"
        ),
        "a route to another Service": isolated(OWN_NAMESPACE, on=routed("other", number=80)),
        "a route to another port": isolated(OWN_NAMESPACE, on=routed(number=81)),
    }
)
def test_network_policies(case: Case) -> None:
    case.check(policies)


def test_the_diff_of_a_refused_secret_does_not_depend_on_its_values() -> None:
    def diff(kind: str, value: str) -> str:
        old, new = (secret(each) | {"kind": kind} for each in ("old", value))
        return refusals.cause_of(Refusal("upgrade", new, "is immutable", "data", old, old)).diff

    assert diff("Secret", "a") == diff("Secret", "b")
    assert diff("ConfigMap", "a") != diff("ConfigMap", "b")
