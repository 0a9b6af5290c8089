"""What `why` says about permissions, nodes, placement and settings, on both sides of each condition."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from kubeclient import resources as r
from tests.hardway.why.applications import (
    CORDONED,
    JOB,
    READY,
    Case,
    aged,
    app,
    check,
    doubtful,
    forbidden,
    in_state,
    mounted,
    named,
    role,
    transient,
    unschedulable,
    webhook,
)
from tests.hardway.why.cluster import (
    BOARDS,
    ago,
    conditions,
    event,
    lease,
    made,
    pod,
)

ACCOUNT = made(r.SERVICEACCOUNTS, "app")
ROLE = role()[1]
CLUSTER_ROLE = made(r.CLUSTERROLES, rules=ROLE["rules"])
SUBJECT = {"kind": "ServiceAccount", "name": "app"}
CALLER = app(READY, forbidden(), spec={"serviceAccountName": "app"})
REQUEST = made(r.CERTIFICATESIGNINGREQUESTS, spec={"signerName": "x.io/a"})
MAP = {"configMap": {"name": "web"}}
FROM_SECRET = [{"secretRef": {"name": "web"}}]
CHANGED = {"creationTimestamp": ago(10)}
SCRIPT = made(r.CONFIGMAPS, data={"run.sh": "#!/bin/sh\r\n"})
SIZED = made(r.NODES, "sized", status={"allocatable": {"cpu": "2", "memory": "1Gi"}})
TAINT = {"key": "gpu", "value": "a", "effect": "NoSchedule"}
CALL = 'failed calling webhook "h": x509: unknown authority'
FULL = "1 Too many pods"


def binding(*subjects: Object, kind: str = "Role", **meta: Any) -> Object:
    return made(r.ROLEBINDINGS, meta=meta, roleRef={"kind": kind, "name": "web"}, subjects=list(subjects))


def granting(**rule: Any) -> list[Object]:
    return [CALLER, binding(SUBJECT), made(r.ROLES, rules=[ROLE["rules"][0] | rule])]


def node(status: Object, **spec: Any) -> Object:
    return made(r.NODES, "m", spec=spec, status=status)


def pending(
    message: str, status: Any = (), owner: Object | None = None, spec: Any = (), **fields: Any
) -> Object:
    return app(unschedulable(message) | dict(status), "", owner, {"nodeName": ""} | dict(spec), **fields)


def requires(**term: Any) -> Object:
    required = {"nodeSelectorTerms": [term]}
    return {"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": required}}}


def by_name(operator: str, name: str) -> Object:
    return requires(matchFields=[{"key": "metadata.name", "operator": operator, "values": [name]}])


def preempted(name: str, uid: str = "gone", **more: Any) -> Object:
    return event(pod({}), "Preempted", "by x on node n", involvedObject={"name": name, "uid": uid}, **more)


def secret(value: str) -> Object:
    return made(r.SECRETS, data={"a": value})


def variables(*pairs: tuple[str, str]) -> list[Object]:
    return [app(READY, env=[{"name": name, "value": value} for name, value in pairs])]


def board(status: Any, *more: Object, **meta: Any) -> list[Object]:
    return [made(BOARDS, meta=meta, status=status), *more]


def migration(message: str = "", **statuses: str) -> list[Object]:
    return [made(r.STORAGEVERSIONMIGRATIONS, status=conditions(message, **statuses))]


def hook(**fields: Any) -> list[Object]:
    configuration, *others = webhook()
    return [configuration | {"webhooks": [configuration["webhooks"][0] | fields]}, *others]


# fmt: off
CASES = [
    # Bindings and accounts
    Case("binding", [binding(SUBJECT), ROLE, ACCOUNT], "", never="Note:"),
    Case("binding of a ClusterRole", [binding(SUBJECT, kind="ClusterRole"), CLUSTER_ROLE, ACCOUNT], ""),
    Case("binding of the wrong kind", [binding(SUBJECT), CLUSTER_ROLE], "Its Role web does not exist"),
    Case("binding of a user", [binding({"kind": "User", "name": "a"}), ROLE], "", never="Note:"),
    Case("missing account", [binding(SUBJECT), ROLE, made(r.NAMESPACES, "default")], "default/app does not"),
    doubtful("missing account among several",
             [binding(SUBJECT, SUBJECT), ROLE, made(r.NAMESPACES, "default")], "default/app does not exist"),
    doubtful("account of an optional component", [binding(SUBJECT | {"namespace": "x"}), ROLE],
             "x/app does not"),
    Case("account in another namespace", [binding(SUBJECT | {"namespace": "x"}), ROLE, ACCOUNT], "x/app",
         "is in the namespace default"),
    Case("built-in binding",
         [binding(SUBJECT, labels={"kubernetes.io/bootstrapping": "rbac-defaults"}), ROLE], "",
         never="Note:"),
    Case("account with a role", [ACCOUNT, binding(SUBJECT), ROLE], "", "has Role web in default."),
    Case("account with a broken binding", [ACCOUNT, binding(SUBJECT)], "Role web does not exist",
         "no effect"),
    Case("account beside a broken binding", [ACCOUNT, binding(SUBJECT | {"name": "x"})], "",
         "No binding refers to"),
    Case("user with the account's name", [ACCOUNT, binding({"kind": "User", "name": "app"})], "",
         "No binding"),
    Case("granted since", granting(), ""),
    Case("granted to a group", [CALLER, binding({"kind": "Group", "name": "system:serviceaccounts"}), ROLE],
         ""),
    Case("granted by a ClusterRole", [CALLER, binding(SUBJECT, kind="ClusterRole"), CLUSTER_ROLE], ""),
    Case("wrong verb", granting(verbs=["get"]), "may not list pods", "whose `verbs` do not cover"),
    Case("wrong verb and resource", granting(verbs=["get"], resources=["x"]), "may not list", never="whose"),
    Case("only some names", granting(resourceNames=["a"]), "may not list", "whose `resourceNames`"),
    Case("near miss of another account",
         [CALLER, binding(SUBJECT | {"name": "x"}), made(r.ROLES, rules=[ROLE["rules"][0] | {"verbs": []}])],
         "may not list", never="whose"),
    Case("unrelated account", [CALLER, binding({**SUBJECT, "name": "x", "namespace": "y"}), ROLE],
         "may not list", never="RoleBinding default/web"),
    Case("anonymous client of a server", [app(READY, 'User "system:anonymous" cannot get')], ""),
    Case("signed request", [REQUEST | {"status": {"certificate": "eA=="}}], ""),
    Case("request without approval", [REQUEST], "has not been approved"),
    Case("approved request", [REQUEST | {"status": conditions(Approved="True")}], "its signer x.io/a"),
    Case("denied request", [REQUEST | {"status": conditions(Denied="True")}], "Denied is True"),
    Case("available APIService", [made(r.APISERVICES, spec={"service": {"namespace": "a", "name": "b"}})],
         ""),
    Case("local APIService", [made(r.APISERVICES, status=conditions(Available="False"))],
         "Available is False"),
    Case("finished migration", migration(Running="False", Succeeded="True"), "", never="Note:"),
    Case("failed migration", migration("denied", Running="False", Failed="True"), "has failed. denied"),
    Case("waiting migration", migration(), "earlier migration"),
    transient("running migration", migration(Running="True"), "still running"),
    Case("stuck migration", migration("transient error: x", Running="True"), "retrying", "Keep the old"),
    # Webhooks
    Case("ignored webhook", hook(failurePolicy="Ignore")[:1], "does not exist", "so the API skips it"),
    Case("required webhook", hook()[:1], "does not exist", never="skips"),
    Case("webhook with a URL", hook(clientConfig={"url": "https://x"}), "", "recent failures of its calls"),
    Case("recent failure", [*hook(), event(JOB, "FailedCreate", CALL, 100)], "cannot be called",
         "`caBundle`"),
    Case("failure before a change", [*hook(), event(JOB, "FailedCreate", CALL, 101)], "", "a new call"),
    Case("other failure", [*hook(), event(JOB, "FailedCreate", "odd")], ""),
    Case("refusal by another webhook", [JOB, event(JOB, "FailedCreate", CALL), hook(name="x")[0]],
         "webhook h cannot be called"),
    Case("unmounted volume", [pod(READY, volumes=[{"name": "v", "configMap": {"name": "web"}}])], "",
         "mounts the volume v", never="may not be healthy"),
    # Custom resources
    Case("no status", board(None), "", "has no status"),
    Case("good phase", board({"phase": "Running"}), "", never="Note:"),
    Case("bad phase", board({"state": "Error", "message": "odd"}), "Its state is Error. odd", "its operator"),
    Case("writer of the status", board({"phase": "Failed"}, managedFields=[
         {"manager": "op", "subresource": "status"}, {"manager": "kubectl"}]), "Failed", "daemon   op"),
    Case("change was seen", board({"observedGeneration": 2, "phase": "Ready"}, generation=2), ""),
    transient("change was not seen", board({"observedGeneration": 1}, generation=2), "has not seen"),
    Case("fresh warning", board(None, event(made(BOARDS), "Odd", "x", 299)), "last event is a warning: Odd"),
    Case("old warning", board(None, event(made(BOARDS), "Odd", "x", 300)), "", "older warnings"),
    Case("warning despite conditions", board(conditions(Ready="True"), event(made(BOARDS), "Odd", "x")), "",
         "A warning 1 s ago: Odd: x"),
    Case("warning before a normal event",
         board(None, event(made(BOARDS), "Odd", "x", 2), event(made(BOARDS), "Fine", "", type="Normal")), ""),
    Case("resolved warning", board(None, event(made(BOARDS), "Odd", "x", 2),
         event(made(BOARDS), "Resolved", "ok: x", 2, type="Normal")), "", never="Odd"),
    Case("warning has returned", board(None, event(made(BOARDS), "Odd", "x", 1),
         event(made(BOARDS), "Resolved", "ok: x", 2, type="Normal")), "Odd"),
    Case("another warning is resolved", board(None, event(made(BOARDS), "Odd", "x", 2),
         event(made(BOARDS), "Resolved", "ok: y", 1, type="Normal")), "", "Odd: x"),
    Case("old warning of a broken object", board({"phase": "Failed"}, event(made(BOARDS), "Odd", "xyz", 999)),
         "Failed", "999 s ago: Odd"),
    Case("too many warnings",
         board({"phase": "Failed"}, *(event(made(BOARDS), f"W{n}", f"m{n}", n) for n in range(6))), "Failed",
         "`hardway story` shows: W5."),
    # Nodes
    Case("own taint", [node(conditions(Ready="True"), taints=[TAINT])], "", "has the taint gpu=a:NoSchedule"),
    Case("built-in taint", [node(conditions(Ready="True"), taints=[TAINT | {"key": "node.kubernetes.io/x"}])],
         "", never="Note:"),
    Case("stuck runtime", [node(conditions("PLEG is not healthy", Ready="False"))],
         "runtime is not responding"),
    Case("not ready", [node(conditions("odd", Ready="False"))], "reports that it is not ready"),
    Case("no route", [node(conditions(Ready="True", NetworkUnavailable="True"))], "no route to its pods"),
    Case("lease is nearly overdue", [node(conditions(Ready="True")), lease("m", 24, "kube-node-lease")], ""),
    Case("lease is overdue", [node(conditions(Ready="True")), lease("m", 25, "kube-node-lease")], "25 s ago"),
    # Placement
    Case("scheduler has stopped", [pending(FULL), lease("kube-scheduler", 99)],
         "kube-scheduler is not running"),
    Case("lease was given up", [pending(FULL), lease("kube-scheduler", 0) | {"spec": {}}],
         "given up the lease"),
    Case("unknown refusal", [pending("odd")], "No node can run it", never="advice"),
    Case("scheduler error", [pending("", in_state("PodScheduled", "False", "SchedulerError"))],
         "attempt has failed"),
    Case("known scheduler error", [pending("", in_state("PodScheduled", "False", "SchedulerError", FULL))],
         "No node can run it", "`maxPods`"),
    Case("node is large enough", [pending("Insufficient cpu", resources={"requests": {"cpu": "2"}}), SIZED],
         "No node", "other pods' requests"),
    Case("memory in MiB", [pending("Insufficient memory", resources={"requests": {"memory": "2Gi"}}), SIZED],
         "No node", "largest node has 1024Mi in total."),
    Case("affinity is quoted",
         [pending("node affinity/selector",
             spec=requires(matchExpressions=[{"key": "a", "operator": "In", "values": ["b", "c"]}]))],
         "No node", "requires a In b,c."),
    Case("only untolerated taints are quoted", [pending("untolerated taint", spec={"tolerations": [TAINT]}),
         node({}, taints=[TAINT, TAINT | {"key": "x", "value": ""}])], "No node", "tolerate x:NoSchedule."),
    Case("tainted by Kubernetes", [pending("had untolerated taint(s)"),
         node({}, taints=[TAINT, TAINT | {"key": "node.kubernetes.io/x"}])], "Node m"),
    Case("its only node is cordoned", [pending("were unschedulable", spec=by_name("In", "n")), CORDONED],
         "cordoned"),
    Case("another node is cordoned", [pending("were unschedulable", spec=by_name("In", "x")), CORDONED],
         "No node"),
    Case("it avoids one node", [pending("Insufficient cpu", spec=by_name("NotIn", "x"))], "No node",
         "add a node"),
    transient("it preempts", [pending(FULL, {"nominatedNodeName": "n"})], "preempted on n"),
    Case("it was preempted", [pending(FULL), preempted("web", "Pod-web")], "Pod web: by x on node n"),
    Case("a bare pod of its name was preempted", [pending(FULL), preempted("web")],
         "No node can run it"),
    Case("its predecessor was preempted", [pending(FULL, owner=JOB), preempted("web")], "predecessor"),
    Case("a pod with a short name was preempted", [pending(FULL, owner=JOB), preempted("other")], "No node"),
    Case("the preemptor was replaced", [pending(FULL), named(pod({}, priority=9), "x"),
         preempted("web", "Pod-web", related={"namespace": "default", "name": "x", "uid": "old"})],
         "Pod default/x preempted web on node n"),
    # Settings that are valid but suspicious
    Case("empty pull secret", [app(READY, spec={"imagePullSecrets": [{}]})], "", never="Note:"),
    Case("script with arguments", [app(READY, command=["sh", "x", "a", "b"])], "", never="Note:"),
    Case("shell uses its arguments", [app(READY, command=["sh", "-c", "echo $1", "a"])], "", never="Note:"),
    doubtful("shell ignores its arguments", [app(READY, command=["sh", "-c", "echo", "a"])], "only `echo`"),
    Case("shell behind another program", [app(READY, command=["env", "sh", "&&"])], "", never="Note:"),
    Case("arguments of the entrypoint", [app(READY, args=["a", "&&"])], "", never="Note:"),
    doubtful("variable is defined later", variables(("A", "$(B)"), ("B", "")), "define B before A"),
    Case("variable is defined twice", variables(("B", ""), ("A", "$(B)"), ("B", "")), "", never="Note:"),
    Case("variable refers to itself", variables(("A", "$(A)")), "", never="Note:"),
    Case("optional map is missing",
         [app(READY, envFrom=[{"configMapRef": {"name": "web", "optional": True}}])], "",
         "The optional ConfigMap web does not exist"),
    Case("optional map exists", [app(READY, envFrom=[{"configMapRef": {"name": "web", "optional": True}}]),
         made(r.CONFIGMAPS)], "", never="Note:"),
    Case("renewed root certificate",
         [app(READY, **mounted("/a", {"configMap": {"name": "kube-root-ca.crt"}})),
             made(r.CONFIGMAPS, "kube-root-ca.crt", meta=CHANGED)], "", never="Note:"),
    Case("changed as it started", [app(READY, **mounted("/a", MAP)), aged(made(r.CONFIGMAPS), 90)], "",
         never="Note"),
    Case("changed volume", [app(READY, **mounted("/a", MAP)), made(r.CONFIGMAPS, meta=CHANGED)], "",
         "read them"),
    doubtful("changed subPathExpr",
         [app(READY, **mounted("/a", MAP, subPathExpr="x")), made(r.CONFIGMAPS, meta=CHANGED)],
         "only when the pod is restarted"),
    Case("subPath of an empty map", [app(READY, **mounted("/a", MAP, subPath="x")), made(r.CONFIGMAPS)], "",
         never="Note:"),
    doubtful("subPath of a renamed key", [app(READY, **mounted("/a", {"secret": {"secretName": "web",
         "items": [
         {"path": "b"}]}}, subPath="a")), secret("")], "The volume has b."),
    doubtful("script that runs", [app(READY, command=["/a/run.sh"], **mounted("/a", MAP)), SCRIPT],
         "Windows"),
    Case("script that does not run", [app(READY, command=["x"], **mounted("/a", MAP)), SCRIPT], "",
         never="Note:"),
    doubtful("secret with a newline", [app(READY, envFrom=FROM_SECRET), secret("eAo=")],
         "ends with a newline"),
    Case("secret with two lines", [app(READY, envFrom=FROM_SECRET), secret("eAp4Cg==")], "", never="Note:"),
    Case("secret with an inner newline", [app(READY, envFrom=FROM_SECRET), secret("eAp4")], "",
         never="Note:"),
    Case("secret in a file", [app(READY, **mounted("/a", {"secret": {"secretName": "web"}})), secret("eAo=")],
         "", never="Note:"),
    Case("unused key of a secret", [app(READY, env=[{"name": "A", "valueFrom": {"secretKeyRef": {
         "name": "web", "key": "b"}}}]), secret("eAo=")], "", never="Note:"),
    Case("unused ConfigMap", [made(r.CONFIGMAPS), app(READY, envFrom=FROM_SECRET)], "", "No pod uses it"),
    doubtful("used Secret", [secret("eAo="), app(READY, envFrom=FROM_SECRET)],
         "use it: web.\nNote: The value"),
]

# fmt: on


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_explanation(case: Case) -> None:
    check(case)
