"""Explains why the kubelet or the container runtime cannot set up a pod or start a container."""

from __future__ import annotations

import re

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import certificates, devices, hostpaths, messages, references
from hardway.why import components as by
from hardway.why.chain import Chain, Step
from hardway.why.clusterstate import ClusterState, author, said
from hardway.why.containers import GENERATED, Container
from hardway.why.messages import Known

# The warning reasons that explain why a pod's containers have not been created, each with a title and the
# relevant spec field.
SETUP = {
    "FailedMount": ("A volume cannot be mounted", "volumes"),
    "FailedAttachVolume": ("A volume cannot be attached", "volumes"),
    "FailedCreatePodSandBox": ("Its sandbox cannot be created", ""),
    "FailedPrepareDynamicResources": ("Its devices cannot be prepared", devices.FIELD),
    "FailedSync": ("The kubelet cannot set it up", ""),
}
TIMEOUT = re.compile("timed out waiting")  # a timeout warning only follows the warning that states the cause
COMMAND = "The command of container {} cannot be started"
MOUNT = "A volume of container {} cannot be mounted"
NON_ROOT = "Container {} must not run as root"
# fmt: off
SETUP_ADVICE = (
    ("hostPath type check failed",
     "A hostPath is a path on the pod's node, not on your machine. Create it there, or correct its `type`."),
    ("Waiting for detach|Multi-Attach",
     "Only one node at a time can use a ReadWriteOnce volume. Give each pod its own claim, or keep the pods "
     "on one node."),
    (r"driver name (\S+) not found",
     r"Check that the node plugin of the CSI driver \1 is running on this node."),
    ("FQDN .* too long", "Shorten the pod's name, or remove `setHostnameAsFQDN`."),
    (r'no runtime for "?([\w-]+)', r"The node's runtime has no handler \1. Check the pod's RuntimeClass."),
    ("memory limit too low|OOM-killed|cgroup.*cannot allocate memory",
     "Raise the memory limit. `128Mi` is 128 MiB, but `128m` is 0.128 bytes."),
    ("sysctl|/proc/sys/", "The node rejects one of the pod's `securityContext.sysctls`."),
    ("no IP addresses available", "The node's range of pod addresses is used up."),
    ("(?i)cni|set ?up network", "See the runtime and /etc/cni/net.d on its node."),
    ("(?i)prepare dynamic resources|DRA driver",
     "Check that the driver is running on the node. Only the scheduler allocates devices, so do not "
     "set `nodeName`."),
)
# The container's name is substituted into each title.
START_ERRORS = (
    Known(r"runAsNonRoot and image has non-numeric user \(([\w.-]+)\)",
          "The user of container {} is not a numeric ID",
          r"The kubelet cannot tell whether \1 is root. Set `runAsUser` to that user's ID.",
          "securityContext"),
    Known("runAsNonRoot|breaks non-root policy", NON_ROOT,
          "Set `runAsUser` to a number other than 0. If the program needs root, remove `runAsNonRoot`.",
          "securityContext"),
    Known("(?s)mount.*not a directory", MOUNT,
          "A directory is mounted on a file, or a file on a directory. A `subPath` that does not exist in "
          "its volume becomes a directory. To mount a file, set `subPath` to an existing file or key.",
          "volumeMounts"),
    Known("(?s)mount.*read-only file system", MOUNT,
          "Its mount point is inside a read-only volume, such as a ConfigMap or Secret volume. Mount "
          "it elsewhere, or combine the two in a `projected` volume.", "volumeMounts"),
    Known("(?i)error mounting|subPath", MOUNT, "", "volumeMounts"),
    Known(r'exec: "[^"]* [^"]*": (executable file not found|stat .*no such file)', COMMAND,
          "The first item of `command` is treated as a single file name. Give each word its own item, or "
          "use `[sh, -c, ...]`.", "command"),
    Known(r'exec: "(-[^"]*)": executable file not found', COMMAND,
          r"\1 is an option, not a program. Put options into `args`, and the program into `command`.",
          "command"),
    Known(r'exec: "([^"]*)": executable file not found', COMMAND,
          r"The image has no program \1 on its PATH. Correct `command`, or use an image that has it.",
          "command"),
    Known("exec.*no such file", COMMAND, "The container has no such file. Check `command`.", "command"),
    Known("exec.*(permission denied|is a directory)", COMMAND,
          "The path is not a file that the container's user may execute.", "command"),
    Known("no command specified", COMMAND, "The image has no entrypoint. Set `command`.", "command"),
    Known("chdir to cwd", "Container {} cannot enter its working directory",
          "Check `workingDir`, and that the container's user may enter it.", "workingDir"),
    Known("memory limit too low|OOM-killed", "The memory limit of container {} is too low to start it",
          "Raise the limit. `128Mi` is 128 MiB, but `128m` is 0.128 bytes.", "resources.limits"),
)
# fmt: on


def setup_failure(cluster: ClusterState, pod: Object) -> Chain:
    """Return the cause if an event reports that the pod's volumes, sandbox or devices could not be set up."""
    warnings = sorted(cluster.events(pod, *SETUP), key=lambda each: bool(TIMEOUT.search(said([each]))))
    if not warnings:
        return []
    title, field = SETUP[warnings[0]["reason"]]
    words = said(warnings)
    unshared = " ".join(text for path, text in hostpaths.advice(cluster, pod).items() if path in words)
    advice = (
        unshared or references.advice_for(cluster, pod, words) or messages.advice_for(SETUP_ADVICE, words)
    )
    cause = certificates.mount_failure(cluster, pod, words)
    return [Step(pod, title, author(warnings[0]), words, advice, field), *cause]


def not_started(cluster: ClusterState, container: Container, reason: str, words: str) -> Step:
    """Explain the error that the kubelet or the runtime reported when it failed to start a container."""
    if advice := references.advice_for(cluster, container.pod, words):
        title = f"The configuration of container {container.name} is incomplete"
        return Step(container.pod, title, by.STARTING, words, advice, f"{container.field}.env")
    known = messages.recognise(START_ERRORS, words)
    if known is None:
        return Step(
            container.pod,
            f"Container {container.name} cannot start: {reason}",
            by.STARTING,
            words,
            field=container.field,
        )
    advice = _program_in_volume(container, words) or known.advice
    return Step(
        container.pod,
        known.title.format(container.name),
        by.STARTING,
        words,
        advice,
        f"{container.field}.{known.field}",
    )


def _program_in_volume(container: Container, words: str) -> str:
    match = re.search(r'exec: "(/[^" ]*)": .*(no such file|permission denied)', words)
    mount = container.mount_at(match[1]) if match else None
    if match is None or mount is None:
        return ""
    if match[2] == "no such file":
        return f"The path is in {mount}, which has no such file and hides the image's files there."
    return not_executable(str(mount)) if mount.kind in GENERATED else ""


def not_executable(mount: str) -> str:
    return f"The files of {mount} are not executable. Set `defaultMode: 0755` on the volume."


def hanging_hook(cluster: ClusterState, container: Container, timeout: float) -> Chain:
    """Return the cause if a postStart hook is hanging, which the container's status does not show."""
    started = container.events(cluster, "Started")
    if not o.dig(container.spec, "lifecycle", "postStart") or "waiting" not in (
        container.status.get("state") or {}
    ):
        return []
    if not started or cluster.age(started[0]) < timeout:
        return []
    age = cluster.age(started[0])
    title = f"The postStart hook of container {container.name} has not returned after {age:.0f} s"
    advice = "The container counts as running only when its hook has ended, and later containers wait too."
    return [Step(container.pod, title, by.STARTING, "", advice, f"{container.field}.lifecycle.postStart")]
