"""With the version of the real API server emulated, ours has the same resources and gates."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import re
import subprocess
from pathlib import Path
from typing import Any

import httpx
import pytest

from componentbase import gates, tlsutil
from tests.apiserver.devserver import Running
from tests.apiserver.gatedsteps import observe_gates
from tests.real import servers

pytestmark = [pytest.mark.slow, pytest.mark.needs("kube-apiserver"), pytest.mark.timeout(300)]

ON_IN_1_34 = (
    "APIResponseCompression",
    "OpenAPIEnums",
    "TokenRequestServiceAccountUIDValidation",
    "WatchList",
)
FLAG = "--feature-gates=" + ",".join(f"{name}=false" for name in ON_IN_1_34)
# 1.34 has these, and 1.36 has removed them.
GONE = {"InTreePluginPortworxUnregister", "UserNamespacesPodSecurityStandards"}
# The real one stores these in a beta version, and ours in v1. So the hash of that version differs.
STORED_AS_BETA = ("/apis/apiextensions.k8s.io/v1/customresourcedefinitions",)
STORED_AS_BETA_IF_NEW = (
    "/apis/certificates.k8s.io/v1/clustertrustbundles",
    "/apis/certificates.k8s.io/v1/podcertificaterequests",
    "/apis/resource.k8s.io/v1/devicetaintrules",
    "/apis/storagemigration.k8s.io/v1/storageversionmigrations",
)
STORED_AS_BETA_IF_OLDER = (
    "/apis/storage.k8s.io/v1/volumeattributesclasses",
    "/apis/resource.k8s.io/v1/deviceclasses",
    "/apis/resource.k8s.io/v1/resourceclaims",
    "/apis/resource.k8s.io/v1/resourceclaimtemplates",
    "/apis/resource.k8s.io/v1/resourceslices",
)


def storage_version_hash(path: str, kind: str) -> str:
    """The hash of a resource that is stored in the version of its path."""
    _, _, group, version, _ = path.split("/")
    digest = hashlib.sha256(f"{group}/{version}/{kind}".encode()).digest()
    return base64.b64encode(digest[:8]).decode()


async def describe(server: Running) -> dict[str, Any]:
    """The behaviour under each gate, the groups in their order, and each resource in discovery."""
    tls = tlsutil.client_context(*map(server.inventory.path, ("ca.pem", "admin.pem", "admin-key.pem")))
    url = f"https://127.0.0.1:{server.port}"
    async with httpx.AsyncClient(base_url=url, verify=tls, trust_env=False, timeout=60) as http:
        groups = (await http.get("/apis")).json()["groups"]
        facts = {"groups": groups}
        paths = [f"/apis/{version['groupVersion']}" for group in groups for version in group["versions"]]
        for path in ("/api/v1", *paths):
            for resource in (await http.get(path)).json()["resources"]:
                facts[f"{path}/{resource['name']}"] = resource
        version = (await http.get("/version")).json()
        facts["version"] = (version["emulationMinor"], version["minCompatibilityMinor"])
        return facts | await observe_gates(http)


def test_discovery_and_gates_are_those_of_the_real_one(tmp_path: Path) -> None:
    with servers.real(tmp_path / "real", FLAG) as server:
        real = asyncio.run(describe(server))
    with servers.ours(tmp_path / "ours", FLAG, f"--emulated-version=1.{servers.minor()}") as server:
        ours = asyncio.run(describe(server))
    if servers.is_older():
        del ours["/apis/storage.k8s.io/v1/csinodes/status"]  # emulation keeps a subresource, as in Kubernetes
    for path in STORED_AS_BETA + (STORED_AS_BETA_IF_OLDER if servers.is_older() else STORED_AS_BETA_IF_NEW):
        our_hash = storage_version_hash(path, real[path]["kind"])
        assert real[path]["storageVersionHash"] != our_hash, f"{path} no longer differs"
        real[path]["storageVersionHash"] = our_hash
    differences = [
        f"{key}: {real.get(key)} / {ours.get(key)}" for key in real | ours if real.get(key) != ours.get(key)
    ]
    assert not differences, "\n".join(differences)


def test_gates_that_are_turned_on_work_as_in_the_real_one(tmp_path: Path) -> None:
    names = help_gates() & gates.OPTIONAL.keys()
    flag = "--feature-gates=" + ",".join(f"{name}=true" for name in names)
    with servers.real(tmp_path / "real", flag) as server:
        real = asyncio.run(describe(server))
    probed = names & real.keys()
    assert (
        len(probed) >= (2 if servers.is_older() else 6) and [name for name in probed if not real[name]] == []
    )


def help_gates() -> set[str]:
    return set(help_defaults())


def help_defaults() -> dict[str, bool]:
    text = subprocess.run(["kube-apiserver", "-h"], capture_output=True, text=True, check=True).stdout
    found = re.findall(r"kube:(\w+)=true\|false \(.*default=(\w+)", text)
    return {name: default == "true" for name, default in found}


def test_its_gates_are_known() -> None:
    names = help_gates()
    assert len(names) > 100
    unknown = {name for name in names if "unrecognized" in gates.refusal(name, True, minor=servers.minor())}
    assert unknown == (GONE if servers.is_older() else set())


def test_its_gates_have_the_defaults_of_our_table() -> None:
    """The help leaves out the gates that are locked."""
    wrong = set()
    for name, default in help_defaults().items():
        if (gate := gates.GATES.get(name)) and gate.state != "inner":
            is_on = gate.state in ("switch", "on", "absent") and gate.since <= servers.minor()
            wrong |= {name} if is_on != default else set()
    assert wrong == {"PodLogsQuerySplitStreams"}  # we have it early
