"""The real nginx, with the servers and locations that ingress-nginx would write for some Ingresses.

It shares no code with the controller. Only the choice of locations is ours: nginx normalizes, matches and
guards.
"""

from __future__ import annotations

import contextlib
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from apimachinery.objects import Object
from hardway.testing import eventually
from tests.programs.identity import assert_real_process
from tests.support.ports import free_port

PREFIX = "nginx.ingress.kubernetes.io/"
USERS = "ann:{SHA}CEo1Ae3vaEXy8eQZjsOiuBz1xrw=\n"  # the password is `sesame`
MAIN = """
daemon off; master_process off; pid pid;
events {{}}
http {{
    access_log off; root nothing;
    client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
    {servers}
}}
"""


@dataclass
class Location:
    path: str = "/"
    exact: bool = False
    service: str = ""
    annotations: Mapping[str, str] = field(default_factory=dict)
    replaceable: bool = False

    @property
    def rewrites(self) -> bool:
        return self.annotations.get("rewrite-target", self.path) != self.path

    @property
    def needs_regex(self) -> bool:
        return self.rewrites or "use-regex" in self.annotations


def _annotations(ingress: Object) -> dict[str, str]:
    return {key.removeprefix(PREFIX): value for key, value in ingress["metadata"]["annotations"].items()}


def _hosts(ingresses: list[Object]) -> dict[str, list[Location]]:
    hosts = {"_": [Location(replaceable=True)]}
    for ingress in ingresses:
        default = ingress["spec"].get("defaultBackend", {}).get("service", {}).get("name", "")
        annotations = _annotations(ingress)
        if not ingress["spec"]["rules"] and hosts["_"][0].replaceable:
            kept = {
                key: value for key, value in annotations.items() if key not in ("use-regex", "rewrite-target")
            }
            hosts["_"] = [Location("/", False, default, kept)]
        for rule in ingress["spec"]["rules"]:
            hosts.setdefault(rule.get("host", "_"), [Location("/", False, default, annotations, True)])
    for ingress in ingresses:
        for rule in ingress["spec"]["rules"]:
            locations = hosts[rule.get("host", "_")]
            for entry in rule["http"]["paths"]:
                service = entry["backend"]["service"]["name"]
                new = Location(entry["path"], entry["pathType"] == "Exact", service, _annotations(ingress))
                same = [old for old in locations if (old.path, old.exact) == (new.path, new.exact)]
                if not same:
                    locations.append(new)
                elif same[0].replaceable:
                    locations[0] = new
    return hosts


def _split_prefixes(locations: list[Location]) -> Iterator[Location]:
    """The longest comes first. A prefix becomes a location with a slash, and an exact one."""
    exact_paths = {location.path for location in locations if location.exact}
    for location in sorted(locations, key=lambda one: (len(one.path.encode()), one.path), reverse=True):
        if location.path == "/" or location.exact or location.needs_regex:
            yield location
            continue
        yield replace(location, path=location.path.removesuffix("/") + "/")
        if location.path not in exact_paths:
            yield replace(location, exact=True)


def _block(location: Location, *, as_regex: bool, apps: Mapping[str, int]) -> Iterator[str]:
    path = location.path.replace("\\", "\\\\")
    yield f'location ~* "^{path}" {{' if as_regex else f'location {"=" * location.exact} "{path}" {{'
    annotations = location.annotations
    if "denylist-source-range" in annotations:
        yield f"deny {annotations['denylist-source-range']};"
    if "whitelist-source-range" in annotations:
        yield f"allow {annotations['whitelist-source-range']}; deny all;"
    if "auth-type" in annotations:
        yield "auth_basic staff; auth_basic_user_file users;"
    if location.service not in apps:
        yield f"return {503 if location.service else 404};"
    if location.rewrites:
        yield f'rewrite "(?i){path}" {annotations["rewrite-target"]} break;'
    yield annotations.get("configuration-snippet", "")
    yield f"proxy_pass http://127.0.0.1:{apps.get(location.service, apps['a'])}; }}"


def _servers(ingresses: list[Object], port: int, apps: Mapping[str, int]) -> Iterator[str]:
    for host, locations in _hosts(ingresses).items():
        name = r"~^[\w-]+" + host[1:].replace(".", r"\.") + "$" if host.startswith("*") else host
        of_host: dict[str, str] = {}
        for ingress in reversed(ingresses):
            if any(rule.get("host", "_") == host for rule in ingress["spec"]["rules"]):
                of_host |= _annotations(ingress)
        yield f"server {{ listen 127.0.0.1:{port}; server_name {name} {of_host.get('server-alias', '')};"
        yield of_host.get("server-snippet", "")
        written = list(_split_prefixes(locations))
        as_regex = any(location.needs_regex for location in written)
        for location in written:
            yield from _block(location, as_regex=as_regex, apps=apps)
        yield "}"


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def running(ingresses: list[Object], apps: Mapping[str, int]) -> Iterator[int | None]:
    """Serve these Ingresses, oldest first. Gives the port, or None if two of them have the same location."""
    port = free_port()
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "users").write_text(USERS)
        Path(folder, "conf").write_text(MAIN.format(servers="\n".join(_servers(ingresses, port, apps))))
        argv = ["nginx", "-p", folder, "-c", "conf", "-e", "stderr", "-g", "error_log stderr emerg;"]
        checked = subprocess.run([*argv, "-t"], capture_output=True, text=True, timeout=60)
        if "duplicate location" in checked.stderr:
            yield None
            return
        assert checked.returncode == 0, checked.stderr
        with subprocess.Popen(argv) as process:
            try:
                eventually(lambda: _listens(port), 30)
                assert_real_process("nginx", process.pid)
                yield port
            finally:
                process.kill()
