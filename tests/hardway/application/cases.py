"""Builds the rows for table tests of the verdict rules, as variations of the run in `records.py`.

In that run, the fault lasts from second 9.9 to 30. The pod `old` is deleted at second 10 and gone at 16, and
the pod `new` is ready at 20.
"""

from __future__ import annotations

import copy
import json
from typing import Any

import pytest

from apimachinery.userfiles.nodes import Node
from hardway.application.inputs import config
from hardway.application.inputs.manifests import Application, Manifest
from hardway.application.verdict.findings import Judgement
from hardway.chaos.checks.observed import Snapshot
from hardway.chaos.scenarios import schema
from hardway.why.chain import Ref
from tests.hardway.application import flaws
from tests.hardway.application.records import record
from tests.hardway.application.samples import Sample

REMOVED = object()


def rows(cases: dict[str, Any]) -> Any:
    return pytest.mark.parametrize("case", list(cases.values()), ids=list(cases))


def in_shop(api_version: str, kind: str, name: str, **fields: Any) -> Any:
    return {
        **flaws.manifest(api_version, kind, name, **fields),
        "metadata": {"name": name, "namespace": "shop"},
    }


def claim(name: str = "data", mode: str = "ReadWriteOnce", **metadata: Any) -> Any:
    obj = in_shop("v1", "PersistentVolumeClaim", name, spec={"accessModes": [mode]})
    obj["metadata"].update({"uid": name, **metadata})
    return obj


def budget(app: str = "web", status: Any = None, **limit: Any) -> Any:
    spec = {"selector": {"matchLabels": {"app": app}}, **limit}
    return in_shop("policy/v1", "PodDisruptionBudget", "web", spec=spec, status=status or {})


def autoscaler(most: int = 9) -> Any:
    spec = {"scaleTargetRef": {"kind": "Deployment", "name": "web"}, "minReplicas": 1, "maxReplicas": most}
    return in_shop("autoscaling/v2", "HorizontalPodAutoscaler", "web", spec=spec)


class Case:
    """A recorded run and its expected result. Each builder method changes the case and returns it."""

    def __init__(self, fault: str = "rollout", *lost: float, together: bool = False, **sample: Any) -> None:
        self.run = copy.deepcopy(record(Sample(**sample), fault, list(lost), together=together))
        self.observed = self.run.application
        self.snapshot = self.observed.snapshots[0]
        self.ref, self.service_ref = self.snapshot.objects
        self.strike, self.port, self.pods = self.run.strikes[0], self.observed.requests[0], self.observed.pods
        self.old, self.new = self.pods[0], self.pods[-1]
        self.config = config.Config()
        self.expected = self.says = self.omits = ""

    @property
    def workload(self) -> Any:
        return self.snapshot.objects[self.ref]

    @property
    def service(self) -> Any:
        return self.snapshot.objects[self.service_ref]["spec"]

    @property
    def template(self) -> Any:
        return self.workload["spec"]["template"]

    @property
    def container(self) -> Any:
        return self.template["spec"]["containers"][0]

    def set(self, path: str, value: Any) -> Case:
        """Set the attribute, key or list item at a dotted path, or delete a key if the value is REMOVED."""
        *parents, last = (int(word) if word.isdigit() else word for word in path.split("."))
        holder: Any = self
        for word in parents:
            holder = holder[word] if isinstance(holder, dict | list) else getattr(holder, str(word))
        if value is REMOVED:
            del holder[last]
        elif isinstance(holder, dict | list):
            holder[last] = value
        else:
            setattr(holder, str(last), value)
        return self

    def real(self) -> Case:
        return self.set("run.simulated", None)

    def scenario(self, name: str) -> Case:
        return self.set("run.scenario", schema.find(name))

    def configured(self, **entries: dict[str, Any]) -> Case:
        """Use a configuration with one entry in each named list, which matches all objects."""
        lists = {name: [{"object": "*", "reason": "Known.", **entry}] for name, entry in entries.items()}
        return self.set("config", config.load(Node.of(lists)))

    def add(self, *objects: Any) -> Case:
        """Add objects to the latest version of the application."""
        for obj in objects:
            self.snapshot.objects[Ref.to(obj)] = self.observed.objects[Ref.to(obj)] = obj
            if obj["kind"] == "PersistentVolumeClaim":
                self.snapshot.claims[Ref.to(obj)] = obj
        return self

    def remove(self, kind: str) -> Case:
        for objects in (self.snapshot.objects, self.snapshot.claims):
            for ref in [ref for ref in objects if ref.kind == kind]:
                del objects[ref]
        return self

    def mounting(self, obj: Any = None, **mount: Any) -> Case:
        """Add a claim to the application, and mount it in the workload and in all its pods."""
        volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
        for pod in (self.template, *(each.pod for each in self.pods)):
            pod["spec"]["volumes"] = volumes
        self.container["volumeMounts"] = [{"name": "data", "mountPath": "/data", **mount}]
        return self.add(obj or claim())

    def then(self, step: str = "upgrade", began: float = 10.0) -> Case:
        """Start a new version as a copy of the latest one. Later changes apply to the new version."""
        objects, claims = copy.deepcopy((self.snapshot.objects, self.snapshot.claims))
        self.snapshot = Snapshot(step, began, objects, self.snapshot.pods, claims)
        self.observed.snapshots.append(self.snapshot)
        return self

    def gives(self, expected: str, says: str = "", omits: str = "") -> Case:
        """Expect these reasons, where `?reason` is an item that was not judged and `note` is a note."""
        self.expected, self.says, self.omits = expected, says, omits
        return self

    def compare(self, found: str, text: str) -> None:
        assert found == self.expected, text
        assert self.says in text
        assert not self.omits or self.omits not in text

    def check(self, *rules: Any) -> None:
        judgement = Judgement(self.run, self.config)
        for rule in rules:
            rule.judge(judgement)
        found = [
            *(cause.reason for cause in judgement.evidence),
            *(f"allowed:{cause.reason}" for cause, _ in judgement.allowed),
            *(f"?{remark.reason}" for remark in dict.fromkeys(judgement.unjudged)),
            *("note" for _ in dict.fromkeys(judgement.notes)),
        ]
        parts = (*judgement.evidence, *judgement.evidence.values(), *judgement.unjudged, *judgement.notes)
        lines = [*(" | ".join(map(str, part)) for part in parts), *judgement.assumptions]
        self.compare(" ".join(found), "\n".join(lines))


def version(*objects: Any) -> Application:
    """Return an application whose objects are all in the namespace `shop`, unless they have their own."""
    application = Application()
    for obj in json.loads(json.dumps(objects)):
        if obj["apiVersion"].partition("/")[0] in ("v1", "apps", "batch", "autoscaling"):
            obj["metadata"].setdefault("namespace", "" if obj["kind"] == "Namespace" else "shop")
        application.add(Manifest(obj, "app.yaml", Node({})))
    return application
