"""What the threads of a run share: the servers, the slots in use, and the journal."""

import threading
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TextIO

from harness.cluster import SLOTS, Cluster, Member
from harness.expectations import Failed, Refused

SHARDS = 3
NODE_TIMEOUT_SECS = 2.0
# Runs of slots that move as one. Each shard begins with two.
MOVING = [range(first, first + 16) for first in range(1000, SLOTS, SLOTS // 6)]
# A run of each shard that stays. Its owner is the shard's primary.
STAYING = [range(SLOTS * shard // SHARDS, SLOTS * shard // SHARDS + 16) for shard in range(SHARDS)]
RUNS = MOVING + STAYING


@dataclass(frozen=True)
class Error:
    """An error reply other than MOVED, or a lost connection."""

    at: float
    server: Member
    code: str
    text: str


@dataclass
class World:
    cluster: Cluster
    journal: TextIO
    # The server that has last acknowledged a probe, by the first slot of a run.
    owners: dict[int, Member] = field(default_factory=dict)
    errors: list[Error] = field(default_factory=list)
    ending: threading.Event = field(default_factory=threading.Event)
    threads: list[threading.Thread] = field(default_factory=list)
    crashes: list[str] = field(default_factory=list)

    def shard_of(self, member: Member) -> int:
        return self.cluster.members.index(member) % SHARDS

    def members_of(self, shard: int) -> list[Member]:
        return self.cluster.members[shard::SHARDS]

    def primary_of(self, shard: int) -> Member:
        return self.owners[STAYING[shard].start]

    def partners_of(self, member: Member) -> list[Member]:
        """The other servers of its shard."""
        return [other for other in self.members_of(self.shard_of(member)) if other is not member]

    def all_but(self, members: list[Member]) -> list[Member]:
        return [other for other in self.cluster.members if other not in members]

    def note(self, text: str) -> None:
        self.journal.write(f"{clock(time.monotonic())} {text}\n")

    def say(self, text: str) -> None:
        self.note(text)
        print(clock(time.monotonic()), text, flush=True)

    def note_error(self, server: Member, error: Exception) -> None:
        code = error.code if isinstance(error, Refused) else "no connection"
        self.errors.append(Error(time.monotonic(), server, code, str(error)))

    def spawn(self, work: Callable[[], None]) -> threading.Thread:
        """A thread that dies must fail the run: without its client, a check would pass unseen."""

        def guarded() -> None:
            try:
                work()
            except Exception:  # noqa: BLE001
                self.crashes.append(traceback.format_exc())

        thread = threading.Thread(target=guarded, daemon=True)
        thread.start()
        self.threads.append(thread)
        return thread

    def end_clients(self) -> None:
        self.ending.set()
        deadline = time.monotonic() + 40
        for thread in self.threads:
            thread.join(max(0, deadline - time.monotonic()))
        if any(thread.is_alive() for thread in self.threads):
            raise Failed("a client still waits for its reply")
        if self.crashes:
            raise Failed(f"a client has crashed:\n{self.crashes[0]}")


def clock(moment: float) -> str:
    """A monotonic time as the servers' logs would show it."""
    wall = datetime.fromtimestamp(time.time() - time.monotonic() + moment, UTC)
    return f"{wall:%H:%M:%S.%f}"[:-3]
