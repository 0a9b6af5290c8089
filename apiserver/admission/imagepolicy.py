"""ImagePolicyWebhook: another server, such as a scanner, decides which images may run.

It is older than admission webhooks, and is configured in a file. Upstream: `admission/imagepolicy`.
"""

from __future__ import annotations

import asyncio
import logging
import time
from dataclasses import dataclass

import orjson

from apimachinery.objects import Object
from apimachinery.userfiles.shapes import Field, Record, Switch, Text, Whole
from apiserver.admission.base import Context, forbid, pod_of
from apiserver.admission.configuration import Section
from apiserver.admission.optional import AnyPodWrite
from apiserver.registry.call import Call
from apiserver.registry.webhookresponses import Overloaded, Unusable
from componentbase.log import V2
from kubeclient.transport import Target, from_kubeconfig

logger = logging.getLogger("apiserver.admission")

AUDIT_PREFIX = "imagepolicywebhook.image-policy.k8s.io/"
CALL_SECONDS = 30
ATTEMPTS = 5
MAX_RESPONSE = 1 << 20  # bytes
KEPT_VERDICTS = 1024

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
        self._verdicts: dict[bytes, tuple[Object, float]] = {}  # by review: its status, and when that expires

    async def validate(self, call: Call) -> None:
        try:
            verdict = await self._find_verdict(_encode_review(call))
        except Unusable as error:
            self._handle_failure(call, error)
            return
        for key, value in (verdict.get("auditAnnotations") or {}).items():
            call.annotations[AUDIT_PREFIX + key] = str(value)
        if verdict.get("allowed") is True:
            return
        if verdict.get("reason"):
            raise forbid(call, f"image policy webhook backend denied one or more images: {verdict['reason']}")
        raise forbid(call, "one or more images rejected by webhook backend")

    def _handle_failure(self, call: Call, error: Unusable) -> None:
        why = f'Post "{self._settings.backend.server}?timeout={CALL_SECONDS}s": {error}'
        logger.log(V2, "error contacting webhook backend", extra={"err": why})
        if not self._settings.allow_on_failure:
            raise forbid(call, why)
        call.annotations[f"{AUDIT_PREFIX}failed-open"] = "true"

    async def _find_verdict(self, review: bytes) -> Object:
        """The status of a review. The pods of a Deployment have equal reviews, so it is kept for a while."""
        if review in self._verdicts:
            kept, expiry = self._verdicts[review]
            if time.monotonic() < expiry:
                return kept
        response = await self._post_with_retries(review)
        verdict = response.get("status") or {}
        if not isinstance(verdict, dict) or not isinstance(verdict.get("auditAnnotations") or {}, dict):
            raise Unusable("the response is no ImageReview")
        if len(self._verdicts) >= KEPT_VERDICTS:
            self._verdicts.clear()
        seconds = self._settings.allow_seconds if verdict.get("allowed") else self._settings.deny_seconds
        self._verdicts[review] = (verdict, time.monotonic() + seconds)
        return verdict

    async def _post_with_retries(self, review: bytes) -> Object:
        delay = self._settings.first_retry_seconds
        for _ in range(ATTEMPTS - 1):
            try:
                return await self._post(review)
            except Overloaded:
                await asyncio.sleep(delay)
                delay *= 1.5
        return await self._post(review)

    async def _post(self, review: bytes) -> Object:
        backend = self._settings.backend
        try:
            return await self.context.hooks.post(backend, review, seconds=CALL_SECONDS, limit=MAX_RESPONSE)
        except TimeoutError:
            raise Unusable("context deadline exceeded") from None


def _encode_review(call: Call) -> bytes:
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
    return orjson.dumps({**review, "spec": spec, "status": {"allowed": False}})
