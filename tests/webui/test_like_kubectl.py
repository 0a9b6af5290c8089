"""Each action and each kind of edit has the same result in the page as with kubectl."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection
from dataclasses import dataclass
from functools import partial

import pytest

from hardway.testing import Namespace, eventually
from tests.support.seeds import sample
from tests.webui.driving import Page
from tests.webui.objects import (
    Object,
    kubectl,
    kubectl_edit,
    made,
    pod,
    pod_spec,
    run_kubectl,
    running_pods,
    service,
    workload,
)

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromedriver", "kubectl"), pytest.mark.timeout(300)]
# What differs between two equal objects in two namespaces.
OWN_FIELDS = {
    "uid",
    "resourceVersion",
    "creationTimestamp",
    "namespace",
    "status",
    "generation",
    "clusterIP",
    "clusterIPs",
    "generateName",
}
WORKLOADS = ("Deployment", "StatefulSet", "DaemonSet")
OWN_VALUES = re.compile(r"\d{4}-\d\d-\d\dT[\d:]+(Z|[+-][\d:]+)|[\da-f]{8}-[\da-f-]{27}|(?<=-manual-)\w+")


def cases(names: Collection[str], count: int, *, in_ci: Collection[str] = ()) -> list[object]:
    """Return the cases that CI runs, and a sample of the others."""
    others = sample((name for name in names if name not in in_ci), count)
    return [*(pytest.param(name, marks=pytest.mark.ci) for name in in_ci), *others]


def stored(namespace: Namespace, resources: str) -> list[Object]:
    text = OWN_VALUES.sub("x", kubectl(namespace, "get", resources, "-o", "json"))
    found = json.loads(text, object_hook=lambda each: {key: each[key] for key in each.keys() - OWN_FIELDS})
    return [each for each in found["items"] if each["metadata"]["name"] != "kube-root-ca.crt"]


def wait_until_settled(namespace: Namespace) -> None:
    for found in (each for kind in WORKLOADS for each in namespace.list("apps/v1", kind)):
        namespace.wait_for(
            found, lambda now: now["status"].get("observedGeneration") == now["metadata"]["generation"]
        )


def assert_equal_results(namespace: Namespace, twin: Namespace, resources: str) -> None:
    """Controllers may still be adding their annotations, so the objects get some time to become equal."""
    wait_until_settled(namespace)
    wait_until_settled(twin)
    try:
        eventually(lambda: stored(namespace, resources) == stored(twin, resources), 10)
    except TimeoutError:
        assert stored(namespace, resources) == stored(twin, resources)


# ---- edits -----------------------------------------------------------------------------------------------

SIDECARS = [{"name": name, "image": f"{name}:1", "args": ["first", "second"]} for name in ("one", "two")]
SHOP = workload(spec={"replicas": 0}, of_pod={"containers": SIDECARS})
MAP = made("ConfigMap", "shop", data={"a": "one", "b": "two"})
PLANET = made("Planet", "shop", "example.com/v1", spec={"mass": 9007199254740993, "moons": ["io"]})
RECREATE = "    rollingUpdate:\n      maxSurge: 25%\n      maxUnavailable: 25%\n    type: RollingUpdate"
NUMBERS = "mass: 1\n  all: [yes, No, 0644, 0o17, 0x1F, 1_000, 1e3, 1.5, -08, ., 22:22, 2024-01-01, e3, ~]"
# The resource, the object, the replacements in the editor, and whether the edit is valid.
EDITS: dict[str, tuple[str, Object, list[tuple[str, str]], bool]] = {
    "change a key": ("configmaps", MAP, [("a: one", "a: three")], True),
    "add and remove keys": ("configmaps", MAP, [("a: one", "c.d: x")], True),
    "set a key to null": ("configmaps", MAP, [("a: one", "a: null")], True),
    "remove all data": ("configmaps", MAP, [("data:\n  a: one\n  b: two\n", "")], True),
    "write several lines": ("configmaps", MAP, [("a: one", "a: |\n    x: 1\n     # y\n")], True),
    "add labels": ("configmaps", MAP, [("  name: shop", "  name: shop\n  labels: {a.b/c: d}")], True),
    "use an anchor": ("configmaps", MAP, [("a: one", "a: &x one"), ("b: two", "b: *x")], True),
    "only add a comment": ("configmaps", MAP, [("a: one", "a: one # why")], True),
    "rename": ("configmaps", MAP, [("name: shop", "name: other")], False),
    "a number for a string": ("configmaps", MAP, [("a: one", "a: 1")], False),
    "a boolean for a string": ("configmaps", MAP, [("a: one", "a: yes")], False),
    "write a Secret": (
        "secrets",
        made("Secret", "shop"),
        [("type: Opaque", "type: Opaque\nstringData: {a: b}")],
        True,
    ),
    "change an image": ("deployments.apps", SHOP, [("two:1", "two:2")], True),
    "add a container": (
        "deployments.apps",
        SHOP,
        [("containers:\n", "containers:\n      - {name: new, image: x}\n")],
        True,
    ),
    "rename a container": ("deployments.apps", SHOP, [("name: one", "name: three")], True),
    "remove an argument": ("deployments.apps", SHOP, [("        - first\n", "")], True),
    "remove a default": ("deployments.apps", SHOP, [("  revisionHistoryLimit: 10\n", "")], True),
    "change the strategy": ("deployments.apps", SHOP, [(RECREATE, "    type: Recreate")], True),
    "an unknown field": ("deployments.apps", SHOP, [("replicas: 0", "replicas: 0\n  colour: red")], False),
    "an immutable field": (
        "deployments.apps",
        SHOP,
        [("matchLabels:\n", "matchLabels:\n      a: b\n")],
        False,
    ),
    "change a port": ("services", service("shop", app="shop"), [("port: 81", "port: 82")], True),
    "keep a large integer": ("planets.example.com", PLANET, [("- io", "- io\n  - europa")], True),
    "the scalars of YAML": ("planets.example.com", PLANET, [("mass: 9007199254740993", NUMBERS)], True),
}


@pytest.mark.parametrize("name", cases(EDITS, 6))
def test_an_edit(page: Page, namespace: Namespace, twin: Namespace, name: str) -> None:
    resource, manifest, replacements, is_valid = EDITS[name]
    for each in (namespace, twin):
        each.create(manifest)
        wait_until_settled(each)
    assert kubectl_edit(twin, f"{resource}/shop", replacements) == is_valid
    page.visit(f"#/object/{resource}/{namespace.name}/shop?tab=yaml")
    for old, new in replacements:
        page.retype(old, new)
    page.submit()
    assert (page.text(".problems") == "") == is_valid, page.text(".problems")
    assert_equal_results(namespace, twin, resource)


# ---- create ----------------------------------------------------------------------------------------------

ONE, TWO = (json.dumps(made("ConfigMap", name, data={"a": "} {"})) for name in ("one", "two"))
COMMENTED = (
    "apiVersion: v1 # core\nkind: ConfigMap  # a map\nmetadata:\n  name: one\n  namespace: HERE # mine\n"
)
# The manifest, the number of objects that it creates, and whether it is free of errors.
MANIFESTS = {
    "comments": (COMMENTED, 1, True),
    "a List": (f"apiVersion: v1\nkind: List\nitems:\n- {ONE}\n- {TWO}\n", 2, True),
    "a typed list": ("apiVersion: v1\nkind: ConfigMapList\nitems: [{metadata: {name: one}}]", 1, True),
    "empty documents": (f"# none\n---\n---  # first\n{ONE}\n---\n\n---\n{TWO}\n---\n", 2, True),
    "JSON with tabs": (json.dumps(json.loads(ONE), indent="\t"), 1, True),
    "a stream of JSON": (f"{ONE}\n{TWO}", 2, True),
    "saved on Windows": (
        "\ufeff" + COMMENTED.replace("\n", "\r\n") + "data:\r\n  a: |\r\n    x\r\n",
        1,
        True,
    ),
    "indented": ("".join(f"   {line}\n" for line in COMMENTED.splitlines()), 1, True),
    "a merge key": (COMMENTED + "  labels: &all {a: b}\ndata:\n  <<: *all\n  80: http\n  on: x\n", 1, True),
    "a duplicate key": (COMMENTED + "data: {a: b}\ndata: {c: d}\n", 1, True),
    "tags": (COMMENTED + "data: {a: !!str 1, b: !!binary aGk=}\n", 1, True),
    "brackets at the key's indentation": (COMMENTED + "  finalizers: [\n  a.b/c,\n  a.b/d\n  ]\n", 1, True),
    "quotes at the key's indentation": (COMMENTED + 'data:\n  a: "one\n  two"\n', 1, True),
    "a comment without a space": (COMMENTED + 'data:\n  a: "x"# note\n', 1, True),
    "JSON with a surrogate pair": (json.dumps(made("ConfigMap", "one", data={"a": "\U0001f600"})), 1, True),
    "the output of kubectl get": (
        COMMENTED + "  resourceVersion: '7'\n  uid: x\n  creationTimestamp: '2026-01-01T00:00:00Z'\n",
        1,
        True,
    ),
    "an invalid object between two": (f"# x\n{ONE}\n---\n{ONE.replace('one', 'O_o')}\n---\n{TWO}", 2, False),
    "an unknown field": (COMMENTED + "dta: {}\n", 0, False),
    "an unknown kind": (COMMENTED.replace("ConfigMap", "Map"), 0, False),
    "nothing": ("# nothing\n", 0, False),
}


@pytest.mark.parametrize("name", cases(MANIFESTS, 8, in_ci=["a List", "the output of kubectl get"]))
def test_create(page: Page, namespace: Namespace, twin: Namespace, name: str) -> None:
    text, count, is_valid = MANIFESTS[name]
    done = run_kubectl(twin, "create", "-f", "-", given=text.replace("HERE", twin.name))
    assert (done.returncode == 0) == is_valid, done.stderr
    page.visit(f"#/new?ns={namespace.name}&kind={namespace.name}")  # a draft of its own
    page.retype("", text.replace("HERE", namespace.name))
    page.submit("Create")
    assert (page.text(".problems") == "") == is_valid, page.text(".problems")
    assert len(page.browser.all("#created li")) == len(stored(twin, "configmaps")) == count
    assert stored(namespace, "configmaps") == stored(twin, "configmaps")


def test_a_corrected_manifest_creates_only_what_is_missing(page: Page, namespace: Namespace) -> None:
    page.visit(f"#/new?ns={namespace.name}&kind={namespace.name}")  # a draft of its own
    page.retype("", f"{ONE}\n{TWO.replace('two', 'T_T')}")
    page.submit("Create")
    page.shows("ConfigMap T_T was not created.", "Line 2: metadata.name")
    page.retype("T_T", "two")
    page.submit("Create")
    page.lists("#created li", ["Created ConfigMap one", "Created ConfigMap two"])
    assert page.text(".problems") == ""


@pytest.mark.ci
def test_created_objects_stay_known_until_the_text_is_replaced(page: Page, namespace: Namespace) -> None:
    generated = "{apiVersion: v1, kind: Secret, metadata: {generateName: s-}}\n---\n"
    page.visit(f"#/new?ns={namespace.name}&kind={namespace.name}")  # a draft of its own
    page.retype("", generated + TWO.replace("two", "T_T"))
    page.submit("Create")
    page.click("#created a")
    page.shows("Details")
    page.back()
    page.retype("T_T", "two")
    for _ in range(2):
        page.submit("Create")
        assert (len(page.browser.all("#created li")), len(namespace.list("v1", "Secret"))) == (2, 1)
    page.shows("already been created")
    for text in (f"{ONE}\n", generated):
        page.retype("", text)
        page.submit("Create")
    assert (len(page.browser.all("#created li")), len(namespace.list("v1", "Secret"))) == (1, 2)


# ---- actions ---------------------------------------------------------------------------------------------


def with_history(namespace: Namespace, kind: str = "Deployment") -> None:
    """Each revision has its own node selector, which a rollback must not merge with the others."""
    spec = {} if kind == "DaemonSet" else {"replicas": 0}
    for revision in "123":
        shop = workload(kind, spec, {"nodeSelector": {f"absent-{revision}": "x"}}, logs=f"version {revision}")
        notes = {"kubernetes.io/change-cause": f"release {revision}", f"only-in-{revision}": "x"}
        namespace.apply(shop | {"metadata": {"name": "shop", "annotations": notes}})
        wait_until_settled(namespace)


def paused_with_history(namespace: Namespace) -> None:
    with_history(namespace)
    kubectl(namespace, "rollout", "pause", "deployment/shop")


def type_three(page: Page) -> None:
    page.find("dialog input")
    page.press("3")


def choose_first_revision(page: Page) -> None:
    page.click("dialog [value='1']")


@dataclass(frozen=True)
class Action:
    resource: str
    prepare: Object | Callable[[Namespace], None]
    button: str
    command: str
    choose: Callable[[Page], None] = lambda _: None
    refusal: str = ""
    compared: str = ""


JOB = {
    "metadata": {"labels": {"a": "b"}, "annotations": {"c": "d"}},
    "spec": {"suspend": True, "template": {"spec": pod_spec(restartPolicy="Never")}},
}
CRON = made("CronJob", "shop", "batch/v1", spec={"schedule": "0 0 29 2 *", "jobTemplate": JOB})
PAUSED = workload(spec={"paused": True})
ACTIONS = {
    "scale a Deployment": Action(
        "deployments.apps", workload(spec={"replicas": 2}), "Scale", "scale --replicas=3", type_three
    ),
    "scale a StatefulSet": Action(
        "statefulsets.apps", workload("StatefulSet"), "Scale", "scale --replicas=3", type_three
    ),
    "restart a Deployment": Action("deployments.apps", workload(), "Restart", "rollout restart"),
    "restart a StatefulSet": Action(
        "statefulsets.apps", workload("StatefulSet"), "Restart", "rollout restart"
    ),
    "restart a DaemonSet": Action("daemonsets.apps", workload("DaemonSet"), "Restart", "rollout restart"),
    "restart while paused": Action(
        "deployments.apps", PAUSED, "Restart", "rollout restart", refusal="paused"
    ),
    "roll back": Action("deployments.apps", with_history, "Roll back", "rollout undo"),
    "roll back further": Action(
        "deployments.apps",
        with_history,
        "Roll back",
        "rollout undo --to-revision=1",
        choose_first_revision,
    ),
    **{
        f"roll back a {kind}{flag}": Action(
            f"{kind.lower()}s.apps",
            partial(with_history, kind=kind),
            "Roll back",
            f"rollout undo{flag}",
            choose_first_revision if flag else lambda _: None,
            compared=f"{kind.lower()}s,controllerrevisions",
        )
        for kind in ("StatefulSet", "DaemonSet")
        for flag in ("", " --to-revision=1")
    },
    "roll back while paused": Action(
        "deployments.apps", paused_with_history, "Roll back", "rollout undo", refusal="paused"
    ),
    "run a CronJob": Action(
        "cronjobs.batch", CRON, "Run now", "create job shop-manual-abcde --from", compared="jobs"
    ),
    "delete": Action("deployments.apps", workload(), "Delete", "delete", compared="deployments,replicasets"),
}


@pytest.mark.parametrize(
    "name", cases(ACTIONS, 3, in_ci=["scale a Deployment", "restart a Deployment", "roll back"])
)
def test_an_action(page: Page, namespace: Namespace, twin: Namespace, name: str) -> None:
    action = ACTIONS[name]
    for each in (namespace, twin):
        action.prepare(each) if callable(action.prepare) else each.create(action.prepare)
        wait_until_settled(each)
    before = stored(namespace, action.resource)
    done = run_kubectl(twin, *action.command.split(), f"{action.resource}/shop")
    assert bool(done.returncode) == bool(action.refusal) and action.refusal in done.stderr
    page.visit(f"#/object/{action.resource}/{namespace.name}/shop")
    page.click("#actions button", action.button)
    action.choose(page)
    page.click("dialog [type=submit]")
    if action.refusal:
        page.shows(action.refusal, within="dialog .problem")
        assert stored(namespace, action.resource) == before
    else:
        page.lists("dialog", [])
    assert_equal_results(namespace, twin, action.compared or action.resource)


def test_cordon_and_uncordon(page: Page, namespace: Namespace) -> None:
    mine, theirs = (node["metadata"]["name"] for node in namespace.add_nodes(2, taints="test:NoSchedule"))
    page.visit(f"#/object/nodes//{mine}")
    for verb, expected in (("Cordon", True), ("Uncordon", None)):
        kubectl(namespace, verb.lower(), theirs)
        page.act(verb)
        page.lists("dialog", [])
        assert [
            namespace.get("v1", "Node", name)["spec"].get("unschedulable") for name in (mine, theirs)
        ] == [expected] * 2


def fill_node(namespace: Namespace) -> str:
    """Add a node with a pod of each sort that a drain treats differently, and return its name."""
    [node] = namespace.add_nodes(labels={"for": namespace.name}, taints="test:NoSchedule")
    here = {"nodeSelector": {"for": namespace.name}, "tolerations": [{"operator": "Exists"}]}
    namespace.create(workload("DaemonSet", of_pod=here))
    scratch = {
        "volumes": [{"name": "scratch", "emptyDir": {}}],
        "tolerations": [{"key": "test", "operator": "Exists"}],
    }
    namespace.create(workload("ReplicaSet", of_pod=here | scratch))
    done = namespace.create(pod("done", here | {"restartPolicy": "Never"}, exit="0"))
    namespace.wait_for(done, lambda found: found["status"]["phase"] == "Succeeded")
    namespace.create(pod("alone", here))
    running_pods(namespace, 3)
    return str(node["metadata"]["name"])


@pytest.mark.parametrize(
    "flags",
    [*sample([[], ["--force"], ["--delete-emptydir-data"]], 1), ["--force", "--delete-emptydir-data"]],
)
def test_drain(page: Page, namespace: Namespace, twin: Namespace, flags: list[str]) -> None:
    def result(place: Namespace, node: str) -> tuple[bool, list[str]]:
        pods = [each["metadata"] for each in place.list("v1", "Pod") if each["spec"].get("nodeName") == node]
        names = sorted(each.get("ownerReferences", [{"kind": each["name"]}])[0]["kind"] for each in pods)
        return place.get("v1", "Node", node)["spec"]["unschedulable"], names

    mine, theirs = fill_node(namespace), fill_node(twin)
    is_refused = bool(run_kubectl(twin, "drain", theirs, "--ignore-daemonsets", *flags).returncode)
    assert is_refused == (len(flags) < 2)
    page.visit(f"#/object/nodes//{mine}")
    page.click("#actions button", "Drain")
    for flag in flags:
        page.click(f"dialog [name='{flag}']")
    page.click("dialog [type=submit]")
    page.shows("no pod was evicted" if is_refused else "is drained: 3 pods evicted", within="body")
    assert result(namespace, mine) == result(twin, theirs)
