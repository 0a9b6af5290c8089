"""The storage version migrator (KEP-4192)."""

from controllers.storagemigration.controller import StorageVersionMigrator

__all__ = ["StorageVersionMigrator"]
