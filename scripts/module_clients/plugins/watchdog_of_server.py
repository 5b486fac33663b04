"""A plugin of pytest. It ends the run when the server stops answering, as every further test would wait for it."""

import os
import socket

import pytest

PATIENCE_SECS = 20


def answers() -> bool:
    try:
        with socket.create_connection(("127.0.0.1", int(os.environ["SERVER_PORT"])), PATIENCE_SECS) as connection:
            connection.sendall(b"DBSIZE\r\n")
            return bool(connection.recv(1))
    except OSError:
        return False


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if report.failed and not answers():
        print(f"\nthe server does not answer after {report.nodeid}", flush=True)
        # With pytest.exit, the fixtures would ask it once more, and their errors would hide this one.
        os._exit(pytest.ExitCode.INTERRUPTED)
