"""The whole cluster in one process, where any failure replays from its seed. See DESIGN.md."""
