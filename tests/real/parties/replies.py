"""The valid response of each party. They have many optional fields, so that there is much to damage."""

from __future__ import annotations

import base64
import json

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from apimachinery.objects import Object
from tests.real.parties.server import Case, PartyServer, Reply
from tests.support.damage import FAULTS

KEY = rsa.generate_private_key(65537, 2048)
_OTHER_KEY = ec.generate_private_key(ec.SECP256R1())
_AGGREGATED = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
_PATCH = [{"op": "add", "path": "/data", "value": {"key": "value"}}]


def respond(server: PartyServer, case: Case, path: str, sent: Object) -> Reply | None:
    if path.startswith("/issuers/"):
        return _issuer(server, case, path)
    if not sent:
        return _extension_server(case, path)
    if sent["kind"] == "EventList":
        return Reply({"kind": "Status", "apiVersion": "v1", "status": "Success", "code": 200})
    review = {"kind": sent["kind"], "apiVersion": sent["apiVersion"]}
    if sent["kind"] == "AdmissionReview":
        response = _admission(server, case, sent["request"])
        return Reply(review | {"response": response}, () if case.party == "patch" else FAULTS)
    if sent["kind"] == "ConversionReview":
        is_write = sent["request"]["desiredAPIVersion"].endswith("/v1")
        return Reply(review | {"response": _conversion(sent["request"])}, FAULTS if is_write else ())
    status = _STATUSES.get((sent["kind"], case.party))
    return Reply(review | {"metadata": {}, "status": status or {}}, FAULTS if status else ())


_USER = {"username": "alice", "uid": "7", "groups": ["ops"], "extra": {"example.com/team": ["blue"]}}
_STATUSES = {
    ("TokenReview", "token"): {"authenticated": True, "user": _USER, "audiences": ["api"], "error": ""},
    ("SubjectAccessReview", "allowing"): {"allowed": True, "denied": False, "reason": "on call"},
    ("SubjectAccessReview", "denying"): {"allowed": False, "denied": True, "evaluationError": "none"},
    ("ImageReview", "image"): {"allowed": True, "reason": "scanned", "auditAnnotations": {"scan": "7"}},
}


def _admission(server: PartyServer, case: Case, request: Object) -> Object:
    response = {
        "uid": request["uid"],
        "allowed": case.party != "refusing",
        "warnings": ["careful"],
        "auditAnnotations": {"rule": "7"},
        "status": {"code": 403, "message": "no", "details": {"causes": [{"field": "data"}]}},
    }
    if case.party in ("mutating", "patch"):
        patch = server.encode(case, Reply(_PATCH)) if case.party == "patch" else json.dumps(_PATCH).encode()
        response |= {"patchType": "JSONPatch", "patch": base64.b64encode(patch).decode()}
    return response


def _conversion(request: Object) -> Object:
    objects = []
    for obj in request["objects"]:
        identity = {name: obj["metadata"].get(name, "") for name in ("name", "uid")}
        metadata = identity | {"labels": {"a": "b"}, "annotations": {"c": "d"}}
        objects.append(
            {
                "apiVersion": request["desiredAPIVersion"],
                "kind": "Thing",
                "metadata": metadata,
                "spec": {"size": 1},
            }
        )
    return {"uid": request["uid"], "result": {"status": "Success"}, "convertedObjects": objects}


def _issuer(server: PartyServer, case: Case, path: str) -> Reply:
    url = f"{server.url}/issuers/{case}"
    if path.endswith("/keys/"):
        signing = jwt.algorithms.RSAAlgorithm.to_jwk(KEY.public_key(), as_dict=True)
        other = jwt.algorithms.ECAlgorithm.to_jwk(_OTHER_KEY.public_key(), as_dict=True)
        keys = [signing | {"kid": "a", "use": "sig", "alg": "RS256"}, other | {"kid": "b"}]
        return Reply({"keys": keys}, FAULTS if case.party == "keys" else ())
    document = {"issuer": url, "jwks_uri": f"{url}/keys/", "id_token_signing_alg_values_supported": ["RS256"]}
    # The real server refuses tokens while its discovery runs, so the result of a slow one depends on time.
    faults = [fault for fault in FAULTS if fault != "slow"]
    return Reply(document, faults if case.party == "issuer" else ())


def _extension_server(case: Case, path: str) -> Reply | None:
    group = f"{case}.example.com"
    if path == f"/apis/{group}/v1":
        thing = {"name": "things", "kind": "Thing", "namespaced": True, "verbs": ["get"], "shortNames": ["t"]}
        document = {"kind": "APIResourceList", "resources": [thing, thing | {"name": "things/status"}]}
        return Reply(document, FAULTS if case.party == "resources" else ())
    if (case.party, path) == ("aggregated", "/apis"):
        common = {"responseKind": {"kind": "Thing"}, "verbs": ["get"]}
        thing = {"resource": "things", "scope": "Cluster", "subresources": [common | {"subresource": "a"}]}
        item = {"metadata": {"name": group}, "versions": [{"version": "v1", "resources": [common | thing]}]}
        return Reply({"kind": "APIGroupDiscoveryList", "items": [item]}, media_type=_AGGREGATED)
    if (case.party, path) == ("index", "/openapi/v3"):
        return Reply({"paths": {f"apis/{group}/v1": {"serverRelativeURL": f"/openapi/v3/apis/{group}/v1"}}})
    if (case.party, path) == ("openapi", "/openapi/v2"):
        return Reply(_openapi(group))
    return None


def _openapi(group: str) -> Object:
    reference = {"$ref": f"#/definitions/{group}"}
    operation = {
        "parameters": [{"$ref": "#/parameters/pretty"}, {"name": "body", "in": "body", "schema": reference}],
        "responses": {"200": {"schema": reference}, "401": {"description": "Unauthorized"}},
    }
    sizes = {"type": "array", "maxItems": 3, "items": {"minimum": 1.5}, "x-kubernetes-list-type": "set"}
    thing = {"required": ["sizes"], "properties": {"sizes": sizes}, "additionalProperties": False}
    return {
        "paths": {f"/apis/{group}/v1/things": {"post": operation}},
        "parameters": {"pretty": {"name": "pretty", "in": "query", "type": "string"}},
        "definitions": {group: thing},
    }
