"""Runs the applications on a server, on `hybridlog`, `lsm` and `dash`, with a replica, and as a full cache."""

import contextlib
import random
from collections.abc import Sequence
from pathlib import Path

from harness.connection import Request
from harness.expectations import Refused, wait_until
from harness.server import Server, serving

from .applications import APPLICATIONS, CACHING, PREPARATION, Fields

SEED = 1
CLIENTS = 10
# The depths of pipelines. Most clients have none.
DEPTHS = [1, 1, 1, 1, 1, 1, 3, 8, 24, 60]
# The share of pipelines that repeat one command, as those of a bulk load do.
REPEATING_SHARE = 0.5
# The default engine gets the most.
ROUNDS_BY_ENGINE = {"hybridlog": 9000, "lsm": 2500, "dash": 2500}
ROUNDS_WITH_REPLICA = 1500
ROUNDS_OF_CACHE = 1500


def train(program: Path, work: Path) -> int:
    """Returns the number of requests. Each server ends in order, which writes its profile."""
    count = 0
    for engine, rounds in ROUNDS_BY_ENGINE.items():
        with serving(program, work / engine, "--engine", f"{engine}:./data") as server:
            count += run_applications(server, rounds)
    with (
        serving(program, work / "primary") as primary,
        serving(program, work / "replica", "--replicaof", primary.host, str(primary.port)) as replica,
    ):
        wait_until(lambda: replica.info("replication")["master_link_status"] == "up", "the replica follows")
        count += run_applications(primary, ROUNDS_WITH_REPLICA)
    with serving(program, work / "cache", "--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru") as cache:
        count += run_applications(cache, ROUNDS_OF_CACHE, CACHING)
    return count


def run_applications(server: Server, rounds: int, names: Sequence[str] = tuple(APPLICATIONS)) -> int:
    dice = random.Random(SEED)
    fields = Fields(dice)
    count = 0
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(server.connect()) for _ in range(CLIENTS)]
        clients[0].ask_all(PREPARATION)
        for _ in range(rounds):
            # All send before any reads, so that the server has several clients in a round.
            pipelines = draw_pipelines(dice, fields, APPLICATIONS[dice.choice(names)])
            for client, pipeline in zip(clients, pipelines, strict=True):
                client.send(pipeline)
            for client, pipeline in zip(clients, pipelines, strict=True):
                for _ in pipeline:
                    if isinstance(reply := client.read(), Refused):
                        raise reply
                count += len(pipeline)
    return count


def draw_pipelines(dice: random.Random, fields: Fields, weights: dict[str, float]) -> list[list[Request]]:
    """One for each client, all of one application."""
    depth = dice.choice(DEPTHS)
    is_repeating = dice.random() < REPEATING_SHARE
    templates = dice.choices(list(weights), list(weights.values()), k=1 if is_repeating else CLIENTS * depth)
    fields.begin_pipeline()
    return [
        [request for template in dice.choices(templates, k=depth) for request in fields.requests_of(template)]
        for _ in range(CLIENTS)
    ]
