"""PodSecurity's defaults and exemptions, from the file of the API server."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from apiserver.admission.plugins import read_settings
from apiserver.admission.podsecurity.policy import PREFIX, Standard, policy_of
from tests.apiserver.harness import Harness, run

PLUGIN = {"apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration"}
PODS = "/api/v1/namespaces/{}/pods"


def load(file: str) -> Any:
    return read_settings([], [], file)["PodSecurity"]


def written(folder: Path, name: str = "PodSecurity", **fields: Any) -> str:
    plugins = [{"name": name, "configuration": {**PLUGIN, **fields}}]
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration"}
    file = folder / "admission.yaml"
    file.write_text(yaml.safe_dump({**head, "plugins": plugins}))
    return str(file)


def test_labels_take_precedence_over_defaults(tmp_path: Path) -> None:
    defaults = load(written(tmp_path, defaults={"enforce": "baseline", "enforce-version": "v1.30"}))
    assert policy_of({}, defaults).enforce == Standard("baseline", "v1.30")
    assert policy_of({f"{PREFIX}enforce": "privileged"}, defaults).enforce == Standard("privileged", "v1.30")


@pytest.mark.parametrize(
    ("fields", "why"),
    [
        ({"defaults": {"enforce": "strict"}}, "defaults.enforce: strict:latest is no Pod Security Standard"),
        ({"defaults": {"enforced": "baseline"}}, "enforced: unknown field"),
        ({"exemptions": {"users": ["a"]}}, "users: unknown field"),
        ({"defaults": {"warn-version": "1"}}, "privileged:1 is no Pod Security Standard"),
        ({"exemptions": {"usernames": [""]}}, "must not be empty"),
        ({"exemptions": {"usernames": ["A:b", "c", "A:b"]}}, "A:b appears twice"),
        ({"exemptions": {"runtimeClasses": ["a.b", "A"]}}, r"runtimeClasses\[1\]"),
        ({"exemptions": {"namespaces": ["a", "a.b"]}}, r"namespaces\[1\]"),
        ({"kind": "Other"}, "kind must be PodSecurityConfiguration"),
        ({"apiVersion": "v1"}, "apiVersion must be pod-security"),
        ({"name": "ResourceQuota"}, "'ResourceQuota' has no configuration here"),
    ],
)
def test_faults_are_named(tmp_path: Path, fields: dict[str, Any], why: str) -> None:
    with pytest.raises(ValueError, match=why):
        load(written(tmp_path, **fields))


def test_a_default_holds_everywhere_but_for_exemptions(tmp_path: Path) -> None:
    async def body(api: Harness) -> None:
        spec = {"containers": [{"name": "c", "image": "i"}], "hostNetwork": True}
        for name in ("plain", "exempt"):
            await api.ok("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
            account = {"metadata": {"name": "default"}}
            await api.ok("POST", f"/api/v1/namespaces/{name}/serviceaccounts", account)
        pod = {"metadata": {"name": "p"}, "spec": spec}
        found = await api.fails(403, "Forbidden", "POST", PODS.format("plain"), pod)
        assert 'violates PodSecurity "baseline:latest": host namespaces' in found["message"]
        await api.ok("POST", PODS.format("exempt"), pod)

    file = written(tmp_path, defaults={"enforce": "baseline"}, exemptions={"namespaces": ["exempt"]})
    run(body, f"--admission-control-config-file={file}")
