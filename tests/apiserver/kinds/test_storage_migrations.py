"""StorageVersionMigrations."""

import pytest

from apimachinery.objects import Object
from tests.apiserver.harness import Harness, run
from tests.apiserver.kinds.helpers import cells, kind_of, made
from tests.apiserver.kinds.writes import refused

KIND = kind_of("storagemigration.k8s.io", "storageversionmigrations")


def migration(*true: str, version: str = "", resource: str = "widgets", group: str = "a.b") -> Object:
    fields = {"status": "True", "reason": "R", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"}
    status = {"resourceVersion": version, "conditions": [{"type": name, **fields} for name in true]}
    return made(KIND, spec={"resource": {"resource": resource, "group": group}}, status=status)


@pytest.mark.parametrize(
    ("new", "old", "causes"),
    [
        (migration(group=""), None, ""),
        (migration(resource=""), None, "spec.resource.resource Required"),
        (
            migration(resource="1st", group="A"),
            None,
            "spec.resource.group Invalid, spec.resource.resource Invalid",
        ),
        (migration(resource="others"), migration(), "spec Invalid"),
    ],
)
def test_the_spec(new: Object, old: Object | None, causes: str) -> None:
    assert refused(new, old, below="") == causes


@pytest.mark.parametrize(
    ("new", "old", "causes"),
    [
        (migration("Running", "Failed", version="10"), migration("Running"), ""),
        (migration(version="010"), migration(), "resourceVersion Invalid"),
        (migration(version="11"), migration(version="10"), "resourceVersion Invalid"),
        (migration("Succeeded", "Failed"), migration(), "conditions Invalid"),
        (migration(), migration("Succeeded"), "conditions Invalid"),
        (migration(), migration("Failed"), "conditions Invalid"),
        (migration("no name"), migration(), "conditions[0].type Invalid"),
    ],
)
def test_the_status(new: Object, old: Object, causes: str) -> None:
    assert refused(new, old, below="status", status=True) == causes


@pytest.mark.parametrize(("true", "shown"), [("Other", "Unknown"), ("Running Failed Other", "Failed")])
def test_the_table_shows_the_last_true_condition(true: str, shown: str) -> None:
    assert cells(KIND, migration(*true.split())) == {"Name": "x", "Resource": "widgets.a.b", "Status": shown}


@pytest.mark.medium
@pytest.mark.parametrize(("version", "code"), [("1.36", 404), ("1.37", 200)])
def test_the_kind_and_the_role_are_new(version: str, code: int) -> None:
    role = "rbac.authorization.k8s.io/v1/clusterroles/system:controller:storage-version-migrator-controller"

    async def test(api: Harness) -> None:
        for path in (KIND.group, f"{KIND.api_version}/{KIND.resource}", role):
            assert (await api.call("GET", f"/apis/{path}")).status_code == code, path

    run(test, f"--emulated-version={version}")
