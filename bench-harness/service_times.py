#!/usr/bin/env python3
"""Measures the CPU times that scaling.py needs on real nodes, and prints them as JSON.

It starts a cluster on loopback. Roles keep the kinds of work in separate processes, each on one
core. All times are in microseconds. It needs Linux and the package grpcio-tools.
"""

import argparse
import contextlib
import json
import os
import queue
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc
from scaling_model import FETCH_PERIOD_US, PULSE_PERIOD_US, REPLICAS

sys.path.append(str(Path(__file__).resolve().parent.parent / "scripts"))

from harness.process import Process, run
from harness.project import ROOT
from harness.server import free_port

sys.path.append(str(ROOT / "layers/node-grpc/proto"))
load_proto: Any = vars(grpc)["protos_and_services"]
admin, admin_service = load_proto("ferrokit/v1/cluster.proto")
pipeline, pipeline_service = load_proto("ferrokit/v1/pipeline.proto")

RANGES = 150
# The calls for one range that share a read index or an entry.
BATCH = 256
VALUE = bytes(100)
ROUNDS = 3
PATIENCE_SECONDS = 60

Call = dict[str, Any]
Times = dict[str, float]


@dataclass(frozen=True)
class Node:
    id: int
    address: str
    pid: int

    def cpu_us(self) -> float:
        threads = Path(f"/proc/{self.pid}/task").glob("*/schedstat")
        return sum(int(path.read_text().split()[0]) for path in threads) / 1000


Usage = dict[Node, float]


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"


def key_in(range_number: int, number: int = 0) -> bytes:
    return b"%04d/%011d" % (range_number, number)


class Cluster:
    def __init__(
        self, program: str, seconds: float, stack: contextlib.ExitStack
    ) -> None:
        self.program = program
        self.seconds = seconds
        self.stack = stack
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.seed = free_address()
        self.nodes: list[Node] = []
        self.idle: Usage = {}

    def add(self, roles: str) -> Node:
        number = len(self.nodes) + 1
        address = free_address()
        options = ["--engine", f"lsm:{self.directory}/{number}?memory=64MiB"]
        options += ["--listen", address, "--range-load", "100000000"]
        options += ["--merge-delay", "3600s"]
        if self.nodes:
            options += ["--peer-listen", free_address(), "--join", self.seed]
        else:
            options += ["--peer-listen", self.seed]
            run(self.program, "bootstrap", *options, cwd=Path.cwd())
        cores = sorted(os.sched_getaffinity(0))
        command = ["taskset", "-c", str(cores[number % len(cores)]), self.program]
        command += [*options, "--roles", roles]
        process = Process(command, self.directory / f"{number}.log", cwd=Path.cwd())
        self.stack.callback(process.kill)
        self.nodes.append(Node(number, address, process.pid))

        def has_joined() -> bool:
            process.check_alive()
            return len(self.ask("Locate", admin.LocateRequest()).addresses) == number

        wait_until(has_joined)
        return self.nodes[-1]

    def ask(self, method: str, request: object) -> Any:
        with grpc.insecure_channel(self.nodes[0].address) as channel:
            call = getattr(admin_service.ClusterStub(channel), method)
            return call(request, timeout=PATIENCE_SECONDS)

    def split(self, key: bytes) -> None:
        def has_split() -> bool:
            return self.ask("Split", admin.SplitRequest(at={"key": key})) is not None

        wait_until(has_split)

    def settle(self) -> list[list[Node]]:
        """Measures the idle nodes. Returns the nodes of each group, with the leader first."""
        layouts: list[list[list[int]]] = [[]]

        def has_settled() -> bool:
            time.sleep(1.2)
            layout = []
            for group in self.ask("Describe", admin.DescribeRequest()).groups:
                others = {replica.node for replica in group.replicas} - {group.leader}
                layout.append([group.leader, *sorted(others)])
            layouts.append(layout)
            return layout == layouts[-2] and all(len(it) == REPLICAS for it in layout)

        wait_until(has_settled)
        self.idle = dict.fromkeys(self.nodes, 0.0)
        self.idle = self.usage(lambda: time.sleep(1))
        return [[self.nodes[number - 1] for number in group] for group in layouts[-1]]

    def usage(self, action: Callable[[], None]) -> Usage:
        """The CPU time of each node for one action, beyond that of idling."""
        rounds: dict[Node, list[float]] = {node: [] for node in self.nodes}
        for _ in range(ROUNDS):
            before = {node: node.cpu_us() for node in self.nodes}
            began = time.monotonic()
            count = 0
            while (elapsed := time.monotonic() - began) < self.seconds:
                action()
                count += 1
            for node, times in rounds.items():
                used_us = node.cpu_us() - before[node] - self.idle[node] * elapsed
                times.append(used_us / count)
        return {node: statistics.median(times) for node, times in rounds.items()}

    def cost(self, node: Node, calls: list[Call]) -> Usage:
        """The CPU times for one of the calls, which travel in one message."""
        message = pipeline.Calls(calls=calls)
        outbox: queue.SimpleQueue[object] = queue.SimpleQueue()
        with grpc.insecure_channel(node.address) as channel:
            stream = pipeline_service.PipelineStub(channel).Run(iter(outbox.get, None))

            def exchange() -> None:
                outbox.put(message)
                answers: list[Any] = []
                while len(answers) < len(calls):
                    answers += next(stream).answers
                failures = [it.failure for it in answers if it.HasField("failure")]
                if failures and any(calls):
                    sys.exit(f"a call has failed: {failures[0].message}")

            exchange()
            usage = self.usage(exchange)
            outbox.put(None)
        return {node: cpu_us / len(calls) for node, cpu_us in usage.items()}


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(grpc.RpcError):
            if condition():
                return
        time.sleep(0.02)
    sys.exit(f"waited in vain for {condition.__name__}")


def measure_ranges(cluster: Cluster, ranges: list[list[Node]]) -> dict[str, Times]:
    """A batch for one range gives the time of a call. One call for each range adds that of Raft."""
    leader, *followers = ranges[0]

    def costs(keys: list[bytes]) -> tuple[float, float, float, float]:
        put = cluster.cost(
            leader, [{"set": {"key": it, "value": VALUE}} for it in keys]
        )
        get = cluster.cost(leader, [{"get": {"key": it}} for it in keys])
        # Only one follower answers a read index.
        heartbeat = max(get[node] for node in followers)
        follower_put = statistics.mean(put[node] for node in followers)
        return get[leader], heartbeat, put[leader], follower_put

    get_us, _, leader_put_us, follower_put_us = costs(
        [key_in(0, it) for it in range(BATCH)]
    )
    led = [key_in(number) for number, nodes in enumerate(ranges) if nodes[0] == leader]
    times = {}
    for packets, keys in [("shared", led), ("lone", led[:1])]:
        read, heartbeat, write, append = costs(keys)
        times[packets] = {
            "get_us": get_us,
            "leader_put_us": leader_put_us,
            "follower_put_us": follower_put_us,
            "read_index_us": read - get_us,
            "heartbeat_us": heartbeat,
            "leader_entry_us": write - leader_put_us,
            "follower_entry_us": append - follower_put_us,
        }
    return times


def measure_timestamps(cluster: Cluster, coordinators: list[Node]) -> Times:
    """One node asks, one request at a time. Its gatherer is at one end of two calls for each."""
    asker = cluster.nodes[-1]
    # A call without a request costs only its way from the client and back.
    transport_us = cluster.cost(asker, [{}])[asker]
    usage = cluster.cost(asker, [{"get_read_version": {}}])
    ask_us = usage.pop(asker) - transport_us
    leader_us, *followers_us = (usage.pop(node) for node in coordinators)
    answer_us = max(usage.values()) / 2
    return {
        "ask_us": ask_us,
        "timestamp_us": answer_us,
        "coordinator_index_us": leader_us - answer_us,
        "coordinator_heartbeat_us": max(followers_us),
    }


def measure(cluster: Cluster) -> dict[str, Times]:
    for roles in ["proxy,controller,coordinator", "proxy,storage"]:
        for _ in range(REPLICAS):
            cluster.add(roles)
    for number in range(1, RANGES):
        cluster.split(key_in(number))
    _, _, *ranges = cluster.settle()
    times = measure_ranges(cluster, ranges)

    stores = [cluster.add("proxy,storage") for _ in range(21)]
    bystanders = [cluster.add("proxy") for _ in range(5)]
    # Pulses to former followers go on for some seconds.
    time.sleep(6)
    controllers, coordinators, *ranges = cluster.settle()
    nodes = len(cluster.nodes)
    idle_us = statistics.mean(cluster.idle[node] for node in bystanders)
    pairs = {(leader, node) for leader, *followers in ranges for node in followers}
    pulse_ends = sum(node in stores for pair in pairs for node in pair)
    pulsing_us = sum(cluster.idle[node] - idle_us for node in stores)
    controlling_us = cluster.idle[controllers[0]] - idle_us
    times["common"] = {
        # An upper bound for larger clusters, as a part of this time is constant.
        "gossip_us": idle_us / nodes,
        "pulse_us": pulsing_us / pulse_ends * PULSE_PERIOD_US / 1e6,
        "fetch_us": controlling_us / nodes * FETCH_PERIOD_US / 1e6,
        **measure_timestamps(cluster, coordinators),
    }
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="ferrokit-node, built with --profile dist")
    parser.add_argument(
        "--seconds", type=float, default=0.3, help="of one round of a load"
    )
    options = parser.parse_args()
    if not options.seconds > 0:
        parser.error("--seconds must be above 0")
    with contextlib.ExitStack() as stack:
        times = measure(Cluster(options.program, options.seconds, stack))
    for section in times.values():
        section.update({name: round(value, 1) for name, value in section.items()})
    print(json.dumps(times, indent=2))
    if any(value <= 0 for section in times.values() for value in section.values()):
        sys.exit("a time is not above 0: measure again on an idle machine")


if __name__ == "__main__":
    main()
