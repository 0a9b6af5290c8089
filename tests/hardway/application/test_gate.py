"""Simulated upgrades with a configuration file. It accepts only what it was written for."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from apimachinery.objects import Object
from tests.hardway.application import flaws
from tests.hardway.application.flaws import MEMBERS, SINGLE, WEB, Objects, container, manifest
from tests.hardway.application.samples import Sample

pytestmark = [pytest.mark.slow, pytest.mark.minutes(3), pytest.mark.timeout(600)]
BOTH_HELMS = pytest.mark.parametrize("option", ["", "--server-side"], ids=["Helm 3", "Helm 4"])


def application(sample: Sample, namespace: str, *changes: flaws.Change) -> Objects:
    objects: Objects = json.loads(json.dumps(sample.objects(namespace)))
    for change in changes:
        change(objects)
    for obj in objects:
        obj["metadata"]["namespace"] = namespace
    return objects


def upgrade(folder: Path, old: Objects, new: Objects, options: str = "") -> Object:
    """The run as JSON. It uses the folder's `chaos.yaml`, or else writes it."""
    for name, objects in (("old.yaml", old), ("new.yaml", new)):
        documents = (
            f"---\n# Source: shop/{obj.get('folder', 'templates')}/a.yaml\n{_text(obj)}" for obj in objects
        )
        (folder / name).write_text("".join(documents))
    config = "--config" if (folder / "chaos.yaml").exists() else "--write-config"
    line = (
        f"chaos run --simulate --from old.yaml -f new.yaml -o json --report report.html {config} chaos.yaml"
    )
    command = [sys.executable, "-m", "hardway", *line.split(), *options.split()]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert done.stdout, done.stderr
    print(done.stdout)
    result = json.loads(done.stdout)
    return {**result["runs"][0], "code": done.returncode, "warnings": result["warnings"]}


def _text(obj: Object) -> str:
    return yaml.safe_dump({key: value for key, value in obj.items() if key != "folder"})


def accept(folder: Path, *reasons: str) -> None:
    entries = [{"finding": reason, "object": "*", "reason": "We know."} for reason in reasons]
    (folder / "chaos.yaml").write_text(yaml.safe_dump({"accept": entries}))


def image(name: str) -> flaws.Change:
    return lambda objects: container(objects).update(image=name)


def annotate(obj: Object, annotations: Object) -> None:
    obj["metadata"]["annotations"] = annotations


def test_a_written_file_covers_neither_an_endless_outage_nor_the_next_major_version(tmp_path: Path) -> None:
    def database(*changes: flaws.Change) -> Objects:
        return application(SINGLE, "db", flaws.add_claim, *changes)

    assert upgrade(tmp_path, database(image("db:17.1")), database(image("db:18.0")))["code"] == 1
    file = tmp_path / "chaos.yaml"
    file.write_text(re.sub("(?m)^# (- finding: data-format|  )", r"\1", file.read_text()))
    run = upgrade(tmp_path, database(image("db:17.2")), database(image("db:18.1")))
    assert (run["code"], run["warnings"]) == (0, [])

    new = database(image("db:19.0"))
    new[1]["spec"]["ports"][0]["targetPort"] = "htp"
    run = upgrade(tmp_path, database(image("db:18.1")), new)
    assert flaws.reasons_of(run) >= {("db", "service-mismatch"), ("db", "data-format")}


def test_no_entry_accepts_a_port_that_does_not_serve(tmp_path: Path) -> None:
    accept(tmp_path, "service-mismatch", "upgrade-stuck", "no-requests")
    new = application(WEB, "shop")
    new[1]["spec"]["ports"] = [
        {"name": "a", "port": 80, "targetPort": "htp"},
        {"name": "b", "port": 81, "targetPort": "htp"},
        {"name": "c", "port": 82, "targetPort": "http"},
    ]
    run = upgrade(tmp_path, application(WEB, "shop"), new)
    assert [each["reason"] for each in run["findings"]] == ["service-mismatch"]
    assert [each["message"][:39] for each in run["notJudged"]] == ["The Service's new port 81 did not serve"]


def claim_as_hook(objects: Objects) -> None:
    flaws.add_claim(objects)
    annotate(objects[-1], {"helm.sh/hook": "pre-install"})


def another_selector(objects: Objects) -> None:
    flaws.template(objects)["metadata"]["labels"]["tier"] = "a"
    objects[0]["spec"]["selector"]["matchLabels"]["tier"] = "a"


@BOTH_HELMS
def test_the_run_follows_the_advice_for_an_accepted_refusal(tmp_path: Path, option: str) -> None:
    accept(tmp_path, "upgrade-refused", "rollback-refused", "single-writer")
    crd = flaws.definition("shop")
    old = [
        *application(SINGLE, "renamed", flaws.add_claim),
        *application(WEB, "stateless"),
        *application(MEMBERS, "larger"),
        *application(MEMBERS, "selector"),
        *application(SINGLE, "hook", claim_as_hook),
        {**crd, "folder": "crds"},
    ]
    new = [
        *application(SINGLE, "renamed", another_selector, lambda objects: flaws.add_claim(objects, "files")),
        *application(WEB, "stateless", another_selector),
        *application(MEMBERS, "larger", flaws.larger_template),
        *application(MEMBERS, "selector", another_selector),
        *application(SINGLE, "hook", flaws.add_kept_claim),
        crd,
    ]
    run = upgrade(tmp_path, old, new, option)
    assert flaws.reasons_of(run) == {
        ("renamed", "claim-deleted"),
        ("stateless", "workload-replaced"),
        ("selector", "workload-replaced"),
    }
    refused = [each for each in run["accepted"] if each["reason"] == "upgrade-refused"]
    assert [each["seen"][0].endswith("and continued.") for each in refused] == [True] * 6
    assert any(
        "`spec.volumeClaimTemplates[0].spec.resources.requests.storage`" in each["cause"] for each in refused
    )
    assert any("Add `diff: spec.selector " in warning for warning in run["warnings"])


def test_an_accepted_refusal_without_a_remedy_does_not_pass(tmp_path: Path) -> None:
    accept(tmp_path, "upgrade-refused")
    old, new = (
        [*application(WEB, "shop"), manifest("v1", "ConfigMap", "a", immutable=True, data={"a": value})]
        for value in "12"
    )
    run = upgrade(tmp_path, old, new)
    assert run["code"] == 2
    assert run["notJudged"][0]["message"].startswith("The upgrade stopped")


def test_only_server_side_apply_refuses_the_change_to_recreate(tmp_path: Path) -> None:
    accept(tmp_path, "upgrade-refused", "recreate")
    old, new = application(WEB, "shop"), application(Sample(strategy={"type": "Recreate"}), "shop")
    for option, accepted in (("", []), ("--server-side", ["upgrade-refused"])):
        run = upgrade(tmp_path, old, new, option)
        assert (run["code"], [each["reason"] for each in run["accepted"]]) == (0, accepted)


def password(value: str) -> flaws.Change:
    def change(objects: Objects) -> None:
        objects.append(manifest("v1", "Secret", "login", stringData={"password": value, "user": "shop"}))
        container(objects)["envFrom"] = [{"secretRef": {"name": "login"}}]
        flaws.template(objects)["metadata"]["annotations"]["checksum"] = str(len(value))

    return change


def argo_job(script: str) -> flaws.Change:
    def change(objects: Objects) -> None:
        objects.append(flaws.job("migrate", {}, script))
        annotate(objects[-1], {"argocd.argoproj.io/hook": "PreSync"})

    return change


def unpruned_claim(objects: Objects) -> None:
    objects.append(flaws.DATA[0].objects(changed=True)[-1])
    annotate(objects[-1], {"argocd.argoproj.io/sync-options": "Validate=false, Prune=false"})


def empty_dirs(objects: Objects) -> None:
    flaws.template(objects)["spec"]["volumes"] = [{"name": "a", "emptyDir": {}}]
    container(objects)["volumeMounts"] = [{"name": "a", "mountPath": path} for path in ("/tmp", "/journal")]


@BOTH_HELMS
def test_data_outside_of_claims(tmp_path: Path, option: str) -> None:
    kept = flaws.definition("kept")
    annotate(kept, {"helm.sh/resource-policy": "keep"})
    old = [
        *application(SINGLE, "db", flaws.add_claim, password("drawn-first")),
        *application(WEB, "argo", argo_job("sleep 1"), unpruned_claim),
        *application(WEB, "queue", empty_dirs),
        flaws.definition("removed"),
        flaws.definition("moved"),
        kept,
    ]
    new = [
        *application(SINGLE, "db", flaws.add_claim, password("drawn-once-more")),
        *application(WEB, "argo", argo_job("sleep 2")),
        *application(WEB, "queue", empty_dirs, image("busybox:1.36")),
        {**flaws.definition("moved"), "folder": "crds"},
        flaws.definition("added"),
    ]
    run = upgrade(tmp_path, old, new, option)
    assert flaws.reasons_of(run) == {
        ("db", "secret-changed"),
        ("argo", "argo-cd"),
        ("ledgers.removed.example.com", "crd-deleted"),
        ("ledgers.moved.example.com", "crd-deleted"),
    }
    assert {each["diff"] for each in run["notJudged"]} == {"key password", "restart", None}
    assert any("`emptyDir` at /journal." in each["message"] for each in run["notes"])
    shown = json.dumps(run) + (tmp_path / "report.html").read_text() + (tmp_path / "chaos.yaml").read_text()
    assert "drawn-" not in shown and "ZHJhd24t" not in shown
