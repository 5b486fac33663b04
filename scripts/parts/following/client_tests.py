"""Follows a server while the tests of redis-py run on it.

The tests delete their keys all the time. So the stream is also recorded, and replayed with comparisons.
"""

from pathlib import Path

from harness.foreign_suites import print_tally

from .. import redis_py_suite
from . import suite
from .follower import Trial

# These end the links of replicas, or make the server a replica.
LEFT_OUT = "not replicaof and not slaveof and not failover and not test_sync and not test_psync and not client_kill"


def run(trial: Trial, folder: Path, recordings: Path) -> None:
    recordings.mkdir(parents=True, exist_ok=True)
    file = recordings / "redis-py.aof"
    with (
        trial.real_server(*redis_py_suite.SERVER_OPTIONS, port=redis_py_suite.PORT) as primary,
        suite.recording(primary, file),
        trial.follower(primary) as follower,
    ):
        print_tally(redis_py_suite.run(folder, primary, "default", LEFT_OUT, file.with_suffix(".log")))
        follower.check("after the tests of redis-py")
    suite.replay(trial, file)
