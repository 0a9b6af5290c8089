"""SELinux labels of volumes: which volumes are mounted with a label, and which."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from componentbase import features
from kubelet.objects.payload import VolumeError
from kubelet.volumes.selinux import file_context, file_label, mount_label

DEFAULT = "system_u:object_r:container_file_t:s0"
LEVEL = {"level": "s0:c1,c2"}
LABEL = "system_u:object_r:container_file_t:s0:c1,c2"
ALONE = ("ReadWriteOncePod",)


def container(options: dict[str, str] | None = None, volume: str = "data") -> dict[str, Any]:
    context = {} if options is None else {"seLinuxOptions": options}
    return {"name": "c", "securityContext": context, "volumeMounts": [{"name": volume, "mountPath": "/d"}]}


def spec(*containers: dict[str, Any], **context: Any) -> dict[str, Any]:
    return {"containers": list(containers), "securityContext": context}


@pytest.mark.parametrize(
    ("of", "modes", "default", "label"),
    [
        (spec(container(), seLinuxOptions=LEVEL), ALONE, DEFAULT, LABEL),
        (spec(container(LEVEL)), ALONE, DEFAULT, LABEL),
        (spec(container(LEVEL), seLinuxOptions={"level": "s0:c9"}), ALONE, DEFAULT, LABEL),
        (spec(container(LEVEL), container()), ALONE, DEFAULT, LABEL),
        (spec(container(LEVEL), container({"level": "s0"}, "other")), ALONE, DEFAULT, LABEL),
        (spec(container(LEVEL)), ALONE, "", ""),  # no SELinux
        (spec(container(LEVEL)), ("ReadWriteOnce",), DEFAULT, LABEL),
        (spec(container()), ALONE, DEFAULT, ""),
        (spec(container({"type": "t"})), ALONE, DEFAULT, ""),  # the runtime chooses the level
        (spec(container(LEVEL), seLinuxChangePolicy="Recursive"), ALONE, DEFAULT, ""),
        (spec(container(LEVEL), seLinuxChangePolicy="MountOption"), ALONE, DEFAULT, LABEL),
    ],
)
def test_the_label_of_a_volume(of: dict[str, Any], modes: tuple[str, ...], default: str, label: str) -> None:
    assert mount_label(of, "data", modes, default) == label


def test_a_volume_cannot_have_two_labels() -> None:
    of = spec(container(LEVEL), container({"level": "s0"}))
    with features.configured(["SELinuxMount=false"]):
        assert mount_label(of, "data", ("ReadWriteOnce",), DEFAULT) == ""
    with pytest.raises(VolumeError, match=r"multiple SELinux labels found: .*:s0,system_u.*:s0:c1,c2"):
        mount_label(of, "data", ALONE, DEFAULT)


def test_role_and_type_of_a_process_are_not_those_of_its_files() -> None:
    options = {**LEVEL, "user": "u", "role": "r", "type": "t"}
    assert file_label(options, DEFAULT) == "u:object_r:container_file_t:s0:c1,c2"


@pytest.mark.parametrize(
    ("modes", "label"), [(ALONE, LABEL), (("ReadWriteOnce",), ""), (("ReadWriteOncePod", "ReadOnlyMany"), "")]
)
def test_before_1_37_only_the_volume_of_a_single_pod_has_a_label(modes: tuple[str, ...], label: str) -> None:
    with features.configured([], ["1.36"]):
        assert mount_label(spec(container(LEVEL)), "data", modes, DEFAULT) == label


def test_the_machines_label_is_read_from_its_policy(tmp_path: Path) -> None:
    enforce, contexts = tmp_path / "enforce", tmp_path / "mls" / "contexts"
    contexts.mkdir(parents=True)
    (tmp_path / "config").write_text("# comment\nSELINUX=enforcing\nSELINUXTYPE=mls\n")
    (contexts / "lxc_contexts").write_text(f'process = "p"\nfile = "{DEFAULT}"\n')
    assert file_context(tmp_path, enforce) == ""
    enforce.touch()
    assert file_context(tmp_path, enforce) == DEFAULT
