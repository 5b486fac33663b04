"""The room that metadata takes, and that it does not pile up."""

import contextlib
import itertools
import statistics
import time

from harness.connection import Request
from harness.expectations import expect, wait_until
from harness.loads import repeating

from ..sites import Region
from ..world import World, sync, wait_until_equal, wait_until_settled
from .setup import LOCAL, SETTLE_SECS_MAX, SHARED, VALUE, Plan, row, set_settle_time, table, two_regions

# With a limit, `used_memory` counts the live entries of the engine.
COUNTING = ("--maxmemory", "100gb")
# The command that adds an item, and the bar of its settled bytes.
ITEMS = {
    "string": ("SET {prefix}string:{item} value", 24),
    "counter": ("INCR {prefix}counter:{item}", 24),
    "field of a hash": ("HSET {prefix}hash:{key} {item} value", 12),
    "member of a set": ("SADD {prefix}set:{key} m{item}", 12),
    "member of a sorted set": ("ZADD {prefix}zset:{key} {item} m{item}", 12),
    "element of a list": ("RPUSH {prefix}list:{key} e{item}", 12),
    "entry of a stream": ("XADD {prefix}stream:{key} * field {item}", 12),
}
ELEMENTS_PER_KEY = 100
BATCH = 500

CHURN_SECS = 72
CHURN_BATCH = 20
CHURN_PAUSE_SECS = 0.04
LIVE_ITEMS = 1000
PERIODS = 6
# Small buffers and files reach their steady size early.
SMALL_ENGINES = {"hybridlog": "?memory=16MiB&segment=1MiB&checkpoint=4MiB&log_segment=1MiB"}
# Whatever piles up at a steady rate is 1.67 times as much in the last third as in the second.
GROWTH_MAX = 1.25
FIGURES = ["shadows", "live kB", "resident kB", "disk kB"]


def live_bytes(region: Region) -> int:
    return int(region.primary.info("memory")["used_memory"])


def resting_bytes(region: Region) -> int:
    """The entries of an empty log are deleted only after a quiet second."""
    wait_until(lambda: not region.total("region_log_commits"), "the log is empty")

    def is_steady() -> bool:
        before = live_bytes(region)
        time.sleep(1.5)
        return live_bytes(region) == before

    wait_until(is_steady, "the size of the store is steady")
    return live_bytes(region)


def fill(region: Region, pattern: str, prefix: str, count: int) -> None:
    requests = [pattern.format(prefix=prefix, item=item, key=item // ELEMENTS_PER_KEY).split() for item in range(count)]
    with region.primary.connect() as connection:
        for start in range(0, count, BATCH):
            connection.ask_all(requests[start : start + BATCH])


def metadata(world: World, plan: Plan) -> bool:
    """The bytes that a shared string or element takes beyond a local one."""
    regions = two_regions(world, plan, *COUNTING)
    writer = regions[0]
    count = plan.scaled(20_000)
    caption = f"Bytes of metadata for each of {count:,} items, in collections of {ELEMENTS_PER_KEY}, without the log."
    table(caption, "item", "unsettled", "settled", "bar")
    is_met = True
    for name, (pattern, bar) in ITEMS.items():
        set_settle_time(regions, 600_000)
        before = live_bytes(writer)
        fill(writer, pattern, LOCAL, count)
        without_metadata = 2 * live_bytes(writer) - before
        fill(writer, pattern, SHARED, count)
        sync(*regions)
        unsettled = (resting_bytes(writer) - without_metadata) / count
        set_settle_time(regions, 200)
        wait_until_settled(*regions, seconds=SETTLE_SECS_MAX)
        settled = (resting_bytes(writer) - without_metadata) / count
        expect(unsettled > settled + 1, "used_memory does not count the shadows")
        row(name, f"{unsettled:.1f}", f"{settled:z.1f}", bar)
        is_met &= settled <= bar
    return is_met


def churn(region: Region, number: int, live: int) -> list[Request]:
    """Adds keys and elements with a new name, and removes earlier ones."""
    new = f"{region}:{number}"
    old = f"{region}:{number - live}"
    lines = f"""
        SET {SHARED}string:{new} {VALUE}; INCR {SHARED}counter:{new}; RPUSH {SHARED}list:{new} a b
        DEL {SHARED}string:{old} {SHARED}counter:{old} {SHARED}list:{old}
        SET {SHARED}expiring:{new} {VALUE} PX 500
        HSET {SHARED}hash {new} {VALUE}; HDEL {SHARED}hash {old}
        SADD {SHARED}set {new}; SREM {SHARED}set {old}
        ZINCRBY {SHARED}zset 1 {new}; ZREM {SHARED}zset {old}
        RPUSH {SHARED}list {new}; LTRIM {SHARED}list -{live} -1
        XADD {SHARED}stream MAXLEN {live} * field {new}
    """
    return [line.split() for line in lines.strip().replace(";", "\n").splitlines()]


def start_churn(stack: contextlib.ExitStack, region: Region, plan: Plan, done: list[int]) -> None:
    connection = stack.enter_context(region.primary.connect())
    numbers = itertools.count()

    def step() -> None:
        batch = itertools.islice(numbers, min(CHURN_BATCH, plan.scaled(CHURN_BATCH)))
        requests = [request for number in batch for request in churn(region, number, plan.scaled(LIVE_ITEMS))]
        connection.ask_all([*requests, ["REGION", "WAIT", 1, 0]])
        done.append(len(requests))
        time.sleep(CHURN_PAUSE_SECS - time.monotonic() % CHURN_PAUSE_SECS)

    stack.enter_context(repeating(step))


def sample(region: Region) -> list[float]:
    disk_bytes = 0
    for file in (region.primary.directory / "data").rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            disk_bytes += 512 * file.stat().st_blocks
    resident_bytes = int(region.primary.info("memory")["used_memory_rss"])
    return [region.total("region_shadow_entries"), live_bytes(region) / 1000, resident_bytes / 1000, disk_bytes / 1000]


def levelling(world: World, plan: Plan) -> bool:
    """Disk and memory while two regions add and remove ever new keys and elements."""
    engine = f"{world.engine}:data{SMALL_ENGINES.get(world.engine, '')}"
    regions = two_regions(world, plan, *COUNTING, "--engine", engine, "--region-settle-time", "2000")
    period_secs = max(plan.scaled(CHURN_SECS) // PERIODS, 5)
    table(f"Means of one region on {engine}, which settles after 2 s.", "until", "writes so far", *FIGURES)
    done: list[int] = []
    periods = []
    with contextlib.ExitStack() as loads:
        for region in regions:
            start_churn(loads, region, plan, done)
        for period in range(1, PERIODS + 1):
            samples = []
            for _ in range(4 * period_secs):
                time.sleep(0.25)
                samples.append(sample(regions[0]))
            periods.append([statistics.mean(column) for column in zip(*samples, strict=True)])
            row(f"{period * period_secs} s", f"{sum(done):,}", *(f"{mean:,.0f}" for mean in periods[-1]))
    third = PERIODS // 3
    growths = [sum(column[-third:]) / sum(column[third:-third]) for column in zip(*periods, strict=True)]
    row(f"last third to second (bar: {GROWTH_MAX})", "", *(f"{growth:.2f}" for growth in growths))
    wait_until_equal(*regions)
    wait_until_settled(*regions)
    return max(growths) <= GROWTH_MAX
