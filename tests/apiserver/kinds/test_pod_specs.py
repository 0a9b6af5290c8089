"""Other invalid parts of pods, and the error messages."""

from __future__ import annotations

from typing import Any

import pytest

from tests.apiserver.kinds.helpers import wrong
from tests.apiserver.kinds.podparts import POD, affine, node_term, pod, pod_term, secured, volume

Rows = dict[str, tuple[dict[str, Any], list[str]]]
AFFINITY, WHEN = "spec.affinity", "DuringSchedulingIgnoredDuringExecution"
TERM = f"{AFFINITY}.nodeAffinity.required{WHEN}.nodeSelectorTerms[0]"
REQUIRED, PREFERRED = (f"{AFFINITY}.podAffinity.{how}{WHEN}[0]" for how in ("required", "preferred"))

VOLUMES: Rows = {
    "no source is an emptyDir": (pod(volumes=[{"name": "v"}]), []),
    "two sources": (volume(emptyDir={}, hostPath={"path": "/a"}), ["spec.volumes[0].hostPath Forbidden"]),
    "no name": (pod(volumes=[{"emptyDir": {}}]), ["spec.volumes[0].name Required"]),
    "twice": (
        pod(volumes=[{"name": "v", "emptyDir": {}}, {"name": "v", "emptyDir": {}}]),
        ["spec.volumes[1].name Duplicate"],
    ),
    "negative size": (volume(emptyDir={"sizeLimit": "-1"}), ["spec.volumes[0].emptyDir.sizeLimit Forbidden"]),
    "host path upwards": (volume(hostPath={"path": "/a/../b"}), ["spec.volumes[0].hostPath.path Invalid"]),
    "host path of unknown type": (
        volume(hostPath={"path": "/a", "type": "Pipe"}),
        ["spec.volumes[0].hostPath.type NotSupported"],
    ),
    "nfs": (
        volume(nfs={"path": "a"}),
        ["spec.volumes[0].nfs.path Invalid", "spec.volumes[0].nfs.server Required"],
    ),
    "secret without name": (volume(secret={}), ["spec.volumes[0].secret.secretName Required"]),
    "mode too large": (
        volume(secret={"secretName": "s", "defaultMode": 0o1000}),
        ["spec.volumes[0].secret.defaultMode Invalid"],
    ),
    "item upwards": (
        volume(configMap={"name": "s", "items": [{"key": "k", "path": "../a"}]}),
        ["spec.volumes[0].configMap.items[0].path Invalid"],
    ),
    "claim without name": (
        volume(persistentVolumeClaim={}),
        ["spec.volumes[0].persistentVolumeClaim.claimName Required"],
    ),
    "two files at a path": (
        volume(
            projected={
                "sources": [
                    {"secret": {"name": "a", "items": [{"key": "k", "path": "p"}]}},
                    {"configMap": {"name": "b", "items": [{"key": "k", "path": "p"}]}},
                ]
            }
        ),
        ["spec.volumes[0].projected Invalid"],
    ),
    "token that lives too short": (
        volume(projected={"sources": [{"serviceAccountToken": {"path": "t", "expirationSeconds": 10}}]}),
        [
            "spec.volumes[0].projected.sources[0].serviceAccountToken Forbidden",
            "spec.volumes[0].projected.sources[0].serviceAccountToken.expirationSeconds Invalid",
        ],
    ),
    "image without reference": (volume(image={}), ["spec.volumes[0].image.reference Required"]),
    "claim without access modes": (
        volume(ephemeral={"volumeClaimTemplate": {"spec": {"resources": {"requests": {"storage": "1"}}}}}),
        ["spec.volumes[0].ephemeral.volumeClaimTemplate.spec.accessModes Required"],
    ),
    "csi without driver": (volume(csi={}), ["spec.volumes[0].csi.driver Required"]),
    "iscsi": (volume(iscsi={"targetPortal": "a", "iqn": "x"}), ["spec.volumes[0].iscsi.iqn Invalid"]),
}
SECURITY: Rows = {
    "privileged without escalation": (
        secured(privileged=True, allowPrivilegeEscalation=False),
        ["spec.containers[0].securityContext Invalid"],
    ),
    "admin without escalation": (
        secured(capabilities={"add": ["CAP_SYS_ADMIN"]}, allowPrivilegeEscalation=False),
        ["spec.containers[0].securityContext Invalid"],
    ),
    "negative user": (secured(runAsUser=-1), ["spec.containers[0].securityContext.runAsUser Invalid"]),
    "unmasked proc with the host's users": (
        secured(procMount="Unmasked"),
        ["spec.containers[0].securityContext.procMount Invalid"],
    ),
    "unknown proc mount": (
        secured(procMount="X"),
        ["spec.containers[0].securityContext.procMount NotSupported"],
    ),
    "profile without a path": (
        secured(seccompProfile={"type": "Localhost"}),
        ["spec.containers[0].securityContext.seccompProfile.localhostProfile Required"],
    ),
    "profile with a path too many": (
        secured(seccompProfile={"type": "RuntimeDefault", "localhostProfile": "a"}),
        ["spec.containers[0].securityContext.seccompProfile.localhostProfile Invalid"],
    ),
    "AppArmor profile without a name": (
        secured(appArmorProfile={"type": "Localhost"}),
        ["spec.containers[0].securityContext.appArmorProfile.localhostProfile Required"],
    ),
    "negative group": (
        pod(securityContext={"supplementalGroups": [-1]}),
        ["spec.securityContext.supplementalGroups[0] Invalid"],
    ),
    "sysctl": (
        pod(securityContext={"sysctls": [{"name": "a b", "value": "c"}]}),
        ["spec.securityContext.sysctls[0].name Invalid"],
    ),
    "sysctl twice": (
        pod(securityContext={"sysctls": [{"name": "a", "value": "c"}, {"name": "a", "value": "c"}]}),
        ["spec.securityContext.sysctls[1].name Duplicate"],
    ),
    "host namespaces with users of its own": (pod(hostUsers=False, hostPID=True), ["spec.HostPID Forbidden"]),
    "processes shared with the host's": (
        pod(hostPID=True, shareProcessNamespace=True),
        ["spec.shareProcessNamespace Invalid"],
    ),
    "Linux settings on Windows": (pod(os={"name": "windows"}, hostPID=True), ["spec.hostPID Forbidden"]),
    "Windows settings on Linux": (
        pod(os={"name": "linux"}, securityContext={"windowsOptions": {"runAsUserName": "a"}}),
        ["spec.securityContext.windowsOptions Forbidden"],
    ),
}
PLACEMENT: Rows = {
    "empty node term is allowed": (node_term(), []),
    "in nothing": (
        node_term(matchExpressions=[{"key": "a", "operator": "In"}]),
        [f"{TERM}.matchExpressions[0].values Required"],
    ),
    "exists with values": (
        node_term(matchExpressions=[{"key": "a", "operator": "Exists", "values": ["b"]}]),
        [f"{TERM}.matchExpressions[0].values Forbidden"],
    ),
    "greater than a word": (
        node_term(matchExpressions=[{"key": "a", "operator": "Gt", "values": ["b"]}]),
        [],
    ),
    "field unknown": (
        node_term(matchFields=[{"key": "a", "operator": "In", "values": ["b"]}]),
        [f"{TERM}.matchFields[0].key Invalid"],
    ),
    "no topology": (
        pod_term(labelSelector={"matchLabels": {"a": "b"}}),
        [
            f"{REQUIRED}.topologyKey Invalid",
            f"{REQUIRED}.topologyKey Required",
        ],
    ),
    "weight": (
        affine(
            podAffinity={
                "preferredDuringSchedulingIgnoredDuringExecution": [
                    {"weight": 101, "podAffinityTerm": {"topologyKey": "a"}}
                ]
            }
        ),
        [f"{PREFERRED}.weight Invalid"],
    ),
    "toleration of a value that exists": (
        pod(tolerations=[{"key": "a", "operator": "Exists", "value": "b"}]),
        ["spec.tolerations[0].operator Invalid"],
    ),
    "toleration of nothing": (
        pod(tolerations=[{"operator": "Equal"}]),
        ["spec.tolerations[0].operator Invalid"],
    ),
    "seconds without eviction": (
        pod(tolerations=[{"key": "a", "operator": "Exists", "tolerationSeconds": 5}]),
        ["spec.tolerations[0].effect Invalid"],
    ),
    "spread without skew": (
        pod(topologySpreadConstraints=[{"topologyKey": "a", "whenUnsatisfiable": "DoNotSchedule"}]),
        ["spec.topologySpreadConstraints[0].maxSkew Invalid"],
    ),
    "spread that is optional with domains": (
        pod(
            topologySpreadConstraints=[
                {"topologyKey": "a", "maxSkew": 1, "minDomains": 1, "whenUnsatisfiable": "ScheduleAnyway"}
            ]
        ),
        ["spec.topologySpreadConstraints[0].minDomains Invalid"],
    ),
    "gate twice": (
        pod(schedulingGates=[{"name": "a"}, {"name": "a"}]),
        ["spec.schedulingGates[1] Duplicate"],
    ),
    "gated on a node": (pod(schedulingGates=[{"name": "a"}], nodeName="n"), ["spec.nodeName Forbidden"]),
}
OTHERS: Rows = {
    "alias": (
        pod(hostAliases=[{"ip": "x", "hostnames": ["a_b"]}]),
        ["spec.hostAliases[0].hostnames[0] Invalid", "spec.hostAliases[0].ip Invalid"],
    ),
    "no name server": (pod(dnsPolicy="None"), ["spec.dnsConfig Required"]),
    "four name servers": (
        pod(dnsConfig={"nameservers": ["1.1.1.1"] * 4}),
        ["spec.dnsConfig.nameservers Invalid"],
    ),
    "unknown dns policy": (pod(dnsPolicy="X"), ["spec.dnsPolicy NotSupported"]),
    "unknown restart policy": (pod(restartPolicy="X"), ["spec.restartPolicy NotSupported"]),
    "negative deadline": (pod(activeDeadlineSeconds=0), ["spec.activeDeadlineSeconds Invalid"]),
    "host name": (pod(hostname="A_"), ["spec.hostname Invalid"]),
    "subdomain": (pod(subdomain="a.b"), ["spec.subdomain Invalid"]),
    "readiness gate": (
        pod(readinessGates=[{"conditionType": "a b"}]),
        ["spec.readinessGates[0].conditionType Invalid"],
    ),
    "pull secret": (pod(imagePullSecrets=[{}]), []),
    "priority class": (pod(priorityClassName="A_"), ["spec.priorityClassName Invalid"]),
    "preemption": (pod(preemptionPolicy="X"), ["spec.preemptionPolicy NotSupported"]),
    "service account": (pod(serviceAccountName="A_"), ["spec.serviceAccountName Invalid"]),
    "unknown os": (pod(os={"name": "plan9"}), ["spec.os NotSupported"]),
    "override with host network": (
        pod(hostNetwork=True, hostnameOverride="a"),
        ["spec.hostnameOverride Forbidden"],
    ),
}

ALL: Rows = {**VOLUMES, **SECURITY, **PLACEMENT, **OTHERS}


@pytest.mark.parametrize(("given", "expected"), ALL.values(), ids=ALL)
def test_rules(given: dict[str, Any], expected: list[str]) -> None:
    assert wrong(POD, given) == expected
