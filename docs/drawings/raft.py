"""A write through Raft, as a sequence diagram."""

from __future__ import annotations

from componentbase import wellknown
from docs.drawings.canvas import DOTTED, NEW, Box, Canvas
from docs.drawings.cluster import CONTROLLERS

CLIENT, LEADER, FOLLOWER, SLOW = 80, 290, 500, 675  # the places of their time lines


def raft_write() -> Canvas:
    canvas = Canvas("A write is acknowledged when two of three members have it on disk", 420)
    canvas.part(Box(CLIENT - 70, 10, 140, 44), "client", "the API server")
    roles = ((LEADER, "leader"), (FOLLOWER, "follower"), (SLOW, "slow follower"))
    for (x, role), host in zip(roles, CONTROLLERS, strict=True):
        canvas.part(Box(x - 75, 10, 150, 44), role, f"etcd on {host.name}")
    for x in (CLIENT, LEADER, FOLLOWER, SLOW):
        canvas.line((x, 54), (x, 366), look=DOTTED)

    def message(start: int, end: int, y: int, words: str) -> None:
        canvas.arrow((start, y), (end, y))
        canvas.text(((start + end) / 2, y - 12), words)

    def on_disk(x: int, y: int, words: str) -> None:
        canvas.file(Box(x - 75, y, 150, 28), words)

    message(CLIENT, LEADER, 90, f"1. put a key (port {wellknown.ETCD_PORT})")
    message(LEADER, FOLLOWER, 120, f"2. append it (port {wellknown.ETCD_PEER_PORT})")
    canvas.arrow((LEADER, 134), (FOLLOWER + 90, 134), (SLOW, 318))
    on_disk(LEADER, 152, "3. log entry on disk")
    on_disk(FOLLOWER, 152, "3. log entry on disk")
    message(FOLLOWER, LEADER, 218, "4. I have it")
    canvas.part(Box(LEADER - 110, 234, 220, 44), "5. committed", "two of three are a majority", look=NEW)
    message(LEADER, CLIENT, 314, "6. OK")
    message(LEADER, FOLLOWER, 330, "7. it is committed")
    on_disk(SLOW, 320, "catches up later")
    canvas.text((380, 384), "Time runs downwards. Any member can be the leader.", "note")
    canvas.text(
        (380, 402), "Any two majorities share a member, so every later leader has this write.", "note"
    )
    return canvas
