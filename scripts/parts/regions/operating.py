"""What an operator sets up, watches and gets wrong."""

import contextlib
import os
import signal
import socket
import subprocess
import time
import urllib.request
from pathlib import Path

from harness.connection import Word
from harness.expectations import PATIENCE_SECS, Failed, Refused, expect, refused, wait_until
from harness.process import Process
from harness.project import ROOT
from harness.server import Server, free_port, serving

from .network import Host, Unavailable
from .sites import Single, peers_of
from .world import World, expect_everywhere, join, paused, sync, wait_until_equal, wait_until_online

CERTIFICATE = str(ROOT / "frontends/node/tests/fixtures/self-signed.pem")


def expect_error(server: Server, text: str, *request: Word) -> None:
    try:
        reply = server.ask(*request)
    except Refused as error:
        expect(text in str(error), f"{request} gives {error}, without {text!r}")
    else:
        raise Failed(f"{request} gives {reply!r} instead of an error")


def restart(world: World, server: Server, *options: str) -> None:
    server.stop()
    server.options = [*world.options, *options]
    server.start()


def expect_no_start(world: World, server: Server, text: str, *options: str) -> None:
    server.stop()
    server.options = [*world.options, *options]
    command = [str(server.program), *server.arguments()]
    ended = subprocess.run(command, cwd=server.directory, capture_output=True, text=True, timeout=PATIENCE_SECS, check=False)
    expect(ended.returncode == 1 and text in ended.stderr, f"a start with {options} ends with {ended.stderr}")


def wrong_starts(world: World) -> None:
    """A store keeps its region without the flag, refuses another one, and can become plain again."""
    eu = world.single("eu", "--region-prefixes", "s:")
    us = world.single("us")
    join(eu, us)
    server = eu.primary
    expect_no_start(world, server, "belongs to the region 'eu'", "--region", "asia")
    expect_no_start(world, server, "need the name", "--region-prefixes", "s:")
    expect_no_start(world, server, "final *", "--region", "eu", "--region-prefixes", "s:*")
    restart(world, server)
    eu.ask("MSET", "s:1", "shared", "other", "local")
    sync(eu, us)
    expect_everywhere([us], ["MGET", "s:1", "other"], [b"shared", None])
    expect_error(server, "NOMERGE", "SWAPDB", 0, 1)
    expect_error(server, "immutable", "CONFIG", "SET", "region", "asia")

    eu.ask("REGION", "REMOVE", "eu")
    wait_until(lambda: not peers_of(us.primary), "the other region knows of the removal")
    restart(world, server, "--region", "no")
    eu.ask("ARSET", "s:array", 0, "x")
    expect_no_start(world, server, "s:array", "--region", "asia")
    expect_no_start(world, server, "s:array", "--region", "asia", "--cluster-enabled", "yes")
    restart(world, server)
    expect_everywhere([eu], ["GET", "s:1"], b"shared")
    expect_error(server, "--region", "REGION", "LIST")
    expect_error(us.primary, "--region", "REGION", "ADD", server.host, server.port)
    eu.ask("FLUSHALL")


def wrong_commands(world: World) -> None:
    """Wrong addresses and names get an error, and change nothing."""
    eu = world.single("eu").primary
    twin = world.single("eu").primary
    expect_error(eu, "refused", "REGION", "ADD", eu.host, free_port())
    expect_error(eu, "invalid", "REGION", "ADD", eu.host, 70000)
    expect_error(eu, "itself", "REGION", "ADD", eu.host, eu.port)
    expect_error(eu, "same region name", "REGION", "ADD", twin.host, twin.port)
    for subcommand in "REMOVE", "PAUSE", "RESUME":
        expect_error(eu, "ERR", "REGION", subcommand, "mars")
    with eu.connect() as connection, contextlib.suppress(ConnectionResetError):
        connection.ask("REGION", "LINK")
        connection.send([["SET", "key", "value" * 100]])
        connection.replies.read()
    expect(eu.ask("REGION", "LIST") == [] and eu.ask("DBSIZE") == b"0", "a mistake has left a trace")
    with socket.create_server((eu.host, 0)) as silent, eu.connect() as adding:
        adding.send([["REGION", "ADD", *silent.getsockname()]])
        with silent.accept()[0]:
            began = time.monotonic()
            eu.stop()
            expect(time.monotonic() - began < 4, "REGION ADD has delayed the shutdown")


def beside_redis(world: World) -> None:
    """Redis can follow a region, but can neither lead nor join one."""
    installed = ROOT / "target/peers/redis-8.8/bin/redis-server"
    if not installed.exists():
        raise Unavailable(f"{installed} is missing")
    eu = world.single("eu")
    us = world.single("us")
    join(eu, us)
    with serving(installed, world.work / "redis", "--repl-diskless-sync-delay", "0") as redis:
        expect_error(eu.primary, "does not support", "REGION", "ADD", redis.host, redis.port)
        redis.ask("REPLICAOF", eu.primary.host, eu.primary.port)
        wait_until(lambda: "online" in eu.primary.info("replication").get("slave0", ""), "Redis follows")
        us.ask("INCR", "counter")
        wait_until(lambda: redis.ask("GET", "counter") == b"1", "Redis has the write of the other region")
        expect_error(eu.primary, "cannot lead a region", "FAILOVER")
        redis.ask("REPLICAOF", "NO", "ONE")
        eu.ask("REPLICAOF", redis.host, redis.port)
        wait_until(lambda: "region 'eu'" in eu.primary.info("replication").get("master_link_error", ""), "it refuses")
    eu.ask("REPLICAOF", "NO", "ONE")
    eu.ask("INCR", "counter")
    sync(eu, us)
    expect_everywhere([eu, us], ["GET", "counter"], b"2")


def logins_and_tls(world: World) -> None:
    """Links use TLS and a user that may only link, and end with that user. No log shows the password."""
    options = [word for name in ("cert", "key", "ca-cert") for word in (f"--tls-{name}-file", CERTIFICATE)]
    options += ["--audit-logfile", "audit", "--slowlog-log-slower-than", "0", "--region-user", "link", "--timeout", "2"]
    ports = {name: free_port() for name in ("eu", "us")}
    regions = [world.single(name, *options, "--tls-port", str(port)) for name, port in ports.items()]
    eu, us = regions
    add: list[Word] = ["REGION", "ADD", us.primary.host, ports["us"]]
    expect_error(eu.primary, "region-tls", *add)
    for region in regions:
        region.ask("CONFIG", "SET", "region-tls", "yes", "region-password", "sesame")
    expect_error(eu.primary, "region-password", *add)
    us.ask("ACL", "SETUSER", "link", "on", ">sesame")
    expect_error(eu.primary, "NOPERM", *add)
    for region in regions:
        region.ask("ACL", "SETUSER", "link", "on", ">sesame", "+region|link")
    eu.ask(*add)
    for region in regions:
        region.ask("SET", region.name, world.dice.randbytes(1 << 20))
    wait_until_equal(eu, us)
    for region in regions:
        region.ask("ACL", "DELUSER", "link")
    wait_until(lambda: "WRONGPASS" in str([it.ask("REGION", "LIST") for it in regions]), "the links are refused")
    audit = (us.primary.directory / "audit").read_text()
    expect("link" in audit.lower(), "the audit log lacks the link")
    expect("sesame" not in f"{audit}{us.primary.log.read_text()}{us.ask('SLOWLOG', 'GET', -1)}", "a log has the password")


def waiting(world: World) -> None:
    """REGION WAIT blocks only its client, and no transaction. Clients learn of the writes of other regions."""
    eu = world.single("eu")
    us = world.single("us")
    join(eu, us)
    with eu.primary.connect() as writer, us.primary.connect() as cache:
        cache.ask("CLIENT", "TRACKING", "ON", "BCAST", "REDIRECT", cache.text("CLIENT", "ID"))
        cache.ask("SUBSCRIBE", "__redis__:invalidate")
        with paused(eu, us):
            replies = writer.ask_all([["SET", "key", 1], ["MULTI"], ["REGION", "WAIT", 1, 0], ["EXEC"]])
            expect(replies[-1] == [b"0"], f"a transaction gives {replies}")
            expect_everywhere([eu], ["EVAL", "return redis.call('REGION', 'WAIT', 1, 0)", 0], b"0")
            writer.send([["REGION", "WAIT", 1, 0]])
            expect_everywhere([eu], ["REGION", "WAIT", 1, 100], b"0")
        expect(writer.read() == b"1", "the wait has ended too early")
        expect(cache.read() == [b"message", b"__redis__:invalidate", [b"key"]], "the cache is not invalidated")
        us.ask("CLIENT", "PAUSE", 60_000, "WRITE")
        eu.ask("SET", "key", 2)
        writer.send([["REGION", "WAIT", 1, 0]])
        expect_everywhere([eu], ["REGION", "WAIT", 1, 500], b"0")
        expect_everywhere([us], ["GET", "key"], b"1")
        eu.ask("REPLICAOF", eu.primary.host, free_port())
        expect(writer.read() != b"1", "a demotion has confirmed the write")
    us.ask("CLIENT", "UNPAUSE")
    eu.ask("REPLICAOF", "NO", "ONE")
    wait_until_equal(eu, us)


def watching(world: World) -> None:
    """Metrics show lag, conflicts and compression. Feeds have the writes of all regions, and tenants stay local."""
    address = f"127.0.0.1:{free_port()}"
    eu = world.single("eu", "--metrics-addr", address)
    us = world.single("us")
    join(eu, us)

    def metric(name: str) -> float:
        with urllib.request.urlopen(f"http://{address}/metrics") as page:
            samples = dict(line.rsplit(" ", 1) for line in page.read().decode().splitlines())
        return float(samples[f"ferrokit_region_{name}"])

    unsaved = int(us.primary.info("persistence")["rdb_changes_since_last_save"])
    eu.ask("SET", "key", "old")
    sync(eu, us)
    expect(int(us.primary.info("persistence")["rdb_changes_since_last_save"]) > unsaved, "no save is due for the write")
    us.ask("CDC.CREATE", "feed")
    with paused(eu, us):
        eu.ask("SET", "key", "eu")
        us.ask("SET", "key", "us")
        wait_until(lambda: metric('peer_lag_seconds{peer="us"}') > 0.2, "the lag shows")
    wait_until(lambda: metric("conflicts_total") > 0, "the conflict shows")
    for compression in "yes", "no":
        eu.ask("CONFIG", "SET", "region-compression", compression)
        before = metric("sent_bytes_total")
        eu.ask("SET", "long", compression * 50_000)
        sync(eu, us)
        sent = metric("sent_bytes_total") - before
        expect((sent < 50_000) == (compression == "yes"), f"{sent} bytes with region-compression {compression}")
    expect("long" in str(us.ask("XRANGE", "feed", "-", "+")), "the feed lacks a write of the other region")
    eu.ask("TENANT", "CREATE", "shop")
    eu.ask("ACL", "SETUSER", "shop", "on", ">pw", "~*", "+@all", "namespace:shop")
    with eu.primary.connect() as tenant:
        tenant.ask_all([["AUTH", "shop", "pw"], ["FLUSHALL"], ["SET", "private", 1]])
        expect("region_" not in tenant.text("INFO", "everything"), "a tenant sees the region")
        with refused("NOPERM"):
            tenant.ask("REGION", "LINK")
    sync(eu, us)
    expect_everywhere([us], ["EXISTS", "private"], b"0")
    expect_everywhere([eu], ["EXISTS", "feed"], b"0")
    expect(not metric("removed"), "a member counts as removed")
    us.ask("REGION", "REMOVE", "eu")
    wait_until(lambda: metric("removed"), "the removal shows")
    expect(eu.primary.info("regions")["region_state"] == "removed", "INFO does not show the removal")


def without_room(world: World) -> None:
    """The writes of other regions pass maxmemory, and wait for a full disk, also over a restart."""
    if subprocess.run(["unshare", "-m", "true"], check=False).returncode != 0:
        raise Unavailable("there are no mount namespaces")
    disk = world.work / "disk"
    disk.mkdir()
    # This process keeps the small disk while the server restarts.
    mount = 'mount -t tmpfs -o size=200m small "$0" && echo mounted && exec sleep infinity'
    keeper = Process(["unshare", "-m", "sh", "-c", mount, disk], world.work / "disk.log")
    world.callback(keeper.kill)
    keeper.wait_for_output("mounted")
    host = Host("127.0.0.1", ("nsenter", "-m", "-t", str(keeper.pid), "--wd=."))
    options = ["--engine", f"hybridlog:{disk}/data", "--maxmemory", "1"]
    eu = world.single("eu")
    us = world.started(Single("us", host, world.servers(Server, 1, "us", host, options)))
    join(eu, us)
    expect_error(us.primary, "OOM", "INCR", "counter")
    eu.ask("INCR", "counter")
    sync(eu, us)
    ballast = Path(f"/proc/{keeper.pid}/root{disk}/ballast")
    with ballast.open("wb", buffering=0) as file, contextlib.suppress(OSError):
        while True:
            file.write(bytes(1 << 20))

    def is_stuck() -> bool:
        eu.ask("SET", f"long:{eu.primary.text('INCR', 'counter')}", world.dice.randbytes(1 << 20))
        return eu.ask("REGION", "WAIT", 1, 1000) == b"0" and "space" in us.primary.info("regions")["region_last_error"]

    wait_until(is_stuck, "the full disk shows", pause=0)
    us.kill()
    us.start()
    expect(us.ask("GET", "counter"), "the server has lost a key on the full disk")
    ballast.unlink()
    wait_until_equal(eu, us)


def frozen_peer(world: World) -> None:
    """A region that takes no bytes delays neither writes nor a shutdown."""
    eu = world.single("eu")
    us = world.single("us")
    join(eu, us)
    os.kill(us.primary.pid, signal.SIGSTOP)
    for number in range(12):
        eu.ask("SET", number, world.dice.randbytes(1 << 20))
    began = time.monotonic()
    eu.primary.stop()
    expect(time.monotonic() - began < 4, "the link has delayed the shutdown")
    os.kill(us.primary.pid, signal.SIGCONT)
    eu.start()
    wait_until_online(eu, us)
    sync(eu, us)
    expect_everywhere([eu, us], ["DBSIZE"], b"12")


SCENARIOS = [without_room, wrong_starts, wrong_commands, beside_redis, logins_and_tls, waiting, watching, frozen_peer]
