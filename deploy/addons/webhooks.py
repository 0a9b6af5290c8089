"""Lets the writes of `up` wait for the user's admission webhooks, without delaying its other work.

A webhook's pod starts only after `up` has started the kubelets, so a write that blocked `up` would wait for
`up` itself. In a cluster that has webhooks, each job that may write therefore runs in a thread.
"""

import contextlib
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent import futures
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from apimachinery.objects import Object
from deploy.access.api import ADMISSION, RESOURCES, Api, APIError, Unreachable
from deploy.access.goals import WAITS_FOR_WEBHOOK
from deploy.access.readiness import refused

CONFIGURATIONS = [f"/apis/{ADMISSION}/v1/{kind}webhookconfigurations" for kind in ("mutating", "validating")]
GRACE = 0.25  # seconds for which `up` waits for a job that has just started
WRITE_TIMEOUT = 60.0  # a webhook may take 30 s, and with the policy Ignore the write then succeeds
FAILED_CALL = "failed calling webhook "


@dataclass
class Writer:
    """Creates the probes that write through `api`."""

    api: Api
    _webhooks: list[Object] | None = None

    def probe(self, work: Callable[[Api], object]) -> Callable[[], str | None]:
        """Return a goal's probe that runs `work`, again after each Unreachable or APIError."""
        return _Job(self, work)

    def webhooks(self) -> list[Object]:
        """Return the webhooks that the cluster had at the first call. Raises Unreachable or APIError."""
        if self._webhooks is None:
            found = [each for path in CONFIGURATIONS for each in self.api.get(path)["items"]]
            self._webhooks = [webhook for each in found for webhook in each.get("webhooks") or ()]
        return self._webhooks


class _Observed(Api):
    """A client that tells another thread where it is writing."""

    writing = ""

    def request(
        self, method: str, path: str, body: object = None, content_type: str = "application/json"
    ) -> Any:
        self.writing = "" if method == "GET" else path
        return super().request(method, path, body, content_type)


@dataclass
class _Job:
    writer: Writer
    work: Callable[[Api], object]
    _running: tuple[_Observed, futures.Future[str | None]] | None = None

    def __call__(self) -> str | None:
        try:
            webhooks = self.writer.webhooks()
        except (Unreachable, APIError) as error:
            return str(error)
        if not webhooks:
            return refused(partial(self.work, self.writer.api))
        client, result = self._running = self._running or self._start()
        if not result.done():
            names = " or ".join(f'"{name}"' for name in matching(webhooks, client.writing))
            return WAITS_FOR_WEBHOOK + names if names else "the API server has not responded yet"
        self._running, problem = None, result.result()
        _, has_failed, cause = (problem or "").partition(FAILED_CALL)
        return WAITS_FOR_WEBHOOK + cause if has_failed else problem

    def _start(self) -> tuple[_Observed, futures.Future[str | None]]:
        client = _Observed(**vars(replace(self.writer.api.another(), timeout=WRITE_TIMEOUT)))
        result = futures.Future[str | None]()

        def run() -> None:
            try:
                with contextlib.closing(client):
                    result.set_result(refused(partial(self.work, client)))
            except Exception as error:
                result.set_exception(error)

        threading.Thread(target=run, daemon=True).start()  # an executor would delay the exit after Ctrl-C
        futures.wait([result], GRACE)
        return client, result


def matching(webhooks: Sequence[Object], path: str) -> Iterator[str]:
    """Yield the names of the webhooks that have a rule for the resource at `path`. Selectors are ignored."""
    parts = path.partition("?")[0].split("/")
    group = parts[2] if path.startswith("/apis/") else ""
    names = {each.resource for each in RESOURCES if each.group == group}.intersection(parts)
    names = names - {"namespaces"} or names
    for webhook in webhooks if path else ():
        if any(
            {"*", group} & {*rule["apiGroups"]} and {"*", "*/*", *names} & {*rule["resources"]}
            for rule in webhook.get("rules") or ()
        ):
            yield webhook["name"]
