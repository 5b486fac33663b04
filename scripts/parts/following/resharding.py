"""Follows both nodes of a cluster while slots move between them."""

import contextlib

from harness.connection import as_bytes
from harness.expectations import wait_until
from harness.server import Server

from .follower import Trial
from .random_writes import send

# The hash tags of the keys, with their slots.
SLOTS = {"b": 3300, "c": 7365, "a": 15495}
WRITES = """
    APPEND @string x
    SET @expiring x EX 5000
    RPUSH @list a b
    SADD @set a 1
    ZINCRBY @zset 0.1 a
    HSET @hash a 1 b 2
    HEXPIRE @hash 5000 FIELDS 1 a
    XADD @stream * a 1
    XADD @stream IDMP producer one * a 1
    XGROUP CREATE @stream group 0
    XREADGROUP GROUP group consumer COUNT 1 STREAMS @stream >
    XGROUP CREATE @empty group 0 MKSTREAM
    SPUBLISH @channel x"""


def write(nodes: list[Server]) -> None:
    lines = [line.replace("@", f"{{{tag}}}") for tag in SLOTS for line in WRITES.strip().splitlines()]
    for node in nodes:
        send(node, [line.encode().split() for line in lines])


def id_of(node: Server) -> bytes:
    return as_bytes(node.ask("CLUSTER", "MYID"))


def move_by_keys(source: Server, target: Server, slot: int) -> None:
    target.ask("CLUSTER", "SETSLOT", slot, "IMPORTING", id_of(source))
    source.ask("CLUSTER", "SETSLOT", slot, "MIGRATING", id_of(target))
    keys = source.ask("CLUSTER", "GETKEYSINSLOT", slot, 100)
    assert isinstance(keys, list)
    source.ask("MIGRATE", "127.0.0.1", target.port, "", 0, 30000, "KEYS", *keys)
    for node in target, source:
        node.ask("CLUSTER", "SETSLOT", slot, "NODE", id_of(target))


def move_atomically(trial: Trial, source: Server, target: Server, slot: int) -> None:
    if trial.peer.format == "valkey":
        source.ask("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot - 500, slot + 500, "NODE", id_of(target))
    else:
        target.ask("CLUSTER", "MIGRATION", "IMPORT", slot - 500, slot + 500)

    def has_moved() -> bool:
        write([source, target])
        return source.ask("CLUSTER", "COUNTKEYSINSLOT", slot) == b"0"

    wait_until(has_moved, "the slots have moved")


def run(trial: Trial) -> None:
    with contextlib.ExitStack() as stack:
        options = ["--cluster-enabled", "yes", "--appendonly", "yes", "--appendfsync", "no"]
        nodes = [stack.enter_context(trial.real_server(*options)) for _ in range(2)]
        source, target = nodes
        source.ask("CLUSTER", "ADDSLOTSRANGE", 1, 16383)
        target.ask("CLUSTER", "ADDSLOTS", 0)
        source.ask("CLUSTER", "MEET", "127.0.0.1", target.port)
        wait_until(lambda: all(b"state:ok" in as_bytes(it.ask("CLUSTER", "INFO")) for it in nodes), "the cluster is up")
        write(nodes)
        followers = [stack.enter_context(trial.follower(node)) for node in nodes]

        def check(where: str) -> None:
            for follower in followers:
                follower.check(where)

        move_by_keys(source, target, SLOTS["b"])
        check("MIGRATE")
        if trial.peer.level > 7.2:
            move_atomically(trial, source, target, SLOTS["c"])
            check("an atomic migration")
            move_atomically(trial, target, source, SLOTS["c"])
            check("an atomic migration back")
        if trial.peer.format == "valkey":
            source.ask("CLUSTER", "FLUSHSLOT", SLOTS["a"])
            check("CLUSTER FLUSHSLOT")
        for node in nodes:
            trial.check_import("a resharded node", node)
