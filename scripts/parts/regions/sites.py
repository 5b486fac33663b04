"""The three shapes of a region: a single server, a primary with a replica, and a cluster."""

import shutil
from collections.abc import Sequence

from harness.cluster import Cluster, Member, slot_of
from harness.connection import Word
from harness.expectations import wait_until
from harness.server import Server

from .network import Host


def peers_of(server: Server) -> dict[str, dict[str, str]]:
    """What INFO says of each other region, by its name."""
    lines = [line for field, line in server.info("regions").items() if field.removeprefix("region_peer").isdigit()]
    peers = [dict(pair.split("=", 1) for pair in line.split(",")) for line in lines]
    return {peer["name"]: peer for peer in peers}


class Region:
    def __init__(self, name: str, host: Host, servers: Sequence[Server]) -> None:
        self.name = name
        self.host = host
        self.servers = list(servers)

    def __str__(self) -> str:
        return self.name

    def primaries(self) -> list[Server]:
        return self.servers[:1]

    @property
    def primary(self) -> Server:
        return self.primaries()[0]

    def primary_of(self, key: str) -> Server:
        return self.primary

    def ask(self, *words: Word) -> object:
        """A cluster takes the second word as the key."""
        return self.primary_of(str(words[:2][-1])).ask(*words)

    def total(self, field: str) -> int:
        """The sum of a field of INFO regions over the primaries."""
        return sum(int(primary.info("regions")[field]) for primary in self.primaries())

    def start(self) -> None:
        """Starts the servers that do not run, and waits until the region is whole."""
        missing = [server for server in self.servers if not server.process]
        for server in missing:
            server.launch()
        for server in missing:
            server.wait_until_started()

    def kill(self) -> None:
        for server in self.servers:
            server.kill()


class Single(Region):
    def restart_without_region(self) -> None:
        """On an empty store. The next start has the region's name again."""
        options = list(self.primary.options)
        self.kill()
        shutil.rmtree(self.primary.directory / "data")
        self.primary.options = options[: options.index("--region")]
        self.start()
        self.primary.options = options

    def back_up(self) -> None:
        directory = self.primary.directory
        self.ask("SAVE")
        shutil.rmtree(directory / "backup", ignore_errors=True)
        shutil.copytree(directory / "checkpoint", directory / "backup")

    def restore(self) -> None:
        directory = self.primary.directory
        self.kill()
        shutil.rmtree(directory / "data")
        shutil.copytree(directory / "backup", directory / "data")
        self.start()
        self.ask("ATTACH")


class Pair(Region):
    def __init__(self, name: str, host: Host, servers: Sequence[Server]) -> None:
        super().__init__(name, host, servers)
        self.options = self.primary.options

    @property
    def replica(self) -> Server:
        return self.servers[1]

    def start(self) -> None:
        self.primary.options = self.options
        self.replica.options = [*self.options, "--replicaof", self.primary.host, str(self.primary.port)]
        super().start()
        wait_until(lambda: self.replica.info("replication").get("master_link_status") == "up", "the replica follows")

    def fail_over(self) -> None:
        """Kills the primary and promotes the replica. `start` brings the former back as the replica."""
        self.primary.kill()
        self.replica.ask("REPLICAOF", "NO", "ONE")
        self.servers = [self.replica, self.primary]


class Shards(Region):
    def __init__(self, name: str, host: Host, members: list[Member], shards: int) -> None:
        super().__init__(name, host, members)
        self.cluster = Cluster(members)
        self.shards = shards
        self.is_formed = False

    def primaries(self) -> list[Server]:
        return list(self.cluster.primaries())

    def primary_of(self, key: str) -> Member:
        return self.cluster.owner_of(slot_of(key))

    def start(self) -> None:
        super().start()
        if not self.is_formed:
            self.cluster.form(self.shards)
            self.is_formed = True
        wait_until(self.is_at_rest, "no slot moves")
        self.cluster.wait_until_ready()

    def is_at_rest(self) -> bool:
        return all(server.info("cluster")["cluster_slot_moves"] == "0" for server in self.servers)

    def move(self, key: str) -> None:
        """Begins to move the slot of a key to another shard."""
        primaries = self.cluster.primaries()
        source = self.primary_of(key)
        target = next(primary for primary in primaries if primary is not source)
        source.ask("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot_of(key), slot_of(key), "NODE", target.id)
