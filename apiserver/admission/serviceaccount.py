"""ServiceAccount: gives every new pod an identity, and the files with which it can call the API.

Users see its work in each pod: the volume `kube-api-access-*`, which they never asked for. The plugin only
adds that volume to the spec. The kubelet later fills it with a token, the cluster's CA and the namespace.

Upstream: `plugin/pkg/admission/serviceaccount`.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterator
from typing import cast

from apimachinery import api, meta
from apimachinery.api import Container, Pod, PodSpec, ProjectedVolumeSource, VolumeMount
from apimachinery.kinds.pod.annotations import MIRROR
from apimachinery.objects import Object
from apiserver.admission.base import Plugin, forbid, is_create, pod_of
from apiserver.auth import references
from apiserver.kinds.serviceaccounts import ENFORCE_SECRETS
from apiserver.registry.call import Call

MOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"  # where every client library looks
TOKEN_SECONDS = 3607  # the odd number tells the issuer that no user chose it, so it may be extended
VOLUME_PREFIX = "kube-api-access-"
DEFAULT_ACCOUNT_DELAYS = (0.05, 0.1, 0.2, 0.4, 0.6)  # seconds between the looks for it
_TRUE = ("1", "t", "T", "true", "True", "TRUE")  # as Go reads a boolean
_RANDOM = random.Random()


class ServiceAccount(Plugin):
    resources = ("pods",)

    def handles(self, call: Call) -> bool:
        return call.is_for("", "pods") and (is_create(call) or call.subresource == "ephemeralcontainers")

    async def mutate(self, call: Call) -> None:
        if call.subresource:
            return
        pod = pod_of(call)
        spec = pod.setdefault("spec", {})
        if MIRROR in (pod["metadata"].get("annotations") or {}):
            _refuse_credentials_in_mirror_pod(call, pod)
            return
        name = spec.get("serviceAccountName") or "default"
        spec["serviceAccountName"] = name
        spec["serviceAccount"] = name  # the field's old name
        account = await self._find_account(call, name)
        if _wants_token(spec, account):
            _mount_token(spec)
        if not spec.get("imagePullSecrets") and account.get("imagePullSecrets"):
            spec["imagePullSecrets"] = account["imagePullSecrets"]

    async def validate(self, call: Call) -> None:
        """Judge the final pod. A webhook may have changed its account, or added a Secret."""
        pod = pod_of(call)
        spec = pod["spec"]
        if MIRROR in pod["metadata"].get("annotations", {}):
            _refuse_credentials_in_mirror_pod(call, pod)
            return
        if not spec.get("serviceAccountName"):
            raise forbid(call, f"no service account specified for pod {call.namespace}/{call.name}")
        account = await self._find_account(call, spec["serviceAccountName"])
        if account["metadata"].get("annotations", {}).get(ENFORCE_SECRETS) in _TRUE:
            if call.subresource:
                spec = {"ephemeralContainers": spec.get("ephemeralContainers", [])}
            _refuse_unlisted_secrets(call, spec, account)

    async def _find_account(self, call: Call, name: str) -> api.ServiceAccount:
        account = await self.context.current("", "serviceaccounts", call.namespace, name)
        # A controller creates the default account. A manifest with a namespace and its pods may be faster.
        for seconds in DEFAULT_ACCOUNT_DELAYS:
            if account is not None or name != "default":
                break
            await asyncio.sleep(seconds)
            account = await self.context.current("", "serviceaccounts", call.namespace, name)
        if account is None:
            missing = f'serviceaccount "{name}" not found'
            raise forbid(call, f"error looking up service account {call.namespace}/{name}: {missing}")
        return cast("api.ServiceAccount", account)


def _refuse_credentials_in_mirror_pod(call: Call, pod: Pod) -> None:
    """A kubelet creates mirror pods, and may read what its pods refer to. It must not grant itself more."""
    spec = pod["spec"]
    if spec.get("serviceAccountName"):
        raise forbid(call, "a mirror pod may not reference service accounts")
    for resource, _namespace, _name in references.of_pod(cast("Object", pod)):
        if resource == "secrets":
            raise forbid(call, "a mirror pod may not reference secrets")
    for volume in spec.get("volumes") or ():
        projected = volume.get("projected") or {}
        if any("serviceAccountToken" in source for source in projected.get("sources") or ()):
            raise forbid(call, "a mirror pod may not use ServiceAccountToken volume projections")


def _refuse_unlisted_secrets(call: Call, spec: PodSpec, account: api.ServiceAccount) -> None:
    """An account can limit its pods to the Secrets that it lists."""
    why = f"is not allowed because service account {account['metadata']['name']} does not reference that"
    listed = {secret.get("name") for secret in account.get("secrets", ())}
    for user, name in _mounted_secrets(spec):
        if name not in listed:
            raise forbid(call, f'{user} secret.secretName="{name}" {why} secret')
    listed = {secret.get("name") for secret in account.get("imagePullSecrets", ())}
    for at, secret in enumerate(spec.get("imagePullSecrets", ())):
        if secret.get("name") not in listed:
            raise forbid(
                call, f'imagePullSecrets[{at}].name="{secret.get("name", "")}" {why} imagePullSecret'
            )


def _mounted_secrets(spec: PodSpec) -> Iterator[tuple[str, str]]:
    """What uses a Secret, in the words of a message, and the Secret's name."""
    for volume in spec.get("volumes", ()):
        if "secret" in volume:
            yield "volume with", volume["secret"].get("secretName", "")
    containers: list[tuple[str, Container | api.EphemeralContainer]] = []
    containers += [("init container", each) for each in spec.get("initContainers", ())]
    containers += [("container", each) for each in spec.get("containers", ())]
    containers += [("ephemeral container", each) for each in spec.get("ephemeralContainers", ())]
    for sort, container in containers:
        who = f"{sort} {container['name']}"
        for variable in container.get("env", ()):
            if key := variable.get("valueFrom", {}).get("secretKeyRef"):
                yield f"{who} with envVar {variable['name']} referencing", key.get("name", "")
        for source in container.get("envFrom", ()):
            if "secretRef" in source:
                yield f"{who} with envFrom referencing", source["secretRef"].get("name", "")


def _wants_token(spec: PodSpec, account: api.ServiceAccount) -> bool:
    """The pod's choice counts first, then that of its account."""
    choice = spec.get("automountServiceAccountToken")
    if choice is None:
        choice = account.get("automountServiceAccountToken")
    return choice is not False


def _mount_token(spec: PodSpec) -> None:
    """Mount the token into each container that has nothing of its own at that path."""
    containers = [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]
    without_token = [container for container in containers if not _has_token_mount(container)]
    if not without_token:
        return
    volume_name = _ensure_token_volume(spec)
    for container in without_token:
        mount: VolumeMount = {"name": volume_name, "readOnly": True, "mountPath": MOUNT}
        container.setdefault("volumeMounts", []).append(mount)


def _has_token_mount(container: Container) -> bool:
    return any(mount.get("mountPath") == MOUNT for mount in container.get("volumeMounts") or ())


def _ensure_token_volume(spec: PodSpec) -> str:
    """The name of the token's volume. A pod that was copied from a running one has it already."""
    volumes = spec.setdefault("volumes", [])
    for volume in volumes:
        if volume.get("name", "").startswith(VOLUME_PREFIX):
            return volume["name"]
    name = meta.generate_name(VOLUME_PREFIX, _RANDOM)
    volumes.append({"name": name, "projected": projected_token()})
    return name


def projected_token() -> ProjectedVolumeSource:
    """The source of the volume with the token."""
    namespace: api.DownwardAPIVolumeFile = {
        "path": "namespace",
        "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"},
    }
    return {
        "defaultMode": 0o644,
        "sources": [
            {"serviceAccountToken": {"expirationSeconds": TOKEN_SECONDS, "path": "token"}},
            {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
            {"downwardAPI": {"items": [namespace]}},
        ],
    }
