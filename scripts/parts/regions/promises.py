"""What holds beside the rules of merging: order, indexes, no eviction, and no power of a wrong clock."""

import contextlib
import itertools
import time

from harness.connection import Connection, Request, as_bytes, as_list
from harness.expectations import expect, refused, wait_until
from harness.loads import repeating

from .network import Unavailable
from .sites import peers_of
from .world import World, expect_everywhere, join, paused, sync, wait_until_equal, wait_until_settled

TRANSFER = "redis.call('decr', KEYS[1]) redis.call('hincrby', KEYS[2], 'n', 1) redis.call('sadd', KEYS[3], ARGV[1])"
YEAR_SECS = 365 * 86400


def transfer(number: int) -> list[Request]:
    """A transaction or a script, between two plain writes."""
    commands: list[Request] = [["DECR", "from"], ["HINCRBY", "to", "n", 1], ["SADD", "receipts", number]]
    script: Request = ["EVAL", TRANSFER, 3, "from", "to", "receipts", number]
    whole: list[Request] = [["MULTI"], *commands, ["EXEC"]] if number % 2 else [script]
    return [["SET", "begun", number], *whole, ["SET", "done", number]]


def watch(connection: Connection, seen: list[int]) -> None:
    reads = ["MULTI", "GET begun", "GET from", "HGET to n", "SCARD receipts", "GET done", "EXEC"]
    replies = as_list(connection.ask_all([read.split() for read in reads])[-1])
    begun, source, target, receipts, done = (int(as_bytes(reply or b"0")) for reply in replies)
    expect(-source == target == receipts, f"a reader sees a part of a transaction: {replies}")
    expect(done + 1 >= begun >= target >= done >= seen[-1], f"a reader sees {replies} after {seen[-1]}")
    if done > seen[-1]:
        seen.append(done)
    time.sleep(0.001)


def whole_and_in_order(world: World) -> None:
    """Readers in another region see whole transactions and scripts in order, also after a cut and a kill."""
    world.spread(0.02)
    eu = world.single("eu")
    us = world.pair("us")
    join(eu, us)
    numbers = itertools.count(1)
    seen = [0]
    seen_by_replica = [0]

    def write() -> None:
        with eu.primary.connect() as connection:
            for number in itertools.islice(numbers, 100):
                connection.ask_all(transfer(number))
                time.sleep(0.005)

    with contextlib.ExitStack() as readers:
        primary = readers.enter_context(us.primary.connect())
        replica = readers.enter_context(us.replica.connect())
        readers.enter_context(repeating(lambda: watch(primary, seen)))
        readers.enter_context(repeating(lambda: watch(replica, seen_by_replica)))
        write()
        with paused(eu, us):
            write()
        write()
        with world.cut(eu, us):
            write()
            eu.kill()
        eu.start()
        write()
        wait_until_equal(eu, us)
    expect_everywhere([eu, us], ["GET", "from"], b"-500")
    expect(len(seen) > 5, f"the reader has seen only the states {seen}")


def eviction(world: World) -> None:
    """A full region evicts only local keys, and still takes the writes of others."""
    eu = world.single("eu", "--region-prefixes", "shared:", "--maxmemory-policy", "allkeys-lru")
    us = world.single("us")
    join(eu, us)
    shared = [f"shared:{number}" for number in range(200)]
    with eu.primary.connect() as connection:
        connection.ask_all([["SET", key, "x" * 1000] for key in shared])
        connection.ask_all([["SET", f"local:{number}", "x" * 1000] for number in range(200)])
    eu.ask("CONFIG", "SET", "maxmemory", 100_000)
    with refused("OOM"):
        for _ in range(5000):
            eu.ask("SET", "local:more", "x" * 1000)
    expect(int(eu.primary.info("stats")["evicted_keys"]) >= 100, "the local keys were not evicted")
    us.ask("SET", "shared:late", "x")
    sync(eu, us)
    expect_everywhere([eu, us], ["EXISTS", "shared:late", *shared], b"201")


def clock_a_year_ahead(world: World) -> None:
    """It wins concurrent writes, but pins no value, expires no key elsewhere, and drags no other clock along."""
    eu = world.single("eu", "--region-max-clock-skew", "100")
    us = world.single("us", "--region-max-clock-skew", "100")
    ahead = world.single("ahead", skew_secs=YEAR_SECS)
    regions = [eu, us, ahead]
    join(*regions)
    wait_until(
        lambda: abs(int(peers_of(eu.primary)["ahead"]["clock_skew_ms"]) / 1000 - YEAR_SECS) < 5, "the skew shows"
    )
    with paused(ahead, eu, us):
        ahead.ask("MSET", "replaced", "future", "deleted", "future")
        eu.ask("SET", "replaced", "concurrent")
    sync(*regions)
    expect_everywhere(regions, ["GET", "replaced"], b"future")
    eu.ask("SET", "replaced", "present")
    us.ask("DEL", "deleted")
    with paused(us, eu, ahead):
        # If eu followed the wrong clock, it would now pass us.
        time.sleep(0.1)
        ahead.ask("SET", "news", 1)
        wait_until(lambda: eu.ask("GET", "news"), "eu has the latest time of the wrong clock")
        eu.ask("SET", "race", "earlier")
        time.sleep(0.3)
        us.ask("SET", "race", "later")
    sync(*regions)
    expect_everywhere(regions, ["MGET", "replaced", "deleted", "race"], [b"present", None, b"later"])
    eu.ask("SET", "session", "alive", "EX", 3600)
    sync(*regions)
    expect_everywhere([eu, us], ["GET", "session"], b"alive")
    # The clock is corrected.
    ahead.primary.stop()
    ahead.primary.launcher = ()
    ahead.start()
    ahead.ask("SET", "news", 2)
    wait_until_equal(*regions)
    wait_until_settled(*regions)
    expect_everywhere(regions, ["MGET", "news", "session"], [b"2", b"alive"])


def indexes(world: World) -> None:
    """A search finds the hashes and documents that another region writes."""
    eu = world.single("eu")
    us = world.single("us")
    if us.ask("COMMAND", "INFO", "FT.SEARCH") == [None]:
        raise Unavailable("the server has no search")
    join(eu, us)
    us.ask("FT.CREATE", "hashes", "ON", "HASH", "SCHEMA", "drink", "TEXT")
    us.ask("FT.CREATE", "documents", "ON", "JSON", "SCHEMA", "$.drink", "AS", "drink", "TEXT")

    def found() -> list[object]:
        return [us.ask("FT.SEARCH", index, "tea", "NOCONTENT") for index in ("hashes", "documents")]

    eu.ask("HSET", "hash", "drink", "tea")
    eu.ask("JSON.SET", "document", "$", '{"drink":"tea"}')
    wait_until(lambda: found() == [[b"1", b"hash"], [b"1", b"document"]], "both keys are found")
    eu.ask("DEL", "hash")
    eu.ask("JSON.SET", "document", "$.drink", '"milk"')
    wait_until(lambda: found() == [[b"0"], [b"0"]], "neither key is found")


SCENARIOS = [whole_and_in_order, indexes, eviction, clock_a_year_ahead]
