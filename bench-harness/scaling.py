#!/usr/bin/env python3
"""Runs the model of a cluster at 3 to 100 nodes, or checks it against the calls of the real code.

docs/benchmarks/node.md describes the model. All times are in microseconds.
"""

import argparse
import json
import random
import statistics
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, fields
from functools import partial
from pathlib import Path
from typing import Any

from scaling_model import REPLICAS, Cluster, Inputs, Layout, Times, plan_layout

# By this share the model's calls may differ from the real ones.
TOLERANCE = 0.15


@dataclass(frozen=True)
class Load:
    ranges_per_node: int
    callers_per_node: int
    operations_per_node: int


@dataclass(frozen=True)
class Peak:
    seed: int
    rate: float
    p99_us: float
    mean_load: float
    coordinator_load: float
    busiest: str


def p99(latencies: list[float]) -> float:
    return sorted(latencies)[len(latencies) * 99 // 100]


def new_cluster(inputs: Inputs, load: Load, nodes: int, seed: int) -> Cluster:
    chance = random.Random(seed)
    layout = plan_layout(nodes, nodes * load.ranges_per_node, chance)
    return Cluster(inputs, layout, chance)


def find_peak(inputs: Inputs, load: Load, nodes: int, seed: int) -> Peak:
    cluster = new_cluster(inputs, load, nodes, seed)
    cluster.start_callers(nodes * load.callers_per_node)
    operations = nodes * load.operations_per_node
    # The queues need as long to form at the bottleneck.
    cluster.advance(operations)
    start = cluster.now
    for node in cluster.nodes:
        node.demand_us = 0.0
    latencies = cluster.advance(operations)
    elapsed_us = cluster.now - start
    busiest = max(cluster.nodes, key=lambda node: node.demand_us)
    # A rate at which a queue still grows cannot last.
    elapsed_us = max(elapsed_us, busiest.demand_us)
    coordinator = cluster.coordinator
    kind = "a gatherer" if busiest.gatherer is busiest else "a node without duties"
    if busiest in (coordinator.leader, coordinator.prompt):
        kind = "a node of the coordinator"
    return Peak(
        seed=seed,
        rate=len(latencies) / elapsed_us * 1e6,
        p99_us=p99(latencies),
        mean_load=statistics.mean(it.demand_us for it in cluster.nodes) / elapsed_us,
        coordinator_load=coordinator.leader.demand_us / elapsed_us,
        busiest=kind,
    )


def p99_at_half(inputs: Inputs, load: Load, nodes: int, peak: Peak) -> float:
    cluster = new_cluster(inputs, load, nodes, peak.seed)
    cluster.start_arrivals(peak.rate / 2)
    return p99(cluster.advance(nodes * load.operations_per_node))


def print_table(inputs: Inputs, load: Load, sizes: list[int], rounds: int) -> None:
    print(
        "nodes      ops/s  from linear (rings)  p99 ms  at half  mean CPU  coordinator  busiest"
    )
    rate_per_node = 0.0
    for nodes in sizes:
        with ProcessPoolExecutor() as pool:
            found = pool.map(partial(find_peak, inputs, load, nodes), range(rounds))
            peaks = sorted(found, key=lambda peak: peak.rate)
        median = peaks[rounds // 2]
        rate_per_node = rate_per_node or median.rate / nodes
        deviations = [peak.rate / (rate_per_node * nodes) - 1 for peak in peaks]
        print(
            f"{nodes:5} {median.rate:10,.0f} {deviations[rounds // 2]:+8.1%}"
            f" ({deviations[0]:+4.0%} {deviations[-1]:+4.0%}) {median.p99_us / 1000:7.1f}"
            f" {p99_at_half(inputs, load, nodes, median) / 1000:8.1f}"
            f" {median.mean_load:9.0%} {median.coordinator_load:12.0%}  {median.busiest}",
            flush=True,
        )


def check_calls(run: dict[str, Any]) -> bool:
    """Gives the model the layout and the load of a simulation, in which work takes no time."""
    layout = Layout(**run["layout"])
    cluster = Cluster(Inputs(Times(), **run["inputs"]), layout, random.Random(0))
    cluster.start_arrivals(run["rate"])
    while cluster.now < run["duration_us"]:
        cluster.step()

    def summarize(calls: list[Counter[str]]) -> Counter[str]:
        total: Counter[str] = sum(calls, Counter())
        total["raft of the coordinator"] = calls[layout.coordinator[0]]["raft"]
        return total

    real = summarize([Counter(calls) for calls in run["calls"]])
    modelled = summarize([node.calls for node in cluster.nodes])
    print(f"{'calls':24} {'code':>8} {'model':>8}")
    agree = True
    for service in sorted(real | modelled):
        # The model may leave out what is less than a call for each node.
        allowed = max(
            TOLERANCE * real[service], 0 if modelled[service] else layout.nodes
        )
        is_near = abs(real[service] - modelled[service]) <= allowed
        verdict = "" if is_near else "  differs"
        print(f"{service:24} {real[service]:8} {modelled[service]:8}{verdict}")
        agree &= is_near
    return agree


def json_file(path: str) -> Any:
    try:
        return json.loads(Path(path).read_text())
    except (OSError, ValueError) as error:
        raise argparse.ArgumentTypeError(str(error)) from error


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
    result.add_argument(
        "--times", type=json_file, help="the output of service_times.py"
    )
    result.add_argument(
        "--packets",
        choices=["shared", "lone"],
        default="shared",
        help="whether the calls of different ranges share packets (default: shared)",
    )
    result.add_argument(
        "--check", type=json_file, help="the calls that a simulation has counted"
    )
    for time in fields(Times):
        flag = "--" + time.name.replace("_", "-")
        result.add_argument(
            flag, type=positive_time, metavar="US", help="replaces this CPU time"
        )
    for name, parse, default, meaning in [
        ("--nodes", cluster_sizes, "3,5,10,20,50,100", "the sizes of the clusters"),
        ("--round-trip-us", positive_time, "200", "between any two machines"),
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


def service_times(options: argparse.Namespace) -> Times:
    measured = options.times or {}
    times = measured.get("common", {}) | measured.get(options.packets, {})
    names = [time.name for time in fields(Times)]
    times |= {name: vars(options)[name] for name in names if vars(options)[name]}
    missing = [name for name in names if times.get(name, 0) <= 0]
    if missing and (measured or not times):
        sys.exit(f"--times must give a time above 0 for {', '.join(missing)}")
    if missing:
        print(f"taken as 0: {', '.join(missing)}", file=sys.stderr)
    return Times(**times)


def main() -> None:
    options = parser().parse_args()
    if options.check is not None:
        sys.exit(0 if check_calls(options.check) else 1)
    times = service_times(options)
    inputs = Inputs(times, options.round_trip_us, options.read_share, options.cores)
    load = Load(
        options.ranges_per_node, options.callers_per_node, options.operations_per_node
    )
    print_table(inputs, load, options.nodes, options.rounds)


if __name__ == "__main__":
    main()
