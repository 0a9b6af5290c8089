"""Authentication by another server, which gets TokenReviews. Its responses are cached."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence

from apimachinery.objects import Object
from apiserver.auth.reviewcache import FAILURE_TTL, ReviewCache
from apiserver.auth.webhookauthorizer import Post, Unusable, status_of
from apiserver.request.user import User, authenticated

logger = logging.getLogger("apiserver.auth")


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

    def user(self, token: str) -> User | None:
        """The token's user, None if the server knows no such token.
        Raises Pending if it must be called first.
        """
        return self._cache.get(token, lambda: self._review(token))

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
            status = status_of(await self._post(review), "io.k8s.api.authentication.v1.TokenReview")
        except Unusable as error:
            logger.warning("the webhook for tokens: %s", error)
            return None, min(self._seconds, FAILURE_TTL)
        return self._user_in(status), self._seconds

    def _user_in(self, status: Object) -> User | None:
        meant = status.get("audiences") or self._audiences
        if not status.get("authenticated") or (meant and not {*meant} & {*self._audiences}):
            return None
        found = status.get("user") or {}
        extra = {key: list(values) for key, values in (found.get("extra") or {}).items()}
        groups = tuple(found.get("groups") or ())
        return authenticated(User(found.get("username") or "", groups, found.get("uid") or "", extra))
