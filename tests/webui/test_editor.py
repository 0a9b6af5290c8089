"""The editor in a browser: it loses neither the user's text nor the changes of others."""

from __future__ import annotations

import base64
import itertools
import json

import pytest
import yaml

from apimachinery import yamldoc
from hardway.testing import Namespace
from tests.hardway.console.webdriver import ENTER
from tests.webui.driving import CONTROL, SLOW_CPU, Page
from tests.webui.gate import Gate
from tests.webui.objects import IMAGE, Object, kubectl, made, pod_spec, simulated, workload

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromedriver", "kubectl"), pytest.mark.timeout(300)]
LETTERS = {letter: f"old-{letter}" for letter in "abcdef"}
RECORD_PATCH = """
    const real = fetch;
    window.fetch = (url, options) => {
        if (options.method === "PATCH") window.sent = options.body;
        if (options.method === "PATCH" && !url.includes("dryRun")) window.fetch = real;
        return real(url, options);
    }"""


def edit_letters(page: Page, namespace: Namespace) -> None:
    namespace.apply(made("ConfigMap", "c", data=LETTERS))
    page.open(f"#/object/configmaps/{namespace.name}/c?tab=yaml")
    page.retype("old-a", "my-a")


def patch_letters(namespace: Namespace, **data: str) -> None:
    kubectl(namespace, "patch", "configmap/c", "-p", json.dumps({"data": data}))


def letters(namespace: Namespace) -> Object:
    data: Object = namespace.get("v1", "ConfigMap", "c")["data"]
    return data


def edit_shop(page: Page, namespace: Namespace) -> None:
    namespace.apply(workload())
    namespace.wait_for("apps/v1", "Deployment", "shop", lambda found: found["metadata"].get("annotations"))
    page.visit(f"#/object/deployments.apps/{namespace.name}/shop?tab=yaml")


@pytest.mark.ci
@pytest.mark.parametrize(("side", "value"), [("mine", "my-a"), ("theirs", "their-a")])
def test_resolving_a_conflict_keeps_all_other_changes_of_both_sides(
    page: Page, namespace: Namespace, side: str, value: str
) -> None:
    edit_letters(page, namespace)
    page.retype("old-b", "my-b")
    patch_letters(namespace, a="their-a", d="their-d")
    page.submit()
    page.lists(".conflicts legend", ["data.a"])
    page.shows("old-a", "my-a", "their-a", within=".conflicts")
    assert letters(namespace)["b"] == "old-b"
    patch_letters(namespace, f="their-f", g="their-g")
    kubectl(namespace, "label", "configmap/c", "by=them")
    page.retype("old-c", "typed-later")
    page.click(f".conflicts [value={side}]")
    page.submit()
    page.shows("typed-later", "their-g", within=".conflicts")
    page.submit()
    page.shows("Saved.")
    changed = {"a": value, "b": "my-b", "c": "typed-later", "d": "their-d", "f": "their-f", "g": "their-g"}
    assert letters(namespace) == LETTERS | changed == yaml.safe_load(page.document())["data"]
    assert namespace.get("v1", "ConfigMap", "c")["metadata"]["labels"] == {"by": "them"}


def test_a_choice_does_not_apply_to_a_value_that_the_user_has_not_seen(
    page: Page, namespace: Namespace
) -> None:
    edit_letters(page, namespace)
    patch_letters(namespace, a="first")
    page.submit()
    page.click(".conflicts [value=mine]")
    patch_letters(namespace, a="second")
    page.submit()
    page.shows("second", within=".conflicts")
    page.click(".conflicts [value=theirs]")
    page.retype("my-a", "typed-later")
    page.submit()
    page.shows("typed-later", within=".conflicts")
    assert letters(namespace)["a"] == "second"


def test_the_text_survives_the_deletion_and_replacement_of_its_object(
    page: Page, namespace: Namespace
) -> None:
    edit_letters(page, namespace)
    kubectl(namespace, "delete", "configmap/c")
    page.shows("ConfigMap c has been deleted.")
    page.submit()
    page.shows("Not saved. The ConfigMap has been deleted.")
    page.click("button", "Discard")
    assert "old-a" in page.document()
    page.click(".cm-content")
    page.press("z", holding=CONTROL)
    namespace.apply(made("ConfigMap", "c", data=LETTERS | {"d": "their-d"}))
    page.lacks("has been deleted")
    page.save()
    assert letters(namespace) == LETTERS | {"a": "my-a", "d": "their-d"}


def test_text_that_is_typed_during_a_slow_save_stays(page: Page, namespace: Namespace, gate: Gate) -> None:
    edit_letters(page, namespace)
    patch_letters(namespace, d="their-d")
    page.submit()
    with gate.hanging():
        page.with_editor("view.focus()")
        page.press("s", holding=CONTROL)
        page.shows("Saving…")
        page.retype("old-b", "my-b")
    page.lacks("Saving…")
    page.shows("You have unsaved changes.")
    assert letters(namespace) == LETTERS | {"a": "my-a", "d": "their-d"}
    page.save()
    assert letters(namespace) == LETTERS | {"a": "my-a", "b": "my-b", "d": "their-d"}


def test_undo_never_reverts_the_changes_of_others(page: Page, namespace: Namespace) -> None:
    edit_letters(page, namespace)
    patch_letters(namespace, d="their-d")
    page.shows("The stored object has changed")
    page.click("button", "Discard")
    page.until("the stored version", lambda: "their-d" in page.document())
    page.in_editor("z")
    page.save()
    assert letters(namespace) == LETTERS | {"a": "my-a", "d": "their-d"}


@pytest.mark.ci
def test_a_changed_object_is_shown_before_the_save_and_only_the_edited_field_is_sent(
    page: Page, namespace: Namespace
) -> None:
    edit_shop(page, namespace)
    page.retype("revisionHistoryLimit: 10", "revisionHistoryLimit: 4")
    kubectl(namespace, "scale", "deployment/shop", "--replicas=2")
    page.browser.run(RECORD_PATCH)
    page.in_editor("s")
    page.lists(".conflicts tbody td:first-child", ["spec.revisionHistoryLimit", "spec.replicas"])
    page.repeat("s", ord("S"), modifiers=2)  # holding Ctrl+S confirms nothing
    page.lists("[aria-busy=true]", [])
    assert namespace.get("apps/v1", "Deployment", "shop")["spec"]["revisionHistoryLimit"] == 10
    page.submit()
    spec = namespace.get("apps/v1", "Deployment", "shop")["spec"]
    assert (spec["replicas"], spec["revisionHistoryLimit"]) == (2, 4)
    paths = [operation["path"] for operation in json.loads(page.browser.run("return window.sent"))]
    assert paths == ["/metadata/resourceVersion", "/spec/revisionHistoryLimit"]


@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        ("replicas: -3", "spec.replicas: Invalid value: -3"),
        ("replicas: two", "spec.replicas: The value must have the type int32."),
        ("replicsa: 1", "spec.replicsa: This kind has no such field."),
        ("replicas: 1: 2", "mapping values are not allowed"),
        ("replicas: @1", "cannot start any token"),
    ],
)
def test_an_error_replaces_the_last_message_and_leads_to_its_line(
    page: Page, namespace: Namespace, wrong: str, message: str
) -> None:
    edit_shop(page, namespace)
    page.retype("revisionHistoryLimit: 10", "revisionHistoryLimit: 4")
    page.submit()
    page.shows("Saved.")
    page.retype("replicas: 1", wrong)
    page.submit()
    line = page.document().split("\n").index(f"  {wrong}") + 1
    page.shows(f"Line {line}: ", message, within=".problems")
    assert "Saved." not in page.text("body")
    page.click(".problems .link")
    assert page.with_editor("return view.state.doc.lineAt(view.state.selection.main.from).number") == line


def test_a_draft_stays_with_its_history_and_undo_crosses_line_breaks(
    page: Page, namespace: Namespace
) -> None:
    edit_letters(page, namespace)
    page.press(f"{ENTER}x: one{ENTER}z: two")
    page.click(".tabs a", "State")
    page.shows("Details")
    page.click(".tabs a", "YAML")
    page.shows("You have unsaved changes.")
    assert yaml.safe_load(page.document())["data"] == LETTERS | {"a": "my-a", "x": "one", "z": "two"}
    page.click("button", "Show my changes")
    page.shows("a: old-a", within=".cm-deletedChunk")
    page.click(".cm-line", "kind")
    page.press("z" * 20, holding=CONTROL)
    assert yaml.safe_load(page.document())["data"] == LETTERS


def test_unusual_values_survive_a_save(page: Page, namespace: Namespace) -> None:
    texts = [
        "a\u2028b",
        "a\x85b",
        "yes",
        "n",
        "0644",
        "1e3",
        "1_000",
        ".",
        "22:22",
        "2024-01-01",
        "~",
        "",
        " a\n\tb \n\n",
        "a\r\nb",
        "<<",
    ]
    spec = {
        "mass": 9007199254740993,
        "texts": texts,
        "none": None,
        "constructor": 0.5,
        "on": {},
        "<<": {"a": 1},
    }
    namespace.create(made("Planet", "mars", "example.com/v1", spec=spec))
    page.open(f"#/object/planets.example.com/{namespace.name}/mars?tab=yaml")
    page.retype("mass: 9007199254740993", "mass: 9007199254740995")
    page.retype("texts:\n", "texts:\n  - new\n")
    page.submit()
    changed = {"mass": 9007199254740995, "texts": ["new", *texts]}
    assert namespace.get("example.com/v1", "Planet", "mars")["spec"] == spec | changed


def test_a_job_is_not_offered_for_editing_and_its_refusal_is_short(page: Page, namespace: Namespace) -> None:
    template = {
        "metadata": {"annotations": simulated(pull="not found")},
        "spec": pod_spec(restartPolicy="Never"),
    }
    namespace.apply(made("Job", "once", "batch/v1", spec={"template": template}))
    page.open(f"#/object/jobs.batch/{namespace.name}/once")
    page.shows("The template of a Job cannot be changed.", within=".cause")
    assert "Edit Job" not in page.text()
    page.click(".tabs a", "YAML")
    page.retype(IMAGE, "nginx")
    page.submit()
    page.shows("field is immutable", within=".problems")
    assert len(page.text(".problems")) < 300


def container_of(namespace: Namespace) -> Object:
    found: Object = namespace.get("apps/v1", "Deployment", "shop")["spec"]["template"]["spec"]["containers"][
        0
    ]
    return found


def edit_container(page: Page, namespace: Namespace, **fields: object) -> None:
    volumes = [{"name": "scratch", "emptyDir": {}}]
    containers = [{"name": "web", "image": IMAGE, **fields}]
    spec = {"replicas": 0, "paused": True}
    namespace.apply(workload(spec=spec, of_pod={"containers": containers, "volumes": volumes}))
    page.visit(f"#/object/deployments.apps/{namespace.name}/shop?tab=yaml")


def replace_in_container(namespace: Namespace, **fields: object) -> None:
    template = {"spec": {"containers": [container_of(namespace) | fields]}}
    namespace.patch("apps/v1", "Deployment", "shop", {"spec": {"template": template}})


@pytest.mark.parametrize("slowness", [pytest.param(1, marks=pytest.mark.ci), SLOW_CPU])
def test_undo_after_a_conflict_and_a_discard_brings_back_the_text_and_its_conflict(
    page: Page, namespace: Namespace, slowness: int
) -> None:
    edit_shop(page, namespace)
    page.until("the editor", page.document)
    with page.browser.slowed(slowness):
        page.with_editor(
            """const anchor = text.indexOf("replicas: 1") + 10;
            view.focus();
            view.dispatch({ selection: { anchor, head: anchor + 1 } })"""
        )
        page.press("5")
        kubectl(namespace, "scale", "deployment/shop", "--replicas=3")
        page.submit()
        page.shows("The stored object has changed")
        page.click("button", "Discard")
        for key, replicas in (("", 3), ("z", 5), ("y", 3), ("z", 5)):
            page.in_editor(key)
            page.until(f"{replicas} replicas", lambda n=replicas: f"replicas: {n}\n" in page.document())  # type: ignore[misc]
        page.submit()
        page.lists(".conflicts legend", ["spec.replicas"])
    assert namespace.get("apps/v1", "Deployment", "shop")["spec"]["replicas"] == 3


def test_no_event_changes_a_text_that_has_a_history(page: Page, namespace: Namespace) -> None:
    edit_letters(page, namespace)
    page.in_editor("zzzz")
    text = page.document()
    patch_letters(namespace, a="their-a")
    page.shows("The stored object has changed")
    assert page.document() == text
    page.in_editor("yyyy")
    assert page.document() == text.replace("old-a", "my-a")


def port(number: int) -> Object:
    return {"ports": [{"containerPort": number, "protocol": "TCP"}]}


def mount(path: str) -> Object:
    return {"volumeMounts": [{"name": "scratch", "mountPath": path}]}


def variable(name: str, **fields: object) -> Object:
    return {"env": [{"name": name, **fields}]}


FROM_FIELD = {"fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.name"}}
LIMITS = "resources:\n          limits:\n            cpu: 100m"
# The container's fields before, the user's replacement in the text, the other side's fields, and the user's.
COLLISIONS: dict[str, tuple[Object, tuple[str, str], Object, Object]] = {
    "a port": (port(8080), ("8080", "8081"), port(9090), port(8081)),
    "a mount path": (mount("/old"), ("/old", "/mine"), mount("/theirs"), mount("/mine")),
    "a name": (variable("OLD"), ("OLD", "MINE"), variable("THEIRS"), variable("MINE")),
    "a deleted block": (
        {"resources": {"limits": {"cpu": "100m"}}},
        (LIMITS, "resources: {}"),
        {"resources": {"limits": {"cpu": "100m", "memory": "1Gi"}}},
        {"resources": {}},
    ),
    "fields that exclude each other": (
        variable("A", value="old"),
        ("value: old", "value: mine"),
        variable("A", valueFrom=FROM_FIELD),
        variable("A", value="mine"),
    ),
}


@pytest.mark.parametrize("side", ["mine", "theirs"])
@pytest.mark.parametrize("name", COLLISIONS)
def test_colliding_edits_are_one_question_and_the_chosen_side_is_stored(
    page: Page, namespace: Namespace, name: str, side: str
) -> None:
    before, replacement, theirs, mine = COLLISIONS[name]
    edit_container(page, namespace, **before)
    page.retype(*replacement)
    page.retype(IMAGE, "nginx")
    replace_in_container(namespace, workingDir="/theirs", **theirs)
    expected = container_of(namespace) | {"image": "nginx"} | (mine if side == "mine" else theirs)
    page.submit()
    assert len(page.browser.all(".conflicts fieldset")) == 1, page.text()
    page.click(f".conflicts [value={side}]")
    page.submit()
    assert container_of(namespace) == expected, page.text()


@pytest.mark.parametrize("side", ["mine", "theirs"])
def test_string_data_asks_before_it_overwrites_a_changed_key(
    page: Page, namespace: Namespace, side: str
) -> None:
    secret = namespace.create(made("Secret", "s", stringData={"a": "old"}))
    page.visit(f"#/object/secrets/{namespace.name}/s?tab=yaml")
    page.retype("type: Opaque", "type: Opaque\nstringData: {a: mine, b: mine}")
    namespace.patch(secret, {"stringData": {"a": "theirs"}})
    page.submit()
    assert page.browser.all(".conflicts legend") == ["data.a"]
    page.click(f".conflicts [value={side}]")
    page.submit()
    data = {key: base64.b64decode(value).decode() for key, value in namespace.get(secret)["data"].items()}
    assert data == {"a": side, "b": "mine"}


def test_white_space_in_a_list_is_no_conflict_and_stays(page: Page, namespace: Namespace) -> None:
    blanks = [" ", " \n", "\n", "\t\n ", "  \n\n"]
    edit_container(page, namespace, args=["first", *blanks])
    page.retype("first", "changed")
    page.submit()
    assert container_of(namespace)["args"] == ["changed", *blanks], page.text()


def test_the_reader_gets_back_every_text_that_the_page_writes(page: Page) -> None:
    pieces = [*" \n\t\ra0#:-'\"\\|=\x7f\x85\xa0\u2028\ufeff\U0001f600", "---", "_1", ".inf", "0x_1"]
    texts = ["".join(each) for size in (1, 2, 3) for each in itertools.product(pieces, repeat=size)]
    value = {"list": texts, "map": {text: text for text in texts}}
    script = """
        return import("./editor/manifests.js").then(({ toYaml }) => toYaml(JSON.parse(arguments[0])))"""
    page.open()
    read = yamldoc.load(page.browser.run(script, json.dumps(value)).encode())
    assert [(text, back) for text, back in zip(texts, read["list"], strict=True) if text != back] == []
    assert read["map"] == value["map"]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("resources: {}", "resources: {limits: {cpu: much}}", "quantities must match"),
        ("value: x", "value: x\n          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}", "value is not"),
        ("matchLabels:", "matchLabels:\n      a: b", "immutable"),
        ("kind: Deployment", "kind: [", "YAML"),
    ],
)
def test_a_refusal_says_not_saved_in_plain_words(
    page: Page, namespace: Namespace, old: str, new: str, message: str
) -> None:
    edit_container(page, namespace, **variable("A", value="x"))
    page.retype(old, new)
    page.submit()
    text = page.text(".problems")
    assert text.startswith("Not saved") and message in text, text
    assert not any(raw in text for raw in ('{"', '{\\"', "`", ": patch")), text


def test_a_save_during_an_outage_says_not_saved_and_why(page: Page, namespace: Namespace, gate: Gate) -> None:
    edit_letters(page, namespace)
    with gate.down():
        page.submit()
        text = page.text(".problems").strip()
    assert text.startswith("Not saved") and not text.endswith(":"), text
