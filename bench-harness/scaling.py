#!/usr/bin/env python3
"""A discrete-event model of a cluster's rate at 3 to 100 nodes, from measured service times.

docs/benchmarks/node.md describes the model. All times are in microseconds.
"""

import argparse
import bisect
import heapq
import itertools
import random
import statistics
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

REPLICAS = 3
VIRTUAL_NODES = 256
COORDINATOR = 0
# A node that is busy for less than this share of the time does not limit the rate.
SATURATED = 0.95

Action = Callable[[], None]


@dataclass(frozen=True)
class Inputs:
    get_us: float
    leader_put_us: float
    follower_put_us: float
    timestamp_us: float
    round_trip_us: float
    read_share: float
    cores: int
    ranges_per_node: int
    callers_per_node: int
    operations_per_node: int


@dataclass
class Node:
    free_at: float = 0.0
    busy_us: float = 0.0
    is_asking: bool = False
    # The writes that the next timestamp request will serve.
    waiting: list[Action] = field(default_factory=list)


@dataclass(frozen=True)
class Result:
    rate: float
    mean_load: float
    timestamp_load: float
    bottleneck: str


def place_ranges(nodes: int, count: int, chance: random.Random) -> list[list[int]]:
    """The replicas of each range: the next distinct nodes on the ring. The first leads."""
    ring = sorted(
        (chance.random(), node) for node in range(nodes) for _ in range(VIRTUAL_NODES)
    )
    ranges = []
    for _ in range(count):
        index = bisect.bisect(ring, (chance.random(), 0))
        replicas: list[int] = []
        while len(replicas) < REPLICAS:
            _, node = ring[index % len(ring)]
            if node not in replicas:
                replicas.append(node)
            index += 1
        ranges.append(replicas)
    return ranges


class Simulation:
    def __init__(self, inputs: Inputs, nodes: int, seed: int) -> None:
        self.inputs = inputs
        self.chance = random.Random(seed)
        self.nodes = [Node() for _ in range(nodes)]
        self.ranges = place_ranges(nodes, nodes * inputs.ranges_per_node, self.chance)
        self.events: list[tuple[float, int, Action]] = []
        self.order = itertools.count()
        self.now = 0.0
        self.finished = 0
        self.timestamp_requests = 0

    def run(self) -> Result:
        for _ in range(len(self.nodes) * self.inputs.callers_per_node):
            self.begin_operation()
        operations = len(self.nodes) * self.inputs.operations_per_node
        # The queues need as long to form at the bottleneck.
        self.advance(operations)
        start = self.now
        self.timestamp_requests = 0
        for node in self.nodes:
            node.busy_us = 0.0
        self.advance(operations)
        elapsed_us = self.now - start
        loads = [node.busy_us / elapsed_us for node in self.nodes]
        timestamps_us = self.timestamp_requests * self.inputs.timestamp_us
        timestamp_load = timestamps_us / self.inputs.cores / elapsed_us
        return Result(
            rate=operations / elapsed_us * 1e6,
            mean_load=statistics.mean(loads),
            timestamp_load=timestamp_load,
            bottleneck=self.bottleneck(loads),
        )

    def bottleneck(self, loads: list[float]) -> str:
        busiest = loads.index(max(loads))
        if loads[busiest] < SATURATED:
            return "round trips: too few callers"
        leaders = Counter(replicas[0] for replicas in self.ranges)
        share = leaders[busiest] / self.inputs.ranges_per_node
        who = "the coordinator's node" if busiest == COORDINATOR else "a node"
        return f"CPU of {who}, which leads {share:.2f} times its share of ranges"

    def advance(self, operations: int) -> None:
        goal = self.finished + operations
        while self.finished < goal:
            self.now, _, action = heapq.heappop(self.events)
            action()

    def at(self, time: float, action: Action) -> None:
        heapq.heappush(self.events, (time, next(self.order), action))

    def send(self, arrive: Action) -> None:
        self.at(self.now + self.inputs.round_trip_us / 2, arrive)

    def compute(self, node: Node, cpu_us: float, then: Action) -> None:
        duration = cpu_us / self.inputs.cores

        def finish() -> None:
            node.busy_us += duration
            then()

        node.free_at = max(node.free_at, self.now) + duration
        self.at(node.free_at, finish)

    def call(self, node: Node, cpu_us: float, answered: Action) -> None:
        self.send(lambda: self.compute(node, cpu_us, lambda: self.send(answered)))

    def begin_operation(self) -> None:
        replicas = self.chance.choice(self.ranges)
        leader = self.nodes[replicas[0]]
        if self.chance.random() < self.inputs.read_share:
            self.call(leader, self.inputs.get_us, self.end_operation)
        else:
            self.send(lambda: self.stamp(leader, lambda: self.put(replicas)))

    def end_operation(self) -> None:
        self.finished += 1
        self.begin_operation()

    def stamp(self, node: Node, write: Action) -> None:
        node.waiting.append(write)
        if not node.is_asking:
            self.ask_coordinator(node)

    def ask_coordinator(self, node: Node) -> None:
        writes = node.waiting
        node.waiting = []
        node.is_asking = True

        def answered() -> None:
            self.timestamp_requests += 1
            node.is_asking = False
            for write in writes:
                write()
            if node.waiting:
                self.ask_coordinator(node)

        self.call(self.nodes[COORDINATOR], self.inputs.timestamp_us, answered)

    def put(self, replicas: list[int]) -> None:
        leader, *followers = (self.nodes[index] for index in replicas)
        copies = 1

        def acknowledged() -> None:
            nonlocal copies
            copies += 1
            if copies == REPLICAS // 2 + 1:
                self.send(self.end_operation)

        def replicate() -> None:
            for follower in followers:
                self.call(follower, self.inputs.follower_put_us, acknowledged)

        self.compute(leader, self.inputs.leader_put_us, replicate)


def positive_time(text: str) -> float:
    if not 0 < float(text) < float("inf"):
        raise argparse.ArgumentTypeError("must be above 0")
    return float(text)


def count(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be 1 or more")
    return int(text)


def share(text: str) -> float:
    if not 0 <= float(text) <= 1:
        raise argparse.ArgumentTypeError("must be 0 to 1")
    return float(text)


def cluster_sizes(text: str) -> list[int]:
    sizes = sorted(int(size) for size in text.split(","))
    if sizes[0] < REPLICAS:
        raise argparse.ArgumentTypeError(f"a cluster has {REPLICAS} nodes or more")
    return sizes


def parser() -> argparse.ArgumentParser:
    result = argparse.ArgumentParser(description=__doc__)
    for name, meaning in [
        ("--get-us", "CPU time of a get"),
        ("--leader-put-us", "CPU time of a put at the leader"),
        ("--follower-put-us", "CPU time of a put at one follower"),
        ("--timestamp-us", "CPU time of a timestamp request at the coordinator"),
        ("--round-trip-us", "between any two machines"),
    ]:
        result.add_argument(name, type=positive_time, required=True, help=meaning)
    for name, parse, default, meaning in [
        ("--nodes", cluster_sizes, "3,5,10,20,50,100", "the sizes of the clusters"),
        ("--read-share", share, "0.9", "the share of gets"),
        ("--cores", count, "1", "of each node"),
        ("--ranges-per-node", count, "50", "all are equally busy"),
        ("--callers-per-node", count, "64", "each has one operation in flight"),
        ("--operations-per-node", count, "2000", "measured, after as many to warm up"),
        ("--rounds", count, "5", "each has another ring"),
    ]:
        help_text = f"{meaning} (default: {default})"
        result.add_argument(name, type=parse, default=default, help=help_text)
    return result


def main() -> None:
    options = vars(parser().parse_args())
    sizes = options.pop("nodes")
    rounds = options.pop("rounds")
    inputs = Inputs(**options)
    print("nodes       ops/s  from linear  mean CPU  timestamps  bottleneck")
    linear_rate_per_node = None
    for nodes in sizes:
        results = [Simulation(inputs, nodes, seed).run() for seed in range(rounds)]
        median = sorted(results, key=lambda result: result.rate)[rounds // 2]
        if linear_rate_per_node is None:
            linear_rate_per_node = median.rate / nodes
        deviation = median.rate / (linear_rate_per_node * nodes) - 1
        print(
            f"{nodes:5} {median.rate:11,.0f} {deviation:+12.1%} {median.mean_load:9.0%}"
            f" {median.timestamp_load:11.0%}  {median.bottleneck}",
            flush=True,
        )


if __name__ == "__main__":
    main()
