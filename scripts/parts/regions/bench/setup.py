"""What the measurements share."""

import statistics
import time
from collections.abc import Sequence
from dataclasses import dataclass

from harness.process import run

from ..sites import Region
from ..world import World, join

# The prefixes have one length, so the keys have one size.
SHARED = "s:"
LOCAL = "l:"
VALUE = "x" * 100
SETTLE_SECS_MAX = 300


@dataclass(frozen=True)
class Plan:
    rounds: int
    # Multiplies all counts and durations.
    scale: float
    settle_ms: int
    congestion: str

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.scale))

    @property
    def keys(self) -> int:
        return self.scaled(100_000)


def two_regions(world: World, plan: Plan, *options: str) -> tuple[Region, Region]:
    options = ("--region-prefixes", SHARED, "--region-settle-time", str(plan.settle_ms), *options)
    regions = (world.single("writer", *options), world.single("peer", *options))
    join(*regions)
    return regions


def set_settle_time(regions: Sequence[Region], milliseconds: int) -> None:
    for region in regions:
        region.ask("CONFIG", "SET", "region-settle-time", milliseconds)


def benchmark(region: Region, plan: Plan, command: str, pipeline: int, requests: int) -> float:
    """Returns the seconds that 50 clients of redis-benchmark have needed."""
    address = ["-h", region.primary.host, "-p", str(region.primary.port)]
    sizes = ["-P", str(pipeline), "-n", str(requests), "-r", str(plan.keys)]
    began = time.monotonic()
    run("redis-benchmark", *address, *sizes, "-q", *command.split(), seconds=600)
    return time.monotonic() - began


def spread(figures: Sequence[float]) -> str:
    return f"{statistics.median(figures):,.0f} ({min(figures):,.0f} to {max(figures):,.0f})"


def row(*cells: object) -> None:
    print(f"| {' | '.join(map(str, cells))} |", flush=True)


def table(caption: str, *titles: str) -> None:
    print(f"\n{caption}\n")
    row(*titles)
    print("|---" + "|---:" * (len(titles) - 1) + "|")
