"""The substitute CRDs of the Gateway API, on the API server in memory."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Awaitable, Callable, Iterator

import httpx
import pytest
import yaml

from apimachinery.objects import Object
from componentbase import virtualtime
from deploy import addons
from tests.apiserver.harness import Harness, harness

pytestmark = pytest.mark.medium

CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
GROUP = "gateway.networking.k8s.io"
MERGE = {"content-type": "application/merge-patch+json"}
APPLY = {"content-type": "application/apply-patch+yaml"}
VALID = yaml.safe_load("""
GatewayClass: {controllerName: example.org/proxy, parametersRef: {group: "", kind: ConfigMap, name: proxy}}
Gateway:
  gatewayClassName: hardway
  infrastructure: {labels: {team: shop}}
  listeners:
  - name: https
    protocol: HTTPS
    port: 443
    tls: {mode: Terminate, certificateRefs: [{name: shop}], options: {example.org/min: "1.3"}}
    allowedRoutes: {namespaces: {from: Selector, selector: {matchLabels: {published: "true"}}}}
HTTPRoute:
  parentRefs: [{name: front, sectionName: https}]
  rules:
  - matches: [{path: {type: PathPrefix, value: /cart}, method: GET, headers: [{name: beta, value: "1"}]}]
    filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}}]
    timeouts: {request: 5s}
    backendRefs:
    - {name: cart, port: 80, weight: 0, filters: [{type: CORS, cors: {allowMethods: ["*"]}}]}
ReferenceGrant:
  from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: shop}]
  to: [{group: "", kind: Service}]
""")
# The kind, a part of its valid spec, a mistake in its place, and a part of the error.
MISTAKES = [
    ("HTTPRoute", "type: PathPrefix", "type: Prefix", 'Unsupported value: "Prefix"'),
    ("HTTPRoute", "matches:", "match:", 'unknown field "spec.rules[0].match"'),
    ("HTTPRoute", "backendRefs:", "backendRef:", 'unknown field "spec.rules[0].backendRef"'),
    ("HTTPRoute", "value: '1'", "value: 1", "must be of type string"),
    ("HTTPRoute", "type: CORS", "type: Cors", 'Unsupported value: "Cors"'),
    ("Gateway", "port: 443", "port: 70000", "less than or equal to 65535"),
    ("Gateway", "from: Selector", "from: all", 'Unsupported value: "all"'),
    ("Gateway", "certificateRefs:", "certificates:", 'unknown field "spec.listeners[0].tls.certificates"'),
    ("Gateway", "protocol: HTTPS", "protocol: HTTP", "cannot have `tls`"),
    ("Gateway", "mode: Terminate", "mode: Passthrough", "must use the TLS mode Terminate"),
    ("Gateway", "name: https", "name: HTTPS", "should match"),
    ("Gateway", "listeners:", "listeners:\n- {name: https, port: 80, protocol: HTTP}", "Duplicate value"),
    (
        "Gateway",
        "listeners:",
        "listeners:\n- {name: b, port: 443, protocol: HTTPS}",
        "the same port, protocol",
    ),
    ("Gateway", "team: shop", "a team: shop", "a key must be a name"),
    ("Gateway", "listeners:", "addresses: [{value: shop.test}]\nlisteners:", "not an IP address"),
    ("HTTPRoute", "- headers:", "- headers:\n    - {name: beta, value: '2'}", "Duplicate value"),
    ("HTTPRoute", "value: /cart", "value: cart", "must begin with a slash"),
    ("HTTPRoute", "value: /cart", "value: /a/../cart", "cannot contain"),
    ("HTTPRoute", "type: PathPrefix", "type: Exact", "needs exactly one match"),
    ("HTTPRoute", "port: 80", "", "needs a port"),
    ("HTTPRoute", "type: URLRewrite", "type: RequestRedirect", "the field that its type names"),
    ("HTTPRoute", "request: 5s", "request: 5 seconds", "should match"),
    ("HTTPRoute", "request: 5s", "{request: 5s, backendRequest: 6s}", "cannot be longer"),
    ("HTTPRoute", "parentRefs:", "parentRefs:\n- name: front", "a sectionName of its own"),
    ("HTTPRoute", "parentRefs:", "hostnames: ['shop.test:80']\nparentRefs:", "should match"),
    ("HTTPRoute", "rules:", "rules:" + "\n- {}" * 16, "must have at most 16 items"),
    ("GatewayClass", "example.org/proxy", "proxy", "should match"),
    ("GatewayClass", "parametersRef:", "parameters:", 'unknown field "spec.parameters"'),
    ("ReferenceGrant", "namespace: shop", "", "spec.from[0].namespace: Required value"),
]


def definitions() -> list[Object]:
    return list(yaml.load_all(addons.optional("gateway-api"), yaml.CSafeLoader))


def path_of(kind: str, version: str = "v1") -> str:
    plural = "gatewayclasses" if kind == "GatewayClass" else f"namespaces/default/{kind.lower()}s"
    return f"/apis/{GROUP}/{version}/{plural}"


async def create(api: Harness, kind: str, spec: Object, version: str = "v1") -> httpx.Response:
    """Create an object with strict field validation, as kubectl does."""
    body = {"apiVersion": f"{GROUP}/{version}", "kind": kind, "metadata": {"name": version}, "spec": spec}
    return await api.call("POST", f"{path_of(kind, version)}?fieldValidation=Strict", body)


def run_with(crds: list[Object], scenario: Callable[[Harness], Awaitable[None]]) -> None:
    async def run() -> None:
        async with harness() as api:
            for crd in crds:
                await api.ok("POST", f"{CRDS}?fieldValidation=Strict", crd)
            await asyncio.sleep(1)
            await scenario(api)

    virtualtime.run(run())


def contains(stored: object, sent: object) -> bool:
    """True if `stored` differs from `sent` only by defaults."""
    if isinstance(stored, dict) and isinstance(sent, dict):
        return all(contains(stored.get(key), value) for key, value in sent.items())
    if isinstance(stored, list) and isinstance(sent, list):
        return len(stored) == len(sent) and all(map(contains, stored, sent, strict=True))
    return stored == sent


def test_defaults_are_set_and_two_managers_can_each_apply_a_listener() -> None:
    async def scenario(api: Harness) -> None:
        route = (await create(api, "HTTPRoute", {"parentRefs": [{"name": "front"}]})).json()["spec"]
        assert route == {
            "parentRefs": [{"group": GROUP, "kind": "Gateway", "name": "front"}],
            "rules": [{"matches": [{"path": {"type": "PathPrefix", "value": "/"}}]}],
        }
        for name, port in (("a", 80), ("b", 81)):
            spec = {"gatewayClassName": "x", "listeners": [{"name": name, "port": port, "protocol": "HTTP"}]}
            body = {"apiVersion": f"{GROUP}/v1", "kind": "Gateway", "metadata": {"name": "g"}, "spec": spec}
            gateway = await api.ok(
                "PATCH", f"{path_of('Gateway')}/g?fieldManager={name}", body, headers=APPLY
            )
        assert [each["name"] for each in gateway["spec"]["listeners"]] == ["a", "b"]

    run_with(definitions(), scenario)


def test_valid_objects_are_stored_and_mistakes_are_refused() -> None:
    async def scenario(api: Harness) -> None:
        for kind, right, wrong, error in MISTAKES:
            text = yaml.safe_dump(VALID[kind])
            assert right in text
            response = await create(api, kind, yaml.safe_load(text.replace(right, wrong)))
            assert error in response.json().get("message", ""), response.text
        for kind, spec in VALID.items():
            for version in ("v1", "v1beta1"):
                response = await create(api, kind, spec, version)
                assert contains(response.json().get("spec"), spec), response.text

    run_with(definitions(), scenario)


def test_a_route_that_was_stored_without_a_schema_can_be_read_reported_on_and_repaired() -> None:
    """Up to version 0.8.0, the CRDs accepted any rule."""
    [current] = (crd for crd in definitions() if crd["spec"]["names"]["kind"] == "HTTPRoute")
    old = copy.deepcopy(current)
    del old["spec"]["versions"][1:]
    anything = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    old["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"] = anything
    rule = {"matches": [{"path": {"type": "Prefix"}, "headers": [{"name": "beta", "value": True}]}]}
    route = f"{path_of('HTTPRoute')}/v1"

    async def scenario(api: Harness) -> None:
        await create(api, "HTTPRoute", {"rules": [rule | {"backendRef": []}]})
        await api.ok("PATCH", f"{CRDS}/{old['metadata']['name']}", current, headers=MERGE)
        await asyncio.sleep(1)
        [stored] = (await api.ok("GET", path_of("HTTPRoute")))["items"]
        assert contains(stored["spec"], {"rules": [rule]}) and "backendRef" not in stored["spec"]["rules"][0]
        status = {"parents": [{"controllerName": "hardway.dev/ingress"}]}
        assert (await api.ok("PUT", f"{route}/status", stored | {"status": status}))["status"] == status
        await api.ok("PATCH", route, {"metadata": {"labels": {"team": "shop"}}}, headers=MERGE)
        repaired = await api.ok("PATCH", route, {"spec": VALID["HTTPRoute"]}, headers=MERGE)
        assert contains(repaired["spec"], VALID["HTTPRoute"])

    run_with([old], scenario)


def fields(schema: Object) -> Iterator[tuple[str, Object]]:
    for name, field in schema.get("items", schema).get("properties", {}).items():
        yield name, field
        yield from fields(field)


def test_every_field_has_a_description_for_kubectl_explain() -> None:
    schemas = [crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"] for crd in definitions()]
    found = [each for schema in schemas for each in fields(schema)]
    assert "backendRefs" in dict(found)
    assert [name for name, field in found if not field.get("description", "").endswith(".")] == []
