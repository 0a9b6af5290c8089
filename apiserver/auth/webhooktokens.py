"""Authentication by another server, which gets TokenReviews. Its responses are cached."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence
from functools import partial

from apimachinery.objects import Object
from apiserver.auth.pending import SingleFlight
from apiserver.auth.reviewcache import NOT_CACHED, ReviewCache
from apiserver.registry.webhookclient import Post
from apiserver.registry.webhookresponses import Unusable
from apiserver.request.user import User, authenticated
from componentbase.log import Limited

_log = Limited(logging.getLogger("apiserver.auth"))

REVIEW_SCHEMA = "io.k8s.api.authentication.v1.TokenReview"


class WebhookTokens:
    """Gets the users of tokens from a webhook.

    Responses are kept for `seconds`. `version` is that of the reviews.
    """

    def __init__(
        self,
        post: Post,
        seconds: float,
        version: str,
        audiences: Sequence[str] = (),
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._post, self._seconds = post, seconds
        self._version, self._audiences = version, list(audiences)
        self._cache: ReviewCache[User | None] = ReviewCache(clock)
        self._reviewing: SingleFlight[tuple[User | None, float]] = SingleFlight()

    def user(self, token: str) -> User | None:
        """The token's user, None if the server knows no such token.
        Raises Pending if it must be called first.
        """
        review = partial(self._review, token)
        return self._cache.get(token.encode(), lambda: self._reviewing.run(token, review))

    async def _review(self, token: str) -> tuple[User | None, float]:
        spec: Object = {"token": token}
        if self._audiences:
            spec["audiences"] = self._audiences
        review = {
            "kind": "TokenReview",
            "apiVersion": f"authentication.k8s.io/{self._version}",
            "spec": spec,
        }
        try:
            status = (await self._post(review)).get("status", {})
            if status.get("error") and not status.get("authenticated"):
                raise Unusable(status["error"])
        except Unusable as error:
            _log.warning(f"Failed to make webhook authenticator request: {error}")
            return None, NOT_CACHED
        return self._user_in(status), self._seconds

    def _user_in(self, status: Object) -> User | None:
        meant = status.get("audiences") or self._audiences
        if not status.get("authenticated") or (meant and not {*meant} & {*self._audiences}):
            return None
        found = status.get("user") or {}
        extra = {key: list(values) for key, values in (found.get("extra") or {}).items()}
        groups = tuple(found.get("groups") or ())
        return authenticated(User(found.get("username") or "", groups, found.get("uid") or "", extra))
