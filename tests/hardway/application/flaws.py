"""Sound samples that get one flaw each, which a `Sample` cannot express.

A function changes the objects in place: the workload, its Service and its budget. Its name is their
namespace. Its decorator has the reasons of all that a run must find there, or name as not judged.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass

import yaml

from apimachinery.objects import Object
from tests.hardway.application.samples import LABELS, Sample

Objects = list[Object]
Change = Callable[[Objects], None]
WEB = Sample()
SINGLE = Sample(replicas=1, budgets=(), start=3, strategy={"type": "Recreate"})
MEMBERS = Sample(kind="StatefulSet", has_claim=True)


@dataclass(frozen=True)
class Flaw:
    change: Change
    reasons: tuple[str, ...]
    sample: Sample
    prepare: Change | None

    @property
    def namespace(self) -> str:
        return self.change.__name__.replace("_", "-")

    def objects(self, *, changed: bool) -> Objects:
        objects: Objects = json.loads(json.dumps(self.sample.objects(self.namespace)))  # no shared parts
        if self.prepare:
            self.prepare(objects)
        if changed:
            self.change(objects)
        for obj in objects:
            obj["metadata"]["namespace"] = self.namespace
        return objects


class Flaws(list[Flaw]):
    def add(
        self, *reasons: str, sample: Sample = WEB, prepare: Change | None = None
    ) -> Callable[[Change], Change]:
        def register(change: Change) -> Change:
            self.append(Flaw(change, reasons, sample, prepare))
            return change

        return register

    def text(self, *, changed: bool = True) -> str:
        return yaml.safe_dump_all(obj for flaw in self for obj in flaw.objects(changed=changed))

    @property
    def expected(self) -> set[tuple[str, str]]:
        return {(flaw.namespace, reason) for flaw in self for reason in flaw.reasons}


def reasons_of(run: Object) -> set[tuple[str, str]]:
    """An object without a namespace has that of its sample as its name."""
    found = set()
    for each in (*run["findings"], *run["notJudged"]):
        about = each["object"] or {}
        found.add((about.get("namespace") or about.get("name", ""), each["reason"] or each["message"]))
    return found


def manifest(api_version: str, kind: str, name: str, **fields: object) -> Object:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def template(objects: Objects) -> Object:
    found: Object = objects[0]["spec"]["template"]
    return found


def container(objects: Objects) -> Object:
    found: Object = template(objects)["spec"]["containers"][0]
    return found


def job(name: str, labels: Object, script: str = "sleep 5", **helm: str) -> Object:
    main = {"name": "main", "image": "busybox:1.35", "command": ["sh", "-c", script]}
    pod = {"metadata": {"labels": labels}, "spec": {"restartPolicy": "Never", "containers": [main]}}
    made = manifest("batch/v1", "Job", name, spec={"backoffLimit": 0, "template": pod})
    made["metadata"]["annotations"] = {f"helm.sh/{key.replace('_', '-')}": text for key, text in helm.items()}
    return made


def add_claim(objects: Objects, name: str = "data") -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    objects.append(manifest("v1", "PersistentVolumeClaim", name, spec=spec))
    template(objects)["spec"]["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]
    container(objects)["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]


def definition(owner: str) -> Object:
    group = f"{owner}.example.com"
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": {"type": "object"}},
    }
    names = {"kind": "Ledger", "plural": "ledgers"}
    spec = {"group": group, "scope": "Namespaced", "names": names, "versions": [version]}
    return manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"ledgers.{group}", spec=spec)


def use_port_number(objects: Objects) -> None:
    objects[1]["spec"]["ports"][0]["targetPort"] = 8080


def add_policy(objects: Objects, **spec: object) -> None:
    objects.append(manifest("networking.k8s.io/v1", "NetworkPolicy", "web", spec={"podSelector": {}, **spec}))


def add_ingress(objects: Objects, port: int) -> None:
    backend = {"service": {"name": "web", "port": {"number": port}}}
    objects.append(manifest("networking.k8s.io/v1", "Ingress", "web", spec={"defaultBackend": backend}))


# -- maintenance, with data

DATA = Flaws()


@DATA.add("single-writer", sample=SINGLE)
def database(objects: Objects) -> None:
    add_claim(objects)


@DATA.add("single-writer", sample=Sample(kind="StatefulSet", replicas=1, has_claim=True, start=3))
def headless_database(objects: Objects) -> None:
    objects[1]["spec"]["clusterIP"] = "None"


@DATA.add("shared-volume", "single-writer", sample=Sample(replicas=1, budgets=(), start=8))
def rolling_database(objects: Objects) -> None:
    add_claim(objects)


# -- maintenance

MAINTENANCE = Flaws()


@MAINTENANCE.add("no-room-for-surge", sample=Sample(replicas=3))
def host_port(objects: Objects) -> None:
    container(objects)["ports"][0]["hostPort"] = 8080


@MAINTENANCE.add("probe-kills-start", "no-requests", sample=Sample(start=60))
def slow_start(objects: Objects) -> None:
    container(objects)["livenessProbe"] = {"tcpSocket": {"port": "http"}}


@MAINTENANCE.add("probe-port", "no-requests")
def misspelt_port(objects: Objects) -> None:
    container(objects)["readinessProbe"]["tcpSocket"]["port"] = "htp"


@MAINTENANCE.add("no-readiness-probe", sample=Sample(has_probe=False))
def unknown_start(objects: Objects) -> None:
    del template(objects)["metadata"]["annotations"]


@MAINTENANCE.add("start-time", sample=Sample(replicas=1, pre_stop=25))
def bridged_start(objects: Objects) -> None:
    unknown_start(objects)


@MAINTENANCE.add("budget-selects-job")
def nightly_backup(objects: Objects) -> None:
    spec = {"schedule": "0 3 29 2 *", "jobTemplate": {"spec": job("", LABELS)["spec"]}}
    objects.append(manifest("batch/v1", "CronJob", "backup", spec=spec))


@MAINTENANCE.add("budget-selects-nothing")
def idle_budget(objects: Objects) -> None:
    objects[2]["spec"]["selector"]["matchLabels"] = {"app": "other"}


@MAINTENANCE.add("no-budget", sample=Sample(replicas=3))
def spread_without_budget(objects: Objects) -> None:
    objects.pop()
    spread = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "ScheduleAnyway"}
    template(objects)["spec"]["topologySpreadConstraints"] = [
        {**spread, "labelSelector": {"matchLabels": LABELS}}
    ]


@MAINTENANCE.add("webhook-blocks-pods")
def own_webhook(objects: Objects) -> None:
    namespace = objects[0]["metadata"]["namespace"]
    webhook = {
        "name": f"{namespace}.example.com",
        "clientConfig": {"service": {"namespace": namespace, "name": "web", "port": 80}},
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        "rules": [
            {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
        ],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    kind = "MutatingWebhookConfiguration"
    objects.append(manifest("admissionregistration.k8s.io/v1", kind, namespace, webhooks=[webhook]))


@MAINTENANCE.add()
def open_webhook(objects: Objects) -> None:
    own_webhook(objects)
    objects[-1]["webhooks"][0]["failurePolicy"] = "Ignore"


@MAINTENANCE.add("local-traffic-policy")
def local_balancer(objects: Objects) -> None:
    objects[1]["spec"].update(type="LoadBalancer", externalTrafficPolicy="Local")


@MAINTENANCE.add(sample=Sample(pre_stop=15))
def patient_balancer(objects: Objects) -> None:
    local_balancer(objects)


@MAINTENANCE.add("sidecar-stops-first")
def database_proxy(objects: Objects) -> None:
    template(objects)["spec"]["containers"].append({"name": "proxy", "image": "proxy"})


@MAINTENANCE.add("policy-blocks-port", "no-dns")
def deny_all(objects: Objects) -> None:
    add_policy(objects, policyTypes=["Ingress", "Egress"])


@MAINTENANCE.add("no-requests")
def unwritten_endpoints(objects: Objects) -> None:
    objects.append(manifest("v1", "Service", "write", spec={"ports": [{"port": 5432}]}))


@MAINTENANCE.add()
def outside_endpoints(objects: Objects) -> None:
    unwritten_endpoints(objects)
    subset = {"addresses": [{"ip": "192.0.2.7"}], "ports": [{"port": 5432}]}
    objects.append(manifest("v1", "Endpoints", "write", subsets=[subset]))


@MAINTENANCE.add("broken-route")
def route_to_container_port(objects: Objects) -> None:
    add_ingress(objects, 8080)


# -- upgrades: the old version lacks the change

DATA_UPGRADES = Flaws()


@DATA_UPGRADES.add(sample=MEMBERS)
def new_setting(objects: Objects) -> None:
    container(objects)["env"] = [{"name": "VERSION", "value": "2"}]
    objects.append(job("migrate", {}, hook="pre-upgrade", hook_delete_policy="hook-succeeded"))


@DATA_UPGRADES.add("claim-deleted", "single-writer", sample=SINGLE, prepare=add_claim)
def renamed_claim(objects: Objects) -> None:
    objects.pop()
    add_claim(objects, "files")


@DATA_UPGRADES.add(
    "claim-left-behind", "workload-replaced", sample=Sample(kind="StatefulSet", has_claim=True, start=12)
)
def renamed_set(objects: Objects) -> None:
    objects[0]["metadata"]["name"] = "db"


UPGRADES = Flaws(DATA_UPGRADES)


def add_kept_claim(objects: Objects) -> None:
    add_claim(objects)
    objects[-1]["metadata"]["annotations"] = {"helm.sh/resource-policy": "keep"}


@UPGRADES.add("claim-left-behind", "single-writer", sample=SINGLE, prepare=add_kept_claim)
def kept_claim(objects: Objects) -> None:
    renamed_claim(objects)


@UPGRADES.add("data-format", "mount-changed", sample=MEMBERS)
def major_version(objects: Objects) -> None:
    container(objects)["image"] = "busybox:2.0"
    container(objects)["volumeMounts"][0]["subPath"] = "files"


@UPGRADES.add("job-in-service", sample=Sample(budgets=()), prepare=use_port_number)
def migration(objects: Objects) -> None:
    objects.append(job("migrate", LABELS, hook="pre-upgrade"))


def name_the_port(objects: Objects) -> None:
    objects[1]["spec"]["ports"][0]["name"] = "http"


@UPGRADES.add("duplicate-merge-key", prepare=name_the_port)
def second_protocol(objects: Objects) -> None:
    ports = objects[1]["spec"]["ports"]
    ports.append({**ports[0], "name": "quic", "protocol": "UDP"})


def add_autoscaler(objects: Objects) -> None:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    spec = {"scaleTargetRef": target, "minReplicas": 3, "maxReplicas": 9}
    objects.append(manifest("autoscaling/v2", "HorizontalPodAutoscaler", "web", spec=spec))


@UPGRADES.add("replicas-reset", prepare=add_autoscaler)
def autoscaled(objects: Objects) -> None:
    container(objects)["image"] = "busybox:stable"


@UPGRADES.add("service-mismatch", sample=Sample(start=3), prepare=use_port_number)
def moved_port(objects: Objects) -> None:
    container(objects)["ports"][0]["containerPort"] = objects[1]["spec"]["ports"][0]["targetPort"] = 9090


@UPGRADES.add(sample=Sample(start=3))
def moved_named_port(objects: Objects) -> None:
    container(objects)["ports"][0]["containerPort"] = 9090


@UPGRADES.add("service-mismatch", sample=Sample(start=3))
def version_in_selector(objects: Objects) -> None:
    template(objects)["metadata"]["labels"]["version"] = objects[1]["spec"]["selector"]["version"] = "2"


@UPGRADES.add("service-removed")
def renamed_service(objects: Objects) -> None:
    objects[1]["metadata"]["name"] = "shop"


def make_hook(objects: Objects) -> None:
    objects[0]["metadata"]["annotations"] = {"helm.sh/hook": "post-install,post-upgrade"}


@UPGRADES.add("workload-replaced", sample=Sample(start=12), prepare=make_hook)
def server_as_hook(objects: Objects) -> None:
    container(objects)["image"] = "busybox:stable"


@UPGRADES.add("upgrade-stuck")
def too_large(objects: Objects) -> None:
    container(objects)["resources"] = {"requests": {"cpu": "99"}}


# A refusal ends the upgrade of all that share its run.
REFUSED = Flaws()


@REFUSED.add("upgrade-refused")
def changed_selector(objects: Objects) -> None:
    template(objects)["metadata"]["labels"]["tier"] = objects[0]["spec"]["selector"]["matchLabels"][
        "tier"
    ] = "a"


@REFUSED.add("upgrade-refused", sample=MEMBERS)
def larger_template(objects: Objects) -> None:
    objects[0]["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"] = "2Mi"


@REFUSED.add("rollback-refused", sample=SINGLE, prepare=add_claim)
def larger_claim(objects: Objects) -> None:
    objects[-1]["spec"]["resources"]["requests"]["storage"] = "2Gi"
