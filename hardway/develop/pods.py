"""Restarts daemons that run in pods, building a new image from the code on disk."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator
from datetime import UTC, datetime

from apimachinery import objects as o
from deploy import ROOT
from deploy.access.api import Api, APIError, Unreachable, collection_path, unless_gone
from deploy.access.control import Control
from deploy.access.goals import last_lines
from deploy.addons.folders import Folders
from deploy.bringup import imagegoals
from deploy.bringup.plan import Plan
from deploy.hosts import staticpods
from deploy.images import cleanup, nodes, origins, standard
from deploy.images.usage import OUR_IMAGE
from deploy.plan.state import IMAGES
from deploy.system import importcheck, sources
from hardway.probes import health, placement
from hardway.probes.placement import IN_ADDONS, NAMESPACE, Instance

PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
STRATEGIC = "application/strategic-merge-patch+json"
POLL = 0.2


class PodRestart:
    """Restarts a daemon that runs in pods with a new image.

    Its methods raise ValueError, HostDown, Unreachable or APIError.
    """

    def __init__(self, plan: Plan, name: str) -> None:
        self._plan = Plan(plan.topology, plan.state)  # use a new Plan, because a Plan caches the image name
        self._name = name
        self._image = self._plan.daemons_image.references[0]
        self._api = Api.from_kubeconfig(plan.state.kubeconfig)
        # Annotating the pods with this value restarts them even if the image is unchanged, and identifies the
        # new pods.
        self._mark = datetime.now(UTC).isoformat()

    def close(self) -> None:
        self._api.close()

    # -- images -------------------------------------------------------------------------------------------

    def deliver_image(self) -> None:
        """Build an image from the source code on disk, and import it on all running nodes."""
        snapshot = sources.take_snapshot()
        importcheck.check(placement.package_in_pod(self._name), self._edited_files(snapshot), ROOT)
        imagegoals.build_daemons_image(self._plan)
        origins.remember(self._plan.state, self._image, snapshot)
        for control in self._nodes_with_containerd():
            if self._image not in nodes.present(control):
                nodes.import_file(control, f"{IMAGES}/{self._plan.daemons_image.path.name}")
            nodes.pin(control, self._plan.daemons_image.references)

    def _edited_files(self, snapshot: sources.Snapshot) -> list[str]:
        edited: set[str] = set()
        for image in self._images_in_manifests():
            if built_from := origins.recall(self._plan.state, image):
                edited.update(sources.changed_files(built_from, snapshot))
        return sorted(edited)

    def _nodes_with_containerd(self) -> list[Control]:
        if self._plan.topology.runtime == "embedded":  # the embedded runtime reads the archives directly
            return []
        controls = [self._plan.control(host) for host in self._plan.topology.nodes]
        return [control for control in controls if control.is_up()]

    def _images_in_manifests(self) -> Iterator[str]:
        """Yield the Hardway images that add-on and static pod manifests refer to."""
        for host in self._plan.topology.by_role("controller"):
            for path in (self._plan.state.host(host.name) / "etc/kubernetes").glob("*/*.yaml"):
                yield from OUR_IMAGE.findall(path.read_text(errors="replace"))

    def remove_unused_images(self) -> None:
        """Remove the unused images built for earlier edits, so that they do not fill the disk."""
        in_pods = OUR_IMAGE.findall(json.dumps(self._api.get("/api/v1/pods")))
        in_use = {self._image, *in_pods, *self._images_in_manifests()}
        standard.remove_others(self._plan.daemons_image, in_use)
        for control in self._nodes_with_containerd():
            unused = cleanup.unused_builds(nodes.present(control), in_use)
            if unused:
                nodes.remove(control, sorted(unused))
            for image in filter(OUR_IMAGE.fullmatch, unused):
                origins.forget(self._plan.state, image)

    # -- pods ---------------------------------------------------------------------------------------------

    def replace_static_pod(self, instance: Instance) -> None:
        """Switch a static pod's manifest on one host to the new image, and wait for the pod to be ready."""
        staticpods.restart(self._plan.root(instance.host), [self._name], self._mark, self._image)
        try:
            health.wait_for(str(instance), lambda: self._pods_problem(1, instance.host.name))
        except health.NotWorking as error:
            if log := staticpods.log_of(self._plan.state, instance.host, self._name):
                error.add_note(last_lines(log))
            raise

    def roll_out_addon(self) -> int:
        """Update an add-on to the new image, wait for the rollout, and return its number of pods."""
        daemon = IN_ADDONS[self._name]
        owner = self._get(daemon.kind)
        if owner is None:
            raise ValueError(f"{self._name}: the cluster does not have the add-on {daemon.addon}")
        # Update the manifest first, or the add-on manager would restore the old image.
        folders = Folders(self._plan.topology, self._plan.state)
        file = f"{daemon.addon}.yaml"
        if copies := list(folders.copies().get(file, {}).values()):
            folders.write(file, OUR_IMAGE.sub(self._image, copies[0].read_text()).encode())
        self._api.request("PATCH", self._path(daemon.kind), self._patch_for(owner), STRATEGIC)
        deployment = self._get("Deployment")  # the ingress proxy has one only while there are Ingresses
        replicas = int(deployment["spec"]["replicas"]) if deployment else 0
        health.wait_for(self._name, lambda: self._pods_problem(replicas))
        return replicas

    def _path(self, kind: str) -> str:
        return f"{collection_path(kind, NAMESPACE)}/{self._name}"

    def _get(self, kind: str) -> o.Object | None:
        with unless_gone():
            return dict(self._api.get(self._path(kind)))
        return None

    def _patch_for(self, owner: o.Object) -> o.Object:
        is_deployment = owner["kind"] == "Deployment"
        template = owner["spec"]["template"] if is_deployment else owner["template"]
        containers = [
            {"name": container["name"], "image": self._image}
            for container in template["spec"]["containers"]
            if OUR_IMAGE.fullmatch(container["image"])
        ]
        metadata = {"annotations": {staticpods.RESTARTED: self._mark}}
        patch = {"template": {"metadata": metadata, "spec": {"containers": containers}}}
        return {"spec": patch} if is_deployment else patch

    def _pods_problem(self, wanted: int, node: str = "") -> str | None:
        """Return None if the daemon has exactly `wanted` pods, all new and ready, and otherwise the problem.

        Raises NotWorking if a new pod is crash-looping.
        """
        time.sleep(POLL)
        try:
            listed = self._api.get(f"{PODS}?fieldSelector=spec.nodeName={node}" if node else PODS)["items"]
        except (Unreachable, APIError) as error:  # we may be restarting the API server or etcd
            return str(error)
        pods = [pod for pod in listed if placement.daemon_in(pod) == self._name and not o.is_terminating(pod)]
        ready = 0
        for pod in pods:
            if o.annotations_of(pod).get(staticpods.RESTARTED) == self._mark:
                self._refuse_crash_loop(pod)
                ready += o.condition_status(pod, "Ready") == "True"
        if ready == wanted == len(pods):
            return None
        return f"{ready} of {wanted} new pods are ready"

    def _refuse_crash_loop(self, pod: o.Object) -> None:
        name = pod["metadata"]["name"]
        for container in pod["status"].get("containerStatuses") or ():
            # A single exit does not prove a crash loop, because the old pod may still have been using the
            # port.
            if container["restartCount"] and "running" not in container["state"]:
                error = health.NotWorking(f"the new pod {name} keeps exiting")
                if self._name in IN_ADDONS:
                    with contextlib.suppress(Unreachable, APIError):
                        query = f"tailLines=8&container={container['name']}"
                        error.add_note(self._api.text(f"{PODS}/{name}/log?{query}"))
                raise error
