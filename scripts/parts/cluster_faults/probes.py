"""Finds slots with two writable owners.

Every server gets `SET key name GET` for one key of each run of slots, all the time, whatever it has answered before.
The reply names the probe before. A *tenure* is a chain of probes of one server, without one of another server in it.
If a slot leaves and returns, the other server's probes come with it, and a new tenure begins. So if another server
has acknowledged a probe strictly between two probes of one tenure, both were owners.
"""

import bisect
import contextlib
import itertools
import math
import queue
import socket
import time
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from harness.cluster import Member, tags
from harness.connection import Connection
from harness.expectations import Refused

from .world import RUNS, World, clock

PAUSE_SECS = 0.02
# Bounds the requests that wait at a stopped server.
UNANSWERED_BATCHES_MAX = 1000


@dataclass
class Probe:
    name: bytes
    server: Member
    slot: int
    began: float
    # When the reply came, or the connection broke.
    ended: float = math.inf
    is_acknowledged: bool = False
    previous: object = None


def probe_key(slot: int) -> str:
    return f"{tags()[slot]}probe"


class Prober:
    """Sends without waiting for replies, so that a stopped server wakes up to probes that are newer than its successor."""

    def __init__(self, world: World, server: Member) -> None:
        self.world = world
        self.server = server
        self.names = (f"{server.host}/{number}".encode() for number in itertools.count())
        # All that may have had an effect.
        self.probes: list[Probe] = []

    def run(self) -> None:
        while not self.world.ending.wait(PAUSE_SECS):
            try:
                with self.server.connect() as connection:
                    self.send(connection)
            except OSError as error:
                self.world.note_error(self.server, error)

    def send(self, connection: Connection) -> None:
        sent: queue.Queue[list[Probe]] = queue.Queue()
        receiver = self.world.spawn(lambda: self.receive(connection, sent))
        try:
            while receiver.is_alive() and not self.world.ending.wait(PAUSE_SECS):
                if sent.qsize() < UNANSWERED_BATCHES_MAX:
                    batch = [Probe(next(self.names), self.server, run.start, time.monotonic()) for run in RUNS]
                    sent.put(batch)
                    connection.send(("SET", probe_key(probe.slot), probe.name, "GET") for probe in batch)
        finally:
            sent.put([])
            receiver.join()

    def receive(self, connection: Connection, sent: queue.Queue[list[Probe]]) -> None:
        for probe in itertools.chain.from_iterable(iter(sent.get, [])):
            try:
                reply = connection.read()
            except OSError as error:
                self.world.note_error(self.server, error)
                # The server may still run a probe that it has not answered in time.
                probe.ended = math.inf if isinstance(error, TimeoutError) else time.monotonic()
                self.probes.append(probe)
                with contextlib.suppress(OSError):
                    connection.socket.shutdown(socket.SHUT_RDWR)
                return
            probe.ended = time.monotonic()
            if not isinstance(reply, Refused):
                probe.is_acknowledged = True
                probe.previous = reply
                self.probes.append(probe)
                self.note_owner(probe.slot)
            elif reply.code != "MOVED":
                self.world.note_error(self.server, reply)

    def note_owner(self, slot: int) -> None:
        if self.world.owners.get(slot) is not self.server:
            self.world.owners[slot] = self.server
            self.world.note(f"slot {slot} is written at {self.server}")


def double_owners(probes: list[Probe]) -> Iterator[str]:
    by_slot = defaultdict(list)
    for probe in sorted(probes, key=lambda probe: probe.began):
        by_slot[probe.slot].append(probe)
    for of_slot in by_slot.values():
        acknowledged = [probe for probe in of_slot if probe.is_acknowledged]
        for tenure in tenures(of_slot):
            first = tenure[0]
            last = tenure[-1]
            start = bisect.bisect_right(acknowledged, first.ended, key=lambda probe: probe.began)
            end = bisect.bisect_left(acknowledged, last.began, key=lambda probe: probe.began)
            rivals = (probe for probe in acknowledged[start:end] if probe.server is not first.server)
            if rival := next((probe for probe in rivals if probe.ended < last.began), None):
                late = next(probe for probe in tenure if probe.began > rival.ended)
                yield (
                    f"slot {first.slot}: {first.server} was the owner at {clock(first.ended)}, {rival.server} acknowledged "
                    f"a write at {clock(rival.ended)}, and the former, without having got that, one sent at {clock(late.began)}"
                )


def tenures(probes: list[Probe]) -> list[list[Probe]]:
    """Takes the probes of one slot, in the order in which they began."""
    found: list[list[Probe]] = []
    by_name: dict[object, list[Probe]] = {}
    latest: dict[Member, list[Probe]] = {}
    for probe in probes:
        tenure = by_name.get(probe.previous)
        if probe.is_acknowledged and probe.previous is None:
            # A former owner that has deleted the key has not got the slot back either.
            tenure = latest.get(probe.server)
        if not tenure or tenure[0].server is not probe.server:
            tenure = []
            found.append(tenure)
        tenure.append(probe)
        by_name[probe.name] = tenure
        latest[probe.server] = tenure
    return found
