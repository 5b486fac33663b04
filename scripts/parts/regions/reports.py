"""What the users of KeyDB have reported of its active replicas."""

import contextlib
import time

from harness.expectations import wait_until

from .load import counting
from .world import World, expect_everywhere, join, sync, wait_until_equal, wait_until_settled


def restart_while_counting(world: World) -> None:
    """KeyDB#111: three servers increment a counter, and one restarts meanwhile."""
    regions = [world.single(name) for name in "abc"]
    restarted = regions[2]
    join(*regions)
    with contextlib.ExitStack() as stack:
        tallies = [stack.enter_context(counting(region)) for region in regions[:2]]
        for end in restarted.primary.stop, restarted.kill:
            with counting(restarted) as tally:
                tally.advance()
            tallies.append(tally)
            end()
            tallies[0].advance()
            restarted.start()
        tallies.append(stack.enter_context(counting(restarted)))
        tallies[-1].advance()
    wait_until_equal(*regions)
    expect_everywhere(regions, ["GET", "counter"], b"%d" % sum(tally.count for tally in tallies))


def delete_while_down(world: World) -> None:
    """KeyDB#83: a key is deleted while one of three servers is down."""
    regions = [world.single(name) for name in "abc"]
    join(*regions)
    for region in regions:
        region.ask("INCR", "old")
    wait_until_settled(*regions)
    for region in regions:
        region.ask("INCR", "recent")
    sync(*regions)
    expect_everywhere(regions, ["MGET", "old", "recent"], [b"3", b"3"])
    regions[2].primary.stop()
    regions[0].ask("DEL", "old", "recent")
    wait_until(lambda: regions[1].ask("DBSIZE") == b"0", "the deletion has arrived")
    # Tombstones must outlast the time to settle, and a restart.
    time.sleep(2)
    regions[0].kill()
    for region in regions:
        region.start()
    wait_until_equal(*regions)
    wait_until_settled(*regions)
    expect_everywhere(regions, ["KEYS", "*"], [])


def set_while_split(world: World) -> None:
    """KeyDB#366: two servers set a key in turns while their packets are dropped."""
    world.spread()
    eu = world.single("eu")
    us = world.single("us")
    join(eu, us)
    with world.cut(eu, us):
        for region, value in (eu, "first"), (us, "second"), (eu, "third"):
            region.ask("SET", "key", value)
            time.sleep(0.2)
        expect_everywhere([us], ["GET", "key"], b"second")
        expect_everywhere([eu, us], ["REGION", "WAIT", 1, 100], b"0")
    sync(eu, us)
    expect_everywhere([eu, us], ["GET", "key"], b"third")


SCENARIOS = [restart_while_counting, delete_while_down, set_while_split]
