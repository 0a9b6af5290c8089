"""A token bucket. Pure: the time is an argument, and the result is the time to wait."""

from __future__ import annotations


class TokenBucket:
    """Allows `rate` events per second on average and `burst` at once; times are monotonic seconds."""

    def __init__(self, rate: float, burst: int, now: float = 0.0) -> None:
        if rate <= 0 or burst < 1:
            raise ValueError("a token bucket needs a positive rate and a burst of at least 1")
        self._rate = rate
        self._burst = float(burst)
        self._tokens = float(burst)
        self._last = now

    def _refill(self, now: float) -> None:
        self._tokens = min(self._burst, self._tokens + max(0.0, now - self._last) * self._rate)
        self._last = max(self._last, now)

    def reserve(self, now: float) -> float:
        """Take a token, in advance if necessary. Returns the seconds until it may be used."""
        self._refill(now)
        self._tokens -= 1
        return 0.0 if self._tokens >= 0 else -self._tokens / self._rate

    def is_full(self, now: float) -> bool:
        """True if a new bucket would behave the same."""
        self._refill(now)
        return self._tokens >= self._burst

    def try_take(self, now: float) -> bool:
        """Take a token if there is one."""
        self._refill(now)
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True
