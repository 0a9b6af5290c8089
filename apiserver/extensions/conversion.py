"""Converts custom resources between versions with a webhook (`ConversionReview`, KEP-598).

The webhook can change everything except an object's identity. Of the metadata, only labels and annotations
are taken from its response. Error messages are those of apiextensions-apiserver
(conversion/webhook_converter.go).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from apimachinery import errors, meta
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.schema import responses
from apiserver.extensions import structural
from apiserver.extensions.structural import Schema
from apiserver.registry.webhookclient import WebhookClient
from apiserver.registry.webhookresponses import Unusable, check_type
from apiserver.request.ids import new_uid

SECONDS = 30
GROUP = "apiextensions.k8s.io"
REVIEWS = ("v1", "v1beta1")  # versions of ConversionReview; their content is the same
SCHEMA: responses.Schema = {
    **responses.TYPE_META,
    "request": {"uid": "string", "desiredAPIVersion": "string", "objects": ["raw"]},
    "response": responses.Pointer(
        {"uid": "string", "convertedObjects": ["raw"], "result": responses.META + "Status"}
    ),
}


class WebhookConversion:
    """The conversion of one CustomResourceDefinition. The kinds of all its versions share it."""

    def __init__(
        self,
        config: Object,
        storage_version: str,
        schemas: Mapping[str, Schema],
        client: WebhookClient,
        review: str = REVIEWS[0],
    ) -> None:
        """`schemas` are by apiVersion. Objects are pruned and defaulted with them before they are sent.

        `review` is the version of ConversionReview that the webhook supports.
        """
        self.storage_version = storage_version
        self._config = config
        self._schemas = schemas
        self._client = client
        self._review = f"{GROUP}/{review}"

    async def convert(self, objects: list[Object], api_version: str) -> list[Object]:
        """Convert objects to another version. Those that have it already stay unchanged.

        Raises a StatusError (500) with the text of Kubernetes if the webhook fails.
        """
        requested = [obj for obj in objects if obj.get("apiVersion") != api_version]
        if not requested:
            return objects
        for obj in requested:
            schema = self._schemas.get(obj["apiVersion"])
            if schema is not None:
                structural.prune(obj, schema)
                structural.default(obj, schema)
        try:
            converted = iter(await self._call(requested, api_version))
        except Unusable as error:
            group, _, version = requested[0]["apiVersion"].rpartition("/")
            what = f"{group}/{version}, Kind={requested[0].get('kind', '')}"
            raise failure(f"conversion webhook for {what} failed: {error}") from error
        return [obj if obj.get("apiVersion") == api_version else next(converted) for obj in objects]

    async def _call(self, objects: list[Object], api_version: str) -> list[Object]:
        review = {
            "kind": "ConversionReview",
            "apiVersion": self._review,
            "request": {"uid": new_uid(), "desiredAPIVersion": api_version, "objects": objects},
        }
        return converted(await self._client.post(self._config, review, SCHEMA, SECONDS), review)


def failure(text: str) -> StatusError:
    return errors.status(500, "", text, details={})


def converted(returned: Object, sent: Object) -> list[Object]:
    """The objects in the decoded ConversionReview that a webhook has returned. Raises Unusable."""
    request = sent["request"]
    has_v1_checks = sent["apiVersion"] == f"{GROUP}/v1"
    if has_v1_checks:
        check_type(returned, sent)
    response = returned.get("response")
    if response is None:
        raise Unusable("no response provided")
    if has_v1_checks and response.get("uid") != request["uid"]:
        raise Unusable(f'expected response.uid="{request["uid"]}", got "{response.get("uid", "")}"')
    result = response.get("result", {})
    status = result.get("status", "")
    if status != "Success":
        raise Unusable(result.get("message") or f"response.result.status was '{status}', not 'Success'")
    found = response.get("convertedObjects", [])
    if len(found) != len(request["objects"]):
        raise Unusable(f"returned {len(found)} objects, expected {len(request['objects'])}")
    objects = []
    for index, (new, old) in enumerate(zip(found, request["objects"], strict=True)):
        if problem := _changed_identity(new, old, request["desiredAPIVersion"]):
            raise Unusable(f"returned invalid converted object at index {index}: {problem}")
        objects.append({**new, "metadata": _restored_metadata(new["metadata"], old["metadata"])})
    return objects


def _changed_identity(new: Any, old: Object, api_version: str) -> str:
    """Why `new` is not the same object as `old`; "" if it is."""
    if not isinstance(new, dict) or not isinstance(new.get("metadata"), dict):
        return "it is no object with metadata"
    if new.get("apiVersion") != api_version:
        return f"invalid groupVersion (expected {api_version}, received {new.get('apiVersion')})"
    if new.get("kind") != old.get("kind"):
        return f"invalid kind (expected {old.get('kind')}, received {new.get('kind')})"
    for name in ("name", "namespace", "UID"):
        before = old["metadata"].get(name.lower()) or ""
        after = new["metadata"].get(name.lower()) or ""
        if after != before:
            return f"must have the same {name}: {before} != {after}"
    return ""


def _restored_metadata(returned: Object, original: Object) -> Object:
    """The original metadata, with the webhook's labels and annotations."""
    metadata = dict(original)
    for name, validate in (("labels", meta.validate_labels), ("annotations", meta.validate_annotations)):
        texts = returned.get(name)
        if texts is None or texts == {}:
            metadata.pop(name, None)
        elif not isinstance(texts, dict) or not all(isinstance(value, str) for value in texts.values()):
            raise Unusable(f"returned invalid metadata: metadata.{name} must be strings by strings")
        elif texts != original.get(name):
            if causes := list(validate(texts, f"metadata.{name}")):
                raise Unusable(f"returned invalid metadata: {causes[0].field}: {causes[0].message}")
            metadata[name] = texts
    return metadata
