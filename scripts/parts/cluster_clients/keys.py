"""Keys of every type, and the check that a cluster has each of them once."""

import itertools
import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from harness.cluster import Cluster, Member, slot_of, tags
from harness.connection import Request, as_bytes, as_list
from harness.expectations import Failed, wait_until

from .common import is_ours

# In milliseconds, in the year 2096.
FAR_FUTURE = 4_000_000_000_000
ELEMENTS_PER_REQUEST = 500
KEYS_PER_PIPELINE = 200


@dataclass(frozen=True)
class Key:
    name: str
    writes: list[Request]
    # Each with the strings of its reply, in order.
    reads: list[tuple[Request, list[bytes]]]


def strings_of(reply: object) -> list[bytes]:
    if isinstance(reply, list):
        return [string for part in reply for string in strings_of(part)]
    return [b"(nil)" if reply is None else as_bytes(reply)]


def agrees(server: Member, request: Request, found: list[bytes], expected: list[bytes]) -> bool:
    """But for the order where a server may choose it."""
    if request[0] == "HGETALL":
        return len(found) == len(expected) and dict(zip(found[::2], found[1::2])) == dict(
            zip(expected[::2], expected[1::2])
        )
    if request[0] == "SMEMBERS":
        return sorted(found) == sorted(expected)
    # The MIGRATE of Redis and Valkey sends the time that is left, so each move adds a little.
    if request[0] == "PEXPIRETIME" and expected != [b"-1"] and not is_ours(server.program):
        return abs(int(found[0]) - int(expected[0])) < 1000
    return found == expected


def batches(command: str, name: str, words: Sequence[bytes]) -> list[Request]:
    starts = range(0, len(words), ELEMENTS_PER_REQUEST)
    return [(command, name, *words[start : start + ELEMENTS_PER_REQUEST]) for start in starts]


def string_key(name: str, value: bytes) -> Key:
    return Key(name, [("SET", name, value)], [(("GET", name), [value])])


def hash_key(name: str, elements: list[bytes], expiry: int) -> Key:
    """Its first field expires."""
    pairs = [word for element in elements for word in (element, element[::-1])]
    writes = [*batches("HSET", name, pairs), ("HPEXPIREAT", name, expiry, "FIELDS", 1, elements[0])]
    expiries: Request = ("HPEXPIRETIME", name, "FIELDS", 2, *elements[:2])
    return Key(name, writes, [(("HGETALL", name), pairs), (expiries, [b"%d" % expiry, b"-1"])])


def sorted_set_key(name: str, elements: list[bytes]) -> Key:
    scored = [(b"%d.5" % rank, element) for rank, element in enumerate(elements)]
    expected = [word for score, element in scored for word in (element, score)]
    writes = batches("ZADD", name, list(itertools.chain(*scored)))
    return Key(name, writes, [(("ZRANGE", name, 0, -1, "WITHSCORES"), expected)])


def stream_key(name: str, elements: list[bytes]) -> Key:
    """Its group has two pending entries."""
    entries = [(b"%d-1" % number, b"field", element) for number, element in enumerate(elements, 1)]
    writes: list[Request] = [("XADD", name, *entry) for entry in entries]
    writes.append(("XGROUP", "CREATE", name, "group", 0))
    writes.append(("XREADGROUP", "GROUP", "group", "reader", "COUNT", 2, "STREAMS", name, ">"))
    pending = [b"2", b"1-1", b"2-1", b"reader", b"2"]
    content = list(itertools.chain(*entries))
    return Key(name, writes, [(("XRANGE", name, "-", "+"), content), (("XPENDING", name, "group"), pending)])


def with_expiry(key: Key, chance: random.Random) -> Key:
    """Half of the keys get one. The others must stay without."""
    read = ("PEXPIRETIME", key.name)
    if chance.random() < 0.5:
        return Key(key.name, key.writes, [*key.reads, (read, [b"-1"])])
    expiry = FAR_FUTURE + chance.randrange(1 << 30)
    return Key(key.name, [*key.writes, ("PEXPIREAT", key.name, expiry)], [*key.reads, (read, [b"%d" % expiry])])


def of_every_type(slot: int, length: int, chance: random.Random) -> list[Key]:
    """With collections of so many elements."""
    prefix = f"{tags()[slot]}:{length}"
    elements = [b"%d:%b" % (number, chance.randbytes(chance.randrange(20))) for number in range(length)]
    queue = f"{prefix}:list"
    members = f"{prefix}:set"
    sketch = f"{prefix}:sketch"
    keys = [
        string_key(f"{prefix}:string", chance.randbytes(length * 100)),
        Key(queue, batches("RPUSH", queue, elements), [(("LRANGE", queue, 0, -1), elements)]),
        Key(members, batches("SADD", members, elements), [(("SMEMBERS", members), elements)]),
        Key(sketch, [("PFADD", sketch, "a", "b", "c")], [(("PFCOUNT", sketch), [b"3"])]),
        hash_key(f"{prefix}:hash", elements, FAR_FUTURE - chance.randrange(1 << 30)),
        sorted_set_key(f"{prefix}:zset", elements),
        # Each entry takes a request.
        stream_key(f"{prefix}:stream", elements[: max(2, length // 10)]),
    ]
    return [with_expiry(key, chance) for key in keys]


def without_tags(count: int, chance: random.Random) -> list[Key]:
    names = [f"plain:{number}:{chance.randrange(1 << 30)}" for number in range(count)]
    return [with_expiry(string_key(name, chance.randbytes(10)), chance) for name in names]


def by_owner(cluster: Cluster, keys: list[Key]) -> Iterator[tuple[Member, list[Key]]]:
    nodes = cluster.running()[0].nodes()
    for primary in cluster.primaries():
        yield primary, [key for key in keys if nodes[primary.id].owns(slot_of(key.name))]


def pipelines(keys: list[Key]) -> list[list[Key]]:
    return [keys[start : start + KEYS_PER_PIPELINE] for start in range(0, len(keys), KEYS_PER_PIPELINE)]


def write(cluster: Cluster, keys: list[Key]) -> None:
    for primary, owned in by_owner(cluster, keys):
        with primary.connect() as connection:
            for some in pipelines(owned):
                connection.ask_all([request for key in some for request in key.writes])


def check_server(server: Member, keys: list[Key]) -> None:
    """It has these keys and no others, so that none is lost or doubled."""
    # DBSIZE also counts the keys of slots that have left, until they are deleted.
    wait_until(lambda: int(server.text("DBSIZE")) == len(keys), f"{server} has {len(keys)} keys")
    names = sorted(as_bytes(name).decode() for name in as_list(server.ask("KEYS", "*")))
    expected_names = sorted(key.name for key in keys)
    if names != expected_names:
        raise Failed(f"{server} lists {len(names)} keys, and is wrong on {sorted({*names} ^ {*expected_names})[:10]}")
    with server.connect() as connection:
        connection.ask("READONLY")
        for some in pipelines(keys):
            reads = [read for key in some for read in key.reads]
            for (request, expected), reply in zip(reads, connection.ask_all([request for request, _ in reads])):
                if not agrees(server, request, strings_of(reply), expected):
                    raise Failed(f"{server} answers {request} with {str(reply)[:200]}, not {str(expected)[:200]}")


def await_replicas(primary: Member, count: int) -> None:
    # WAIT is for the writes of its own connection. This one follows all others, and changes no key.
    with primary.connect() as connection:
        for node in primary.nodes().values():
            if node.id == primary.id and node.slots:
                marker = tags()[node.slots[0].start]
                connection.ask_all([("SET", marker, 1), ("DEL", marker)])
        wait_until(lambda: int(as_bytes(connection.ask("WAIT", count, 1000))) >= count, f"{primary} is followed")


def check(cluster: Cluster, keys: list[Key]) -> None:
    """Each key is on the servers of its shard, and on no other."""
    shards = list(by_owner(cluster, keys))
    if sum(len(owned) for _, owned in shards) != len(keys):
        raise Failed("some slots have no owner, or two")
    for primary, owned in shards:
        replicas = cluster.replicas_of(primary)
        await_replicas(primary, len(replicas))
        for server in primary, *replicas:
            check_server(server, owned)
