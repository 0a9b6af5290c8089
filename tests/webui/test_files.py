"""The static files of a page: the import map, its nonce, and the paths that are served."""

from __future__ import annotations

import json
import posixpath
import re
from pathlib import Path

import pytest

from deploy.images import standard
from hardway.webui import files
from hardway.webui.app import fetch_libraries
from tests.support.needs import ROOT

IMPORT = re.compile(r"""(?:^|;)(?:import|export)\b[^;"'`]*?\bfrom ?["']([^"']+)["']""", re.MULTILINE)


@pytest.fixture
def site(tmp_path: Path) -> files.Site:
    (tmp_path / "page").mkdir()
    (tmp_path / "page/index.html").write_text(f"<head>{files.IMPORT_MAP}</head>")
    (tmp_path / "outside.js").touch()
    return files.Site(tmp_path / "page", fetch_libraries())


def import_map(site: files.Site) -> tuple[str, dict[str, str], str]:
    """Return the nonce, the import map and the policy of one response."""
    index = site.find("")
    assert index is not None
    [(nonce, text)] = re.findall(r'<script type="importmap" nonce="(.+?)">(.*)</script>', index.body.decode())
    return nonce, json.loads(text)["imports"], index.headers["Content-Security-Policy"]


def test_each_response_allows_only_its_own_nonce(site: files.Site) -> None:
    nonce, _, policy = import_map(site)
    assert f"script-src 'self' 'nonce-{nonce}';" in policy and "unsafe" not in policy
    assert import_map(site)[0] != nonce


def test_every_import_of_the_libraries_and_the_shared_modules_is_served(site: files.Site) -> None:
    _, imports, _ = import_map(site)
    waiting = [path for path in imports.values() if not path.endswith("/")]
    waiting += [f"shared/{file.name}" for file in files.SHARED.iterdir()]
    seen = set()
    while waiting:
        if (path := posixpath.normpath(waiting.pop())) not in seen:
            seen.add(path)
            found = site.find(path)
            assert found is not None, path
            for name in IMPORT.findall(found.body.decode()):
                waiting.append(f"{path}/../{name}" if name.startswith(".") else imports[name])
    assert len(seen) > len(imports) + 50  # `yaml` consists of many files


@pytest.mark.parametrize(
    "path",
    ["../outside.js", "shared/../page/start.js", "shared", "lib/", "lib/imports.json", "a\0.js", "/a.js"],
)
def test_nothing_else_is_served(site: files.Site, path: str) -> None:
    assert site.find(path) is None


def test_without_the_libraries_the_page_says_how_to_get_them(tmp_path: Path) -> None:
    index = files.Site(files.PAGE, tmp_path / "absent").find("")
    assert index is not None and b"`hardway up`" in index.body


def test_the_add_on_names_the_folder_of_its_image() -> None:
    assert f"--libraries={standard.BROWSER_LIBRARIES}\n" in (ROOT / "deploy/addons/40-webui.yaml").read_text()
