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

from tests.support.needs import ROOT

pytestmark = [pytest.mark.install, pytest.mark.needs("root", "node", "npm"), pytest.mark.timeout(900)]
WORK = {"contexts": [{"name": "work", "context": {"cluster": "work"}}], "current-context": "work"}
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


def test_a_failed_job_on_a_new_runner_uses_the_cache_gets_its_logs_and_leaves_no_cluster(
    tmp_path: Path, runner: dict[str, str]
) -> None:
    name, config = f"action-{os.getpid()}", tmp_path / "config"
    config.write_text(json.dumps(WORK))
    inputs = yaml.safe_load((ROOT / "action.yml").read_text())["inputs"]
    environment = os.environ | {
        **{f"INPUT_{key.upper()}": each.get("default", "") for key, each in inputs.items()},
        **{f"GITHUB_{file}": str(tmp_path / file) for file in ("PATH", "ENV", "STATE")},
        "INPUT_CLUSTER_NAME": name,
        "INPUT_JOB_STATUS": "failure",
        **runner,
        "XDG_STATE_HOME": str(tmp_path / "state"),
        "KUBECONFIG": str(config),
        "HARDWAY_OUTSIDE": "none",
        "PATH": os.pathsep.join(each for each in os.get_exec_path() if not each.startswith(sys.prefix)),
    }

    def run(*command: object) -> str:
        return subprocess.check_output(
            list(map(str, command)), env=environment, cwd=tmp_path, text=True, timeout=800
        )

    (tmp_path / "STATE").touch()
    run("env", "INPUT_INSTALL_ONLY=true", "node", ROOT / ".github/action/start.js")
    shutil.rmtree(tmp_path / "tools")
    (tmp_path / "PATH").unlink()
    try:
        run("env", "PIP_NO_INDEX=1", "node", ROOT / ".github/action/start.js")  # only the cache can serve it
        environment["PATH"] = f"{(tmp_path / 'PATH').read_text().strip()}:{environment['PATH']}"
        assert run("kubectl", "get", "nodes", "-o", "name") == f"node/{name}-control-plane\n"
        run("kubectl", "create", "service", "clusterip", "lonely", "--tcp=80")
    finally:
        saved = (line.partition("=") for line in (tmp_path / "STATE").read_text().splitlines())
        environment |= {f"STATE_{key}": value for key, _, value in saved}
        output = run("node", ROOT / ".github/action/stop.js")
    assert "Service default/lonely" in output and (tmp_path / "hardway-logs/pods.json").exists()
    assert run("hardway-kind", "get", "clusters") == ""
    assert yaml.safe_load(config.read_text())["contexts"] == WORK["contexts"]
