"""A discrete-event model of a cluster. docs/benchmarks/node.md describes it.

All times are in microseconds. The constants are those of the code.
"""

import bisect
import heapq
import itertools
import math
import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

REPLICAS = 3
VIRTUAL_NODES = 256
# ranges/duties.rs and ranges/planner.rs
LARGE_NODES = 12
GATHERER_CAPACITY = 0.8
COORDINATOR_CAPACITY = 0.6
LEADING_WORK = 3
# ranges/timestamps.rs. tokio's timers fire on whole milliseconds.
PACE_US = 1000
TIMER_US = 1000
# raft/thrift.rs and raft/leadership.rs
NOTICE_US = 20_000
SPARE_US = 200_000
AWAKE_US = 500_000
# raft/pulse.rs, metadata/session.rs and census.rs
PULSE_PERIOD_US = 200_000
FETCH_PERIOD_US = 950_000
CENSUS_PERIOD_US = 2_000_000
# raft/identity/meeting.rs
MEETING_PERIOD_US = 1_000_000
# In each round chitchat exchanges three datagrams with each of three nodes.
GOSSIP_CALLS = 9

Action = Callable[[], None]


@dataclass(frozen=True)
class Times:
    """CPU times, as service_times.py measures them."""

    get_us: float = 0
    leader_put_us: float = 0
    follower_put_us: float = 0
    # A read index of a range, at the leader and at a follower.
    read_index_us: float = 0
    heartbeat_us: float = 0
    # An entry without its puts.
    leader_entry_us: float = 0
    follower_entry_us: float = 0
    # A request for timestamps, at its sender and at its receiver.
    ask_us: float = 0
    timestamp_us: float = 0
    coordinator_index_us: float = 0
    coordinator_heartbeat_us: float = 0
    # A second of an idle node, for each node of the cluster.
    gossip_us: float = 0
    # At either end, with its share of the meetings.
    pulse_us: float = 0
    # At the controller, with its other periodic work for one node, such as the census.
    fetch_us: float = 0


@dataclass(frozen=True)
class Inputs:
    times: Times
    round_trip_us: float
    read_share: float
    cores: int = 1
    gossip_round_us: float = 500_000


@dataclass(frozen=True)
class Layout:
    """Nodes count from 0. The first node of a group leads it."""

    nodes: int
    controller: list[int]
    coordinator: list[int]
    gatherers: list[int]
    ranges: list[list[int]]


def plan_layout(nodes: int, count: int, chance: random.Random) -> Layout:
    """The layout of a cluster that has grown from its first node."""
    founders = list(range(REPLICAS))
    gatherers = []
    capacities: dict[int, float] = {}
    if nodes >= LARGE_NODES:
        gatherers = list(range(REPLICAS, REPLICAS + math.isqrt(nodes)))
        capacities |= dict.fromkeys(gatherers, GATHERER_CAPACITY)
        capacities |= dict.fromkeys(founders, COORDINATOR_CAPACITY)
    ranges = place_ranges(nodes, count, chance)
    choose_leaders(ranges, capacities)
    return Layout(nodes, founders, founders, gatherers, ranges)


def place_ranges(nodes: int, count: int, chance: random.Random) -> list[list[int]]:
    """The replicas of each range: the next distinct nodes on the ring."""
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


def choose_leaders(ranges: list[list[int]], capacities: dict[int, float]) -> None:
    """Lets the node with the least work lead, until no leader moves."""
    work = Counter(node for replicas in ranges for node in replicas)
    for replicas in ranges:
        work[replicas[0]] += LEADING_WORK

    def cost(node: int) -> float:
        return (work[node] + LEADING_WORK) / capacities.get(node, 1)

    has_moved = True
    while has_moved:
        has_moved = False
        for replicas in ranges:
            work[replicas[0]] -= LEADING_WORK
            best = min(replicas, key=cost)
            work[best] += LEADING_WORK
            has_moved |= best != replicas[0]
            replicas.remove(best)
            replicas.insert(0, best)


def run_all(actions: list[Action]) -> None:
    for action in actions:
        action()


def after_calls(count: int, action: Action) -> Action:
    """Runs the action at the result's call with this number."""
    calls = itertools.count(1)
    return lambda: action() if next(calls) == count else None


class Batcher:
    """Serves one batch at a time. A batch has all requests that were waiting when it began."""

    def __init__(self, serve: Callable[[list[Action]], None]) -> None:
        self.serve = serve
        self.waiting: list[Action] = []
        self.is_busy = False

    def add(self, answer: Action) -> None:
        self.waiting.append(answer)
        if not self.is_busy:
            self.go_on()

    def go_on(self) -> None:
        batch = self.waiting
        self.waiting = []
        self.is_busy = bool(batch)
        if batch:
            self.serve(batch)

    def finish(self, batch: list[Action]) -> None:
        run_all(batch)
        self.go_on()


class Node:
    """One queue of CPU work, and the node's two queues for timestamps."""

    def __init__(self, cluster: "Cluster") -> None:
        self.cluster = cluster
        self.free_at = 0.0
        # All work that has been queued, done or not.
        self.demand_us = 0.0
        self.calls: Counter[str] = Counter()
        self.gatherer: Node | None = None
        self.timestamps = Batcher(self.ask)
        self.gathered = Batcher(self.gather)

    def charge(self, cpu_us: float) -> float:
        """Queues work, and returns the time of its end."""
        duration = cpu_us / self.cluster.inputs.cores
        self.demand_us += duration
        self.free_at = max(self.free_at, self.cluster.now) + duration
        return self.free_at

    def compute(self, cpu_us: float, then: Action) -> None:
        self.cluster.at(self.charge(cpu_us), then)

    def send(self, cpu_us: float, arrive: Action) -> None:
        self.cluster.at(self.charge(cpu_us) + self.cluster.one_way_us, arrive)

    def notify(self, service: str, other: "Node", cpu_us: float) -> None:
        """A call that no client waits for. Both ends have the same work."""
        self.calls[service] += 1
        self.charge(cpu_us)
        other.charge(cpu_us)

    def ask(self, batch: list[Action]) -> None:
        answered = partial(self.timestamps.finish, batch)
        if self.gatherer:
            self.request("application", self.gatherer, self.gatherer.gathered, answered)
        else:
            self.ask_coordinator(answered)

    def gather(self, batch: list[Action]) -> None:
        pause_end = self.cluster.now + PACE_US

        def answered() -> None:
            is_busy = len(batch) + len(self.gathered.waiting) > 1
            run_all(batch)
            if is_busy and self.cluster.now < pause_end:
                wake_up = math.ceil(pause_end / TIMER_US) * TIMER_US
                self.cluster.at(wake_up, self.gathered.go_on)
            else:
                self.gathered.go_on()

        self.ask_coordinator(answered)

    def ask_coordinator(self, answered: Action) -> None:
        coordinator = self.cluster.coordinator
        self.request("map", coordinator.leader, coordinator.reads, answered)

    def request(
        self, service: str, other: "Node", queue: Batcher, answered: Action
    ) -> None:
        if other is self:
            queue.add(answered)
            return
        times = self.cluster.inputs.times
        self.calls[service] += 1
        answer = partial(self.cluster.after, self.cluster.one_way_us, answered)
        enqueue = partial(queue.add, answer)
        self.send(times.ask_us, partial(other.compute, times.timestamp_us, enqueue))


class Group:
    """A Raft group, with one read index and one entry in flight at most."""

    def __init__(self, cluster: "Cluster", replicas: list[int], times: Times) -> None:
        self.cluster = cluster
        self.times = times
        order = sorted(
            replicas, key=lambda node: (node - replicas[0]) % len(cluster.nodes)
        )
        self.nodes = [cluster.nodes[node] for node in order]
        self.leader, self.prompt, self.spare = self.nodes
        self.reads = Batcher(self.read)
        self.writes = Batcher(self.write)
        self.spare_heartbeats = Batcher(self.hold_heartbeat)
        # What waits for the writes that are under way.
        self.after_write: list[Action] = []
        self.last_contact = -math.inf
        self.entries = 0

    def read(self, batch: list[Action]) -> None:
        finish: Action = partial(self.reads.finish, batch)
        if self.writes.is_busy:
            finish = after_calls(2, finish)
            self.after_write.append(finish)
        self.confirm(len(batch) * self.times.get_us, finish)

    def confirm(self, further_us: float, confirmed: Action) -> None:
        self.last_contact = self.cluster.now
        self.leader.calls["raft"] += 1
        heartbeat = partial(self.prompt.send, self.times.heartbeat_us, confirmed)
        self.leader.send(self.times.read_index_us + further_us, heartbeat)
        self.spare_heartbeats.add(lambda: None)

    def hold_heartbeat(self, _: list[Action]) -> None:
        def send() -> None:
            self.leader.notify("raft", self.spare, self.times.heartbeat_us)
            self.spare_heartbeats.go_on()

        self.cluster.after(SPARE_US, send)

    def write(self, batch: list[Action]) -> None:
        self.after_write = []
        propose: Action = partial(self.propose, batch)
        if self.cluster.now - self.last_contact >= AWAKE_US:
            propose = after_calls(2, propose)
            self.confirm(0, propose)
        self.leader.timestamps.add(propose)

    def propose(self, batch: list[Action]) -> None:
        times = self.times
        self.last_contact = self.cluster.now
        self.entries += 1
        self.leader.calls["raft"] += REPLICAS - 1

        def commit() -> None:
            self.cluster.after(NOTICE_US, partial(self.tell_commit, self.entries))
            readers = self.after_write
            self.writes.finish(batch)
            run_all(readers)

        def append() -> None:
            cpu_us = times.follower_entry_us + len(batch) * times.follower_put_us
            first_end = min(self.prompt.charge(cpu_us), self.spare.charge(cpu_us))
            self.cluster.at(first_end + self.cluster.one_way_us, commit)

        self.leader.send(
            times.leader_entry_us + len(batch) * times.leader_put_us, append
        )

    def tell_commit(self, entry: int) -> None:
        if entry == self.entries:
            self.leader.notify("raft", self.prompt, self.times.heartbeat_us)
            self.leader.notify("raft", self.spare, self.times.heartbeat_us)


class Cluster:
    def __init__(self, inputs: Inputs, layout: Layout, chance: random.Random) -> None:
        self.inputs = inputs
        self.chance = chance
        self.one_way_us = inputs.round_trip_us / 2
        self.events: list[tuple[float, int, Action]] = []
        self.order = itertools.count()
        self.now = 0.0
        self.latencies: list[float] = []
        self.nodes = [Node(self) for _ in range(layout.nodes)]
        self.ranges = [Group(self, it, inputs.times) for it in layout.ranges]
        of_maps = Times(
            read_index_us=inputs.times.coordinator_index_us,
            heartbeat_us=inputs.times.coordinator_heartbeat_us,
        )
        self.coordinator = Group(self, layout.coordinator, of_maps)
        self.controller = Group(self, layout.controller, of_maps)
        gatherers = [self.nodes[node] for node in layout.gatherers]
        others = [node for node in self.nodes if node not in gatherers]
        for node, gatherer in zip(gatherers + others, itertools.cycle(gatherers)):
            node.gatherer = gatherer
        for node in self.nodes:
            self.start_background(node)

    def start_callers(self, count: int) -> None:
        """Each has one operation in flight."""

        def call() -> None:
            self.begin_operation(call)

        for _ in range(count):
            call()

    def start_arrivals(self, rate: float) -> None:
        """So many operations begin in a second, however long they take."""
        self.begin_operation(lambda: None)
        self.after(
            self.chance.expovariate(rate / 1e6), partial(self.start_arrivals, rate)
        )

    def advance(self, operations: int) -> list[float]:
        """Returns the latencies of the next operations that end."""
        self.latencies = []
        while len(self.latencies) < operations:
            self.step()
        return self.latencies

    def step(self) -> None:
        self.now, _, action = heapq.heappop(self.events)
        action()

    def at(self, time: float, action: Action) -> None:
        heapq.heappush(self.events, (time, next(self.order), action))

    def after(self, delay: float, action: Action) -> None:
        self.at(self.now + delay, action)

    def every(self, period: float, action: Action) -> None:
        def repeat() -> None:
            action()
            self.after(period, repeat)

        self.after(self.chance.random() * period, repeat)

    def begin_operation(self, then: Action) -> None:
        group = self.chance.choice(self.ranges)
        is_read = self.chance.random() < self.inputs.read_share
        queue = group.reads if is_read else group.writes
        began = self.now

        def answer() -> None:
            self.latencies.append(self.now - began)
            then()

        # Both ways between the caller and the leader, as one event.
        self.after(self.inputs.round_trip_us, partial(queue.add, answer))

    def start_background(self, node: Node) -> None:
        times = self.inputs.times
        groups = [self.controller, self.coordinator, *self.ranges]
        led = [group for group in groups if group.leader is node]
        followers = {other for group in led for other in (group.prompt, group.spare)}

        partners = {it for group in groups if node in group.nodes for it in group.nodes}
        later_partners = partners.intersection(self.nodes[self.nodes.index(node) + 1 :])

        def meet() -> None:
            node.calls["meeting"] += len(later_partners)

        def pulse() -> None:
            for follower in followers:
                node.notify("pulse", follower, times.pulse_us)

        def gossip() -> None:
            node.calls["gossip"] += 1
            second_us = times.gossip_us * len(self.nodes)
            node.charge(second_us * gossip_period_us / 1e6)

        def fetch() -> None:
            node.calls["map"] += node is not self.controller.leader
            self.controller.leader.charge(times.fetch_us)

        def census() -> None:
            # Its work is a part of gossip_us and fetch_us.
            node.calls["survey"] += len(self.nodes) - 1 if node is self.nodes[0] else 1

        gossip_period_us = self.inputs.gossip_round_us / GOSSIP_CALLS
        self.every(PULSE_PERIOD_US, pulse)
        self.every(MEETING_PERIOD_US, meet)
        self.every(gossip_period_us, gossip)
        self.every(FETCH_PERIOD_US, fetch)
        self.every(CENSUS_PERIOD_US, census)
