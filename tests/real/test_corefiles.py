"""The same Corefiles under the real CoreDNS and ours: responses, the query log, counters, and a loop."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from dnslib import QTYPE, RCODE, DNSRecord
from prometheus_client.parser import text_string_to_metric_families

from hardway.testing import Namespace, eventually
from tests.clusterdns import transcript
from tests.programs.identity import assert_real_process
from tests.support.ports import free_port

pytestmark = pytest.mark.needs("coredns")
PROGRAMS = {"real": ["coredns"], "ours": [sys.executable, "-m", "clusterdns.coredns"]}
UPSTREAM = """.:{$PORT} {
    bind 127.0.0.1
    log . "{name} {proto}"
    template IN A {
        answer "{{ .Name }} 600 IN A 192.0.2.53"
    }
    template ANY ANY {
        rcode NXDOMAIN
    }
}
"""
COREFILE = r"""
(common) {
    bind 127.0.0.1
    errors
    prometheus 127.0.0.1:{$METRICS}
}
.:{$PORT} {
    import common
    forward outside.test {$UPSTREAM} {
        except hidden.outside.test
        prefer_udp
    }
    log  # a comment with a " and a {
    kubernetes "{$DOMAIN}" second.local in-addr.arpa {
        kubeconfig {$ACCESS}
        pods verified
        fallthrough second.local 2.0.192.in-addr.arpa
        ttl 20
    }
    hosts {$FOLDER}/hosts {
        192.0.2.2 db.example DB2.example.
        2001:db8::2 db.example
        ttl 60
        fallthrough
    }
    rewrite name web.example web.{$NS}.svc.cluster.local
    rewrite name suffix .short .{$NS}.svc.cluster.local
    rewrite name substring middle outside
    rewrite name prefix old. db.
    rewrite continue name exact twice.example web.long
    rewrite stop {
        name regex (.*)\.long\.$ {1}.{$NS}.svc.cluster.local
        answer name (.*)\.{$NS}\.svc\.cluster\.local\.$ {1}.long
    }
    rewrite name regex ^(.*)\.auto\.$ {1}.outside.test answer auto
    import absent/*.override
}
import *.server
closed.test:{$PORT} {
    import common
    log . "{type} {name} {rcode} {>do} {/none} {odd}" {
        class error
    }
    hosts {
        192.0.2.9 one.closed.test elsewhere.test
    }
}
"""
STUB = """corp.test:{$PORT}, other.test.:{$PORT} {
    import common
    cache 30
    forward . {$UPSTREAM} {
        force_tcp
    }
}
"""
QUESTIONS = """
    web.NS.svc.cluster.local web.NS.svc.cluster.local/AAAA web.NS.svc.second.local none.NS.svc.cluster.local
    none.NS.svc.second.local _http._tcp.web.NS.svc.cluster.local/SRV corp.NS.svc.cluster.local
    db.NS.svc.cluster.local 10-9-8-7.NS.pod.cluster.local 10-9-8-6.NS.pod.cluster.local
    1.1.1.11.in-addr.arpa/PTR 77.2.0.192.in-addr.arpa/PTR db.example db.example DB2.Example db.example/AAAA
    db2.example/AAAA db.example/MX 2.2.0.192.in-addr.arpa/PTR file.example web.example WEB.example/AAAA
    web.example/SRV web.short none.short a.middle.test old.example older.example web.long b.auto
    c.outside.test c.outside.test/TXT d.hidden.outside.test unknown.example e.corp.test f.other.test
    notcorp.test one.closed.test one.closed.test two.closed.test elsewhere.test
"""


def ask(port: int, question: str, *, tcp: bool) -> tuple[object, ...]:
    """The question of a response is left out: CoreDNS 1.8 does not always restore it, as later ones do."""
    query = DNSRecord.question(*question.split("/"))
    query.header.id = 7
    response = DNSRecord.parse(query.send("127.0.0.1", port, tcp=tcp, timeout=30))
    answers = [(str(one.rname).lower(), QTYPE[one.rtype], one.ttl, str(one.rdata)) for one in response.rr]
    return RCODE[response.header.rcode], answers, [str(one.rname) for one in response.auth]


@contextlib.contextmanager
def running(side: str, corefile: Path, probe: str, **variables: str) -> Iterator[tuple[int, Path]]:
    """Gives the port and the log, once the probe has an address."""
    port, log = free_port(), corefile.with_suffix(f".{side}")

    def responds() -> bool:
        with contextlib.suppress(ConnectionError):
            return bool(ask(port, probe, tcp=True)[1])
        return process.poll() is not None

    argv, environment = [*PROGRAMS[side], "-conf", corefile], {**os.environ, **variables, "PORT": str(port)}
    with log.open("ab") as out, subprocess.Popen(argv, env=environment, stdout=out, stderr=out) as process:
        try:
            eventually(responds, 60)
            assert process.poll() is None, log.read_text()
            if side == "real":
                assert_real_process("coredns", process.pid)
            yield port, log
        finally:
            process.kill()


def counters(port: str) -> dict[tuple[str, ...], float]:
    """Those of one stub domain. In other zones, CoreDNS also counts its own lookups."""
    families = text_string_to_metric_families(
        httpx.get(f"http://127.0.0.1:{port}/metrics", trust_env=False).text
    )
    return {
        (
            sample.name,
            *(sample.labels.get(key, "") for key in ("zone", "proto", "type", "rcode", "family")),
        ): sample.value
        for family in families
        for sample in family.samples
        if re.fullmatch("coredns_dns_(requests_total|responses_total|request_size_bytes_sum)", sample.name)
        and sample.labels["zone"] == "corp.test."
    }


def create_objects(hardway: Namespace) -> None:
    specs = {"web": {"ports": [{"name": "http", "port": 80}]}}
    specs |= {
        name: {"type": "ExternalName", "externalName": to}
        for name, to in (("corp", "g.other.test"), ("db", "db.example"))
    }
    for name, spec in specs.items():
        hardway.create({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec})
    spec = {"schedulerName": "none", "containers": [{"name": "main", "image": "none"}]}
    pod = hardway.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "one"}, "spec": spec})
    hardway.set_status(pod, {"podIP": "10.9.8.7", "podIPs": [{"ip": "10.9.8.7"}]})


@pytest.mark.parametrize("tcp", [False, True])
def test_the_usual_edits(hardway: Namespace, tmp_path: Path, tcp: bool) -> None:
    create_objects(hardway)
    files = {
        "Corefile": COREFILE,
        "Upstream": UPSTREAM,
        "stub.server": STUB,
        "hosts": "192.0.2.3 file.example # a\nx\n",
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    variables = {
        "DOMAIN": "cluster.local",
        "NS": hardway.name,
        "ACCESS": str(hardway.kubeconfig),
        "FOLDER": str(tmp_path),
    }
    questions = QUESTIONS.replace("NS", hardway.name).split()
    seen = {}
    with running("real", tmp_path / "Upstream", "probe") as (upstream, upstream_log):
        for side in PROGRAMS:
            variables |= {"UPSTREAM": f"127.0.0.1:{upstream}", "METRICS": str(free_port())}
            with running(
                side, tmp_path / "Corefile", f"Web.{hardway.name}.svc.second.local", **variables
            ) as (port, log):
                seen[side] = {question: ask(port, question, tcp=tcp) for question in questions}
                eventually(lambda log=log: "IN elsewhere.test." in log.read_text())
                seen[side]["counters"] = counters(variables["METRICS"])
                seen[side]["log"] = sorted(
                    re.findall(
                        r'\[INFO\] [\d.]+:\d+ (- 7 "\w+ IN (?:db2|file)\.example.*" \w+) qr',
                        log.read_text(),
                    )
                )
                seen[side]["own format"] = re.findall(r"\[INFO\] A .*closed.* (false.*)", log.read_text())
        forwarded = upstream_log.read_text()
    differing = [
        f"{key}: {seen['ours'][key]}, not {real}"
        for key, real in seen["real"].items()
        if seen["ours"][key] != real
    ]
    assert not differing, "\n".join(differing)
    assert all(seen["real"].values())
    assert (forwarded.count("e.corp.test. tcp"), forwarded.count("b.outside.test. udp")) == (2, 2)


@pytest.mark.parametrize("side", PROGRAMS)
def test_templates_zone_files_and_rewritten_types(side: str, tmp_path: Path) -> None:
    (tmp_path / "Corefile").write_text(f'import "{transcript.FOLDER}/Corefile"')
    with running(side, tmp_path / "Corefile", "corp.test", FOLDER=str(transcript.FOLDER)) as (port, _):
        for question, expected in transcript.expected().items():
            response = transcript.query_for(question).send("127.0.0.1", port, timeout=30)
            assert transcript.summary(response) == expected, question


@pytest.mark.parametrize("side", PROGRAMS)
def test_a_forwarding_loop_ends_the_server(side: str, tmp_path: Path) -> None:
    port = free_port()
    (tmp_path / "Corefile").write_text(f".:{port} {{\nbind 127.0.0.1\nloop\nforward . 127.0.0.1:{port}\n}}\n")
    done = subprocess.run(
        [*PROGRAMS[side], "-conf", tmp_path / "Corefile"], capture_output=True, text=True, timeout=60
    )
    message = (
        r'\[FATAL\] plugin/loop: Loop \(127\S+ -> \S+\) detected for zone "\.", see \S+ Query: "HINFO [\d.]+"'
    )
    assert (done.returncode, bool(re.search(message, done.stdout + done.stderr))) == (1, True)
    assert "Traceback" not in done.stderr
