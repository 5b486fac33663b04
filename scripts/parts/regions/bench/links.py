"""How soon another region has the writes."""

import itertools
import statistics
import time

from harness.connection import Request, as_bytes, encode
from harness.expectations import expect, wait_until
from harness.loads import repeating

from ..sites import Region
from ..world import World, paused, sync, wait_until_online
from .setup import SHARED, VALUE, Plan, benchmark, row, spread, table, two_regions
from .writes import COMMANDS

SET = COMMANDS["SET"].format(prefix=SHARED)
PIPELINE = 16
REQUESTS = 300_000
TICK_SECS = 0.002
LAG_SECS = 10
LAG_BAR_MS = 50
CATCH_UP_BAR = 3


def half_peak(regions: tuple[Region, Region], plan: Plan) -> float:
    """Half of the SETs per second that a server acknowledges while its peer is online."""
    requests = plan.scaled(REQUESTS)
    rates = []
    for _ in range(plan.rounds):
        rates.append(requests / benchmark(regions[0], plan, SET, PIPELINE, requests))
        sync(*regions)
    return statistics.median(rates) / 2


def lags_ms(world: World, regions: tuple[Region, Region], plan: Plan, rate: float) -> list[float]:
    """From the time at which a batch is due until a reader in the other region sees its last write.

    redis-benchmark cannot keep a rate, so this sends batches that are encoded beforehand.
    """
    size = max(1, round(rate * TICK_SECS))
    tick_secs = size / rate
    ticks = plan.scaled(round(LAG_SECS / tick_secs))
    keys = world.dice.sample(range(plan.keys), plan.keys)
    requests: list[Request] = [["SET", f"{SHARED}string:{key:012}", VALUE] for key in keys]
    batches = itertools.cycle([encode(requests[at : at + size - 1]) for at in range(0, plan.keys - size + 1, size)])
    marker = f"{SHARED}tick:{world.dice.random()}"
    arrivals: list[float] = []

    def look() -> None:
        arrived = int(as_bytes(reader.ask("GET", marker) or b"0"))
        arrivals.extend([time.monotonic()] * (arrived - len(arrivals)))
        time.sleep(TICK_SECS)

    with regions[0].primary.connect() as writer, regions[1].primary.connect() as reader, repeating(look):
        began = time.monotonic()
        for tick in range(ticks):
            time.sleep(max(0, began + tick * tick_secs - time.monotonic()))
            writer.socket.sendall(next(batches) + encode([["SET", marker, tick + 1]]))
            expect(writer.replies.read(5 * size) == b"+OK\r\n" * size, "a SET has failed")
        wait_until(lambda: len(arrivals) == ticks, "all writes have arrived")
    return [1000 * (arrival - began - tick * tick_secs) for tick, arrival in enumerate(arrivals)]


def lag(world: World, plan: Plan) -> bool:
    """At half of the peak of SET, on loopback and with a delay of 200 ms each way."""
    regions = two_regions(world, plan)
    rate = half_peak(regions, plan)
    table(
        f"Lag in ms at {rate:,.0f} SETs per second, half of the peak.", "delay", "median", "p99", "most", "bar of p99"
    )
    is_met = True
    for delay_ms in 0, 200:
        if delay_ms:
            for region in regions:
                region.kill()
            world.spread(delay_ms / 1000).congestion = plan.congestion
            regions = two_regions(world, plan)
            # Not measured: it creates the keys, and opens the window of TCP.
            lags_ms(world, regions, plan, rate)
        lags = lags_ms(world, regions, plan, rate)
        p99 = statistics.quantiles(lags, n=100, method="inclusive")[-1]
        row(delay_ms, f"{statistics.median(lags):.1f}", f"{p99:.1f}", f"{max(lags):.1f}", delay_ms + LAG_BAR_MS)
        is_met &= p99 <= delay_ms + LAG_BAR_MS
    return is_met


def catch_up_rate(regions: tuple[Region, Region], plan: Plan, merges: bool) -> float:
    writer = regions[0]
    requests = plan.scaled(REQUESTS)
    writer.ask("CONFIG", "SET", "region-log-size", "64kb" if merges else "4gb")
    before = writer.total("region_merges")
    with paused(*regions):
        benchmark(writer, plan, SET, PIPELINE, requests)
        wait_until(lambda: not merges or writer.total("region_log_commits") < requests / 2, "the log is trimmed")
        began = time.monotonic()
    sync(*regions)
    seconds = time.monotonic() - began
    wait_until_online(*regions)
    expect((writer.total("region_merges") > before) == merges, "the peer has caught up in the other way")
    return requests / seconds


def catching_up(world: World, plan: Plan) -> bool:
    """After a pause of the link: from the log, and by a merge."""
    regions = two_regions(world, plan)
    rate = half_peak(regions, plan)
    caption = f"Catching up with {plan.scaled(REQUESTS):,} SETs of {plan.keys:,} keys, including the time to connect."
    table(caption, "way", "SETs per second", f"to half of the peak, {rate:,.0f} (bar: {CATCH_UP_BAR})")
    ratios = []
    for way, merges in ("from the log", False), ("by a merge", True):
        rates = [catch_up_rate(regions, plan, merges) for _ in range(plan.rounds)]
        ratios.append(statistics.median(rates) / rate)
        row(way, spread(rates), f"{ratios[-1]:.1f}")
    return min(ratios) >= CATCH_UP_BAR
