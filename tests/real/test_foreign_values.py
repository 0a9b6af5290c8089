"""The real API server confirms what `tests/apiserver/storage/foreignvalues.py` expects."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.apiserver.extensions.crds import CRDS
from tests.apiserver.storage.foreignvalues import CASES, CRD, PEARS
from tests.e2e.cluster import eventually
from tests.real import servers

pytestmark = pytest.mark.needs("kube-apiserver", "etcdctl")


def test_the_real_server_serves_each_value_as_expected(tmp_path: Path) -> None:
    served = {}
    with servers.real(tmp_path) as real, servers.client_of(real.admin) as client:
        client.post(CRDS, json=CRD).raise_for_status()
        eventually("the CRD is served", lambda: client.get(PEARS).is_success)
        for name, case in CASES.items():
            put = [*servers.etcdctl(real), "put", case.key]
            subprocess.run(put, input=case.value, check=True, timeout=60)
            served[name] = case.fields_of(client.get(case.path).raise_for_status().json())
    assert served == {name: case.expected for name, case in CASES.items()}
