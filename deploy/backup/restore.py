"""Builds a cluster from a backup, before its first `up`. The whole backup file is verified first."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path

from apimachinery import strictpath
from deploy.advice import hardway
from deploy.backup import archive, building, fitting, images, migration
from deploy.backup.archive import BackupError, Content
from deploy.inventory import objects, replacement
from deploy.inventory.folders import Inventory
from deploy.inventory.volumes import format_names
from deploy.plan import folder, losses, sizes
from deploy.plan.state import State
from deploy.system.scratch import guarded
from deploy.topology import Topology
from ociimage.errors import BadImage


class ClusterExists(BackupError):
    """The backup is valid, but the state folder already has a cluster. The message says how to replace it."""


@contextlib.contextmanager
def unpacked(file: Path, state: State) -> Iterator[Content]:
    """Unpack, verify and convert a backup in a scratch folder inside the state folder.

    Raises BackupError or OSError.
    """
    state.make()
    replacement.finish(state)
    scratch = state.root / losses.RESTORING
    was_interrupted, had_cluster = strictpath.exists(scratch), folder.has_cluster(state.root)
    folder.remove(scratch)
    scratch.mkdir(mode=0o700)
    finished = False
    try:
        with guarded(scratch, unless=losses.READY, as_marker=True):
            yield migration.converted(archive.read(file, scratch))
        finished = True
    except OSError as error:
        if strictpath.exists(scratch / losses.READY):
            raise BackupError(
                f"{error}. The new cluster is complete; run `{hardway('up')}` to move it into place"
            ) from None
        raise
    except BadImage as error:
        raise BackupError(f"{file}: {error}") from None
    finally:
        if not strictpath.exists(scratch / losses.READY):  # otherwise the next command finishes the restore
            folder.remove(scratch)
            if not finished and (was_interrupted or (folder.has_cluster(state.root) and not had_cluster)):
                scratch.mkdir()  # the restore may be partial, so leave a marker for `up`


def into_local_cluster(
    file: Path,
    topology: Topology,
    state: State,
    *,
    stop_old: Callable[[], AbstractContextManager[object]] | None = None,
    choose: Callable[[Content], Topology] | None = None,
    record: Callable[[Path], None] = lambda root: None,
) -> list[str]:
    """Restore a local cluster, and return the summary lines for the user. Raises BackupError or OSError.

    The cluster is built in a staging folder and moved into place at the end, so a failure leaves no partial
    cluster. An existing cluster is replaced only if `stop_old` is given, a context manager that keeps the old
    cluster stopped. `choose` can select a topology other than `topology`, and `record` writes that topology's
    files to a folder.
    """
    with unpacked(file, state) as content:
        exists = folder.has_cluster(state.root)
        chosen = choose(content) if choose else topology
        made = fitting.fitted(content, chosen, images.inherited(chosen, state))
        sizes.refuse_too_many(chosen, made.original)
        if exists and stop_old is None:
            raise ClusterExists(_exists_already(file, topology, state))
        new = State(state.name, content.folder / "new")
        building.build(made, new)
        record(new.root)
        images.share(state.images, new.images)
        made.gone.extend(images.bring_back(content, made.topology, new.images, made.renamed))
        with stop_old() if exists and stop_old else contextlib.nullcontext():
            state.refuse_running()
            images.keep_pushed(state, new)  # only now can no further push arrive
            old = replacement.commit(state, new.root)
        kept = (
            [f"To return to the old cluster, see docs/backup.md. All its data and files are in {old}."]
            if old
            else []
        )
        return [*made.report(), *kept]


def _exists_already(file: Path, topology: Topology, state: State) -> str:
    found = Inventory.of(topology, state, objects.current(topology, state)).volumes
    titles = [volume.title for volume in found if volume.persistent is not None]
    return (
        f"restore: the backup is intact, but cluster {topology.name!r} already exists"
        + (f", with {format_names(titles)}" if titles else "")
        + f". Run `{hardway('restore --replace', file)}` to replace it and set its data aside"
    )
