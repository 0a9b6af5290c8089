"""Merges the paths of all Ingresses into one list of rules, of which the first that matches decides. Pure.

Several Ingresses may share a host, and their authors may not know of each other. So all depends on the order.
Hosts with a name come first, then wildcards, then rules without a host. Each host has, in this order:

1. the locations of server snippets;
2. the refusal of hidden dot segments, if it has a restricted path;
3. the redirect of `app-root`;
4. its exact paths, then the others from the longest to the shortest. Of equal ones, the oldest counts;
5. the default backends of its Ingresses;
6. in the class nginx a 404, since there a request never leaves the rules of its host.

One default backend, the catch-all, ends the list. `guards.py` has the exceptions to this order, which keep a
restricted path from being reached through another rule.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from apimachinery.objects import Object
from controllers.ingress import access, guards, htpasswd, model, snippets
from controllers.ingress.cache import Cache
from controllers.ingress.canarypaths import Canaries
from controllers.ingress.ingresses import DEFAULT_BACKEND, SLASH_REDIRECT, Ingress, Path, PathKey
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
    Rule,
)
from controllers.ingress.servers import Server
from controllers.ingress.spellings import Spellings
from controllers.ingress.tls import HostCertificates

ACME = "/.well-known/acme-challenge"  # a certificate authority fetches this before there is a certificate
NO_PATH = "no path"


class Hosts:
    """Merges all our Ingresses, which come oldest first, into the rules of their hosts."""

    def __init__(self, cache: Cache, oldest_first: Iterable[Object]) -> None:
        self._ingresses = [Ingress(cache, obj) for obj in oldest_first]
        _limit_hashes(self._ingresses)
        aliases = _assign_aliases(self._ingresses)
        servers = _build_servers(self._ingresses, aliases)

        paths = [path for ingress in self._ingresses for path in ingress.paths(servers)]
        main_paths = [path for path in paths if not path.ingress.canary]
        canary_paths = [path for path in paths if path.ingress.canary and not path.invalid]
        # A restriction also holds if its path is invalid, or loses a conflict.
        self._restricted = [path for path in main_paths if path.ingress.restricted and path.spellings]
        valid = [path for path in main_paths if not path.invalid]
        self._winners = {scheme: _resolve_conflicts(_served_with(scheme, valid)) for scheme in model.PORT_OF}
        self._canaries = Canaries(self._winners["http"] + self._winners["https"], canary_paths)

        defaults = [path for ingress in self._ingresses for path in ingress.defaults(servers)]
        self._defaults = guards.restricted_defaults_first(defaults)
        self._closed_hosts = guards.ClosedHosts(self._ingresses)
        self._tls = HostCertificates(cache, aliases)
        for ingress in self._ingresses:
            self._tls.add_ingress(ingress)
            self._closed_hosts.warn_if_affected(ingress)

    @property
    def certificates(self) -> list[Certificate]:
        return self._tls.certificates

    @property
    def notices(self) -> list[Notice]:
        return list(dict.fromkeys(notice for ingress in self._ingresses for notice in ingress.notices))

    def rules(self, scheme: str) -> tuple[Rule, ...]:
        """List the rules of the frontend for http or https, in their order."""
        defaults = _served_with(scheme, self._defaults)
        catch_all = _choose_catch_all(defaults)
        paths = self._winners[scheme] + [path for path in defaults if path.rule.host.name]
        paths += guards.compute_guards(self._restricted, paths + catch_all, scheme, self._canaries)
        paths += self._not_found_paths()
        paths = self._closed_hosts.replace_paths(paths)
        paths_by_host = self._sort_into_hosts(paths)
        snippets_by_host = self._snippet_rules()

        spellings = Spellings()
        rules = list(self._www_redirects())
        for host in sorted({*paths_by_host, *snippets_by_host}, key=lambda host: (host.rank, host.name)):
            own_paths = paths_by_host.get(host, [])
            rules += snippets_by_host.get(host, [])
            rules += guards.refuse_dot_segments(host, own_paths, catch_all, self._canaries)
            rules += self._rules_of_host(own_paths, scheme, spellings)
        rules += self._rules_of_host(catch_all, scheme, spellings)
        return tuple(_complete_redirects(rule, scheme) for rule in rules)

    def _sort_into_hosts(self, paths: Sequence[Path]) -> dict[Host, list[Path]]:
        """Return the paths of each host, in the order in which a request tries them."""
        precedence = guards.Precedence(paths, self._canaries)

        def expression_text(path: Path) -> str:
            return path.rule.match.path if path.rule.match.pattern else ""

        def position_in_host(path: Path) -> tuple[bool, bool, guards.PathRank]:
            # False sorts first. So the 404 is the last, and the default backends are just before it.
            return path.rule.place == NO_PATH, path.rule.place == DEFAULT_BACKEND, precedence.rank_of(path)

        # This breaks ties in the next sort. Of expressions of one length, ingress-nginx tries the greater.
        by_text = sorted(paths, key=expression_text, reverse=True)
        by_host: dict[Host, list[Path]] = defaultdict(list)
        for path in sorted(by_text, key=position_in_host):
            by_host[path.rule.host].append(path)
        return by_host

    # -- from paths to rules ---------------------------------------------------------------------------------

    def _rules_of_host(self, paths: Sequence[Path], scheme: str, spellings: Spellings) -> Iterator[Rule]:
        """List the rules for the paths of one host, in their order.

        `spellings` collects each restriction that we pass, and applies it to the rules that follow.
        """
        yield from _app_root_redirect(paths)
        for path in paths:
            if not path.guard:
                for rule in self._rules_of_path(path, scheme):
                    yield from spellings.rules_before(rule)
                    yield rule
            # A served `/` leaves no request of its host to later rules, however it is spelled.
            takes_all_requests = not path.guard and not path.rule.match.path
            if path.spellings and not takes_all_requests:
                yield from spellings.restrict(path.rule, path.spellings)

    def _rules_of_path(self, path: Path, scheme: str) -> Iterable[Rule]:
        if scheme == "http" and self._needs_https(path):
            return _redirects_to_https(path)
        return self._canaries.rules_of(path)

    def _needs_https(self, path: Path) -> bool:
        options = path.ingress.options
        if path.ingress.closed:
            return False
        if options.to_https:
            return "http" in options.schemes
        if options.schemes != model.SCHEMES or path.rule.match.path.startswith(ACME):
            return False
        if options.force_ssl_redirect:
            return True
        return options.ssl_redirect and self._tls.has_tls(path.rule.host.name)

    # -- rules for a whole host ------------------------------------------------------------------------------

    def _not_found_paths(self) -> Iterator[Path]:
        """Make the 404 that keeps requests for a host of the class nginx from broader hosts' rules."""
        owners: dict[str, Ingress] = {}
        for ingress in self._ingresses:
            if ingress.is_nginx and not ingress.canary:
                owners |= dict.fromkeys(ingress.hosts, ingress)
        for host, owner in owners.items():
            not_found = Choice(Backend(DirectResponse(404, f"no path of {host} matches")))
            rule = Rule(owner.ref, NO_PATH, Host(host), Match(), (not_found,))
            yield Path(owner, rule, service="", invalid=True)

    def _snippet_rules(self) -> dict[Host, list[Rule]]:
        """List the locations of server snippets. They precede the paths of all Ingresses of their host."""
        rules: dict[Host, list[Rule]] = {}
        for ingress in self._ingresses:
            for match, backend in ingress.server_snippet.locations:
                for host in map(Host, ingress.all_hosts):
                    rule = Rule(ingress.ref, snippets.OF_SERVER, host, match, (Choice(backend),))
                    rules.setdefault(host, []).append(rule)
        return rules

    def _www_redirects(self) -> Iterator[Rule]:
        """Redirects to a host from its name with or without `www.`, unless that has rules of its own."""
        hosts_with_rules = {host for ingress in self._ingresses for host in ingress.hosts}
        for ingress in self._ingresses:
            if not ingress.options.www_redirect:
                continue
            for host in ingress.hosts:
                other = host.removeprefix("www.") if host.startswith("www.") else f"www.{host}"
                if other not in hosts_with_rules and not Host(host).is_wild:
                    choice = Choice(Backend(Redirect(308, "", host, model.SAME_PORT)))
                    yield Rule(ingress.ref, "from-to-www-redirect", Host(other), Match(), (choice,))


# -- what the Ingresses compete for --------------------------------------------------------------------------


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


def _assign_aliases(ingresses: list[Ingress]) -> dict[str, list[str]]:
    """Assign the other names of each host.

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


def _build_servers(ingresses: Sequence[Ingress], aliases: Mapping[str, list[str]]) -> dict[str, Server]:
    servers: dict[str, Server] = defaultdict(Server)
    # A default backend without rules has the path `/` of unknown hosts, whatever its age.
    for ingress in sorted(ingresses, key=lambda ingress: bool(ingress.all_hosts)):
        ingress.add_aliases(aliases)
        ingress.add_to(servers)
    return servers


def _served_with(scheme: str, paths: Iterable[Path]) -> list[Path]:
    return [path for path in paths if scheme in path.ingress.options.schemes]


def _resolve_conflicts(oldest_first: Iterable[Path]) -> list[Path]:
    """Choose one path for each key. The oldest wins, so that a new Ingress cannot take another's requests."""
    winners: dict[PathKey, Path] = {}
    for path in oldest_first:
        older = winners.get(path.key)
        if older is None:
            winners[path.key] = path
        elif path.rule.place == SLASH_REDIRECT:
            continue  # no user wrote this path, so none needs a warning
        elif guards.overrides_older_path(path, older):
            winners[path.key] = path
            message = f"{path.ingress.ref} restricts access to this host, path and Service"
            older.ingress.note(older.rule.place, Broken("Overridden", message))
        else:
            message = f"{older.ingress.ref} has this host and path already"
            path.ingress.note(path.rule.place, Broken("Conflict", message))
    return list(winners.values())


def _choose_catch_all(defaults: Sequence[Path]) -> list[Path]:
    """At most one default backend, for unknown hosts. That of an Ingress without hosts is preferred."""
    candidates = [path for path in defaults if not path.rule.host.name]
    preferred = [path for path in candidates if not path.ingress.hosts]
    return (preferred or candidates)[:1]


# -- redirects -----------------------------------------------------------------------------------------------


def _app_root_redirect(paths: Sequence[Path]) -> list[Rule]:
    """Make the redirect of a host's `/`, from the first path whose Ingress asks for one."""
    for path in paths:
        redirect = path.ingress.options.app_root
        if redirect and not path.ingress.closed:
            root = Match("/", exact=True)
            return [Rule(path.ingress.ref, "app-root", path.rule.host, root, (Choice(Backend(redirect)),))]
    return []


def _redirects_to_https(path: Path) -> Iterator[Rule]:
    """Make the rules that redirect a path from http to https.

    If the machine has opened http on a higher port, it has done the same for https.
    """
    on_any_port = path.rule.match
    on_shifted_port = on_any_port._replace(header_patterns=(("host", f":{80 + SHIFT}$"),))
    for match, port in ((on_shifted_port, 443 + SHIFT), (on_any_port, 443)):
        redirect = Redirect(path.ingress.options.ssl_status, "https", "", port)
        yield path.rule._replace(match=match, choices=(Choice(Backend(redirect)),))


def _complete_redirects(rule: Rule, scheme: str) -> Rule:
    """Redirects get the frontend's scheme if they have none, and then its usual port."""
    choices = []
    for backend, weight in rule.choices:
        destination = backend.destination
        if isinstance(destination, Redirect) and not destination.scheme:
            port = model.PORT_OF[scheme] if destination.port == model.USUAL_PORT else destination.port
            destination = destination._replace(scheme=scheme, port=port)
        choices.append(Choice(Backend(destination, backend.filters), weight))
    return rule._replace(choices=tuple(choices))
