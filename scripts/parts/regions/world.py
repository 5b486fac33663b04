"""What a scenario works with.

def greeting(world: World) -> None:
    eu = world.single("eu")
    us = world.cluster("us")
    join(eu, us)
    eu.ask("SET", "greeting", "hello")
    sync(eu, us)
    expect_everywhere([eu, us], ["GET", "greeting"], b"hello")
"""

import contextlib
import random
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TypeVar

from harness.cluster import Member
from harness.connection import Request
from harness.expectations import Failed, Refused, expect, wait_until
from harness.server import Server, free_ports

from .contents import differences
from .network import Host, Network, Unavailable
from .sites import Pair, Region, Shards, Single, peers_of

AnyRegion = TypeVar("AnyRegion", bound=Region)
AnyServer = TypeVar("AnyServer", bound=Server)
# Metadata is dropped early, so that short scenarios meet settled and unsettled data.
QUICK = ("--workers", "2", "--region-settle-time", "1000")
NODE_TIMEOUT_MS = "2000"
# On a busy machine, a debug build can take over a minute to copy, to merge or to settle.
CATCH_UP_SECS = 240
EQUAL_SECS = 20
COMPARISONS_MIN = 4


def with_clock(skew_secs: float) -> list[str]:
    """The command that runs a program whose clock is ahead by so much."""
    if not skew_secs:
        return []
    for library in Path("/usr").glob("lib*/*/faketime/libfaketime.so.1"):
        return ["env", f"LD_PRELOAD={library}", f"FAKETIME={skew_secs:+}", "FAKETIME_DONT_FAKE_MONOTONIC=1"]
    raise Unavailable("libfaketime is not installed")


class World(contextlib.ExitStack):
    """Starts regions, and kills them in the end. They are on loopback unless `spread` is called first."""

    def __init__(self, program: Path, work: Path, engine: str, seed: int) -> None:
        super().__init__()
        self.program = program
        self.work = work
        self.engine = engine
        self.dice = random.Random(seed)
        self.options = ["--engine", f"{engine}:data", "--appendonly", "yes", *QUICK]
        self.launcher: tuple[str, ...] = ()
        self.regions: list[Region] = []
        self.network: Network | None = None

    def spread(self, delay_secs: float = 0) -> Network:
        """The following regions get a network that delays packets in each direction, and that can be cut."""
        self.network = Network(self, delay_secs)
        self.options += ["--protected-mode", "no"]
        return self.network

    def single(self, name: str, *options: str, skew_secs: float = 0) -> Single:
        host = self.new_host(skew_secs)
        return self.started(Single(name, host, self.servers(Server, 1, name, host, options)))

    def pair(self, name: str, *options: str, skew_secs: float = 0) -> Pair:
        host = self.new_host(skew_secs)
        return self.started(Pair(name, host, self.servers(Server, 2, name, host, options)))

    def cluster(self, name: str, *options: str, shards: int = 2, replicas: int = 1, skew_secs: float = 0) -> Shards:
        host = self.new_host(skew_secs)
        options = ("--cluster-node-timeout", NODE_TIMEOUT_MS, *options)
        members = self.servers(Member, shards * (1 + replicas), name, host, options)
        return self.started(Shards(name, host, members, shards))

    def new_host(self, skew_secs: float) -> Host:
        host = self.network.new_host() if self.network else Host()
        return Host(host.address, (*host.launcher, *self.launcher, *with_clock(skew_secs)))

    def servers(self, kind: type[AnyServer], count: int, name: str, host: Host, more: Sequence[str]) -> list[AnyServer]:
        options = [*self.options, "--region", name, *more]
        return [
            kind(self.program, self.work / f"{name}-{port}", port, options, host.address, host.launcher)
            for port in free_ports(count)
        ]

    def started(self, region: AnyRegion) -> AnyRegion:
        self.regions.append(region)
        self.callback(region.kill)
        region.start()
        return region

    @contextlib.contextmanager
    def cut(self, region: Region, *others: Region) -> Iterator[None]:
        """Drops all packets between a region and some others."""
        if not self.network:
            raise Failed("only regions that are spread can be cut")
        for other in others:
            self.network.drop(region.host, other.host)
            self.network.drop(other.host, region.host)
        yield
        self.network.mend()

    def running(self) -> list[Server]:
        return [server for region in self.regions for server in region.servers if server.process]

    def check_alive(self) -> None:
        for server in self.running():
            server.check_alive()
            expect("panicked" not in server.log.read_text(errors="replace"), f"a thread of {server} has panicked")

    def status(self) -> str:
        """For the report of a failure."""
        lines = []
        for server in self.running():
            with contextlib.suppress(OSError, Failed), server.connect(seconds=2) as connection:
                fields = connection.text("INFO", "regions").replace("region_", "").splitlines()[1:]
                lines.append(f"-- {server.directory.name}: {' '.join(fields)}\n")
        return "".join(lines)


def join(first: Region, *others: Region, keep: Region | None = None) -> None:
    """The values of `keep` stay where both sides have a key."""
    choice = ["KEEP", keep.name] if keep else []
    for other in others:
        first.ask("REGION", "ADD", other.primary.host, other.primary.port, *choice)
    wait_until_online(first, *others)


def wait_until_online(*regions: Region) -> None:
    def is_online(region: Region, primary: Server) -> bool:
        primary.check_alive()
        online = {name for name, peer in peers_of(primary).items() if peer["state"] == "online"}
        is_live = primary.info("regions")["region_state"] == "live"
        return is_live and all(other.name in online for other in regions if other is not region)

    def are_online() -> bool:
        return all(is_online(it, primary) for it in regions for primary in it.primaries())

    wait_until(are_online, "all are online", CATCH_UP_SECS, pause=0.1)


def reach(primary: Server, regions: int) -> int:
    """Waits until so many regions have the writes of a primary, and returns how many have them."""
    with primary.connect(seconds=2 * CATCH_UP_SECS) as connection:
        return int(connection.text("REGION", "WAIT", regions, CATCH_UP_SECS * 1000))


def sync(*regions: Region) -> None:
    """Waits until all have each other's writes. No further region may be reachable."""
    others = len(regions) - 1
    for region in regions:
        for primary in region.primaries():
            reached = reach(primary, others)
            expect(reached >= others, f"the writes of {region} have reached only {reached} of {others} regions")


@contextlib.contextmanager
def paused(region: Region, *others: Region) -> Iterator[None]:
    """For a region that is no cluster."""
    for other in others:
        region.ask("REGION", "PAUSE", other.name)
    yield
    for other in others:
        region.ask("REGION", "RESUME", other.name)


def expect_everywhere(regions: Sequence[Region], request: Request, expected: object) -> None:
    for region in regions:
        reply = region.ask(*request)
        expect(reply == expected, f"{request} in {region} gives {reply!r:.500} instead of {expected!r:.500}")


def try_differences(regions: Sequence[Region], pattern: str) -> str:
    try:
        return differences(regions, pattern)
    except (OSError, Refused) as error:
        return repr(error)


def wait_until_equal(*regions: Region, pattern: str = "*") -> None:
    """In values and deadlines, with their replicas."""
    wait_until_online(*regions)
    sync(*regions)
    # Keys expire by different clocks meanwhile, and on a busy machine one comparison can outlast any time limit.
    deadline = time.monotonic() + EQUAL_SECS
    comparisons = 1
    while found := try_differences(regions, pattern):
        may_go_on = comparisons < COMPARISONS_MIN or time.monotonic() < deadline
        expect(may_go_on, f"waited in vain until the regions are equal: {found}")
        comparisons += 1
        time.sleep(0.3)


def wait_until_settled(*regions: Region) -> None:
    def left() -> dict[str, int]:
        return {
            f"{it} {field}": it.total(f"region_{field}")
            for it in regions
            for field in ("shadow_entries", "log_commits")
        }

    wait_until(lambda: not any(left().values()), lambda: f"no shadow and no log is left: {left()}", CATCH_UP_SECS, pause=0.2)


def wait_for_rounds(region: Region, rounds: int) -> None:
    """Rounds pass only while some data is unsettled. They may be slow, but must not stand still."""

    def present() -> int:
        return int(region.primary.info("regions")["region_round"])

    def wait_for(goal: int) -> None:
        wait_until(lambda: present() >= goal, f"{region} is in round {goal}", CATCH_UP_SECS)

    first = present()
    for goal in range(first + 1, first + rounds + 1):
        wait_for(goal)
