"""Reads all keys of a region, and compares regions."""

import json
from collections.abc import Sequence
from dataclasses import dataclass

from harness.connection import Connection, Request, as_bytes, as_list
from harness.server import Server

from .sites import Region

# The command that reads each type, without its key.
READS: dict[str, Request] = {
    "none": ["EXISTS"],
    "string": ["GET"],
    "hash": ["HGETALL"],
    "set": ["SMEMBERS"],
    "zset": ["ZRANGE", 0, -1, "WITHSCORES"],
    "list": ["LRANGE", 0, -1],
    "stream": ["XRANGE", "-", "+"],
    "ReJSON-RL": ["JSON.GET"],
}
BATCH = 500


@dataclass(frozen=True)
class Content:
    type: str
    deadline: int
    value: object


def comparable(connection: Connection, key: str, kind: str, reply: object) -> object:
    """Leaves out what may differ: the order of fields and members, and the encoding of a HyperLogLog."""
    if kind == "set":
        return sorted(map(as_bytes, as_list(reply)))
    if kind == "hash":
        words = list(map(as_bytes, as_list(reply)))
        return dict(sorted(zip(words[::2], words[1::2], strict=True)))
    if kind == "ReJSON-RL" and reply:
        return json.dumps(json.loads(as_bytes(reply)), sort_keys=True)
    if isinstance(reply, bytes) and reply.startswith(b"HYLL"):
        return ("HyperLogLog", connection.ask("PFCOUNT", key))
    return reply


def read(connection: Connection, keys: list[str]) -> dict[str, Content]:
    kinds = [as_bytes(kind).decode() for kind in connection.ask_all([["TYPE", key] for key in keys])]
    deadlines = connection.ask_all([["PEXPIRETIME", key] for key in keys])
    values = connection.ask_all(
        [[READS[kind][0], key, *READS[kind][1:]] for key, kind in zip(keys, kinds, strict=True)]
    )
    return {
        key: Content(kind, int(as_bytes(deadline)), comparable(connection, key, kind, value))
        for key, kind, deadline, value in zip(keys, kinds, deadlines, values, strict=True)
    }


def contents(servers: Sequence[Server], pattern: str = "*") -> dict[str, Content]:
    """Of database 0."""
    found: dict[str, Content] = {}
    for server in servers:
        with server.connect() as connection:
            if server.info("cluster")["cluster_enabled"] == "1":
                connection.ask("READONLY")
            keys = [as_bytes(key).decode() for key in as_list(connection.ask("KEYS", pattern))]
            for start in range(0, len(keys), BATCH):
                found |= read(connection, keys[start : start + BATCH])
    return found


def differences(regions: Sequence[Region], pattern: str = "*") -> str:
    """Describes the first keys that differ between the regions or their replicas. Empty if all are equal."""
    copies = {}
    for region in regions:
        primaries = region.primaries()
        replicas = [server for server in region.servers if server.process and server not in primaries]
        copies[region.name] = contents(primaries, pattern)
        if len(replicas) == len(primaries):
            copies[f"{region} (replicas)"] = contents(replicas, pattern)
    first = copies[regions[0].name]
    keys = sorted({key for copy in copies.values() for key in copy})
    unequal = [key for key in keys if any(copy.get(key) != first.get(key) for copy in copies.values())]
    lines = [f"\n  {key} in {name}: {copy.get(key)!s:.600}" for key in unequal[:8] for name, copy in copies.items()]
    return f"{len(unequal)} of {len(keys)} keys differ{''.join(lines)}" if unequal else ""
