"""Users cannot get around the access rules of Kubernetes."""

from __future__ import annotations

import base64
import datetime
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery.objects import Object
from apiserver.auth.authenticate import UID, user_of_certificate
from apiserver.rest.impersonation import Wanted, acting
from pki.ca import Authority
from tests.apiserver.auth.permissions import MERGE, MIRROR, NODE, RBAC, REQUESTS, grant, mirror, rule
from tests.apiserver.auth.signingkey import signing
from tests.apiserver.harness import CONFIG_MAPS, DEFAULT_ACCOUNT, PODS, Harness, config_map, pod, run
from tests.apiserver.kinds.csrs import signing_request

pytestmark = pytest.mark.medium


def test_a_put_that_creates_needs_the_verb_create() -> None:
    async def test(api: Harness) -> None:
        await grant(api, "u", rule("coordination.k8s.io", "leases", "update"))
        path = "/apis/coordination.k8s.io/v1/namespaces/default/leases/l"
        refused = await api.fails(403, "Forbidden", "PUT", path, {"metadata": {"name": "l"}}, user="u")
        assert "cannot create resource" in refused["message"]
        await api.ok("PUT", path, {"metadata": {"name": "l"}})

    run(test)


def test_who_may_change_a_role_cannot_let_it_gather_others() -> None:
    async def test(api: Harness) -> None:
        group = "rbac.authorization.k8s.io"
        await grant(api, "u", rule(group, "clusterroles", "get", "update", "patch", "create"))
        every: Object = {"aggregationRule": {"clusterRoleSelectors": [{}]}}
        role = f"{RBAC}/clusterroles/u"
        await api.fails(403, "Forbidden", "PATCH", role, every, user="u", headers=MERGE)
        new = {"metadata": {"name": "new"}, "rules": [], **every}
        await api.fails(403, "Forbidden", "POST", f"{RBAC}/clusterroles", new, user="u")
        await api.ok("PATCH", role, {"metadata": {"labels": {"a": "b"}}}, user="u", headers=MERGE)
        await api.ok("PATCH", role, every, headers=MERGE)

    run(test)


@pytest.mark.parametrize("kind", ["clusterroles", "clusterrolebindings"])
def test_the_labels_of_a_strong_role_are_for_those_who_have_its_rules(kind: str) -> None:
    """With a label such as `aggregate-to-view`, everybody who may view gets its rules."""

    async def test(api: Harness) -> None:
        await grant(api, "u", rule("rbac.authorization.k8s.io", "*", "get", "update", "patch"))
        role = f"{RBAC}/{kind}/system:controller:namespace-controller"
        label = {"metadata": {"labels": {"rbac.authorization.k8s.io/aggregate-to-view": "true"}}}
        await api.fails(403, "Forbidden", "PATCH", role, label, user="u", headers=MERGE)
        finalizers = {"metadata": {"finalizers": ["a.test/b"]}}
        await api.ok("PATCH", role, finalizers, user="u", headers=MERGE)
        await api.ok("PATCH", f"{RBAC}/{kind}/u", label, user="u", headers=MERGE)

    run(test)


def test_deciding_and_signing_are_apart() -> None:
    async def test(api: Harness) -> None:
        signers = {**rule("certificates.k8s.io", "signers", "sign"), "resourceNames": ["a.test/b"]}
        await grant(api, "signer", rule("certificates.k8s.io", "*", "get", "update", "patch"), signers)
        signers = {**signers, "verbs": ["approve"]}
        await grant(api, "approver", rule("certificates.k8s.io", "*", "get", "update", "patch"), signers)
        spec = {"request": base64.b64encode(signing_request()).decode(), "signerName": "a.test/b"}
        await api.ok("POST", REQUESTS, {"metadata": {"name": "Joe_1"}, "spec": {**spec, "usages": ["any"]}})
        path = f"{REQUESTS}/Joe_1"
        approved = {"type": "Approved", "status": "True", "reason": "x"}
        authority = Authority.create("a", ec.generate_private_key(ec.SECP256R1()))
        certificate = base64.b64encode(authority.pem).decode()
        wanted = {"status": {"conditions": [approved], "certificate": certificate}}
        refused = await api.fails(
            422, "Invalid", "PATCH", f"{path}/status", wanted, user="signer", headers=MERGE
        )
        assert "updates may not add a condition of type" in refused["message"]
        made = await api.ok("PATCH", f"{path}/approval", wanted, user="approver", headers=MERGE)
        assert "certificate" not in made["status"]
        (condition,) = made["status"]["conditions"]
        assert condition["lastUpdateTime"] and condition["lastTransitionTime"]
        signed = {"status": {"certificate": certificate}}
        made = await api.ok("PATCH", f"{path}/status", signed, user="signer", headers=MERGE)
        assert made["status"] == {"conditions": [condition], "certificate": certificate}

    run(test)


SECRET = {"name": "s"}


@pytest.mark.parametrize(
    ("spec", "what"),
    [
        ({"imagePullSecrets": [SECRET]}, "secrets"),
        ({"containers": [{"name": "c", "image": "i", "envFrom": [{"secretRef": SECRET}]}]}, "secrets"),
        ({"containers": [{"name": "c", "image": "i", "envFrom": [{"configMapRef": SECRET}]}]}, "configmaps"),
        ({"volumes": [{"name": "v", "configMap": SECRET}]}, "configmaps"),
        ({"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}]}, "persistentvolumeclaims"),
    ],
)
def test_a_mirror_pod_names_nothing_of_the_api(spec: Object, what: str) -> None:
    async def test(api: Harness) -> None:
        node = await api.ok("POST", "/api/v1/nodes", {"metadata": {"name": "n1"}})
        sent = mirror(node["metadata"]["uid"], **spec)
        refused = await api.fails(403, "Forbidden", "POST", PODS, sent, user=NODE)
        assert refused["message"].endswith(f" reference {what}")

    run(test)


def test_a_pod_stays_a_mirror_or_none() -> None:
    async def test(api: Harness) -> None:
        node = await api.ok("POST", "/api/v1/nodes", {"metadata": {"name": "n1"}})
        await api.fails(403, "Forbidden", "POST", PODS, mirror("other"), user=NODE)
        await api.ok("POST", PODS, mirror(node["metadata"]["uid"]), user=NODE)
        none = {"metadata": {"annotations": {MIRROR: None}}}
        await api.fails(422, "Invalid", "PATCH", f"{PODS}/m/status", none, user=NODE, headers=MERGE)
        await api.fails(422, "Invalid", "PATCH", f"{PODS}/m", none, headers=MERGE)
        await api.ok("POST", "/api/v1/namespaces/default/serviceaccounts", DEFAULT_ACCOUNT)
        await api.ok("POST", PODS, pod("p"))
        some = {"metadata": {"annotations": {MIRROR: "x"}}}
        await api.fails(422, "Invalid", "PATCH", f"{PODS}/p", some, headers=MERGE)

    run(test)


def test_a_node_makes_what_is_its_own() -> None:
    async def test(api: Harness) -> None:
        nodes = "/apis/storage.k8s.io/v1/csinodes"
        await api.fails(
            403, "Forbidden", "POST", nodes, {"metadata": {"name": "n2"}, "spec": {"drivers": []}}, user=NODE
        )
        await api.ok("POST", nodes, {"metadata": {"name": "n1"}, "spec": {"drivers": []}}, user=NODE)

    run(test)


@pytest.mark.parametrize("kind", ["pods", "cronjobs"])
def test_privileged_containers_need_the_flag(kind: str) -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", "/api/v1/namespaces/default/serviceaccounts", DEFAULT_ACCOUNT)
        sent = pod("p")
        sent["spec"]["containers"][0]["securityContext"] = {"privileged": True}
        path, where = PODS, "spec.containers[0].securityContext.privileged"
        if kind == "cronjobs":
            path, where = (
                "/apis/batch/v1/namespaces/default/cronjobs",
                f"spec.jobTemplate.spec.template.{where}",
            )
            template = {"spec": {**sent["spec"], "restartPolicy": "Never"}}
            spec = {"schedule": "* * * * *", "jobTemplate": {"spec": {"template": template}}}
            sent = {"metadata": {"name": "c"}, "spec": spec}
        refused = await api.fails(422, "Invalid", "POST", path, sent)
        (cause,) = refused["details"]["causes"]
        assert cause["field"] == where and cause["message"] == "Forbidden: disallowed by cluster policy"

    run(test, "--allow-privileged=false")


WHO = "/apis/authentication.k8s.io/v1/selfsubjectreviews"


@pytest.mark.parametrize(
    ("headers", "groups"),
    [
        (
            [("user", "x"), ("group", "CN=ops,OU=g"), ("group", "b")],
            ["CN=ops,OU=g", "b", "system:authenticated"],
        ),
        ([("user", "system:node:n1")], ["system:nodes", "system:authenticated"]),
        (
            [("user", "system:serviceaccount:a:b")],
            ["system:serviceaccounts", "system:serviceaccounts:a", "system:authenticated"],
        ),
    ],
)
def test_groups_of_an_impersonated_user(headers: list[tuple[str, str]], groups: list[str]) -> None:
    async def test(api: Harness) -> None:
        sent = [(f"impersonate-{name}", value) for name, value in headers]
        sent.append(("impersonate-extra-acme.com%2fproject", "p,q"))
        if headers[0][1].startswith("system:"):
            sent.pop()
        response = await api.client.post(WHO, json={}, headers=sent)
        info = response.json()["status"]["userInfo"]
        assert info["groups"] == groups
        assert info.get("extra", {}) == ({"acme.com/project": ["p,q"]} if info["username"] == "x" else {})

    run(test)


def test_who_acts_as_nobody_is_not_authenticated() -> None:
    for groups in ((), ("system:unauthenticated",)):
        user = acting(Wanted("system:anonymous", groups), constrained=True)
        assert user.groups == ("system:unauthenticated",)


def test_impersonation_can_be_allowed_for_some_requests() -> None:
    async def test(api: Harness) -> None:
        users = {
            **rule("authentication.k8s.io", "users", "impersonate:user-info"),
            "resourceNames": ["admin2"],
        }
        await grant(api, "u", users, rule("", "configmaps", "impersonate-on:user-info:list"))
        await grant(api, "admin2", rule("", "configmaps", "list", "create"))
        headers = {"impersonate-user": "admin2"}
        await api.ok("GET", CONFIG_MAPS, user="u", headers=headers)
        refused = await api.fails(
            403, "Forbidden", "POST", CONFIG_MAPS, config_map("a"), user="u", headers=headers
        )
        assert "impersonate-on:user-info:create" in refused["message"]
        await api.fails(
            403, "Forbidden", "GET", CONFIG_MAPS, user="u", headers={"impersonate-user": "admin3"}
        )

    run(test)


@pytest.mark.parametrize(("granted", "other"), [("unused", ""), ("", "unused")])
def test_a_node_gets_tokens_only_for_the_audiences_of_its_pod(
    tmp_path: Path, granted: str, other: str
) -> None:
    async def test(api: Harness) -> None:
        await api.call("POST", "/api/v1/namespaces/default/serviceaccounts", DEFAULT_ACCOUNT)
        size = {"storage": "1Mi"}
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": size}}
        for name in ("inline", "claimed", "p-own", "unused"):
            driver = {"metadata": {"name": name}, "spec": {"tokenRequests": [{"audience": name}]}}
            await api.ok("POST", "/apis/storage.k8s.io/v1/csidrivers", driver)
        for name in ("claimed", "p-own"):
            source = {"csi": {"driver": name, "volumeHandle": "h"}}
            spec = {"accessModes": ["ReadWriteOnce"], "capacity": size, **source}
            await api.ok("POST", "/api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": spec})
            bound = {"metadata": {"name": name}, "spec": {**claim, "volumeName": name}}
            await api.ok("POST", "/api/v1/namespaces/default/persistentvolumeclaims", bound)
        token = {"serviceAccountToken": {"path": "t", "audience": "vault"}}
        volumes: list[Object] = [
            {"name": "absent", "persistentVolumeClaim": {"claimName": "absent"}},
            {"name": "token", "projected": {"sources": [token]}},
            {"name": "inline", "csi": {"driver": "inline"}},
            {"name": "claimed", "persistentVolumeClaim": {"claimName": "claimed"}},
            {"name": "own", "ephemeral": {"volumeClaimTemplate": {"spec": claim}}},
        ]
        bare = pod("bare", node="n1")
        bare["spec"]["automountServiceAccountToken"] = False
        pods = [await api.ok("POST", PODS, each) for each in (pod("p", node="n1", volumes=volumes), bare)]
        await api.server.registry.reader.reach("")

        async def request_token(holder: Object, *audiences: str) -> str:
            ref = {"kind": "Pod", "apiVersion": "v1", **{k: holder["metadata"][k] for k in ("name", "uid")}}
            body = {"spec": {"audiences": audiences, "boundObjectRef": ref}}
            path = "/api/v1/namespaces/default/serviceaccounts/default/token"
            response = await api.call("POST", path, body, user=NODE)
            return "issued" if response.status_code == 201 else str(response.json()["message"])

        for audiences in ((), ("vault",), ("inline",), ("claimed",), ("p-own",)):
            assert await request_token(pods[0], *audiences) == "issued"
        assert 'to request tokens for audience "unused"' in await request_token(pods[1], "unused")
        assert 'persistentvolumeclaim "absent" not found' in await request_token(pods[0], "unused")
        assert "0 or 1 audiences" in await request_token(pods[0], "vault", "inline")
        await grant(api, "system:node:n1", rule("", granted, "request-serviceaccounts-token-audience"))
        assert await request_token(pods[1], granted) == "issued"
        assert f'for audience "{other}"' in await request_token(pods[1], other)

    run(test, *signing(tmp_path))


@pytest.mark.parametrize(("uids", "expected"), [([], ""), (["7"], "7"), (["7", "8"], None), ([""], None)])
def test_a_client_certificate_has_at_most_one_uid(uids: list[str], expected: str | None) -> None:
    key, day = ec.generate_private_key(ec.SECP256R1()), datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
    name = x509.Name(
        [
            *(x509.NameAttribute(x509.NameOID.COMMON_NAME, each) for each in ("first", "last")),
            *(x509.NameAttribute(UID, uid) for uid in uids),
        ]
    )
    made = x509.CertificateBuilder(name, name, key.public_key(), 1, day, day).sign(key, hashes.SHA256())
    user = user_of_certificate(made.public_bytes(serialization.Encoding.DER))
    assert (user.uid if user else None) == expected
    assert user is None or user.name == "last"
