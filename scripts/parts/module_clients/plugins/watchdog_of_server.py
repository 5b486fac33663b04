"""A plugin of pytest. It ends the run when the server stops answering, as every further test would wait for it."""

import os

import pytest

from harness.connection import Connection


def answers() -> bool:
    try:
        with Connection("127.0.0.1", int(os.environ["SERVER_PORT"])) as connection:
            connection.send([["DBSIZE"]])
            connection.read()
            return True
    except OSError:
        return False


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if report.failed and not answers():
        print(f"\nthe server does not answer after {report.nodeid}", flush=True)
        # With pytest.exit, the fixtures would ask it once more, and their errors would hide this one.
        os._exit(pytest.ExitCode.INTERRUPTED)
