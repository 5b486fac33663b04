"""Regions that come, go, stay away, or return from the past."""

import contextlib
import time

from harness.connection import Request
from harness.expectations import expect, refused, wait_until

from .contents import Content, contents
from .ledger import Ledger
from .load import counting, scribbling
from .sites import Region, peers_of
from .world import (
    World,
    expect_everywhere,
    join,
    sync,
    wait_until_equal,
    wait_until_online,
    wait_until_settled,
)


def send(region: Region, lines: str) -> None:
    for line in lines.split(";"):
        region.ask(*line.split())


def add_and_remove(world: World) -> None:
    """Under load, a cluster and a server join, one region leaves, and a dead one is removed."""
    eu = world.single("eu")
    us = world.single("us")
    asia = world.cluster("asia", replicas=0)
    doomed = world.single("doomed")
    ledger = Ledger(world.dice)
    with contextlib.ExitStack() as loads:
        loads.enter_context(ledger.writing(eu))
        tally = loads.enter_context(scribbling(eu, world.dice))
        tally.advance()
        join(eu, us)
        with ledger.writing(us), scribbling(us, world.dice):
            tally.advance()
            join(asia, us)
            loads.enter_context(ledger.writing(asia))
            loads.enter_context(scribbling(asia, world.dice))
            join(eu, doomed)
            wait_until_online(eu, us, asia, doomed)
        sync(eu, us, asia, doomed)
        us.ask("REGION", "REMOVE", "us")
        wait_until(lambda: "us" not in peers_of(eu.primary), "us has left")
        doomed.ask("REGION", "PAUSE", "asia")
        doomed.ask("SET", "last-words", "only to eu")
        wait_until(lambda: eu.ask("GET", "last-words"), "the last write has reached eu")
        doomed.kill()
        eu.ask("REGION", "REMOVE", "doomed")
        wait_until(lambda: all(set(peers_of(it)) == {"eu"} for it in asia.primaries()), "two regions are left")
        tally.advance()
    us.ask("SET", "after", "us")
    eu.ask("SADD", "after", "eu")
    wait_until_settled(eu, us, asia)
    wait_until_equal(eu, asia)
    ledger.check(contents(eu.primaries()))
    expect_everywhere([eu, asia], ["GET", "last-words"], b"only to eu")
    expect_everywhere([us], ["GET", "after"], b"us")


def existing_data(world: World) -> None:
    """Two servers that have data become regions, and keep the data of both."""
    eu = world.single("eu")
    us = world.single("us")
    own: dict[str, Content] = {}
    for region in eu, us:
        region.restart_without_region()
        with scribbling(region, world.dice, prefix=f"{region}:") as tally:
            tally.advance(200)
        send(region, f"SADD both {region}; HSET fields {region} 1; SET name {region}; SET count 5")
        soon = (time.time() + 1000) * 1000
        found = contents(region.primaries(), f"{region}:*")
        own |= {key: content for key, content in found.items() if content.deadline == -1 or content.deadline >= soon}
        region.primary.stop()
        region.start()
    with refused("ERR"):
        join(eu, us)
    join(eu, us, keep=us)
    for region in eu, us:
        region.ask("INCR", "count")
    wait_until_settled(eu, us)
    wait_until_equal(eu, us)
    merged = contents(eu.primaries())
    changed = {key: (content, merged.get(key)) for key, content in own.items() if merged.get(key) != content}
    expect(own and not changed, f"the join has changed {changed!s:.3000}")
    expect_everywhere([eu, us], ["SCARD", "both"], b"2")
    expect_everywhere([eu, us], ["HLEN", "fields"], b"2")
    expect_everywhere([eu, us], ["GET", "count"], b"7")
    expect_everywhere([eu, us], ["GET", "name"], b"us")


def edge(world: World) -> None:
    """A region with one prefix is away for longer than the logs reach. Both sides keep their writes."""
    world.spread()
    small_log = ("--region-log-size", "64kb")
    hub = world.single("hub", *small_log)
    shop = world.single("shop", *small_log, "--region-prefixes", "shop:")
    send(hub, "MSET shop:old 1 shop:sold 1 secret 1; SADD shop:items a b")
    join(hub, shop)
    wait_until_settled(hub, shop)
    merges = hub.total("region_merges")
    with world.cut(hub, shop):
        # Otherwise TCP would still deliver the first writes.
        wait_until(lambda: peers_of(hub.primary)["shop"]["state"] == "down", "the link is down")
        send(hub, "DEL shop:old; INCRBY shop:sold 10; SREM shop:items a; MSET shop:new 1 other 1")
        send(shop, "INCRBY shop:sold 100; SADD shop:items c; SET cache 1")
        for region in hub, shop:
            with scribbling(region, world.dice, prefix="shop:") as tally:
                tally.advance()
            filling: list[Request] = [
                ["SET", f"shop:{region}:{it % 50}", world.dice.randbytes(4000)] for it in range(500)
            ]
            with region.primary.connect() as connection:
                connection.ask_all(filling)
        wait_until(lambda: all(it.total("region_log_bytes") < 500_000 for it in (hub, shop)), "the logs are trimmed")
    wait_until_equal(hub, shop, pattern="shop:*")
    expect(hub.total("region_merges") > merges, "the regions have not merged")
    wait_until_settled(hub, shop)
    expect_everywhere([hub, shop], ["MGET", "shop:old", "shop:sold", "shop:new"], [None, b"111", b"1"])
    expect_everywhere([hub, shop], ["SMISMEMBER", "shop:items", "a", "b", "c"], [b"0", b"1", b"1"])
    expect_everywhere([hub], ["MGET", "secret", "other", "cache"], [b"1", b"1", None])
    expect_everywhere([shop], ["MGET", "secret", "other", "cache"], [None, None, b"1"])


def old_backup(world: World) -> None:
    """A backup from before the tombstones were dropped revives no key, and keeps its new writes."""
    world.spread()
    eu = world.single("eu")
    us = world.single("us")
    join(eu, us)
    send(eu, "MSET deleted 1 changed 1 doomed 1; INCR counter; SADD set a b; RPUSH list a b")
    eu.back_up()
    send(eu, "INCRBY counter 10; DEL deleted; SET changed 2; SREM set a; LPOP list")
    sync(eu, us)
    wait_until_settled(eu, us)
    with world.cut(eu, us):
        eu.restore()
        expect_everywhere([eu], ["MGET", "counter", "deleted"], [b"1", b"1"])
        send(eu, "INCRBY counter 100; SET new 1; DEL doomed; SADD set c; RPUSH list c")
        send(us, "INCRBY counter 1000")
    wait_until_equal(eu, us)
    wait_until_settled(eu, us)
    keys = ["counter", "deleted", "changed", "new", "doomed"]
    expect_everywhere([eu, us], ["MGET", *keys], [b"1111", None, b"2", b"1", None])
    expect_everywhere([eu, us], ["SMISMEMBER", "set", "a", "b", "c"], [b"0", b"1", b"1"])
    expect_everywhere([eu, us], ["LRANGE", "list", 0, -1], [b"b", b"c"])


def recent_backup(world: World) -> None:
    """A restored region gets back the writes that only one other has, and repeats no stamp."""
    world.spread()
    regions = [world.single(name, "--region-settle-time", "600000") for name in ("eu", "us", "asia")]
    eu, us, asia = regions
    join(*regions)
    with world.cut(eu, asia):
        eu.back_up()
        with counting(eu) as tally:
            tally.advance(10)
        expect_everywhere([eu], ["REGION", "WAIT", 1, 50_000], b"1")
        eu.kill()
    with world.cut(eu, us, asia):
        eu.restore()
        eu.ask("INCRBY", "counter", 1000)
    wait_until_equal(*regions)
    expect_everywhere(regions, ["GET", "counter"], b"%d" % (1000 + tally.count))


SCENARIOS = [add_and_remove, existing_data, edge, old_backup, recent_backup]
