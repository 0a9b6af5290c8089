"""The action's scripts install Hardway, start a cluster, and clean up without harming another context."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from random import Random
from typing import Any
from urllib.parse import parse_qsl

import pytest
import yaml

from componentbase import version
from tests.hardway.kind.sudouser import SudoUser, created
from tests.support.needs import ROOT
from tests.support.ports import free_port

pytestmark = [pytest.mark.cluster, pytest.mark.needs("root", "node", "npm"), pytest.mark.timeout(900)]
WORK = {"contexts": [{"name": "work", "context": {"cluster": "work"}}], "current-context": "work"}
FILES = ("PATH", "ENV", "STATE", "OUTPUT")
KEPT = ("PIP_", "SSL_CERT_", "NODE_EXTRA_CA_CERTS", "NPM_CONFIG_", "HARDWAY_")  # the mirrors of this machine
CALLS, TOKEN = "/twirp/github.actions.results.api.v1.CacheService/", "token-of-the-job"


class CacheService(BaseHTTPRequestHandler):
    """Speaks version 2 of the cache protocol, as hosted runners do: Twirp calls, and Azure's block blobs."""

    def __init__(self, folder: Path, *arguments: Any) -> None:
        self.folder = folder
        super().__init__(*arguments)

    def respond(self, body: bytes, status: int = 200) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def body(self) -> bytes:
        return self.rfile.read(int(self.headers["Content-Length"]))

    def blob(self, name: str) -> Path:
        return self.folder / name.rpartition("/")[2]

    def do_POST(self) -> None:
        request, call = json.loads(self.body()), self.path.removeprefix(CALLS)
        name = f"{request['key']}-{request['version']}"
        url = f"http://{self.headers['Host']}/account/container/{name}"
        if self.headers["Authorization"] != f"Bearer {TOKEN}":
            self.respond(b'{"code": "unauthenticated", "msg": "wrong token"}', 401)
            return
        if call == "CreateCacheEntry":
            response = {"ok": True, "signed_upload_url": f"{url}.part"}
        elif call == "FinalizeCacheEntryUpload":
            size = self.blob(f"{name}.part").rename(self.blob(name)).stat().st_size
            response = {"ok": size == int(request["size_bytes"]), "entry_id": "1"}
        else:
            assert call == "GetCacheEntryDownloadURL"
            response = {
                "ok": self.blob(name).exists(),
                "signed_download_url": url,
                "matched_key": request["key"],
            }
        self.respond(json.dumps(response).encode())

    def do_PUT(self) -> None:
        path, _, query = self.path.partition("?")
        options, data = dict(parse_qsl(query)), self.body()
        if options.get("comp") == "blocklist":  # above 128 MiB
            blocks = re.findall(b"<Latest>(.*?)<", data)
            data = b"".join(self.blob(each.hex()).read_bytes() for each in blocks)
        self.blob(options.get("blockid", "").encode().hex() or path).write_bytes(data)
        self.respond(b"", 201)

    def do_GET(self) -> None:
        self.respond(self.blob(self.path).read_bytes())


@pytest.fixture
def runner(tmp_path: Path) -> Iterator[dict[str, str]]:
    """The variables with which a hosted runner starts an action, for a cache service on loopback."""
    (entries := tmp_path / "entries").mkdir()
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(CacheService, entries)) as server:
        threading.Thread(target=server.serve_forever).start()
        yield {
            "ACTIONS_CACHE_SERVICE_V2": "true",
            "ACTIONS_RESULTS_URL": f"http://127.0.0.1:{server.server_port}/",
            "ACTIONS_RUNTIME_TOKEN": TOKEN,
            "GITHUB_WORKSPACE": str(tmp_path),
            "RUNNER_TOOL_CACHE": str(tmp_path / "tools"),
            "RUNNER_TEMP": str(tmp_path),
        }
        server.shutdown()


@pytest.fixture
def sudo_user(tmp_path: Path) -> Iterator[SudoUser]:
    with created(tmp_path) as user:
        yield user


def test_the_cache_returns_a_folder_unchanged_and_never_marks_a_part_as_complete(
    tmp_path: Path, runner: dict[str, str]
) -> None:
    folder, content = tmp_path / "tools/0123", Random(0).randbytes(1 << 20)

    def cache(call: str) -> None:
        command = ["bash", ROOT / ".github/action/cache.sh", call, folder]
        subprocess.run(command, env=os.environ | runner, check=True, timeout=300)

    folder.mkdir(parents=True)
    (folder / "complete").touch()
    (folder / "program").write_bytes(content)
    (folder / "program").chmod(0o755)
    (folder / "link").symlink_to("program")
    cache("saveCache")
    shutil.rmtree(folder)
    cache("restoreCache")
    assert (folder / "complete").exists() and (folder / "link").readlink() == Path("program")
    assert (folder / "program").read_bytes() == content and os.access(folder / "program", os.X_OK)

    [entry] = (tmp_path / "entries").iterdir()
    os.truncate(entry, entry.stat().st_size // 2)
    cache("restoreCache")
    assert not (folder / "complete").exists()


class Job:
    """Runs the steps of a job as an ordinary user, and passes their results on as a runner does."""

    def __init__(self, user: SudoUser, runner: dict[str, str], **inputs: str) -> None:
        self.user, self.folder = user, user.home
        declared = yaml.safe_load((ROOT / "action.yml").read_text())["inputs"]
        inputs = {key: each.get("default", "") for key, each in declared.items()} | inputs
        self.inputs = {f"INPUT_{key.upper()}": value for key, value in inputs.items()}
        self.environment = {
            **{name: value for name, value in os.environ.items() if name.startswith(KEPT)},
            **{f"GITHUB_{file}": str(self.folder / file) for file in FILES},
            **runner,
            "PATH": os.pathsep.join(
                [
                    f"{sys.base_prefix}/bin",
                    *(each for each in os.get_exec_path() if not each.startswith(sys.prefix)),
                ]
            ),
        }
        # pip builds in the action's folder, which belongs to the runner's user.
        files = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT)
        copy = ["xargs", "-0", "cp", "--parents", "-t", str(self.folder / "action")]
        (self.folder / "action").mkdir()
        subprocess.run(copy, input=files, cwd=ROOT, check=True)
        subprocess.run(["chown", "-R", f"{user.uid}:{user.uid}", self.folder / "action"], check=True)
        self.step(f"touch {' '.join(FILES)}")

    def written(self, file: str) -> dict[str, str]:
        return dict(line.split("=", 1) for line in (self.folder / file).read_text().splitlines())

    def step(self, script: str, **variables: str) -> str:
        try:
            return self.user.run(script, self.environment | variables)
        finally:
            added = (self.folder / "PATH").read_text().split()
            self.environment |= self.written("ENV") | {"PATH": ":".join([*added, self.environment["PATH"]])}

    def action(self, script: str, **variables: str) -> str:
        saved = {f"STATE_{key}": value for key, value in self.written("STATE").items()}
        return self.step(f"node action/.github/action/{script}", **self.inputs | saved | variables)


def test_a_job_of_an_ordinary_user_gets_its_cluster_and_its_logs_and_leaves_nothing(
    tmp_path: Path, runner: dict[str, str], sudo_user: SudoUser
) -> None:
    name, registry, config = f"action-{os.getpid()}", f"localhost:{free_port()}", tmp_path / "config"
    inputs = {"registry": "true", "registry_port": registry.partition(":")[2], "cloud_provider": "true"}
    job = Job(sudo_user, runner, cluster_name=name, job_status="failure", **inputs)
    job.environment |= {"KUBECONFIG": str(config), "HARDWAY_OUTSIDE": "none", version.VARIABLE: "1.34"}
    job.step(f"echo '{json.dumps(WORK)}' > config; cp -a action fresh")
    job.action("start.js", INPUT_INSTALL_ONLY="true")
    assert " hardway" in job.step("kind version")
    locked = (ROOT / "requirements.lock").read_text().lower()
    installed = job.step("tools/hardway/*/bin/pip list --format=freeze --exclude=hardway").split()
    assert [each for each in installed if f"{each.lower().replace('_', '-')} " not in locked] == []

    job.step("rm -r tools action; mv fresh action")
    try:
        job.action("start.js", PIP_NO_INDEX="1")  # only the cache can serve it
        assert job.step("kubectl get nodes -o name") == f"node/{name}-control-plane\n"
        assert json.loads(job.step("kubectl get --raw /version"))["minor"] == "34"
        assert job.written("OUTPUT") == {"LOCAL_REGISTRY": registry}
        assert job.step(f"curl -fsS --noproxy '*' {registry}/v2/") == "{}"
        job.step("kubectl create service loadbalancer lonely --tcp=8080")
        job.step("kubectl wait service/lonely --for=jsonpath={.status.loadBalancer.ingress}")
    finally:
        output = job.action("stop.js")
    assert "Service default/lonely" in output
    assert (tmp_path / "hardway-logs/pods.json").stat().st_uid == config.stat().st_uid == sudo_user.uid
    assert job.step("kind get clusters") == ""
    assert yaml.safe_load(config.read_text())["contexts"] == WORK["contexts"]


def test_sudo_loses_neither_the_shells_kubeconfig_nor_a_piped_configuration(sudo_user: SudoUser) -> None:
    kind, variables = Path(sys.prefix, "bin/hardway-kind"), {"PATH": os.environ["PATH"]}
    sudo_user.run("echo '{contexts: [{name: kind-absent}], current-context: kind-absent}' > mine", variables)
    sudo_user.run(f"export KUBECONFIG=$PWD/mine; sudo {kind} delete cluster --name absent", variables)
    assert "kind-absent" not in (sudo_user.home / "mine").read_text()
    output = sudo_user.run(
        f"! HARDWAY_USE_SUDO=true {kind} create cluster --config <(echo apiVersion: piped) 2>&1", variables
    )
    assert "continuing with sudo" in output and "piped" in output
