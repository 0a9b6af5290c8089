"""Connects a file error in a container's log to the container's mounts, user and security context."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import claimuse, containers, references, startup
from hardway.why.chain import listed
from hardway.why.clusterstate import ClusterState
from hardway.why.containers import GENERATED, Container, Mount
from kubeclient.resources import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS

CANNOT_EXECUTE = 126  # a shell's exit code for a file that it cannot execute
PATH = re.compile(r"""(?:^|[\s"'`‘(=\[]|file:/*(?=/))(/[\w@+.-][\w@+./-]*)""")
RELATIVE = re.compile(r"""(?:^|[\s"'`‘(=\[])((?:[\w.-]+/)*[\w.-]*\.[a-z]{2,10})(?=["'`’\]:,]|$| not| does)""")
MISSING = re.compile(
    "no such file|not found|(cannot|can't|could not|unable to) find|(does not|doesn't) exist|enoent"
    "|directory index of|notfound"
)
# A web server logs an error when a client asks for a file that does not exist.
REQUESTED = re.compile(r"\(2: No such file or directory\), client: |\bAH00128: |favicon\.ico|robots\.txt")
DENIED = re.compile("permission denied|eacces|accessdenied|not writable|not writeable")
LOCKED = re.compile(r"\block(ed|file|ing)?\b|another (process|instance|server)")


def in_error(cluster: ClusterState, container: Container, line: str) -> str:
    """Return advice for a log line that reports a file error."""
    path, text = _path(container, line), line.lower()
    mount = container.mount_at(path)
    if "read-only file system" in text:
        return _read_only(container, path)
    if path.startswith("/") and DENIED.search(text):
        return _denied(cluster, container, path)
    if mount and (advice := _in_mount(cluster, container, mount, path, text)):
        return advice
    # In `host not found in FILE:1`, the path only locates the error.
    if path and re.search(rf"\b(in|at) {re.escape(path)}:\d", line):
        uses = [
            each
            for each in references.used_by(container.pod, container.spec)
            if mount and each.mount == mount.spec
        ]
        return f"That file comes from {uses[0]}." if uses else ""
    if path and MISSING.search(text):
        return _missing(cluster, container, path, is_requested=bool(REQUESTED.search(line)))
    return _shared(cluster, container) if LOCKED.search(text) else ""


def _path(container: Container, line: str) -> str:
    """Return the last path in a line, because an earlier one is usually the script that failed."""
    line = line.partition(", client: ")[0]  # nginx adds the request, whose path is no file
    if absolute := PATH.findall(line):
        return str(absolute[-1]).rstrip(".")
    relative = RELATIVE.findall(line)
    folder = container.spec.get("workingDir", "")
    return posixpath.normpath(posixpath.join(folder, relative[-1])) if relative else ""


def _in_mount(cluster: ClusterState, container: Container, mount: Mount, path: str, text: str) -> str:
    is_generated = mount.kind in GENERATED
    if is_generated and re.search("is a directory|eisdir", text):
        advice = (
            f"{path} is a directory, from {mount}. To mount one key as a file, set `subPath` to that key."
        )
        keys = _names(cluster, container, mount)
        return f"{advice} It has {listed(keys)}." if keys else advice
    if "resource busy" in text and path.rstrip("/") == mount.spec["mountPath"].rstrip("/"):
        return f"The path is {mount}, and a mount point cannot be removed or replaced. Work on a copy."
    if is_generated and re.search("too open|(group|world)[ -](or world )?(access|read)", text):
        return f"The file is in {mount}. Set the volume's `defaultMode`, for example to 0400."
    if re.search("wrong ownership|must be owned", text):
        return (
            f"The path is in {mount}, which another user owns. Use a subdirectory that the program creates."
        )
    if "no space left" in text:
        limit = o.dig(mount.volume, "emptyDir", "sizeLimit")
        return f"There is no space left in {mount}" + (f", whose `sizeLimit` is {limit}." if limit else ".")
    return ""


def _names(cluster: ClusterState, container: Container, mount: Mount) -> list[str]:
    """Return the files in a volume that comes from ConfigMaps or Secrets."""
    uses = (each for each in references.used_by(container.pod, container.spec) if each.mount == mount.spec)
    return [name for each in uses for name in references.files(cluster, container.pod, each)]


def _missing(cluster: ClusterState, container: Container, path: str, *, is_requested: bool) -> str:
    mount = container.mount_at(path)
    if mount and (remark := _bypassed(cluster, container.pod, mount)):
        return f"The path is in {mount}. {remark}"
    elsewhere = next(_whereabouts(cluster, container, path), "")
    if is_requested and not elsewhere:  # anyone can request any path
        return ""
    if mount is None:
        where = f"No volume is mounted at {path}, and the image does not have it." * path.startswith("/")
        return f"{where} {elsewhere}".strip()
    advice = f"The path is in {mount}, which hides the image's files there."
    if mount.kind == "hostPath":
        advice += f" Its files come from the node {o.spec(container.pod).get('nodeName')}."
    if keys := _names(cluster, container, mount):
        advice += f" Its source has the keys {listed(keys)}."
    return f"{advice} {elsewhere}".rstrip()


def _whereabouts(cluster: ClusterState, container: Container, path: str) -> Iterator[str]:
    """Yield the places where the pod or its namespace has a file that the container does not find."""
    name = posixpath.basename(path)
    for each in (container, *containers.in_pod(container.pod)):
        for mount in each.mounts():
            place, part = mount.spec["mountPath"], mount.spec.get("subPath")
            if name in _names(cluster, each, mount) and part in (None, "", name):
                place = place if part else posixpath.join(place, name)
                if each.name != container.name:
                    yield f"Only container {each.name} mounts that file, from {mount}."
                elif place != path:
                    yield f"The container has that file at {place}. Correct the path, or the `mountPath`."
            elif (
                each.name != container.name and each.mount_at(path) == mount and not container.mount_at(path)
            ):
                yield f"Only container {each.name} mounts {mount}. Containers share files only in a volume."
    used = {
        (each.kind.kind, each.name)
        for each in references.used_by(container.pod, container.spec)
        if each.mount
    }
    for holder in references.with_key(cluster, o.namespace(container.pod), name):
        if (holder["kind"], o.name(holder)) not in used:
            yield f"{holder['kind']} {o.name(holder)} has the key {name}, but is not mounted here."


def _claim(cluster: ClusterState, pod: Object, mount: Mount) -> Object | None:
    name = o.dig(mount.volume, "persistentVolumeClaim", "claimName") or ""
    return cluster.get(PERSISTENTVOLUMECLAIMS, o.namespace(pod), name)


def _bypassed(cluster: ClusterState, pod: Object, mount: Mount) -> claimuse.Remark | None:
    """Return a remark if a pod's volume is a claim that got a new volume in place of an existing one."""
    claim = _claim(cluster, pod, mount)
    return claimuse.bypassed(cluster, claim) if claim else None


def _shared(cluster: ClusterState, container: Container) -> str:
    """Return advice if another running pod has one of the pod's claims, which explains a locked file."""
    pod, own = container.pod, set(claimuse.claim_names(container.pod))
    for other in cluster.all(PODS, o.namespace(pod)) if own else ():
        common = own.intersection(claimuse.claim_names(other))
        if common and o.name(other) != o.name(pod) and o.status(other).get("phase") == "Running":
            return (
                f"Pod {o.name(other)} uses the same claim, {min(common)}. Give each pod its own claim. For "
                "a single replica, use the strategy `Recreate`, because a rolling update runs two at once."
            )
    return ""


def _read_only(container: Container, path: str) -> str:
    mount = container.mount_at(path)
    if mount and mount.kind in GENERATED:
        return f"The path is in {mount}, which is always read-only. Copy its files to an emptyDir first."
    if mount:
        is_set = mount.spec.get("readOnly") or o.dig(mount.volume, mount.kind, "readOnly")
        return f"The path is in {mount}, which has `readOnly: true`." if is_set else ""
    if path.startswith(("/proc/sys", "/sys")):
        return "Only a privileged container can write there. For a sysctl, see `securityContext.sysctls`."
    if container.security("readOnlyRootFilesystem"):
        where = f" ({path})" if path else ""
        return f"The container has `readOnlyRootFilesystem`. Mount an emptyDir where it writes{where}."
    return ""


def _denied(cluster: ClusterState, container: Container, path: str) -> str:
    mount, user = container.mount_at(path), container.security("runAsUser")
    if container.exit_code == CANNOT_EXECUTE:
        is_generated = mount and mount.kind in GENERATED
        return startup.not_executable(str(mount)) if is_generated else f"Make {path} executable."
    if user == 0:
        is_plain = not container.has_capability("DAC_OVERRIDE")
        return "Without the capability DAC_OVERRIDE, root cannot use other users' files." * is_plain
    who = f"User {user}" if user else "The image's user"
    if mount is None:
        return (
            f"{who} has no access to {path}, which is in the image and not in a volume. For new files, mount "
            "a volume there. Otherwise change its owner in the image, or run as its owner."
        )
    if mount.kind in GENERATED:
        return (
            f"{who} has no access to this file of {mount}. Check the volume's `defaultMode`, and `fsGroup`."
        )
    bound = o.spec(_claim(cluster, container.pod, mount) or {}).get("volumeName", "")
    source = {*mount.volume, *o.spec(cluster.get(PERSISTENTVOLUMES, "", bound) or {})}
    advice = "Change its owner, for example in an init container that runs as root."
    if ignoring := source & {"hostPath", "nfs"}:
        advice = f"`fsGroup` has no effect on a volume of the type {min(ignoring)}. {advice}"
    elif container.security("fsGroup") is None:
        advice = "Set `fsGroup` in the pod's securityContext."
    return f"{who} has no access to {mount}. {advice}"
