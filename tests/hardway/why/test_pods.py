"""What `why` says about pods and their containers, on both sides of each condition."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from hardway.why.live import limits
from kubeclient import resources as r
from tests.hardway.why.applications import (
    CREATING,
    READY,
    RUNNING,
    Case,
    aged,
    app,
    check,
    crashed,
    deleted,
    doubtful,
    in_state,
    mounted,
    pod_event,
    transient,
    waiting,
)
from tests.hardway.why.cluster import (
    ago,
    conditions,
    container,
    event,
    made,
    pod,
)
from tests.hardway.why.examples import explained

DONE = {"terminated": {"exitCode": 0, "finishedAt": ago(30)}}
LIMIT = {"limits": {"memory": "1Gi"}}
HOOK = {"postStart": {"exec": {"command": ["false"]}}}
REFUSED = "dial tcp: connection refused"
DOCKER = "docker.io/library"
CLAIM = {"persistentVolumeClaim": {"claimName": "data"}}
MAP = {"configMap": {"name": "web"}}
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"


def running(age: float, **status: Any) -> Object:
    return container(state={"running": {"startedAt": ago(age)}}, **{"restartCount": 0} | status)


def restarted(count: int, age: float = 5, lasted: float = 10, **run: Any) -> Object:
    last = {"exitCode": 1, "startedAt": ago(age + lasted), "finishedAt": ago(age), **run}
    status = running(age, ready=True, restartCount=count, lastState={"terminated": last})
    return status | conditions(Ready="True")


def logging(line: str, code: int = 1, **fields: Any) -> list[Object]:
    return [app(crashed(code), line, **fields)]


def probed(kind: str, message: str, probe: Object, **fields: Any) -> list[Object]:
    """A pod whose probe has failed with this message. The kubelet has killed it, unless for readiness."""
    failure = pod_event("Unhealthy", f"{kind.title()} probe failed: {message}")
    if kind == "readiness":
        return [app(running(99), readinessProbe=probe, **fields), failure]
    kill = pod_event("Killing", f"Container c failed {kind} probe", type="Normal")
    return [app(crashed(137), **{f"{kind}Probe": probe}, **fields), failure, kill]


def initializing(command: str, age: float = 30, **spec: Any) -> Object:
    status = {"phase": "Pending", "initContainerStatuses": running(age)["containerStatuses"]}
    init = [{"name": "c", "command": ["sh", "-c", command]}]
    return pod(status, initContainers=init, containers=[{"name": "main"}], **spec)


def pair(state: Object, policy: str = "Never", **first: Any) -> Object:
    """A pod whose container `c` has this state, while the container `d` is ready."""
    statuses = [{"name": "c", "state": state}, {"name": "d", "state": RUNNING, "ready": True}]
    containers = [{"name": "c", **first}, {"name": "d"}]
    return pod({"containerStatuses": statuses}, containers=containers, restartPolicy=policy)


def pulling(
    image: str, message: str, *more: Object, reason: str = "ErrImagePull", **fields: Any
) -> list[Object]:
    return [app(waiting(reason, message), image=image, **fields), *more]


def node_with(*images: str) -> Object:
    return made(r.NODES, "n", status=conditions(Ready="True") | {"images": [{"names": list(images)}]})


def ending(overdue: float, **fields: Any) -> list[Object]:
    return [deleted(app(READY, **fields), overdue=overdue, deletionGracePeriodSeconds=60)]


def security(**fields: Any) -> Object:
    return {"securityContext": fields}


def tcp(port: int | str = 80, **more: Any) -> Object:
    return {"tcpSocket": {"port": port, **more}}


# fmt: off
CASES = [
    Case("completed", [pod({"phase": "Succeeded"})], "", "It has completed"),
    Case("mirror", [pod(READY, meta={"annotations": {"kubernetes.io/config.mirror": "x"}})], "",
         "static pod"),
    Case("failed without containers", [pod({"phase": "Failed", "message": "odd"})], "It has failed. odd"),
    Case("evicted with code 0", [pod({"phase": "Succeeded"}), event(pod({}), "Evicted", "low")],
         "Evicted. low"),
    Case("reason of a running pod", [pod(READY | {"reason": "NodeLost"})], ""),
    Case("closed gate", [pod(conditions(ContainersReady="True", a="True"),
         readinessGates=[{"conditionType": "a"}, {"conditionType": "b"}])], "not met. b"),
    transient("gate of a starting pod", [pod(CREATING, readinessGates=[{"conditionType": "a"}])], "starting"),
    transient("kubelet has time to report", [aged(pod({"phase": "Pending"}), 30)], "It is starting"),
    Case("kubelet has not reported", [aged(pod({"phase": "Pending"}), 31)], "has not reported"),
    transient("scheduled just now",
              [pod({"phase": "Pending", **in_state("PodScheduled", "True", lastTransitionTime=ago(1))})],
              "start"),
    transient("silent for five minutes", [aged(pod(CREATING), 300)], "It is starting"),
    Case("silent for longer", [aged(pod(CREATING), 301)], "no progress for 301 s"),
    transient("slow pull", [aged(pod(CREATING), 999), pod_event("Pulling", "big", type="Normal")], "start",
              "big"),
    transient("grace period runs", ending(-30), "30 s left", never="preStop"),
    Case("long grace period", ending(-31, lifecycle={"preStop": {"sleep": {}}}), "31 s left", "preStop hook"),
    transient("grace period has just ended", ending(29), "have 0 s left"),
    Case("cannot be terminated", ending(30), "cannot terminate it"),
    transient("deleted before scheduling",
              [deleted(pod({}, nodeName=""), overdue=99, deletionGracePeriodSeconds=1)], "being deleted"),
    # Restarts
    transient("interrupted", [app(container(state={"waiting": {"reason": "ContainerCreating"}},
              lastState={"terminated": {"exitCode": 143, "reason": "Interrupted"}}))], "start", never="143"),
    Case("one crash", [app(restarted(1))], "",
         "restarted 1 time. Its previous run ended 5 s ago with code 1"),
    Case("two crashes", [app(restarted(2))], "exited with code 1"),
    Case("one OOM kill", [app(restarted(1, reason="OOMKilled"))], "node ran out of memory"),
    Case("one failed probe", [app(restarted(1)), pod_event("Killing", "failed liveness probe")], "liveness"),
    Case("about to outlast its crashes", [app(restarted(2, age=19))], "code 1"),
    Case("outlasts its crashes", [app(restarted(2, age=20))], ""),
    Case("crash after a short run", [app(restarted(2, lasted=599))], "code 1"),
    Case("crash after a long run", [app(restarted(2, lasted=600))], ""),
    Case("limit of the pod", [app(crashed(reason="OOMKilled"), spec={"resources": LIMIT})], "limit is 1Gi",
         never="emptyDir"),
    Case("files in memory", [app(crashed(reason="OOMKilled"), resources=LIMIT, spec={"volumes": [
         {"name": "a"}, {"name": "v", "emptyDir": {"medium": "Memory"}}]})], "limit is 1Gi", "count too"),
    Case("lost by the runtime", [app(crashed(reason="Unknown"))], "lost by its runtime"),
    Case("new image after a crash", [app(container(state={"waiting": {"reason": "ErrImagePull"}},
         lastState={"terminated": {"exitCode": 1}}))], "cannot be pulled"),
    Case("kill for another reason", [app(crashed()), pod_event("Killing", "Stopping container")], "code 1"),
    Case("kill of another container",
         [app(crashed()), event(pod({}), "Killing", "failed liveness probe", part="spec.containers{d}")],
         "code 1"),
    Case("kill of an earlier run", [app(crashed()), pod_event("Killing", "failed liveness probe", 31)],
         "code 1"),
    Case("kill of this run", [app(crashed()), pod_event("Killing", "failed liveness probe", 30)], "liveness"),
    Case("only container exits", [app(crashed(0))], "code 0", never="init container"),
    Case("hook error", [app(waiting("PostStartHookError", "bad"), lifecycle=HOOK)], "the hook runs `false`"),
    Case("program exits before its hook", [app(crashed()), pod_event("FailedPostStartHook", "PostStartHook")],
         "code 1", "postStart hook failed", "hook runs"),
    transient("hook runs", [app(CREATING, lifecycle=HOOK), pod_event("Started", "", 29, type="Normal")],
              "start"),
    Case("hook hangs", [app(CREATING, lifecycle=HOOK), pod_event("Started", "", 30)],
         "not returned after 30"),
    transient("no hook", [app(CREATING), pod_event("Started", "", 99, type="Normal")], "It is starting"),
    # Containers that end or wait
    transient("init container begins", [initializing("nc db 1", 29)], "has not exited after 29 s"),
    Case("init container waits for nothing", [initializing("nc db 1")], "Service db, which does not exist"),
    Case("init container waits for localhost", [initializing("nc localhost 1")], "It runs `sh -c nc"),
    Case("init container has host aliases", [initializing("nc db 1", hostAliases=[])], "has not exited"),
    Case("init container waits for a Service", [initializing("nc web 1"), made(r.SERVICES)], "no selector"),
    Case("one of two containers is done", [pair(DONE)], "finished 30 s ago, but d is still running"),
    transient("one container has just ended", [pair({"terminated": {"exitCode": 0, "finishedAt": ago(29)}})],
              "exit"),
    transient("restart rules decide", [pair(DONE, restartPolicyRules=[{}])], "has exited"),
    Case("one container must not restart", [pair(DONE, "Always", restartPolicy="Never")], "has exited",
         "an init"),
    transient("restart rules beside a server",
              [pair(DONE, "Always", restartPolicy="Never", restartPolicyRules=[{}])], "has exited"),
    Case("helper exits in a server's pod", [pair(DONE, "Always")], "code 0", "use an init container"),
    # Probes
    transient("probe is delayed", [app(running(9), readinessProbe={"initialDelaySeconds": 10})], "not ready",
              "10 s"),
    transient("probe begins", [app(running(10), readinessProbe={"initialDelaySeconds": 10})], "",
              never="after"),
    transient("probe has time", [app(running(59), readinessProbe={})], "is not ready"),
    Case("probe has had time", [app(running(60), readinessProbe={})], "is not ready"),
    Case("startup probe fails",
         [app(running(9), startupProbe=tcp()), pod_event("Unhealthy", f"Startup probe failed: {REFUSED}")],
         "not ready", "raise `failureThreshold`"),
    transient("startup probe has passed", [app(running(9, started=True), startupProbe=tcp()),
              pod_event("Unhealthy", f"Startup probe failed: {REFUSED}")], "not ready"),
    Case("readiness is refused", probed("readiness", REFUSED, tcp()), "not ready", "Nothing listens",
         "allows"),
    Case("liveness is refused", probed("liveness", REFUSED, tcp()), "liveness", "30 s for startup"),
    Case("liveness after a startup probe", probed("liveness", REFUSED, tcp(), startupProbe={}), "liveness",
         never="allows"),
    Case("probe of localhost", probed("readiness", REFUSED, tcp(host="localhost")), "ready", "Remove `host`"),
    Case("probe of localhost on the node's network",
         probed("readiness", REFUSED, tcp(host="localhost"), spec={"hostNetwork": True}), "ready", "Nothing"),
    Case("probe of another port", probed("readiness", REFUSED, tcp(), ports=[{"containerPort": 1}]), "ready",
         "uses port 80, but the container declares 1"),
    Case("probe of the declared port", probed("readiness", REFUSED, tcp(1), ports=[{"containerPort": 1}]),
         "ready", "Nothing listens"),
    Case("probe of a named port", probed("readiness", REFUSED, tcp("a"), ports=[{"containerPort": 1}]),
         "ready", "Nothing listens"),
    Case("command is refused", probed("readiness", REFUSED, {"exec": {"command": ["x"]}}), "ready",
         "runs `x`"),
    Case("unknown failure of a probe", probed("readiness", "odd", tcp()), "ready", never="advice"),
    # Images
    Case("never pull", pulling("x", "", reason="ErrImageNeverPull"), "pulled", "forbids a pull",
         "The node has"),
    Case("other tag", pulling("x:2", "not found", node_with(f"{DOCKER}/x:1", f"{DOCKER}/y:1")), "pulled",
         "The node has x:1."),
    Case("unknown error", pulling("x:2", "odd", node_with(f"{DOCKER}/x:1")), "pulled", never="advice"),
    Case("present and always pulled",
         pulling("x:1", "odd", node_with(f"{DOCKER}/x:1"), imagePullPolicy="Always"), "pulled",
         "IfNotPresent", never="load"),
    Case("present and always pulled offline",
         pulling("x:1", "no such host", node_with(f"{DOCKER}/x:1"), imagePullPolicy="Always"), "pulled",
         "load IMAGE"),
    Case("present and not pulled", pulling("x:1", "not found", node_with(f"{DOCKER}/x:1")), "pulled",
         "no such image", "The node has"),
    Case("absent and always pulled", pulling("x:1", "not found", imagePullPolicy="Always"), "pulled",
         "no such"),
    Case("event has the cause",
         pulling("x:1", "Back-off", pod_event("Failed", "cannot pull x:1: x509: no", 9),
             pod_event("Failed", "pull x:1 BackOff", 3), pod_event("Failed", "pull y", 2),
             pod_event("Failed", "x:1")), "x509"),
    Case("registry is unreachable", pulling("a.io/x", "no such host"), "pulled", "cannot reach a.io",
         "is offline"),
    Case("offline", pulling("a.io/x", "lookup a.io on [::1]:53", node_with("a.io/y:1", "a.io/y@sha256:1",
         "hardway.internal/z:1")), "offline", "the node's images (a.io/y:1), nginx"),
    Case("local registry", pulling("localhost:5/x", "lookup x on [::1]:53"), "pulled", "node itself",
         "offline"),
    Case("private image", pulling("x", "unauthorized"), "pulled", "set `imagePullSecrets`"),
    Case("pull secret came late", pulling("x", "unauthorized", made(r.SERVICEACCOUNTS, imagePullSecrets=[{}]),
         spec={"serviceAccountName": "web"}), "pulled", "Recreate the pod"),
    Case("pull secret of another type", pulling("x", "unauthorized", made(r.SECRETS, type="Opaque"),
         spec={"imagePullSecrets": [{"name": "web"}]}), "pulled", "has the type Opaque"),
    Case("wrong login", pulling("x", "unauthorized", made(r.SECRETS, type="kubernetes.io/dockercfg"),
         spec={"imagePullSecrets": [{"name": "web"}]}), "pulled", "valid credentials", "does not exist"),
    Case("ConfigMap exists now", [app(waiting("X", 'configmap "web" not found')), made(r.CONFIGMAPS)],
         "incomplete", "exists now"),
    Case("script is not executable",
         [app(waiting("X", 'exec: "/a/x": permission denied'), **mounted("/a", MAP))], "cannot be started",
         "defaultMode: 0755"),
    Case("program in a claim", [app(waiting("X", 'exec: "/a/x": permission denied'), **mounted("/a", CLAIM))],
         "cannot be started", "may execute"),
    Case("program beside a volume", [app(waiting("X", 'exec: "/ab": no such file'), **mounted("/a", MAP))],
         "cannot be started", "Check `command`"),
    # Logs
    Case("port is taken in a single container", logging("error: address in use"), "code 1", never="share"),
    Case("port is taken on the node", logging("address already in use", spec={"hostNetwork": True}), "code 1",
         "shares the node's ports"),
    Case("socket file", logging("bind /a/s: permission denied"), "code 1", never="1024"),
    Case("no token", logging(f"error: open {ACCOUNT}/token"), "code 1", "The pod has no token"),
    Case("has a token", logging(f"error: open {ACCOUNT}/token", **mounted(ACCOUNT, {})), "code 1",
         never="no token"),
    Case("chown as root", logging("chown: not permitted"), "code 1", "last log lines"),
    Case("chown without capabilities",
         logging("chown: not permitted", **security(capabilities={"drop": ["ALL"]})), "code 1",
         "lacks the capability CHOWN. It drops ALL"),
    Case("another forbidden operation", logging("ping: not permitted", **security(runAsUser=1)), "code 1",
         never="owners"),
    Case("locked claim without another pod", logging("error: locked", **mounted("/a", CLAIM)), "code 1",
         never="`Recreate`"),
    Case("lock without a claim", logging("error: locked", **mounted("/a", MAP)), "code 1",
         never="`Recreate`"),
    Case("ConfigMap is a directory", logging("/a: is a directory", **mounted("/a", MAP)), "code 1",
         "`subPath`"),
    Case("claim is a directory", logging("/a: is a directory", **mounted("/a", CLAIM)), "code 1", "last log"),
    Case("file of the node", logging("/a/x: no such file", **mounted("/a", {"hostPath": {}})), "code 1",
         "come from the node n.", "keys"),
    Case("full volume", logging("/a/x: no space left", **mounted("/a", CLAIM)), "code 1",
         "no space left in the"),
    Case("full image", logging("/b: no space left", **mounted("/a", CLAIM)), "code 1", "last log lines"),
    Case("read-only mount", logging("/a: read-only file system", **mounted("/a", CLAIM, readOnly=True)),
         "code 1", "`readOnly: true`"),
    Case("read-only disk", logging("/a: read-only file system", **mounted("/a", CLAIM)), "code 1",
         "last log"),
    Case("read-only for no known reason", logging("/a: read-only file system"), "code 1", "last log lines"),
    Case("read-only root", logging("read-only file system", **security(readOnlyRootFilesystem=True)),
         "code 1", "where it writes."),
    Case("not executable", logging("/a/x: permission denied", 126), "code 126", "Make /a/x executable"),
    Case("not executable in a claim", logging("/a/x: permission denied", 126, **mounted("/a", CLAIM)), "126",
         "Make"),
    Case("root is denied", logging("/a: permission denied", **security(runAsUser=0), **mounted("/a", CLAIM)),
         "code 1", "last log lines"),
    Case("unknown user is denied", logging("/a: permission denied"), "code 1", "not in a volume"),
    Case("non-root user is denied", logging("/a: permission denied", **security(runAsNonRoot=True)), "code 1",
         "The image's user has no access to /a"),
    Case("denied in a ConfigMap", logging("/a: permission denied", **mounted("/a", MAP)), "1",
         "`defaultMode`"),
    Case("denied in a hostPath", logging("/a: permission denied", **mounted("/a", {"hostPath": {}})),
         "code 1", "Change its owner"),
    Case("denied despite fsGroup",
         logging("/a: permission denied", **security(fsGroup=1), **mounted("/a", CLAIM)), "code 1",
         "Change its owner"),
    doubtful("error of a ready pod", [app(READY, "error: odd")], "this error: error: odd", "odd ("),
    doubtful("known error of a ready pod", [app(READY, "exec format error")], "(The program was built"),
]

# fmt: on


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_explanation(case: Case) -> None:
    check(case)


def test_the_check_of_limits_recognises_a_hanging_init_container_by_its_wording() -> None:
    assert limits.SLOW.search(explained([initializing("sleep 1000")]).chain[-1].title)
