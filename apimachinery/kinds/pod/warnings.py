"""Warnings about valid but deprecated, ignored or surprising fields of a
pod or template (`pkg/api/pod/warnings.go`).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from apimachinery import field, meta, quantity
from apimachinery.kinds import common
from apimachinery.kinds.addresses import ip_warnings
from apimachinery.kinds.pod import annotations as marks
from apimachinery.kinds.pod.context import Spec, containers
from apimachinery.kinds.pod.placement import PREFERRED, REQUIRED
from apimachinery.kinds.pod.security import profile_of
from apimachinery.kinds.pod.volumewarnings import volume_warnings

_ANNOTATIONS = {
    "scheduler.alpha.kubernetes.io/critical-pod": (
        'non-functional in v1.16+; use the "priorityClassName" field instead'
    ),
    "security.alpha.kubernetes.io/sysctls": 'non-functional in v1.11+; use the "sysctls" field instead',
    "security.alpha.kubernetes.io/unsafe-sysctls": (
        'non-functional in v1.11+; use the "sysctls" field instead'
    ),
}
OLD_NODE_LABELS = {
    "beta.kubernetes.io/arch": 'deprecated since v1.14; use "kubernetes.io/arch" instead',
    "beta.kubernetes.io/os": 'deprecated since v1.14; use "kubernetes.io/os" instead',
    "beta.kubernetes.io/instance-type": (
        'deprecated since v1.17; use "node.kubernetes.io/instance-type" instead'
    ),
    "failure-domain.beta.kubernetes.io/region": (
        'deprecated since v1.17; use "topology.kubernetes.io/region" instead'
    ),
    "failure-domain.beta.kubernetes.io/zone": (
        'deprecated since v1.17; use "topology.kubernetes.io/zone" instead'
    ),
    "app.kubernetes.io/created-by": "deprecated since v1.9",
    "scheduler.alpha.kubernetes.io/preferAvoidPods": (
        "deprecated since v1.22; use Taints and Tolerations instead"
    ),
    "node-role.kubernetes.io/master": 'use "node-role.kubernetes.io/control-plane" instead',
}
_NO_SELECTOR = "a null labelSelector results in matching no pod"
_WHOLE_BYTES = ("memory", "ephemeral-storage")


def pod_warnings(pod: Spec) -> Iterator[str]:
    yield from _warnings(pod, "", is_template=False)


def template_warnings(template: Spec, path: str) -> Iterator[str]:
    yield from _warnings(template, f"{path}.", is_template=True)


def _warnings(pod: Spec, prefix: str, *, is_template: bool) -> Iterator[str]:
    """All warnings. `prefix` is the path of a template, with a dot at its end."""
    spec = pod.get("spec") or {}
    annotations = common.dig(pod, "metadata", "annotations") or {}
    path = f"{prefix}spec"
    yield from _nodes(spec, path)
    yield from _spreading(spec, path)
    for key, text in _ANNOTATIONS.items():
        if key in annotations:
            yield f"{prefix}metadata.annotations[{key}]: {text}"
    yield from volume_warnings(spec.get("volumes") or (), f"{path}.volumes")
    yield from _doubles(spec.get("hostAliases") or (), f"{path}.hostAliases", "ip")
    yield from _doubles(spec.get("imagePullSecrets") or (), f"{path}.imagePullSecrets", "name")
    for at, secret in enumerate(spec.get("imagePullSecrets") or ()):
        if not secret.get("name"):
            yield f'{path}.imagePullSecrets[{at}].name: invalid empty name ""'
    yield from _fractions(spec.get("overhead"), f"{path}.overhead")
    yield from _profiles(spec, annotations, prefix, is_template=is_template)
    for container, here in containers(spec, path):
        for part in ("limits", "requests"):
            yield from _fractions((container.get("resources") or {}).get(part), f"{here}.resources.{part}")
        yield from _hidden_variables(container.get("env") or (), f"{here}.env")
    yield from _ports(spec, path)
    if (spec.get("terminationGracePeriodSeconds") or 0) < 0:
        detail = "must be >= 0; negative values are invalid and will be treated as 1"
        yield f"{path}.terminationGracePeriodSeconds: {detail}"
    yield from _affinity(spec.get("affinity") or {}, f"{path}.affinity")
    for at, server in enumerate(common.dig(spec, "dnsConfig", "nameservers") or ()):
        yield from ip_warnings(f"{path}.dnsConfig.nameservers[{at}]", server)
    for at, alias in enumerate(spec.get("hostAliases") or ()):
        yield from ip_warnings(f"{path}.hostAliases[{at}].ip", alias.get("ip", ""))


# -- placement ----------------------------------------------------------------------------------------------


def _nodes(spec: Spec, path: str) -> Iterator[str]:
    """Warn about deprecated labels of nodes."""
    for key in spec.get("nodeSelector") or {}:
        if key in OLD_NODE_LABELS:
            yield f"{path}.nodeSelector[{key}]: {OLD_NODE_LABELS[key]}"
    affinity, here = common.dig(spec, "affinity", "nodeAffinity") or {}, f"{path}.affinity.nodeAffinity"
    for at, term in enumerate((affinity.get(REQUIRED) or {}).get("nodeSelectorTerms") or ()):
        yield from node_term_warnings(term, f"{here}.{REQUIRED}.nodeSelectorTerms[{at}]", values=False)
    for at, term in enumerate(affinity.get(PREFERRED) or ()):
        preference = term.get("preference") or {}
        yield from node_term_warnings(preference, f"{here}.{PREFERRED}[{at}].preference", values=True)


def node_term_warnings(term: Spec, path: str, *, values: bool) -> Iterator[str]:
    """Warn about deprecated labels, and with `values` about values that no label can have."""
    for at, expression in enumerate(term.get("matchExpressions") or ()):
        here, key = f"{path}.matchExpressions[{at}]", expression.get("key", "")
        if key in OLD_NODE_LABELS:
            yield f"{here}.key: {key} is {OLD_NODE_LABELS[key]}"
        for index, value in enumerate(expression.get("values") or () if values else ()):
            for problem in meta.label_value(value):
                yield f"{here}.values[{index}]: {value} is invalid, {problem}"


def _spreading(spec: Spec, path: str) -> Iterator[str]:
    for at, constraint in enumerate(spec.get("topologySpreadConstraints") or ()):
        here, key = f"{path}.topologySpreadConstraints[{at}]", constraint.get("topologyKey", "")
        if key in OLD_NODE_LABELS:
            yield f"{here}.topologyKey: {key} is {OLD_NODE_LABELS[key]}"
        if constraint.get("labelSelector") is None:
            yield f"{here}.labelSelector: {_NO_SELECTOR}"


def _affinity(affinity: Spec, path: str) -> Iterator[str]:
    for kind in ("podAffinity", "podAntiAffinity"):
        terms = affinity.get(kind) or {}
        for at, term in enumerate(terms.get(REQUIRED) or ()):
            if term.get("labelSelector") is None:
                yield f"{path}.{kind}.{REQUIRED}[{at}].labelSelector: {_NO_SELECTOR}"
        for at, term in enumerate(terms.get(PREFERRED) or ()):
            if common.dig(term, "podAffinityTerm", "labelSelector") is None:
                yield f"{path}.{kind}.{PREFERRED}[{at}].podAffinityTerm.labelSelector: {_NO_SELECTOR}"


# -- lists --------------------------------------------------------------------------------------------------


def _doubles(items: Sequence[Spec], path: str, member: str) -> Iterator[str]:
    seen: set[str] = set()
    for at, item in enumerate(items):
        value = item.get(member, "")
        if value in seen:
            yield f"{path}[{at}].{member}: duplicate {member} {field.quote(value)}"
        seen.add(value)


def _fractions(resources: Mapping[str, str] | None, path: str) -> Iterator[str]:
    """Warn about amounts with a fraction of a byte."""
    for name in _WHOLE_BYTES:
        amount = (resources or {}).get(name)
        if amount is not None and quantity.parse(amount).milli() % 1000:
            detail = f"fractional byte value {field.quote(amount)} is invalid, must be an integer"
            yield f"{path}[{name}]: {detail}"


def _hidden_variables(variables: Sequence[Spec], path: str) -> Iterator[str]:
    """Warn about a variable that replaces an earlier one with the same name."""
    seen: set[str] = set()
    for at, variable in enumerate(variables):
        name, value = variable.get("name", ""), variable.get("value", "")
        reference = f"$({name})"
        builds_on_it = reference in value and value != reference and variable.get("valueFrom") is None
        if name in seen and not builds_on_it:
            detail = "which may be dropped when using apply"
            yield f"{path}[{at}]: hides previous definition of {field.quote(name)}, {detail}"
        seen.add(name)


# -- profiles -----------------------------------------------------------------------------------------------


def _profiles(spec: Spec, annotations: Mapping[str, str], prefix: str, *, is_template: bool) -> Iterator[str]:
    """Warn about annotations that fields have replaced."""
    old_seccomp = 'non-functional in v1.27+; use the "seccompProfile" field instead'
    old_apparmor = 'deprecated since v1.30; use the "appArmorProfile" field instead'
    owners: Iterable[tuple[str, Spec]] = [
        (marks.SECCOMP_POD, spec),
        *((f"{marks.SECCOMP_CONTAINER}{item.get('name', '')}", item) for item, _ in containers(spec, "")),
    ]
    for key, owner in owners:
        if key in annotations and profile_of(owner, "seccompProfile") is None:
            yield f"{prefix}metadata.annotations[{key}]: {old_seccomp}"
    for container, _ in containers(spec, ""):
        key, own = f"{marks.APPARMOR}{container.get('name', '')}", profile_of(container, "appArmorProfile")
        if key not in annotations or (not is_template and common.dig(spec, "os", "name") == "windows"):
            continue
        wanted, of_pod = marks.apparmor_field(annotations[key]), profile_of(spec, "appArmorProfile")
        # A pod's annotation has already been copied to the field, so the field alone proves nothing.
        if wanted is None or (wanted != of_pod and (own is None or (not is_template and own == wanted))):
            yield f"{prefix}metadata.annotations[{key}]: {old_apparmor}"


# -- ports --------------------------------------------------------------------------------------------------


def _ports(spec: Spec, path: str) -> Iterator[str]:
    listed = [
        (f"{here}.ports[{at}]", port)
        for container, here in containers(spec, path)
        for at, port in enumerate(container.get("ports") or ())
    ]
    earlier: dict[tuple[int, str], list[tuple[str, Spec]]] = {}
    for here, port in listed:
        if port.get("hostIP") and not port.get("hostPort"):
            yield f"{here}: hostIP set without hostPort: {_shown(port)}"
        same_port = earlier.setdefault((port.get("containerPort"), port.get("protocol")), [])
        for other_path, other in same_port:
            yield from _clash(port, other, here, other_path)
        same_port.append((here, port))
    names: dict[str, str] = {}
    for here, port in listed:
        name = port.get("name", "")
        if name in names:
            first = names[name]
            yield (
                f"{here}: duplicate port name {field.quote(name)} with {first}, services and probes that "
                f"select ports by name will use {first}"
            )
        elif name:
            names[name] = here


def _shown(port: Spec) -> str:
    """A port in Go's format for the struct."""
    members = (("Name", "name", ""), ("HostPort", "hostPort", 0), ("ContainerPort", "containerPort", 0))
    text = " ".join(f"{label}:{port.get(name, absent)}" for label, name, absent in members)
    return f"{{{text} Protocol:{port.get('protocol', '')} HostIP:{port.get('hostIP', '')}}}"


def _clash(port: Spec, other: Spec, path: str, other_path: str) -> Iterator[str]:
    here, there = port.get("hostPort", 0), other.get("hostPort", 0)
    address, other_address = port.get("hostIP", ""), other.get("hostIP", "")
    how = ""
    if (here, address) == (there, other_address):
        how = "duplicate"
    elif not here or not there:
        how = "overlapping"
    elif here == there and bool(address) != bool(other_address):
        how = "dangerously ambiguous"
    if how:
        yield f"{path}: {how} port definition with {other_path}"
