"""Requests for ClusterTrustBundles and PodCertificateRequests, each with the response that it must get.

A script is a generator, which receives the body of each response. `test_pod_pki.py` plays the scripts against
our server, and `tests/real/test_pod_pki.py` compares the whole messages with those of the real one.
"""

import base64
import functools
from collections.abc import Callable, Generator
from typing import Any, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa

from apimachinery import objects as o
from apimachinery.kinds.pod.annotations import MIRROR
from apimachinery.objects import Object
from tests.support import podpki
from tests.support.podpki import HOUR, SIGNER, bundle, decided, issued, stub

BUNDLES = f"/apis/{podpki.GROUP_VERSION}/clustertrustbundles"
REQUESTS = f"/apis/{podpki.GROUP_VERSION}/namespaces/default/podcertificaterequests"
CORE = "/api/v1/namespaces/default"
DRY = "?dryRun=All"
NODE = "system:node:own;system:nodes"
PREFIX = "example.com:signer:"


class Step(NamedTuple):
    """`expected` is a part of "CODE message". `user` is "name;group", or empty for the administrator."""

    expected: str
    method: str
    path: str
    body: Any = None
    user: str = ""


class Material:
    """The random parts of the requests, so that two servers get the same ones."""

    def __init__(self, now: float) -> None:
        self.now = now
        self.authority = podpki.new_authority()
        self.ca, self.other_ca = podpki.pem_of(self.authority), podpki.pem_of(podpki.new_authority())
        self.request = podpki.request()
        self.issued = functools.cache(self._issued)

    def _issued(self, ago: int = 0, seconds: int = HOUR, name: Any = None, other_key: bool = False) -> Object:
        asked = podpki.request() if other_key else self.request
        return issued(asked, self.authority, self.now - ago, seconds, [name] if name else [])

    def changed(self, name: str = "req", **spec: Any) -> Object:
        return o.with_metadata(self.request, name=name) | {"spec": self.request["spec"] | spec}


Script = Generator[Step, Object]


def _grant(user: str, name: str, verbs: str, resources: str, names: str = "") -> Script:
    group = "rbac.authorization.k8s.io"
    rule = {"apiGroups": ["certificates.k8s.io"], "verbs": verbs.split(), "resources": resources.split()}
    role = {"metadata": {"name": name}, "rules": [rule | {"resourceNames": names.split()}]}
    yield Step("201", "POST", f"/apis/{group}/v1/clusterroles", role)
    subjects = [{"apiGroup": group, "kind": "User", "name": user}]
    reference = {"apiGroup": group, "kind": "ClusterRole", "name": name}
    binding = {"metadata": {"name": name}, "roleRef": reference, "subjects": subjects}
    yield Step("201", "POST", f"/apis/{group}/v1/clusterrolebindings", binding)


def _block(label: str, content: str = "AAAA") -> str:
    return f"-----BEGIN {label}-----\n{content}\n-----END {label}-----\n"


def bundles(made: Material) -> Script:
    ca, leaf = made.ca, made.issued()["certificateChain"]
    for expected, obj in (
        ("201", bundle("a", f"a comment\n{ca}\n{made.other_ca}".replace("\n", "\r\n"))),
        ("201", bundle(f"{PREFIX}a", ca + _block("CERTIFICATE", "not base64"), SIGNER)),
        ("201", bundle("", ca, SIGNER, generateName=f"{PREFIX}a-")),
        ('must not have ":" in its name', bundle("a:b", ca)),
        (f"must be named with prefix {PREFIX}", bundle("a", ca, SIGNER)),
        ("RFC 1123 subdomain", bundle(f"{PREFIX}A", ca, SIGNER)),
        ("RFC 1123 subdomain", bundle(PREFIX, ca, SIGNER)),
        ("fully qualified domain", bundle("signer:a", ca, "signer")),
        ("at least one trust anchor", bundle("a", "")),
        ("at least one trust anchor", bundle("a", ca.replace("END CERTIFICATE", "END OTHER"))),
        ("entry 1 has bad block type: PRIVATE KEY", bundle("a", ca + _block("PRIVATE KEY"))),
        ("entry 0 has PEM block headers", bundle("a", ca.replace("\n", "\nA: b\n\n", 1))),
        ("entry 0 does not parse as X.509", bundle("a", _block("CERTIFICATE"))),
        ("entry 0 does not have the CA bit set", bundle("a", leaf)),
        ("duplicate trust anchor (indices [0 2])", bundle("a", ca + made.other_ca + ca)),
        ("may not be more than 1048576 bytes", bundle("a", ca + " " * 2**20)),
    ):
        yield Step(expected, "POST", BUNDLES + DRY, obj)
    stored = yield Step("201", "POST", BUNDLES, bundle(f"{PREFIX}a", ca, SIGNER))
    path = f"{BUNDLES}/{PREFIX}a{DRY}"
    yield Step("200", "PATCH", path, {"spec": {"trustBundle": made.other_ca}})
    yield Step("at least one trust anchor", "PATCH", path, {"spec": {"trustBundle": "x"}})
    yield Step("field is immutable", "PATCH", path, {"spec": {"signerName": "example.com/other"}})
    yield Step("field is immutable", "PATCH", path, {"spec": {"signerName": None}})
    yield Step("must be specified for an update", "PUT", path, o.with_metadata(stored, resourceVersion=""))
    for signer, count in ((SIGNER, 1), ("", 0)):
        found = yield Step("200", "GET", f"{BUNDLES}?fieldSelector=spec.signerName={signer}")
        assert len(found["items"]) == count


def attesting(made: Material) -> Script:
    path, own = BUNDLES + DRY, bundle(f"{PREFIX}attested", made.ca, SIGNER)
    refused = f'forbidden: user not permitted to attest for signerName "{SIGNER}"'
    yield from _grant("ann", "write-bundles", "create patch delete", "clustertrustbundles")
    yield Step("201", "POST", path, bundle("no-signer", made.ca), "ann")
    yield Step(refused, "POST", path, own, "ann")
    yield Step("201", "POST", BUNDLES, own)
    stored = f"{BUNDLES}/{o.name(own)}{DRY}"
    yield Step(refused, "PATCH", stored, {"metadata": {"labels": {"a": "b"}}}, "ann")
    yield Step(refused, "PATCH", stored, {"spec": {"trustBundle": made.other_ca}}, "ann")
    yield Step("200", "PATCH", stored, {"metadata": {"finalizers": ["example.com/a"]}}, "ann")
    yield from _grant("ann", "attest", "attest", "signers", "example.com/*")
    yield Step("200", "PATCH", stored, {"spec": {"trustBundle": made.other_ca}}, "ann")
    yield Step("403", "POST", path, bundle("example.org:signer:a", made.ca, "example.org/signer"), "ann")
    yield Step("200", "DELETE", stored.removesuffix(DRY))
    for code, user in (
        ("200", "system:serviceaccount:a:b;system:serviceaccounts"),
        ("200", NODE),
        ("403", "bob"),
    ):
        yield Step(code, "GET", BUNDLES, None, user)


@functools.cache
def _stubs() -> list[tuple[str, str]]:
    damaged = bytearray(base64.b64decode(stub(ed25519.Ed25519PrivateKey.generate())))
    damaged[-40] ^= 1
    return [
        ("201", stub(ed25519.Ed25519PrivateKey.generate())),
        ("201", stub(ec.generate_private_key(ec.SECP521R1()))),
        ('"curve P-224": elliptic public keys must', stub(ec.generate_private_key(ec.SECP224R1()))),
        ("must be a valid PKCS#10 CSR", stub(ec.generate_private_key(ec.SECP256K1()))),
        ('"2048-bit modulus"', stub(rsa.generate_private_key(65537, 2048))),
        ("unknown public key type", stub(ed448.Ed448PrivateKey.generate())),
        ("invalid signature", base64.b64encode(damaged).decode()),
        ("must be a valid PKCS#10 CSR", "AAAA"),
        ("may not be more than 10240 bytes", "AAAA" * 4000),
        ("exactly one of (stubPKCS10Request)", ""),
    ]


def requests(made: Material) -> Script:
    for expected, spec in (
        *((expected, {"stubPKCS10Request": text}) for expected, text in _stubs()),
        ("spec.signerName: Required", {"signerName": ""}),
        ("spec.podName: Invalid", {"podName": ""}),
        ("spec.serviceAccountName: Invalid", {"serviceAccountName": "A"}),
        ("spec.nodeName: Invalid", {"nodeName": "a/b"}),
        ('spec.podUID: Invalid value: "": must not be empty', {"podUID": ""}),
        ("spec.nodeUID: Too long", {"nodeUID": "u" * 129}),
        ("201", {"maxExpirationSeconds": 91 * 86400, "unverifiedUserAnnotations": {"Example.com/A": ""}}),
        ("range [3600, 7862400]", {"maxExpirationSeconds": 3599}),
        ("range [3600, 86400]", {"maxExpirationSeconds": 86401, "signerName": "a.kubernetes.io/b"}),
        ("domain-prefixed key", {"unverifiedUserAnnotations": {"a": ""}}),
        ("name part must consist", {"unverifiedUserAnnotations": {"a.io/-": ""}}),
        ("unverifiedUserAnnotations: Required", {"unverifiedUserAnnotations": {"": ""}}),
        ("may not be more than 262144 bytes", {"unverifiedUserAnnotations": {"a.io/b": "x" * 2**18}}),
    ):
        yield Step(expected, "POST", REQUESTS + DRY, made.changed(**spec))
    stored = yield Step("201", "POST", REQUESTS, made.changed("spec") | {"status": decided("Denied")})
    assert (stored["spec"]["maxExpirationSeconds"], stored["status"]) == (86400, {})
    yield Step("field is immutable", "PATCH", f"{REQUESTS}/spec", {"spec": {"podName": "other"}})
    change = {"metadata": {"labels": {"a": "b"}}, "status": decided("Denied")}
    stored = yield Step("200", "PATCH", f"{REQUESTS}/spec{DRY}", change)
    assert (o.labels(stored), stored["status"]) == ({"a": "b"}, {})
    stored = yield Step("200", "PATCH", f"{REQUESTS}/spec/status", change | {"spec": {"podName": "other"}})
    assert (o.labels(stored), stored["spec"]["podName"], stored["status"]) == ({}, "web", change["status"])
    for selector in (f"spec.signerName={SIGNER}", "spec.podName=web", "spec.nodeName=own"):
        found = yield Step("200", "GET", f"{REQUESTS}?fieldSelector={selector},metadata.name=spec")
        assert len(found["items"]) == 1
    yield Step("field label not supported", "GET", f"{REQUESTS}?fieldSelector=spec.podUID=1")


def statuses(made: Material) -> Script:
    good, path = made.issued(), f"{REQUESTS}/status/status"
    leaf, both = good["certificateChain"], decided("Denied")["conditions"] + decided("Failed")["conditions"]
    yield Step("201", "POST", REQUESTS, made.changed("status"))
    for expected, status in (
        ("200", good | {"certificateChain": f"a comment\n{leaf}{made.ca}"}),
        ("200", made.issued(name=x509.RFC822Name("a.b@example.com"))),
        ("200", decided("Failed")),
        ('Unsupported value: "Approved"', decided("Approved")),
        ('Unsupported value: "False"', decided("Denied", status="False")),
        ("reason: Required", decided("Denied", reason="")),
        ("at most one condition", {"conditions": both}),
        ("must be empty when denying", good | decided("Denied")),
        ("immutable unless transitioning", {"certificateChain": leaf}),
        ("at least one certificate", decided("Issued")),
        ("Too long", good | {"certificateChain": leaf + " " * 102400}),
        ("entirely of CERTIFICATE", good | {"certificateChain": _block("OTHER")}),
        ("leaf certificate does not parse", good | {"certificateChain": _block("CERTIFICATE")}),
        ("intermediate certificate does not", good | {"certificateChain": leaf + _block("CERTIFICATE")}),
        ("not issued to the requested public key", made.issued(other_key=True)),
        ("empty DNSName", made.issued(name=x509.DNSName(""))),
        ("should not contain '..'", made.issued(name=x509.DNSName("a..b"))),
        ("should not start or end with '.'", made.issued(name=x509.DNSName("a."))),
        ("invalid EmailAddress", made.issued(name=x509.RFC822Name("nobody"))),
        ("status.beginRefreshAt: Required", decided("Issued") | {"certificateChain": leaf}),
        ("NotBefore time encoded", good | {"notBefore": good["notAfter"]}),
        ("NotAfter time encoded", good | {"notAfter": good["notBefore"]}),
        ("within 5 minutes", made.issued(ago=600)),
        ("within 5 minutes", made.issued(ago=-600)),
        ("must be >= 1 hour", made.issued(seconds=HOUR - 1)),
        ("<= spec.maxExpirationSeconds (86400)", made.issued(seconds=86401)),
        ("10 minutes after status.notBefore", good | {"beginRefreshAt": good["notBefore"]}),
        ("10 minutes before status.notAfter", good | {"beginRefreshAt": good["notAfter"]}),
    ):
        yield Step(expected, "PATCH", path + DRY, {"status": status})
    yield from _grant("sam", "write-status", "patch", "podcertificaterequests/status")
    yield Step("200", "PATCH", path, {}, "sam")
    for status in (good, decided("Denied")):
        yield Step('User "sam" is not permitted to "sign"', "PATCH", path, {"status": status}, "sam")
    yield from _grant("sam", "sign", "sign", "signers", SIGNER)
    yield Step("200", "PATCH", path, {"status": good}, "sam")
    yield Step("200", "PATCH", path, {"status": good}, "sam")
    yield Step("immutable after", "PATCH", path, {"status": decided("Denied")}, "sam")


def _pod(name: str, node: str, **source: Any) -> Object:
    certificate = {"signerName": SIGNER, "keyType": "ED25519", "keyPath": "key", **source}
    volume = {"name": "v", "projected": {"sources": [{"podCertificate": certificate}]}}
    spec = {"nodeName": node, "containers": [{"name": "c", "image": "i"}], "volumes": [volume]}
    return {"metadata": {"name": name}, "spec": spec | {"serviceAccountName": "web"}}


def nodes(made: Material) -> Script:
    node = yield Step("201", "POST", "/api/v1/nodes", {"metadata": {"name": "own"}})
    account = yield Step("201", "POST", f"{CORE}/serviceaccounts", {"metadata": {"name": "web"}})
    yield Step("domain-prefixed key", "POST", f"{CORE}/pods", _pod("a", "own", userAnnotations={"a": ""}))
    own = yield Step("201", "POST", f"{CORE}/pods", _pod("web", "own"))
    other = yield Step("201", "POST", f"{CORE}/pods", _pod("other", "other"))
    static = o.with_metadata(_pod("mirror", "own"), annotations={MIRROR: "1"})
    del static["spec"]["serviceAccountName"]
    mirror = yield Step("201", "POST", f"{CORE}/pods", static)
    true = {"podUID": o.uid(own), "nodeUID": o.uid(node), "serviceAccountUID": o.uid(account)}
    for expected, spec in (
        ("201", {}),
        ("which is not the requesting node", {"nodeName": "other"}),
        ("500 PodCertificateRequest for pod", {"nodeUID": "x"}),
        ("contains pod UID", {"podUID": "x"}),
        ("while retrieving pod", {"podName": "absent"}),
        ("is not running on node", {"podName": "other", "podUID": o.uid(other)}),
        ("is a mirror pod", {"podName": "mirror", "podUID": o.uid(mirror)}),
        ("contains serviceAccountName", {"serviceAccountName": "admin"}),
        ("names service account UID", {"serviceAccountUID": "x"}),
        ("does not mount a podCertificate", {"signerName": "example.com/other"}),
    ):
        yield Step(expected, "POST", REQUESTS + DRY, made.changed(**true | spec), NODE)
    verb = "request-serviceaccounts-podcertificate-signer"
    yield from _grant("system:node:own", "other-signer", verb, "example.com:other", "web")
    yield Step("201", "POST", REQUESTS, made.changed("own", **true, signerName="example.com/other"), NODE)
    yield Step("201", "POST", REQUESTS, made.changed("foreign", nodeName="other"))
    for expected, method, path in (
        ("200", "GET", "/own"),
        ("200", "GET", "?fieldSelector=spec.nodeName=own,metadata.name=own"),
        ("no relationship found", "GET", "/foreign"),
        ("with nodeName field selector", "GET", "?fieldSelector=spec.nodeName=other"),
        ("with nodeName field selector", "GET", "?fieldSelector=metadata.name=own"),
        ("may not access the status", "PATCH", "/own/status"),
        ("nodes may not delete", "DELETE", "/own"),
    ):
        yield Step(expected, method, REQUESTS + path, None, NODE)
    yield from _grant("system:node:own", "more", "patch delete", "podcertificaterequests")
    yield Step("unexpected operation UPDATE", "PATCH", f"{REQUESTS}/own", {}, NODE)
    yield Step("unexpected operation DELETE", "DELETE", f"{REQUESTS}/own", None, NODE)


SCRIPTS: tuple[Callable[[Material], Script], ...] = (bundles, attesting, requests, statuses, nodes)
