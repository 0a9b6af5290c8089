"""Explains why a container's image cannot be pulled."""

from __future__ import annotations

import base64
import re
from collections.abc import Sequence

from apimachinery import objects as o
from apimachinery.objects import Object
from deploy.advice import hardway, or_in_topology
from hardway.why import components as by
from hardway.why import messages
from hardway.why.chain import Step, listed
from hardway.why.clusterstate import ClusterState, said
from hardway.why.containers import Container
from kubeclient.resources import NODES, SECRETS, SERVICEACCOUNTS
from ociimage import ownimages, reference, substitutes
from ociimage.errors import BadImage

REASONS = {"ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull", "ImageInspectError"}
LOGIN_TYPES = ("kubernetes.io/dockerconfigjson", "kubernetes.io/dockercfg")
UNREACHABLE = re.compile(r"dial (tcp|udp)|lookup \S+|no such host|i/o timeout|unreachable|name resolution")
# In a cluster without egress, nodes have no name server configured, so their DNS queries go to localhost.
NO_NAME_SERVER = re.compile(r"on (\[::1\]|127\.0\.0\.1):53")
DENIED = re.compile(r"(?i)unauthorized|access denied|authorization failed|no basic auth|403 Forbidden")
ADVICE = (
    ("no match for platform|no matching manifest", "The image is not built for the node's architecture."),
    ("toomanyrequests|429 Too Many",
     "The registry is rate-limiting pulls. Log in with a pull secret, or use a mirror."),
    ("x509: ", "The node does not trust the registry's certificate. Install its CA on the nodes."),
    ("HTTP response to HTTPS client",
     "The registry serves plain HTTP. Configure the nodes to use HTTP for it."),
    ("no space left", "The node's disk is full."),
    ("not found|manifest unknown|NotFound", "The registry has no such image. Check the name and the tag."),
)  # fmt: skip


def _load() -> str:
    return f"`{hardway('load IMAGE')}` copies an image from this machine to the nodes."


def unavailable(cluster: ClusterState, container: Container, waiting: Object) -> Step:
    """Explain why a container is waiting for its image. Its waiting reason must be one of `REASONS`."""
    image, message = container.spec["image"], waiting.get("message", "")
    failures = (said([each]) for each in container.events(cluster, "Failed"))
    pulls = (each for each in failures if "pull" in each and "BackOff" not in each and image in each)
    words = next(pulls, f"{image}: {message}")
    title = f"The image of container {container.name} cannot be pulled"
    try:
        wanted = reference.parse(image)
    except BadImage:
        advice = "Correct the name. It has the form REGISTRY/NAME:TAG, and NAME is in lower case."
        return Step(container.pod, title, by.IMAGES, words, advice, f"{container.field}.image")
    if _is_offline(cluster, words) and UNREACHABLE.search(words) and _is_outside(wanted):
        title += ", because the cluster is offline"
    advice = _advice(cluster, container, wanted, waiting["reason"], words)
    return Step(container.pod, title, by.IMAGES, words, advice, f"{container.field}.image")


def note_substitutes(cluster: ClusterState, pods: Sequence[Object]) -> None:
    """Add a note for each image of these pods that is a substitute."""
    marked = substitutes.in_pods(pods, {})
    for (image, program), names in substitutes.in_pods(pods, cluster.reach.substitute_versions).items():
        outlook = "A new container gets the real image once it can be pulled"
        if (image, program) not in marked:
            outlook = substitutes.OTHER_KUBELET
        cluster.note(
            f"The image {image} is a substitute in {listed(names, 3)}: it is Hardway's build of {program}. "
            f"{outlook}."
        )


def _is_offline(cluster: ClusterState, words: str) -> bool:
    return cluster.reach.is_offline or bool(NO_NAME_SERVER.search(words))


def _is_outside(wanted: reference.Reference) -> bool:
    """Return True if the image's registry is certainly outside the node and the cluster."""
    return not re.search(r"^localhost\b|^[\d.:]+$|^[^.]+$|\.(svc|local|internal)\b", wanted.registry)


def _advice(
    cluster: ClusterState, container: Container, wanted: reference.Reference, reason: str, words: str
) -> str:
    node = cluster.get(NODES, "", o.spec(container.pod).get("nodeName", "")) or {}
    present = [name for each in o.status(node).get("images") or () for name in each.get("names") or ()]
    tags = [name for name in present if name.startswith(f"{wanted.name}:") and name != str(wanted)]
    other_tags = f" The node has {listed(map(_short, tags))}." if tags else ""
    if reason == "ErrImageNeverPull":
        cause = "The image is not on the node, and `imagePullPolicy: Never` forbids a pull."
        return f"{cause} {_load()}{other_tags}"
    if DENIED.search(words):
        return _denied(cluster, container.pod, wanted)
    if str(wanted) in present and container.spec.get("imagePullPolicy") == "Always":
        offline = (
            f" Or load it: Hardway's kubelet runs a loaded image if its registry is unreachable. {_load()}"
        )
        return (
            "The node has this image, but `imagePullPolicy: Always` makes it contact the registry. That is "
            "the default for the tag `latest`. Set `imagePullPolicy: IfNotPresent`."
        ) + (offline if UNREACHABLE.search(words) else "")
    if UNREACHABLE.search(words):
        return _unreachable(cluster, wanted, present, words)
    advice = messages.advice_for(ADVICE, words)
    return advice and advice + other_tags


def _unreachable(cluster: ClusterState, wanted: reference.Reference, present: list[str], words: str) -> str:
    if not _is_outside(wanted):
        return (
            f"The node cannot reach {wanted.registry}. The node pulls the image, so `localhost` is the node "
            f"itself, and the names of Services do not resolve. {_load()}"
        )
    usable = [name for name in present if "@" not in name and not name.startswith(ownimages.REGISTRY)]
    works = [f"the node's images ({listed(map(_short, usable), 8)})"] if usable else []
    tags = cluster.reach.substitutes.get(wanted.repository) if wanted.registry == reference.HUB else None
    is_wrong_tag = tags is not None and not re.fullmatch(tags, wanted.tag)
    # Suggest substitute images, unless a supported tag has failed to pull, which shows that this cluster has
    # none.
    has_version = bool(substitutes.own_name(str(wanted)) and substitutes.VERSION.search(wanted.tag))
    if cluster.reach.substitutes and (tags is None or is_wrong_tag or has_version):
        works += [f"nginx, busybox, busybox:{substitutes.BUSYBOX_TAG} and {ownimages.REGISTRY}/toolbox"]
    advice = (
        f"The node cannot reach {wanted.registry}. Check that name, and `egress` in `{hardway('doctor')}`."
    )
    if _is_offline(cluster, words):
        advice = "This cluster has no egress."
    if is_wrong_tag and wanted.tag:
        advice = f"The tag {wanted.tag} is unusual for {_short(wanted.name)}, so check it. {advice}"
    elif has_version and cluster.reach.substitutes:
        for_all_tags = or_in_topology(f"{substitutes.FIELD}: true")
        advice += f" A substitute runs only under a tag of its own version. Use such a tag{for_all_tags}."
    if works:
        advice += f" These images work offline: {', '.join(works)}."
    return f"{advice} {_load()}"


def _short(name: str) -> str:
    return name.removeprefix(f"{reference.HUB}/").removeprefix("library/")


def _denied(cluster: ClusterState, pod: Object, wanted: reference.Reference) -> str:
    """Return advice for a pull that the registry denied, based on the pod's pull secrets.

    Docker Hub responds in the same way for a private repository and for one that does not exist.
    """
    namespace, names = (
        o.namespace(pod),
        [each.get("name", "") for each in o.spec(pod).get("imagePullSecrets") or ()],
    )
    for name in names:
        if cluster.lacks(SECRETS, namespace, name):
            return f"Its pull secret {name} does not exist. Create it in the namespace {namespace}."
        if (secret := cluster.get(SECRETS, namespace, name)) and secret.get("type") not in LOGIN_TYPES:
            return f"Its pull secret {name} has the type {secret.get('type')}, but needs {LOGIN_TYPES[0]}."
    logins = (o.dig(cluster.get(SECRETS, namespace, name), "data") or {} for name in names)
    texts = [base64.b64decode(value or "") for each in logins for value in each.values()]
    if texts and not any(wanted.registry.encode() in each or b"*" in each for each in texts):
        return f"Its pull secret {listed(names)} has no entry for the server {wanted.registry}."
    if names:
        return (
            f"The registry denied the pull. Check that {listed(names)} has valid credentials for the server "
            f"{wanted.registry}, and check the image's name."
        )
    account = cluster.get(SERVICEACCOUNTS, namespace, o.spec(pod).get("serviceAccountName", "")) or {}
    if account.get("imagePullSecrets"):
        return "Its ServiceAccount got a pull secret after the pod was created. Recreate the pod."
    return "The image is private, or its name is wrong. For a private image, set `imagePullSecrets`."
