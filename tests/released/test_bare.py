"""Today's code stops the bare hosts of a release, and starts them again with all their files."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from deploy.plan.state import State
from deploy.system import debs
from tests.bare import mistakes
from tests.bare.hosts import Hosts
from tests.e2e.cluster import without_selection
from tests.released.version import Version
from tests.support.needs import RELEASES

pytestmark = [pytest.mark.needs("root", "kubectl", "etcdctl"), pytest.mark.minutes(2)]

WITH_BARE_HOSTS = RELEASES[RELEASES.index("7acfdb7b") :]
FILES = " ".join(
    f"{folder}/mine" for folder in ("/etc", "/root", "/opt", "/usr/local/bin", "/var/lib", "/var/log")
)
IDENTITY = "cat /etc/machine-id /etc/hosts /etc/ssh/*.pub"
PULL = "curl -fsS https://registry.k8s.io/v2/pause/manifests/3.10"
GET = "eventually etcdctl get --print-value-only word"
VERSION = "/srv/downloads/controller/kube-apiserver --version"
RESTORE = """\
systemctl stop etcd
mv /var/lib/etcd /var/lib/etcd-old
/srv/downloads/client/etcdutl snapshot restore snapshot.db --data-dir /var/lib/etcd
systemctl start etcd"""


@pytest.mark.parametrize("release", WITH_BARE_HOSTS, indirect=True)
def test_a_reader_goes_on_with_all_files_data_and_snapshots(release: Version, tmp_path: Path) -> None:
    today = Hosts(State("bare-released", tmp_path / "state"))
    (tmp_path / "hardway").symlink_to(debs.SHARED.parent)  # the packages that today's set-up has downloaded
    then = replace(today, program=("env", f"XDG_CACHE_HOME={tmp_path}", *release.python("-m", "hardway")))
    try:
        then.must("up")
        for number in range(2, 8):
            then.chapter(number)
        assert str(release.tree) in then.sh("server", "cat /usr/local/bin/etcd")
        then.sh("server", "etcdctl put word saved; etcdctl snapshot save snapshot.db; etcdctl put word later")
        version = then.sh("server", VERSION)
        identity = then.sh("node-0", f"touch {FILES}; {IDENTITY}")

        if not release.is_current:
            refusal = without_selection(today.tool("status", code=1))
            assert "run `hardway bare down` and `hardway bare up`" in refusal
        today.must("down")
        today.must("up")
        # After an upgrade, the same script runs the new sources. Here those have another path.
        install = "install /srv/downloads/controller/etcd /usr/local/bin"
        today.sh("server", f"{install}; systemctl reset-failed etcd; systemctl restart etcd")

        assert today.sh("jumpbox", f"ssh node-0 'cat {FILES} && {IDENTITY}'") == identity
        assert int(today.sh("node-0", f"{PULL} > /dev/null; grep -c BEGIN /etc/ssl/certs/*.crt")) > 1
        assert today.sh("server", GET) == "later\n"
        assert today.sh("server", f"systemd-run --quiet --wait --pipe {VERSION}") == version
        mistakes.is_complete(today, 7)
        assert "leader" in today.tool("status", code=4)
        today.sh("server", RESTORE)
        assert today.sh("server", GET) == "saved\n"
    finally:
        today.must("clean")
