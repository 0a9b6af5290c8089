"""Makes the pods of a backup run the same images after a restore, without a registry outside the cluster.

A tag can move while a container runs. If the restored cluster would not resolve a container's tag to the
image that it ran, the backup's copy of the pod names that image by its digest. An image that was pulled from
an outside registry is saved like a loaded image, but only under its digest, so its tag still comes from the
registry. The proofs with which the node admitted pods to a private image are saved with that image.
"""

from __future__ import annotations

import contextlib
import copy
import json
import shlex
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from apimachinery import objects as o
from apimachinery import strictpath
from apimachinery.objects import Object
from componentbase import wellknown
from deploy.access.control import HostDown
from deploy.access.host import ClusterHost
from deploy.backup import images, programs
from deploy.backup.archive import PULLS, Writer, encoded_files
from deploy.backup.programs import Failed
from deploy.images import nodes, stored
from deploy.images.errors import LoadError
from deploy.images.nodes import Silent
from deploy.inventory import places, unusedimages, workloads
from deploy.plan.state import State
from deploy.topology import Topology
from ociimage import files, ownimages, pullrecords
from ociimage.errors import BadImage
from ociimage.layout import Image, read_image, read_images
from ociimage.reference import Reference, parse

STATUSES = {"initContainers": "initContainerStatuses", "containers": "containerStatuses"}
PULLED = f"{wellknown.EMBEDDED_ROOT}/images/pulled"


@dataclass(frozen=True)
class _Use:
    """A container or an image volume, the image that it names, and the image ID in the pod's status.

    A volume has no image ID. `fields` are the keys of the image and of the pull policy in `holder`.
    """

    holder: Object
    named: Reference
    image_id: str
    fields: tuple[str, str] = ("image", "imagePullPolicy")

    @property
    def digest(self) -> str:
        return self.image_id.rpartition("@")[2]


def _uses(pod: Object) -> Iterator[_Use]:
    """Yield the images that a pod will need again after a restore, except for Hardway's own."""
    if o.is_finished(pod) or workloads.MIRROR in o.annotations_of(pod):
        return
    for kind, status_kind in STATUSES.items():
        ids = {each["name"]: each.get("imageID") or "" for each in o.status(pod).get(status_kind) or ()}
        for container in o.spec(pod).get(kind) or ():
            with contextlib.suppress(BadImage):
                named, image_id = (
                    parse(ownimages.current_name(container["image"])),
                    ids.get(container["name"]),
                )
                is_ours = named.registry == ownimages.REGISTRY or str(image_id).startswith(ownimages.REGISTRY)
                if image_id and not is_ours:
                    yield _Use(container, named, image_id)
    volumes = o.spec(pod).get("volumes") or () if o.status(pod).get("phase") == "Running" else ()
    for source in (volume["image"] for volume in volumes if volume.get("image")):
        with contextlib.suppress(BadImage):
            named = parse(ownimages.current_name(source["reference"]))
            if named.registry != ownimages.REGISTRY:
                yield _Use(source, named, "", ("reference", "pullPolicy"))


def _pin(use: _Use, digest: str) -> None:
    if not use.named.digest:
        use.holder[use.fields[0]] += f"@{digest}"


class PodImages:
    """Adds the pulled images of pods to a backup. `lacks` gets a line for each one that is left out."""

    def __init__(
        self,
        topology: Topology,
        state: State,
        hosts: Mapping[str, ClusterHost],
        writer: Writer,
        scratch: Path,
    ) -> None:
        self._topology, self._state, self._nodes = topology, state, hosts
        self._writer, self._scratch = writer, scratch
        self._loaded = stored.current(state.images)
        self._identities = {archive.path: stored.identities(archive) for archive in self._loaded}
        self._saved: dict[str, str] = {}  # the IDs of the pulled images that are in the backup, by name
        self._proofs: dict[str, pullrecords.Record] = {}  # for those images, by ID
        self._restored = pullrecords.read_all(state.images / pullrecords.DIRECTORY)
        self.lacks: list[str] = []

    def save(self, pods: Mapping[str, Object]) -> dict[str, Object]:
        """Save the pulled images, and return the pods that must change, by their key. Raises OSError."""
        changed = {}
        for key, original in pods.items():
            pod = copy.deepcopy(original)
            for use in _uses(pod) if o.spec(pod).get("nodeName") in self._nodes else ():
                self._keep(use, pod)
            if pod != original:
                changed[key] = pod
        self._save_records()
        return changed

    def _save_records(self) -> None:
        """Add the records of the private images, including those that an earlier restore has brought."""
        records = dict(self._restored)
        for image_id, record in self._proofs.items():
            if image_id in records or any(pullrecords.ANYONE not in proofs for proofs in record.values()):
                records[image_id] = pullrecords.merged(record, records.get(image_id, {}))
        contents = {pullrecords.file_of(each): pullrecords.encoded(records[each]) for each in records}
        self._writer.add(PULLS, encoded_files(contents))

    def _keep(self, use: _Use, pod: Object) -> None:
        node = self._nodes[o.spec(pod)["nodeName"]]
        if not use.image_id:
            try:
                use = replace(use, image_id=self._id_on_node(use.named, node))
            except (Silent, HostDown) as error:
                self._lack(str(use.named), f"it cannot be read on {node.host} ({error})")
                return
        if self._keep_loaded(use, node.host):
            self._keep_proofs_of_restored(use, pod)
            return
        if image := self._pulled_by_embedded(use, node):  # it reports the digest of the configuration
            use = replace(use, image_id=f"{use.named.name}@{(*image.pins, image.digest)[0]}")
        # Any other image without a repository digest is one that Hardway has put on the node.
        if "@" in use.image_id and not self._keep_pushed(use):
            self._keep_pulled(use, pod)

    def _id_on_node(self, named: Reference, node: ClusterHost) -> str:
        """Return the digest reference of the image that a node has pulled under this name, or ""."""
        if named.digest:
            return f"{named.name}@{named.digest}"
        if self._topology.runtime == "embedded" and node.state_folder is not None:
            found = _images_of(node.state_folder / places.folder_of(PULLED))
            return next((image.id for image in found if str(named) in image.references), "")
        there = nodes.present(node)
        pin = f"{named.name}@{there.get(str(named))}"
        return pin if pin in there else ""

    def _pulled_by_embedded(self, use: _Use, node: ClusterHost) -> Image | None:
        """Return the container's image if the node's embedded runtime has pulled it."""
        if self._topology.runtime != "embedded" or node.state_folder is None:
            return None
        found = _images_of(node.state_folder / places.folder_of(PULLED))
        same = [image for image in found if use.digest in (image.id, image.digest, *image.pins)]
        return min(same, key=lambda image: str(use.named) not in image.references, default=None)

    def _keep_loaded(self, use: _Use, node: str) -> bool:
        """Return True if the container runs a loaded image, and pin it if its tag has moved."""
        there = stored.on_node(self._loaded, node)
        running = [archive for archive in there if use.digest in self._identities[archive.path]]
        pins = [parse(pin) for archive in running for pin in archive.pinned]
        own = [pin.digest for pin in pins if pin.name == use.named.name]
        if own and not any(str(use.named) in archive.references for archive in running):
            _pin(use, use.digest if use.digest in own else own[0])
        return bool(own)

    def _keep_pushed(self, use: _Use) -> bool:
        """Return True if the container runs a pushed image, and pin it if its tag has moved."""
        manifests = unusedimages.storage(self._state) / images.PARTS[0] / use.named.repository / "_manifests"
        revision = manifests / "revisions" / use.digest.replace(":", "/") / "link"
        if use.named.registry.partition(":")[0] != "localhost" or not strictpath.exists(revision):
            return False
        tag = manifests / "tags" / use.named.tag / "current/link"
        if not strictpath.exists(tag) or tag.read_text().strip() != use.digest:
            _pin(use, use.digest)
        return True

    def _keep_pulled(self, use: _Use, pod: Object) -> None:
        name = f"{use.named.name}@{use.named.digest or use.digest}"
        _pin(use, use.digest)
        node = self._nodes[o.spec(pod)["nodeName"]]
        try:
            if o.spec(pod).get("imagePullSecrets") and not self._has_records(pod, node):
                # Without its record, the image would be available to pods that lack the secret.
                self._lack(name, f"the kubelet of {node.host} does not record which secrets may use it")
                return
            if name not in self._saved:
                self._export(name, use, node)
            # If the node's record cannot be read, the image must not count as public.
            self._add_proofs(self._saved[name], {use.named.name: []})
            record = _record_on(node, self._saved[name])
        except (Failed, HostDown, BadImage, LoadError) as error:
            self._lack(name, f"it cannot be read on {node.host} ({error})")
            return
        unrecorded = [] if pullrecords.LOST in record else [pullrecords.ANYONE]
        self._add_proofs(self._saved[name], {use.named.name: record.get(use.named.name, unrecorded)})
        if use.holder.get(use.fields[1]) == "Always":
            use.holder[use.fields[1]] = "IfNotPresent"

    def _keep_proofs_of_restored(self, use: _Use, pod: Object) -> None:
        """Keep the proofs of secrets that a registry has accepted for a private image since its restore."""
        for image_id in self._restored.keys() & self._identities_of(use.digest):
            with contextlib.suppress(Failed, HostDown):  # the pod then asks the registry again
                self._add_proofs(image_id, _record_on(self._nodes[o.spec(pod)["nodeName"]], image_id))

    def _identities_of(self, digest: str) -> set[str]:
        return {
            each for identities in self._identities.values() if digest in identities for each in identities
        }

    def _add_proofs(self, image_id: str, record: pullrecords.Record) -> None:
        self._proofs[image_id] = pullrecords.merged(self._proofs.get(image_id, {}), record)

    def _has_records(self, pod: Object, node: ClusterHost) -> bool:
        """Return True if the pod's kubelet is ours, and keeps its files in the usual folder."""
        if not images.checks_pull_secrets(self._topology, node.host):
            return False
        folder = shlex.quote(f"{wellknown.KUBELET_ROOT}/pods/{o.uid(pod)}")
        with tempfile.TemporaryFile(dir=self._scratch) as output:
            return programs.append(programs.on_host(node, f"test -d {folder}"), output, (0, 1)) == 0

    def _lack(self, name: str, reason: str) -> None:
        if (line := f"the image {name}: {reason}") not in self.lacks:
            self.lacks.append(line)

    def _export(self, name: str, use: _Use, node: ClusterHost) -> None:
        """Add a node's image to the backup, under this name only."""
        with self._read(use, node) as image, tempfile.TemporaryDirectory(dir=self._scratch) as folder:
            renamed = replace(image, references=(name,), pins=())
            images.add(stored.keep(renamed, Path(folder), lambda _: None, modified_ns=1), self._writer)
            self._saved[name] = image.id

    @contextlib.contextmanager
    def _read(self, use: _Use, node: ClusterHost) -> Iterator[Image]:
        if image := self._pulled_by_embedded(use, node):
            yield image
            return
        with tempfile.TemporaryFile(dir=self._scratch) as file:
            command = f"exec ctr -n k8s.io images export - {shlex.quote(use.image_id)}"
            programs.append(programs.on_host(node, command), file)
            file.seek(0)
            yield read_images(files.Tar(file))[0]


def _record_on(node: ClusterHost, image_id: str) -> pullrecords.Record:
    """Return a node's pull record of an image, which is empty for a public one. Raises HostDown or Failed."""
    path = f"{wellknown.KUBELET_ROOT}/{pullrecords.DIRECTORY}/{pullrecords.file_of(image_id)}"
    content = programs.read(node, path)
    return {} if content is None else pullrecords.decoded(content, f"{path} on {node.host}")


def _images_of(layout: Path) -> Iterator[Image]:
    """Yield the images of an OCI layout in which several images can have the same name."""
    if strictpath.exists(index := layout / "index.json"):
        for entry in json.loads(index.read_bytes())["manifests"]:
            with contextlib.suppress(BadImage):  # the runtime ignores a damaged image too
                yield read_image(files.Folder(layout), entry)
