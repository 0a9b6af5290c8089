"""Writes the service file of a unit: that of the labs, with the unit's own command line. Pure but for the
templates."""

from __future__ import annotations

import re
from collections.abc import Iterable

from deploy.systemd import HERE

PLAIN = """\
[Unit]
Description=%s
After=network-online.target
Wants=network-online.target

[Service]
EnvironmentFile=/etc/hardway/host.env
ExecStart=
StandardOutput=append:/var/log/%s.log
Restart=always
RestartSec=1

[Install]
WantedBy=multi-user.target
"""


def quoted(word: str) -> str:
    """A word of ExecStart= (systemd.service(5), "Command lines")."""
    text = word.replace("%", "%%").replace("$", "$$")
    if text and not re.search(r"[\s\"'\\;]", text):
        return text
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") + '"'


def service(name: str, lines: Iterable[str], settings: str = "", description: str = "") -> str:
    """The file with these `lines` as its command, and `settings` before it. `description` is for a unit
    that the labs do not have."""
    file = HERE / f"{name}.service"
    template = file.read_text() if file.exists() else PLAIN % (description or name, name)
    start = settings + "ExecStart=" + " \\\n    ".join(lines) + "\n"
    return re.sub(r"ExecStart=(?:.*\\\n)*.*\n", lambda _: start, template, count=1)
