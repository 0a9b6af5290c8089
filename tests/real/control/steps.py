"""The verbs of scenarios."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from kubeclient.resources import CONFIGMAPS, NAMESPACES, NODES, PODS
from kubeclient.rest import STRATEGIC
from tests.real.control import kubelet, manifests, metrics, paths
from tests.real.control.paths import Target
from tests.real.control.session import Failed, Session, describe
from tests.real.control.tables import Step

# The real autoscaler warns whenever its cache was behind. Ours has no such event.
STALE_CACHE = "Warning FailedUpdateStatus: Operation cannot be fulfilled on horizontalpodautoscalers"
KEEP = 2.0
NOT_READY = "node.kubernetes.io/not-ready"

# -- writes --------------------------------------------------------------------------------------------------


async def _targets(s: Session, step: Step) -> list[Object]:
    found = await s.existing(Target.parse(step.target), step.options.get("first", 1))
    return found[: step.options.get("first")]


async def _reference(s: Session, text: str, **flags: bool) -> Object:
    target = Target.parse(text)
    owner, gvr = (await s.existing(target))[0], await s.cache.watch(target.kind)
    return {
        "apiVersion": gvr.api_version,
        "kind": gvr.kind,
        "name": o.name(owner),
        "uid": o.uid(owner),
        **flags,
    }


async def _changes(s: Session, body: Mapping[str, Any] | None) -> dict[str, Any]:
    """The paths to write. `owner` is a controller that blocks its deletion, and `owners` are plain ones."""
    changes = dict(body or {})
    if claims := changes.pop("claims", None):
        changes["pod.volumes"] = [{"name": c, "persistentVolumeClaim": {"claimName": c}} for c in claims]
    if devices := changes.pop("devices", None):
        changes["pod.resourceClaims"] = [{"name": name, "resourceClaimName": name} for name in devices]
    if host := changes.pop("host", None):
        expression = {"key": "kubernetes.io/hostname", "operator": "In", "values": [host]}
        changes["spec.nodeAffinity.required.nodeSelectorTerms"] = [{"matchExpressions": [expression]}]
    if "owner" in changes or "owners" in changes:
        references = [await _reference(s, each) for each in changes.pop("owners", None) or ()]
        if owner := changes.pop("owner", None):
            references.append(await _reference(s, owner, controller=True, blockOwnerDeletion=True))
        changes["metadata.ownerReferences"] = references or None
    return changes


async def create(s: Session, step: Step) -> None:
    target = Target.parse(step.target)
    gvr = await s.cache.watch(target.kind)
    base = {"apiVersion": gvr.api_version, "kind": gvr.kind}
    base |= manifests.default(target.kind, target.name, s.pool)
    if gvr.namespaced:
        base["metadata"]["namespace"] = s.namespace
    created = await s.cache.client.create(gvr, paths.written(base, await _changes(s, step.body)))
    s.created.append((gvr, created))
    await s.observe(target.kind, created)


async def nodes(s: Session, step: Step) -> None:
    """A key is a resource, unless it is a path."""
    for name, fields in (step.body if isinstance(step.body, dict) else dict.fromkeys(step.body)).items():
        roots = ("labels", "annotations", "metadata", "spec", "status")
        changes = {k: v for k, v in (fields or {}).items() if k.partition(".")[0] in roots}
        resources = {k: v for k, v in (fields or {}).items() if k not in changes}
        node = manifests.node(f"{s.namespace}-{name}", s.namespace, resources, o.format_time(time.time()))
        s.created.append((NODES, await s.cache.client.create(NODES, paths.written(node, changes))))
        await s.observe("Node", s.created[-1][1])
    await expect(s, Step("expect", "Node ready=true", {f"spec.taints.{NOT_READY}": None}, {}), _untainted)


def _untainted(_: Any, found: list[Object]) -> bool:
    return all(taint["key"] != NOT_READY for node in found for taint in o.spec(node).get("taints") or ())


async def patch(s: Session, step: Step) -> None:
    kind, subresource = Target.parse(step.target).kind, None if step.verb == "patch" else step.verb
    gvr, changes = await s.cache.watch(kind), await _changes(s, step.body)
    for obj in await _targets(s, step):
        body = paths.merge_patch(obj, paths.written(obj, changes))
        new = await s.cache.client.patch(gvr, o.name(obj), body, o.namespace(obj), subresource=subresource)
        await s.observe(kind, new)


async def delete(s: Session, step: Step) -> None:
    kind = Target.parse(step.target).kind
    given = step.body if isinstance(step.body, dict) else {"propagationPolicy": step.body or "Background"}
    for obj in await _targets(s, step):
        options = {"propagationPolicy": "Background", "preconditions": {"uid": o.uid(obj)}, **given}
        await s.cache.client.delete(await s.cache.watch(kind), o.name(obj), o.namespace(obj), options=options)
        await _observe_deletion(s, kind, obj)


async def _observe_deletion(s: Session, kind: str, obj: Object) -> None:
    objects = s.view.objects[kind]
    await s.wait(lambda: o.uid(obj) not in objects or o.is_terminating(objects[o.uid(obj)]))


async def evict(s: Session, step: Step) -> None:
    for pod in await _targets(s, step):
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": o.name(pod)}}
        await s.cache.client.create(PODS, body, o.namespace(pod), name=o.name(pod), subresource="eviction")
        await _observe_deletion(s, "Pod", pod)


async def report(s: Session, step: Step) -> None:
    for obj in await _targets(s, step):
        if obj["kind"] == "Node":
            ready = manifests.node_ready(str(step.body), o.format_time(time.time()))
            body = {"status": {"conditions": [ready]}}
            new = await s.cache.client.patch(
                NODES, o.name(obj), body, content_type=STRATEGIC, subresource="status"
            )
        else:
            fields = step.body if isinstance(step.body, dict) else {"state": step.body}
            new = await kubelet.report(s.cache, obj, kubelet.pod_status(obj, **fields))
        await s.observe(obj["kind"], new)


async def finalize(s: Session, step: Step) -> None:
    for namespace in await _targets(s, step):
        body = {**namespace, "metadata": {"name": o.name(namespace)}, "spec": {"finalizers": step.body}}
        await s.cache.client.update(NAMESPACES, body, subresource="finalize")


async def deny(s: Session, step: Step) -> None:
    """Create a policy that refuses an operation on a resource of the namespace, and wait until it does."""
    resource, *names = step.target.split()
    anywhere = {"apiGroups": ["*"], "apiVersions": ["*"]}
    rule = {**anywhere, "operations": [step.body], "resources": [resource], "resourceNames": names}
    probe = {**anywhere, "operations": ["CREATE"], "resources": ["configmaps"], "resourceNames": ["probe"]}
    namespace = {"matchLabels": {"kubernetes.io/metadata.name": s.namespace}}
    policy = {
        "matchConstraints": {"namespaceSelector": namespace, "resourceRules": [rule, probe]},
        "validations": [{"expression": "false", "message": "closed for today"}],
    }
    binding = {"policyName": s.namespace, "validationActions": ["Deny"]}
    for kind, spec in (("ValidatingAdmissionPolicy", policy), ("ValidatingAdmissionPolicyBinding", binding)):
        await create(s, Step("create", f"{kind}/{s.namespace}", {"spec": spec}, {}))
    with contextlib.suppress(errors.StatusError):
        async with asyncio.timeout(s.timeout):
            while True:
                await s.cache.client.create(
                    CONFIGMAPS, {"metadata": {"name": "probe"}}, s.namespace, params={"dryRun": "All"}
                )
                await asyncio.sleep(0.2)


async def publish(s: Session, step: Step) -> None:
    metrics.publish(s.namespace, step.target, step.body)


async def control(s: Session, step: Step) -> None:
    await s.control(step.verb, step.body)


async def remember(s: Session, step: Step) -> None:
    s.variables[step.target] = step.body


# -- checks --------------------------------------------------------------------------------------------------


def _seen(s: Session, step: Step) -> str:
    target = Target.parse(step.target)
    items = step.body if isinstance(step.body, list) else [step.body]
    wanted = [path for item in items if isinstance(item, dict) for path in item]
    return "saw " + describe(s.find(Target(target.kind, target.name, {})), [*target.filters, *wanted])


async def expect(s: Session, step: Step, test: Callable[[Any, list[Object]], bool] = paths.satisfied) -> None:
    target, began = Target.parse(step.target), time.monotonic()
    await s.cache.watch(target.kind)
    if not await s.wait(lambda: test(step.body, s.find(target)), step.options.get("within")):
        raise Failed(_seen(s, step))
    if (took := time.monotonic() - began) < step.options.get("after", 0):
        raise Failed(f"true after only {took:.1f} s")


async def keep(s: Session, step: Step) -> None:
    await expect(s, step)
    await always(s, step)
    await s.wait(lambda: False, step.options.get("for", KEEP))
    s.view.listeners.pop()


async def always(s: Session, step: Step) -> None:
    target = Target.parse(step.target)

    def check() -> None:
        if not s.violations and not paths.satisfied(step.body, s.find(target)):
            s.violations.append(f"{step.target}: {step.body} did not hold; {_seen(s, step)}")

    await s.cache.watch(target.kind)
    check()
    s.view.listeners.append(check)


def event_lines(s: Session, target: Target | None = None) -> list[str]:
    """The events about a target. Without one, they are all events, each with its object."""
    lines = []
    for event in sorted(s.view.objects["Event"].values(), key=o.revision_of):
        kind, name = (event["involvedObject"].get(key, "") for key in ("kind", "name"))
        text = f"{event.get('type')} {event.get('reason')}: {event.get('message', '')}"
        if target is None:
            lines.append(f"{kind}/{name} {text}")
        elif kind == target.kind.partition(".")[0] and paths.matches(target.name, name):
            lines.append(text)
    return lines


async def events(s: Session, step: Step) -> None:
    target, wanted = Target.parse(step.target), [each for each in step.body if each != "..."]

    def true() -> bool:
        lines = [line for line in event_lines(s, target) if not line.startswith(STALE_CACHE)]
        known = "..." in step.body or all(any(paths.matches(p, line) for p in wanted) for line in lines)
        return known and all(any(paths.matches(p, line) for line in lines) for p in wanted)

    # Our daemons send events one by one, so in a burst they come last.
    if not await s.wait(true, step.options.get("within", 3 * s.timeout)):
        raise Failed("saw" + "".join(f"\n    {line}" for line in event_lines(s, target)))


async def order(s: Session, step: Step) -> None:
    """The target is kinds with commas between them. An item is `VERB NAME [PATH=PATTERN ...]`."""
    wanted = [(verb, Target.parse(f"*/{rest}")) for verb, rest in (each.split(" ", 1) for each in step.body)]
    verbs, since = {verb for verb, _ in wanted} or {"create", "delete"}, s.ordered.get(step.target, 0)

    def seen() -> list[tuple[int, str, str, Object]]:
        new = [each for each in s.view.history if each[0] > since and each[2] in step.target.split(",")]
        return sorted((each for each in new if each[1] in verbs), key=lambda each: each[0])

    await s.wait(lambda: len(seen()) >= len(wanted), step.options.get("within"))
    pairs = zip(wanted, seen(), strict=False)
    if len(seen()) != len(wanted) or not all(v == each[1] and t.selects(each[3]) for (v, t), each in pairs):
        raise Failed("saw " + ", ".join(f"{verb} {o.name(obj)}" for _, verb, _, obj in seen()))
    s.ordered[step.target] = max((each[0] for each in seen()), default=since)


async def show(s: Session, step: Step) -> None:
    target = Target.parse(step.target)
    await s.cache.watch(target.kind)
    await s.wait(lambda: False, step.options.get("after", KEEP))
    s.output.append(f"{step.target}: {describe(s.find(target), step.body or ['status'])}")


VERBS: Mapping[str, Callable[[Session, Step], Awaitable[None]]] = {
    **{each.__name__: each for each in (nodes, create, patch, delete, evict, report)},
    **{each.__name__: each for each in (expect, keep, always, events, order, show)},
    "status": patch,
    "approval": patch,
    "finalize": finalize,
    "deny": deny,
    "metrics": publish,
    "stop": control,
    "start": control,
    "set": remember,
}


async def perform(s: Session, step: Step) -> None:
    step = Step(step.verb, await s.expand(step.target), await s.expand(step.body), step.options)
    refusal = await s.expand(step.options.get("refused"))
    try:
        await VERBS[step.verb](s, step)
    except errors.StatusError as error:
        if refusal is None or not paths.matches(refusal, f"{error.code} {error.message}"):
            raise Failed(f"refused with {error.code} {error.message}") from error
    else:
        if refusal is not None:
            raise Failed("not refused")


async def clean_up(s: Session) -> None:
    """Delete what would keep the daemons busy. The namespace stays, because deleting it is expensive."""
    s.view.listeners.clear()
    s.cache.stop(s.namespace)
    options = {"gracePeriodSeconds": 0, "propagationPolicy": "Background"}
    for gvr, obj in reversed(s.created):
        with contextlib.suppress(errors.StatusError):
            await s.cache.client.delete(gvr, o.name(obj), o.namespace(obj), options=options)
    if s.view.objects["Pod"]:
        with contextlib.suppress(errors.StatusError):
            await s.cache.client.delete_collection(PODS, s.namespace, options=options)
