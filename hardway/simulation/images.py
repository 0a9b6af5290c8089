"""The container images of the workloads that the simulated user creates.

Each image stands for a set of behaviour annotations, so a rollout changes how pods behave.
`kubelet/pods/behaviour.py` defines the annotations. Annotations on a pod or namespace take precedence.
"""

from __future__ import annotations

from apimachinery.api import Container, Pod
from kubelet.pods.behaviour import DOMAIN, Annotations, Behaviour, of_container

SLOW_TO_STOP = "server:slow-to-stop"
NEVER_READY = "server:never-ready"
CRASHES_ONCE = "server:crashes-once"
SLOW_TO_START = "server:slow-to-start"
HANGS_ONCE = "server:hangs-once"
SUCCEEDS = "task:succeeds"
FAILS = "task:fails"

_SETTINGS = {
    SLOW_TO_STOP: {"stop-seconds": "8.5"},
    NEVER_READY: {"start-seconds": "never"},
    CRASHES_ONCE: {"run-seconds": "6", "exit": "1", "times": "1"},
    SLOW_TO_START: {"start-seconds": "3"},
    HANGS_ONCE: {"live": "false", "times": "1"},
    SUCCEEDS: {"run-seconds": "3"},
    FAILS: {"run-seconds": "2", "exit": "1"},
}


def annotations_of_image(image: str) -> Annotations:
    """Return the behaviour annotations that an image stands for. The image name may include a registry."""
    settings = _SETTINGS.get(image.rpartition("/")[2], {})
    return {f"{DOMAIN}/{word}": text for word, text in settings.items()}


def behaviour_of(
    pod: Pod, container: Container, namespace_annotations: Annotations | None = None
) -> Behaviour:
    """Return the simulated behaviour of a container.

    Call `in_run` on the result for its behaviour after restarts.
    """
    return of_container(
        pod, container["name"], annotations_of_image(container["image"]), namespace_annotations or {}
    )
