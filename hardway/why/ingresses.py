"""Explains why requests do not get through an Ingress, a Gateway or a route."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from urllib.parse import unquote

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.advice import KIND_CLOUD_PROVIDER, hardway, selected
from hardway.why import components as by
from hardway.why.chain import Chain, Step, listed
from hardway.why.clusterstate import ClusterState, seen_at
from hardway.why.components import Component
from kubeclient.resources import DEPLOYMENTS, GVR, INGRESSCLASSES, INGRESSES, PODTEMPLATES, SECRETS, SERVICES

GROUP = "gateway.networking.k8s.io"
GATEWAY_CLASSES = GVR(GROUP, "v1", "gatewayclasses", False, "GatewayClass")
GATEWAYS = GVR(GROUP, "v1", "gateways", True, "Gateway")
OURS = "hardway.dev/ingress"
USUAL = re.compile(
    r"\b(nginx|traefik|kong|haproxy|alb|gce|application-gateway|webapprouting|application-routing|^public$)\b"
)
SYSTEM, PROXY = "kube-system", "ingress"
MAX_BACKENDS = 20
NGINX = "nginx.ingress.kubernetes.io/"
# With these annotations, two Ingresses may share a path, because one serves it over HTTP and the other over
# HTTPS.
SCHEMES = ("/router.entrypoints", "/router.tls", "/listen-ports", "/protocols")
STALE = 1800  # seconds; our controller repeats a warning within this time for as long as it applies
# A title and advice for each problem that our controller reports only as a Warning event, by reason.
WARNINGS = {
    "AccessControlFailed": (
        "Its access control cannot be enforced, so it is not served",
        "docs/ingress-reference.md lists the annotations that Hardway cannot enforce. For any other, correct "
        "the annotation or the object that it refers to. Removing it allows access for everyone.",
    ),
    "UnsupportedValue": ("Part of it is not served", ""),
    "Overridden": (
        "An Ingress with access control already serves one of its paths",
        "Remove the path from one of them.",
    ),
    "NoMainIngress": (
        "It is a canary without a main Ingress",
        "Give it the host and the path of another Ingress.",
    ),
    "InvalidAnnotation": ("An annotation has an invalid value", ""),
    "InvalidCertificateRef": ("Its certificate cannot be used", ""),
    "Conflict": ("Another canary already uses one of its paths", "Remove one of the two."),
}
_HAS_CERTIFICATE = re.compile(r"Ingress (\S+)/(\S+) has a certificate for ")
# Condition types, each with the status that indicates a fault. Other controllers may add their own.
FAULTS = {"Conflicted": True, "PartiallyInvalid": True}
FAULTS |= {"Accepted": False, "Programmed": False, "ResolvedRefs": False}
ADVICE = {
    "RefNotPermitted": "Create a ReferenceGrant in the namespace of the object that it refers to.",
    "NotAllowedByListeners": "Change `allowedRoutes` of the Gateway's listener, or move the route.",
    "NoMatchingListenerHostname": "One of the route's `hostnames` must match the `hostname` of a listener.",
    "NoMatchingParent": "Correct `sectionName` or `port` in the route's `parentRefs`.",
    "HostnameConflict": "Use distinct hostnames for listeners on one port, and for each kind of route.",
    "BackendNotFound": "Specify a Service that exists, and one of its ports (not a targetPort).",
}
# How to get the built-in controller in the clusters where `addons add` does not work.
WITHOUT_ADDON = {
    "kind": KIND_CLOUD_PROVIDER,
    "bare": "On the hosts, /srv/downloads/kubeadm has a manifest for the built-in controller.",
}


def ingress(cluster: ClusterState, obj: Object) -> Chain:
    spec = o.spec(obj)
    backends = [spec.get("defaultBackend") or {}, *(path["backend"] for _, path in _paths(obj))]
    services = [each["service"] for each in backends if "service" in each and not _is_action(each)]
    services = services[:MAX_BACKENDS]
    ours, chain = _ingress_class(cluster, obj)
    if ours and not chain:
        chain = _warned(cluster, obj, "AccessControlFailed")
        if any(o.annotations_of(obj).get(f"{NGINX}{kind}-redirect") for kind in ("permanent", "temporal")):
            services = []  # with a redirect, the backends get no requests and often do not exist
    chain = chain or next(filter(None, (_backend(cluster, obj, each, ours) for each in services)), [])
    if ours:  # check this first, because requests still get through without a certificate
        chain = chain or _warned(cluster, obj, "UnsupportedValue")
    chain = chain or _certificates(cluster, obj)
    if ours and not chain:
        chain = (
            _warned(cluster, obj, "Overridden", "NoMainIngress", "InvalidAnnotation")
            or _resource(obj, backends)
            or _repeated(obj)
            or (_warned(cluster, obj, "Conflict") if _is_canary(obj) else _conflict(cluster, obj))
            or _two_certificates(cluster, obj)
        )
        _note_surprises(cluster, obj)
        for message in _warnings(cluster, obj, "UnsupportedAnnotation"):
            cluster.note(f"Ingress {o.key(obj)}: {message}.")
    if chain or o.dig(obj, "status", "loadBalancer", "ingress"):
        return chain or _backend_cause(
            cluster, obj, ((o.namespace(obj), each["name"]) for each in services), ours
        )
    title = "It has no address"
    if not ours:
        return [
            Step(obj, title, by.INGRESS_CLASSES, advice="Check that the controller for its class is running.")
        ]
    return [Step(obj, title, by.INGRESS_STATUS, passing=True), *_proxy(cluster, obj, "Ingresses")]


def _paths(obj: Object) -> Iterator[tuple[str, Object]]:
    """Yield each path of an Ingress together with its host."""
    for rule in o.spec(obj).get("rules") or ():
        paths = (each for each in o.dig(rule, "http", "paths") or () if not _is_action(each["backend"]))
        yield from ((rule.get("host") or "", path) for path in paths)


def _is_action(backend: Object) -> bool:
    """Return True if the backend refers to an AWS load balancer controller annotation, not to a Service."""
    return bool(o.dig(backend, "service", "port", "name") == "use-annotation")


def _class_name(obj: Object) -> str:
    old = o.annotations_of(obj).get("kubernetes.io/ingress.class", "")
    return str(o.spec(obj).get("ingressClassName") or old)


def _is_canary(obj: Object) -> bool:
    return o.annotations_of(obj).get(f"{NGINX}canary", "").lower() in ("true", "t", "1")


def _is_default(ingress_class: Object) -> bool:
    return o.annotations_of(ingress_class).get("ingressclass.kubernetes.io/is-default-class") == "true"


def _is_ours(obj: Object, classes: list[Object]) -> bool:
    """Return True if Hardway's ingress controller serves this Ingress.

    This duplicates the logic in controllers/ingress/classes.py, which must not be imported here. A test
    checks that the two agree.
    """
    wanted = _class_name(obj)
    controllers = {o.name(each): o.spec(each).get("controller") or "" for each in classes}
    if not wanted:
        return any(controllers[o.name(each)] == OURS for each in classes if _is_default(each))
    usual = USUAL.search(wanted)
    if wanted in controllers or usual is None or OURS not in controllers.values():
        return controllers.get(wanted) == OURS
    installed = any(usual[0] in each for each in controllers.values())
    return bool(o.spec(obj).get("ingressClassName")) or not installed


def _ingress_class(cluster: ClusterState, obj: Object) -> tuple[bool, Chain]:
    """Return whether Hardway's controller serves an Ingress, and the cause if it has no valid class."""
    wanted, classes = _class_name(obj), cluster.find(INGRESSCLASSES)
    if _is_ours(obj, classes or []):
        return True, []
    if any(o.name(each) == wanted or (_is_default(each) and not wanted) for each in classes or ()):
        return False, []
    if classes is None or (not o.spec(obj).get("ingressClassName") and o.dig(obj, "status", "loadBalancer")):
        return False, []  # a controller may serve Ingresses without an IngressClass
    title = (
        f"Its class {wanted} does not exist" if wanted else "It specifies no class, and there is no default"
    )
    advice = "Set `spec.ingressClassName` to a class that exists."
    if not classes:
        restore = f"`{hardway('addons add 50-ingress')}` restores the built-in one."
        advice = f"Install an ingress controller. {WITHOUT_ADDON.get(selected().made_by, restore)}"
    there = f"The classes are: {', '.join(map(o.name, classes)) or 'none'}."
    return False, [Step(obj, title, by.INGRESS_CLASSES, there, advice)]


def _backend(cluster: ClusterState, obj: Object, backend: Object, ours: bool) -> Chain:
    name, port = backend["name"], backend["port"].get("name") or backend["port"].get("number")
    if cluster.lacks(SERVICES, o.namespace(obj), name):
        advice = "Create it, or correct the name. An Ingress can only use Services in its own namespace."
        title, words = (
            f"Its backend, Service {name}, does not exist",
            _lookalike_hint(cluster, obj, SERVICES, name),
        )
        return [Step(obj, title, by.INGRESS_RULES, words, advice)]
    spec = o.spec(cluster.get(SERVICES, o.namespace(obj), name) or {})
    if ours and spec.get("type") == "ExternalName":
        title = f"Service {name} has the type ExternalName, which is not supported"
        return [Step(obj, title, by.INGRESS_RULES, advice="Use a Service that has endpoints.")]
    ports = spec.get("ports") or ()
    named = [each for each in ports if port in (each["port"], each.get("name"))]
    if named or not ports:
        return []
    has = ", ".join(f"{each['port']} {each.get('name', '')}".strip() for each in ports)
    advice = "Specify a `port` of the Service, not its `targetPort`."
    return [Step(obj, f"Service {name} has no port {port}", by.INGRESS_RULES, f"It has {has}.", advice)]


def _lookalike_hint(cluster: ClusterState, obj: Object, kind: GVR, name: str) -> str:
    """Return a hint for a reference to a missing object.

    The hint points to an object with the same name in another namespace, or else lists the Services in the
    Ingress's namespace.
    """
    if elsewhere := cluster.all(kind, fields=f"metadata.name={name}"):
        return f"There is one in the namespace {o.namespace(elsewhere[0])}, which the Ingress cannot use."
    there = [o.name(each) for each in cluster.all(kind, o.namespace(obj))] if kind == SERVICES else []
    return f"The namespace has: {', '.join(there[:MAX_BACKENDS])}." if there else ""


def _note_surprises(cluster: ClusterState, obj: Object) -> None:
    """Add notes for Ingress rules that are valid but rarely do what their author expects."""
    target = o.annotations_of(obj).get(f"{NGINX}rewrite-target", "")
    named = [rule.get("host") for rule in o.spec(obj).get("rules") or ()]
    if named and all(named) and not o.spec(obj).get("defaultBackend") and cluster.is_subject(obj):
        cluster.note(f"It serves only requests whose Host header is {listed(dict.fromkeys(named))}.")
    for entry in (each for each in o.spec(obj).get("tls") or () if not each.get("secretName")):
        hosts = ", ".join(entry.get("hosts") or ["its hosts"])
        cluster.doubt(f"`spec.tls` has no `secretName` for {hosts}, so clients get the default certificate.")
    for host, path in _paths(obj):
        text = path.get("path") or "/"
        if target.startswith("/") and "$" not in target and path.get("pathType") != "Exact":
            (cluster.note if text == target else cluster.doubt)(
                f"`rewrite-target` turns every path below {text} into {target}, including those of images."
                " To keep the rest, use a path such as /app(/|$)(.*) and the target /$2."
            )
        elif any(int(group) > text.count("(") for group in re.findall(r"\$([1-9])", target)):
            cluster.doubt(
                f"`rewrite-target` {target} refers to a capture group that the path {text} does not "
                "have, so the reference expands to nothing."
            )
        elif path.get("pathType") == "Exact" and len(list(_paths(obj))) == 1:
            cluster.note(f"With `pathType: Exact`, {host}{text} matches, and every path below it gets 404.")


def _resource(obj: Object, backends: Iterable[Object]) -> Chain:
    title = "Only a Service can be a backend, not a resource"
    return [Step(obj, title, by.INGRESS_RULES)] if any("resource" in each for each in backends) else []


def _requests(host: str, path: Object) -> tuple[str, bool, str]:
    """Return a key that is equal for two Ingress paths if they match the same requests."""
    text, kind = unquote(path.get("path") or "/"), path.get("pathType")
    if kind == "Exact":
        return host, True, text
    return host, False, (text if kind == "Prefix" else text.removesuffix("/*")).rstrip("/")


def _repeated(obj: Object) -> Chain:
    seen = set()
    for host, path in _paths(obj):
        if (requests := _requests(host, path)) in seen:
            words = f"Only the first entry for {host}{path.get('path') or '/'} gets requests."
            return [
                Step(
                    obj,
                    "It lists the same path twice",
                    by.INGRESS_RULES,
                    words,
                    "Remove or change one entry.",
                )
            ]
        seen.add(requests)
    return []


def _conflict(cluster: ClusterState, obj: Object) -> Chain:
    """Return the cause if an older Ingress already serves one of this Ingress's paths.

    This compares the objects, because a Conflict event would remain after the older Ingress is deleted.
    """

    def age(each: Object) -> tuple[float, str]:
        return o.created_at(each), o.key(each)

    classes = cluster.all(INGRESSCLASSES)
    older = [each for each in cluster.all(INGRESSES) if _is_ours(each, classes) and age(each) < age(obj)]
    older.sort(key=age, reverse=True)
    if any(key.endswith(SCHEMES) for each in (obj, *older) for key in o.annotations_of(each)):
        warnings = "".join(_warnings(cluster, obj, "Conflict"))
        older = [each for each in older if f" {o.key(each)} has this host and path" in warnings]
    taken = {_requests(*path): each for each in older if not _is_canary(each) for path in _paths(each)}
    for host, path in _paths(obj):
        first = taken.get(_requests(host, path))
        if first and not any(f" {o.key(obj)} " in each for each in _warnings(cluster, first, "Overridden")):
            title = f"The older Ingress {o.key(first)} already serves one of its paths"
            words = f"It gets the requests for {host}{path.get('path') or '/'}."
            return [Step(obj, title, by.INGRESS_RULES, words, "Change the host or the path in one of them.")]
    return []


def _certificates(cluster: ClusterState, obj: Object) -> Chain:
    for entry in o.spec(obj).get("tls") or ():
        if not (name := entry.get("secretName")):
            continue
        if cluster.lacks(SECRETS, o.namespace(obj), name):
            advice = (
                "Create it with `kubectl create secret tls`. Until then clients get the default certificate."
            )
            words = _lookalike_hint(cluster, obj, SECRETS, name)
            return [Step(obj, f"Its Secret {name} does not exist", by.INGRESS_RULES, words, advice)]
        if secret := cluster.get(SECRETS, o.namespace(obj), name):
            invalid = _warned(cluster, obj, "InvalidCertificateRef", since=_changed_at(secret))
            words = invalid[0].words if invalid else ""
            if f"{o.key(secret)} " in words and not words.endswith("does not exist"):
                return invalid
    return []


def _two_certificates(cluster: ClusterState, obj: Object) -> Chain:
    """Return the cause if an older Ingress has a different certificate for the same host.

    The conflict is ignored if either Ingress or its Secrets changed after it was reported.
    """
    for event in cluster.events(obj, "Conflict"):
        named = _HAS_CERTIFICATE.search(words := event.get("message", ""))
        first = cluster.get(INGRESSES, named[1], named[2]) if named else None
        if first and all(seen_at(event) >= _tls_changed_at(cluster, each) for each in (obj, first)):
            advice = "Give both the same certificate, or remove the host from `tls` in one of them."
            return [Step(obj, "Clients receive a different certificate", by.INGRESS_RULES, words, advice)]
    return []


def _tls_changed_at(cluster: ClusterState, obj: Object) -> float:
    """Return when an Ingress or its TLS Secrets last changed, or the current time if a Secret is missing."""
    names = filter(None, (entry.get("secretName") for entry in o.spec(obj).get("tls") or ()))
    secrets = (cluster.get(SECRETS, o.namespace(obj), name) for name in names)
    return max([_changed_at(obj), *(_changed_at(each) if each else cluster.now for each in secrets)])


def _changed_at(obj: Object) -> float:
    """Return the time of the last write to an object, ignoring status updates."""
    writes = (each for each in o.meta(obj).get("managedFields") or () if not each.get("subresource"))
    return max([o.created_at(obj), *(o.parse_time(each.get("time")) for each in writes)])


def _warnings(cluster: ClusterState, obj: Object, reason: str, since: float = 0.0) -> list[str]:
    """Return the messages of the warnings with this reason that still apply.

    The controller repeats a warning after each change to the object, and records when it is resolved.
    """
    since = max(since, _changed_at(obj), cluster.now - STALE)
    fresh = (each for each in cluster.warnings(obj) if seen_at(each) >= since)
    return [each.get("message", "") for each in fresh if each.get("reason") == reason]


def _warned(cluster: ClusterState, obj: Object, *reasons: str, since: float = 0.0) -> Chain:
    for reason in reasons:
        if messages := _warnings(cluster, obj, reason, since):
            title, advice = WARNINGS[reason]
            return [Step(obj, title, by.INGRESS_RULES, messages[0], advice)]
    return []


def _backend_cause(cluster: ClusterState, obj: Object, names: Iterable[tuple[str, str]], ours: bool) -> Chain:
    """Return the cause if a backend Service or the ingress proxy of an accepted object does not work."""
    found = (cluster.get(SERVICES, *each) for each in dict.fromkeys(names))
    if cause := cluster.worst(filter(None, found)):
        return [Step(obj, "A Service behind it is not responding", by.INGRESS_RULES), *cause]
    deployment = cluster.get(DEPLOYMENTS, SYSTEM, PROXY) if ours else None
    cause = cluster.why(deployment) if deployment else []
    return [Step(obj, "Its proxy is not working", by.INGRESS_START), *cause] if cause else []


def _proxy(cluster: ClusterState, obj: Object, serves: str) -> Chain:
    """Return the reason why Hardway's ingress proxy has no address for the object yet."""
    if cluster.lacks(PODTEMPLATES, SYSTEM, PROXY):
        restore = f"Run `{hardway('addons add 50-ingress')}` and `{hardway('up')}` to restore it."
        advice = WITHOUT_ADDON.get(selected().made_by, restore)
        return [Step(obj, "The ingress add-on is not installed", by.INGRESS_START, advice=advice)]
    if cluster.lacks(DEPLOYMENTS, SYSTEM, PROXY):
        young = cluster.now - _changed_at(obj) < 30
        advice = "" if young else "See `journalctl -u addonmanager` on the controllers."
        return [Step(obj, "The proxy has not been started", by.INGRESS_START, advice=advice, passing=young)]
    services = cluster.all(SERVICES, SYSTEM, labels=f"k8s-app={PROXY}")
    own = [each for each in services if o.annotations_of(each).get("hardway.dev/serves") == serves]
    return cluster.worst(filter(None, [cluster.get(DEPLOYMENTS, SYSTEM, PROXY), *own]))


# -- the Gateway API -----------------------------------------------------------------------------------------


def _failed_condition(
    obj: Object, status: Object, subject: str, decider: Component, *, skip: str = ""
) -> Chain:
    """Return a step for the first condition in `status` that reports a fault."""
    for each in status.get("conditions") or ():
        if each["type"] != skip and (each["status"] == "True") == FAULTS.get(each["type"]):
            reason, stale = each.get("reason", ""), each.get("observedGeneration", 0) < o.generation(obj)
            title = f"{subject} {each['type']}={each['status']}: {reason}"
            return [Step(obj, title, decider, each.get("message", ""), ADVICE.get(reason, ""), passing=stale)]
    return []


def gateway(cluster: ClusterState, obj: Object) -> Chain:
    return _gateway(cluster, obj, o.status(obj).get("listeners") or ())


def _gateway(cluster: ClusterState, obj: Object, listeners: Iterable[Object]) -> Chain:
    """Diagnose a Gateway, considering only the listener statuses in `listeners`."""
    wanted = o.spec(obj).get("gatewayClassName", "")
    if cluster.lacks(GATEWAY_CLASSES, "", wanted):
        there = f"The classes are: {', '.join(map(o.name, cluster.all(GATEWAY_CLASSES))) or 'none'}."
        advice = "Set `spec.gatewayClassName` to a class that exists."
        return [Step(obj, f"Its class {wanted} does not exist", by.INGRESS_CLASSES, there, advice)]
    found = cluster.get(GATEWAY_CLASSES, "", wanted)
    if found and (cause := cluster.why(found)):
        return [Step(obj, "Its class is not accepted", by.INGRESS_CLASSES), *cause]
    ours = o.spec(found or {}).get("controllerName") == OURS
    for listener in listeners:
        if chain := _failed_condition(
            obj, listener, f"Its listener {listener['name']} has", by.GATEWAYS, skip="Programmed"
        ):
            return chain
    if o.condition_status(obj, "Programmed") == "True":
        return _backend_cause(cluster, obj, (), ours)
    if ours and o.condition_status(obj, "Accepted") != "False":
        return [
            Step(obj, "It has no address", by.INGRESS_STATUS, passing=True),
            *_proxy(cluster, obj, f"Gateway {o.key(obj)}"),
        ]
    advice = "Check that the controller for its class is running."
    return _failed_condition(obj, o.status(obj), "It has", by.GATEWAYS) or [
        Step(obj, "It has no status", by.GATEWAYS, advice=advice)
    ]


def route(cluster: ClusterState, obj: Object) -> Chain:
    parents = o.spec(obj).get("parentRefs") or ()
    if not parents:
        return [Step(obj, "It has no parent", by.GATEWAYS, advice="Add a Gateway to `spec.parentRefs`.")]
    if not _are_references(parents):
        return [_malformed(obj, "spec.parentRefs")]
    for parent in (each for each in parents if each.get("kind") in (None, "Gateway")):
        if chain := _parent(cluster, obj, parent):
            return chain
    backends = [rule.get("backendRefs") or [] for rule in o.spec(obj).get("rules") or ()]
    if not all(map(_are_references, backends)):
        return [_malformed(obj, "backendRefs")]
    references = (each for of_rule in backends for each in of_rule)
    used = [each for each in references if each.get("kind", "Service") == "Service" and each.get("weight", 1)]
    names = [(each.get("namespace") or o.namespace(obj), each["name"]) for each in used[:MAX_BACKENDS]]
    return _backend_cause(cluster, obj, names, False)


def _are_references(value: object) -> bool:
    """Return True for a list of well-formed object references. The substitute CRDs do not validate this."""
    return isinstance(value, list) and all(
        isinstance(o.dig(each, "name"), str) and isinstance(each.get("namespace") or "", str)
        for each in value
    )


def _malformed(obj: Object, field: str) -> Step:
    advice = "It must be a list, and each entry needs a `name` that is a string."
    return Step(obj, f"Its field {field} is malformed", by.HTTP_ROUTES, advice=advice)


def _parent(cluster: ClusterState, obj: Object, parent: Object) -> Chain:
    namespace, name = parent.get("namespace") or o.namespace(obj), parent["name"]
    if cluster.lacks(GATEWAYS, namespace, name):
        advice = "Correct `spec.parentRefs`. For a Gateway in another namespace, also set `namespace`."
        return [Step(obj, f"Its Gateway {namespace}/{name} does not exist", by.GATEWAYS, advice=advice)]
    found = cluster.get(GATEWAYS, namespace, name) or {}
    its_class = cluster.get(GATEWAY_CLASSES, "", o.spec(found).get("gatewayClassName", ""))
    controller = o.spec(its_class or {}).get("controllerName")
    entries = (each for each in o.status(obj).get("parents") or () if each["parentRef"] == parent)
    status = next((each for each in entries if controller in (None, each.get("controllerName"))), None)
    if status and (chain := _failed_condition(obj, status, f"For Gateway {name}, it has", by.HTTP_ROUTES)):
        return chain
    if found:
        used = _attached_listeners(obj, parent, found)
        if cause := cluster.why(found) if o.is_terminating(found) else _gateway(cluster, found, used):
            return [Step(obj, f"Its Gateway {name} is not healthy", by.GATEWAYS), *cause]
    return [] if status else [Step(obj, f"Gateway {name} has not accepted it yet", by.GATEWAYS, passing=True)]


def _attached_listeners(obj: Object, parent: Object, its_gateway: Object) -> Iterator[Object]:
    """Yield the statuses of the Gateway listeners to which a route may be attached."""
    specs = {str(each.get("name")): each for each in o.spec(its_gateway).get("listeners") or ()}
    is_local = o.namespace(obj) == o.namespace(its_gateway)
    for status in o.status(its_gateway).get("listeners") or ():
        spec = specs.get(status["name"], {})
        hostname = str(spec.get("hostname") or "*")
        if (
            parent.get("sectionName") in (None, spec.get("name"))
            and parent.get("port") in (None, spec.get("port"))
            and any(_overlap(hostname, each) for each in o.spec(obj).get("hostnames") or ["*"])
            and any(each.get("kind") == obj["kind"] for each in status.get("supportedKinds") or ())
            and (is_local or o.dig(spec, "allowedRoutes", "namespaces", "from") in ("All", "Selector"))
            and status.get("attachedRoutes")
        ):
            yield status


def _overlap(one: str, other: str) -> bool:
    """Return True if some host matches both hostnames, either of which may be a wildcard."""
    pairs = (one, other), (other, one)
    return one == other or any(wild.startswith("*") and name.endswith(wild[1:]) for wild, name in pairs)
