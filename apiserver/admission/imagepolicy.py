"""ImagePolicyWebhook: another server, such as a scanner, decides which images may run.

It is older than admission webhooks, and is configured in a file. Upstream: `admission/imagepolicy`.
"""

from __future__ import annotations

import logging
import time
from dataclasses import dataclass

import orjson

from apimachinery.objects import Object
from apimachinery.schema.responses import META, TYPE_META, MapOf, Schema
from apimachinery.userfiles.shapes import Field, Record, Switch, Text, Whole
from apiserver.admission.base import Context, forbid, pod_of
from apiserver.admission.configuration import Section
from apiserver.admission.optional import AnyPodWrite
from apiserver.admission.webhookcall import annotate
from apiserver.registry.call import Call
from apiserver.registry.webhookclient import poster
from apiserver.registry.webhookresponses import Unusable
from componentbase.log import V2
from kubeclient.transport import Target, from_kubeconfig

logger = logging.getLogger("apiserver.admission")

AUDIT_PREFIX = "imagepolicywebhook.image-policy.k8s.io/"
KEPT_VERDICTS = 1024

_REVIEW: Schema = {
    **TYPE_META,
    "metadata": META + "ObjectMeta",
    "spec": {"containers": [{"image": "string"}], "annotations": MapOf("string"), "namespace": "string"},
    "status": {"allowed": "boolean", "reason": "string", "auditAnnotations": MapOf("string")},
}
_POLICY = Record(
    Field("kubeConfigFile", Text()),
    # For each of these, 0 means the default and -1 none.
    Field("allowTTL", Whole(-1, 1800), 0),
    Field("denyTTL", Whole(-1, 1800), 0),
    Field("retryBackoff", Whole(-1, 300_000), 0),  # milliseconds
    Field("defaultAllow", Switch(), False),
)
_FILE = Record(Field("imagePolicy", _POLICY), Field("apiVersion", Text(), ""), Field("kind", Text(), ""))


@dataclass(frozen=True, slots=True)
class Settings:
    backend: Target
    allow_seconds: float  # for which a verdict is kept
    deny_seconds: float
    first_retry_seconds: float
    allow_on_failure: bool


class ImagePolicyWebhook(AnyPodWrite):
    parts = ("", "ephemeralcontainers")

    @classmethod
    def read_settings(cls, section: Section | None) -> Settings:
        if section is None:
            raise ValueError("no config specified")
        policy = section.read(_FILE)["imagePolicy"]
        return Settings(
            from_kubeconfig(policy["kubeConfigFile"]),
            allow_seconds=max(policy["allowTTL"] or 300, 0),
            deny_seconds=max(policy["denyTTL"] or 30, 0),
            first_retry_seconds=max(policy["retryBackoff"] or 500, 0) / 1000,
            allow_on_failure=policy["defaultAllow"],
        )

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._settings: Settings = context.settings["ImagePolicyWebhook"]
        self._post = poster(
            context.hooks,
            self._settings.backend,
            _REVIEW,
            first_retry_seconds=self._settings.first_retry_seconds,
        )
        self._verdicts: dict[bytes, tuple[Object, float]] = {}  # by review: its status, and when that expires

    async def validate(self, call: Call) -> None:
        try:
            verdict = await self._find_verdict(_review_of(call))
        except Unusable as error:
            self._handle_failure(call, error)
            return
        for key, value in verdict.get("auditAnnotations", {}).items():
            annotate(call, AUDIT_PREFIX + key, value)
        if verdict.get("allowed"):
            return
        if verdict.get("reason"):
            raise forbid(call, f"image policy webhook backend denied one or more images: {verdict['reason']}")
        raise forbid(call, "one or more images rejected by webhook backend")

    def _handle_failure(self, call: Call, error: Unusable) -> None:
        why = str(error)
        logger.log(V2, "error contacting webhook backend", extra={"err": why})
        if not self._settings.allow_on_failure:
            raise forbid(call, why)
        call.annotations[f"{AUDIT_PREFIX}failed-open"] = "true"

    async def _find_verdict(self, review: Object) -> Object:
        """The status of a review. The pods of a Deployment have equal reviews, so it is kept for a while."""
        key = orjson.dumps(review)
        if key in self._verdicts:
            kept, expiry = self._verdicts[key]
            if time.monotonic() < expiry:
                return kept
        verdict: Object = (await self._post(review)).get("status", {})
        if len(self._verdicts) >= KEPT_VERDICTS:
            self._verdicts.clear()
        seconds = self._settings.allow_seconds if verdict.get("allowed") else self._settings.deny_seconds
        self._verdicts[key] = (verdict, time.monotonic() + seconds)
        return verdict


def _review_of(call: Call) -> Object:
    pod = pod_of(call)
    if call.subresource:
        images = [container.get("image") for container in pod["spec"].get("ephemeralContainers") or ()]
    else:
        containers = [*pod["spec"]["containers"], *(pod["spec"].get("initContainers") or ())]
        images = [container.get("image") for container in containers]
    spec: Object = {"containers": [{"image": image} for image in images], "namespace": call.namespace}
    for key, value in (pod["metadata"].get("annotations") or {}).items():
        if ".image-policy.k8s.io/" in key:  # with these a user can ask for an exception
            spec.setdefault("annotations", {})[key] = value
    review = {"kind": "ImageReview", "apiVersion": "imagepolicy.k8s.io/v1alpha1", "metadata": {}}
    return {**review, "spec": spec, "status": {"allowed": False}}
