"""The fixtures that several files of this folder use."""

from tests.deploy.backup.oldcluster import old

__all__ = ["old"]
