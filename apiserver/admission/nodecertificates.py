"""The part of NodeRestriction for PodCertificateRequests.

Signers put the names from a request into the certificate, so each name must be true: the pod runs on the
requesting node, with that service account, and mounts a certificate of that signer.
"""

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.field import quote
from apimachinery.kinds.pod.annotations import MIRROR
from apimachinery.objects import Object
from apiserver.admission.base import Context, forbid, is_create
from apiserver.auth.authorize import Attributes
from apiserver.registry.call import Call

SIGNER_VERB = "request-serviceaccounts-podcertificate-signer"
_NAMED = "named in the PodCertificateRequest"


async def check_request(context: Context, call: Call, node: str) -> None:
    """Raise StatusError unless the node may make this write."""
    if call.obj is None or not is_create(call):
        raise forbid(call, f"unexpected operation {'DELETE' if call.obj is None else 'UPDATE'}")
    spec = o.spec(call.obj)
    if (given := spec.get("nodeName", "")) != node:
        why = f"PodCertificateRequest.Spec.NodeName={quote(given)}, which is not the requesting node"
        raise forbid(call, f"{why} {quote(node)}")
    pod_key = quote(f"{call.namespace}/{spec.get('podName', '')}")
    about = f"PodCertificateRequest for pod {pod_key}"

    uid, actual = quote(spec.get("nodeUID", "")), quote(o.uid(await _named(context, "node", "", node)))
    if uid != actual:
        raise _outdated(f"{about} names node UID {uid}, inconsistent with the running node ({actual})")

    pod = await _named(context, "pod", call.namespace, spec.get("podName", ""))
    if (uid := quote(spec.get("podUID", ""))) != (actual := quote(o.uid(pod))):
        raise _outdated(f"{about} contains pod UID ({uid}) which differs from running pod {actual}")
    if o.spec(pod).get("nodeName") != node:
        raise forbid(call, f"pod {pod_key} is not running on node {quote(node)} {_NAMED}")
    if MIRROR in o.annotations_of(pod):
        raise forbid(call, f"pod {pod_key} is a mirror pod")

    name, actual = spec.get("serviceAccountName", ""), o.spec(pod).get("serviceAccountName", "")
    if name != actual:
        why = f"contains serviceAccountName ({quote(name)}) that differs from running pod ({quote(actual)})"
        raise forbid(call, f"{about} {why}")
    account = await _named(context, "service account", call.namespace, name)
    if (uid := quote(spec.get("serviceAccountUID", ""))) != (actual := quote(o.uid(account))):
        why = f"names service account UID {uid}, which differs from the running service account ({actual})"
        raise _outdated(f"{about} {why}")

    signer = spec.get("signerName", "")
    # A role can allow other signers. Its resource is the signer's name, which must not contain a slash.
    target = (call.kind.group, signer.replace("/", ":"), call.namespace, name)
    permission = Attributes(call.user, SIGNER_VERB, *target, version=call.kind.version)
    if signer not in _signers_of(pod) and not context.authorizer.allows(permission):
        why = f"does not mount a podCertificate projected volume for signer {quote(signer)}"
        raise forbid(call, f"pod {pod_key} {why}")


async def _named(context: Context, what: str, namespace: str, name: str) -> Object:
    """Return an object that the request names. Raises StatusError if it is missing."""
    singular = what.replace(" ", "")
    found = await context.current("", f"{singular}s", namespace, name) if name else None
    if found is None:
        key = quote(f"{namespace}/{name}" if namespace else name)
        raise _outdated(f"while retrieving {what} {key} {_NAMED}: {singular} {quote(name)} not found")
    return found


def _outdated(message: str) -> errors.StatusError:
    """The error for a wrong UID or a missing object. It is not a 403, because the cache may be behind."""
    return errors.status(500, "", message)


def _signers_of(pod: Object) -> set[str]:
    return {
        source["podCertificate"]["signerName"]
        for volume in o.spec(pod).get("volumes") or ()
        for source in (volume.get("projected") or {}).get("sources") or ()
        if source.get("podCertificate")
    }
