"""Controllers that depend on the cluster's flags and roles, or that kubectl drives.

No container runs: the node of these tests has no kubelet. tests/real/control has the controllers' rules.
"""

from __future__ import annotations

import base64
import datetime as dt
import json
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from apimachinery import objects
from apimachinery.objects import Object
from tests.e2e import groups, hollow
from tests.e2e.cluster import Cluster, eventually, run
from tests.e2e.space import Space, space

pytestmark = groups.WORKLOADS
NODE = "loops-0"
LABEL = "e2e-loops"


def thing(api_version: str, kind: str, name: str, **parts: Any) -> Object:
    metadata = {"name": name, "labels": {LABEL: ""}, **parts.pop("metadata", {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **parts}


def token(identity: str, lives: dt.timedelta) -> Object:
    ends = (dt.datetime.now(dt.UTC) + lives).strftime("%Y-%m-%dT%H:%M:%SZ")
    data = {"token-id": identity, "token-secret": "0123456789abcdef", "expiration": ends}
    metadata = {"name": f"bootstrap-token-{identity}", "namespace": "kube-system"}
    kind = "bootstrap.kubernetes.io/token"
    return thing("v1", "Secret", "", metadata=metadata, type=kind, stringData=data)


@pytest.fixture(scope="module")
def here(cluster: Cluster) -> Iterator[Space]:
    try:
        with space(cluster, "loops") as made:
            create(made, [hollow.node(NODE), token("loops1", dt.timedelta(seconds=4))])
            yield made
    finally:
        hollow.remove(cluster)
        cluster.kubectl("delete", "csr,clusterrolebindings", "-l", LABEL, "--timeout=60s", code=None)


def create(made: Space, objects: list[Object]) -> None:
    for each in objects:
        if each["kind"] != "Node":
            each["metadata"].setdefault("namespace", made.name)
    made.cluster.kubectl("create", "-f", "-", stdin="\n".join(map(json.dumps, objects)))


# -- nodes ---------------------------------------------------------------------------------------------------


def test_a_new_node_gets_a_range_of_addresses_and_a_ttl(here: Space) -> None:
    def served() -> bool:
        found = {item["metadata"]["name"]: item for item in here.cluster.get("nodes")["items"]}
        ranges = [item["spec"].get("podCIDR") for item in found.values()]
        assert None not in ranges and len(set(ranges)) == len(ranges) == 4
        assert all(each.startswith("10.200.") and each.endswith("/24") for each in ranges)
        return found[NODE]["metadata"]["annotations"]["node.alpha.kubernetes.io/ttl"] == "0"

    eventually("every node has its own", served)


# -- owners --------------------------------------------------------------------------------------------------


def test_a_replicationcontroller_keeps_its_number(here: Space) -> None:
    template = {"metadata": {"labels": {"app": "old"}}, "spec": hollow.pod_spec(nodeName=NODE)}
    create(here, [thing("v1", "ReplicationController", "old", spec={"replicas": 2, "template": template})])
    eventually("two", lambda: len(here.living("old")) == 2)
    here.kubectl("scale", "rc", "old", "--replicas=3")
    here.wait("jsonpath={.status.replicas}=3", "rc/old")
    here.kubectl("delete", "pod", here.living("old")[0]["metadata"]["name"])
    eventually("three again", lambda: len(here.living("old")) == 3)
    here.kubectl("delete", "rc", "old", "--cascade=foreground")
    assert here.living("old") == []


# -- who may come in -----------------------------------------------------------------------------------------


def test_a_bootstrap_token_ends_at_its_time(here: Space) -> None:
    secrets = ("-n", "kube-system", "get", "secrets", "-o", "name")
    eventually("the token is gone", lambda: "bootstrap-token-loops1" not in here.cluster.kubectl(*secrets))


def test_a_new_kubelet_gets_its_certificate_by_itself(here: Space) -> None:
    """A bootstrap user may request a node's client certificate if a role allows it."""
    role = "system:certificates.k8s.io:certificatesigningrequests:nodeclient"
    group = ("--group=system:bootstrappers:e2e",)
    here.cluster.kubectl("create", "clusterrolebinding", "loops-join", f"--clusterrole={role}", *group)
    here.cluster.kubectl(
        "create", "clusterrolebinding", "loops-ask", "--clusterrole=system:node-bootstrapper", *group
    )
    here.cluster.kubectl("label", "clusterrolebinding", "loops-join", "loops-ask", f"{LABEL}=")
    key = ec.generate_private_key(ec.SECP256R1())
    names = {NameOID.ORGANIZATION_NAME: "system:nodes", NameOID.COMMON_NAME: "system:node:loops-9"}
    subject = x509.Name([x509.NameAttribute(oid, value) for oid, value in names.items()])
    pem = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
    spec = {
        "request": base64.b64encode(pem.public_bytes(serialization.Encoding.PEM)).decode(),
        "signerName": "kubernetes.io/kube-apiserver-client-kubelet",
        "usages": ["digital signature", "client auth"],
    }
    request = json.dumps(thing("certificates.k8s.io/v1", "CertificateSigningRequest", "loops-9", spec=spec))
    bootstrapper = ("--as=system:bootstrap:abcdef", "--as-group=system:bootstrappers:e2e")
    here.cluster.kubectl("create", "-f", "-", *bootstrapper, stdin=request)
    eventually("signed", lambda: "certificate" in here.cluster.get("csr", "loops-9")["status"])
    found = here.cluster.get("csr", "loops-9")
    [approval] = found["status"]["conditions"]
    assert (approval["type"], approval["reason"]) == ("Approved", "AutoApproved")
    issued = x509.load_pem_x509_certificate(base64.b64decode(found["status"]["certificate"]))
    assert issued.subject == subject and issued.public_key() == key.public_key()


# -- tokens of old clusters ----------------------------------------------------------------------------------

INVALID_SINCE = "kubernetes.io/legacy-token-invalid-since"
LAST_USED = "kubernetes.io/legacy-token-last-used"
TRACKING = ("-n", "kube-system", "configmap", "kube-apiserver-legacy-service-account-token-tracking")


@contextmanager
def cleaner(cluster: Cluster) -> Iterator[None]:
    """Run another manager with only the token cleaner.

    It looks once, at its start, and marks tokens after a second.
    """
    flags = ["--leader-elect=false", "--secure-port=0", "--legacy-service-account-token-clean-up-period=1s"]
    argv = [sys.executable, "-m", "controllers", f"--kubeconfig={cluster.kubeconfig}", *flags]
    process = subprocess.Popen([*argv, "--controllers=legacy-service-account-token-cleaner"])
    try:
        yield
    finally:
        process.terminate()
        process.wait(30)


def speaks(here: Space) -> bool:
    """True if the API accepts the token in the Secret."""
    token = base64.b64decode(here.get("secret", "old")["data"]["token"]).decode()
    server = here.cluster.kubectl(
        "config", "view", "--minify", "-o", "jsonpath={.clusters[0].cluster.server}"
    )
    authority = f"--certificate-authority={here.cluster.state / 'pki' / 'ca.pem'}"
    argv = ["kubectl", "--kubeconfig=/dev/null", f"--server={server}", authority, f"--token={token}"]
    return "loops:veteran" in run([*argv, "auth", "whoami"], code=None)


def test_a_token_that_nobody_uses_ends(here: Space) -> None:
    """A token that its service account names, as in old clusters, is first marked as invalid.

    Then the test sets the mark to an earlier day, and the token is deleted. A token that a user made is kept.
    """
    tracked = here.cluster.get(*TRACKING)["data"]["since"]
    metadata = {"annotations": {"kubernetes.io/service-account.name": "veteran"}}
    kind = "kubernetes.io/service-account-token"
    account = thing("v1", "ServiceAccount", "veteran", secrets=[{"name": "old"}])
    made = [thing("v1", "Secret", n, type=kind, metadata={"name": n, **metadata}) for n in ("old", "own")]
    create(here, [account, *made])
    eventually(
        "tokens", lambda: all("token" in here.get("secret", n).get("data", {}) for n in ("old", "own"))
    )
    # The cleaner looks once, and passes over a Secret that is younger than its period.
    created = objects.created_at(here.get("secret", "old"))
    eventually("older than the period", lambda: time.time() > created + 2)
    here.cluster.kubectl("patch", *TRACKING, "-p", '{"data":{"since":"2020-01-01"}}')
    try:
        with cleaner(here.cluster):
            eventually("marked", lambda: INVALID_SINCE in here.get("secret", "old")["metadata"]["labels"])
        eventually("nobody", lambda: not speaks(here))
        # As in Kubernetes, the refused attempt counts as a use, and would keep the Secret.
        eventually("use recorded", lambda: LAST_USED in here.get("secret", "old")["metadata"]["labels"])
        long_ago = [f"{label}=2020-01-01" for label in (INVALID_SINCE, LAST_USED)]
        here.kubectl("label", "secret", "old", "--overwrite", *long_ago)
        with cleaner(here.cluster):
            eventually("gone", lambda: "old" not in here.names("secrets"))
        assert "own" in here.names("secrets")
    finally:
        here.cluster.kubectl("patch", *TRACKING, "-p", json.dumps({"data": {"since": tracked}}))
