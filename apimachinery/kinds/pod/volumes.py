"""Validation of the volumes in a pod spec, with one table of rules for every source."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from apimachinery import field, meta, quantity
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.claimrules import validate_claim_template
from apimachinery.kinds.pod.context import Spec
from apimachinery.kinds.pod.projected import validate_projected
from apimachinery.kinds.pod.volumefiles import validate_fields, validate_keys, validate_mode

Rule = Callable[[Spec, str], Iterable[Cause]]

PULL_POLICIES = ("Always", "IfNotPresent", "Never")
HOST_PATH_TYPES = (
    *("", "BlockDevice", "CharDevice", "Directory", "DirectoryOrCreate", "File", "FileOrCreate", "Socket"),
)
_ISCSI_FORMS = {
    "iqn": re.compile(r"iqn\.[0-9]{4}-[0-9]{2}\.[A-Za-z0-9.-]+:[^,;*&$|\s]+"),
    "eui": re.compile(r"eui.[A-Za-z0-9]{16}"),
    "naa": re.compile(r"naa.[A-Za-z0-9]{32}"),
}


def validate_volumes(
    volumes: Sequence[Spec], path: str, pod: Spec | None
) -> tuple[list[Cause], dict[str, Spec]]:
    """All faults, and the valid volumes by name. Only these can be mounted.

    `pod` is the metadata of a pod, None for a template.
    """
    causes: list[Cause] = []
    good: dict[str, Spec] = {}
    made = _claims_made(volumes, pod)
    for at, volume in enumerate(volumes):
        here, name = f"{path}[{at}]", volume.get("name", "")
        found = [*_source(volume, here, pod), *common.required(f"{here}.name", name, common.label)]
        if name in good:
            found.append(field.duplicate(f"{here}.name", name))
        if not found:
            good[name] = volume
        causes += found
        claim = common.dig(volume, "persistentVolumeClaim", "claimName")
        if claim in made:
            detail = "must not reference a PVC that gets created for an ephemeral volume"
            causes.append(field.invalid(f"{here}.persistentVolumeClaim.claimName", claim, detail))
    return causes, good


def _claims_made(volumes: Sequence[Spec], pod: Spec | None) -> set[str]:
    """The names of the claims that are created for the pod."""
    if not pod or not pod.get("name"):
        return set()
    return {f"{pod['name']}-{item.get('name', '')}" for item in volumes if item.get("ephemeral") is not None}


def _source(volume: Spec, path: str, pod: Spec | None) -> Iterator[Cause]:
    """A volume needs exactly one source. If there are several, only the first is validated."""
    given = [source for source in _RULES if volume.get(source) is not None]
    if not given:
        yield field.required(path, "must specify a volume type")
        return
    first, name = given[0], volume.get("name", "")
    for rule in _RULES[first]:
        yield from rule(volume[first], f"{path}.{_SHOWN.get(first, first)}")
    for source in given[1:]:
        where = _SHOWN_TWICE.get(source, source)
        yield field.forbidden(f"{path}.{where}", "may not specify more than 1 volume type")
    if volume.get("iscsi") is not None:
        yield from iscsi_name(volume["iscsi"], name, f"{path}.name")
    if first == "ephemeral" and name and pod and pod.get("name"):
        claim = f"{pod['name']}-{name}"
        for problem in meta.dns1123_subdomain(claim):
            yield field.invalid(f"{path}.name", name, f"PVC name {field.quote(claim)}: {problem}")
    if first == "image" and not volume["image"].get("reference"):
        yield field.required(f"{path}.image.reference")


# -- building blocks ----------------------------------------------------------------------------------------


def _needs(*names: str) -> Rule:
    """The rule that these members cannot be empty."""

    def rule(source: Spec, path: str) -> Iterator[Cause]:
        for name in names:
            if not source.get(name):
                yield field.required(f"{path}.{name}")

    return rule


def _number(name: str, text: str) -> Rule:
    """The rule that a member is between 0 and 255."""

    def rule(source: Spec, path: str) -> Iterator[Cause]:
        if not 0 <= source.get(name, 0) <= 255:
            yield field.invalid(f"{path}.{name}", source[name], text)

    return rule


def _secret(source: Spec, path: str) -> Iterator[Cause]:
    """A reference to a Secret must have a name."""
    if source.get("secretRef") is not None and not source["secretRef"].get("name"):
        yield field.required(f"{path}.secretRef.name")


_partition = _number("partition", checks.between(1, 255))


# -- sources ------------------------------------------------------------------------------------------------


def _empty_dir(source: Spec, path: str) -> Iterator[Cause]:
    limit = source.get("sizeLimit")
    if limit is not None and quantity.parse(limit) < quantity.ZERO:
        yield field.forbidden(f"{path}.sizeLimit", "SizeLimit field must be a valid resource quantity")


def _host_path(source: Spec, path: str) -> Iterator[Cause]:
    if not source.get("path"):
        yield field.required(f"{path}.path")
        return
    yield from checks.no_steps_back(f"{path}.path", source["path"])
    kind = source.get("type", "")
    if kind not in HOST_PATH_TYPES:
        yield field.not_supported(f"{path}.type", kind, HOST_PATH_TYPES)


def _git_directory(source: Spec, path: str) -> Iterator[Cause]:
    yield from checks.below(f"{path}.directory", source.get("directory", ""))


def _nfs_path(source: Spec, path: str) -> Iterator[Cause]:
    if not source.get("path", "").startswith("/"):
        yield field.invalid(f"{path}.path", source.get("path", ""), "must be an absolute path")


def _iscsi(source: Spec, path: str) -> Iterator[Cause]:
    yield from common.required(f"{path}.iqn", source.get("iqn"), _iscsi_address)
    yield from _number("lun", checks.between(0, 255))(source, path)
    if (source.get("chapAuthDiscovery") or source.get("chapAuthSession")) and "secretRef" not in source:
        yield field.required(f"{path}.secretRef")
    if (initiator := source.get("initiatorName")) is not None:
        yield from _iscsi_address(f"{path}.initiatorname", initiator)


def _iscsi_address(path: str, value: str) -> Iterator[Cause]:
    form = _ISCSI_FORMS.get(value[:3])
    if form is None:
        yield field.invalid(path, value, "must be valid format starting with iqn, eui, or naa")
    elif not form.fullmatch(value):
        yield field.invalid(path, value, "must be valid format")


def iscsi_name(source: Spec, name: str, path: str) -> Iterator[Cause]:
    if source.get("initiatorName") is not None and len(f"{name}:{source.get('targetPortal', '')}") > 64:
        detail = (
            "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if "
            "iscsi.initiatorName is specified."
        )
        yield field.invalid(path, name, detail)


def _flocker(source: Spec, path: str) -> Iterator[Cause]:
    name, uuid = source.get("datasetName"), source.get("datasetUUID")
    if not name and not uuid:
        yield field.required(path, "one of datasetName and datasetUUID is required")
    if name and uuid:
        detail = "datasetName and datasetUUID can not be specified simultaneously"
        yield field.invalid(path, "resource", detail)
    if name and "/" in name:
        yield field.invalid(f"{path}.datasetName", name, "must not contain '/'")


def _quobyte(source: Spec, path: str) -> Iterator[Cause]:
    registry, pairs = (
        source.get("registry", ""),
        "must be a host:port pair or multiple pairs separated by commas",
    )
    if not registry:
        yield field.required(f"{path}.registry", pairs)
    elif len(source.get("tenant", "")) >= 65:
        yield field.required(f"{path}.tenant", "must be a UUID and may not exceed a length of 64 characters")
    elif not all(re.fullmatch(r"(\[[^\[\]]*\]|[^:\[\]]*):[^:]*", pair) for pair in registry.split(",")):
        yield field.invalid(f"{path}.registry", registry, pairs)
    yield from _needs("volume")(source, path)


def _fibre_channel(source: Spec, path: str) -> Iterator[Cause]:
    names, ids, lun = source.get("targetWWNs") or (), source.get("wwids") or (), source.get("lun")
    here = f"{path}.targetWWNs"
    if not names and not ids:
        yield field.required(here, "must specify either targetWWNs or wwids, but not both")
    if names and ids:
        yield field.invalid(here, names, "targetWWNs and wwids can not be specified simultaneously")
    if names and lun is None:
        yield field.required(f"{path}.lun", "lun is required if targetWWNs is specified")
    elif names:
        yield from _number("lun", checks.between(0, 255))(source, path)


def _flex_options(source: Spec, path: str) -> Iterator[Cause]:
    for key in source.get("options") or {}:
        owner = "." + key.partition("/")[0].lower()
        if owner.endswith((".kubernetes.io", ".k8s.io")):
            detail = "kubernetes.io and k8s.io namespaces are reserved"
            yield field.invalid(f"{path}.options[{key}]", key, detail)


_AZURE_CACHING = ("None", "ReadOnly", "ReadWrite")
_AZURE_KINDS = ("Dedicated", "Managed", "Shared")
_AZURE_FORMS = {
    True: (
        "/subscriptions/",
        "/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}",
    ),
    False: ("https://", "https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd"),
}


def _azure_disk(source: Spec, path: str) -> Iterator[Cause]:
    for name, allowed in (("cachingMode", _AZURE_CACHING), ("kind", _AZURE_KINDS)):
        yield from checks.supported(f"{path}.{name}", source.get(name), allowed)
    if source.get("kind") is not None:
        start, form = _AZURE_FORMS[source["kind"] == "Managed"]
        if not source.get("diskURI", "").startswith(start):
            yield field.not_supported(f"{path}.diskURI", source.get("diskURI", ""), (form,))


def _storage_os(source: Spec, path: str) -> Iterator[Cause]:
    yield from common.required(f"{path}.volumeName", source.get("volumeName"), common.label)
    if namespace := source.get("volumeNamespace"):
        yield from common.label(f"{path}.volumeNamespace", namespace)


def driver_name(name: str, path: str) -> Iterator[Cause]:
    """Validate the name of a CSI driver."""
    if not name:
        yield field.required(path)
        return
    if len(name.encode()) > meta.LABEL_LIMIT:
        yield field.too_long(path, meta.LABEL_LIMIT)
    for problem in meta.dns1123_subdomain(name.lower()):
        yield field.invalid(path, name, problem)


def _csi(source: Spec, path: str) -> Iterator[Cause]:
    yield from driver_name(source.get("driver", ""), f"{path}.driver")
    if (reference := source.get("nodePublishSecretRef")) is None:
        return
    if not reference.get("name"):
        yield field.required(f"{path}.nodePublishSecretRef.name")
    else:
        yield from common.subdomain(f"{path}.name", reference["name"])


def _ephemeral(source: Spec, path: str) -> Iterator[Cause]:
    template, here = source.get("volumeClaimTemplate"), f"{path}.volumeClaimTemplate"
    if template is None:
        yield field.required(here)
    else:
        yield from validate_claim_template(template, here)


def _image(source: Spec, path: str) -> Iterator[Cause]:
    yield from common.one_of(f"{path}.pullPolicy", source.get("pullPolicy"), PULL_POLICIES)


# In the order of Kubernetes. If there are several sources, the later ones are refused.
_RULES: Mapping[str, tuple[Rule, ...]] = {
    "emptyDir": (_empty_dir,),
    "hostPath": (_host_path,),
    "gitRepo": (_needs("repository"), _git_directory),
    "gcePersistentDisk": (_needs("pdName"), _partition),
    "awsElasticBlockStore": (_needs("volumeID"), _partition),
    "secret": (_needs("secretName"), validate_mode, validate_keys),
    "nfs": (_needs("server", "path"), _nfs_path),
    "iscsi": (_needs("targetPortal"), _iscsi),
    "glusterfs": (_needs("endpoints", "path"),),
    "flocker": (_flocker,),
    "persistentVolumeClaim": (_needs("claimName"),),
    "rbd": (_needs("monitors", "image"),),
    "cinder": (_needs("volumeID"), _secret),
    "cephfs": (_needs("monitors"),),
    "quobyte": (_quobyte,),
    "downwardAPI": (validate_mode, validate_fields),
    "fc": (_fibre_channel,),
    "flexVolume": (_needs("driver"), _flex_options),
    "configMap": (_needs("name"), validate_mode, validate_keys),
    "azureFile": (_needs("secretName", "shareName"),),
    "vsphereVolume": (_needs("volumePath"),),
    "photonPersistentDisk": (_needs("pdID"),),
    "portworxVolume": (_needs("volumeID"),),
    "azureDisk": (_needs("diskName", "diskURI"), _azure_disk),
    "storageos": (_storage_os, _secret),
    "projected": (validate_mode, validate_projected),
    "scaleIO": (_needs("gateway", "system", "volumeName"),),
    "csi": (_csi,),
    "ephemeral": (_ephemeral,),
    "image": (_image,),
}


def validate_source(name: str, source: Spec, path: str) -> Iterator[Cause]:
    """Validate one source, in a pod or a PersistentVolume."""
    for rule in _RULES[name]:
        yield from rule(source, path)


# Members with another name in the field paths of Kubernetes.
_SHOWN: Mapping[str, str] = {"gcePersistentDisk": "persistentDisk"}
_SHOWN_TWICE: Mapping[str, str] = {"cephfs": "cephFS", "downwardAPI": "downwarAPI"}
