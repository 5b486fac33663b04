"""The tenant that must not notice the others."""

import time

from harness.expectations import expect
from harness.server import Server

from .logins import create_tenant, log_in

PAUSE_SECS = 0.002
KEYS = 1000
# Each so many requests, one is long enough to need a reservation.
LONG_EVERY = 500


class QuietTenant:
    def __init__(self, server: Server) -> None:
        create_tenant(server, "quiet")
        self.connection = log_in(server, "quiet")

    def percentile_99(self, seconds: float) -> float:
        """Writes and reads for so long. Any error fails the run."""
        latencies: list[float] = []
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            number = len(latencies) // 2
            key = f"key:{number % KEYS}"
            value = b"%10d" % number * (20_000 if number % LONG_EVERY == 0 else 10)
            began = time.monotonic()
            self.connection.ask("SET", key, value)
            written = time.monotonic()
            read = self.connection.ask("GET", key)
            latencies += [written - began, time.monotonic() - written]
            expect(read == value, f"the quiet tenant reads another value of {key}")
            time.sleep(PAUSE_SECS)
        return sorted(latencies)[len(latencies) * 99 // 100]
