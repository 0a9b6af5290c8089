"""Approves the kubelet serving certificates of joined workers, which Kubernetes leaves to the operator.

A node gets a certificate only for its own name and address, so it cannot impersonate another host.
"""

from __future__ import annotations

import base64
import time
from collections.abc import Collection, Iterable, Mapping

from apimachinery.objects import Object
from deploy.access.api import Api

SIGNER = "kubernetes.io/kubelet-serving"
REQUESTS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
NODE = "system:node:"


def addresses(nodes: Iterable[Object]) -> dict[str, set[str]]:
    """Return the InternalIP addresses of each node, by node name."""
    return {
        node["metadata"]["name"]: {
            each["address"]
            for each in (node.get("status") or {}).get("addresses") or ()
            if each["type"] == "InternalIP"
        }
        for node in nodes
    }


def is_own(request: Object, nodes: Mapping[str, Collection[str]], reserved: Collection[str]) -> bool:
    """Return True if a CSR requests a serving certificate for only the requesting node's name and IPs."""
    from cryptography import x509  # slow to import, and most commands approve nothing

    spec = request["spec"]
    try:
        asked = x509.load_pem_x509_csr(base64.b64decode(spec["request"]))
        names = asked.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except ValueError, x509.ExtensionNotFound:
        return False
    node = str(spec.get("username", "")).removeprefix(NODE)
    subject = [str(each.value) for each in asked.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)]
    others = {address for name, found in nodes.items() if name != node for address in found}
    dns = names.get_values_for_type(x509.DNSName)
    ips = {str(ip) for ip in names.get_values_for_type(x509.IPAddress)}
    return (
        spec.get("signerName") == SIGNER
        and subject == [spec.get("username")] == [NODE + node]
        and dns == [node]
        and len(names) == len(dns) + len(ips)
        and bool(ips)
        and ips <= set(nodes.get(node, ()))
        and not {node, *ips} & {*reserved, *others}
    )


def approve(api: Api, reserved: Collection[str]) -> list[str]:
    """Approve the pending CSRs in which a node asks for its own serving certificate. Returns the node names.

    Raises Unreachable or APIError.
    """
    found = api.get(f"{REQUESTS}?fieldSelector=spec.signerName%3D{SIGNER.replace('/', '%2F')}")["items"]
    waiting = [request for request in found if not (request.get("status") or {}).get("conditions")]
    if not waiting:
        return []
    nodes = addresses(api.get("/api/v1/nodes")["items"])
    own = [request for request in waiting if is_own(request, nodes, reserved)]
    for request in own:
        condition = {
            "type": "Approved",
            "status": "True",
            "reason": "OwnNameAndAddress",
            "message": "The node asks for its own name and address.",
            "lastUpdateTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        }
        decided = {**request, "status": {"conditions": [condition]}}
        api.request("PUT", f"{REQUESTS}/{request['metadata']['name']}/approval", decided)
    return [request["spec"]["username"].removeprefix(NODE) for request in own]
