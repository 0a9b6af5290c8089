"""Reads the tables of scenarios, and the results that the real kubelet gave for them.

A table is a YAML file that maps names to scenarios. The name is also that of the pod. A scenario has:

    sh       the script of the container `c`. In any container, `sh` is short for its command
    c        more fields of `c`
    pod      fields of the pod's spec; `more` are further containers, `init` the init containers
    meta     labels and annotations
    mount    volumes by name. Every container has each at /NAME, unless it has `volumeMounts`
    objects  API objects to create first. `{name}` is the scenario's name, `{node}` that of the node
    offers   an extended resource, of which the node gets one unit first
    steps    what to do and wait for (`play.Player`); the default is to wait until the pod has terminated
    differs  parts in which we differ on purpose. Each has our exact result (`ours`, null for none) and `why`
    varies   parts that depend on timing, each with a pattern that both results must match as a whole
    ignore   reasons of warnings that come or not, depending on timing
    embedded the embedded runtime's result where it is not containerd's, and `why`: the parts in `result`,
             and for the others the record of the scenario `like`. It may replace `pod`, `mount`, `steps` and
             `varies`. With `refused`, that runtime cannot take the steps
    quick    true if a simulated runtime can play it

The scenarios of a table `*-down` share one outage, so each has the steps `stop` and `start`.
The restart policy is Never and no token is mounted, unless the scenario says otherwise.
"""

from __future__ import annotations

import itertools
import random
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from apimachinery.objects import Object

HERE = Path(__file__).parent
IMAGE = "busybox:1.35"
FOREVER = "trap exit TERM; sleep 3600 & wait"
Result = dict[str, str]
SINCE_1_37 = re.compile(
    "(?<=PodReadyToStartContainers False) PodSandboxNotReady (no pod sandbox exists|pod sandbox is not ready)"
)
"""The outages are recorded from 1.34, which gives no reason why a pod has no running sandbox."""
SHARED: tuple[Object, ...] = (
    {
        "kind": "ConfigMap",
        "metadata": {"name": "map"},
        "data": {"a": "1", "b.c": "2"},
        "binaryData": {"x": "AAE="},
    },
    {"kind": "Secret", "metadata": {"name": "secret"}, "data": {"user": "bWU=", "word": "b3Blbg=="}},
    {"kind": "Service", "metadata": {"name": "my-db"}, "spec": {"ports": [{"name": "a-b", "port": 5432}]}},
)
"""The objects that every scenario can use."""


@dataclass(frozen=True)
class Scenario:
    table: str
    name: str
    given: Mapping[str, Any]

    @property
    def steps(self) -> list[Any]:
        return list(self.given.get("steps") or ["ended"])

    def pod(self, node: str) -> Object:
        given, volumes = self.given, dict(self.given.get("mount") or {})
        mounts = [{"name": name, "mountPath": f"/{name}"} for name in volumes]
        main = {"name": "c", "sh": given.get("sh", FOREVER), **given.get("c", {})}
        spec = {
            "nodeName": node,
            "restartPolicy": "Never",
            "automountServiceAccountToken": False,
            "containers": [container(each, mounts) for each in (main, *given.get("more", ()))],
            "initContainers": [container(each, mounts) for each in given.get("init", ())],
            "volumes": [{"name": name, **source} for name, source in volumes.items()],
            **given.get("pod", {}),
        }
        metadata = {"name": self.name, **given.get("meta", {})}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}

    def compared(self, result: Result) -> Result:
        """The result without what depends on timing, and for an outage without `SINCE_1_37`."""
        is_old = self.table.endswith("-down")
        kept = {part: SINCE_1_37.sub("", text) if is_old else text for part, text in result.items()}
        for part, pattern in self.given.get("varies", {}).items():
            if re.fullmatch(pattern, kept.get(part, "")):
                kept[part] = pattern
        if "events" in kept:
            ignored = tuple(f"!:{reason}" for reason in self.given.get("ignore", ()))
            kept["events"] = " ".join(
                event for event in kept["events"].split() if not event.endswith(ignored)
            )
        return kept

    def expected(self, real: Result) -> Result:
        """What our kubelet must give: the real one's result, with the stated differences."""
        stated = {part: difference["ours"] for part, difference in self.given.get("differs", {}).items()}
        return self.compared({part: value for part, value in (real | stated).items() if value is not None})


def container(given: Mapping[str, Any], mounts: list[Object]) -> Object:
    made = {"image": IMAGE, "volumeMounts": mounts, **given}
    script = made.pop("sh", FOREVER)
    return made if script is None else {"command": ["sh", "-c", script], **made}


def scenarios() -> list[Scenario]:
    files = sorted((HERE / "scenarios").glob("*.yaml"))
    declared = [
        Scenario(file.stem, name, given)
        for file in files
        for name, given in yaml.load(file.read_text(), yaml.CSafeLoader).items()
    ]
    return [*declared, *combinations()]


def on_embedded(chosen: Sequence[Scenario]) -> list[Scenario]:
    """The scenarios for the embedded runtime. It is part of the kubelet, so it has no outage of its own."""
    return [
        _on_embedded(each)
        for each in chosen
        if each.table != "runtime-down" and not each.given.get("embedded", {}).get("refused")
    ]


def _on_embedded(scenario: Scenario) -> Scenario:
    own = scenario.given.get("embedded")
    if own is None:
        return scenario
    records = recorded(scenario.table)
    real = records[scenario.name]
    ours = records[own.get("like", scenario.name)] | own.get("result", {})
    differs = dict(scenario.given.get("differs", {}))
    for part in real | ours:
        if ours.get(part) != real.get(part):
            differs[part] = {"ours": ours.get(part), "why": own["why"]}
    replaced = {key: own[key] for key in ("pod", "mount", "steps", "varies") if key in own}
    return Scenario(scenario.table, scenario.name, {**scenario.given, **replaced, "differs": differs})


def combinations(count: int = 16, seed: int = 1) -> Iterator[Scenario]:
    """Pods with a seeded choice of identity, volume and mount. Each shows its view of the volume."""
    token = {"serviceAccountToken": {"path": "dir/token"}}
    fields = [{"path": "dir/name", "fieldRef": {"fieldPath": "metadata.name"}}]
    choices = itertools.product(
        (
            {},
            {"runAsUser": 1000},
            {"fsGroup": 2000},
            {"runAsUser": 1000, "runAsGroup": 3000, "fsGroup": 2000},
        ),
        (
            {"emptyDir": {}},
            {"emptyDir": {"medium": "Memory"}},
            {"configMap": {"name": "map", "defaultMode": 0o400, "items": [{"key": "a", "path": "dir/a"}]}},
            {"secret": {"secretName": "secret", "items": [{"key": "user", "path": "dir/u", "mode": 0o600}]}},
            {"downwardAPI": {"items": fields, "defaultMode": 0o755}},
            {"projected": {"sources": [token, {"downwardAPI": {"items": fields}}]}},
        ),
        ({}, {"subPath": "dir"}, {"readOnly": True}),
    )
    script = "id; cd /v; touch new 2>&1; stat -Lc '%n %a %u:%g' . * */* 2>/dev/null; true"
    for number, (context, volume, mount) in enumerate(random.Random(seed).sample(list(choices), count)):
        mounts = [{"name": "v", "mountPath": "/v", **mount}]
        given = {"sh": script, "pod": {"securityContext": context}, "mount": {"v": volume}}
        yield Scenario("combinations", f"combination-{number}", {**given, "c": {"volumeMounts": mounts}})


def recorded(table: str) -> dict[str, Result]:
    """The results of the real kubelet, by scenario."""
    file = HERE / "recorded" / f"{table}.yaml"
    return dict(yaml.load(file.read_text(), yaml.CSafeLoader)) if file.exists() else {}


def record(table: str, results: Mapping[str, Result], kubelet: str) -> None:
    """Store the results of a table, by name."""
    text = yaml.dump(
        dict(sorted(results.items())), Dumper=_Blocks, sort_keys=False, width=1000, allow_unicode=True
    )
    (HERE / "recorded" / f"{table}.yaml").write_text(f"# Recorded from {kubelet}.\n{text}")


class _Blocks(yaml.CSafeDumper):
    """Writes texts of several lines as blocks."""

    def represent_scalar(self, tag: str, value: Any, style: str | None = None) -> yaml.ScalarNode:
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)


def differences(scenario: Scenario, ours: Result, real: Result) -> list[str]:
    """Each part of our result that is wrong, and each stated difference that is none any more."""
    ours, expected, real = scenario.compared(ours), scenario.expected(real), scenario.compared(real)
    stated = scenario.given.get("differs", {})
    found = []
    for part in dict.fromkeys([*expected, *ours, *stated]):
        if part in stated and ours.get(part) == real.get(part):
            found.append(f"{part}\n    agrees with the real kubelet: remove it from `differs`")
        elif ours.get(part) != expected.get(part):
            source = "stated" if part in stated else "real"
            found.append(f"{part}\n    ours: {ours.get(part)!r}\n    {source}: {expected.get(part)!r}")
    return found
