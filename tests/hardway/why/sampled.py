"""The rows of test_reports.py for 40 reports that were drawn by a fixed rule after the rules were written.

Where only a connection or a kubelet's metrics show the cause, a row has what the API shows, and test_live.py
has the rest.
"""

from __future__ import annotations

from typing import Any

from apimachinery.objects import Object
from hardway.why.ingresses import OURS
from kubeclient import resources as r
from tests.hardway.why.applications import (
    CREATING,
    DEPLOYMENT,
    READY,
    REPLICA_SET,
    RUNNING,
    Case,
    app,
    autoscaler,
    crashed,
    doubtful,
    forbidden,
    named,
    pod_event,
    unschedulable,
    waiting,
)
from tests.hardway.why.cluster import APP, BOARDS, ago, conditions, container, event, made, pod, workload

UNREADY = conditions(Ready="False") | container(state=RUNNING, restartCount=0)
IN_INIT = {"phase": "Pending", "initContainerStatuses": [{"name": "setup", "state": RUNNING}]}
FAILED = {"phase": "Failed", **container(state={"terminated": {"exitCode": 1}}, restartCount=0)}
EVICTED = {
    "phase": "Succeeded",
    "reason": "Evicted",
    "message": "Pod ephemeral local storage usage exceeds the total limit of containers 5Mi.",
}
REJECTED = {
    "phase": "Failed",
    "reason": "SysctlForbidden",
    "message": 'Pod was rejected: forbidden sysctl: "a"',
}
MEMBERS = workload(r.STATEFULSETS, status={"updateRevision": "new", "replicas": 1}, replicas=3)
CRON = made(r.CRONJOBS, spec={"schedule": "* * * * *"})
CRON_RUN = workload(r.JOBS, CRON, conditions(Failed="True"))
ENDPOINTS = made(r.ENDPOINTSLICES, meta={"labels": {"kubernetes.io/service-name": "web"}}, endpoints=[{}])
CLASS = made(r.INGRESSCLASSES, "hardway", spec={"controller": OURS})
DELETED = {"deletionTimestamp": ago(600)}
ELSEWHERE = {"namespace": "other"}
CLAIMED = [{"name": "v", "persistentVolumeClaim": {"claimName": "web"}}]
CLAIM = made(
    r.PERSISTENTVOLUMECLAIMS, spec={"storageClassName": "web", "resources": {"requests": {"storage": "1Gi"}}}
)
MANUAL = made(r.STORAGECLASSES, provisioner="kubernetes.io/no-provisioner", volumeBindingMode="Immediate")
KILLED = pod_event("Killing", "Container c failed liveness probe, will be restarted")
LATE = pod_event("Unhealthy", "Liveness probe failed: context deadline exceeded")


def service(port: int = 80, selector: Object = APP, **spec: Any) -> Object:
    usual = {"selector": selector, "clusterIP": "10.32.0.9", "ports": [{"port": port, "targetPort": 8080}]}
    return made(r.SERVICES, spec=usual | spec)


def ingress(port: int = 80, service_port: int = 80, **spec: Any) -> list[Object]:
    """An Ingress, with a Service and a ready pod behind it."""
    backend = {"service": {"name": "web", "port": {"number": port}}}
    status = {"loadBalancer": {"ingress": [{"ip": "127.0.0.9"}]}}
    obj = made(
        r.INGRESSES, spec={"ingressClassName": "hardway", "defaultBackend": backend} | spec, status=status
    )
    return [obj, CLASS, service(service_port), ENDPOINTS, app(READY)]


def scaler(used: int, **spec: Any) -> list[Object]:
    """A working autoscaler whose pods use this percentage of their memory requests. Its target is 70%."""
    obj = autoscaler("ScalingActive", "ValidMetricFound", status="True")
    obj["spec"] |= {
        "metrics": [{"resource": {"name": "memory", "target": {"averageUtilization": 70}}}],
        **spec,
    }
    obj["status"]["currentMetrics"] = [{"resource": {"current": {"averageUtilization": used}}}]
    return [obj, DEPLOYMENT, REPLICA_SET, app(READY, owner=REPLICA_SET)]


def member(status: Object, ordinal: int = 0, revision: str = "old") -> Object:
    labels = APP | {"controller-revision-hash": revision}
    return named(pod(status, MEMBERS), f"web-{ordinal}", labels=labels)


def deployed(status: Object, log: str = "", **fields: Any) -> list[Object]:
    """A Deployment with one pod."""
    return [DEPLOYMENT, REPLICA_SET, app(status, log, REPLICA_SET, **fields)]


def unplaced(message: str, **spec: Any) -> Object:
    return pod(unschedulable(message), nodeName="", **spec)


# fmt: off
SAMPLED = [
    Case("An Ingress gives only 404 (nginx/kubernetes-ingress#533)",
         ingress(ingressClassName="edge"), "class edge does not exist"),
    Case("The pods of a new version crash (kubernetes/kubernetes#24726)",
         deployed(crashed(), "fatal: unknown key"), "fatal: unknown key"),
    Case("A Service's name resolves, but gets no reply to ping (heptio/aws-quickstart#259)",
         [service(8080), ENDPOINTS, app(READY)], "", "`ping` cannot test a Service"),
    Case("A Job has failed, and left no pod (kubernetes/kubernetes#97840)",
         [workload(r.JOBS, status={"conditions": [
             {"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded"}
         ]}, template={"spec": {"restartPolicy": "OnFailure"}})],
         "BackoffLimitExceeded", "`restartPolicy: Never` keeps failed pods"),
    Case("A StatefulSet goes on crashing after a correction (kubernetes/kubernetes#60164)",
         [MEMBERS, member(crashed(), 1), member(crashed()), member(READY, 2)],
         "old template", "kubectl delete pod web-0 web-1 -n"),
    Case("A server hangs from time to time, and is restarted (DMTF/Redfish-Mockup-Server#77)",
         [*deployed(crashed(137)), KILLED, LATE], "liveness probe fails"),
    Case("An autoscaler adds no pod just above its target (stackoverflow.com/a/79207559)",
         scaler(71), "", "within the default tolerance of 10%"),
    Case("An autoscaler does nothing under load (k3s-io/k3s#563)",
         [autoscaler("ScalingActive", "FailedGetResourceMetric", "missing request for cpu in container c")],
         "no request for cpu"),
    Case("A pod responds at its address, but not through its Service (kubernetes/kubernetes#112481)",
         [service(), pod(READY, meta={"labels": {}}, hostNetwork=True)], "no pod matches its selector"),
    Case("A CronJob that cleans up pods fails (wernight/docker-kubectl#17)",
         [CRON, CRON_RUN, app(FAILED, "error: no name was given", CRON_RUN, {"restartPolicy": "Never"})],
         "no name was given"),
    Case("The members of a StatefulSet crash, and the last never starts (kubernetes/kubernetes#54478)",
         [MEMBERS, member(crashed(), revision="new")], "exited with code 1", "podManagementPolicy: Parallel"),
    Case("A script that exits on purpose ends in CrashLoopBackOff (kubernetes/kubernetes#50962)",
         deployed(crashed(0)), "exited with code 0", "use a Job"),
    Case("A cluster IP gets no reply to ping (kubernetes/kubernetes#28144)",
         [service(6379), ENDPOINTS, app(READY)], "", "forwards only its ports (6379)"),
    Case("A chart's pod crashes until it gets a role (helm/charts#5493)",
         deployed(crashed(2), forbidden()), "may not list pods"),
    Case("The pods of a DaemonSet stay Pending (MoJo2600/pihole-kubernetes#180)",
         [unplaced("1 node(s) didn't have free ports for the requested pod ports")],
         "free ports", "`hostPort`"),
    Case("A new chart with an old image is never ready (scylladb/scylla-operator#388)",
         [app(UNREADY),
          pod_event("Unhealthy", "Readiness probe failed: HTTP probe failed with statuscode: 404")],
         "404", "does not serve the probe's `path`"),
    Case("A daemon is restarted whenever its dependency is slow (gitpod-io/gitpod#5250)",
         [app(crashed(137)), KILLED, LATE], "liveness probe fails", "`timeoutSeconds`, which is 1."),
    Case("An init container with little memory never ends (orbstack/orbstack#1520)",
         [pod(IN_INIT, initContainers=[{"name": "setup"}])], "setup has not exited"),
    Case("A pod shows CreateContainerConfigError (shieldworks/aegis#293)",
         deployed(waiting("CreateContainerConfigError", "couldn't find key VALUE in Secret default/s")),
         "key VALUE", "Add the key VALUE"),
    Case("A file of the node cannot be mounted (kubernetes/kubernetes#105429)",
         [app(CREATING), pod_event("FailedMount", "hostPath type check failed: /etc/a is not a file")],
         "is not a file", "on the pod's node"),
    Case("A release candidate cannot be pulled (mattmattox/drain-node-on-crash#7)",
         deployed(waiting("ErrImagePull", "manifest unknown")), "cannot be pulled", "the tag"),
    Case("A Deployment creates hundreds of failed pods (kubernetes/kubernetes#72593)",
         deployed(REJECTED), "forbidden sysctl", "allowedUnsafeSysctls"),
    Case("A Service gets no endpoints (kubernetes/kubernetes#7341)",
         [service(selector={"app": "we"}), app(READY)], "pod web with app=web"),
    Case("An Ingress returns 503 for a pod that is short of CPU (vmware-archive/kube-prod-runtime#733)",
         ingress(), ""),
    Case("A chart's Ingress uses the port of another Service (castledio/castled#148)",
         ingress(service_port=3000), "has no port 80. It has 3000"),
    Case("A program does not find the database in its own pod (zulip/docker-zulip#108)",
         deployed(crashed(), "bad address 'database'"), "bad address 'database'"),
    Case("A busy server is restarted (owkin/charts#50)",
         [*deployed(crashed(137), livenessProbe={"timeoutSeconds": 5}), KILLED, LATE],
         "liveness probe fails", "`timeoutSeconds`, which is 5."),
    Case("A pod does not find a claim that exists (helm/charts#19917)",
         [unplaced('persistentvolumeclaim "web" not found', volumes=CLAIMED),
          named(CLAIM, "web", **ELSEWHERE)],
         "claim web does not exist", "in the namespace other"),
    Case("An entrypoint cannot change owners, although fsGroup is set (nats-nui/k8s#6)",
         deployed(crashed(), "chown: /db: Operation not permitted",
                  spec={"securityContext": {"runAsUser": 1000, "fsGroup": 1000}}),
         "not permitted", "Set `runAsUser`", never="fsGroup"),
    Case("An evicted pod looks as if it had completed (kubernetes/kubernetes#141483)",
         [pod(EVICTED)], "Evicted", "`ephemeral-storage` limit"),
    Case("No release takes effect after one with a wrong image (wellCh4n/oops#94)",
         [MEMBERS, member(waiting("ErrImagePull", "not found"))], "old template", "delete pod web-0 -n"),
    Case("An Ingress serves the default certificate (kubernetes/minikube#1701)",
         [*ingress(tls=[{"secretName": "tls"}]), made(r.SECRETS, "tls", meta=ELSEWHERE)],
         "in the namespace other"),
    Case("A namespace stays after its operator is removed (opendatahub-io/opendatahub-operator#140)",
         [made(r.NAMESPACES, "default", meta=DELETED, spec={"finalizers": ["kubernetes"]},
               status=conditions("remaining: boards.example.com has 1 resource instances",
                                 NamespaceContentRemaining="True")),
          made(BOARDS, meta=DELETED | {"finalizers": ["example.com/board"]})],
         "finalizer example.com/board"),
    Case("A server reads a URL where it expects its port (verdaccio/charts#77)",
         deployed(crashed(0), "warn --- invalid address - http://0.0.0.0:tcp://10.32.0.9:4873"),
         "invalid address", "`enableServiceLinks: false`"),
    Case("All pods of a chart stay Pending (liwenhe1993/charts#1)",
         [unplaced("2 node(s) didn't match Pod's node affinity/selector", nodeSelector={"db": "true"})],
         "selector", "It requires db=true"),
    Case("A manifest names an image that was never pushed (cloudflare/origin-ca-issuer#8)",
         deployed(waiting("ErrImagePull", "issuer:latest: not found")), "not found", "no such image"),
    Case("A Deployment gets no pods in a restricted namespace (redhat-developer/odo#6847)",
         [DEPLOYMENT, REPLICA_SET,
          event(REPLICA_SET, "FailedCreate", 'forbidden: violates PodSecurity "restricted:latest": a')],
         "PodSecurity level restricted"),
    Case("An Ingress uses the container's port (wso2/cellery-samples#170)",
         ingress(8080), "has no port 8080", "not its `targetPort`"),
    doubtful("A program is given the name of the database's Deployment (QT-DevOps/DevOpsIssues#923)",
             deployed(READY, "bad address 'mysql-deploy'"), "this error: bad address 'mysql-deploy'"),
    Case("All claims of a chart stay Pending (BorisPolonsky/dify-helm#37)",
         [unplaced("2 node(s) didn't find available persistent volumes to bind", volumes=CLAIMED),
          CLAIM, MANUAL],
         "No free volume fits"),
]
# fmt: on
