"""Reads and writes files of bbolt, the database of the real etcd. Both work as streams."""
