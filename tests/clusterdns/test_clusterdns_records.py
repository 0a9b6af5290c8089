"""The DNS specification for Kubernetes, as a table of queries and results."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable

import pytest

from clusterdns.records import Record, Records, Result, Soa, Srv, Status, reverse_address
from kubeproxy.family import IPV4, IPV6, IPFamily
from tests.clusterdns.objects import VIEW, Fixed, endpoint, service, slice_of
from tests.support.families import both_families, translated

RECORDS = Records(VIEW)
ZONE = "cluster.local"


def written_in(family: IPFamily, text: str) -> str:
    """Translate the addresses in a text, also those with dashes."""

    def label(match: re.Match[str]) -> str:
        return re.sub("[.:]", "-", translated(family, match[0].replace("-", ".")))

    return re.sub(r"\d+-\d+-\d+-\d+", label, translated(family, text))


def lookup(name: str, kind: str, family: IPFamily = IPV4) -> Result:
    if family is IPV6:
        kind = {"A": "AAAA", "AAAA": "A"}.get(kind, kind)
    return Records(VIEW.in_family(family)).resolve(written_in(family, name), kind, serial=7)


def rendered(records: Iterable[Record]) -> list[str]:
    return [
        " ".join(map(str, each.data)) if isinstance(each.data, (Srv, Soa)) else each.data for each in records
    ]


@pytest.mark.parametrize(
    ("name", "kind", "expected"),
    [
        ("web.default.svc", "A", ["10.32.0.20"]),
        ("kube-dns.kube-system.svc", "A", ["10.32.0.10"]),
        ("db.default.svc", "A", ["10.200.0.5", "10.200.1.6"]),
        ("db-0.db.default.svc", "A", ["10.200.0.5"]),
        ("10-200-0-5.db.default.svc", "A", ["10.200.0.5"]),
        ("10-200-1-6.db.default.svc", "A", ["10.200.1.6"]),
        ("away.default.svc", "A", ["example.org"]),
        ("away.default.svc", "CNAME", ["example.org"]),
        ("10-200-0-77.default.pod", "A", ["10.200.0.77"]),
        ("_http._tcp.web.default.svc", "SRV", ["0 100 80 web.default.svc.cluster.local"]),
        ("_metrics._tcp.web.default.svc", "SRV", ["0 100 9090 web.default.svc.cluster.local"]),
        ("_dns._udp.kube-dns.kube-system.svc", "SRV", ["0 100 53 kube-dns.kube-system.svc.cluster.local"]),
        (
            "_http._tcp.db.default.svc",
            "SRV",
            [
                "0 50 8080 db-0.db.default.svc.cluster.local",
                "0 50 8080 10-200-1-6.db.default.svc.cluster.local",
            ],
        ),
        ("kubernetes.default.svc", "SRV", ["0 100 443 kubernetes.default.svc.cluster.local"]),
        ("db-0.db.default.svc", "SRV", ["0 100 8080 db-0.db.default.svc.cluster.local"]),
        ("dns-version", "TXT", ["1.1.0"]),
    ],
)
@both_families
def test_found(family: IPFamily, name: str, kind: str, expected: list[str]) -> None:
    name, *expected = (written_in(family, text) for text in (name, *expected))
    result = lookup(f"{name}.{ZONE}", kind, family)
    assert (result.status, rendered(result.answers)) == (Status.FOUND, expected)
    assert {each.ttl for each in result.answers} == {5}
    upper = lookup(f"{name}.{ZONE}.".upper(), kind, family)
    assert rendered(upper.answers) == expected
    assert {each.name for each in upper.answers} == {f"{name}.{ZONE}".upper()}


@pytest.mark.parametrize(
    ("name", "kind", "expected"),
    [
        ("dual.default.svc", "A", ["10.32.0.30"]),
        ("dual.default.svc", "AAAA", ["fd00::30"]),
        ("fd00-1--2.default.pod", "AAAA", ["fd00:1::2"]),
        ("fd00--5.default.pod", "AAAA", ["fd00::5"]),
    ],
)
def test_both_families_side_by_side(name: str, kind: str, expected: list[str]) -> None:
    assert rendered(lookup(f"{name}.{ZONE}", kind).answers) == expected


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("web.default.svc", "AAAA"),
        ("web.default.svc", "MX"),
        ("10-200-0-5.default.pod", "AAAA"),
        ("_http._tcp.web.default.svc", "A"),
        ("default.svc", "A"),
        ("empty.svc", "A"),
        ("dns-version", "A"),
        ("svc", "A"),
        ("default.pod", "A"),
    ],
)
@both_families
def test_the_name_exists_but_not_with_this_type(family: IPFamily, name: str, kind: str) -> None:
    result = lookup(f"{name}.{ZONE}", kind, family)
    assert (result.status, result.answers) == (Status.FOUND, ())
    assert rendered(result.authority) == ["ns.dns.cluster.local hostmaster.cluster.local 7 7200 1800 86400 5"]


@pytest.mark.parametrize(
    "name",
    [
        "nothing.default.svc",
        "web.nowhere.svc",
        "nowhere.svc",
        "a.web.default.svc",
        "_https._tcp.web.default.svc",
        "_http._udp.web.default.svc",
        "_http._udp.db.default.svc",
        "_http._tcp.x.web.default.svc",
        "xhttp._tcp.web.default.svc",
        "_http.xtcp.web.default.svc",
        "db-9.db.default.svc",
        "10-200-1-7.db.default.svc",
        "lonely.default.svc",
        "x.away.default.svc",
        "not-an-address.default.pod",
        "10-200-0-5.nowhere.pod",
        "other",
        "web.default",
    ],
)
@both_families
def test_no_such_name(family: IPFamily, name: str) -> None:
    result = lookup(f"{name}.{ZONE}", "A", family)
    assert result.status is Status.NO_SUCH_NAME
    assert len(result.authority) == 1
    assert result.authority[0].name == ZONE


@both_families
def test_srv_responses_carry_the_addresses(family: IPFamily) -> None:
    result = lookup(f"_http._tcp.db.default.svc.{ZONE}", "SRV", family)
    assert [f"{each.name} {each.data}" for each in result.additional] == [
        written_in(family, "db-0.db.default.svc.cluster.local 10.200.0.5"),
        written_in(family, "10-200-1-6.db.default.svc.cluster.local 10.200.1.6"),
    ]


@pytest.mark.parametrize(
    ("ip", "names"),
    [
        ("10.32.0.20", ["web.default.svc.cluster.local"]),
        ("10.200.0.5", ["db-0.db.default.svc.cluster.local"]),
        ("10.200.1.6", ["10-200-1-6.db.default.svc.cluster.local"]),
        ("10.200.0.9", ["10-200-0-9.web.default.svc.cluster.local"]),  # behind a cluster IP
    ],
)
@both_families
def test_reverse(family: IPFamily, ip: str, names: list[str]) -> None:
    name = ipaddress.ip_address(translated(family, ip)).reverse_pointer
    assert rendered(lookup(name, "PTR", family).answers) == [written_in(family, each) for each in names]


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("example.org", "A"),
        ("99.0.200.10.in-addr.arpa", "PTR"),
        ("0.32.10.in-addr.arpa", "PTR"),
        ("xcluster.local", "A"),
        ("local", "A"),
    ],
)
def test_names_of_others(name: str, kind: str) -> None:
    assert lookup(name, kind).status is Status.NOT_OURS


def test_apex() -> None:
    assert rendered(lookup(ZONE, "SOA").answers) == [
        "ns.dns.cluster.local hostmaster.cluster.local 7 7200 1800 86400 5"
    ]
    assert rendered(lookup(ZONE, "NS").answers) == ["ns.dns.cluster.local"]


def test_reverse_names_of_version_six() -> None:
    digits = "0" * 31 + "1"
    name = ".".join(reversed(digits)) + ".ip6.arpa"
    assert reverse_address(tuple(name.split("."))) == "::1"
    assert reverse_address(("x", "1", "1", "1", "in-addr", "arpa")) is None


def test_an_endpoint_behind_a_cluster_ip_has_its_own_name_too() -> None:
    assert rendered(lookup(f"10-200-0-9.web.default.svc.{ZONE}", "A").answers) == ["10.200.0.9"]


@pytest.mark.parametrize(("by_pod", "label"), [(True, "db-x7"), (False, "10-200-0-7")])
def test_an_endpoint_can_have_the_name_of_its_pod(by_pod: bool, label: str) -> None:
    of_pod = endpoint("10.200.0.7") | {"targetRef": {"name": "db-x7"}}
    view = Fixed([service("db", clusterIP="None")], [slice_of("db", of_pod)])
    result = Records(view, endpoint_pod_names=by_pod).resolve(f"db.default.svc.{ZONE}", "SRV")
    assert rendered(result.answers) == [f"0 100 8080 {label}.db.default.svc.{ZONE}"]


def test_a_slice_of_names_silences_nobody() -> None:
    names = {**slice_of("mixed", endpoint("db.example.org")), "addressType": "FQDN"}
    view = Fixed([service("mixed", clusterIP="None")], [names, slice_of("mixed", endpoint("10.200.0.7"))])
    assert rendered(Records(view).resolve(f"mixed.default.svc.{ZONE}", "A").answers) == ["10.200.0.7"]


@pytest.mark.parametrize(
    ("mode", "name", "status"),
    [
        ("disabled", "10-200-0-5.default", Status.NO_SUCH_NAME),
        ("insecure", "10-200-0-6.default", Status.FOUND),
        ("verified", "10-200-0-5.default", Status.FOUND),
        ("verified", "10-200-0-6.default", Status.NO_SUCH_NAME),
        ("verified", "10-200-0-5.empty", Status.NO_SUCH_NAME),
    ],
)
def test_the_mode_decides_which_pods_have_names(mode: str, name: str, status: Status) -> None:
    assert Records(VIEW, pods=mode).resolve(f"{name}.pod.{ZONE}", "A").status is status


def test_a_reverse_zone_denies_in_its_own_name() -> None:
    assert RECORDS.reverse("20.0.32.10.in-addr.arpa.", "PTR", "in-addr.arpa.", 7).status is Status.FOUND
    denial = RECORDS.reverse("99.0.32.10.in-addr.arpa.", "PTR", "in-addr.arpa.", 7)
    assert (denial.status, denial.authority[0].name) == (Status.NO_SUCH_NAME, "in-addr.arpa")
