"""Checks whether an add-on's objects exist in the cluster, finds out why if they do not, and deletes them."""

from __future__ import annotations

import urllib.parse
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus

from apimachinery.objects import Object
from controllers.addons.folder import described
from controllers.addons.plan import DEFAULT_NAMESPACE, is_reconciled
from deploy.access.api import Api, APIError, Unreachable, unless_gone
from deploy.addons.apply import APPLY, AS_MANAGER


@dataclass
class Presence:
    """Checks whether objects of any kind exist. `connect` opens the API connection on first use."""

    connect: Callable[[], Api]
    _api: Api | None = None
    _kinds: dict[str, Mapping[str, Object]] = field(default_factory=dict)

    def state(self, objects: Sequence[Object]) -> str:
        """Return "in place" if all objects exist, or else a description of the first problem."""
        try:
            self._api = self._api or self.connect()
            problems = [
                f"{described(obj)}: {why}" for obj in objects if (why := self._why_missing(self._api, obj))
            ]
        except (Unreachable, OSError, ValueError) as error:
            return f"unknown: the API does not respond ({error})"
        if not problems:
            return "in place"
        more = f" (and {len(problems) - 1} more)" if len(problems) > 1 else ""
        return f"absent: {problems[0]}{more}"

    def deletion(self, objects: Sequence[Object]) -> Callable[[], None]:
        """Look up the objects that the add-on manager has applied, and return a function that deletes them.

        Both steps raise Unreachable or APIError.
        """
        api = self._api = self._api or self.connect()
        uids = {}
        for path in filter(None, (self._path(api, obj) for obj in reversed(objects))):
            with unless_gone():
                if is_reconciled(found := api.get(path)):
                    uids[path] = found["metadata"]["uid"]

        def delete() -> None:
            for path, uid in uids.items():
                with unless_gone():
                    api.request(
                        "DELETE", path, {"preconditions": {"uid": uid}, "propagationPolicy": "Background"}
                    )

        return delete

    def _why_missing(self, api: Api, obj: Object) -> str | None:
        """Return None if the object exists, or else the reason, found by a dry run of the manager's apply."""
        if (path := self._path(api, obj)) is None:
            return f"the API has no {obj['kind']} in {obj['apiVersion']}"
        try:
            api.get(path)
            return None
        except APIError as error:
            if error.code != HTTPStatus.NOT_FOUND:
                return str(error)
        try:
            api.request("PATCH", f"{path}?{AS_MANAGER}&force=true&dryRun=All", obj, APPLY)
        except APIError as error:
            return str(error)
        return "not created yet"

    def _path(self, api: Api, obj: Object) -> str | None:
        """Return the API path of a manifest's object, or None if its kind is not served."""
        resource = self._resource(api, obj["apiVersion"], obj["kind"])
        if resource is None:
            return None
        metadata = obj["metadata"]
        path = _prefix(obj["apiVersion"])
        if resource["namespaced"]:
            path += f"/namespaces/{urllib.parse.quote(metadata.get('namespace') or DEFAULT_NAMESPACE)}"
        return f"{path}/{resource['name']}/{urllib.parse.quote(metadata['name'])}"

    def _resource(self, api: Api, api_version: str, kind: str) -> Object | None:
        """Look up the API resource for a kind through discovery. Returns None if it is not served."""
        if api_version not in self._kinds:
            try:
                found = api.get(_prefix(api_version))["resources"]
            except APIError:
                found = []
            self._kinds[api_version] = {each["kind"]: each for each in found if "/" not in each["name"]}
        return self._kinds[api_version].get(kind)


def _prefix(api_version: str) -> str:
    return f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"
