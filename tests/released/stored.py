"""Runs a version's etcd and API server on a folder, and lets a release store the data of `test_data.py`."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

from apimachinery.objects import Object
from deploy.access.api import Api, APIError
from pki.layout import generate
from tests.apiserver import devserver
from tests.e2e.cluster import run
from tests.released import cache, environments
from tests.released.version import Version
from tests.support import commandlines
from tests.support.launcher import Daemon
from tests.support.polling import poll
from tests.support.ports import free_port

# The first release has none of these.
LATER_FLAGS = ("allow-privileged", "kubelet-preferred-address-types")
KEYS = """
import sys
from pathlib import Path
from pki.layout import ClusterNames, generate
generate(Path(sys.argv[1]), ClusterNames(
    name="dev", controllers={"controller-0": "127.0.0.1"}, workers={"worker-0": "127.0.0.1"},
    service_ip="10.32.0.1", server="https://127.0.0.1:6443", outside_server="https://127.0.0.1:6443",
))
"""
POD = {"containers": [{"name": "main", "image": "busybox:1.35", "resources": {"limits": {"cpu": "500m"}}}]}
TEMPLATE = {"metadata": {"labels": {"app": "kept"}}, "spec": POD}
SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
OBJECTS: dict[str, Object] = {
    "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/things.example.com": {
        "spec": {
            "group": "example.com",
            "scope": "Cluster",
            "names": {"kind": "Thing", "plural": "things"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
        }
    },
    "/api/v1/nodes/kept": {"spec": {"podCIDR": "10.200.0.0/24"}},
    "/api/v1/namespaces/default/serviceaccounts/default": {},
    "/api/v1/namespaces/default/secrets/kept": {"stringData": {"word": "released"}},
    "/api/v1/namespaces/default/configmaps/kept": {"data": {"word": "é"}, "binaryData": {"bytes": "AP8="}},
    "/api/v1/namespaces/default/pods/kept": {"spec": POD},
    "/api/v1/namespaces/default/services/kept": {"spec": {"type": "NodePort", "ports": [{"port": 80}]}},
    "/api/v1/namespaces/default/persistentvolumeclaims/kept": {
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    },
    "/apis/apps/v1/namespaces/default/deployments/kept": {
        "spec": {"selector": {"matchLabels": {"app": "kept"}}, "template": TEMPLATE}
    },
    "/apis/example.com/v1/things/kept": {"apiVersion": "example.com/v1", "kind": "Thing", "size": 3},
}


@contextmanager
def etcd(version: Version, data: Path) -> Iterator[str]:
    """Run one member, and yield its URL."""
    url = f"http://127.0.0.1:{free_port()}"
    flags = commandlines.etcd("a", data, url, {"a": f"http://127.0.0.1:{free_port()}"})
    command = version.python("-m", "etcdlite", *commandlines.arguments(flags))
    member = Daemon(command, data.with_suffix(".log"), version.tree)
    with member.running():
        member.wait_until(lambda: '"header"' in etcdctl(url, "get", "a", code=None), 120)
        yield url


def etcdctl(url: str, *arguments: str, code: int | None = 0) -> str:
    return run(["etcdctl", f"--endpoints={url}", "--write-out=json", *arguments], code=code, warnings=False)


def keys(url: str) -> list[Object]:
    """All keys with their values and revisions, except those that expire."""
    return [each for each in json.loads(etcdctl(url, "get", "--prefix", ""))["kvs"] if "lease" not in each]


@contextmanager
def apiserver(version: Version, etcd_url: str, folder: Path) -> Iterator[Api]:
    """Run an API server with the keys in the folder. As in `up`, today's code first renews what it must."""
    port = free_port()
    inventory = generate(folder, devserver.names(port, "worker-0"))
    flags = commandlines.apiserver(inventory.directory, port, [etcd_url])
    for name in (*LATER_FLAGS, "etcd-cafile", "etcd-certfile", "etcd-keyfile"):
        del flags[name]
    command = version.python("-m", "apiserver", *commandlines.arguments(flags))
    server = Daemon(command, folder / "apiserver.log", version.tree)
    with server.running():
        devserver.wait_ready(server, port, inventory, 120)
        with closing(Api.from_kubeconfig(inventory.admin_kubeconfig)) as api:
            yield api


def names(api: Api) -> set[str]:
    """The resource and the name of every object. Leases are left out, because a server removes old ones."""
    groups = [f"/apis/{group['preferredVersion']['groupVersion']}" for group in api.get("/apis")["groups"]]
    return {
        f"{resource['name']}/{each['metadata'].get('namespace', '')}/{each['metadata']['name']}"
        for group in ("/api/v1", *groups)
        for resource in api.get(group)["resources"]
        if "watch" in resource["verbs"] and resource["name"] != "leases"
        for each in api.get(f"{group}/{resource['name']}")["items"]
    }


def data_of(commit: str) -> Path:
    """A folder with a release's `pki`, `etcd` and `snapshot.db`. `served.json` has its responses."""
    code = "".join(
        Path(file).read_text() for file in (__file__, environments.__file__, commandlines.__file__)
    )
    return cache.entry(f"{commit}-data", code, partial(_store, commit))


def _store(commit: str, folder: Path) -> None:
    release = environments.built(commit)
    release.output("-c", KEYS, str(folder))
    scratch = folder / "scratch"  # so that `pki` stays as the release has written it
    shutil.copytree(folder / "pki", scratch / "pki")
    with etcd(release, folder / "etcd") as url:
        with apiserver(release, url, scratch) as api:
            served: Object = {"objects": {path: _create(api, path) for path in OBJECTS}}
            served["names"] = sorted(names(api))
        served["keys"] = keys(url)
        etcdctl(url, "snapshot", "save", str(folder / "snapshot.db"))
    (folder / "served.json").write_text(json.dumps(served))


def _create(api: Api, path: str) -> Object:
    collection, _, name = path.rpartition("/")
    poll(lambda: api.get(collection), 60, what=f"{collection} is served", ignoring=(APIError,))
    created: Object = api.request("POST", collection, {"metadata": {"name": name}, **OBJECTS[path]})
    return created
