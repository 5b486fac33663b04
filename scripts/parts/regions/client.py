"""A client that finds the primary of a key, and tells refused requests from those with an unknown outcome."""

import contextlib
import select
import time
from collections.abc import Sequence

from harness.cluster import slot_of
from harness.connection import Connection, Request
from harness.expectations import Refused

from .sites import Region, peers_of

PAUSE_SECS = 0.02
REST_SECS_MAX = 0.5
# At this lag, a load has half of its rate.
HALVING_LAG_MS = 4000
# The command has not run. Another server, or the same one a little later, may take it.
PASSING = {"MOVED", "READONLY", "LOADING", "TRYAGAIN", "CLUSTERDOWN", "MASTERDOWN"}


class NotRun(Exception):
    """The first command or transaction has had no effect."""


class InDoubt(Exception):
    """The connection has ended before the replies."""


class Client:
    def __init__(self, region: Region) -> None:
        self.servers = list(region.servers)
        # Both have indexes of servers.
        self.connections: dict[int, Connection] = {}
        self.owners: dict[int, int] = {}
        self.lag_ms = 0
        self.lag_read_at = 0.0

    def close(self) -> None:
        for connection in self.connections.values():
            connection.close()

    def connection(self, index: int) -> Connection:
        # If the server has died while the connection was idle, no request need be in doubt.
        if index in self.connections and select.select([self.connections[index].socket], [], [], 0)[0]:
            self.connections.pop(index).close()
        if index not in self.connections:
            self.connections[index] = self.servers[index].connect()
        return self.connections[index]

    def send(self, key: str, requests: Sequence[Request]) -> list[object]:
        """Sends one command or transaction, and perhaps a WAIT. Lasting errors are among the replies."""
        slot = slot_of(key)
        index = self.owners.setdefault(slot, 0)
        try:
            connection = self.connection(index)
        except OSError as error:
            raise self.try_next(slot) from error
        try:
            connection.send(requests)
            replies = [connection.read() for _ in requests]
        except ConnectionError as error:
            self.connections.pop(index).close()
            raise InDoubt from error
        for request, reply in zip(requests, replies, strict=True):
            if isinstance(reply, Refused) and reply.code in PASSING and request[0] != "WAIT":
                raise self.try_next(slot)
        return replies

    def rest(self, seconds: float) -> None:
        """Rests longer while other regions lag. Otherwise a debug build on a busy machine would never catch up."""
        if time.monotonic() > self.lag_read_at + 1:
            self.lag_read_at = time.monotonic()
            with contextlib.suppress(OSError):
                peers = [peer for index in set(self.owners.values()) for peer in peers_of(self.servers[index]).values()]
                self.lag_ms = max((int(peer["lag_ms"]) for peer in peers), default=0)
        time.sleep(min(seconds * (1 + (self.lag_ms / HALVING_LAG_MS) ** 3), REST_SECS_MAX))

    def try_next(self, slot: int) -> NotRun:
        self.owners[slot] = (self.owners[slot] + 1) % len(self.servers)
        time.sleep(PAUSE_SECS)
        return NotRun()
