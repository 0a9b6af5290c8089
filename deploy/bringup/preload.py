"""Imports the daemons before forking, so that all forked processes share their memory."""

from __future__ import annotations

import codecs
import contextlib
import gc
import importlib
import os
import ssl
import sys
from collections.abc import Iterable

from deploy.system import sources

# Modules that a daemon imports lazily at run time. They are also imported before the fork, so that a running
# daemon does not mix old and new code after the sources change.
LATER = {
    "apiserver": (
        "apiserver.auth.pb.externaljwt_pb2",
        "componentbase.http.client",
        "componentbase.streams.websocket",
        "httpx",
    ),
    "controllers": ("pki.selfsigned",),
    "controllers.addons": ("pki.selfsigned",),
    # Dependencies of httpx, which API servers also use.
    "metricsserver": ("httpcore", "anyio._backends._asyncio"),
    "kubelet": (
        "kubelet.simulated.nodes",
        "kubelet.embedded.registry",
        "kubelet.server.app",
        "kubelet.stoppods",  # for `down`, which has the supervisor fork it
        "httpcore",
        "anyio._backends._asyncio",
    ),
}
LATER_IN_ALL = ("pki.kubeconfig",)
LATER_WITH_TRACING = ("componentbase.tracing.sdk",)  # it is large, so clusters without tracing skip it
# Numeric libraries start one thread per core when they are imported, but a parent that forks must be
# single-threaded.
SINGLE_THREAD = dict.fromkeys(("OPENBLAS_NUM_THREADS", "OMP_NUM_THREADS", "MKL_NUM_THREADS"), "1")


def import_daemons(packages: Iterable[str], *, tracing: bool) -> list[str]:
    """Import the daemons and their lazy imports. Returns an error message for each daemon that fails."""
    os.environ.update({name: value for name, value in SINGLE_THREAD.items() if name not in os.environ})
    sources.at_import()  # first, so that an edit made during the imports is detected
    problems = []
    common = (*LATER_IN_ALL, *(LATER_WITH_TRACING if tracing else ()))
    gc.disable()  # imports create many objects and little garbage
    for package in packages:
        try:
            for module in (f"{package}.app", *LATER.get(package, ()), *common):
                importlib.import_module(module)
        except Exception as error:
            problems.append(f"{package} cannot be imported: {type(error).__name__}: {error}")
    _prepare_libraries()
    gc.freeze()  # a collection in a forked process would copy the shared pages
    gc.enable()
    return problems


def _prepare_libraries() -> None:
    """Initialize libraries before the fork, so that each daemon need not do so on its first connection."""
    ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # OpenSSL loads its algorithms; the context is dropped at once
    for codec in ("idna", "ascii", "utf-8-sig"):
        codecs.lookup(codec)
    importlib.import_module("uvicorn.lifespan.off")
    if (table := sys.modules.get("apimachinery.schema.table")) is not None:
        with contextlib.suppress(FileNotFoundError):  # the daemon that needs the file reports the error
            table.load()
