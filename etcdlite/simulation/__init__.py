"""Simulates Raft alone, under random faults. The tests and the exercises about Raft run it; etcd does not."""
