"""Three regions of different shapes take random writes under random faults."""

import contextlib
import itertools
import time
from collections.abc import Callable

from harness.expectations import Failed, expect, wait_until

from .commands import TAGS
from .contents import contents
from .ledger import Ledger, clock
from .load import scribbling
from .sites import Region
from .world import World, join, reach, wait_for_rounds, wait_until_equal, wait_until_online, wait_until_settled

Strike = Callable[[], None]
DELAY_MS = 200


class Trial:
    def __init__(self, world: World, delay_secs: float) -> None:
        self.world = world
        self.dice = world.dice
        self.delay_secs = delay_secs
        self.network = world.spread()
        self.single = world.single("single")
        # A long partition outlasts this log. Two clocks differ by more than region-max-clock-skew.
        self.pair = world.pair("pair", "--region-log-size", "64kb", skew_secs=4)
        self.shards = world.cluster("shards", skew_secs=-2)
        self.regions: list[Region] = [self.single, self.pair, self.shards]
        self.ledger = Ledger(world.dice)
        self.moves = 0
        # In rounds. The first is older than all tombstones, and the second needs no copy.
        self.backup_ages = itertools.cycle((80, 2, 20))
        self.strikes: list[Strike] = [
            self.isolate_region,
            self.cut_one_direction,
            self.kill_region,
            self.fail_over_pair,
            self.fail_over_shard,
            self.restore_backup,
        ]

    def linger(self) -> None:
        time.sleep(self.dice.uniform(0.5, 1.5))
        # The fault that follows meets the move.
        self.move_slot()

    def others(self, region: Region) -> list[Region]:
        return [other for other in self.regions if other is not region]

    def hurry(self, rounds: int) -> None:
        """A round lasts at least the delay. Without it, data settles between the faults."""
        self.network.delay_secs = 0
        wait_for_rounds(self.single, rounds)
        self.network.delay_secs = self.delay_secs

    def move_slot(self) -> None:
        # Any server may be down, or all.
        with contextlib.suppress(OSError, Failed, IndexError):
            self.shards.move(TAGS[self.moves % len(TAGS)])
            self.moves += 1

    def isolate_region(self) -> None:
        region = self.dice.choice(self.regions)
        with self.world.cut(region, *self.others(region)):
            time.sleep(self.dice.uniform(2, 5))

    def cut_one_direction(self) -> None:
        self.network.drop(*(region.host for region in self.dice.sample(self.regions, 2)))
        self.linger()
        self.network.mend()

    def kill_region(self) -> None:
        self.dice.choice(self.regions).kill()
        self.linger()

    def fail_over_pair(self) -> None:
        """The cut leaves the last writes with only one other region."""
        with self.world.cut(self.pair, self.dice.choice(self.others(self.pair))):
            self.linger()
            self.pair.fail_over()
        self.linger()

    def fail_over_shard(self) -> None:
        primary = self.dice.choice(self.shards.cluster.primaries())
        [replica] = self.shards.cluster.replicas_of(primary)
        with self.world.cut(self.shards, self.dice.choice(self.others(self.shards))):
            self.linger()
            primary.kill()
        # A replica that has fallen behind is no candidate, and then the shard waits for its primary.
        with contextlib.suppress(Failed):
            wait_until(lambda: replica.info("replication")["role"] == "master", "the replica leads", 8)

    def restore_backup(self) -> None:
        """The restored server takes writes before it reaches the others."""
        self.single.back_up()
        self.hurry(next(self.backup_ages))
        confirmed = time.time()
        expect(reach(self.single.primary, 2) == 2, "the writes before the restore have not arrived")
        with self.world.cut(self.single, self.dice.choice(self.others(self.single))):
            self.linger()
            self.single.kill()
        self.ledger.lose(self.single, confirmed)
        with self.world.cut(self.single, *self.others(self.single)):
            self.single.restore()
            self.linger()

    def run(self, strike: Strike) -> None:
        print(f"{clock(time.time())} {strike.__name__}", flush=True)
        self.network.delay_secs = self.delay_secs
        self.move_slot()
        strike()
        for region in self.regions:
            region.start()
        self.world.check_alive()
        # Otherwise the next fault meets links that are still recovering.
        if self.dice.random() < 0.5:
            wait_until_online(*self.regions)
            self.hurry(self.dice.randrange(32))

    def check(self) -> None:
        self.network.delay_secs = 0
        wait_until_equal(*self.regions)
        wait_until_settled(*self.regions)
        # Settling must change no value.
        wait_until_equal(*self.regions)
        found = contents(self.single.primaries())
        expect(self.moves, "no slot has moved")
        print(f"{len(found)} keys are equal after {self.moves} moves of slots; {self.ledger.check(found)}", flush=True)


def random_faults(world: World, cycles: int = 1, delay_ms: int = DELAY_MS) -> None:
    """A server, a pair and a cluster end equal after cuts, kills, failovers and a restore."""
    trial = Trial(world, delay_ms / 1000)
    join(*trial.regions)
    for _ in range(cycles):
        with contextlib.ExitStack() as loads:
            for region in trial.regions:
                loads.enter_context(trial.ledger.writing(region))
                loads.enter_context(scribbling(region, world.dice)).advance(10)
            for strike in world.dice.sample(trial.strikes, len(trial.strikes)):
                trial.run(strike)
        trial.check()
