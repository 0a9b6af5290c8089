"""The Secrets that a service account lets its pods use, and the audiences of their CSI drivers."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from apiserver.admission.nodeaudiences import Missing, pod_names_audience
from apiserver.admission.serviceaccount import ServiceAccount
from apiserver.kinds.serviceaccounts import ENFORCE_SECRETS
from componentbase import virtualtime
from tests.apiserver.admission.bench import admit, call, context

METADATA = {"name": "x", "namespace": "ns"}
OTHER = {"name": "other"}


@pytest.mark.parametrize(
    ("spec", "refusal"),
    [
        ({"volumes": [{"name": "a", "secret": {"secretName": "own"}}]}, ""),
        ({"volumes": [{"name": "a", "secret": {"secretName": "other"}}]}, "volume with"),
        (
            {"containers": [{"name": "a", "env": [{"name": "B", "valueFrom": {"secretKeyRef": OTHER}}]}]},
            "envVar B",
        ),
        (
            {"ephemeralContainers": [{"name": "a", "envFrom": [{"secretRef": OTHER}]}]},
            "ephemeral container a",
        ),
        ({"imagePullSecrets": [{"name": "own"}]}, "imagePullSecrets[0]"),
    ],
)
@pytest.mark.parametrize("enforce", ["true", "false"])
def test_mountable_secrets(spec: Object, refusal: str, enforce: str) -> None:
    account = {
        "metadata": METADATA | {"annotations": {ENFORCE_SECRETS: enforce}},
        "secrets": [{"name": "own"}],
    }
    pod = {"metadata": METADATA, "spec": {"serviceAccountName": "x", "containers": [], **spec}}
    made = call("pods/ephemeralcontainers", pod, pod) if "ephemeralContainers" in spec else call("pods", pod)
    admit(ServiceAccount(context(serviceaccounts=[account])), made, refusal if enforce == "true" else "")


def test_a_missing_claim_counts_only_if_no_driver_has_the_audience() -> None:
    driver = {"metadata": {"name": "file.csi.azure.com"}, "spec": {"tokenRequests": [{"audience": "a"}]}}
    volumes = [{"persistentVolumeClaim": {"claimName": "gone"}}, {"azureFile": {}}]
    pod = {"metadata": METADATA, "spec": {"volumes": volumes}}
    assert virtualtime.run(pod_names_audience(context(csidrivers=[driver]), pod, "a"))
    with pytest.raises(Missing, match='persistentvolumeclaim "gone" not found'):
        virtualtime.run(pod_names_audience(context(csidrivers=[driver]), pod, "b"))
