"""`why` connects an error in a log to the objects that explain it, and gives no advice without them."""

from __future__ import annotations

import base64
from dataclasses import replace
from typing import Any, cast

import pytest

from apimachinery.api import Pod
from apimachinery.objects import Object
from hardway.probes.names import see_why, unresolved
from hardway.status.report import Report
from hardway.why import components as by
from hardway.why import referrals, rules, variables
from hardway.why.chain import Explanation, Step
from hardway.why.live import dependencies
from hardway.why.terminal import Reader
from kubeclient import resources as r
from tests.hardway.probes.objects import CLIENT, FAR
from tests.hardway.why.applications import (
    READY,
    RUNNING,
    Case,
    app,
    check,
    crashed,
    doubtful,
    mounted,
    named,
    pod_event,
    unschedulable,
    waiting,
)
from tests.hardway.why.cluster import FakeApi, ago, container, made, pod, reader
from tests.hardway.why.network import WORLD, Network, with_container

MAP, CLAIM = {"configMap": {"name": "web"}}, {"persistentVolumeClaim": {"claimName": "web"}}
SETTINGS = made(r.CONFIGMAPS, data={"app.yaml": "a: b", "DB_URL": "db"})
DOTENV = made(r.CONFIGMAPS, data={"app.env": "DB_URL=db\nDEBUG=1"})
FROM_MAP = [{"configMapRef": {"name": "web"}}]
NO_URL, NO_FILE = "KeyError: 'DB_URL'", "open /config/app.yaml: no such file or directory"
USER = {"securityContext": {"runAsUser": 1000}}
BOUND = made(r.PERSISTENTVOLUMECLAIMS, spec={"volumeName": "web"})
ON_NODE = made(r.PERSISTENTVOLUMES, spec={"hostPath": {"path": "/a"}})
PORTS = [{"containerPort": 80, "hostPort": 80}]
CONFLICT = "Its host port 80 is not open at the address in the topology: port 8080 is in use"
GENERIC = "Check the container's last log lines"


def secret(**data: str) -> Object:
    return made(r.SECRETS, data={k: base64.b64encode(v.encode()).decode() for k, v in data.items()})


def env(**values: str) -> list[Object]:
    return [{"name": name, "value": value} for name, value in values.items()]


def crash(name: str, log: str, says: str, *others: Object, **fields: Any) -> Case:
    return Case(name, [app(crashed(), log, **fields), *others], "code 1", says)


# fmt: off
CASES = [
    crash("variable", NO_URL, "do not set DB_URL. Add it."),
    crash("variable before a help text", "You must specify DB_URL\n" + "help\n" * 9, "do not set DB_URL"),
    crash("empty variable", "DB_URL is required", "to an empty value", env=env(DB_URL="")),
    crash("misspelt variable", NO_URL, "They set db_url", env=env(db_url="a")),
    crash("variable in a ConfigMap", NO_URL, "ConfigMap web has that key. Refer", SETTINGS),
    crash("variable as a file", NO_URL, "mounted as files", SETTINGS, **mounted("/a", MAP)),
    crash("variable inside a value", NO_URL, "a line in the value of app.env", DOTENV, envFrom=FROM_MAP),
    crash("variable that is set", NO_URL, GENERIC, SETTINGS, envFrom=FROM_MAP),
    crash("error code", "Error [ERR_MISSING_ARGS]: a must be specified", GENERIC),
    crash("unexpanded variable", "invalid host ${DB}", "as plain text", env=env(URL="a://${DB}")),
    crash("file in an unused ConfigMap", NO_FILE, "has the key app.yaml, but is not mounted", SETTINGS),
    crash("file at another path", NO_FILE, "that file at /etc/app/app.yaml", SETTINGS,
          **mounted("/etc/app", MAP)),
    crash("relative file", "cannot find 'app.yaml'", "at /a/app.yaml", SETTINGS, **mounted("/a", MAP)),
    crash("replaced mount point", "mv: /a/b: Device or resource busy", "cannot be removed or replaced",
          **mounted("/a/b", MAP, subPath="b")),
    crash("key that all can read", "error: /a/key: permissions are too open", "`defaultMode`",
          **mounted("/a", MAP)),
    crash("hostPath of another user", "/a/b: permission denied", "`fsGroup` has no effect", BOUND, ON_NODE,
          **mounted("/a", CLAIM), **USER),
    crash("sysctl", "/proc/sys/vm/a: Read-only file system", "Only a privileged container"),
    crash("argument", "unknown flag: --old\n" + "usage\n" * 9, "rejects `--old`", args=["--old=1"]),
    crash("two words in one argument", "unknown flag: --port 80", "is one argument", args=["--port 80"]),
    crash("argument from elsewhere", "unknown flag: --old", GENERIC, args=["--older"]),
    crash("capability", "iptables: Operation not permitted", "lacks the capability NET_ADMIN"),
    crash("capability that it has", "iptables: Operation not permitted", GENERIC,
          securityContext={"capabilities": {"add": ["NET_ADMIN"]}}),
    crash("old API version", 'no matches for kind "Ingress" in version "extensions/v1beta1"',
          "as networking.k8s.io/v1"),
    crash("missing CRD", 'no matches for kind "Cat" in version "pets.io/v1"', "CustomResourceDefinition"),
    crash("rejected login", "password authentication failed", GENERIC),
    crash("password with a newline", "password authentication failed", "advice   The value of PW",
          secret(PW="a\n"), envFrom=[{"secretRef": {"name": "web"}}]),
    crash("locked by another pod", "error: cannot lock", "Pod old uses the same claim",
          named(app(READY, **mounted("/a", CLAIM)), "old"), **mounted("/a", CLAIM)),
    crash("mistake beside a crash", "", "advice   In container c, `sh -c`", command=["sh", "-c", "a", "b"]),
    Case("heap above the limit", [app(crashed(137, reason="OOMKilled"), env=env(OPTS="-Xmx1g"),
         resources={"limits": {"memory": "512Mi"}})], "512Mi", "`-Xmx1g` lets the heap"),
    Case("pull secret for another server", [app(waiting("ErrImagePull", "401 Unauthorized"),
         image="a.example/b",
         spec={"imagePullSecrets": [{"name": "web"}]}), secret(config='{"auths": {"b.example": {}}}')
         | {"type": "kubernetes.io/dockerconfigjson"}], "Unauthorized", "no entry for the server a.example"),
    crash("syntax of bash", "sh: 4: [[: not found", "syntax of bash"),
    crash("IPv6 address", "bind() to [::1]:80 failed (Cannot assign requested address)", "IPv6 address"),
    crash("error in a mounted file", "[emerg] unknown directive in /a/app.yaml:1", "comes from ConfigMap web",
          SETTINGS, **mounted("/a", MAP)),
    Case("claim without a class", [made(r.PERSISTENTVOLUMECLAIMS, spec={})], "no Storage", "as the default"),
    Case("claim that refuses a class", [made(r.PERSISTENTVOLUMECLAIMS, spec={"storageClassName": ""})],
         "no Storage", "Recreate the claim", never="mark a class"),
    # Ready pods
    doubtful("another user", [app(READY, 'pods is forbidden: User "me" cannot list resource "pods"')],
             "does not let the user me list pods"),
    doubtful("claim in a temporary folder", [app(READY, **mounted("/a", CLAIM)), BOUND,
             ON_NODE | {"spec": {"hostPath": {"path": "/tmp/a"}}}], "a reboot usually clears"),
    doubtful("server that has completed", [app({"phase": "Succeeded"}, ports=PORTS)], "in the foreground"),
    doubtful("shell reference", [app(READY, env=env(A="a", B="$A"))], "Write `$(A)`"),
    doubtful("unknown reference", [app(READY, env=env(B="$(A)"))], "does not set A"),
    Case("reference to a Service", [app(READY, env=env(B="$(DB_SERVICE_HOST)"))], ""),
    doubtful("file as a variable", [app(READY, envFrom=FROM_MAP), DOTENV], "`--from-env-file`"),
    doubtful("directory for a file", [app(READY, **mounted("/a/app.yaml", MAP)), SETTINGS], "`subPath: app"),
    doubtful("database without a volume", [app(READY, image="mysql:8")], "no volume at /var/lib/mysql"),
    doubtful("claim at another path", [app(READY, image="mongo", **mounted("/mongo", CLAIM))], "and move"),
    Case("database with PGDATA", [app(READY, image="postgres:16", env=env(PGDATA="/a/b"),
         **mounted("/a", CLAIM))], ""),
    Case("restart without a volume", [app(READY | container(state=RUNNING, ready=True))], "", "has lost any"),
    Case("missing icon", [app(READY, 'open() "/a/favicon.ico" failed: No such file', **mounted("/a", MAP))],
         ""),
    doubtful("Service that misses the pod", [app(READY), made(r.SERVICES,
         spec={"selector": {"name": "web"}})],
             "Service web selects no pod"),
    doubtful("probe that fails at times", [app(READY), pod_event("Unhealthy", "probe timed out")],
         "timed out"),
    # Host ports
    Case("taken by a pod", [app(unschedulable("2 node(s) didn't have free ports"), ports=PORTS,
         spec={"nodeName": ""}), named(app(READY, ports=PORTS), "old")], "free ports",
         "default/old has the port"),
    Case("taken on the machine", [app(READY), pod_event("PortConflict", CONFLICT)], "8080 is in use",
         "listenPort"),
    Case("free again", [app(READY), pod_event("PortConflict", CONFLICT, 9),
         pod_event("Resolved", f"the warning is withdrawn: {CONFLICT}", type="Normal")], ""),
]
# fmt: on


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_explanation(case: Case) -> None:
    check(case)


def test_hosts_are_taken_from_config_maps_but_not_from_secrets() -> None:
    sources = [*FROM_MAP, {"secretRef": {"name": "web"}}]
    objects = [made(r.CONFIGMAPS, data={"TO": "far"}), secret(URL="http://hidden")]
    client = app(READY, envFrom=sources, command=["sh", "-c", "nc -z $TO 80"])
    found: Any = reader(objects).ask(lambda cluster: variables.resolved(cluster, client))
    assert list(map(str, dependencies.configured(WORLD, found))) == ["far:80"]


@pytest.mark.parametrize(
    ("url", "log", "cause"),
    [
        ("http://naer", "bad address 'naer'", "but it has near"),
        ("http://far:8080", "connection refused", "has no port 8080"),
        ("http://localhost:80", "localhost:80: connection refused", "the pod itself"),
        ("http://naer", "", ""),
        ("http://far", "connection refused", ""),
    ],
)
def test_the_objects_explain_the_errors_of_a_terminated_pod(url: str, log: str, cause: str) -> None:
    client = with_container(CLIENT, args=[url]) | {"status": CLIENT["status"] | {"phase": "Failed"}}
    services: Any = [{**each, "spec": each["spec"] | {"selector": {"a": "b"}}} for each in WORLD.services]
    network = Network(pytest.fail, replace(WORLD, pods=[client, FAR], services=services))  # type: ignore[arg-type]
    outcome = dependencies.of_pod(network.seen, client, lambda _: [log], network.extend, is_broken=True)
    assert [cause in each.title for each in outcome.causes] == [True] * bool(cause)


SERVICE, SEE = made(r.SERVICES, "db", meta={"creationTimestamp": ago(5)}), see_why("service", "default/db")
BROKEN = Explanation(SERVICE, [Step(SERVICE, "no pod matches", by.SLICES, advice="Correct it.")], [])
REFERRING = Explanation(pod(READY), [Step(pod(READY), "no endpoint", by.SLICES, advice=SEE)], [])


def test_a_referral_continues_the_chain() -> None:
    chain = referrals.follow(REFERRING, lambda *name: {("service/db", "default"): BROKEN}[name]).chain
    assert [each.title for each in chain] == ["no endpoint", "no pod matches"]


def test_a_referral_in_a_failed_check_is_replaced_by_its_cause() -> None:
    text = f"No endpoint. {SEE}"
    found = referrals.follow(Explanation(pod(READY), [], [text], failed=[text]), lambda *_: BROKEN)
    assert found.state == "unknown" and found.notes == ["No endpoint. no pod matches. Correct it."]


def test_referrals_that_form_a_loop_end() -> None:
    loop = replace(BROKEN, chain=REFERRING.chain)
    assert len(referrals.follow(REFERRING, lambda *_: loop).chain) == 2


def test_a_peer_without_an_address_is_referred_to() -> None:
    peer: Any = FAR | {"spec": FAR["spec"] | {"hostname": "far", "subdomain": "far"}, "status": {}}
    services: Any = [{**each, "spec": each["spec"] | {"selector": {}}} for each in WORLD.services]
    found = unresolved(replace(WORLD, pods=[peer], services=services), "cluster.local", CLIENT, "far.far")
    assert found and found.fix == see_why("pod", "default/far")


def test_why_and_status_show_a_substitute_that_the_real_kubelet_runs() -> None:
    running = app(READY | container(state=RUNNING, ready=True, imageID="sha256:a"), image="busybox")
    api: Any = FakeApi([running])
    versions = {"sha256:a": "1.35.0"}
    notes = Reader(api, substitute_versions=versions).ask(lambda each: rules.explain(each, running)).notes
    assert any("busybox 1.35.0" in each and "imagePullPolicy is Always" in each for each in notes)
    report = Report("a", True, pods=[cast(Pod, running)], substitute_versions=versions)
    assert "busybox 1.35.0" in report.text()


@pytest.mark.parametrize("reason", ["ImagePullBackOff", "CreateContainerConfigError"])
def test_a_container_that_cannot_start_comes_before_one_that_crashes(reason: str) -> None:
    second = {"name": "d", "restartCount": 0, "state": {"waiting": {"reason": reason}}}
    status = {"containerStatuses": [*crashed()["containerStatuses"], second]}
    both = pod(status, containers=[{"name": name, "image": "i"} for name in "cd"])
    check(Case(reason, [both], " d cannot", never="exited with"))
