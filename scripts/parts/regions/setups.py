"""Regions with announced addresses, with an archive, and with data that does not fit."""

from harness.expectations import expect, wait_until
from harness.process import run
from harness.server import free_port, serving

from .members import send
from .roles import wait_for_state
from .world import World, expect_everywhere, join, sync, wait_until_equal, wait_until_settled

ANNOUNCED = "127.0.0.2"


def announced_addresses(world: World) -> None:
    """A region that nobody can dial finds a new primary and a shard at the addresses that they announce."""
    hidden = world.single("hidden", "--region-announce", f"{ANNOUNCED}:{free_port()}")
    pair = world.pair("pair")
    shards = world.cluster("shards", replicas=0)
    announcing = [pair.replica, shards.primaries()[1]]
    for server in announcing:
        server.stop()
        address = f"{ANNOUNCED}:{server.port}"
        server.options = [*server.options, "--bind", server.host, ANNOUNCED, "--region-announce", address]
        server.start()
    pair.start()
    shards.start()
    join(hidden, pair, shards)
    hidden.ask("SET", "key", 1)
    wait_until_equal(hidden, pair, shards)
    pair.fail_over()
    wait_until_equal(hidden, pair, shards)
    for server in announcing:
        expect(f"laddr={ANNOUNCED}:" in server.text("CLIENT", "LIST"), f"{server} was dialed at its own address")


def point_in_time(world: World) -> None:
    """A restored moment catches up as a region. As a plain server, it gives a deleted key back to all."""
    archive = str(world.work / "archive")
    eu = world.single("eu", "--engine", "lsm:data", "--archive-url", archive, "--archive-interval", "100")
    us = world.single("us")
    join(eu, us)
    send(eu, "SET deleted 1; INCR counter")
    wait_until(lambda: eu.primary.info("everything")["archive_newest_time"] != "0", "the archive has a checkpoint")
    eu.primary.stop()
    for name in "member", "plain":
        run(world.program, "restore", "--from", archive, "--to", "latest", "--engine", f"lsm:{world.work / name}")
    eu.start()
    send(eu, "DEL deleted; INCR counter")
    sync(eu, us)
    wait_until_settled(eu, us)
    eu.kill()
    eu.primary.options = [*eu.primary.options, "--engine", f"lsm:{world.work / 'member'}"]
    eu.start()
    eu.ask("INCR", "counter")
    eu.ask("ATTACH", "FORCE")
    wait_until_equal(eu, us)
    expect_everywhere([eu, us], ["MGET", "deleted", "counter"], [None, b"3"])
    with serving(world.program, world.work / "past", "--engine", "lsm:../plain", "--region", "no") as past:
        past.ask("MIGRATE", us.primary.host, us.primary.port, "deleted", 0, 50_000, "COPY", "REPLACE")
    sync(eu, us)
    expect_everywhere([eu, us], ["MGET", "deleted", "counter"], [b"1", b"3"])


def unfit_data(world: World) -> None:
    """A promoted replica with a value that has no merge rule stays a plain server, until that is deleted."""
    eu = world.single("eu")
    with serving(world.program, world.work / "plain", *world.options) as plain:
        plain.ask("ARSET", "unfit", 0, 1)
        eu.ask("REPLICAOF", plain.host, plain.port)
        wait_until(lambda: eu.ask("EXISTS", "unfit") == b"1", "it has the copy")
        eu.ask("REPLICAOF", "NO", "ONE")
    wait_for_state(eu.primary, "failed")
    expect("unfit" in eu.primary.info("regions")["region_last_error"], "the error does not name the key")
    send(eu, "SET meanwhile 1; DEL unfit")
    wait_for_state(eu.primary, "live")
    us = world.single("us")
    join(eu, us)
    expect_everywhere([eu, us], ["GET", "meanwhile"], b"1")


SCENARIOS = [announced_addresses, point_in_time, unfit_data]
