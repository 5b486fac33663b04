"""`cli` without a terminal."""

import subprocess

from harness.cluster import formed, slot_of
from harness.expectations import PATIENCE_SECS, expect, passed

from .common import HOSTILE, Bench, expect_run

COMMANDS = rb"""
FLUSHALL
SET "a b" "\x00\xff\n\t\"\\ \a\b"
GET 'a b'
GET missing
RPUSH list 1 2 3 4 5 6 7 8 9 10 'it\'s' ""
LRANGE list 0 -1
LRANGE missing 0 -1
HSET hash a 1 b 2
HGETALL hash
HGETALL missing
SADD set 1 2
SMEMBERS set
SMEMBERS missing
ZADD ranks 1.5 a inf b
ZRANGE ranks 0 -1 WITHSCORES
XADD stream 1-1 f v
XADD stream 2-1 f v g w
XREAD STREAMS stream 0
XREAD COUNT 1 STREAMS stream 0
EVAL "redis.setresp(3) return {true, false, {double=0.5}, {map={a={1}}}, {map={b={map={c=1}}}}}" 0
MULTI
INCR counter
MGET counter missing
EXEC
"""


def check_formats(bench: Bench) -> None:
    with bench.serving(bench.redis) as server:
        for options in (["-2", "--raw"], ["-3", "--raw"], ["-2", "--no-raw"], ["-3", "--no-raw"]):
            arguments = ["-p", str(server.port), *options]
            reference = [str(bench.redis.with_name("redis-cli")), *arguments]
            expected = subprocess.check_output(
                reference, input=COMMANDS, env=bench.environment(), timeout=PATIENCE_SECS
            )
            expect_run(bench.run("cli", *arguments, stdin=COMMANDS), 0, expected)
    passed("cli prints what redis-cli prints, in both protocols and both formats")


def check_scripts(bench: Bench) -> None:
    with bench.serving(bench.ours) as server:
        cli = ("cli", "-p", str(server.port))
        expect_run(bench.run(*cli, "-x", "SET", "key", stdin=HOSTILE + b"\n"), 0, b"OK\n")
        expect_run(bench.run(*cli, "GET", "key"), 0, HOSTILE + b"\n\n")
        expect_run(bench.run(*cli, "ECHO", "--help"), 0, b"--help\n")
        expect_run(bench.run(*cli, "INCR", "key"), 1, complaint="ERR value is not an integer")
        lines = b"ECHO a\r\n\nINCR key\nECHO b"
        expect_run(bench.run(*cli, stdin=lines), 1, b"a\nb\n", "ERR value")
        expect_run(bench.run(*cli, "-e", stdin=lines), 1, b"a\n", "ERR value")
        expect_run(bench.run(*cli, stdin=b"ECHO a\nECHO 'b\nECHO c"), 2, b"a\n", "line 2: a quote is not closed")
        expect(bench.run(*cli, stdin=b"MULTI\nINCR key\nEXEC").returncode == 1, "an error within EXEC is no failure")
        expect_run(bench.run(*cli, "--scan"), 2, complaint="there is no option --scan")
        for tool in ("cli", "top"):
            expect(b"--cacert FILE" in bench.run(tool, "--help").stdout, f"{tool} has no help")
        expect(not (bench.work / ".ferrokit_history").exists(), "a script has written a history")
        expect_run(bench.run(*cli, "SHUTDOWN"), 0)
        expect(server.process and server.process.wait(PATIENCE_SECS) == 0, "the server has not ended in order")
        server.kill()
        expect_run(bench.run(*cli, "PING"), 1, complaint=f"cannot connect to {server}: connection refused")
    passed("cli takes commands from arguments and lines, and tells the outcome by its exit code")


def check_redirects(bench: Bench) -> None:
    with formed(bench.redis, bench.folder(), shards=2, replicas=0) as cluster:
        slot = slot_of("key")
        owner = cluster.owner_of(slot)
        (other,) = (member for member in cluster.members if member is not owner)
        expect_run(bench.run("cli", "-p", other.port, "SET", "key", 1), 1, complaint=f"MOVED {slot} {owner}")
        expect_run(bench.run("cli", "-c", "-p", other.port, "SET", "key", 1), 0, b"OK\n")
        transaction = bench.run("cli", "-c", "-p", other.port, stdin=b"MULTI\nSET key 2\nEXEC")
        expect_run(transaction, 1, b"OK\n", "EXECABORT")
        other.ask("CLUSTER", "SETSLOT", slot, "IMPORTING", owner.id)
        owner.ask("CLUSTER", "SETSLOT", slot, "MIGRATING", other.id)
        owner.ask("MIGRATE", other.host, other.port, "key", 0, PATIENCE_SECS * 1000)
        with bench.window("cli", "-c", "-p", owner.port) as window:
            window.shows(f"{owner}>")
            window.write("get key\r")
            window.shows(f'-> Redirected to slot [{slot}] located at {other}\n"1"\n{other}>')
    passed("with -c, cli follows MOVED and ASK, but not out of a transaction")
