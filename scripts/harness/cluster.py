"""Clusters of real servers for the scripts: ferrokit, Redis and Valkey alike."""

import binascii
import contextlib
import functools
import itertools
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from .expectations import PATIENCE_SECS, Failed, wait_until
from .server import Server, free_ports

SLOTS = 16384


def slot_of(key: str) -> int:
    tag, brace, _ = key.partition("{")[2].partition("}")
    return binascii.crc_hqx((tag if tag and brace else key).encode(), 0) % SLOTS


@functools.cache
def tags() -> dict[int, str]:
    """A hash tag for each slot, with its braces."""
    found: dict[int, str] = {}
    for number in itertools.takewhile(lambda _: len(found) < SLOTS, itertools.count()):
        found.setdefault(slot_of(str(number)), f"{{{number}}}")
    return found


@dataclass(frozen=True)
class Node:
    """A line of CLUSTER NODES."""

    id: str
    flags: frozenset[str]
    # Of a replica; otherwise "-".
    primary_id: str
    slots: tuple[range, ...]

    @staticmethod
    def parse(line: str) -> "Node":
        words = line.split()
        bounds = [word.split("-") for word in words[8:] if not word.startswith("[")]
        slots = tuple(range(int(ends[0]), int(ends[-1]) + 1) for ends in bounds)
        return Node(words[0], frozenset(words[2].split(",")), words[3], slots)

    def owns(self, slot: int) -> bool:
        return any(slot in run for run in self.slots)


@dataclass(eq=False)
class Member(Server):
    """A server in cluster mode."""

    id: str = field(default="", init=False)

    def arguments(self) -> list[str]:
        return [*super().arguments(), "--cluster-enabled", "yes"]

    def has_started(self) -> bool:
        if not super().has_started():
            return False
        self.id = self.text("CLUSTER", "MYID")
        return True

    def nodes(self) -> dict[str, Node]:
        """The cluster as this server sees it, by id."""
        nodes = map(Node.parse, self.text("CLUSTER", "NODES").splitlines())
        return {node.id: node for node in nodes}

    def is_ready(self) -> bool:
        self.check_alive()
        info = self.fields("CLUSTER", "INFO")
        # Only ferrokit says whether its replicas could take over.
        if info["cluster_state"] != "ok" or info.get("cluster_my_shard_ready") == "0":
            return False
        return self.fields("INFO", "replication").get("master_link_status", "up") == "up"


@dataclass
class Cluster:
    members: list[Member]

    def running(self) -> list[Member]:
        return [member for member in self.members if member.process]

    def start(self) -> None:
        """Starts the servers that do not run, all at once."""
        missing = [member for member in self.members if not member.process]
        for member in missing:
            member.launch()
        for member in missing:
            member.wait_until_started()

    def kill(self) -> None:
        for member in self.members:
            member.kill()

    def form(self, shards: int, seconds: float = PATIENCE_SECS) -> None:
        """The first servers become primaries with equal runs of slots. The others follow them in turn."""
        first = self.members[0]
        primaries = self.members[:shards]
        for index, primary in enumerate(primaries):
            primary.ask("CLUSTER", "ADDSLOTSRANGE", SLOTS * index // shards, SLOTS * (index + 1) // shards - 1)
        for member in self.members[1:]:
            first.ask("CLUSTER", "MEET", member.host, member.port)
        ids = {member.id for member in self.members}
        wait_until(lambda: all(set(member.nodes()) == ids for member in self.members), "all have met", seconds)
        for replica, primary in zip(self.members[shards:], itertools.cycle(primaries)):
            replica.ask("CLUSTER", "REPLICATE", primary.id)
        self.wait_until_ready(seconds)

    def is_ready(self) -> bool:
        """All running servers serve, and agree on roles and slots. No replica lacks its link."""
        running = self.running()
        ids = [member.id for member in running]
        views = set()
        for member in running:
            nodes = [node for node in member.nodes().values() if node.id in ids]
            if len(nodes) < len(ids) or any(node.flags & {"fail", "fail?"} for node in nodes):
                return False
            views.add(frozenset((node.id, node.primary_id, node.slots) for node in nodes))
        return len(views) == 1 and all(member.is_ready() for member in running)

    def wait_until_ready(self, seconds: float = PATIENCE_SECS) -> None:
        wait_until(self.is_ready, "the cluster is ready", seconds, pause=0.1)

    # The following give the view of the first running server.

    def primaries(self) -> list[Member]:
        nodes = self.running()[0].nodes()
        return [member for member in self.members if "master" in nodes[member.id].flags]

    def replicas_of(self, primary: Member) -> list[Member]:
        nodes = self.running()[0].nodes()
        return [member for member in self.members if nodes[member.id].primary_id == primary.id]

    def owner_of(self, slot: int) -> Member:
        nodes = self.running()[0].nodes()
        for member in self.members:
            if nodes[member.id].owns(slot):
                return member
        raise Failed(f"slot {slot} has no owner")


@contextlib.contextmanager
def started(members: list[Member]) -> Iterator[Cluster]:
    """Runs servers that have not met yet, and kills them in the end."""
    cluster = Cluster(members)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


@contextlib.contextmanager
def formed(program: Path, work: Path, *options: str, shards: int = 3, replicas: int = 1) -> Iterator[Cluster]:
    """Runs a ready cluster on loopback, with so many replicas in each shard."""
    # Otherwise Redis and Valkey let each replica wait for five seconds.
    delay = () if program.name.startswith("ferrokit") else ("--repl-diskless-sync-delay", "0")
    ports = free_ports(shards * (1 + replicas))
    with started([Member(program, work / str(port), port, (*delay, *options)) for port in ports]) as cluster:
        cluster.form(shards)
        yield cluster
