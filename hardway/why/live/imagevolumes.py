"""Finds data that goes into a `VOLUME` of a container's image, and not into a volume of the pod.

The runtime mounts a temporary folder at each `VOLUME`, unless the pod mounts something at exactly that path.
No API object shows these mounts, so they come from the inspection of the node.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import PurePosixPath

from apimachinery.api import Pod
from hardway.probes.facts import ImageVolume
from hardway.probes.observation import Observation
from hardway.why import containers, data
from hardway.why.containers import Container
from hardway.why.live.outcome import Outcome

LOST = "It loses those files when it restarts."


def check(seen: Observation, pods: Sequence[Pod]) -> Outcome:
    """Report the image volumes of these pods that hide one of their volumes, or that hold lasting data."""
    outcome = Outcome()
    for pod in pods:
        facts = seen.facts.get(pod["spec"]["nodeName"])
        for container in containers.in_pod(dict(pod)):
            own = container.status.get("containerID", "").rpartition("/")[2]
            for volume in facts.image_volumes if facts else ():
                if volume.container_id == own and (text := _problem(container, volume)):
                    (outcome.doubt if volume.has_files else outcome.notes.append)(text)
    return outcome


def _problem(container: Container, volume: ImageVolume) -> str:
    path, subject = volume.path, f"The image of container {container.name} has a VOLUME at {volume.path}"
    if any(PurePosixPath(each.spec["mountPath"]).is_relative_to(path) for each in container.mounts()):
        return ""  # the pod has its own volume for the part that matters
    if mount := container.mount_at(path):
        if not volume.has_files:
            return f"{subject}, which hides that part of {mount}. It has no files yet."
        return (
            f"{subject}, which hides that part of {mount}. {LOST} Save them, and mount the volume at {path}."
        )
    if volume.has_files and data.DATA_PATH.search(path):
        return f"{subject}, where the pod mounts nothing. {LOST} {data.KEEP}"
    return ""
