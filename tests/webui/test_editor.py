"""The editor in a browser: it loses neither the user's text nor the changes of others."""

from __future__ import annotations

import json
import random

import pytest
import yaml

from hardway.testing import Namespace
from tests.hardway.console.webdriver import ENTER
from tests.webui.driving import CONTROL, Page
from tests.webui.gate import Gate
from tests.webui.objects import IMAGE, Object, kubectl, made, pod_spec, simulated, workload

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromedriver", "kubectl"), pytest.mark.timeout(300)]
Fields = dict[str, str | None]
LETTERS = {letter: f"old-{letter}" for letter in "abcdef"}
RECORD_PATCH = """
    const real = fetch;
    window.fetch = (url, options) => {
        if (options.method === "PATCH") window.sent = options.body;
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
    page.open(f"#/object/deployments.apps/{namespace.name}/shop?tab=yaml")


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
    page.shows("Not saved, because the ConfigMap has been deleted.")
    page.click("button", "Discard")
    assert "old-a" in page.document()
    page.click(".cm-content")
    page.press("z", holding=CONTROL)
    namespace.apply(made("ConfigMap", "c", data=LETTERS | {"d": "their-d"}))
    page.lacks("has been deleted")
    page.submit()
    assert letters(namespace) == LETTERS | {"a": "my-a", "d": "their-d"}


def test_text_that_is_typed_during_a_slow_save_stays(page: Page, namespace: Namespace, gate: Gate) -> None:
    edit_letters(page, namespace)
    patch_letters(namespace, d="their-d")
    with gate.hanging():
        page.press("s", holding=CONTROL)
        page.shows("Saving…")
        page.retype("old-b", "my-b")
    page.lacks("Saving…")
    page.shows("You have unsaved changes.")
    assert letters(namespace) == LETTERS | {"a": "my-a", "d": "their-d"}
    page.submit()
    assert letters(namespace) == LETTERS | {"a": "my-a", "b": "my-b", "d": "their-d"}


def test_undo_never_reverts_the_changes_of_others(page: Page, namespace: Namespace) -> None:
    edit_letters(page, namespace)
    patch_letters(namespace, d="their-d")
    page.click("button", "Discard")
    page.until("the stored version", lambda: "their-d" in page.document())
    page.click(".cm-content")
    page.press("z", holding=CONTROL)
    page.submit()
    assert letters(namespace) == LETTERS | {"a": "my-a", "d": "their-d"}


@pytest.mark.ci
def test_neighbouring_fields_do_not_conflict_and_only_the_changed_one_is_sent(
    page: Page, namespace: Namespace
) -> None:
    edit_shop(page, namespace)
    page.retype("revisionHistoryLimit: 10", "revisionHistoryLimit: 4")
    kubectl(namespace, "scale", "deployment/shop", "--replicas=2")
    page.browser.run(RECORD_PATCH)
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
        ("replicas: 1: 2", "Nested mappings"),
        ("replicas: @1", "reserved character"),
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


def shop_fields(found: Object) -> Fields:
    """Return the labels and the variables of each container, which are what the next test changes."""
    containers = found["spec"]["template"]["spec"]["containers"]
    variables = {
        f"{each['name']}/{item['name']}": item["value"] for each in containers for item in each.get("env", [])
    }
    return variables | {f"label/{key}": value for key, value in found["metadata"].get("labels", {}).items()}


def set_in_page(page: Page, field: str, value: str | None) -> None:
    found = yaml.safe_load(page.document())
    place, name = field.split("/")
    if place == "label":
        labels = found["metadata"].pop("labels", {}) | {name: value}
        found["metadata"]["labels"] = {key: each for key, each in labels.items() if each}
    for container in found["spec"]["template"]["spec"]["containers"]:
        if container["name"] == place:
            variables = {item["name"]: item["value"] for item in container.get("env", [])} | {name: value}
            container["env"] = [{"name": key, "value": each} for key, each in variables.items() if each]
    page.retype("", yaml.safe_dump(found) + "# edited\n")


def set_with_kubectl(namespace: Namespace, field: str, value: str | None) -> None:
    place, name = field.split("/")
    command = ("label", "--overwrite") if place == "label" else ("set", "env", "-c", place)
    kubectl(namespace, *command, "deployment/shop", f"{name}={value}" if value else f"{name}-")


def present(fields: Fields) -> Fields:
    return {field: value for field, value in fields.items() if value}


def interleave(page: Page, namespace: Namespace, chance: random.Random, base: Fields) -> Fields:
    """Make random changes in the page and with kubectl, and save. Returns the fields that must result."""
    page.until("the stored version", lambda: shop_fields(yaml.safe_load(page.document())) == present(base))
    mine, theirs = dict(base), dict(base)
    for _ in range(6):
        page.retype("kind: Deployment", "kind: Deployment # an edited text does not follow the object")
        field = chance.choice([*base])
        value = chance.choice([f"v{chance.getrandbits(32)}"] * 2 + [None])
        if chance.random() < 0.5:
            mine[field] = value
            set_in_page(page, field, value)
        else:
            theirs[field] = value
            set_with_kubectl(namespace, field, value)
    contested = [field for field in base if len({base[field], mine[field], theirs[field]}) == 3]
    page.submit()
    assert len(page.browser.all(".conflicts legend")) == len(contested), page.text(".conflicts")
    side = chance.choice(["mine", "theirs"])
    for _ in contested:
        page.click(f".conflicts [value={side}]:not(:checked)")
    page.submit()
    changed = [field for field in base if mine[field] != base[field]]
    return theirs | {field: mine[field] for field in changed if side == "mine" or field not in contested}


@pytest.mark.parametrize("seed", [pytest.param(0, marks=pytest.mark.ci), *range(1, 5)])
def test_no_change_is_lost_when_edits_interleave_with_kubectl(
    page: Page, namespace: Namespace, seed: int
) -> None:
    chance = random.Random(seed)
    containers = [{"name": name, "image": IMAGE} for name in ("one", "two")]
    namespace.apply(workload(spec={"replicas": 0, "paused": True}, of_pod={"containers": containers}))
    page.open(f"#/object/deployments.apps/{namespace.name}/shop?tab=yaml")
    page.until("the editor", page.document)
    fields: Fields = {f"{place}/{name}": None for place in ("label", "one", "two") for name in "AB"}
    for _ in range(4):
        fields = interleave(page, namespace, chance, fields)
        assert shop_fields(namespace.get("apps/v1", "Deployment", "shop")) == present(fields)
