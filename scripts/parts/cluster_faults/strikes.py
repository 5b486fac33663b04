"""The faults. Each begins during a move. The caller mends the network and starts the dead servers afterwards."""

import os
import random
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from harness.cluster import Member
from harness.expectations import wait_until

from . import network
from .world import NODE_TIMEOUT_SECS, World

FAILOVER_SECS_MAX = 10 * NODE_TIMEOUT_SECS
STATE = "nodes.conf.d"


@dataclass
class Scene:
    world: World
    chance: random.Random
    source: Member
    target: Member

    def either(self) -> Member:
        return self.chance.choice([self.source, self.target])

    def announce(self, what: str, *members: Member) -> None:
        roles = {self.source: " (source)", self.target: " (target)"}
        self.world.say(f"  {what} {', '.join(str(member) + roles.get(member, '') for member in members)}")

    def kill(self, *members: Member) -> None:
        self.announce("kill -9", *members)
        for member in members:
            member.check_alive()
            os.kill(member.pid, signal.SIGKILL)
        for member in members:
            member.kill()

    def copy_directory(self, member: Member) -> Path:
        """Like a snapshot of its volume. Clients then write on."""
        copy = member.directory.with_name("snapshot")
        os.kill(member.pid, signal.SIGSTOP)
        try:
            os.waitpid(member.pid, os.WUNTRACED)
            subprocess.run(["cp", "-a", member.directory, copy], check=True)
        finally:
            os.kill(member.pid, signal.SIGCONT)
        self.hold(0.3, 0.6)
        members = self.world.cluster.members
        wait_until(lambda: all(other.is_ready() for other in members), "the cluster is whole", FAILOVER_SECS_MAX)
        return copy

    def start_on(self, member: Member, copy: Path) -> None:
        """The store is that of the copy, or empty. The state of the cluster is that of the copy, or the current one."""
        kind = self.chance.choice(["an older directory", "an older store", "an empty store"])
        self.announce(f"{kind} for", member)
        if kind == "an empty store":
            shutil.rmtree(copy)
            copy.mkdir()
        if kind != "an older directory" and (member.directory / STATE).exists():
            shutil.rmtree(copy / STATE, ignore_errors=True)
            (member.directory / STATE).rename(copy / STATE)
        member.log.replace(copy / member.log.name)
        shutil.rmtree(member.directory)
        copy.rename(member.directory)
        member.start()

    def hold(self, least: float, most: float) -> None:
        """In multiples of the timeout."""
        time.sleep(self.chance.uniform(least, most) * NODE_TIMEOUT_SECS)

    def await_successor(self, primary: Member) -> None:
        began = time.monotonic()
        shard = self.world.shard_of(primary)
        what = f"a replica has taken over from {primary}"
        wait_until(lambda: self.world.primary_of(shard) is not primary, what, FAILOVER_SECS_MAX, pause=0.01)
        self.world.say(f"  {self.world.primary_of(shard)} has taken over after {time.monotonic() - began:.1f} s")
        # The time in which a second owner would show.
        self.hold(0.15, 0.3)


def kill_source(scene: Scene) -> None:
    scene.kill(scene.source)
    scene.await_successor(scene.source)


def kill_target(scene: Scene) -> None:
    scene.kill(scene.target)
    scene.await_successor(scene.target)


def restart_primary(scene: Scene) -> None:
    """It returns before the timeout, or just when its replica takes over."""
    scene.kill(scene.either())
    scene.hold(0, 1.1)


def kill_replica(scene: Scene) -> None:
    scene.kill(scene.chance.choice(scene.world.partners_of(scene.either())))
    scene.hold(0, 1.5)


def kill_several(scene: Scene) -> None:
    shard = scene.world.members_of(scene.world.shard_of(scene.either()))
    scene.kill(*scene.chance.choice([[scene.source, scene.target], shard, scene.world.cluster.members]))
    scene.hold(0, 1.5)


def pause_primary(scene: Scene) -> None:
    primary = scene.either()
    scene.announce("SIGSTOP", primary)
    os.kill(primary.pid, signal.SIGSTOP)
    try:
        scene.await_successor(primary)
    finally:
        os.kill(primary.pid, signal.SIGCONT)


def isolate_primary(scene: Scene) -> None:
    primary = scene.either()
    scene.announce("isolate", primary)
    network.cut([primary], scene.world.all_but([primary]))
    scene.await_successor(primary)


def isolate_with_replica(scene: Scene) -> None:
    """One replica goes on confirming writes, while the other takes over. Only the first shard has two."""
    primary = scene.world.primary_of(0)
    side = [primary, scene.chance.choice(scene.world.partners_of(primary))]
    scene.announce("isolate together", *side)
    network.cut(side, scene.world.all_but(side))
    scene.await_successor(primary)


def cut_one_way(scene: Scene) -> None:
    primary = scene.either()
    others = scene.world.all_but([primary])
    if scene.chance.random() < 0.5:
        scene.announce("drop what other servers send to", primary)
        network.drop(others, [primary])
    else:
        scene.announce("drop what other servers get from", primary)
        network.drop([primary], others)
    scene.hold(1.3, 2)


def cut_move(scene: Scene) -> None:
    scene.announce("cut between", scene.source, scene.target)
    network.cut([scene.source], [scene.target])
    scene.hold(0.5, 2)


def cut_replicas_and_kill(scene: Scene) -> None:
    """The replicas fall behind, and may or may not be candidates when their primary dies."""
    primary = scene.either()
    scene.announce("cut the replicas from", primary)
    network.cut([primary], scene.world.partners_of(primary))
    scene.hold(0.3, 1.5)
    scene.kill(primary)
    scene.hold(1.2, 1.5)


def restore_primary(scene: Scene) -> None:
    primary = scene.either()
    copy = scene.copy_directory(primary)
    scene.kill(primary)
    scene.start_on(primary, copy)
    scene.await_successor(primary)


def restore_replica(scene: Scene) -> None:
    """Its primary is down meanwhile, and it must not take over."""
    replica = scene.chance.choice(scene.world.partners_of(scene.either()))
    copy = scene.copy_directory(replica)
    primary = scene.world.primary_of(scene.world.shard_of(replica))
    scene.kill(*{replica, primary})
    scene.start_on(replica, copy)
    scene.hold(1.3, 1.6)


def fail_over(scene: Scene) -> None:
    primary = scene.either()
    replica = scene.chance.choice(scene.world.partners_of(primary))
    scene.announce(f"CLUSTER FAILOVER at {replica}, a replica of", primary)
    replica.ask("CLUSTER", "FAILOVER")
    scene.await_successor(primary)


def stop_primary(scene: Scene) -> None:
    primary = scene.either()
    scene.announce("SIGTERM", primary)
    primary.stop()
    scene.await_successor(primary)


# These may lose no acknowledged write at all.
LOSSLESS = [fail_over, stop_primary]
LOSSY = [kill_source, kill_target, restart_primary, kill_replica, kill_several, pause_primary]
LOSSY += [isolate_primary, isolate_with_replica, cut_one_way, cut_move, cut_replicas_and_kill]
LOSSY += [restore_primary, restore_replica]
STRIKES: dict[str, Callable[[Scene], None]] = {it.__name__.replace("_", "-"): it for it in LOSSY + LOSSLESS}
