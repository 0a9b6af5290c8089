"""A ready pod is doubtful if its log ends in a failure, but not if it has only mentioned or survived one."""

from __future__ import annotations

import pytest

from tests.hardway.why.applications import (
    DEPLOYMENT,
    READY,
    REPLICA_SET,
    Case,
    app,
    check,
    doubtful,
    named,
)
from tests.hardway.why.sampled import ENDPOINTS, service

# fmt: off
FAILURES = [
    '{"level":"error","ts":1.5,"msg":"sync: no info"}',
    '{"level":50,"time":1,"msg":"lost"}',
    '{"t":{"$date":"2024"},"s":"E","c":"STORAGE","msg":"lost"}',
    'time="2024-01-01" level=fatal msg="lost"',
    "2024-01-01T00:00:00Z\tERROR\tcontroller\tlost",
    "2024-01-01T00:00:00Z\terror\tcontroller\tlost",
    "E0102 10:00:00.1 1 sync.go:4] lost",
    "2024/01/01 [crit] 7#7: lost",
    "[Mon Jan 1] [proxy:error] [pid 7] lost",
    "ERROR:root:lost",
    "fail: Shop.Orders[0]\n      lost",
    "12:00 ERROR [main] lost\njava.lang.IllegalStateException: lost\n\tat a.B.c(B.java:1)\n\t... 3 more",
    'Traceback (most recent call last):\n  File "a.py", line 1\n    f()\nValueError: lost',
    "TypeError: lost\n    at f (a.js:1:1) {\n  code: 1\n}",
    "12:00 UTC [7] ERROR:  lost\n12:00 UTC [7] STATEMENT:  select 1",
    "nc: connection refused\nretrying in 5 s",
    "2024/01/01 12:00:00 failed to renew the licence",
    "wget: download timed out",
    "GET /healthz 200 1ms\nERROR job 1 lost\nGET /healthz 200 2ms\nERROR job 2 lost\nGET /healthz 200 3ms",
]
MENTIONS = [
    "finished with 0 errors",
    "errors: 0, failed: 0",
    "no error found",
    "error_log is /dev/stderr",
    "LOG_LEVEL=ERROR",
    '10.0.0.1 - - "GET /error HTTP/1.1" 200',
    '10.0.0.1 - - "GET /ERROR HTTP/1.1" 200',
    "a password is required for the admin page",
    "INFO the level is now ERROR",
    '{"level":"info","msg":"retry after ERROR: connection refused"}',
    "W0102 10:00:00.1 1 sync.go:4] failed to read the optional file",
    "[warn] could not open the cache",
    '[error] 7#7: open() "/www/x" failed (2: No such file or directory), client: 10.0.0.1',
]
RECOVERIES = [
    "ERROR lost\nlistening on :80",
    "ERROR lost\nwaiting 1\nERROR lost\nwaiting 2\nconnected",
    "GET /healthz 200\nERROR lost\nGET /healthz 200",
    "ValueError: lost\n * Running on http://0.0.0.0:80",
]
# fmt: on


@pytest.mark.parametrize("log", FAILURES)
def test_a_log_that_ends_in_a_failure_rules_out_healthy(log: str) -> None:
    check(doubtful(log, [app(READY, f"started\n{log}")], "has not logged a recovery"))


@pytest.mark.parametrize("log", MENTIONS)
def test_a_mention_of_an_error_is_ignored(log: str) -> None:
    check(Case(log, [app(READY, log)], "", never="logged"))


@pytest.mark.parametrize("log", RECOVERIES)
def test_an_error_that_the_program_has_survived_is_a_note(log: str) -> None:
    check(Case(log, [app(READY, log)], "", "has continued since"))


@pytest.mark.parametrize("subject", [[DEPLOYMENT], [service(), ENDPOINTS]])
@pytest.mark.parametrize("broken", "ab")
def test_the_failure_of_one_replica_counts(subject: list[dict[str, object]], broken: str) -> None:
    pods = [named(app(READY, "ERROR lost" * (name == broken), REPLICA_SET), name) for name in "ab"]
    check(doubtful(broken, [*subject, REPLICA_SET, *pods], "ERROR lost"))
