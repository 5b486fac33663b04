"""Regions whose servers change their roles, and whose slots move."""

import collections
import contextlib
import time
from collections.abc import Iterator

from harness.cluster import Member
from harness.expectations import expect, refused, wait_until
from harness.loads import repeating
from harness.process import run
from harness.server import Server

from .load import counting
from .operating import expect_error, restart
from .sites import Region, Shards, peers_of
from .world import World, expect_everywhere, join, sync, wait_until_equal, wait_until_online, wait_until_settled

FORWARDING = ("--cluster-forwarding", "yes")
KEYS = [f"counter:{number}" for number in range(40)]


@contextlib.contextmanager
def counting_in_many_slots(*regions: Region) -> Iterator[None]:
    """Increments counters through the first server of each region. In the end, each must be exact everywhere."""
    counts = collections.Counter[str]()

    def step() -> None:
        key = KEYS[counts.total() // len(regions) % len(KEYS)]
        for connection in connections:
            connection.ask("HINCRBY", key, "field", 1)
            counts[key] += 1
        time.sleep(0.005)

    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(region.servers[0].connect()) for region in regions]
        stack.enter_context(repeating(step))
        wait_until(lambda: len(counts) == len(KEYS), "all counters exist")
        yield
    wait_until_equal(*regions)
    for key, count in counts.items():
        expect_everywhere(regions, ["HGET", key, "field"], b"%d" % count)


def wait_for_state(server: Server, state: str) -> None:
    wait_until(lambda: server.info("regions")["region_state"] == state, f"{server} is {state}")


def planned_failovers(world: World) -> None:
    """A region is added by its replica, and changes its primary under load. A replica needs no --region."""
    eu = world.pair("eu")
    us = world.single("us")
    us.ask("REGION", "ADD", eu.replica.host, eu.replica.port)
    wait_until_online(eu, us)
    with refused("READONLY"):
        eu.replica.ask("REGION", "PAUSE", "us")
    restart(world, eu.replica, "--replicaof", eu.primary.host, str(eu.primary.port))
    with counting(us) as tally:
        for _ in range(3):
            wait_until(lambda: eu.ask("WAIT", 1, 100) == b"1", "the replica follows")
            with eu.primary.connect() as connection:
                connection.ask_all([["INCR", "counter"], ["FAILOVER"]])
            wait_for_state(eu.replica, "live")
            eu.servers.reverse()
            eu.ask("INCR", "counter")
            tally.advance()
            sync(eu, us)
        # This is what Sentinel sends. The write must not slip in before the region is open.
        eu.ask("WAIT", 1, 0)
        eu.primary.kill()
        eu.servers.reverse()
        with eu.primary.connect() as connection:
            kill = ["CLIENT", "KILL", "TYPE", "normal"]
            connection.ask_all([["MULTI"], ["REPLICAOF", "NO", "ONE"], kill, ["EXEC"], ["INCR", "counter"]])
    wait_until_equal(eu, us)
    expect_everywhere([eu, us], ["GET", "counter"], b"%d" % (tally.count + 7))
    expect(eu.primary.info("stats")["sync_full"] == "1", "a failover has needed a full sync")
    wait_until_settled(eu, us)


def wrong_primary(world: World) -> None:
    """A server that has copied another region by REPLICAOF takes no writes under its own name."""
    eu = world.single("eu")
    us = world.single("us")
    us.ask("SET", "key", "us")
    eu.ask("REPLICAOF", us.primary.host, us.primary.port)
    wait_until(lambda: eu.ask("GET", "key") == b"us", "it has the copy")
    eu.ask("REPLICAOF", "NO", "ONE")
    wait_for_state(eu.primary, "failed")
    expect_error(eu.primary, "region", "SET", "key", "eu")
    expect_error(eu.primary, "belongs to the region 'us'", "REGION", "LIST")


def add_member(world: World, region: Shards, *options: str) -> Member:
    [member] = world.servers(Member, 1, region.name, region.host, options)
    region.servers.append(member)
    region.cluster.members.append(member)
    member.start()
    wait_until(lambda: region.servers[0].ask("CLUSTER", "MEET", member.host, member.port), "the new server answers")
    region.cluster.wait_until_ready()
    return member


def move(region: Shards, first: int, last: int, target: Member) -> None:
    region.cluster.owner_of(first).ask("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first, last, "NODE", target.id)


def wait_for_moves(region: Shards) -> None:
    wait_until(region.is_at_rest, lambda: f"the slots have moved: {region.primary.ask('CLUSTER', 'GETSLOTMIGRATIONS')}")
    region.cluster.wait_until_ready()


def resharding(world: World) -> None:
    """Under load, a cluster gets a new shard, empties an old one, and fills that again."""
    eu = world.cluster("eu", *FORWARDING, replicas=0)
    us = world.single("us")
    join(eu, us)
    first, second = eu.cluster.members
    with counting_in_many_slots(eu, us):
        third = add_member(world, eu, "--region", "")
        move(eu, 0, 4000, third)
        wait_until(lambda: "--region" in str(first.ask("CLUSTER", "GETSLOTMIGRATIONS")), "a plain server gets no slots")
        restart(world, third, "--region", "eu")
        wait_for_moves(eu)
        move(eu, 8192, 16383, third)
        wait_for_moves(eu)
        goal = int(third.info("regions")["region_round"]) + 20
        wait_until(lambda: int(third.info("regions")["region_round"]) > goal, "the rounds go on without the empty shard")
        third.ask("REGION", "PAUSE", "us")
        time.sleep(0.5)
        move(eu, 8192, 12000, second)
        wait_for_moves(eu)
        first.ask("REGION", "RESUME", "us")
    wait_until_settled(eu, us)


def resharding_alone(world: World) -> None:
    """Slots move between shards whose rounds have drifted apart. Then two such clusters are linked."""
    regions = [world.cluster(name, *FORWARDING, replicas=0) for name in ("eu", "us")]
    eu = regions[0]
    first, second = eu.cluster.members
    for region in regions:
        with counting(region) as tally:
            tally.advance(100)
        region.ask("DEL", "counter")
    with counting_in_many_slots(eu):
        move(eu, 0, 4000, second)
        wait_for_moves(eu)
        move(eu, 12000, 16383, first)
        wait_for_moves(eu)
    regions[1].ask("SET", "of us", 1)
    join(*regions)
    wait_until_equal(*regions)

    def count_keys() -> int:
        return sum(int(primary.text("DBSIZE")) for primary in eu.primaries())

    # The source of a move counts its keys until it has deleted them.
    wait_until(lambda: count_keys() == len(KEYS) + 1, lambda: f"no key is lost or doubled: there are {count_keys()}")
    wait_until_settled(*regions)


def through_any_member(world: World) -> None:
    """A replica of a cluster passes REGION on to all shards, and waits for the writes that it has forwarded."""
    eu = world.cluster("eu", *FORWARDING)
    us = world.single("us")
    entry = eu.servers[-1]
    entry.ask("REGION", "ADD", us.primary.host, us.primary.port)
    wait_until_online(eu, us)
    entry.ask("REGION", "PAUSE", "us")
    with entry.connect() as connection:
        replies = connection.ask_all([["SET", "a", 1], ["SET", "b", 1], ["WAIT", 1, 0], ["REGION", "WAIT", 1, 200]])
        expect(replies[-2:] == [b"1", b"0"] and us.ask("DBSIZE") == b"0", f"the waits of a paused region give {replies}")
        entry.ask("REGION", "RESUME", "us")
        expect(connection.ask("REGION", "WAIT", 1, 0) == b"1" and us.ask("DBSIZE") == b"2", "the wait has ended too early")
        with counting_in_many_slots(eu, us):
            entry.ask("CLUSTER", "FAILOVER")
            wait_for_state(entry, "live")
            eu.cluster.wait_until_ready()
        connection.ask("SET", "b", 2)
        eu.primary_of("b").kill()
        expect(connection.ask("REGION", "WAIT", 1, 0) == b"0", "a write that may be lost is confirmed")
    wait_until(lambda: entry.ask("SET", "b", 3), "the shard has failed over")
    eu.start()
    wait_until_equal(eu, us)
    entry.ask("REGION", "REMOVE", "us")
    wait_until(lambda: not any(map(peers_of, [us.primary, *eu.primaries()])), "no server has a peer")


def rebuilt_cluster(world: World) -> None:
    """A replica leaves by CLUSTER RESET. Then a new cluster gets an older backup, and catches up."""
    old = world.cluster("eu", shards=1)
    us = world.single("us")
    join(old, us)
    for key in KEYS:
        old.ask("INCR", key)
    backup = world.work / "backup"
    run(world.program, "cluster-backup", str(old.primary), backup)
    expect_error(old.primary, "new servers", "CLUSTER", "RESTORESLOTS", "END")
    sync(old, us)
    leaver = old.servers[1]
    leaver.ask("CLUSTER", "RESET", "HARD")
    leaver.ask("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    wait_until(lambda: leaver.ask("SET", "of the leaver", 1), "the former replica takes writes")
    expect(leaver.ask("DBSIZE") == b"1" and not peers_of(leaver), "CLUSTER RESET has kept keys or peers")
    # Otherwise it would stand in for its region, like a server that has lost its disk.
    leaver.kill()
    old.kill()
    us.ask("DEL", *KEYS[2:])
    us.ask("INCR", KEYS[0])
    eu = world.cluster("eu", replicas=0)
    run(world.program, "cluster-restore", str(eu.primary), "--from", backup)
    eu.ask("ATTACH")
    wait_until_equal(eu, us)
    expect_everywhere([us], ["MGET", *KEYS[:3], "of the leaver"], [b"2", b"1", None, None])


SCENARIOS = [resharding, rebuilt_cluster, resharding_alone, through_any_member, planned_failovers, wrong_primary]
