"""No write gets past the other regions: no command, no file, and no move of slots."""

import shutil
import subprocess

from harness.connection import as_list
from harness.expectations import Refused, expect, wait_until
from harness.server import serving

from .requests import Maker, Template, templates
from .sites import Region
from .world import World, expect_everywhere, join, paused, sync, wait_until_equal, wait_until_settled

MERGED = ["string", "number", "hyperloglog", "list", "hash", "set", "zset", "geo", "stream", "document"]
FLUSHES = ["FLUSHALL", "FLUSHDB"]


def run_cases(world: World, region: Region, cases: list[tuple[str, Template]], port: int) -> set[str]:
    """Returns the commands that were refused for lack of a merge rule."""
    refused = set()
    with region.primary.connect() as connection:
        for key, template in cases:
            connection.send([Maker(world.dice, connection, key, f"{key}:other", port).request(template)])
            reply = connection.read()
            if isinstance(reply, Refused) and reply.code == "NOMERGE":
                refused.add(template.command)
    return refused


def every_command(world: World) -> None:
    """Each write command is refused or leaves two regions equal, when one runs it and when both do."""
    eu = world.single("eu")
    us = world.single("us")
    join(eu, us)
    port = world.enter_context(serving(world.program, world.work / "sink")).port
    known = [it for it in templates() if as_list(eu.ask("COMMAND", "INFO", it.command))[0]]
    # A flush would leave nothing to compare.
    known = [it for it in known if it.command not in FLUSHES]
    fillings: list[tuple[str, Template]] = []
    cases = []
    for number, template in enumerate(it for it in known if not it.is_filling):
        for family in world.dice.sample(MERGED, 3) if template.family == "any" else [template.family]:
            key = f"{family}:{number}:{template.command}"
            fillings += [(key, it) for it in known if it.family == family and it.is_filling]
            cases.append((key, template))
    refused = run_cases(world, eu, fillings, port)
    expect(refused.isdisjoint(it.command for _, it in fillings if it.family in MERGED), f"{refused} are refused")
    refused = run_cases(world, eu, cases, port)
    expect(refused >= {"SWAPDB", "ARSET"}, f"only {refused} are refused")
    wait_until_equal(eu, us)
    with paused(eu, us):
        run_cases(world, eu, cases, port)
        run_cases(world, us, cases, port)
    wait_until_equal(eu, us)
    eu.ask("FLUSHALL")
    sync(eu, us)
    expect_everywhere([eu, us], ["DBSIZE"], b"0")


def run_tool(world: World, *arguments: object) -> None:
    command = [str(world.program), *map(str, arguments)]
    done = subprocess.run(command, cwd=world.work, capture_output=True, text=True, check=False)
    expect(done.returncode == 0, f"{arguments[0]} fails: {done.stderr}")


def write_before_backup(eu: Region, us: Region) -> None:
    join(eu, us)
    eu.ask("SET", "deleted", 1)
    eu.ask("INCRBY", "counter", 5)
    eu.ask("RPUSH", "list", "a", "b")
    sync(eu, us)


def write_after_backup(us: Region) -> None:
    us.ask("DEL", "deleted")
    us.ask("INCR", "counter")
    us.ask("LPOP", "list")


def check_restored(eu: Region, us: Region) -> None:
    eu.ask("INCRBY", "counter", 10)
    eu.ask("ATTACH", "FORCE")
    wait_until_equal(eu, us)
    expect_everywhere([eu, us], ["GET", "deleted"], None)
    expect_everywhere([eu, us], ["GET", "counter"], b"16")
    expect_everywhere([eu, us], ["LRANGE", "list", 0, -1], [b"b"])


def rdb_backup(world: World) -> None:
    """A region that is restored from an RDB file revives no key, and counts no increment twice."""
    eu = world.single("eu")
    us = world.single("us")
    write_before_backup(eu, us)
    eu.primary.stop()
    data = eu.primary.directory / "data"
    run_tool(world, "export", "eu.rdb", "--engine", f"{world.engine}:{data}")
    write_after_backup(us)
    shutil.rmtree(data)
    run_tool(world, "import", "eu.rdb", "--engine", f"{world.engine}:{data}")
    eu.start()
    check_restored(eu, us)


def cluster_backup(world: World) -> None:
    """The same for a cluster that is restored into new servers."""
    old = world.cluster("eu", replicas=0)
    us = world.single("us")
    write_before_backup(old, us)
    run_tool(world, "cluster-backup", f"{old.primary.host}:{old.primary.port}", "backup")
    old.kill()
    write_after_backup(us)
    eu = world.cluster("eu", replicas=0)
    run_tool(world, "cluster-restore", f"{eu.primary.host}:{eu.primary.port}", "--from", "backup")
    eu.start()
    check_restored(eu, us)


def moved_shadows(world: World) -> None:
    """Tombstones, increments and the positions of a list move with their slot, and leave nothing behind."""
    eu = world.cluster("eu", replicas=0)
    us = world.single("us")
    join(eu, us)
    us.ask("SET", "{a}deleted", 1)
    us.ask("RPUSH", "{a}list", "a", "b", "c")
    sync(eu, us)
    source = eu.primary_of("a")
    with paused(us, eu):
        eu.ask("DEL", "{a}deleted")
        eu.ask("INCR", "{a}counter")
        us.ask("SET", "{a}counter", 10)
        us.ask("LREM", "{a}list", 1, "b")
        wait_until(lambda: eu.total("region_shadow_entries") == 3, "each key has a shadow")
        eu.move("a")
        wait_until(lambda: source.info("regions")["region_shadow_entries"] == "0", "the old owner has no shadow")
        wait_until(lambda: eu.total("region_shadow_entries") == 3, "the new owner has all shadows")
    wait_until_equal(eu, us)
    expect_everywhere([eu, us], ["MGET", "{a}deleted", "{a}counter"], [None, b"11"])
    expect_everywhere([eu, us], ["LRANGE", "{a}list", 0, -1], [b"a", b"c"])
    wait_until_settled(eu, us)


SCENARIOS = [every_command, cluster_backup, rdb_backup, moved_shadows]
