"""Compares the metrics of our kubelet's endpoints with a record of the real kubelet's, by names and labels.

    python -m tests.real.kubeletmetrics NODE

replaces the record. KUBECONFIG names a cluster in which NODE runs the real kubelet and the pod of MANIFEST.
"""

from __future__ import annotations

import fnmatch
import json
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from prometheus_client.parser import text_string_to_metric_families

from tests.programs.identity import assert_real_kubelet

RECORD = Path(__file__).with_name("kubeletmetrics.txt")
MANIFEST = Path(__file__).with_name("kubeletmetrics.yaml")
MANUAL = Path(__file__).parents[2] / "docs/reports.md"
ENDPOINTS = ("metrics", "metrics/cadvisor", "metrics/resource", "metrics/probes", "metrics/slis")
Shapes = dict[tuple[str, str], set[str]]  # the label names, by the endpoint and the name of a metric


def scrape(get: Callable[[str], str]) -> Shapes:
    """Read all endpoints of a kubelet. `get` returns the response to one of its paths."""
    get("healthz")  # the SLIs show only checks that have run
    shapes: Shapes = {}
    for endpoint in ENDPOINTS:
        for family in text_string_to_metric_families(get(endpoint)):
            suffix = "_total" if family.type == "counter" else ""  # the parser removes it
            for sample in family.samples:
                shapes.setdefault((endpoint, family.name + suffix), set()).update(sample.labels)
    return shapes


def encoded(kubelet: str, shapes: Shapes) -> str:
    assert_real_kubelet(kubelet)
    rows = (" ".join([*key, *sorted(shapes[key])]) for key in sorted(shapes) if not key[1].startswith("go_"))
    return "\n".join([f"# {kubelet}, without go_*", *rows]) + "\n"


def recorded() -> Shapes:
    heading, *rows = RECORD.read_text().splitlines()
    assert_real_kubelet(heading)
    return {(endpoint, name): set(labels) for endpoint, name, *labels in map(str.split, rows)}


def undocumented_differences(ours: Shapes) -> Iterator[str]:
    """Yield each missing metric and each different label that the manual does not list."""
    section = MANUAL.read_text().partition("## The kubelet's metrics")[2].partition("\n#")[0]
    patterns = re.findall(r"`([a-z_]+\*?[a-z_]*)`", section)
    for (endpoint, name), labels in recorded().items():
        different = {name} if (endpoint, name) not in ours else labels ^ ours[endpoint, name]
        for word in sorted(different):
            if not any(fnmatch.fnmatch(word, pattern) for pattern in patterns):
                problem = "is missing" if word == name else f"differs in the label {word}"
                yield f"/{endpoint} {name}: {problem}"


def _get(path: str) -> str:
    return subprocess.check_output(["kubectl", "get", "--raw", path], text=True)


if __name__ == "__main__":
    node = f"/api/v1/nodes/{sys.argv[1]}"
    version = json.loads(_get(node))["status"]["nodeInfo"]["kubeletVersion"]
    RECORD.write_text(encoded(f"kubelet {version}", scrape(lambda path: _get(f"{node}/proxy/{path}"))))
