"""Reads a sandbox's network namespace from its verbose status. CRI has no field for it. Pure."""

from __future__ import annotations

import orjson

from kubelet.cri.pb import api_pb2 as pb


def network_namespace(response: pb.PodSandboxStatusResponse) -> str:
    """Return the path of the namespace, or "" if it is the host's."""
    info = orjson.loads(response.info.get("info") or b"{}")
    spaces = ((info.get("runtimeSpec") or {}).get("linux") or {}).get("namespaces") or []
    own = next((space for space in spaces if space.get("type") == "network"), None)
    if own is None:
        return ""
    return str(own.get("path") or f"/proc/{info.get('pid')}/ns/net")
