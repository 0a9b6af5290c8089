"""Workers whose only program imitates `ctr`, containerd's command line."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from deploy.access.control import Control, HostDown
from deploy.images import cleanup
from deploy.images.delivery import TIMEOUT
from deploy.images.load import Loader

# containerd's tool with its images in a JSON file. Files beside it make an import fail, before or after the
# names have been written. The file .slow has the number of calls that fail next,
# and .no-VERB makes one verb fail. An import lasts while .unpacking exists, and .usage lists the snapshots.
CTR = """
import json, pathlib, sys
store, command, *names = pathlib.Path(sys.argv[1]), *sys.argv[3:]
slow = store.with_suffix(".slow")
if slow.exists() and (failures := int(slow.read_text())):
    slow.write_text(str(failures - 1))
    sys.exit("ctr: context deadline exceeded")
images = json.loads(store.read_text())
held, labels = store.with_suffix(".blobs"), store.with_suffix(".labels")
labelled = labels.read_text().split() if labels.exists() else []
if sys.argv[2] == "snapshots":
    print(store.with_suffix(".usage").read_text())
    sys.exit()
elif sys.argv[2] == "content":
    print(held.read_text() if held.exists() else "")
elif command == "list":
    print("REF TYPE DIGEST SIZE")
    for name, digest in images.items():
        print(name, "type", digest, "1 B", "io.cri-containerd.pinned=pinned" if name in labelled else "-")
elif store.with_suffix(f".no-{command}").exists():
    sys.exit(f"ctr: {command} has failed")
elif command == "label":
    assert names[0] in images and names[1] == "io.cri-containerd.pinned=pinned"
    labels.write_text(" ".join([*labelled, names[0]]))
elif command == "import":
    import io, tarfile, time
    tar = tarfile.open(fileobj=io.BytesIO(sys.stdin.buffer.read()))
    while store.with_suffix(".unpacking").exists():
        time.sleep(0.01)
    if store.with_suffix(".full").exists():
        sys.exit("ctr: write /x: no space left on device")
    with held.open("a") as file:
        for name in set(tar.getnames()) - {"oci-layout", "index.json"}:
            print(name.replace("blobs/sha256/", "sha256:"), file=file)
    for each in json.load(tar.extractfile("index.json"))["manifests"]:
        images[each["annotations"]["io.containerd.image.name"]] = each["digest"]
else:
    for name in names[1:]:
        del images[name]
store.write_text(json.dumps(images))
if command == "import" and store.with_suffix(".broken").exists():
    sys.exit("ctr: failed to extract layer")
"""


class Worker(Control):
    """A host whose only program is CTR. It is down while it has no file of images."""

    def start(self, command: Sequence[str], stdin: int = subprocess.DEVNULL) -> subprocess.Popen[str]:
        store = self.path.with_suffix(".json")
        if not store.exists():
            raise HostDown(f"host {self.host} is not up")
        words = [sys.executable, "-S", "-c", CTR, str(store), *command[command.index("k8s.io") + 1 :]]
        return subprocess.Popen(
            words, stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )


class Workers:
    """Two running workers."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.controls = [Worker(name, folder / name) for name in ("one", "two")]
        for control in self.controls:
            control.path.with_suffix(".json").write_text("{}")

    def images(self, name: str) -> dict[str, str]:
        found: dict[str, str] = json.loads((self.folder / f"{name}.json").read_text())
        return found

    def pinned(self, name: str) -> set[str]:
        labels = self.folder / f"{name}.labels"
        return set(labels.read_text().split() if labels.exists() else ()) & self.images(name).keys()

    def loader(self, timeout: float = TIMEOUT) -> Loader:
        return Loader(self.folder / "images", cleanup.Workers(self.controls, set), timeout=timeout)
