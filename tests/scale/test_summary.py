"""The last line of `bench real`."""

from bench.real import RATE, TIME, Row, summary


def test_the_median_and_the_lowest_row() -> None:
    rows = [
        Row("puts", RATE, [(100, 300), (100, 200), (100, 100)]),
        Row("a list", TIME, [(10, 20)]),
        Row("gets", RATE, [(100, 150)]),
    ]
    figures = "The median of 3 speed ratios is 1.50. The lowest is 0.50 (a list)."
    failure = "Rows that failed, and do not count: 1."
    assert summary(rows) == figures
    assert summary([*rows, Row("watches", TIME, [])]) == f"{figures} {failure}"
    assert summary([Row("watches", TIME, [])]) == failure
