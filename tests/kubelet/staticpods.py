"""The manifest of a static pod."""

from __future__ import annotations

from tests.kubelet.world import World

MANIFEST = """
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: kube-system}
spec: {containers: [{name: c, image: "busybox:1.36"}], terminationGracePeriodSeconds: 1}
"""
PATH = "/api/v1/namespaces/kube-system/pods/web-worker-0"


def write(world: World, content: str) -> None:
    directory = world.root / "manifests"
    directory.mkdir(exist_ok=True)
    (directory / ".new").write_text(content)
    (directory / ".new").rename(directory / "web.yaml")


def ready(world: World) -> bool:
    return world.condition(PATH, "Ready") == "True"
