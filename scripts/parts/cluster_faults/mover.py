"""Keeps slots moving between the shards."""

import random
import threading
import time
from dataclasses import dataclass

from harness.cluster import Member
from harness.expectations import Refused

from .probes import probe_key
from .world import SHARDS, World

# After so long a mover turns to its next run of slots, and asks for this move again later.
PATIENCE_SECS = 4


@dataclass(frozen=True)
class Move:
    source: Member
    target: Member
    began: float


class Mover:
    """Moves its runs of slots, one at a time."""

    def __init__(self, world: World, runs: list[range], seed: int) -> None:
        self.world = world
        self.runs = runs
        self.chance = random.Random(f"{seed} {runs}")
        self.resting = threading.Event()
        self.current: Move | None = None
        # Of the moves that are done.
        self.seconds: list[float] = []
        # The shards that each run was last asked to leave and to go to.
        self.origins: dict[range, int] = {}
        self.destinations: dict[range, int] = {}

    def run(self) -> None:
        run = self.runs[0]
        while not self.resting.wait(0.02) and not self.world.ending.is_set():
            # Some runs move again at once, perhaps back to a server that is still deleting them.
            run = run if self.chance.random() < 0.3 else self.chance.choice(self.runs)
            try:
                self.move(run)
            except (OSError, Refused) as error:
                self.world.note(f"slots {run.start}-{run[-1]} do not move: {error}")
                self.resting.wait(0.1)
            self.current = None

    def move(self, run: range) -> None:
        world = self.world
        source = world.owners[run.start]
        origin = world.shard_of(source)
        with source.connect(seconds=2) as connection:
            if self.destinations.get(run, origin) == origin:
                shards = set(range(SHARDS)) - {origin}
                # If a failover took all probes of this shard, a slot that returned would seem never to have left.
                connection.ask("SET", probe_key(run.start), "mover")
                if connection.ask("WAIT", 1, 100) == b"0":
                    shards.discard(self.origins.get(run, origin))
                self.origins[run] = origin
                self.destinations[run] = self.chance.choice(sorted(shards))
            target = world.primary_of(self.destinations[run])
            move = Move(source, target, time.monotonic())
            world.note(f"slots {run.start}-{run[-1]} are to move from {source} to {target}")
            connection.ask("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", run.start, run[-1], "NODE", target.id)
        self.current = move
        while time.monotonic() < move.began + PATIENCE_SECS and not self.resting.wait(0.005):
            if world.shard_of(world.owners[run.start]) == self.destinations[run]:
                self.seconds.append(time.monotonic() - move.began)
                return
