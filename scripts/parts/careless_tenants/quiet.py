"""The tenant that must not notice the others."""

import multiprocessing
import multiprocessing.connection
import time

from harness.connection import Connection
from harness.expectations import Failed, Refused, expect
from harness.server import Server

from .logins import create_tenant, log_in

PAUSE_SECS = 0.002
KEYS = 1000
# Each so many requests, one is long enough to need a reservation.
LONG_EVERY = 500


class QuietTenant:
    """Measures in a process of its own, since the threads of this one would make it wait for Python's lock."""

    def __init__(self, server: Server) -> None:
        create_tenant(server, "quiet")
        self.pipe, of_child = multiprocessing.Pipe()
        multiprocessing.get_context("fork").Process(target=serve, args=(server, of_child), daemon=True).start()
        of_child.close()

    def percentile_99(self, seconds: float) -> float:
        """Writes and reads for so long. Any error fails the run."""
        self.pipe.send(seconds)
        outcome = self.pipe.recv()
        if isinstance(outcome, Exception):
            raise outcome
        return float(outcome)


def serve(server: Server, pipe: multiprocessing.connection.Connection) -> None:
    connection = log_in(server, "quiet")
    while True:
        try:
            pipe.send(measure(connection, pipe.recv()))
        except (Failed, Refused, OSError) as error:
            pipe.send(Failed(f"the quiet tenant: {error}"))


def measure(connection: Connection, seconds: float) -> float:
    latencies: list[float] = []
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        number = len(latencies) // 2
        key = f"key:{number % KEYS}"
        value = b"%10d" % number * (20_000 if number % LONG_EVERY == 0 else 10)
        began = time.monotonic()
        connection.ask("SET", key, value)
        written = time.monotonic()
        read = connection.ask("GET", key)
        latencies += [written - began, time.monotonic() - written]
        expect(read == value, f"the quiet tenant reads another value of {key}")
        time.sleep(PAUSE_SECS)
    return sorted(latencies)[len(latencies) * 99 // 100]
