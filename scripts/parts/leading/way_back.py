"""The procedures of docs/migration.md that lead back to Redis, while a client writes."""

import random

from harness.expectations import Refused, expect, wait_until
from harness.loads import loaded, repeating
from harness.manual import Procedures
from harness.project import ROOT
from harness.sample_data import fill_server
from harness.server import Server

from ..following.follower import Follower, Trial
from .replica import Replica, our_primary, wait_for

MIGRATION = ROOT / "docs/migration.md"


class Writer:
    """Counts at one server, and at the next one when that has become a replica."""

    def __init__(self, *servers: Server) -> None:
        self.servers = list(servers)
        self.acknowledged = 0

    def step(self) -> None:
        try:
            self.servers[0].ask("INCR", "acknowledged")
        except Refused as refusal:
            expect(refusal.code == "READONLY", f"a write has got {refusal}")
            self.servers.reverse()
        else:
            self.acknowledged += 1


def run(trial: Trial, engine: str, dice: random.Random) -> None:
    level = trial.peer.level
    with our_primary(trial, engine) as ours, trial.real_server("--enable-debug-command", "yes") as theirs:
        manual = Procedures(trial.ours, trial.theirs, trial.peer, ours.directory)
        ports = {6379: theirs.port, 7000: ours.port}
        fill_server(ours, level)
        ours.ask("CDC.CREATE", "bypassed-feed", "PREFIX", "bypassed:")
        ours.ask("PIPELINE.CREATE", "copy", "FROM", "bypassed-feed", "TO", "STREAM", "copied-feed")
        with loaded(ours, dice, level):
            manual.follow(MIGRATION, "Keep a way back", ports)
        replica = Replica(trial, ours, theirs)
        replica.wait_until_linked()
        replica.check("on the way back")
        writer = Writer(ours, theirs)
        with repeating(writer.step):
            manual.follow(MIGRATION, "Go back", ports)
            with loaded(theirs, dice, level):
                wait_for(ours, "master_link_status", "up")
        counted = int(theirs.text("INCRBY", "acknowledged", 0))
        expect(counted == writer.acknowledged, f"{writer.acknowledged} writes were acknowledged, and {counted} kept")
        expect(theirs.info()["sync_full"] == "0", "the failover has needed a full sync")
        Follower(trial, theirs, ours).check("after the way back")
        # The feed and its pipeline must also outlast a full sync.
        theirs.ask("DEBUG", "CHANGE-REPL-ID")
        theirs.ask("CLIENT", "KILL", "TYPE", "replica")
        theirs.ask("SET", "bypassed:key", 1)
        wait_until(lambda: ours.ask("EXISTS", "bypassed:key") == b"1", "the write reaches us")
        expect(theirs.info()["sync_full"] == "1", "there was no full sync")
        ours.ask("REPLICAOF", "NO", "ONE")
        wait_until(lambda: "bypassed:key" in str(ours.ask("XRANGE", "copied-feed", "-", "+")), "the feed lists the key")
