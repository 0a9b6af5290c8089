"""The audit of a server, from its flags."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from functools import partial
from typing import Any

from apiserver.registry.webhookclient import CALL_SECONDS
from apiserver.registry.webhookconnections import WebhookConnections
from apiserver.rest import auditpolicy
from apiserver.rest.audit import Audit
from apiserver.rest.auditbackends import (
    AT_ONCE,
    Backend,
    Batches,
    Batching,
    Every,
    LogLines,
    Tolerant,
    Truncated,
    Webhook,
)
from apiserver.rest.auditlog import AuditLog
from componentbase import tasks
from componentbase.flags import Values
from kubeclient.transport import from_kubeconfig, open_transport


class Auditing:
    """The audit, its queues and its connections. `run` must run while requests are served."""

    def __init__(self, values: Values) -> None:
        """Raises PolicyError, KubeconfigError, OSError, ValueError."""
        self._queues: list[Batches] = []
        self._closing = contextlib.AsyncExitStack()
        backends = []
        if values.audit_log_path:
            log = AuditLog(
                values.audit_log_path,
                megabytes=values.audit_log_maxsize,
                backups=values.audit_log_maxbackup,
                days=values.audit_log_maxage,
                compress=values.audit_log_compress,
            )
            self._closing.push_async_callback(asyncio.to_thread, log.close)
            backends.append(self._limited("log", LogLines(log.write, values.audit_log_format), values))
        if values.audit_webhook_config_file:
            target = from_kubeconfig(values.audit_webhook_config_file)
            open_transport(target)  # connects to nothing, but refuses a URL that would lose every event
            # The connections of the other webhooks close at shutdown, before the last events are sent.
            connections = WebhookConnections()
            self._closing.push_async_callback(connections.aclose)
            post = partial(connections.post, target, seconds=CALL_SECONDS)
            webhook = Webhook(post, values.audit_webhook_initial_backoff)
            backends.append(self._limited("webhook", webhook, values))
        file = values.audit_policy_file
        policy = auditpolicy.load(file) if file else auditpolicy.METADATA
        self.audit = Audit(policy, Every(backends)) if backends else None

    def _limited(self, plugin: str, backend: Backend, values: Values) -> Backend:
        """The backend with the queue and the limits that its flags give it."""

        def of(name: str) -> Any:
            return getattr(values, f"audit_{plugin}_{name}")

        if of("mode") == "blocking":
            backend = Tolerant(backend)
        elif of("mode") == "batch":
            limits = Batching(
                buffer=of("batch_buffer_size"),
                most=of("batch_max_size"),
                most_bytes=of("truncate_max_batch_size") if of("truncate_enabled") else sys.maxsize,
                wait=of("batch_max_wait"),
                rate=of("batch_throttle_qps") if of("batch_throttle_enable") else 0.0,
                burst=of("batch_throttle_burst"),
                at_once=1 if plugin == "log" else AT_ONCE,  # so that the lines stay in order
            )
            backend = Batches(backend, limits)
            self._queues.append(backend)
        return Truncated(backend, of("truncate_max_event_size")) if of("truncate_enabled") else backend

    async def run(self) -> None:
        """Deliver queued events until cancelled, then those that are left."""
        async with self._closing:
            await tasks.all_of(queue.run() for queue in self._queues)
            await asyncio.Event().wait()  # without queues, the file stays open until shutdown
