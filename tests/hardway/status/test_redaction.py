"""Exported text loses commands, variables and credentials in any spelling, and stays readable."""

from __future__ import annotations

import base64
import gzip
import io
import json
import os
import tarfile
from collections.abc import Callable
from pathlib import Path
from urllib.parse import quote

import pytest

from apimachinery.objects import Object
from deploy.plan.state import State
from hardway.status import logs
from hardway.status.privatevalues import to_remove, without_private_fields
from hardway.status.redaction import Redactor
from hardway.why.chain import shorten
from tests.deploy.archives import tar

EXEC = b'{"requestURI":"/api/v1/namespaces/a/pods/db/exec?command=env&command=P%3Dsesame","verb":"get"}\n'
CLEAN = b'{"requestURI":"/api/v1/namespaces/a/pods/db/exec?REDACTED","verb":"get"}\n'


@pytest.mark.parametrize(
    ("line", "left"),
    [
        (EXEC, CLEAN),
        (EXEC.replace(b"&", rb"\u0026").replace(b"%3D", rb"\""), CLEAN),
        (b"POST /exec/a/db/db?command=sesame&output=1 101\n", b"POST /exec/a/db/db?REDACTED 101\n"),
        (b'uri="/services/web/proxy/login?key=sesame" x\n', b'uri="/services/web/proxy/login?REDACTED" x\n'),
        (
            rb"exec: \"P=ses ame\": executable file not found",
            rb"exec: \"P=REDACTED\": executable file not found",
        ),
        (
            b'12:00 stdout F {"apiVersion":"audit.k8s.io/v1","requestObject":{"data":"sesame"},"verb":"x"}\n',
            b'12:00 stdout F {"apiVersion":"audit.k8s.io/v1","verb":"x"}\n',
        ),
        (
            b'{"apiVersion":"audit.k8s.io/v1","responseObject":{"data":"ses',
            b"REDACTED: an incomplete audit event\n",
        ),
        (
            b'{"apiVersion":"audit.k8s.io/v1","responseStatus":{"message":"args: sesame","code":422}}\n',
            b'{"apiVersion":"audit.k8s.io/v1","responseStatus":{"message":"REDACTED","code":422}}\n',
        ),
        (b'exec: "/bin/app": stat /bin/app: no such file or directory\n', None),
        (b'Get "http://10.0.0.1:80/healthz": EOF\n', None),
        (b'unknown command "serve"\n', None),
        (b'exec: "psql": executable file not found\n', None),
        (b"GET /api/v1/pods?watch=true \xff\r\n", None),
    ],
)
def test_a_line(line: bytes, left: bytes | None) -> None:
    assert Redactor().lines([line]) == (left or line)


def test_rotated_and_packed_logs_are_redacted_too(tmp_path: Path) -> None:
    state = State("lab", tmp_path / "state")
    folder = state.log("controller-0", "audit").parent
    folder.mkdir(parents=True)
    (folder / "audit.log").write_bytes(EXEC)
    (folder / "audit-1.log.gz").write_bytes(gzip.compress(EXEC))
    (folder / "audit-2.log.gz").write_bytes(EXEC)
    assert list(logs.local_logs(state, logs.Export(tmp_path / "out", Redactor()))) == []
    out = tmp_path / "out/controller-0"
    assert (out / "audit.log").read_bytes() == gzip.decompress((out / "audit-1.log.gz").read_bytes()) == CLEAN
    assert gzip.decompress((out / "audit-2.log.gz").read_bytes()).startswith(b"REDACTED")


@pytest.mark.parametrize("is_cut", [False, True])
def test_the_archive_of_a_machine(tmp_path: Path, is_cut: bool) -> None:
    content = gzip.compress(tar({"apiserver.log": EXEC, "large.log": os.urandom(1 << 18)}))
    archive, download = tmp_path / "controller.tar.gz", io.BytesIO(content[:-1000] if is_cut else content)
    assert logs.Export(tmp_path, Redactor()).write_archive(archive.name, download) != is_cut
    with tarfile.open(archive) as opened:
        assert opened.getnames() == ["apiserver.log", *["large.log"] * (not is_cut)]
        assert (log := opened.extractfile("apiserver.log")) and log.read() == CLEAN
    assert list(tmp_path.iterdir()) == [archive]


def test_a_pod_keeps_its_structure_but_loses_what_users_type() -> None:
    container = {
        "image": "app:1",
        "args": ["--password=secret"],
        "env": [
            {"name": "A", "value": "secret"},
            {"name": "B", "valueFrom": {"secretKeyRef": {"name": "db"}}},
        ],
        "livenessProbe": {"exec": {"command": ["secret"]}, "httpGet": {"httpHeaders": [{"value": "secret"}]}},
    }
    spec = {"initContainers": [container], "tolerations": [{"value": "gpu"}]}
    text = json.dumps(without_private_fields({"metadata": {"annotations": {"a": "secret"}}, "spec": spec}))
    assert 'secret"' not in text and all(f'"{word}"' in text for word in ("app:1", "A", "db", "gpu"))


def quoted_twice(text: str) -> str:
    return json.dumps(f"failed: {json.dumps(text)}")


@pytest.mark.parametrize("spell", [str, json.dumps, quoted_twice])
@pytest.mark.parametrize(
    ("message", "kept"),
    [
        (r'exec: "mysql -u \"a\": -psesame <é>": executable file not found in $PATH', "mysql"),
        ('exec: "/a sesame\\nsesame": stat /a sesame\nsesame: no such file or directory', "no such file"),
        ("executable file `mysql -psesame` not found in $PATH", "not found"),
        ('error finding executable "mysql -psesame" in PATH [/bin]', "in PATH"),
        ('command timed out: "sh -c a\necho "sesame"" timed out after 1s', "timed out after 1s"),
        ('command "check sesame" timed out after 1s', "timed out after 1s"),
        ("command ['check', 'sesame'] timed out after 1s", "timed out after 1s"),
        ('Get "http://10.0.0.1:80/h?a=1&token=sesame": connection refused', "connection refused"),
        ("cannot reach postgres://app:sesame@db:5432", "@db:5432"),
        ('Exec lifecycle hook ([stop sesame]) for Container "c"', "for Container"),
        ("ExecSync cmd=[check sesame] pod=web", "pod=web"),
        ("container &Container{Name:c,Args:[sesame],} start failed in pod web", "start failed"),
        ("The probe runs `sh -c a\n  sesame`. It allows 30 s.", "It allows 30 s"),
    ],
)
def test_messages_about_deleted_pods(message: str, kept: str, spell: Callable[[str], str]) -> None:
    text = Redactor().text(spell(message))
    assert "sesame" not in text and kept in text


def redactor_for(**container: object) -> Redactor:
    spec = {"containers": [{"name": "web", "image": "postgres:17", **container}]}
    metadata = {"name": "web", "namespace": "shop-front", "labels": {"env": "test", "exec": "no"}}
    return Redactor(to_remove([{"metadata": metadata, "spec": {"template": {"spec": spec}}}], []))


def env(**values: str) -> Object:
    return {"env": [{"name": name, "value": value} for name, value in values.items()]}


def probe(**action: object) -> Object:
    return {"readinessProbe": action}


@pytest.mark.parametrize("spell", [str, repr, json.dumps, quoted_twice, quote, "line\\n{}".format])
@pytest.mark.parametrize(
    ("container", "printed"),
    [
        (env(DB_PASSWORD="sesame"), "sesame"),
        (env(ANY='open "sesame" <7>'), 'open "sesame" <7>'),
        (env(ANY="сезам sesame 7"), "сезам sesame 7"),
        (env(DB="postgres://app:ses%61me@db/shop"), "sesame"),
        (env(CONFIG='{"user": "app", "apiKey": "sesame"}'), "sesame"),
        ({"args": ["--password=sesame"]}, "sesame"),
        ({"args": ["--token", "sesame"]}, "sesame"),
        ({"args": ["Open-sesame-7"]}, "Open-sesame-7"),
        ({"command": ["mysql -u root -popen_sesame"]}, "open_sesame"),
        ({"command": ["sh", "-c", "set -x\nPGPASSWORD='sesame' psql"]}, "sesame"),
        ({"command": ["sh", "-c", "curl -u app:sesame db"]}, "sesame"),
        ({"command": ["login", "$(A)", "now"], **env(A="sesame")}, "login sesame now"),
        (probe(exec={"command": ["redis-cli", "-a", "sesame"]}), "redis-cli -a sesame"),
        (probe(httpGet={"path": "/h?token=sesame"}), "GET /h?token=sesame"),
        (probe(httpGet={"httpHeaders": [{"name": "Authorization", "value": "Bearer sesame"}]}), "sesame"),
        ({"lifecycle": {"preStop": {"exec": {"command": ["stop", "sesame"]}}}}, "stop sesame"),
    ],
)
def test_values_in_any_spelling(container: Object, printed: str, spell: Callable[[str], str]) -> None:
    text = redactor_for(**container).text(f"before {spell(printed)} after")
    assert "sesame" not in text and text.startswith("before ") and text.endswith(" after")


def test_shortened_values() -> None:
    script, token = " ".join(f"step sesame{number};" for number in range(60)), "sesame12" + "ab34" * 30
    redactor = redactor_for(args=[script], **env(A=token))
    for text in (shorten(f"ran {script} badly"), shorten(f"{'x ' * 32}{script}"), script[:99], token[:20]):
        assert "sesame" in text and "sesame" not in redactor.text(text)
    assert redactor.text(f"...{token[-10:]}") == "...REDACTED"


def test_secrets_and_annotations() -> None:
    data = {"password": b"sesame\n", "username": b"postgres", "archive": b"\0\xff"}
    secret = {"data": {name: base64.b64encode(value).decode() for name, value in data.items()}}
    annotations = {"note": "Call 555-0100", "kubernetes.io/config.hash": "0a1b2c3d4e"}
    redactor = Redactor(to_remove([{"metadata": {"annotations": annotations}}], [secret]))
    assert (
        redactor.text("postgres:sesame\nCall 555-0100 0a1b2c3d4e") == "postgres:REDACTED\nREDACTED 0a1b2c3d4e"
    )


def test_ordinary_values_stay_in_the_logs() -> None:
    script = 'echo "cannot connect to the database on this host"; true'
    arguments = [
        "-c",
        script,
        "--namespace=shop-front",
        "--tls-key=/etc/tls/key.pem",
        "--verbose",
        "a.module",
    ]
    variables = env(MODE="production", USE_TOKEN="true", DB="db.shop:5432", DB_PASSWORD="postgres")
    redactor = redactor_for(command=["/bin/sh"], args=arguments, **variables)
    log = (
        'sh: /bin/sh true production namespace="shop-front" /etc/tls/key.pem --verbose a.module\n'
        "postgres at db.shop:5432\ncannot connect to the database on this host\n"
    )
    assert redactor.text(log) == log


def test_a_line_of_json_stays_valid() -> None:
    line = json.dumps({"argv": ["login", 'open "sesame"', "now"], "next": 1})
    found = json.loads(redactor_for(command=["login", 'open "sesame"', "now"]).text(line))
    assert found["next"] == 1 and "sesame" not in str(found)
