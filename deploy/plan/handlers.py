"""Generates containerd handlers, wrapper scripts and RuntimeClasses from the topology's `runtimeClasses`."""

from __future__ import annotations

import json
import shlex
from collections.abc import Mapping
from pathlib import PurePosixPath
from typing import Any

from deploy.topology import Handler

ADDON = "25-runtime-classes"
SCRIPTS = "/etc/containerd/handlers"
RUNC_SHIM = "io.containerd.runc.v2"
_TABLE = 'plugins."io.containerd.grpc.v1.cri".containerd.runtimes'
# runc's shim expects one process per container, which runsc only provides if it does not know about the pod.
# The shim also needs runc's exact error message for an exited container, or it never releases the container.
_GVISOR = r"""hide='s/([{,]")io[.]kubernetes[.]cri[.](container-type|sandbox-id)":/\1hardway.\2":/g' last=
for word; do
    if [ "$last" = --bundle ]; then
        sed -i -E "$hide" "$word/config.json"
    elif [ "$word" = kill ]; then
        said=$(COMMAND "$@" 2>&1) && exit
        echo "$said" | sed 's/sandbox is not running/container not running/' >&2
        exit 1
    fi
    last=$word
done
"""


def scripts(handlers: Mapping[str, Handler]) -> dict[str, str]:
    """Return wrapper scripts, keyed by path, that add the runtime flags that the shim cannot pass."""
    return {f"{SCRIPTS}/{name}": _script(handler) for name, handler in handlers.items() if handler.program}


def _script(handler: Handler) -> str:
    is_gvisor = PurePosixPath(handler.program).name == "runsc"
    # gVisor's own network stack would take the pod's address away from the next container.
    command = shlex.join([handler.program, *(["--network=host"] if is_gvisor else []), *handler.flags])
    before = _GVISOR.replace("COMMAND", command) if is_gvisor else ""
    return f'#!/bin/sh\n{before}exec {command} "$@"\n'


def tables(handlers: Mapping[str, Handler]) -> str:
    """Return the sections of containerd's config.toml that define the runtime handlers."""
    text = ""
    for name, handler in handlers.items():
        text += f"    [{_TABLE}.{name}]\n      runtime_type = {json.dumps(handler.shim or RUNC_SHIM)}\n\n"
        if handler.program:
            text += f'      [{_TABLE}.{name}.options]\n        BinaryName = "{SCRIPTS}/{name}"\n\n'
    return text


def program_of(handler: Handler) -> str:
    """Return the program that a node needs for a handler: its OCI runtime, or else its containerd shim."""
    return handler.program or f"containerd-shim-{'-'.join(handler.shim.split('.')[-2:])}"


def classes(handlers: Mapping[str, Handler]) -> list[dict[str, Any]]:
    """Return a RuntimeClass object for each handler."""
    labels = {"addonmanager.kubernetes.io/mode": "Reconcile"}
    return [
        {
            "apiVersion": "node.k8s.io/v1",
            "kind": "RuntimeClass",
            "metadata": {"name": name, "labels": dict(labels)},
            "handler": name,
        }
        for name in handlers
    ]
