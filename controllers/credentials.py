"""`--use-service-account-credentials`: every controller acts as its own service account in kube-system.

The manager requests a token (TokenRequest) with its own identity when a controller needs one. So a controller
has exactly the permissions of the bootstrap role `system:controller:<account>`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from dataclasses import dataclass, field
from functools import partial

from apimachinery import errors
from apimachinery import objects as o
from componentbase.backoff import Backoff
from componentbase.clock import Clock
from controllers.runtime import gather_limited
from kubeclient.http1.message import NotSent, Request, Response, Transport
from kubeclient.http1.pool import LIMIT, take_slot
from kubeclient.manager.loops import ignore_already_exists
from kubeclient.resources import SERVICEACCOUNTS
from kubeclient.rest import ConnectionFailed, RestClient
from kubeclient.transport import Target, open_transport

NAMESPACE = "kube-system"
LIFETIME = 3600  # seconds requested; the server may grant less
RENEW_AT = 0.8  # fraction of the granted lifetime
SLACK = 10.0  # seconds by which the clock may be put back, and the least time between two renewals
AT_ONCE = 8  # accounts that are created in parallel

log = logging.getLogger(__name__)


class AccountToken:
    """The token of one service account. Its age is by the wall clock: timers stop while a machine sleeps."""

    def __init__(self, root: RestClient, account: str, clock: Clock) -> None:
        self._root, self.account, self._clock = root, account, clock
        self._token = ""
        self._backoff = Backoff(0.2, 5.0)
        self._renewing = asyncio.Lock()
        self.renew_at = self._requested_at = 0.0  # wall-clock times

    async def get(self) -> str:
        """The token, renewed first if that is due. Raises NotSent if there is none."""
        async with self._renewing:
            if self.due:
                await self.try_renew()
        if not self._token:
            raise NotSent(f"the service account {self.account} has no token yet")
        return self._token

    async def renew(self) -> None:
        """Request a new token, and create the account first if it is missing.

        Raises StatusError, ConnectionFailed.
        """
        request = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "metadata": {"name": self.account, "namespace": NAMESPACE},
            "spec": {"expirationSeconds": LIFETIME},
        }
        try:
            response = await self._request(request)
        except errors.StatusError as error:
            if not errors.is_not_found(error):
                raise
            await _make_account(self._root, self.account)
            response = await self._request(request)
        self._token = response["status"]["token"]
        now = self._requested_at = self._clock.now()
        given = o.parse_time(response["status"]["expirationTimestamp"]) - now
        self.renew_at = now + max(given * RENEW_AT, SLACK)

    @property
    def due(self) -> bool:
        """True if it is time for a new token.

        That is also so if the clock was put back: a token from the future is refused.
        """
        now = self._clock.now()
        return now >= self.renew_at or now < self._requested_at - SLACK

    def note_refusal(self) -> None:
        """Renew soon. A token ends with its account, also if another one has that name by now."""
        self.renew_at = min(self.renew_at, self._requested_at + SLACK)

    async def _request(self, request: o.Object) -> o.Object:
        return await self._root.create(
            SERVICEACCOUNTS.untyped, request, NAMESPACE, name=self.account, subresource="token"
        )

    async def try_renew(self) -> None:
        """Request a new token.

        After a failure the old one stays, and the next attempt waits for the back-off.
        """
        try:
            await self.renew()
            self._backoff.reset()
        except (errors.StatusError, ConnectionFailed) as error:
            log.warning("token not renewed: %s", error, extra={"account": self.account})
            self._requested_at = self._clock.now()
            self.renew_at = self._requested_at + self._backoff.next()


@dataclass(frozen=True)
class AsAccount:
    """A transport that adds an account's token to each request, and keeps it to its share of connections.

    Without that limit, a burst of 250 new pods would open as many connections. A TLS handshake costs both
    ends more than the request that it is for.
    """

    inner: Transport
    token: AccountToken
    slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(LIMIT))

    async def send(self, request: Request) -> Response:
        request.headers = [*request.headers, (b"Authorization", f"Bearer {await self.token.get()}".encode())]
        await take_slot(self.slots, request.timeout)
        try:
            response = await self.inner.send(request)
        finally:
            self.slots.release()
        if response.status == 401:
            self.token.note_refusal()
        return response

    async def aclose(self) -> None:
        await self.inner.aclose()


@contextlib.asynccontextmanager
async def open_clients(
    root: RestClient,
    server: Target,
    accounts: Collection[str],
    clock: Clock,
    transport: Callable[[Target, int], Transport] = open_transport,
) -> AsyncIterator[Mapping[str, RestClient]]:
    """A client per account. Missing accounts are created meanwhile, also those that are never used.

    `server` must have no credentials: a client certificate would win over the accounts' tokens.
    """
    # Only the tokens differ, so the clients share their connections. Each adds to the limit.
    shared = transport(server, LIMIT * len(accounts))
    async with contextlib.AsyncExitStack() as stack:
        clients: dict[str, RestClient] = {}
        for account in accounts:
            own = AsAccount(shared, AccountToken(root, account, clock))
            client = RestClient(server, user_agent=f"kube-controller-manager/{account}", transport=own)
            clients[account] = await stack.enter_async_context(client)
        async with asyncio.TaskGroup() as group:
            creating = group.create_task(_ensure_accounts(root, accounts, clock), name="accounts")
            try:
                yield clients
            finally:
                creating.cancel()


async def _ensure_accounts(root: RestClient, accounts: Collection[str], clock: Clock) -> None:
    backoff = Backoff(0.5, 5.0)
    while True:
        try:
            listed = await root.list(SERVICEACCOUNTS, NAMESPACE)
            missing = sorted(set(accounts) - {o.name(each) for each in listed.get("items") or []})
            # A new cluster has none of the accounts, and each waits for etcd's disk.
            return await gather_limited([partial(_make_account, root, name) for name in missing], AT_ONCE)
        except (errors.StatusError, ConnectionFailed) as error:
            log.warning("the controllers' service accounts are not created yet: %s", error)
            await clock.sleep(backoff.next())


async def _make_account(root: RestClient, name: str) -> None:
    body = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name}}
    await ignore_already_exists(root.create(SERVICEACCOUNTS, body, NAMESPACE))
