"""What the workloads in Python share."""

import contextlib
import os
import subprocess
import sys
import time

URL = os.environ["REDIS_URL"]
PATIENCE_SECS = 40


def equal(found, expected):
    assert found == expected, f"found {found!r}, expected {expected!r}"


def until(condition):
    deadline = time.monotonic() + PATIENCE_SECS
    while not condition():
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(0.1)


def check(cases, *arguments):
    for case in cases:
        case(*arguments)
        print("  ok", case.__name__.replace("_", " "))


@contextlib.contextmanager
def worker(module, *arguments):
    """A process that must stop cleanly. After a failure scripts/redis-programs ends it."""
    with open("workers.log", "a") as log:
        command = [sys.executable, "-m", module, *arguments]
        process = subprocess.Popen(command, stdout=log, stderr=log)
    yield
    process.terminate()
    # A worker of RQ may sleep for a minute before it stops, beside redis-server too: its thread for
    # commands can read the reply to UNSUBSCRIBE before it is told to end.
    equal(process.wait(60 + PATIENCE_SECS), 0)
