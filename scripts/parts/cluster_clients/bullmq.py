"""BullMQ works on several queues while their slots move between the shards."""

import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from harness.cluster import Cluster, Member, tags
from harness.expectations import Failed, wait_until
from harness.foreign_suites import installed
from harness.process import ENVIRONMENT
from harness.project import ROOT

from .common import CACHE, FILES, Trial, npm_ci, reshard

MOVES = ["migrateslots", "reshard"]
# The lowest of all, because those are the ones that redis-cli takes from a shard.
QUEUE_SLOTS = range(4)
# By their numbers: back and forth, and then all round.
ROUTE = [1, 0, 1, 2, 0]
JOBS_BETWEEN_MOVES = 5
END_SECS = 90


def install() -> Path:
    pins = [ROOT / "tests/redis-programs/bullmq" / name for name in ("package.json", "package-lock.json")]
    return installed(CACHE / "bullmq", pins, npm_ci())


def completed_jobs(owner: Member) -> list[int]:
    return [int(owner.text("ZCARD", f"{tags()[slot]}:work:completed")) for slot in QUEUE_SLOTS]


def await_progress(owner: Member, program: subprocess.Popen[bytes]) -> None:
    """Each queue completes jobs on this server."""
    before = completed_jobs(owner)

    def has_progressed() -> bool:
        if program.poll() is not None:
            raise Failed(f"BullMQ has ended early, with {program.returncode}")
        return all(now >= then + JOBS_BETWEEN_MOVES for now, then in zip(completed_jobs(owner), before))

    wait_until(has_progressed, f"each queue has completed jobs on {owner}")


@dataclass(frozen=True)
class Workload:
    folder: Path
    protocol: int
    tool: Path
    moves: Sequence[str]

    def run(self, trial: Trial) -> None:
        # Node.js looks for packages beside the file.
        script = shutil.copy(FILES / "bullmq.js", self.folder)
        prefixes = [tags()[slot] for slot in QUEUE_SLOTS]
        with trial.cluster() as cluster:
            command = ["node", str(script), str(cluster.members[0].port), str(self.protocol), *prefixes]
            with subprocess.Popen(command, env=ENVIRONMENT, stdin=subprocess.PIPE) as program:
                try:
                    self.travel(cluster, program)
                    # The end of its input tells it to add no more jobs, and to check them all.
                    program.communicate(timeout=END_SECS)
                finally:
                    program.kill()
        if program.returncode != 0:
            raise Failed(f"BullMQ has ended with {program.returncode}")

    def travel(self, cluster: Cluster, program: subprocess.Popen[bytes]) -> None:
        primaries = cluster.primaries()
        owner = primaries[0]
        await_progress(owner, program)
        for way in self.moves:
            for shard in ROUTE:
                self.move(cluster, way, owner, primaries[shard])
                owner = primaries[shard]
                await_progress(owner, program)
            print(f"  ok {len(ROUTE)} moves by {way}; completed so far: {completed_jobs(owner)}", flush=True)

    def move(self, cluster: Cluster, way: str, source: Member, target: Member) -> None:
        if way == "reshard":
            reshard(self.tool, source, source.id, target.id, len(QUEUE_SLOTS))
        else:
            source.ask("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", QUEUE_SLOTS[0], QUEUE_SLOTS[-1], "NODE", target.id)

        def has_moved() -> bool:
            return all(member.nodes()[target.id].owns(slot) for member in cluster.members for slot in QUEUE_SLOTS)

        wait_until(has_moved, f"all servers know that {target} has the slots")
