"""The taint by which new pods prefer the node of a debugged kubelet. All other nodes get it.

`python -m hardway.develop.taints KUBECONFIG NODE` removes it. A controller runs that when the session ends.
"""

from __future__ import annotations

import sys
import time
from pathlib import Path

from deploy.access.api import Api
from deploy.access.readiness import refused

MERGE = "application/merge-patch+json"
PREFIX = "debug.hardway.dev/"
REMOVAL_TIMEOUT = 3600.0  # the API server may be at a breakpoint too
RETRY = 2.0


def set_preference(api: Api, debugged: str, *, wanted: bool) -> None:
    """Add or remove the taint. Raises Unreachable, and APIError, also if a node has just changed."""
    key = PREFIX + debugged
    for node in api.get("/api/v1/nodes")["items"]:
        name = node["metadata"]["name"]
        present = node["spec"].get("taints") or []
        taints = [taint for taint in present if taint["key"] != key]
        if wanted and name != debugged:
            taints.append({"key": key, "effect": "PreferNoSchedule"})
        if len(taints) != len(present):
            unchanged = {"resourceVersion": node["metadata"]["resourceVersion"]}
            patch = {"metadata": unchanged, "spec": {"taints": taints or None}}
            api.request("PATCH", f"/api/v1/nodes/{name}", patch, MERGE)


def main(kubeconfig: str, debugged: str) -> None:
    api = Api.from_kubeconfig(Path(kubeconfig))
    deadline = time.monotonic() + REMOVAL_TIMEOUT
    while problem := refused(lambda: set_preference(api, debugged, wanted=False)):
        if time.monotonic() > deadline:
            sys.exit(f"the taint {PREFIX}{debugged} was not removed: {problem}")
        time.sleep(RETRY)


if __name__ == "__main__":
    main(*sys.argv[1:])
