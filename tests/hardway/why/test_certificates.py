"""What `why` says about a pod that is waiting for a pod certificate or a ClusterTrustBundle."""

from typing import Any

import pytest

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.podsigner.issuing import SIGNER_NAME
from kubeclient import resources as r
from kubelet.objects.podcertificates import NOT_ISSUED
from tests.hardway.why.applications import CREATING, Case, app, check, pod_event, transient
from tests.hardway.why.cluster import ago, made
from tests.support.podpki import SIGNER, decided

WAITING = [app(CREATING), pod_event("FailedMount", NOT_ISSUED)]
BUNDLE = made(r.CLUSTERTRUSTBUNDLES, "example.com:signer:a", spec={"signerName": SIGNER})
NEW = {"creationTimestamp": ago(3)}


def request(signer: str = SIGNER, uid: str = o.uid(WAITING[0]), **parts: Any) -> Object:
    spec = {"signerName": signer, "podName": o.name(WAITING[0]), "podUID": uid}
    return made(r.PODCERTIFICATEREQUESTS, "req", spec=spec, **parts)


def selecting(**source: Any) -> list[Object]:
    volumes = [{"name": "v", "projected": {"sources": [{"clusterTrustBundle": source}]}}]
    failure = pod_event("FailedMount", "matched zero ClusterTrustBundles")
    return [app(CREATING, spec={"volumes": volumes}), failure, BUNDLE]


CASES = [
    Case("no signer", [*WAITING, request()], f"waiting for its signer {SIGNER}", "includes no signer"),
    transient("a new request", [*WAITING, request(meta=NEW)], "waiting for its signer"),
    Case("our signer is missing", [*WAITING, request(SIGNER_NAME, meta=NEW)], "signer", "pod-signer.yaml"),
    Case("denied", [*WAITING, request(status=decided("Denied"))], "has denied it", "replace the pod"),
    Case("failed", [*WAITING, request(status=decided("Failed"))], "has failed", "Test: a test"),
    Case("an earlier pod's request", [*WAITING, request(uid="old")], NOT_ISSUED, never="signer"),
    Case("a misspelt name", selecting(name="example.com:signer:b"), "does not exist", o.name(BUNDLE)),
    Case("no selector", selecting(signerName=SIGNER), "selects nothing", "labelSelector: {}"),
    Case(
        "other labels",
        selecting(signerName=SIGNER, labelSelector={"matchLabels": {"a": "b"}}),
        "matches no ClusterTrustBundle",
        o.name(BUNDLE),
    ),
    Case("no bundle", selecting(signerName=SIGNER_NAME, labelSelector={}), "published no", "pod-signer.yaml"),
    Case("optional", selecting(name="absent", optional=True), "matched zero", never="does not exist"),
]


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_the_cause_is_named(case: Case) -> None:
    check(case)
