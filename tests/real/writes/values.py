"""The values to try in a field that has no fields of its own. The first of each list is usually valid."""

from __future__ import annotations

import re
from typing import Any

from apimachinery.objects import Object

NAMES = ["one", "two", "", "One", "a b", "end-", "dot.ted", "example.com/one", "*", "..", "7", "ü", "x" * 64]
RESOURCES = [
    "cpu",
    "memory",
    "storage",
    "pods",
    "hugepages-2Mi",
    "requests.cpu",
    "example.com/gpu",
    "one",
    "",
]
LABEL_KEYS = ["app", "kubernetes.io/hostname", "beta.kubernetes.io/arch", "node-role.kubernetes.io/master"]

_BY_TYPE: dict[str, list[Any]] = {
    "boolean": [True, False],
    "integer": [1, 0, -1, 2, 10, 100, 601, 65536, 2**31 - 1],
    "number": [1, 0, -1.5],
    "byte": ["b25l", "", "no base64"],
    "Quantity": ["1", "0", "-1", "250m", "4Mi", "0.5Gi", "1e2", "10u", 3, "1 GB"],
    "IntOrString": [1, 0, -1, 70000, "web", "0%", "50%", "200%", "5", ""],
    "Time": ["2020-02-02T00:00:00Z", "2019-01-01T01:00:00+01:00", "today"],
    "MicroTime": ["2020-02-02T00:00:00.000002Z", "2020-02-02T00:00:00Z"],
}
_ANY_JSON = [{"type": "string"}, {}, "one", True]

# Strings with a syntax of their own, by a pattern for the field's name in lower case.
_BY_NAME = {
    "cidrs?$|except|ranges$": ["10.7.0.0/24", "10.7.0.1/24", "fd07::/64", "FD07:0::/64", "10.7/24"],
    "ips?$|address(es)?$|nameservers": ["10.7.0.1", "fd07::1", "FD07:0::1", "127.0.0.1", "169.254.0.1"],
    "path$|urls$": ["/one", "one/two", "/", "/one/../two", "/one//two", "/one/*", ".spec.one"],
    "fieldpath": ["metadata.name", "spec.nodeName", "metadata.labels['app']"],
    "url$": ["https://one.invalid/", "http://one.invalid/", "https://user@one.invalid/?query"],
    "host": ["one.invalid", "*.one.invalid", "10.7.0.1"],
    "expression$": ["true", "'text'", "true &&"],
    "schedule$": ["@hourly", "61 * * * *", "TZ=UTC @hourly"],
    "timezone": ["Europe/Paris", "Local"],
    "apiversion": ["apps/v1", "v1", "/v1"],
    "kind$": ["Deployment", "PersistentVolumeClaim", "ReplicationController", "User", "Role"],
    "verbs": ["get", "post"],
    "^resources?$": ["pods", "pods/*", "limits.cpu"],
    "operator": ["Exists", "In", "NotIn"],
    "keys?$": LABEL_KEYS,
    "^status$": ["True", "False"],
    "^type$": ["Ready", "Complete", "Failed", "Suspended", "Approved", "Denied", "Resource", "Value"],
    "finalizers": ["example.com/one", "orphan"],
}


def candidates(field_name: str, schema: Object) -> list[Any]:
    for key in ("name", "format", "type"):
        if schema.get(key) in _BY_TYPE:
            return _BY_TYPE[schema[key]]
    if schema.get("type") != "string":
        return _ANY_JSON
    if "enum" in schema:
        return [*schema["enum"], "", "Other"]
    special = [values for pattern, values in _BY_NAME.items() if re.search(pattern, field_name.lower())]
    # Many fields name their values only in their description.
    quoted = re.findall(r"""["'`]([A-Z][\w/.-]+)["'`]""", schema.get("description", ""))
    return [*(value for values in reversed(special) for value in values), *quoted, *NAMES]
