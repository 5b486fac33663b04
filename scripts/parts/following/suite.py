"""Records what a server sends its replicas while its own test suite runs, and replays that.

The tests delete their keys all the time, so a comparison at the end would see little. A replay can
stop anywhere. It feeds a real replica, which passes the same bytes on to our server.
"""

import contextlib
import os
import shutil
import socket
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from harness.expectations import PATIENCE_SECS, Failed, wait_until
from harness.process import ENVIRONMENT
from harness.project import ROOT
from harness.server import Server

from .follower import Command, Trial

# The units that write, as far as a version has them.
UNITS = [
    *(f"type/{name}" for name in ["string", "incr", "hash", "hash-field-expire", "list", "set", "zset"]),
    *["type/stream", "type/stream-cgroups", "hashexpire", "expire", "keyspace", "bitops", "bitfield", "geo"],
    *["hyperloglog", "sort", "dump", "multi", "scripting", "functions", "pubsub", "pubsubshard", "other"],
]
UNIT_SECS = 600
# No test may end the server, or point it at another one.
RULES = ["-replicaof", "-slaveof", "-migrate", "-failover", "-shutdown"]
# Tests that are left out, because they
# - run for minutes, or leave the server without an answer;
# - store what our server refuses on purpose: very long keys, and invalid payloads;
# - mislead the real replica in a replay, since it heeds its own clock for producers and for HPERSIST.
SKIPPED = Path(__file__).with_name("skipped.txt")
DELETING = {b"DEL", b"UNLINK", b"FLUSHDB", b"FLUSHALL"}
COMPARISONS_MAX = 40
EMPTY_RDB = b"REDIS0009\xff" + bytes(8)


@contextlib.contextmanager
def recording(server: Server, file: Path) -> Iterator[None]:
    """Writes the commands that an empty server sends to a replica into a file."""
    with socket.create_connection(("127.0.0.1", server.port)) as link, file.open("wb") as output:
        link.sendall(b"SYNC\r\n")
        stream = link.makefile("rb")
        header = next(line for line in stream if line.strip())
        stream.read(int(header[1:]))
        copier = threading.Thread(target=shutil.copyfileobj, args=(stream, output))
        copier.start()
        try:
            yield
        finally:
            server.kill()
            copier.join()


def record(trial: Trial, source: Path, unit: str, file: Path) -> None:
    unfinished = file.with_suffix(".unfinished")
    log = file.with_suffix(".log")
    with trial.real_server("--enable-debug-command", "yes") as server, recording(server, unfinished):
        server.ask("ACL", "SETUSER", "default", *RULES)
        driver = ["tclsh", str(ROOT / "scripts/redis-suite.tcl")]
        command = [*driver, f"unit/{unit}", str(SKIPPED), os.devnull, "load", str(server.port)]
        variables = ENVIRONMENT | {"VALKEY_BIN_DIR": str(trial.theirs.parent)}
        with log.open("w") as output, contextlib.suppress(subprocess.TimeoutExpired):
            subprocess.run(
                command, cwd=source, env=variables, stdout=output, stderr=output, timeout=UNIT_SECS, check=False
            )
    events = log.read_bytes()
    if b"@testing" not in events:
        raise Failed(f"no test of {unit} has run; see {log}")
    unfinished.rename(file)
    remark = "" if b"@done" in events else f"; the unit was cut short, see {log}"
    print(f"{trial.peer.name}: recorded {events.count(b'@testing')} tests of {unit}{remark}", flush=True)


def commands_in(stream: BinaryIO) -> Iterator[Command]:
    """Ends before a command that is cut off."""
    with contextlib.suppress(ValueError):
        while header := stream.readline():
            words = [stream.read(int(stream.readline()[1:]) + 2) for _ in range(int(header[1:]))]
            if words[-1].endswith(b"\r\n"):
                yield [word[:-2] for word in words]


def stops_in(file: Path) -> list[int]:
    """The offsets at which to compare: before deletions, and at the end."""
    stops = []
    offset = 0
    is_queueing = False
    has_news = False
    with file.open("rb") as stream:
        for command in commands_in(stream):
            name = command[0].upper()
            if name in DELETING and has_news and not is_queueing:
                stops.append(offset)
            has_news = name not in DELETING
            is_queueing = name == b"MULTI" or (is_queueing and name != b"EXEC")
            if not is_queueing:
                offset = stream.tell()
    return [*stops[:: len(stops) // COMPARISONS_MAX + 1], offset]


def lead(replica: Server) -> socket.socket:
    """Becomes the primary of a server. Returns the link, which is ready for commands."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(PATIENCE_SECS)
        replica.ask("REPLICAOF", "127.0.0.1", listener.getsockname()[1])
        link, _ = listener.accept()
    for command in commands_in(link.makefile("rb")):
        if command[0] == b"PSYNC":
            break
        link.sendall(b"+OK\r\n")
    link.sendall(b"+FULLRESYNC %b 0\r\n$%d\r\n%b" % (b"a" * 40, len(EMPTY_RDB), EMPTY_RDB))
    wait_until(lambda: replica.info()["master_link_status"] == "up", "the real replica is linked")
    return link


def replay(trial: Trial, file: Path) -> None:
    with (
        trial.real_server() as replica,
        lead(replica) as link,
        trial.follower(replica) as follower,
        file.open("rb") as stream,
    ):
        for stop in stops_in(file):
            link.sendall(stream.read(stop - stream.tell()))
            wait_until(lambda: int(replica.info()["master_repl_offset"]) == stream.tell(), "the real replica has all")
            follower.check(f"{file.name} before offset {stop}")


def run(trial: Trial, source: Path, recordings: Path, units: list[str]) -> None:
    recordings.mkdir(parents=True, exist_ok=True)
    for unit in units:
        file = recordings / f"{Path(unit).name}.aof"
        if not file.exists() and (source / f"tests/unit/{unit}.tcl").exists():
            record(trial, source, unit, file)
        if file.exists():
            replay(trial, file)
