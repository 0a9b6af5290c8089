"""Merges the paths of all Ingresses into the rules of each host, and finds their certificates. Pure.

The host decides first: a name, then a wildcard, then rules without a host. Then an exact path wins, then the
longest path, then the oldest Ingress. A default backend follows the paths of each host of its Ingress, and
once more at the very end. In the class nginx, a request never leaves the rules of its host.

A restricted path must not be reachable through another rule. So it wins a conflict over its Service, stays
closed where it is not served, precedes broader expressions, and also restricts its other spellings.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import groupby

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.ingress import access, canary, htpasswd, model, regex, snippets
from controllers.ingress.cache import Cache
from controllers.ingress.ingresses import DEFAULT_BACKEND, SLASH_REDIRECT, Ingress, Path
from controllers.ingress.model import (
    SHIFT,
    Backend,
    Broken,
    Certificate,
    Choice,
    DirectResponse,
    Host,
    Match,
    Notice,
    Redirect,
    Ref,
    Rule,
)
from controllers.ingress.paths import DOT_SEGMENT
from controllers.ingress.servers import Server
from controllers.ingress.spellings import Spellings

ACME = "/.well-known/acme-challenge"  # a certificate authority fetches this before there is a certificate
# Only some servers see a dot segment in `/..;/` or `\..\`, so no rule can be chosen for such a path.
AMBIGUOUS = Match(spelling=regex.ANYWHERE + DOT_SEGMENT, spelling_of="a dot segment")
NO_PATH = "no path"

Key = tuple[Host, bool, str]


def _key(path: Path) -> Key:
    """Two paths with the same key are in conflict."""
    return path.rule.host, path.exact, path.rule.match.path


class Hosts:
    """All Ingresses of ours. They come oldest first."""

    def __init__(self, cache: Cache, objects: Iterable[Object]) -> None:
        self._cache = cache
        self._ingresses = [Ingress(cache, each) for each in objects]
        self.certificates: list[Certificate] = []
        self._certified: dict[str, tuple[Ref, bytes]] = {}
        self._secure: set[str] = set()
        self._canaries: dict[tuple[Ref, Key], Path] = {}  # by the main Ingress and its path
        _limit_hashes(self._ingresses)
        self._aliases = _aliases(self._ingresses)
        servers: dict[str, Server] = defaultdict(Server)
        # A default backend without rules has the path `/` of unknown hosts, whatever its age.
        for ingress in sorted(self._ingresses, key=lambda ingress: bool(ingress.all_hosts)):
            ingress.add_aliases(self._aliases)
            ingress.add_to(servers)
        paths = [path for ingress in self._ingresses for path in ingress.paths(servers)]
        self._restricted = [
            each for each in paths if each.spellings and each.ingress.restricted and not each.ingress.canary
        ]
        valid = [each for each in paths if not (each.invalid or each.ingress.canary)]
        self._winners = {scheme: _without_conflicts(_with(scheme, valid)) for scheme in model.PORT_OF}
        self._add_canaries(each for each in paths if each.ingress.canary and not each.invalid)
        defaults = [path for ingress in self._ingresses for path in ingress.defaults(servers)]
        protected = {each.service for each in defaults if each.ingress.restricted}
        self._defaults = sorted(
            defaults, key=lambda each: each.service in protected and not each.ingress.restricted
        )
        self._closed_hosts = {
            host: each for each in self._ingresses if each.host_restriction for host in each.all_hosts
        }
        for ingress in self._ingresses:
            self._read_tls(ingress)
            for host in ingress.all_hosts:
                if host in self._closed_hosts and not ingress.closed:
                    ingress.note("", self._closure(host))

    @property
    def notices(self) -> list[Notice]:
        return list(dict.fromkeys(notice for each in self._ingresses for notice in each.notices))

    def _closure(self, host: str) -> Broken:
        owner = self._closed_hosts[host]
        cause = f"{owner.host_restriction} of {owner.ref} may restrict the whole host, and cannot be enforced"
        return Broken(access.REASON, f"{host or 'a rule without a host'} is not served: {cause}")

    def _closing(self) -> Iterator[Path]:
        """One rule for all paths of each closed host."""
        for host, owner in self._closed_hosts.items():
            choice = Choice(Backend(DirectResponse(503, str(self._closure(host)), closed=True)))
            yield Path(
                owner, Rule(owner.ref, owner.host_restriction, Host(host), Match(), (choice,)), "", True
            )

    def _ends(self) -> Iterator[Path]:
        """The 404 that keeps the requests for a host of the class nginx from the rules of broader hosts."""
        owners = {
            host: ingress
            for ingress in self._ingresses
            if ingress.is_nginx and not ingress.canary
            for host in ingress.hosts
        }
        for host, owner in owners.items():
            choice = Choice(Backend(DirectResponse(404, f"no path of {host} matches")))
            yield Path(owner, Rule(owner.ref, NO_PATH, Host(host), Match(), (choice,)), "", invalid=True)

    def _snippet_rules(self) -> dict[Host, list[Rule]]:
        """The locations of server snippets. They precede the paths of all Ingresses of their host."""
        rules: dict[Host, list[Rule]] = {}
        for ingress in self._ingresses:
            for match, backend in ingress.server_snippet.locations:
                for host in map(Host, ingress.all_hosts):
                    rule = Rule(ingress.ref, snippets.OF_SERVER, host, match, (Choice(backend),))
                    rules.setdefault(host, []).append(rule)
        return rules

    def _add_canaries(self, canaries: Iterable[Path]) -> None:
        mains = {_key(each): each.ingress for paths in self._winners.values() for each in paths}
        for path in canaries:
            ingress, place, key = path.ingress, path.rule.place, _key(path)
            if key not in mains:  # the same text as an expression keeps the slash at its end
                key = *key[:2], f"{key[2]}/"
            main = mains.get(key)
            if main is None:
                ingress.note(
                    place, Broken("NoMainIngress", "no other Ingress has the canary's host and path")
                )
            elif (main.ref, key) in self._canaries:
                first = self._canaries[main.ref, key].ingress.ref
                ingress.note(
                    place, Broken("Conflict", f"{first} is the canary of this host and path already")
                )
            elif ingress.access not in (None, main.access) and not main.closed:
                message = (
                    f"the annotations for access differ from those of {main.ref}, so the canary is not served"
                )
                ingress.note(place, Broken(access.REASON, message))
            elif not main.closed and isinstance(path.rule.choices[0].backend.destination, model.Upstream):
                self._canaries[main.ref, key] = path

    def _canary_of(self, path: Path) -> Path | None:
        is_main = not path.invalid and path.rule.place != DEFAULT_BACKEND
        return self._canaries.get((path.ingress.ref, _key(path))) if is_main else None

    def _services(self, path: Path) -> set[str]:
        """The Services that get the requests of a path."""
        return {path.service, (self._canary_of(path) or path).service}

    def _shields(self, served: list[Path], scheme: str) -> Iterator[Path]:
        """More rules for restricted paths, on the hosts where another rule leads to the same Service.

        A shield follows a rule with the same path, and then restricts only the other spellings.
        """
        exposed: dict[str, dict[Host, None]] = {}
        for each in served:
            for service in self._services(each):
                exposed.setdefault(service, {})[each.rule.host] = None
        places = {(each.ingress.ref, each.rule.place, each.rule.host) for each in served}
        for path in self._restricted:
            own, shield = path.rule.host, path if scheme in path.ingress.options.schemes else _absent(path)
            shield = shield._replace(shield=True)
            leading = (host for service in sorted(self._services(path)) for host in exposed.get(service, ()))
            hosts = [host for host in dict.fromkeys(leading) if host.overlaps(own)]
            if hosts and (path.ingress.ref, path.rule.place, own) not in places:
                yield shield
            yield from (_on(shield, host.name) for host in hosts if host.rank < own.rank)

    def _in_order(self, paths: list[Path]) -> list[Path]:
        """An expression may be longer than a restricted path of its Service, and yet broader. It follows."""
        restricted: dict[tuple[Host, str], list[Match]] = {}
        for each in paths:
            if each.ingress.restricted and each.rule.place != DEFAULT_BACKEND:
                for service in self._services(each):
                    restricted.setdefault((each.rule.host, service), []).append(each.rule.match)

        def rank(path: Path) -> tuple[object, ...]:
            _, place, host, match, _ = path.rule
            may_expose = match.pattern and not path.ingress.restricted and not path.spellings
            services = self._services(path) if may_expose else ()
            rivals = (each for service in services for each in restricted.get((host, service), ()))
            ranks = [(match.rank, False), *((each.rank, True) for each in rivals if _is_broader(match, each))]
            return host.rank, host.name, place == NO_PATH, place == DEFAULT_BACKEND, max(ranks)

        # Sorts are stable. Of two expressions of one length, ingress-nginx tries the greater first.
        by_text = sorted(
            paths, key=lambda each: each.rule.match.pattern and each.rule.match.path, reverse=True
        )
        return sorted(by_text, key=rank)

    # -- rules -----------------------------------------------------------------------------------------------

    def rules(self, scheme: str) -> tuple[Rule, ...]:
        """The rules of the frontend for http or https, in their order."""
        defaults = _with(scheme, self._defaults)
        # For unknown hosts, an Ingress without hosts is preferred.
        for_any_host = (path for path in defaults if not path.rule.host.name)
        last = sorted(for_any_host, key=lambda path: bool(path.ingress.hosts))[:1]
        paths = [*self._winners[scheme], *(path for path in defaults if path.rule.host.name)]
        paths += self._shields([*paths, *last], scheme)
        paths += self._ends()
        paths = [*(each for each in paths if each.rule.host.name not in self._closed_hosts), *self._closing()]
        groups = {
            host: list(group) for host, group in groupby(self._in_order(paths), lambda path: path.rule.host)
        }
        of_snippets = self._snippet_rules()
        spellings = Spellings()
        rules = list(self._www_redirects())
        for host in sorted({*groups, *of_snippets}, key=lambda host: (host.rank, host.name)):
            rules += of_snippets.get(host, ())
            rules += self._ambiguous(groups.get(host, []), last)
            rules += self._of_host(groups.get(host, []), scheme, spellings)
        rules += self._of_host(last, scheme, spellings)
        return tuple(rule._replace(choices=_with_scheme(rule.choices, scheme)) for rule in rules)

    def _www_redirects(self) -> Iterator[Rule]:
        named = {host for each in self._ingresses for host in each.hosts}
        for ingress in (each for each in self._ingresses if each.options.www_redirect):
            for host in ingress.hosts:
                other = host.removeprefix("www.") if host.startswith("www.") else f"www.{host}"
                if other not in named and not Host(host).is_wild:
                    choice = Choice(Backend(Redirect(308, "", host, model.SAME_PORT)))
                    yield Rule(ingress.ref, "from-to-www-redirect", Host(other), Match(), (choice,))

    def _ambiguous(self, paths: list[Path], last: list[Path]) -> Iterator[Rule]:
        """The refusal of hidden dot segments. The `last` default backend has the other paths of each host."""
        behind = (each for each in last if any(each.service in self._services(path) for path in paths))
        if restricted := next((each.rule for each in (*paths, *behind) if each.ingress.restricted), None):
            why = "the host has a restricted path, and some servers see a dot segment in this path"
            refusal = Choice(Backend(DirectResponse(400, why)))
            yield restricted._replace(host=paths[0].rule.host, match=AMBIGUOUS, choices=(refusal,))

    def _of_host(self, paths: list[Path], scheme: str, spellings: Spellings) -> Iterator[Rule]:
        for ingress, rule, *_ in paths:
            if (root := ingress.options.app_root) and not ingress.closed:
                yield Rule(ingress.ref, "app-root", rule.host, Match("/", True), (Choice(Backend(root)),))
                break
        for path in paths:
            if not path.shield:
                for rule in self._of_path(path, path.rule, scheme):
                    yield from spellings.rules_before(rule)
                    yield rule
            if path.spellings and (path.shield or path.rule.match.path):
                yield from spellings.restrict(path.rule, path.spellings)

    def _of_path(self, path: Path, rule: Rule, scheme: str) -> Iterator[Rule]:
        other = self._canary_of(path)
        if scheme == "http" and self._needs_https(path):
            shifted = rule.match._replace(header_patterns=(("host", f":{80 + SHIFT}$"),))
            for match, port in ((shifted, 443 + SHIFT), (rule.match, 443)):
                redirect = Redirect(path.ingress.options.ssl_status, "https", "", port)
                yield rule._replace(match=match, choices=(Choice(Backend(redirect)),))
        elif other and other.ingress.canary:
            yield from canary.split(rule, _inheriting(other, path), other.ingress.canary)
        else:
            yield rule

    def _needs_https(self, path: Path) -> bool:
        options, host = path.ingress.options, path.rule.host.name
        if options.to_https and not path.ingress.closed:
            return "http" in options.schemes
        if path.ingress.closed or options.schemes != model.SCHEMES or path.rule.match.path.startswith(ACME):
            return False
        has_tls = bool(host) and not self._secure.isdisjoint((host, f"*.{host.partition('.')[2]}"))
        return options.force_ssl_redirect or (options.ssl_redirect and has_tls)

    # -- certificates ----------------------------------------------------------------------------------------

    def _read_tls(self, ingress: Ingress) -> None:
        """An entry without hosts is for those of the rules. One without a Secret gets the fallback."""
        entries = enumerate(o.spec(ingress.obj).get("tls") or ())
        for number, entry in sorted(entries, key=lambda each: not each[1].get("hosts")):
            hosts = entry.get("hosts") or list(dict.fromkeys(ingress.hosts))
            hosts = [*hosts, *(alias for host in hosts for alias in self._aliases.get(host, ()))]
            self._secure.update(hosts)
            if not entry.get("secretName"):
                continue
            try:
                pem = self._cache.certificate(f"{o.namespace(ingress.obj)}/{entry['secretName']}")
                names = [model.host_name(name) for name in hosts]
            except Broken as error:
                ingress.note(f"spec.tls[{number}]", error)
                continue
            if not names:
                self.certificates.append(Certificate(pem))
            for name in names:
                self._certify(ingress, f"spec.tls[{number}]", Certificate(pem, name))

    def _certify(self, ingress: Ingress, place: str, certificate: Certificate) -> None:
        if certificate.name not in self._certified:
            self._certified[certificate.name] = ingress.ref, certificate.pem
            self.certificates.append(certificate)
            return
        first, pem = self._certified[certificate.name]
        if first != ingress.ref and pem != certificate.pem:
            ingress.note(place, Broken("Conflict", f"{first} has a certificate for {certificate.name}"))


def _limit_hashes(ingresses: list[Ingress]) -> None:
    """Close the newest Ingresses whose passwords would make each reload too slow for all."""
    loaded: set[tuple[model.User, ...]] = set()
    left = htpasswd.MAX_COST_OF_ALL
    for ingress in ingresses:
        if ingress.closed or ingress.access is None or ingress.access.users in loaded:
            continue
        if (cost := htpasswd.cost_of(ingress.access.users)) > left:
            message = "the hashes of all Ingresses take too long together: share Secrets, or use a lower cost"
            ingress.closed = Broken(access.REASON, message)
            ingress.note("it is not served", ingress.closed)
        else:
            loaded.add(ingress.access.users)
            left -= cost


def _aliases(ingresses: list[Ingress]) -> dict[str, list[str]]:
    """The other names of each host.

    The oldest Ingress decides, and a name with rules of its own is no alias.
    """
    taken = {host for ingress in ingresses for host in ingress.hosts}
    aliases: dict[str, list[str]] = {}
    for ingress in ingresses:
        for host in ingress.hosts:
            if ingress.aliases and host not in aliases:
                aliases[host] = sorted(set(ingress.aliases) - taken)
                taken.update(ingress.aliases)
    return aliases


def _is_broader(expression: Match, other: Match) -> bool:
    """True if its literal beginning is shorter, or is the same and has only wildcards after it."""
    own, others = (regex.literal_prefix(each.path).lower().rstrip("/") for each in (expression, other))
    if own == others:
        return not any(map(str.isalnum, expression.path[len(own) :]))
    return others.startswith(own)


def _on(path: Path, host: str) -> Path:
    return path._replace(rule=path.rule._replace(host=Host(host)))


def _with(scheme: str, paths: Iterable[Path]) -> list[Path]:
    return [each for each in paths if scheme in each.ingress.options.schemes]


def _absent(path: Path) -> Path:
    """The path for a scheme that its Ingress does not have."""
    choice = Choice(Backend(DirectResponse(404, f"{path.ingress.ref} is not served with this scheme")))
    return path._replace(rule=path.rule._replace(choices=(choice,)), invalid=True)


def _without_conflicts(paths: Iterable[Path]) -> list[Path]:
    """The oldest wins, unless it would serve without restriction what a newer one restricts."""
    taken: dict[Key, Path] = {}
    for path in paths:
        first = taken.setdefault(_key(path), path)
        if first is path or path.rule.place == SLASH_REDIRECT:
            continue
        if path.service == first.service and path.ingress.restricted and not first.ingress.restricted:
            taken[_key(path)] = path
            message = f"{path.ingress.ref} restricts access to this host, path and Service"
            first.ingress.note(first.rule.place, Broken("Overridden", message))
        else:
            message = f"{first.ingress.ref} has this host and path already"
            path.ingress.note(path.rule.place, Broken("Conflict", message))
    return list(taken.values())


def _inheriting(other: Path, main: Path) -> Rule:
    """The canary's rule with the filters of the main one. It keeps its protocol and its affinity."""
    own, inherited = other.rule.choices[0].backend, main.rule.choices[0].backend
    to = own.destination
    if isinstance(inherited.destination, Redirect):
        return main.rule
    if isinstance(to, model.Upstream) and isinstance(like := inherited.destination, model.Upstream):
        to = to if other.ingress.options.protocol else to._replace(http2=like.http2, tls=like.tls)
        to = to._replace(certificates=to.certificates if any(to.certificates) else like.certificates)
    filters = inherited.filters._replace(affinity=own.filters.affinity or inherited.filters.affinity)
    return other.rule._replace(choices=(Choice(Backend(to, filters)),))


def _with_scheme(choices: tuple[Choice, ...], scheme: str) -> tuple[Choice, ...]:
    """Redirects get the frontend's scheme if they have none, and then its usual port."""
    found = []
    for backend, weight in choices:
        if isinstance(to := backend.destination, Redirect) and not to.scheme:
            to = to._replace(
                scheme=scheme, port=model.PORT_OF[scheme] if to.port == model.USUAL_PORT else to.port
            )
        found.append(Choice(Backend(to, backend.filters), weight))
    return tuple(found)
