"""Cleans up unused tokens without expiry (KEP-2799).

An unused token is first marked invalid. If it stays unused for the same period again, its Secret is
deleted. Only Secrets that the service account names in `secrets` are considered: old clusters created
one for every account.

The API server writes the day of the last use on each Secret and accepts no token that is marked. A ConfigMap
contains the day on which this tracking began.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from typing import Any, ClassVar

from apimachinery import objects as o
from apimachinery.api import ConfigMap, Pod, Secret, ServiceAccount
from componentbase.failures import Contained
from controllers.accounttokens import ACCOUNT, ACCOUNT_UID, is_token
from controllers.runtime import Context, Periodic, ignore_not_found, in_namespace
from kubeclient.resources import CONFIGMAPS, PODS, SECRETS, SERVICEACCOUNTS
from kubeclient.rest import MERGE

LAST_USED = "kubernetes.io/legacy-token-last-used"
INVALID_SINCE = "kubernetes.io/legacy-token-invalid-since"
TRACKING = "kube-apiserver-legacy-service-account-token-tracking"
PERIOD = 24 * 3600.0  # seconds between two passes
RETRY = 600.0  # the same after an incomplete pass

_REFERENCES = frozenset({"secret", "secretRef", "secretKeyRef", "nodePublishSecretRef"})


class Action(Enum):
    KEEP = "keep"
    INVALIDATE = "invalidate"
    DELETE = "delete"


def day_of(text: object) -> dt.date | None:
    """The date in a label's format (2006-01-02); None for anything else."""
    try:
        return dt.datetime.strptime(str(text), "%Y-%m-%d").replace(tzinfo=dt.UTC).date()
    except ValueError:
        return None


def day_at(seconds: float) -> dt.date:
    return dt.datetime.fromtimestamp(seconds, dt.UTC).date()


def counts_since(tracking: ConfigMap | None) -> float | None:
    """The start of the first day with complete tracking, the day after it began; None when unknown."""
    day = day_of(((tracking or {}).get("data") or {}).get("since"))
    if day is None:
        return None
    return dt.datetime.combine(day + dt.timedelta(days=1), dt.time(), dt.UTC).timestamp()


def decide(secret: Secret, account: ServiceAccount | None, in_use: bool, now: float, period: float) -> Action:
    """Decide about a token that was not used for `period` seconds: first it is invalidated, later deleted.

    `account` is the owner of the token. `in_use` is True if a pod refers to the Secret.
    """
    if o.is_terminating(secret) or o.created_at(secret) >= now - period:
        return Action.KEEP
    oldest, used = day_at(now - period), o.labels(secret).get(LAST_USED)
    if used is not None and ((day := day_of(used)) is None or day >= oldest):
        return Action.KEEP
    if account is None or in_use or not _made_for(account, secret):
        return Action.KEEP
    since = day_of(o.labels(secret).get(INVALID_SINCE))
    if since is None:
        return Action.INVALIDATE
    return Action.KEEP if since >= oldest else Action.DELETE


def _made_for(account: ServiceAccount, secret: Secret) -> bool:
    uid = o.annotations_of(secret).get(ACCOUNT_UID)
    named = any(each.get("name") == o.name(secret) for each in account.get("secrets") or ())
    return named and uid in (None, "", o.uid(account))


def secrets_of(pod: Pod) -> set[str]:
    """Every Secret that the pod's spec refers to: environment, volumes, image pull secrets."""
    spec = o.spec(pod)
    return {str(each.get("name")) for each in spec.get("imagePullSecrets") or ()} | set(_named(spec))


def _named(value: Any) -> Iterator[str]:
    if isinstance(value, Mapping):
        for field, part in value.items():
            if field == "secretName":
                yield str(part)
            elif field in _REFERENCES and isinstance(part, Mapping) and "name" in part:
                yield str(part["name"])
            yield from _named(part)
    elif isinstance(value, Sequence) and not isinstance(value, str):
        for part in value:
            yield from _named(part)


class LegacyTokenCleaner(Periodic):
    name: ClassVar[str] = "legacy-serviceaccount-token-cleaner-controller"
    account: ClassVar[str] = "legacy-service-account-token-cleaner"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, period=PERIOD)
        self.unused = ctx.options.legacy_service_account_token_clean_up_period
        self.secrets = ctx.informers.informer(SECRETS)
        self.accounts = ctx.informers.informer(SERVICEACCOUNTS)
        self.pods = ctx.informers.informer(PODS)

    async def step(self) -> None:
        self.period = RETRY
        tracking = await ignore_not_found(self.client.get(CONFIGMAPS, TRACKING, "kube-system"))
        since, now = counts_since(tracking), self.clock.now()
        if since is None:
            self.log.warning("no ConfigMap records since when tokens are tracked", extra={"key": TRACKING})
            return
        counted_enough = now >= since + self.unused
        tokens = [each for each in self.secrets.store.list() if is_token(each)] if counted_enough else []
        if all([await self._settle(each, now) for each in tokens]):
            self.period = PERIOD

    async def _settle(self, secret: Secret, now: float) -> bool:
        """Mark or delete one Secret if that is due.

        Returns False if the write failed, so that it is repeated.
        """
        account = self.accounts.store.get(f"{o.namespace(secret)}/{o.annotations_of(secret).get(ACCOUNT)}")
        with Contained(self.log, "token not cleaned up, trying again", secret=o.key(secret)) as attempt:
            action = decide(secret, account, self._in_use(secret), now, self.unused)
            if action is Action.INVALIDATE:
                await self._invalidate(secret, day_at(now))
            elif action is Action.DELETE:
                await self._delete(secret)
        return not attempt.failed

    def _in_use(self, secret: Secret) -> bool:
        return any(o.name(secret) in secrets_of(pod) for pod in in_namespace(self.pods, o.namespace(secret)))

    async def _invalidate(self, secret: Secret, day: dt.date) -> None:
        self.log.info("token marked invalid: it is not used", extra={"secret": o.key(secret)})
        metadata = {"uid": o.uid(secret), "labels": {INVALID_SINCE: day.isoformat()}}
        body, name, namespace = {"metadata": metadata}, o.name(secret), o.namespace(secret)
        await ignore_not_found(self.client.patch(SECRETS, name, body, namespace, content_type=MERGE))

    async def _delete(self, secret: Secret) -> None:
        """Delete only this version: a token that was used or unmarked in the meantime stays."""
        self.log.info("token deleted: nobody missed it", extra={"secret": o.key(secret)})
        version = o.preconditions(secret)
        await ignore_not_found(self.client.delete_object(SECRETS, secret, preconditions=version))
