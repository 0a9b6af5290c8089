"""The real kube-apiserver and kubelet judge 300 slips.

A daemon that refuses to start protects everything. So for a slip with which ours starts, the real one must
behave the same. A start of an API server is expensive, so each gets only a sample of the slips.
"""

from __future__ import annotations

import itertools
import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from kubelet.config import configz
from pki.selfsigned import ensure_pair
from tests.apiserver.devserver import OURS
from tests.real.slips import files, servers
from tests.real.slips.generator import Slip, generate
from tests.support.seeds import IS_LONG, sample

pytestmark = [pytest.mark.slow, pytest.mark.minutes(2), pytest.mark.timeout(900)]

SEED = 0
REFUSED = None if IS_LONG else 4  # how many of the slips that we refuse the real one gets
KUBELET_FIELDS = (
    "authentication",
    "authorization",
    "enableDebuggingHandlers",
    "podPidsLimit",
    "protectKernelDefaults",
    "readOnlyPort",
    "seccompDefault",
    "tlsMinVersion",
)


def accepted_and_refused(kind: str, folder: Path) -> tuple[list[Slip], list[Slip]]:
    accepted, refused = [], []
    for slip in generate(kind, SEED):
        try:
            files.read(kind, files.write(folder, kind, slip.text))
            accepted.append(slip)
        except files.REFUSALS:
            refused.append(slip)
    return accepted, refused


@pytest.fixture(scope="module")
def real(tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Server]:
    with servers.with_etcd(["kube-apiserver"], tmp_path_factory.mktemp("real")) as server:
        yield server


@pytest.mark.needs("kube-apiserver")
def test_where_our_api_server_starts_it_protects_the_same(real: servers.Server, tmp_path: Path) -> None:
    accepted = [accepted_and_refused(kind, tmp_path)[0] for kind in files.FLAGS]
    with servers.with_etcd(OURS, tmp_path) as ours:
        clean = ours.observe({})
        assert clean == real.observe({})
        assert clean["encrypted"] and clean["audit"]["privileged"] == "Request"
        assert (clean["anonymous version"], clean["privileged"], clean["exempt"]) == (401, 403, 201)
        # Each start has a slip in every file.
        differences = []
        for slips in sample(itertools.zip_longest(*accepted), 1):
            texts = {slip.kind: slip.text for slip in slips if slip}
            here, there = ours.observe(texts), real.observe(texts)
            if here != there or "refusal" in here:
                differences.append(f"{[str(slip) for slip in slips if slip]}: ours {here}, real {there}")
    assert not differences, "\n".join(differences)


@pytest.mark.needs("kube-apiserver")
@pytest.mark.parametrize("kind", files.FLAGS)
def test_the_real_api_server_refuses_what_ours_refuses(
    kind: str, real: servers.Server, tmp_path: Path
) -> None:
    _, refused = accepted_and_refused(kind, tmp_path)
    differences = []
    for slip in refused[:REFUSED]:
        seen = real.observe({kind: slip.text})
        if kind == "admission" and slip.line.strip() in ("- name: podSecurity", "- name:"):
            # Here we are stricter on purpose: Kubernetes skips the entry, and admits privileged pods.
            assert seen["privileged"] == 201
        elif "refusal" not in seen:
            differences.append(f"{slip}: {seen}")
    assert not differences, "\n".join(differences)


def settings_of_real_kubelet(path: Path) -> dict[str, Any] | None:
    """None if it refuses the file. A flag that lacks its lock file ends it before it changes the machine."""
    certificate, key = ensure_pair(path.parent / "kubelet", "kubelet", ("127.0.0.1",), ())
    shutil.copy(certificate, path.parent / "ca.pem")
    command = [str(shutil.which("kubelet")), f"--config={path}", "--exit-on-lock-contention", "--v=5"]
    command += ["--logging-format=json", f"--root-dir={path.parent}", f"--cert-dir={path.parent}"]
    command += [f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", "--fail-cgroupv1=false"]
    log = subprocess.run(command, capture_output=True, text=True, timeout=60, env={}, check=False).stderr
    if "no lock file specified" not in log:
        return None
    [line] = [
        line for line in log.splitlines() if re.search('"msg":"(Effective )?KubeletConfiguration"', line)
    ]
    entry = json.loads(line)
    return protections(entry.get("configuration") or yaml.safe_load(entry["config"]))


def protections(settings: dict[str, Any]) -> dict[str, Any]:
    """In lower case and without zero values: 1.34 logs the names of Go's fields, and 1.37 omits zeros."""
    lowered = json.loads(
        json.dumps(settings).lower(), object_hook=lambda fields: {k: v for k, v in fields.items() if v}
    )
    lowered.setdefault("tlsminversion", "versiontls12")
    return {name: lowered.get(name.lower()) for name in KUBELET_FIELDS}


@pytest.mark.needs("kubelet")
def test_the_kubelets_agree(tmp_path: Path) -> None:
    accepted, refused = accepted_and_refused("kubelet", tmp_path)
    assert accepted and refused
    for slip in accepted:
        path = files.write(tmp_path, "kubelet", slip.text)
        theirs = settings_of_real_kubelet(path)
        if slip.line.strip() == "clientCAFile: Ca.pem":
            assert theirs is None  # ours opens that file only when it starts its server
            continue
        assert theirs is not None, slip
        ours = configz.document(files.read("kubelet", path), "cgroupfs")
        assert protections(ours) == theirs, slip
    for slip in refused[:REFUSED]:
        theirs = settings_of_real_kubelet(files.write(tmp_path, "kubelet", slip.text))
        # The real one checks the mode only after the point where this test ends it.
        assert theirs is None or slip.line.strip() == "mode: webhook", slip
