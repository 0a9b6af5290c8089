"""Writes docs/api.md: the resources that this server serves, and those of Kubernetes that it does not.

python -m apiserver.apidoc          print it
python -m apiserver.apidoc --write  write docs/api.md
"""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path

from apimachinery.scheme import Kind
from apiserver.admission import plugins
from apiserver.kinds import SCHEME
from apiserver.options import BETA
from apiserver.rest.reviews import EXTRAS
from componentbase import gates
from componentbase.version import MINORS, SOURCE_VERSION, VARIABLE

PATH = Path(__file__).resolve().parents[1] / "docs" / "api.md"

# Admission plugins that take a configuration in Kubernetes, but not here. A test tries each entry.
UNCONFIGURABLE_PLUGINS = ("ResourceQuota",)
# Requests that Kubernetes handles differently.
DIFFERENT = (
    (
        "the 400 for an object with an old apiVersion has no warnings about its fields",
        "only current versions have a schema here",
    ),
    (
        "the error for a Service without a name is about the name",
        "in Kubernetes it is about the cluster IP",
    ),
)


def document() -> str:
    """The whole page."""
    parts = (_head(), _served(), _admission(), _gates(), _missing(), _different())
    return "\n".join(line for part in parts for line in part) + "\n"


def _head() -> Iterator[str]:
    yield "# The API"
    yield ""
    yield "<!-- `python -m apiserver.apidoc --write` generates this page from the API server's code. -->"
    yield ""
    yield f"The API level is {SOURCE_VERSION}."
    yield "Custom resources (`apiextensions.k8s.io/v1`) add groups while the server runs."
    yield ""
    yield "Bodies are JSON, YAML or `application/vnd.kubernetes.protobuf`. Responses have the type that the"
    yield "client prefers. As with kube-apiserver, Tables and whole custom resources are not available"
    yield "as protobuf, and watches are not available as YAML. Protobuf fields that are newer than the"
    yield "API level are ignored."
    yield ""


def _served() -> Iterator[str]:
    yield from ("## Served", "")
    yield "`kubectl api-resources -o wide` adds the kind, short names, scope and verbs of each resource."
    yield from ("", "| group version | resources (subresources) |", "| --- | --- |")
    resources: defaultdict[str, list[str]] = defaultdict(list)
    for kind in SCHEME:
        resources[kind.api_version].append(_with_subresources(kind))
    for extra in EXTRAS:
        api_version = f"{extra.group}/{extra.version}".removeprefix("/")
        resources[api_version].append(f"*{extra.resource}*")
    # The core group has no name, and comes first.
    for api_version in sorted(resources, key=lambda name: ("/" in name, name)):
        yield f"| {api_version} | {', '.join(sorted(resources[api_version]))} |"
    yield from ("", "Resources in italics are computed for each request, and are not stored.")
    yield from (f"`{BETA}` is served only if `--runtime-config` turns it on.", "")


def _with_subresources(kind: Kind) -> str:
    if not kind.subresources:
        return kind.resource
    return f"{kind.resource} ({', '.join(kind.subresources)})"


def _admission() -> Iterator[str]:
    yield "## Admission plugins, in their order"
    yield ""
    names = [plugin.__name__ for plugin in plugins.ORDER]
    yield ", ".join(f"({name})" if name in plugins.DEFAULT_OFF else name for name in names) + "."
    yield from ("", "Plugins in parentheses are off unless `--enable-admission-plugins` lists them.")
    yield f"These plugins do nothing, because their feature gates are off: {', '.join(plugins.GATED_OFF)}."
    yield ""


def _gates() -> Iterator[str]:
    def listed(names: Iterable[str]) -> str:
        return ", ".join(f"`{name}`" for name in sorted(names))

    def current(state: str) -> dict[str, str]:
        found = gates.in_state(state)
        return {name: text for name, text in found.items() if gates.is_known(name, MINORS[-1])}

    newest = f"1.{MINORS[-1]}"
    yield from ("## Feature gates", "", f"Every daemon accepts each gate of {newest} with its default.")
    yield "The API server can enable the following gates that are off by default, and then stores"
    yield from ("their fields. If an entry names a missing part, the other daemons refuse that gate.", "")
    for name, lack in gates.OPTIONAL.items():
        yield f"- `{name}`: {lack}" if lack else f"- `{name}`"
    yield from ("", f"These gates are on, and can be disabled: {listed(gates.SWITCHABLE)}")
    yield from ("", f"These gates are always on: {listed(current('on'))}")
    yield from ("", f"These gates accept both values, and have no effect: {listed(current('inner'))}")
    yield from ("", "These gates are on in Kubernetes, but not implemented. Setting one is logged:", "")
    missing = current("absent")
    for effect in dict.fromkeys(missing.values()):
        yield f"- {listed(name for name in missing if missing[name] == effect)}: {effect}"
    fixed = set(gates.turned_on_after(MINORS[0])) & gates.in_state("on").keys()
    removed = (name for name in gates.GATES if not gates.is_known(name, MINORS[-1]))
    yield from ("", "## Emulating an older version", "")
    yield "The API server, the scheduler and the controller manager accept `--emulated-version=1.34`."
    yield "It changes the served resources, the gates that can be disabled, and `emulationMinor`"
    yield "in `/version`."
    yield "After `hardway up --kubernetes-version 1.34.2`, or with `kubernetesVersion`, every daemon"
    yield "emulates that version and reports `v1.34.2+hardway`. The cluster keeps its version. A daemon"
    yield f"reads it from `{VARIABLE}`, as in [images and packages](kubeadm.md)."
    yield "`hardway version` still prints the version"
    yield "of the source code."
    yield f"Schemas, storage versions, built-in roles, flags, messages and static pods stay as in {newest}."
    yield "So do bug fixes that have no feature gate."
    yield "Only a CRD's failed CEL rule has the message of the emulated version."
    yield "`MutatingAdmissionPolicy=true` then serves `v1` too."
    yield from (f"These gates stay on, although 1.34 has them off: {listed(fixed)}", "")
    yield f"{newest} has removed these gates. A cluster of an older version still accepts them, but"
    yield from (f"`--emulated-version` does not, as in Kubernetes: {listed(removed)}", "")


def _missing() -> Iterator[str]:
    yield "## Not served here"
    yield ""
    yield "The API server refuses to start if `--admission-control-config-file` configures one of these"
    yield f"plugins: {', '.join(UNCONFIGURABLE_PLUGINS)}."


def _different() -> Iterator[str]:
    yield ""
    yield "## Handled differently"
    yield ""
    for what, why in DIFFERENT:
        yield f"- {what}: {why}"


def main(arguments: list[str]) -> int:
    if arguments == ["--write"]:
        PATH.write_text(document(), encoding="utf-8")
    elif arguments:
        print("usage: python -m apiserver.apidoc [--write]", file=sys.stderr)
        return 2
    else:
        print(document(), end="")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
