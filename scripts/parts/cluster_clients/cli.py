"""`redis-cli --cluster` creates a cluster, grows it by a shard, and shrinks it again."""

import random
import time
from dataclasses import dataclass, field
from pathlib import Path

from harness.cluster import SLOTS, Cluster, Member
from harness.expectations import Failed, wait_until
from harness.server import free_ports

from . import keys
from .common import Trial, manage, reshard

RESHARDED_SLOTS = 45
# With these weights the new shard gets about a hundred slots.
OLD_WEIGHT = 50
NEW_WEIGHT = 1
LARGE_LENGTH = 10_000
# The tool takes the lowest slots of each shard: this many up is beyond the resharding, and within the rebalancing.
REBALANCED_OFFSET = 25


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise Failed(f"{what}: {found} instead of {expected}")


def slots_of(primary: Member) -> list[int]:
    return [slot for run in primary.nodes()[primary.id].slots for slot in run]


@dataclass
class Tour:
    tool: Path
    seed: int
    stored: list[keys.Key] = field(default_factory=list, init=False)
    step_start: float = field(default=0, init=False)

    def run(self, trial: Trial) -> None:
        print(f"seed {self.seed}")
        self.step_start = time.monotonic()
        with trial.servers(free_ports(8)) as everyone:
            members = everyone.members
            cluster = Cluster(members[:6])
            self.create(cluster)
            large_slots = self.fill(cluster)
            self.add(cluster, members[6], members[7])
            self.grow(cluster, members[6], large_slots)
            self.shrink(cluster, members[6], members[7])

    def settle(self, cluster: Cluster, step: str) -> None:
        """Ends a step: all servers agree, the tool finds no fault, and the keys are there."""
        step_secs = time.monotonic() - self.step_start
        ids = {member.id for member in cluster.members}
        wait_until(lambda: all(set(member.nodes()) == ids for member in cluster.members), "all know the same servers")
        cluster.wait_until_ready()
        keys.check(cluster, self.stored)
        report = manage(self.tool, "check", cluster.members[0])
        for line in "All nodes agree about slots", f"All {SLOTS} slots covered", f"[OK] {len(self.stored)} keys in":
            if line not in report:
                raise Failed(f"--cluster check does not say {line!r}:\n{report}")
        print(f"  ok {step} ({step_secs:.1f} s)", flush=True)
        self.step_start = time.monotonic()

    def create(self, cluster: Cluster) -> None:
        manage(self.tool, "create", *cluster.members, "--cluster-replicas", 1)

        def has_its_shape() -> bool:
            return [len(cluster.replicas_of(primary)) for primary in cluster.primaries()] == [1, 1, 1]

        wait_until(has_its_shape, "three primaries have a replica each")
        self.settle(cluster, "create")

    def fill(self, cluster: Cluster) -> tuple[int, int]:
        """Returns the slots with large keys: one for the resharding, and one for the rebalancing."""
        chance = random.Random(self.seed)
        lowest = [slots_of(primary)[0] for primary in cluster.primaries()]
        large_slots = (lowest[0], lowest[1] + REBALANCED_OFFSET)
        # Some of these move, and some stay beside those that move.
        small_slots = [first + offset for first in lowest for offset in chance.sample(range(50), 15)]
        for slot in small_slots:
            self.stored += keys.of_every_type(slot, chance.choice([2, 10, 200]), chance)
        for slot in large_slots:
            self.stored += keys.of_every_type(slot, LARGE_LENGTH, chance)
        self.stored += keys.without_tags(1000, chance)
        keys.write(cluster, self.stored)
        self.settle(cluster, f"{len(self.stored)} keys are written")
        return large_slots

    def add(self, cluster: Cluster, primary: Member, replica: Member) -> None:
        entry = cluster.members[0]
        manage(self.tool, "add-node", primary, entry)
        cluster.members.append(primary)
        self.settle(cluster, "add-node, as a primary")
        expect("primaries", len(cluster.primaries()), 4)

        # Valkey's tool knows these old names, too.
        manage(self.tool, "add-node", replica, entry, "--cluster-slave", "--cluster-master-id", primary.id)
        cluster.members.append(replica)
        wait_until(lambda: cluster.replicas_of(primary) == [replica], f"{replica} follows {primary}")
        self.settle(cluster, "add-node, as its replica")

    def rebalance(self, cluster: Cluster, new: Member, new_weight: int) -> None:
        weights = [f"{primary.id}={new_weight if primary is new else OLD_WEIGHT}" for primary in cluster.primaries()]
        manage(self.tool, "rebalance", cluster.members[0], "--cluster-weight", *weights)

    def grow(self, cluster: Cluster, new: Member, large_slots: tuple[int, int]) -> None:
        # Its shares of the sources are rounded, so that it may move a slot less.
        reshard(self.tool, cluster.members[0], "all", new.id, RESHARDED_SLOTS)
        resharded = len(slots_of(new))
        self.settle(cluster, f"reshard, {resharded} slots")
        expect("slots near the number asked for", abs(resharded - RESHARDED_SLOTS) <= 1, True)
        expect("large keys on the new shard", [cluster.owner_of(slot) is new for slot in large_slots], [True, False])

        self.rebalance(cluster, new, NEW_WEIGHT)
        owned = len(slots_of(new))
        self.settle(cluster, f"rebalance, {owned - resharded} slots")
        share = SLOTS * NEW_WEIGHT // (3 * OLD_WEIGHT + NEW_WEIGHT)
        expect("slots near the share of the weight", abs(owned - share) <= 3, True)
        expect("large keys on the new shard", [cluster.owner_of(slot) is new for slot in large_slots], [True, True])

    def shrink(self, cluster: Cluster, primary: Member, replica: Member) -> None:
        entry = cluster.members[0]
        manage(self.tool, "del-node", entry, replica.id)
        cluster.members.remove(replica)
        self.settle(cluster, "del-node, the replica")

        owned = len(slots_of(primary))
        self.rebalance(cluster, primary, 0)
        expect("slots that are left", slots_of(primary), [])
        if primary.fields("INFO", "replication")["role"] != "master":
            # As Redis does with a primary that has lost its last slot.
            wait_until(lambda: primary not in cluster.primaries(), f"{primary} is known as a replica")
        self.settle(cluster, f"rebalance with weight 0, {owned} slots")

        manage(self.tool, "del-node", entry, primary.id)
        cluster.members.remove(primary)
        self.settle(cluster, "del-node, the primary")
        for removed in primary, replica:
            expect(f"servers that {removed} knows", len(removed.nodes()), 1)
