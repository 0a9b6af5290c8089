"""Prints the state of the host it runs on as JSON: `python -m hardway.barecheck.probe NAME ADDRESS CLIENTS`.

The probe is read-only. CLIENTS is a directory with etcdctl, which the reader may not have installed yet.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from cryptography import x509

from apimachinery.leases import LEADER_LEASES
from deploy.access import unitstatus
from deploy.access.api import Api, APIError, Unreachable
from deploy.hosts import inspection
from hardway.barecheck import facts
from hardway.barecheck.facts import HOME, Host, Kubeconfig, Response, Unit
from hardway.probes.daemons import complaint
from pki import kubeconfig

MAX_TEXT = 64 * 1024
TIMEOUT = 30
FOLDERS = (
    HOME,
    facts.KUBERNETES,
    facts.KUBELET,
    facts.PROXY,
    facts.CNI_CONFIG,
    facts.CNI_BIN,
    "/usr/local/bin",
)
FILES = ("/etc/hosts", "/etc/containerd/config.toml", facts.USER_KUBECONFIG)
PROPERTIES = (
    *("LoadState", "ActiveState", "SubState", "UnitFileState", "NeedDaemonReload", "FragmentPath"),
    *("ExecStart", "ExecMainStartTimestampMonotonic", "NRestarts"),
)
IGNORED_LINE = re.compile(r"\.service:\d+: (Unknown key|Missing '=')")
REVIEWS = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
PATHS = {
    "leases": LEADER_LEASES,
    "nodes": "/api/v1/nodes",
    "pods": "/api/v1/namespaces/default/pods?labelSelector=app%3Dnginx",
    "secret": f"/api/v1/namespaces/default/secrets/{facts.SECRET}",
    "services": "/api/v1/namespaces/default/services",
    **{node: f"/api/v1/nodes/{node}/proxy/healthz" for node in facts.NODES},
}


def _run(*argv: str) -> Response:
    """Run a program, and return its output (parsed if it is JSON) or its error message."""
    try:
        done = subprocess.run(
            argv, capture_output=True, text=True, errors="replace", timeout=TIMEOUT, check=False
        )
    except subprocess.TimeoutExpired:
        return Response(error=f"no response within {TIMEOUT} s", body="")
    except OSError as error:
        return Response(error=str(error), body="")
    if done.returncode:
        return Response(error=done.stderr.strip().rpartition("\n")[2] or f"{argv[0]} failed", body="")
    with contextlib.suppress(ValueError):
        return Response(error="", body=json.loads(done.stdout))
    return Response(error="", body=done.stdout)


def _must(*argv: str) -> Any:
    """Run a program that should succeed whatever the reader has done, and return its output.

    Exits the probe if the program fails.
    """
    response = _run(*argv)
    if response["error"]:
        sys.exit(f"{argv[0]}: {response['error']}")
    return response["body"]


def _unit(name: str) -> Unit:
    shown = _must(*unitstatus.show_command([name], PROPERTIES))
    state = dict.fromkeys(PROPERTIES, "") | unitstatus.parse_properties(shown)
    argv = state.pop("ExecStart").partition("argv[]=")[2].partition(" ; ")[0].split()
    started = time.time() - time.monotonic() + int(state["ExecMainStartTimestampMonotonic"] or 0) / 1e6
    files = map(Path, [state["FragmentPath"], *facts.input_files(argv)])
    newer = [str(each) for each in files if each.is_file() and each.stat().st_ctime > started]
    # Some programs print their whole help text after an error, so the error may be far from the end.
    log = _run("journalctl", "--boot", "--output=cat", "--lines=500", f"_SYSTEMD_UNIT={name}.service")["body"]
    return Unit(
        state=state,
        argv=argv,
        complaint=complaint(str(log).splitlines(), has_exited=state["ActiveState"] != "active"),
        ignored=_ignored_line(name, Path(state["FragmentPath"])),
        age=time.time() - started,
        newer=newer,
    )


def _ignored_line(name: str, file: Path) -> str:
    """Return systemd's first warning about an ignored line since the unit file was last saved, or ""."""
    if not file.is_file():
        return ""
    since = f"--since=@{file.stat().st_ctime:.6f}"
    log = _run("journalctl", "--boot", "--output=cat", since, "_PID=1", f"UNIT={name}.service")["body"]
    return next((line for line in str(log).splitlines() if IGNORED_LINE.search(line)), "")[:400]


def _has_shim(containerd: Unit) -> bool:
    """Return True if containerd can find its runc shim, on the PATH or next to its own binary."""
    folders = [os.environ["PATH"], *(str(Path(program).parent) for program in containerd["argv"][:1])]
    return shutil.which(facts.SHIM, path=os.pathsep.join(folders)) is not None


def _kubeconfig(path: Path) -> Kubeconfig:
    try:
        found = kubeconfig.load(path)
    except OSError as error:
        return Kubeconfig(error=str(error), server="", ca="", certificate="", key="")
    pems = [(each or b"").decode(errors="replace") for each in (found.ca_pem, found.cert_pem, found.key_pem)]
    return Kubeconfig(error="", server=found.server, ca=pems[0], certificate=pems[1], key=pems[2])


def _paths(host: Host) -> Iterator[Path]:
    yield from map(Path, FILES)
    for folder in {host.folder, *FOLDERS}:
        yield from Path(folder).glob("[!.]*")
    yield from Path(host.folder).glob("downloads/*/*")
    for unit in host.units.values():
        yield from map(Path, [*unit["argv"][:1], *facts.input_files(unit["argv"])])


def _read_files(host: Host) -> None:
    for path in filter(Path.is_file, _paths(host)):
        with contextlib.suppress(OSError):
            host.executable[str(path)] = os.access(path, os.X_OK)
            if path.stat().st_size <= MAX_TEXT:
                host.texts[str(path)] = path.read_bytes().decode(errors="replace")
            if str(path).endswith(("kubeconfig", facts.USER_KUBECONFIG)):
                host.kubeconfigs[str(path)] = _kubeconfig(path)


def _access_review(host: Host) -> dict[str, object]:
    """Build the SubjectAccessReview that a kubelet sends to authorize a request from the API server."""
    pem = host.texts.get(facts.flag(host.units["kube-apiserver"], "kubelet-client-certificate"), "")
    subject = x509.Name([])
    with contextlib.suppress(ValueError):
        subject = x509.load_pem_x509_certificate(pem.encode()).subject
    users, groups = (
        [str(each.value) for each in subject.get_attributes_for_oid(oid)]
        for oid in (x509.NameOID.COMMON_NAME, x509.NameOID.ORGANIZATION_NAME)
    )
    wanted = {"verb": "get", "resource": "nodes", "subresource": "proxy"}
    spec = {
        "user": users[-1] if users else "system:anonymous",
        "groups": groups,
        "resourceAttributes": wanted,
    }
    return {"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec}


def _request(admin: str, path: str, body: object = None) -> Response:
    try:
        with contextlib.closing(Api.from_kubeconfig(Path(admin))) as api:
            api.timeout = TIMEOUT
            return Response(error="", body=api.request("POST" if body else "GET", path, body))
    except (APIError, Unreachable, OSError, ValueError) as error:
        return Response(error=str(error), body="")


def _ask(host: Host, clients: str) -> dict[str, Response]:
    """Query etcd and the API server, if they are running, and return the responses by query name."""
    found: dict[str, Response] = {}
    if host.units["etcd"]["state"]["ActiveState"] == "active":
        key = f"/registry/secrets/default/{facts.SECRET}"
        found["etcd"] = _run(f"{clients}/etcdctl", "get", key, "--write-out=json")
    if host.units["kube-apiserver"]["state"]["ActiveState"] == "active":
        moved = f"{facts.KUBERNETES}/admin.kubeconfig"
        admin = moved if moved in host.kubeconfigs else f"{HOME}/admin.kubeconfig"
        with ThreadPoolExecutor(len(PATHS)) as pool:
            responses = pool.map(lambda path: _request(admin, path), PATHS.values())
            found["access"] = _request(admin, REVIEWS, _access_review(host))
            found |= zip(PATHS, responses, strict=True)
        found["node port"] = _node_port(found["services"], found["pods"])
    return found


def _node_port(services: Response, pods: Response) -> Response:
    """Test a TCP connection to the nginx Service's node port, on the node that runs its pod."""
    try:
        (service,) = (each for each in services["body"]["items"] if each["metadata"]["name"] == "nginx")
        address = pods["body"]["items"][0]["status"]["hostIP"], service["spec"]["ports"][0]["nodePort"]
        socket.create_connection(address, timeout=3).close()
    except (LookupError, TypeError, ValueError, OSError) as error:
        return Response(error=str(error), body="")
    return Response(error="", body="")


def _working_folder() -> str:
    """Return the reader's working directory: the tutorial's default, or else one containing `downloads`."""
    others = (each.parent for pattern in ("*/downloads", "downloads") for each in Path(HOME).glob(pattern))
    return facts.FOLDER if Path(facts.FOLDER).is_dir() else str(next(others, facts.FOLDER))


def probe(name: str, address: str, clients: str) -> Host:
    """Collect this host's units, routes, sysctls and files, and on the server also API and etcd responses."""
    host = Host(name, address, socket.gethostname(), _working_folder() if name == facts.JUMPBOX else HOME)
    units = {facts.JUMPBOX: (), facts.SERVER: ("etcd", *facts.CONTROL_PLANE)}.get(name, facts.WORKER)
    host.units = {unit: _unit(unit) for unit in units}
    host.routes = {
        each["dst"]: each.get("gateway", "") for each in inspection.routes() if "table" not in each
    }
    host.sysctls = inspection.sysctls()
    _read_files(host)
    if name in facts.NODES:
        host.has_shim = _has_shim(host.units["containerd"])
    if name == facts.SERVER:
        host.responses = _ask(host, clients)
    return host


if __name__ == "__main__":
    print(json.dumps(dataclasses.asdict(probe(*sys.argv[1:]))))
