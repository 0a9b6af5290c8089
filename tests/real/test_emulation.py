"""With 1.34 emulated, our API server has the resources and the gates of the real 1.34."""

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
STORED_AS_BETA = (
    "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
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
    with servers.ours(tmp_path / "ours", FLAG, "--emulated-version=1.34") as server:
        ours = asyncio.run(describe(server))
    for path in STORED_AS_BETA:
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
    # Its Node authorizer watches PodCertificateRequests, so it is never ready without their API.
    apis = "--runtime-config=certificates.k8s.io/v1alpha1=true"
    with servers.real(tmp_path / "real", flag, apis) as server:
        real = asyncio.run(describe(server))
    probed = names & real.keys()
    assert len(probed) >= 7 and [name for name in probed if not real[name]] == []


def help_gates() -> set[str]:
    text = subprocess.run(["kube-apiserver", "-h"], capture_output=True, text=True, check=True).stdout
    return set(re.findall(r"kube:(\w+)=true\|false", text))


def test_its_gates_are_known() -> None:
    names = help_gates()
    assert len(names) > 100
    assert {name for name in names if "unrecognized" in gates.refusal(name, True)} == GONE
