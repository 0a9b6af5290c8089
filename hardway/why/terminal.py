"""Implements `hardway why` and `hardway story`: fetches the objects for the rules and formats the result."""

from __future__ import annotations

import re
import textwrap
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from http import HTTPStatus

from apimachinery import objects as o
from apimachinery.columns import table
from apimachinery.meta import dns1123_label
from apimachinery.objects import Object
from apimachinery.userfiles.shapes import suggestion
from deploy.access.api import Api, APIError, Unreachable
from deploy.images import substitutes
from hardway.why import kinds, rules
from hardway.why.chain import Explanation, Ref, Step, shorten
from hardway.why.clusterstate import API_SERVER_LOG, UNSHARED, ClusterState, Reach, Reply, log_path
from hardway.why.story import Moment
from kubeclient.resources import GVR, NAMESPACES, PODS

MAX_ROUNDS = 100
LOG_LINES = 5
WIDTH = 110
STATES = {"progressing": "is progressing", "unhealthy": "is not healthy"}
# Logs and messages come from users' programs, so control characters are stripped to protect the terminal.
CONTROL = re.compile(r"\x1b\[[0-9;]*m|[\x00-\x09\x0b-\x1f\x7f-\x9f]")


class Reader:
    """Runs the diagnosis rules against one cluster, fetching each API path only once."""

    def __init__(
        self,
        api: Api,
        *,
        is_offline: bool = False,
        api_server_log: Callable[[], list[tuple[float, str]]] = list,
        folder_to_share: Callable[[str, str], str] | None = None,
        substitute_versions: Mapping[str, str] | None = None,
    ) -> None:
        self._api, self._api_server_log = api, api_server_log
        self._folder_to_share = folder_to_share
        tags = {repository: recipe.tags for repository, recipe in substitutes.RECIPES.items()}
        self._reach = Reach(
            has_logs=True,
            has_machine=bool(folder_to_share),
            is_offline=is_offline,
            substitutes=tags,
            substitute_versions=substitute_versions or {},
        )
        self._is_log_late = False
        self._replies: dict[str, Reply] = {}

    def ask[T](self, question: Callable[[ClusterState], T]) -> T:
        """Call `question` repeatedly, fetching the API paths that it needs, and return its final result.

        Raises Unreachable if the API does not respond, and ValueError if it does not finish within
        MAX_ROUNDS.
        """
        for _ in range(MAX_ROUNDS):
            cluster = ClusterState(self._replies, self._api.date, rules.rule, self._reach)
            result = question(cluster)
            if not cluster.needs:
                return result
            self._replies |= {path: self._read(path) for path in cluster.needs}
        raise ValueError(f"no response after {MAX_ROUNDS} rounds of requests")

    def _read(self, path: str) -> Reply:
        if path == API_SERVER_LOG:
            return Reply(200, self._api_server_log())
        if path.startswith(UNSHARED) and self._folder_to_share:
            node, _, place = path.removeprefix(UNSHARED).partition(":")
            return Reply(200, self._folder_to_share(node, place))
        if "/log?" in path:
            return self._read_log(path)
        try:
            return Reply(200, self._api.get(path))
        except APIError as error:
            if error.code == 401:
                raise
            return Reply(error.code, str(error))

    def _read_log(self, path: str) -> Reply:
        """Return a container's log, or an error code and no text if it cannot be read.

        After one timeout, all further logs are skipped.
        """
        try:
            if not self._is_log_late:
                return Reply(200, self._api.text(path))
        except APIError as error:
            return Reply(error.code, "")
        except Unreachable:
            self._is_log_late = True
        return Reply(HTTPStatus.SERVICE_UNAVAILABLE, "")

    def find(self, words: Sequence[str], namespace: str | None) -> tuple[Object, bool]:
        """Return the object that the arguments refer to, and whether they have the form `[namespace/]pod`.

        If a namespace has the same name as a kind, a pod in that namespace takes precedence. Raises
        Unreachable if the API does not respond, and ValueError if there is no such object.
        """
        parts = "/".join(words).split("/")
        if len(parts) > 3 or len(words) > 2 or not all(parts) or {".", ".."} & {*parts}:
            raise ValueError(f"{' '.join(words)!r} does not have the form KIND/NAME")
        if namespace and dns1123_label(namespace):
            raise ValueError(f"{namespace!r} is not a valid namespace name")
        if len(parts) == 1:
            return self._get(PODS, namespace or "default", parts[0]), True
        first, name = parts[0], parts[-1]
        may_be_pod = len(words) == 1 and len(parts) == 2 and namespace in (None, first)
        if may_be_pod and (pod := self.ask(lambda cluster: cluster.get(PODS, first, name))):
            return pod, True
        if kind := self.ask(lambda cluster: kinds.named(cluster, first)):
            return self._get(kind, parts[1] if len(parts) == 3 else namespace or "default", name), False
        if may_be_pod and self.ask(lambda cluster: cluster.get(NAMESPACES, "", first)):
            return self._get(PODS, first, name), True
        if (core := self.ask(lambda cluster: cluster.reply("/api/v1"))).code != 200:
            raise ValueError(f"API discovery failed: {core.body}")
        what = "kind or namespace" if may_be_pod else "kind"
        raise ValueError(f"no {what} is called {first!r}{suggestion(first, self.ask(kinds.spellings))}")

    def _get(self, kind: GVR, namespace: str, name: str) -> Object:
        if found := self.ask(lambda cluster: cluster.get(kind, namespace, name)):
            return found
        if (reply := self._replies[kind.path(namespace, name)]).code != 404:
            if reply.code >= HTTPStatus.INTERNAL_SERVER_ERROR:  # the caller diagnoses server errors
                raise APIError(reply.code, str(reply.body).removeprefix(f"{reply.code}: "))
            raise ValueError(str(reply.body))
        place = f" in the namespace {namespace}" if kind.namespaced else ""
        if elsewhere := self.ask(lambda cluster: cluster.all(kind, fields=f"metadata.name={name}")):
            hint = f"; did you mean -n {o.namespace(elsewhere[0])}?"
        else:
            hint = suggestion(name, map(o.name, self.ask(lambda cluster: cluster.all(kind, namespace))))
        raise ValueError(f"there is no {kind.kind} {name}{place}{hint}")

    def last_lines(self, step: Step) -> list[str]:
        """Return the last lines of the container log that a step refers to, if it refers to one."""
        text: str = self._read_log(log_path(step.obj, step.log, LOG_LINES)).body if step.log else ""
        return text.splitlines()[-LOG_LINES:]


def render(explanation: Explanation, logs: Mapping[str, list[str]]) -> str:
    """Format an explanation for the terminal. `logs` maps titles to log lines to print after the chain."""
    lines = [_summary(explanation)]
    for number, step in enumerate(explanation.chain):
        lines += ["", f"{'because ' if number else ''}{Ref.to(step.obj)}: {step.title}."]
        source = f" ({step.by.source})" if step.by.source else ""
        lines += _labelled("message", step.words)
        lines += _labelled("daemon", f"{step.by.daemon}{source}")
        lines += _labelled("advice", step.advice if step is explanation.chain[-1] else "")
    for title, log in logs.items():
        lines += ["", f"The last lines of {title}:", *(f"    {line[: 4 * WIDTH]}" for line in log)]
    return plain([*lines, *_notes(explanation.notes)])


def _summary(explanation: Explanation) -> str:
    """Return a one-line summary of the object's state and its root cause."""
    if not explanation.chain:
        return _without_cause(explanation)
    verdict = f"{Ref.to(explanation.obj)} {STATES[explanation.state]}"
    if explanation.state != "unhealthy":
        return f"{verdict}, as far as it could be checked." if explanation.missed else f"{verdict}."
    cause = explanation.chain[-1]
    where = "" if Ref.to(cause.obj) == Ref.to(explanation.obj) else f"{Ref.to(cause.obj)}: "
    words = shorten(cause.words)
    return f"{verdict}. Cause: {where}{cause.title}. {words}".rstrip()


def _without_cause(explanation: Explanation) -> str:
    """Return the first line if no cause was found. It lists the checks, as the object may still be broken."""
    verdict = f"{Ref.to(explanation.obj)}: No fault found."
    if explanation.failed:
        return f"{Ref.to(explanation.obj)} may not be healthy. {shorten(explanation.failed[0])}"
    if explanation.missed:
        verdict = f"{Ref.to(explanation.obj)} could not be checked completely."
    lists = (("Checked", explanation.checked), ("Not checked", explanation.not_checked))
    parts = [f"{label}: {', '.join(items)}." for label, items in lists if items]
    return " ".join([verdict, *parts])


def _labelled(label: str, text: str) -> list[str]:
    return textwrap.indent(text.strip(), " " * 13).replace(" " * 13, f"    {label:<9}", 1).splitlines()


def _notes(notes: Sequence[str]) -> list[str]:
    return ["", *(f"Note: {note}" for note in notes)] if notes else []


def render_story(moments: Sequence[Moment], notes: Sequence[str]) -> str:
    """Format a timeline as a table, followed by the source files of each daemon."""
    rows, sources = [], dict[str, dict[str, None]]()
    for each in moments:
        clock = time.strftime("%b %d %H:%M:%S", time.localtime(each.time))
        daemon = f"{each.by.daemon} on {each.host}" if each.host else each.by.daemon
        text = f"{'warning: ' if each.warning else ''}{' '.join(each.text.split())}"
        times = f" ({each.count} times)" if each.count > 1 else ""
        rows.append((clock, daemon, f"{each.obj['kind'].lower()}/{o.name(each.obj)}", text + times))
        if each.by.source:
            sources.setdefault(each.by.daemon, {})[each.by.source] = None
    files = table(("DAEMON", "SOURCE FILES"), ((name, ", ".join(paths)) for name, paths in sources.items()))
    return plain([table(("TIME", "DAEMON", "OBJECT", "WHAT"), rows), "", files, *_notes(notes)])


def plain(lines: Iterable[str]) -> str:
    return CONTROL.sub(lambda found: " " if found[0] == "\t" else "", "\n".join(lines))
