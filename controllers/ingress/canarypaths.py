"""Pairs each path of a canary Ingress with the main path whose requests it shares. Pure.

A canary has no rule of its own. It takes a part of the requests of another Ingress with the same host and
path (`canary.py` says which part). It inherits that one's filters, and so its restriction.

Upstream: `mergeAlternativeBackends` in ingress-nginx.
"""

from __future__ import annotations

from collections.abc import Iterable

from controllers.ingress import access, canary
from controllers.ingress.ingresses import DEFAULT_BACKEND, Path, PathKey
from controllers.ingress.model import (
    Backend,
    Broken,
    Choice,
    Redirect,
    Ref,
    Rule,
    Upstream,
)


class Canaries:
    """The canary of each main path. Of several, the first counts."""

    def __init__(self, main_paths: Iterable[Path], canary_paths: Iterable[Path]) -> None:
        self._main_ingresses = {path.key: path.ingress for path in main_paths}
        self._by_main_path: dict[tuple[Ref, PathKey], Path] = {}
        for path in canary_paths:
            try:
                self._pair_with_main(path)
            except Broken as error:
                path.ingress.note(path.rule.place, error)

    def _pair_with_main(self, path: Path) -> None:
        key = path.key
        if key not in self._main_ingresses:
            # A prefix loses its final slash, but a regular expression keeps it. So the same path can
            # be `/shop` in the canary, and `/shop/` in a main Ingress that has `use-regex`.
            key = key._replace(text=f"{key.text}/")
        main = self._main_ingresses.get(key)
        if main is None:
            raise Broken("NoMainIngress", "no other Ingress has the canary's host and path")
        if main.closed:
            return
        first = self._by_main_path.get((main.ref, key))
        if first is not None:
            raise Broken("Conflict", f"{first.ingress.ref} is the canary of this host and path already")
        if path.ingress.access not in (None, main.access):
            # Only the main restriction would be checked, and the canary's author relies on another.
            cause = f"the annotations for access differ from those of {main.ref}"
            raise Broken(access.REASON, f"{cause}, so the canary is not served")
        if isinstance(path.rule.choices[0].backend.destination, Upstream):
            self._by_main_path[main.ref, key] = path

    def _canary_of(self, path: Path) -> Path | None:
        if path.invalid or path.rule.place == DEFAULT_BACKEND:
            return None
        return self._by_main_path.get((path.ingress.ref, path.key))

    def services_of(self, path: Path) -> set[str]:
        """The Services that get the requests of a path: its own, and its canary's."""
        canary_path = self._canary_of(path)
        return {path.service} if canary_path is None else {path.service, canary_path.service}

    def rules_of(self, path: Path) -> Iterable[Rule]:
        """The path's rule, or the rules that split its requests with its canary."""
        canary_path = self._canary_of(path)
        if canary_path is None or canary_path.ingress.canary is None:
            return [path.rule]
        return canary.split(path.rule, _inherit_from_main(canary_path, path), canary_path.ingress.canary)


def _inherit_from_main(canary_path: Path, main_path: Path) -> Rule:
    """The canary's rule with the main one's settings. It keeps its own protocol, certificates, affinity."""
    own = canary_path.rule.choices[0].backend
    main = main_path.rule.choices[0].backend
    if isinstance(main.destination, Redirect):
        return main_path.rule
    destination = own.destination
    if isinstance(destination, Upstream) and isinstance(main.destination, Upstream):
        if not canary_path.ingress.options.protocol:
            destination = destination._replace(http2=main.destination.http2, tls=main.destination.tls)
        if not any(destination.certificates):
            destination = destination._replace(certificates=main.destination.certificates)
    filters = main.filters._replace(affinity=own.filters.affinity or main.filters.affinity)
    return canary_path.rule._replace(choices=(Choice(Backend(destination, filters)),))
