"""The cost of a write to a shared key."""

import itertools
from statistics import median

from harness.process import cpu_secs

from ..sites import Region
from ..world import World, sync, wait_until_settled
from .setup import (
    LOCAL,
    SETTLE_SECS_MAX,
    SHARED,
    VALUE,
    Plan,
    benchmark,
    row,
    set_settle_time,
    spread,
    table,
    two_regions,
)

# Hashes and sets are single large keys, as in the tests of redis-benchmark. Each SADD adds a member.
COMMANDS = {
    "SET": "SET {prefix}string:__rand_int__ " + VALUE,
    "INCR": "INCR {prefix}counter:__rand_int__",
    "HSET": "HSET {prefix}hash field:__rand_int__ " + VALUE,
    "SADD": "SADD {prefix}set __rand_int__:__rand_int__",
}
# Of a round, by the depth of the pipeline.
REQUESTS = {1: 40_000, 16: 150_000}
BAR = 0.6
HURRIED_SETTLE_MS = 200


def measure(regions: tuple[Region, Region], plan: Plan, command: str, pipeline: int) -> tuple[float, float]:
    """Returns the operations per second of the writing server's CPU, and per second."""
    writer = regions[0]
    requests = plan.scaled(REQUESTS[pipeline])
    set_settle_time(regions, plan.settle_ms)
    before = cpu_secs(writer.primary.pid)
    seconds = benchmark(writer, plan, command, pipeline, requests)
    sync(*regions)
    # The same rounds and sweeps follow, without the idle time between them.
    set_settle_time(regions, HURRIED_SETTLE_MS)
    wait_until_settled(*regions, seconds=SETTLE_SECS_MAX)
    return requests / (cpu_secs(writer.primary.pid) - before), requests / seconds


def writes(world: World, plan: Plan) -> bool:
    """SET, INCR, HSET and SADD on shared and on local keys of one server, which has a peer."""
    regions = two_regions(world, plan)
    caption = f"Operations per second of the writing server's CPU until all has settled (bar: {BAR}), and per second."
    table(caption, "command", "pipeline", "local", "shared", "ratio", "local per s", "shared per s", "ratio")
    ratios: list[float] = []
    for name, pattern in COMMANDS.items():
        commands = {prefix: pattern.format(prefix=prefix) for prefix in (LOCAL, SHARED)}
        # Not measured: it creates most keys.
        for command in commands.values():
            measure(regions, plan, command, max(REQUESTS))
        for pipeline in REQUESTS:
            rates: dict[str, list[tuple[float, float]]] = {LOCAL: [], SHARED: []}
            for prefix in itertools.islice(itertools.cycle((LOCAL, SHARED, SHARED, LOCAL)), 2 * plan.rounds):
                rates[prefix].append(measure(regions, plan, commands[prefix], pipeline))
            local_cpu, local = zip(*rates[LOCAL], strict=True)
            shared_cpu, shared = zip(*rates[SHARED], strict=True)
            ratios.append(median(shared_cpu) / median(local_cpu))
            per_second = [spread(local), spread(shared), f"{median(shared) / median(local):.2f}"]
            row(name, pipeline, spread(local_cpu), spread(shared_cpu), f"{ratios[-1]:.2f}", *per_second)
    return min(ratios) >= BAR
