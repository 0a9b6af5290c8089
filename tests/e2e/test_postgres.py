"""PostgreSQL under Patroni survives every command that disrupts a cluster, and loses no acknowledged row.

The database and its writers are those of docs/postgres.md. The disruptions share them, and each one ends
with `Database.check`. None of them repairs anything.
"""

from __future__ import annotations

import json
import secrets
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from deploy.images.oci import write_archive
from tests.e2e.cluster import Cluster, eventually, run
from tests.e2e.postgres import MANIFESTS, MEMBERS, WRITERS, Database
from tests.programs import images
from tests.support.seeds import sample

pytestmark = [
    pytest.mark.minutes(5),
    pytest.mark.needs("containerd", "patroni-image"),
    pytest.mark.timeout(1200),
]

DATABASE = str(MANIFESTS / "database.yaml")
# Writes stop while the primary changes, and reads while no replica is ready.
CHAOS_CONFIG = """
version: 1
outages:
- {object: Service postgres, upTo: 2m}
- {object: Service postgres-replicas, upTo: 2m}
"""


def password_secret() -> str:
    """Return the manifest of the database's Secret, with a random password."""
    data = {"password": secrets.token_hex(16)}
    return json.dumps(
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "postgres"}, "stringData": data}
    )


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """A cluster without a topology file of the user's, because `worker remove` refuses those."""
    with tempfile.TemporaryDirectory(prefix="hardway-patroni-") as folder:
        state = Path(folder, "state")
        made = Cluster(state / "topology.yaml", state)
        size = ["--controllers", "1", "--workers", "3"]
        try:
            run(
                [sys.executable, "-m", "hardway", "--name=patroni", f"--state={state}", "up", *size],
                timeout=600,
            )
            yield made
        finally:
            if made.topology.exists():
                made.hardway("clean")


@pytest.fixture(scope="module")
def database(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Database:
    archive = tmp_path_factory.mktemp("image") / "patroni.tar"
    write_archive([images.patroni()], archive)
    cluster.hardway("load", str(archive))
    cluster.kubectl("apply", "-f", "-", stdin=password_secret())
    cluster.kubectl("apply", "-f", DATABASE, "-f", str(MANIFESTS / "writers.yaml"))
    started = Database(cluster)
    started.check()
    workers = started.workers()
    assert len({workers[member] for member in MEMBERS}) == 3, workers
    return started


@pytest.fixture(autouse=True)
def _logs_of_pods(cluster: Cluster) -> Iterator[None]:
    """Print the pods and the end of their logs, which pytest shows if the test fails."""
    yield
    print(cluster.kubectl("get", "pods", "-o", "wide", "-L", "role", code=None))
    print(cluster.kubectl("logs", "-l", "app", "--prefix", "--tail=40", "--ignore-errors", code=None))


def failover(cluster: Cluster, database: Database) -> None:
    old_primary = database.primary()
    cluster.kubectl("delete", "pod", old_primary)
    database.wait_for_failover(old_primary)
    database.check()


def drain_of_the_primarys_worker(cluster: Cluster, database: Database) -> None:
    old_primary, workers = database.primary(), database.workers()
    drained = workers[old_primary]
    cluster.kubectl("drain", drained, "--ignore-daemonsets", "--delete-emptydir-data", timeout=300)
    try:
        database.wait_for_failover(old_primary)
        database.wait_for_writes([writer for writer in WRITERS if workers[writer] != drained])
    finally:
        cluster.kubectl("uncordon", drained)
    database.check()


def power_off_of_the_primarys_worker(cluster: Cluster, database: Database) -> None:
    old_primary, workers = database.primary(), database.workers()
    lost = workers[old_primary]
    cluster.hardway("chaos", "power-off", lost, "--detach")
    try:
        database.wait_for_failover(old_primary)
        database.wait_for_writes([writer for writer in WRITERS if workers[writer] != lost])
    finally:
        cluster.hardway("chaos", "undo")
    database.check()


def start_with_the_address_of_another_member(cluster: Cluster, database: Database) -> None:
    """When a worker restarts, its pods can swap addresses, but they keep the annotations that Patroni wrote.

    The swap is a matter of chance, so this writes the primary's address into a pod that has not started.
    """
    primary = database.primary()
    replica = next(member for member in MEMBERS if member != primary)
    worker = database.workers()[replica]
    status = json.loads(cluster.get("pod", primary)["metadata"]["annotations"]["status"])
    stale = {"api_url": status["api_url"], "conn_url": status["conn_url"], "state": "stopped"}
    cluster.kubectl("cordon", worker)
    try:
        cluster.kubectl("delete", "pod", replica)
        eventually("a pending pod", lambda: database.workers()[replica] == "")
        cluster.kubectl("annotate", "pod", replica, f"status={json.dumps(stale)}")
    finally:
        cluster.kubectl("uncordon", worker)
    database.check()


def chaos_run(cluster: Cluster, database: Database) -> None:
    """The run refuses objects that exist, so it installs a second database in another namespace."""
    folder = cluster.state.parent
    (folder / "secret.json").write_text(password_secret())
    (folder / "chaos.yaml").write_text(CHAOS_CONFIG)
    files = ["-f", DATABASE, "-f", str(folder / "secret.json"), "--config", str(folder / "chaos.yaml")]
    options = ["-n", "copy", "-o", "json"]
    output = cluster.hardway("chaos", "run", "maintenance", *files, *options, timeout=900)
    print(output)
    [result] = json.JSONDecoder().raw_decode(output)[0]["runs"]
    assert (result["findings"], result["notJudged"], result["recovered"]) == ([], [], True)
    served = {port["object"]["name"] for port in result["services"] if port["requests"] > port["lost"]}
    assert served == {"postgres", "postgres-replicas"}
    database.check()


def backup_under_load_and_restore(cluster: Cluster, database: Database) -> None:
    """The writers' records are in the backup too. They must not be ahead of the restored database."""
    backup = str(cluster.state.with_name("backup.tar"))
    print(cluster.hardway("backup", backup))
    acknowledged_before = database.acknowledged
    database.check()
    database.sql(database.primary(), "CREATE TABLE after_the_backup ()")

    print(cluster.hardway("restore", "--replace", backup))
    print(cluster.hardway("up", timeout=600))
    database.acknowledged = acknowledged_before
    database.check()
    assert database.sql(database.primary(), "SELECT to_regclass('after_the_backup') IS NULL") == ["t"]


def removal_of_the_primarys_worker(cluster: Cluster, database: Database) -> None:
    removed = database.workers()[database.primary()]
    print(cluster.hardway("worker", "remove", removed, timeout=600))
    database.check()
    assert removed not in database.workers().values()


def down_and_up(cluster: Cluster, database: Database) -> None:
    print(cluster.hardway("down"))
    print(cluster.hardway("up", timeout=600))
    database.check()


DISRUPTIONS = (
    failover,
    drain_of_the_primarys_worker,
    power_off_of_the_primarys_worker,
    start_with_the_address_of_another_member,
    chaos_run,
    backup_under_load_and_restore,
    removal_of_the_primarys_worker,
    down_and_up,
)


@pytest.mark.parametrize("disruption", sample(DISRUPTIONS, 2))
def test_no_row_is_lost(
    cluster: Cluster, database: Database, disruption: Callable[[Cluster, Database], None]
) -> None:
    disruption(cluster, database)
