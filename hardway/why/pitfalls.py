"""Reports pod spec settings that are valid but often do not do what their author expects."""

from __future__ import annotations

import re
from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import containers, data, hostpaths, permissions, references, variables
from hardway.why.chain import Chain, listed
from hardway.why.clusterstate import ClusterState
from hardway.why.containers import Container
from hardway.why.references import Reference
from kubeclient.resources import CONFIGMAPS, PODS, SECRETS

MAX_NOTES = 5
SHELL = re.compile(r"(\S*/)?(ba|a|da|z)?sh")
SHELL_SYNTAX = re.compile(r"&&|\|\|?|;|>>?|\$\{?[A-Z_]+\}?")


def note_pitfalls(cluster: ClusterState, pod: Object, chain: Chain) -> None:
    """Report a pod's mistakes as failed checks, and settings that are only unusual as notes."""
    doubts, notes = [*hostpaths.advice(cluster, pod).values()], [*_pod_notes(cluster, pod)]
    for container in containers.in_pod(pod):
        doubts += [*mistakes(cluster, container), *data.risks(cluster, container)]
        for each in references.used_by(pod, container.spec):
            doubts += _suspicions(cluster, container, each)
            notes += _reference_notes(cluster, container, each)
    _report(cluster, doubts, [*_unmounted(pod), *notes], " ".join(step.advice for step in chain))


def _report(cluster: ClusterState, doubts: list[str], notes: list[str], given: str = "") -> None:
    for text in [each for each in dict.fromkeys([*doubts, *notes]) if each not in given][:MAX_NOTES]:
        (cluster.doubt if text in doubts else cluster.note)(text)


def mistakes(cluster: ClusterState, container: Container) -> Iterator[str]:
    """Yield a sentence for each setting of a container that cannot do what its author meant."""
    yield from _command_notes(container)
    yield from variables.mistakes(cluster, container)
    yield from _resource_notes(container)
    for each in references.used_by(container.pod, container.spec):
        yield from _file_mistakes(cluster, container, each)


def _unmounted(pod: Object) -> Iterator[str]:
    mounted = {mount.spec["name"] for each in containers.in_pod(pod) for mount in each.mounts()}
    for volume in o.spec(pod).get("volumes") or ():
        if volume["name"] not in mounted and ("configMap" in volume or "secret" in volume):
            yield f"No container mounts the volume {volume['name']}. If needed, add it to `volumeMounts`."


def _pod_notes(cluster: ClusterState, pod: Object) -> Iterator[str]:
    spec, namespace = o.spec(pod), o.namespace(pod)
    for name in (each.get("name", "") for each in spec.get("imagePullSecrets") or ()):
        if name and cluster.lacks(SECRETS, namespace, name):
            yield f"The pull secret {name} does not exist in the namespace {namespace}."
    if permissions.uses_api(pod):
        yield permissions.describe_roles(cluster, namespace, spec.get("serviceAccountName", "default"))


def _command_notes(container: Container) -> Iterator[str]:
    words = container.command
    if not container.spec.get("command"):
        return  # the image's entrypoint may be a shell
    if SHELL.fullmatch(words[0]):
        if words[1:2] == ["-c"] and words[3:] and not re.search(r"\$\{?[0-9@*]", words[2]):
            yield (
                f"In container {container.name}, `sh -c` runs only `{words[2]}`, "
                "and ignores the items after it."
            )
    elif not any(map(SHELL.fullmatch, words)) and (syntax := next(filter(SHELL_SYNTAX.fullmatch, words), "")):
        yield (
            f"Container {container.name} does not use a shell, so its program receives `{syntax}` as plain "
            "text. Use `[sh, -c, ...]`, or `$(NAME)` for a variable."
        )


def _resource_notes(container: Container) -> Iterator[str]:
    for part in ("limits", "requests"):
        if str(memory := o.dig(container.spec, "resources", part, "memory")).endswith("m"):
            yield (
                f"Container {container.name} has `memory: {memory}`. The suffix `m` means thousandths of a "
                "byte; use `Mi`."
            )


def _file_mistakes(cluster: ClusterState, container: Container, reference: Reference) -> Iterator[str]:
    if reference.mount is None or reference.name == references.ROOT_CA:
        return
    is_projected = "projected" in references.volume_of(container.pod, reference.mount)
    sub_path, files = reference.mount.get("subPath"), references.files(cluster, container.pod, reference)
    if sub_path and files and not is_projected and not any(f"{e}/".startswith(f"{sub_path}/") for e in files):
        yield (
            f"The subPath {sub_path} is not in {reference}, so container {container.name} gets an empty "
            f"directory in its place. The volume has {listed(files)}."
        )
    if not sub_path and (name := reference.mount["mountPath"].rpartition("/")[2]) in files and "." in name:
        yield (
            f"In container {container.name}, {reference.mount['mountPath']} is a directory that contains "
            f"the file {name}. To mount only that file, set `subPath: {name}`."
        )
    source = cluster.get(reference.kind, o.namespace(container.pod), reference.name) or {}
    for key, value in (source.get("data") or {}).items() if reference.kind == CONFIGMAPS else ():
        if re.match(r"#![^\n]*\r\n", value) and key in " ".join(container.command or [key]):
            yield f"The script {key} in {reference} has Windows line endings, so it cannot be executed."


def _suspicions(cluster: ClusterState, container: Container, reference: Reference) -> Iterator[str]:
    """Yield a sentence for each value that the container has, but probably should not have."""
    source = cluster.get(reference.kind, o.namespace(container.pod), reference.name)
    if source is None:
        return
    for key in references.ending_in_newline(reference, source):
        yield f"The value of {key} in {reference} ends with a newline, which `echo` adds without `-n`."
    if not _is_updated(reference) and (stale := _stale(cluster, container, reference, source)):
        yield stale


def _reference_notes(cluster: ClusterState, container: Container, reference: Reference) -> Iterator[str]:
    namespace = o.namespace(container.pod)
    if reference.name == references.ROOT_CA:
        return
    if reference.is_optional and cluster.lacks(reference.kind, namespace, reference.name):
        yield f"The optional {reference} does not exist, so container {container.name} runs without it."
    source = cluster.get(reference.kind, namespace, reference.name)
    if source and (stale := _stale(cluster, container, reference, source)):
        yield stale


def _is_updated(reference: Reference) -> bool:
    """Return True if the kubelet passes changes on to a running container."""
    mount = reference.mount
    return mount is not None and not mount.get("subPath") and not mount.get("subPathExpr")


def _stale(cluster: ClusterState, container: Container, reference: Reference, source: Object) -> str:
    """Return a note if a ConfigMap or Secret changed after the container started, and otherwise ""."""
    started = o.parse_time(o.dig(container.status, "state", "running", "startedAt"))
    if not started or o.changed_at(source) <= started:
        return ""
    text = (
        f"{reference} changed {cluster.now - o.changed_at(source):.0f} s ago, after pod "
        f"{o.name(container.pod)} started."
    )
    if reference.mount is None:
        return f"{text} Environment variables get new values only when the pod is restarted."
    if not _is_updated(reference):
        return f"{text} A mount with `subPath` gets new content only when the pod is restarted."
    return f"{text} The kubelet updates the mounted files, but the program must read them again."


def configuration(cluster: ClusterState, obj: Object) -> Chain:
    """Add notes on which pods use a ConfigMap or Secret, and which of them may have an outdated copy."""
    uses = [
        (container, each)
        for pod in cluster.all(PODS, o.namespace(obj))
        for container in containers.in_pod(pod)
        for each in references.used_by(pod, container.spec)
        if (each.kind.kind, each.name) == (obj["kind"], o.name(obj))
    ]
    pods = listed(dict.fromkeys(o.name(container.pod) for container, _ in uses))
    cluster.note(
        f"These pods use it: {pods}." if uses else "No pod uses it in a volume or in its environment."
    )
    doubts = [text for use in uses for text in (*_file_mistakes(cluster, *use), *_suspicions(cluster, *use))]
    _report(cluster, doubts, [text for use in uses for text in _reference_notes(cluster, *use)])
    cluster.cannot_check("its content")
    return []
