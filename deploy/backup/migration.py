"""Converts an unpacked backup of an earlier release to today's format. The backup file is never changed.

| format | releases | differences from the next format |
| --- | --- | --- |
| 1 | 0.1.0 | has only about.json, the keys and the snapshot. It needs no SHA256SUMS |
| 2 | 0.1.0 to 0.6 | has no keys.json and no hostpaths/, and about.json does not list what is missing |
| 3 | 0.7 | has no pki.json, topology.yaml or files/. Instead, keys.json has the controllers' other keys |
| 4 | 0.8 and 0.9 | has no shared.tar, pulls.json or private images |
| 5 | 0.10 | about.json does not have the version of Kubernetes |

Today's backups can also lack each of these parts, so only the list of missing data and the version have to be
added. A backup names its version only if its topology does. Otherwise `fitting.py` chooses it.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from deploy import topology
from deploy.advice import hardway
from deploy.backup import archive, etcd, plan
from deploy.backup.archive import Content
from deploy.inventory import keys, objects
from deploy.inventory.volumes import format_names


def converted(content: Content) -> Content:
    """Return a verified backup in today's format. Raises BackupError or OSError."""
    about = content.about
    lacks = [*about.lacks, *_missing_data(content)] if about.format < 3 else about.lacks
    release = about.kubernetes
    if about.format < 6 and content.topology:
        release = topology.load(content.topology).kubernetes_version
    return replace(content, about=replace(about, format=archive.FORMAT, lacks=lacks, kubernetes=release))


def _missing_data(content: Content) -> Iterator[str]:
    """Describe what a backup of format 1 or 2 lacks, according to the objects in its snapshot."""
    values = etcd.values(content.snapshot)
    keyring = keys.Keyring((content.folder / keys.ENCRYPTION).read_bytes())
    stored = objects.decoded(values, keyring, tuple(objects.FOR_PLACEMENT))
    if archive.VOLUMES not in content.about.without:  # otherwise every restore lists them
        yield from plan.other_volumes(stored)
    if content.about.format == 1:
        used = plan.images_of_pods(stored)
        yield "loaded and pushed images" + (f"; pods use {format_names(used)}" if used else "")
        yield (
            f"add-ons from `{hardway('addons add')}`: their objects will be removed unless you add them again"
        )
    if unreadable := keyring.unreadable(values):
        yield f"a key that opens {format_names(unreadable)}"
