"""The share of a core that `top` costs the server."""

import contextlib
import resource
import time

from harness.connection import as_bytes, as_list
from harness.expectations import Refused, expect
from harness.process import cpu_secs
from harness.server import Server

from .common import Bench

SECONDS = 40
# After the writes, the server has work in the background.
SETTLING_SECS = 15
KEYS = 100_000
CLIENTS = 2000
BAR = 0.01


def fill(server: Server) -> None:
    """Keys, a full slow log, and statistics of many commands."""
    with server.connect() as connection:
        for first in range(0, KEYS, 1000):
            connection.ask("MSET", *(word for key in range(first, first + 1000) for word in (f"key:{key}", "value")))
        connection.ask("CONFIG", "SET", "slowlog-log-slower-than", 0)
        for category in ("read", "write"):
            for name in map(as_bytes, as_list(connection.ask("COMMAND", "LIST", "FILTERBY", "ACLCAT", category))):
                if not name.startswith((b"b", b"flush", b"swapdb")):
                    for count in range(1, 5):
                        with contextlib.suppress(Refused):
                            connection.ask(name, *["1"] * count)
        connection.ask("CONFIG", "SET", "slowlog-log-slower-than", 10_000)


def share_of_core(server: Server) -> float:
    before = cpu_secs(server.pid)
    began = time.monotonic()
    time.sleep(SECONDS)
    return (cpu_secs(server.pid) - before) / (time.monotonic() - began)


def measure(bench: Bench) -> None:
    """The server's CPU time while a large window shows all panels. It includes what the idle server takes."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with bench.serving(bench.ours) as server, contextlib.ExitStack() as connections:
        fill(server)
        print(f"{KEYS} keys, and statistics of {len(server.info('commandstats'))} commands")
        time.sleep(SETTLING_SECS)
        for clients in (0, CLIENTS):
            for _ in range(clients):
                connections.enter_context(server.connect()).ask("PING")
            with bench.window("top", "-p", server.port, columns=160, rows=50) as window:
                window.shows("peak", "by memory")
                watched = share_of_core(server)
            idle = share_of_core(server)
            print(f"{clients} other clients: {watched:.2%} of a core with top, {idle:.2%} without", flush=True)
            expect(watched < BAR, f"the server takes more than {BAR:.0%}")
