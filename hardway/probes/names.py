"""Uses API objects to explain why a pod cannot resolve a name even though cluster DNS works. No I/O."""

from __future__ import annotations

import difflib
import re
from dataclasses import replace

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.api import Pod, Service
from deploy.advice import hardway
from deploy.bringup.finding import Finding, Topic
from hardway.probes.snapshot import Snapshot

SEE_WHY = re.compile(r"See `hardway (?:--[^`]+ )?why (\S+) -n (\S+)`\.")  # `why` follows such advice itself


def see_why(kind: str, key: str) -> str:
    """Return advice that refers to the diagnosis of another object, whose key is `namespace/name`."""
    namespace, _, name = key.partition("/")
    return f"See `{hardway('why', f'{kind}/{name}', '-n', namespace)}`."


def service_named(objects: Snapshot, zone: str, namespace: str, name: str) -> Service | None:
    """Return the Service whose own DNS name a pod in this namespace has used."""
    labels = cluster_labels(objects, zone, namespace, name)
    return objects.service([*labels, namespace][1], labels[0]) if 0 < len(labels) < 3 else None


def own_resolver(pod: Pod) -> tuple[str, str] | None:
    """Return the pod setting that bypasses cluster DNS and its fix, or None if the pod uses cluster DNS."""
    spec = pod["spec"]
    policy = spec.get("dnsPolicy", "ClusterFirst")
    wanted = "ClusterFirstWithHostNet" if spec.get("hostNetwork") else "ClusterFirst"
    if policy in (wanted, "ClusterFirstWithHostNet"):
        return None
    fix = f"Set `dnsPolicy: {wanted}`"
    if policy == "None":
        return (
            "`dnsPolicy: None`",
            f"{fix}, or put the cluster's DNS server and search domains in `dnsConfig`.",
        )
    return "`dnsPolicy: Default`" if policy == "Default" else "`hostNetwork: true`", f"{fix}."


def cluster_labels(objects: Snapshot, zone: str, namespace: str, name: str) -> list[str]:
    """Return the DNS labels of `name` that precede `svc` or the cluster domain.

    Returns an empty list if the name appears to be outside the cluster.
    """
    short = name.lower().removesuffix(".").removesuffix(f".{zone}")
    labels = short.split(".")
    if "svc" in labels[1 : 5 if short.startswith("_") else 4]:  # an SRV record has one more label
        return labels[: labels.index("svc", 1)]
    if len(labels) == 1 or name.removesuffix(".").endswith(f".{zone}"):
        return labels
    is_known = objects.has_namespace(labels[-1]) or objects.service(namespace, labels[-1]) is not None
    is_pod_name = len(labels) == 2 and "subdomain" in o.spec(objects.pod(namespace, labels[0]) or {})
    return labels if (is_known and len(labels) <= 3) or is_pod_name else []


def unresolved(objects: Snapshot, zone: str, pod: Pod, name: str) -> Finding | None:
    """Explain why an in-cluster name does not resolve for a pod.

    Returns None if the name is external or should resolve.
    """
    own = o.namespace(pod)
    labels = cluster_labels(objects, zone, own, name)
    if not labels:
        return None
    found = _problem(objects, zone, own, name.lower().removesuffix("."), labels)
    return found and replace(found, text=f"pod {o.key(pod)} cannot resolve {name.rstrip('.')}: {found.text}")


def _finding(text: str, fix: str) -> Finding:
    return Finding(Topic.DNS, "", text, fix)


def _problem(objects: Snapshot, zone: str, own: str, name: str, labels: list[str]) -> Finding | None:
    first, *rest = labels
    if first.startswith("_") and rest[:1] in (["_tcp"], ["_udp"]):
        return _finding(
            "it is the name of an SRV record, which has no address", f"Use {name.split('.', 2)[-1]}."
        )
    is_pod_name = len(rest) >= 2 or (
        len(rest) == 1 and not objects.has_namespace(rest[0]) and name == ".".join(labels)
    )
    namespace = rest[-1] if len(rest) > is_pod_name else own
    service = objects.service(namespace, rest[0] if is_pod_name else first)
    if service is None:
        return _missing(objects, namespace, rest[0] if is_pod_name else first, f"{first}." * is_pod_name)
    full = f"{f'{first}.' * is_pod_name}{o.name(service)}.{namespace}.svc.{zone}"
    if not f"{full}.".startswith(f"{name}.") or name.endswith(f".svc.{zone.partition('.')[0]}"):
        return _finding(f"the full name is {full}", f"Use {full}.")
    return _without_pod(objects, service, first) if is_pod_name else _without_address(objects, service)


def _missing(objects: Snapshot, namespace: str, name: str, prefix: str) -> Finding:
    """Explain a failed lookup of a Service that does not exist, and suggest similar names.

    `prefix` is the pod hostname in front of the Service name, if there is one.
    """
    text = f"the namespace {namespace} has no Service {name}"
    pods = (each for each in objects.pods if o.namespace(each) == namespace)
    if prefix and any(each["spec"].get("subdomain") == name for each in pods):
        fix = f"Create the Service {name} with `clusterIP: None`. It gives these pods their DNS names."
        return _finding(text, fix)
    if not prefix and (pod := objects.pod(namespace, name)):
        subdomain = pod["spec"].get("subdomain")
        fix = f"Use {name}.{subdomain}." if subdomain else "Create a Service for the pod, and use that name."
        return _finding(f"{name} is a pod, and pods get DNS names only through a Service", fix)
    there = [o.name(each) for each in objects.services if o.namespace(each) == namespace]
    near = [*difflib.get_close_matches(name, there, 1, 0.75), *(e for e in there if name in e.split("-"))][:1]
    elsewhere = [o.namespace(each) for each in objects.services if o.name(each) == name][:3]
    if near or elsewhere:
        others = [
            *(f"it has {each}" for each in near),
            *(f"the namespace {each} has one" for each in elsewhere),
        ]
        full = [f"{prefix}{each}" for each in (*near, *(f"{name}.{space}" for space in elsewhere))]
        return _finding(
            f"{text}, but {' and '.join(others)}", f"To reach that Service, use {' or '.join(full)}."
        )
    if not prefix and (found := _workload_mixup(objects, namespace, name)):
        return found
    listed = f" Its Services are: {', '.join(there[:8])}." if there else ""
    return _finding(text, f"Create the Service, or correct the name.{listed}")


def _workload_name(pod: Pod) -> str:
    """Return the name of a pod's controller, or of its Deployment if it has one."""
    name, template = (o.controller_of(pod) or {}).get("name", ""), o.labels(pod).get("pod-template-hash")
    return str(name.removesuffix(f"-{template}") if template else name)


def _workload_mixup(objects: Snapshot, namespace: str, name: str) -> Finding | None:
    """Return a finding if the queried name belongs to a workload instead of its Service."""
    pods = [each for each in objects.pods if o.namespace(each) == namespace and _workload_name(each) == name]
    if not pods:
        return None
    services = [
        o.name(each) for each in objects.services if any(pod in pods for pod in objects.pods_behind(each))
    ]
    fix = f"Use the name of its Service: {services[0]}." if services else "Create a Service for its pods."
    return _finding(f"{name} is the name of a workload, but only Services have DNS names", fix)


def _not_created(pods: list[Pod], host: str) -> Finding:
    """Explain a failed lookup of a hostname that no pod has, such as that of a missing StatefulSet pod."""
    stem, _, ordinal = host.rpartition("-")
    members = [each for each in pods if (o.controller_of(each) or {}).get("kind") == "StatefulSet"]
    for pod in (each for each in members if _workload_name(each) == stem and ordinal.isdecimal()):
        own = o.name(pod).rpartition("-")[2]
        if own.isdecimal() and int(own) < int(ordinal) and o.condition_status(pod, "Ready") != "True":
            fix = (
                f"By default, StatefulSet {stem} creates a pod only when the earlier ones are ready. If they "
                "need each other, recreate it with `podManagementPolicy: Parallel`, and set "
                "`publishNotReadyAddresses` in its Service. Also check its `replicas`."
            )
            return _finding(f"pod {host} does not exist, and the earlier pod {o.name(pod)} is not ready", fix)
    return _finding(f"no pod has the host name {host}", "")


def _without_address(objects: Snapshot, service: Service) -> Finding | None:
    spec = service["spec"]
    see = see_why("service", o.key(service))
    if spec.get("type") == "ExternalName":
        return _finding(f"it is an alias for {spec.get('externalName')}, which has no address", see)
    if spec.get("clusterIP") == "None" and not objects.pods_behind(service):
        return _finding(f"the headless Service {o.key(service)} has no ready pod", see)
    return None


def _without_pod(objects: Snapshot, service: Service, host: str) -> Finding | None:
    """Explain why a pod's DNS record `HOST.SERVICE` does not exist."""
    name, selector = o.name(service), selectors.from_set(service["spec"].get("selector") or {})
    pods = [each for each in objects.pods if o.namespace(each) == o.namespace(service)]
    pod = next((each for each in pods if host in (each["spec"].get("hostname"), o.name(each))), None)
    if pod is None:
        return _not_created(pods, host)
    if not selector.matches(o.labels(pod)):
        return _finding(
            f"Service {name} does not select pod {o.name(pod)}", "Correct the Service's selector."
        )
    if (subdomain := pod["spec"].get("subdomain")) != name or pod["spec"].get("hostname") != host:
        text = f"pod {o.name(pod)} has the subdomain {subdomain}" if subdomain != name else ""
        text = text if subdomain else f"pod {o.name(pod)} has no subdomain"
        fix = f"Set `serviceName: {name}` in its StatefulSet. Any other pod needs `hostname` and `subdomain`."
        return _finding(text or f"pod {o.name(pod)} does not have the host name {host}", fix)
    if not o.status(pod).get("podIP"):
        return _finding(f"pod {o.name(pod)} has no address yet", see_why("pod", o.key(pod)))
    if o.condition_status(pod, "Ready") != "True" and not service["spec"].get("publishNotReadyAddresses"):
        fix = (
            f"If pods must find each other to become ready, set `publishNotReadyAddresses` in Service {name}."
        )
        return _finding(f"pod {o.name(pod)} is not ready, and only ready pods have a DNS name", fix)
    return None
