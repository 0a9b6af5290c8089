"""Connects an API server to the parties, and makes the request that depends on each one."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

import httpx
import jwt

from apimachinery.objects import Object
from apiserver.aggregation.documents import ACCEPT_AGGREGATED, decode_aggregated
from apiserver.rest import swagger
from componentbase import tlsutil
from pki import kubeconfig
from tests.apiserver.devserver import Running
from tests.real.access.client import wait_for
from tests.real.parties.replies import KEY
from tests.real.parties.server import Case, PartyServer, Reply

DEFAULT = "/api/v1/namespaces/default"
API_SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
# A webhook that refuses is ignored if it fails, so its damage can let a request in too.
WEBHOOKS = {
    "mutating": ("mutating", "Fail"),
    "patch": ("mutating", "Ignore"),
    "validating": ("validating", "Fail"),
    "refusing": ("validating", "Ignore"),
}


def flags(directory: Path, parties: PartyServer, cases: Sequence[Case]) -> list[str]:
    def write(name: str, content: object) -> str:
        (directory / name).write_text(content if isinstance(content, str) else json.dumps(content))
        return str(directory / name)

    webhook = write("webhook", kubeconfig.build("a", parties.url, parties.authority.encode(), b"", b""))
    version = {"apiVersion": "apiserver.config.k8s.io/v1"}
    issuers = [_issuer(parties, case) for case in cases if case.party in ("issuer", "keys")]
    images = {"name": "ImagePolicyWebhook", "configuration": {"imagePolicy": {"kubeConfigFile": webhook}}}
    audited = {"level": "Metadata", "verbs": ["list"], "namespaces": ["audited"]}
    files = {
        "token-auth-file": "admin,admin,1,system:masters\n",
        "authentication-config": version | {"kind": "AuthenticationConfiguration", "jwt": issuers},
        "admission-control-config-file": version | {"kind": "AdmissionConfiguration", "plugins": [images]},
        "audit-policy-file": {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [audited]},
    }
    return [
        *(f"--{flag}={write(flag, content)}" for flag, content in files.items()),
        *(
            f"--{name}-webhook-config-file={webhook}"
            for name in ("authentication-token", "authorization", "audit")
        ),
        "--audit-webhook-mode=blocking-strict",
        "--api-audiences=api",
        "--authorization-mode=Webhook",
        "--enable-admission-plugins=ImagePolicyWebhook",
        "--disable-admission-plugins=ServiceAccount",
    ]


def _issuer(parties: PartyServer, case: Case) -> Object:
    url = f"{parties.url}/issuers/{case}"
    return {
        "issuer": {"url": url, "audiences": ["api"], "certificateAuthority": parties.authority},
        "claimMappings": {
            "username": {"claim": "email", "prefix": ""},
            "groups": {"claim": "groups", "prefix": ""},
        },
    }


class Client:
    def __init__(self, server: Running, parties: PartyServer) -> None:
        self._parties = parties
        self.http = httpx.Client(
            base_url=f"https://127.0.0.1:{server.port}",
            verify=tlsutil.client_context(server.inventory.path("ca.pem")),
            headers={"Authorization": "Bearer admin"},
            timeout=70,
            trust_env=False,
        )

    def close(self) -> None:
        self.http.close()

    def _create(self, path: str, name: str, **fields: object) -> None:
        response = self.http.post(path, json={"metadata": {"name": name}, **fields})
        assert response.is_success, response.text

    def register_webhooks(self) -> None:
        config = {"url": self._parties.url, "caBundle": self._parties.bundle}
        rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"], "resources": ["configmaps"]}
        for party, (sort, policy) in WEBHOOKS.items():
            hook = {"name": f"{party}.example.com", "clientConfig": config, "rules": [rule]}
            hook |= {"failurePolicy": policy, "objectSelector": {"matchLabels": {"party": party}}}
            hook |= {"sideEffects": "None", "admissionReviewVersions": ["v1"]}
            self._create(
                f"/apis/admissionregistration.k8s.io/v1/{sort}webhookconfigurations", party, webhooks=[hook]
            )
            wait_for(lambda party=party: "warning" in self._admit(Case(party, 0)).headers)
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        versions = [
            {"name": name, "served": True, "storage": name == "v1", "schema": schema} for name in ("v1", "v2")
        ]
        webhook = {"conversionReviewVersions": ["v1"], "clientConfig": config}
        spec = {"group": "example.com", "scope": "Cluster", "names": {"plural": "things", "kind": "Thing"}}
        spec |= {"versions": versions, "conversion": {"strategy": "Webhook", "webhook": webhook}}
        self._create(
            "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "things.example.com", spec=spec
        )
        wait_for(lambda: self.http.get("/apis/example.com/v2/things").is_success)

    def is_let_in(self, case: Case) -> bool:
        """Make the request of a case. An unrelated one must succeed after it."""
        result = _REQUESTS[case.party](self, case).is_success
        assert self.http.get(DEFAULT).is_success, case
        return result

    def _admit(self, case: Case) -> httpx.Response:
        metadata = {"generateName": f"{case}-", "labels": {"party": case.party}}
        return self.http.post(f"{DEFAULT}/configmaps", json={"metadata": metadata})

    def _convert(self, case: Case) -> httpx.Response:
        thing = {"apiVersion": "example.com/v2", "kind": "Thing", "metadata": {"name": str(case)}}
        return self.http.post("/apis/example.com/v2/things", json=thing)

    def _run_image(self, case: Case) -> httpx.Response:
        pod = {"metadata": {"name": str(case)}, "spec": {"containers": [{"name": "a", "image": str(case)}]}}
        return self.http.post(f"{DEFAULT}/pods", json=pod)

    def _audit(self, case: Case) -> httpx.Response:
        return self.http.get(f"/api/v1/namespaces/audited/pods?labelSelector={case}")

    def _authorize(self, case: Case) -> httpx.Response:
        path = "/api" if case.party == "denying" else DEFAULT  # RBAC allows only the first
        return self.http.get(path, headers={"Impersonate-User": str(case)})

    def _log_in(self, token: object) -> httpx.Response:
        return self.http.get("/api", headers={"Authorization": f"Bearer {token}"})

    def _log_in_with_oidc(self, case: Case) -> httpx.Response:
        issuer = Case("keys", 0) if case.party == "claims" else case
        claims = {"iss": f"{self._parties.url}/issuers/{issuer}", "aud": ["api"], "sub": "7", "jti": "8"}
        claims |= {"exp": 2**32, "iat": 1, "nbf": 1, "email": "a@b", "email_verified": True, "groups": ["a"]}
        faults = ("wrong type", "null", "absent", "repeated", "cut off") if case.party == "claims" else ()
        payload = self._parties.encode(case, Reply(claims, faults))
        return self._log_in(jwt.api_jws.encode(payload, jwt.Key.load(KEY, "RS256"), headers={"kid": "a"}))

    def _extend(self, case: Case) -> httpx.Response:
        """Register an extension server for a moment. The documents that all clients share must stay valid."""
        group = f"{case}.example.com"
        self._create(
            f"{DEFAULT}/services", str(case), spec={"type": "ExternalName", "externalName": "localhost"}
        )
        service = {"namespace": "default", "name": str(case), "port": self._parties.server_port}
        spec = {"group": group, "version": "v1", "service": service, "insecureSkipTLSVerify": True}
        self._create(
            API_SERVICES, f"v1.{group}", spec=spec | {"groupPriorityMinimum": 1, "versionPriority": 1}
        )
        wait_for(lambda: self.http.get(f"{API_SERVICES}/v1.{group}").json()["status"].get("conditions"))
        discovery = self.http.get("/apis", headers={"Accept": ACCEPT_AGGREGATED}).raise_for_status()
        assert decode_aggregated(discovery.content, (group, "v1")) or case.seed
        if case.party == "openapi":
            document = self.http.get("/openapi/v2", headers={"Accept": swagger.PROTOBUF}).raise_for_status()
            assert f"/apis/{group}/v1/things".encode() in document.content or case.seed
        if case.party == "index":
            assert group in self.http.get("/openapi/v3").raise_for_status().text or case.seed
        return self.http.delete(f"{API_SERVICES}/v1.{group}").raise_for_status()


_REQUESTS = {
    **dict.fromkeys(WEBHOOKS, Client._admit),
    "conversion": Client._convert,
    "image": Client._run_image,
    "audit": Client._audit,
    "token": Client._log_in,
    **dict.fromkeys(("allowing", "denying"), Client._authorize),
    **dict.fromkeys(("issuer", "keys", "claims"), Client._log_in_with_oidc),
    **dict.fromkeys(("resources", "aggregated", "index", "openapi"), Client._extend),
}
