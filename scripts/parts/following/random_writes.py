"""Follows a server under the random commands of scripts/redis-compare, and under all other writes."""

import itertools
import random
import re
import runpy

from harness.expectations import Failed, wait_until
from harness.project import ROOT
from harness.server import Server

from .follower import Command, Trial

COMPARE = runpy.run_path(str(ROOT / "scripts/redis-compare"))
# What that script cannot send, because it depends on the time or only one server has it.
MORE_FORMS = {
    "string": """
        (SET key text [NX|XX] [GET] [EX 5000|PX 20|PXAT 1]|SETEX key 5000 text|PSETEX key 20 text)
        ((SETNX|GETSET|APPEND|DELIFEQ) key text|(MSET|MSETNX) {key text}|SETRANGE key count text)
        ((INCR|DECR|GETDEL) key|(INCRBY|DECRBY) key signed|INCRBYFLOAT key 0.1)
        INCREX key [BYFLOAT 0.1|BYINT signed] [SATURATE] [UBOUND 5] [EX 5000|PX 20|PERSIST] [ENX]
        (GETEX key (EX 5000|PX 20|PXAT 1|PERSIST)|MSETEX <key text> [NX|XX] (EX 5000|PX 20|PXAT 1))
        (SETBIT key count 1|BITFIELD key OVERFLOW (SAT|FAIL) INCRBY I5 count signed)
        (PFADD (H1|H2) {member}|(PFCOUNT|PFMERGE) {H1|H2}|PFDEBUG (TODENSE|GETREG) H1|DEL H1)""",
    "hash": """
        (HEXPIRE key 5000|HPEXPIRE key (1|20)) [NX|XX|GT|LT] FIELDS <member>
        HSETEX key [NX|XX] [FNX|FXX] [EX 5000|PX (1|20)|KEEPTTL] FIELDS <member value>
        HGETEX key (EX 5000|PX 20) FIELDS <member>""",
    "geo": "GEOSEARCHSTORE target own_key BYPOLYGON (3|4 place) place place place [(ASC|DESC) COUNT count]",
    "stream": """
        XADD key [references] (IDMPAUTO consumer|IDMP consumer count) [trim] * member value
        (XCFGSET key IDMP-MAXSIZE count|XIDMPRECORD key consumer count id)
        XNACK key group (SILENT|FAIL|FATAL) IDS <id> [RETRYCOUNT count] [FORCE]
        XREADGROUP GROUP group consumer [COUNT count] CLAIM idle [NOACK] STREAMS key new""",
    # Redis 8.8 does not replicate a VADD of an element that exists.
    "vectors": """
        VADD own_key VALUES 3 score signed signed fresh [CAS] [EF 50] [SETATTR value] [M 16]
        VADD FLOATS VALUES 4 score score signed signed fresh NOQUANT M 4 [SETATTR value]
        VADD BITS VALUES 3 score signed signed fresh BIN M 5 [CAS]
        VADD REDUCED REDUCE 3 VALUES 5 score signed signed signed 1 fresh M 4 [SETATTR value]
        (VREM (own_key|FLOATS|BITS|REDUCED) index|VSETATTR (own_key|FLOATS|BITS|REDUCED) index value)""",
}
MORE_GENERIC_FORMS = """
    (EXPIRE key 5000|PEXPIRE target (-1|20)|EXPIREAT key 7000000000) [NX|XX|GT|LT]
    ((PUBLISH|SPUBLISH) channel value|SWAPDB 1 2|SCRIPT FLUSH|FUNCTION FLUSH)"""
SENT_BY_OTHER_PARTS = {"FLUSHALL", "FLUSHDB", "MIGRATE", "RESTORE", "RESTORE-ASKING", "TRIMSLOTS"}
# Only the files of Redis 8.8 hold all of these.
NEWEST_KINDS = ("array", "claim", "producer")
STEPS = 300


def joined(*forms: str) -> str:
    return "\n".join(form.strip() for form in forms if form)


TABLES = [COMPARE["FORMS"], COMPARE["NEWER_FORMS"], COMPARE["CHOOSING_FORMS"], MORE_FORMS]
FORMS = {kind: joined(*(table.get(kind, "") for table in TABLES)) for kind in set().union(*TABLES)}
GENERIC_FORMS = joined(COMPARE["GENERIC_FORMS"], MORE_GENERIC_FORMS)
BLOCKING_FORMS = COMPARE["BLOCKING_FORMS"]


def require_forms(server: Server) -> None:
    """Fails if a server has a write command that is never sent."""
    sent = set(re.findall(r"[A-Z_]+", joined(GENERIC_FORMS, *FORMS.values(), *BLOCKING_FORMS.values())))
    commands = server.ask("COMMAND")
    assert isinstance(commands, list)
    writes = {name.decode().upper() for name, _, flags, *_ in commands if b"write" in flags}
    if missing := writes - sent - SENT_BY_OTHER_PARTS:
        raise Failed(f"there is no form of {sorted(missing)}")


def commands_of_round(seed: int) -> list[Command]:
    """Consecutive seeds go through all types. A PING marks the middle."""
    dice = random.Random(seed)
    words = COMPARE["Words"](dice, FORMS)
    words.kind = sorted(FORMS)[seed % len(FORMS)]
    words.fresh = itertools.count().__next__
    words.size = min(words.size, 300)
    commands: list[Command] = [line.encode().split() for line in ["FLUSHALL", *COMPARE["OTHER_KEYS"]]]
    commands.append(words.make("CONFIG SET STREAM-NODE-MAX-ENTRIES (1|3|100)"))
    for step in range(STEPS):
        if step == STEPS // 2:
            commands.append([b"PING"])
        forms = GENERIC_FORMS if words.chance(0.05) else FORMS[words.kind]
        command = words.grow() if words.chance(0.2) else words.make(forms)
        if words.chance(0.05):
            commands.append([b"EVAL", COMPARE["SCRIPTS"][0], b"0", *command])
        elif words.chance(0.1):
            commands += [[b"MULTI"], command, words.make(BLOCKING_FORMS.get(words.kind, forms)), [b"EXEC"]]
        else:
            commands.append(command)
    return [command for command in commands if is_replicated_truly(command)]


def is_replicated_truly(command: Command) -> bool:
    """Redis 8.8 sends too low an id for such a trim, so its own replicas keep more entries, too."""
    return not ({b"MINID", b"~"} <= set(command) and {b"DELREF", b"ACKED"} & set(command))


def send(server: Server, commands: list[Command]) -> None:
    """Many of them are refused, which is no failure."""
    with server.connect() as connection:
        connection.send(commands)
        for _ in commands:
            connection.read()


def rewrite(server: Server) -> None:
    server.ask("BGREWRITEAOF")
    wait_until(lambda: server.info("persistence")["aof_rewrite_in_progress"] == "0", "the rewrite ends")


def run(trial: Trial, seeds: range) -> None:
    # Without the preamble, a rewrite describes all data by commands.
    options = ["--appendonly", "yes", "--appendfsync", "no", "--aof-use-rdb-preamble", "no"]
    with trial.real_server(*options) as primary, trial.follower(primary) as follower:
        require_forms(primary)
        for seed in seeds:
            where = f"--seed {seed} --rounds 1"
            commands = commands_of_round(seed)
            if seed // len(FORMS) % 2:
                # Every other round of a type goes on with the values that a full sync has brought.
                middle = commands.index([b"PING"])
                send(primary, commands[:middle])
                follower.check(where)
                follower.sync()
                commands = commands[middle:]
            send(primary, commands)
            follower.check(where)
            kind = sorted(FORMS)[seed % len(FORMS)]
            if kind in ("hash", "stream", *NEWEST_KINDS):
                rewrite(primary)
                trial.check_import(where, primary)
            if kind in NEWEST_KINDS and trial.peer.level >= 8.8:
                trial.check_files(where, primary)
