"""Holds the report of a foreign suite to the list of tests that fail on our cluster."""

import operator
from pathlib import Path

from harness.expectations import Failed
from harness.foreign_suites import Result, print_tally, rows_in, surprises

from .common import FILES

ALLOWED = FILES / "allowed.txt"


def judge(suite: str, results: list[Result], log: Path, is_whole: bool) -> None:
    print_tally(results)
    allowed = {test: reason for owner, test, reason in rows_in(ALLOWED, "SUITE", "TEST", "REASON") if owner == suite}
    complaints = surprises(results, allowed, operator.eq, is_whole)
    if complaints:
        raise Failed("\n".join([f"{len(complaints)} outcomes differ from {ALLOWED.name}; see {log}", *complaints]))
