"""Our server behind a real one, and the check that it has followed."""

import contextlib
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from harness.expectations import Failed, wait_until
from harness.peers import Peer
from harness.process import ENVIRONMENT
from harness.server import Server, serving

Command = list[bytes]
OPTIONS = ["--repl-diskless-sync-delay", "0", "--client-output-buffer-limit", "replica 0 0 0", "--repl-timeout", "600"]
# A unit of a suite can leave a debug build far behind.
CATCH_UP_SECS = 300


@dataclass
class Trial:
    """The programs of the experiments with one peer, and what those have found."""

    ours: Path
    theirs: Path
    peer: Peer
    comparisons: int = 0
    finds: list[str] = field(default_factory=list)

    @contextlib.contextmanager
    def real_server(self, *options: str, port: int = 0) -> Iterator[Server]:
        with (
            tempfile.TemporaryDirectory() as work,
            serving(self.theirs, Path(work), *OPTIONS, *options, port=port) as server,
        ):
            try:
                yield server
            finally:
                # An orderly end waits for replicas.
                server.kill()

    @contextlib.contextmanager
    def follower(self, primary: Server) -> Iterator["Follower"]:
        with tempfile.TemporaryDirectory() as work, serving(self.ours, Path(work)) as server:
            follower = Follower(self, primary, server)
            follower.sync()
            yield follower

    def report(self, where: str, what: str) -> None:
        self.finds.append(what)
        print(f"FOUND with {self.peer.name}, {where}: {what}", flush=True)

    def differences(self, first: Server, second: Server) -> str:
        self.comparisons += 1
        addresses = [f"127.0.0.1:{server.port}" for server in (first, second)]
        command = [str(self.ours), "compare", *addresses, "--pause", "100", "--limit", "5"]
        ran = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, check=False)
        return (ran.stdout + ran.stderr).strip() if ran.returncode else ""

    def check_import(self, where: str, primary: Server) -> None:
        """Our server and a real one load the append-only files of an idle server. A rewrite loses some details."""
        setting = primary.ask("CONFIG", "GET", "dir")
        assert isinstance(setting, list)
        with tempfile.TemporaryDirectory() as work, tempfile.TemporaryDirectory() as copy:
            files = shutil.copytree(f"{setting[1].decode()}/appendonlydir", f"{copy}/appendonlydir")
            command = [str(self.ours), "import", files]
            ran = subprocess.run(command, cwd=work, env=ENVIRONMENT, capture_output=True, text=True, check=False)
            # The files of a cluster's node need its cluster.
            is_node = primary.info("cluster")["cluster_enabled"] == "1"
            real = (
                contextlib.nullcontext(primary) if is_node else self.real_server("--dir", copy, "--appendonly", "yes")
            )
            with serving(self.ours, Path(work)) as imported, real as loaded:
                if problem := ran.stderr if ran.returncode else self.differences(loaded, imported):
                    self.report(f"the append-only files of {where}", problem)

    def check_files(self, where: str, primary: Server) -> None:
        """Our server imports the RDB file of an idle Redis 8.8, and exports it for another one."""
        setting = primary.ask("CONFIG", "GET", "dir")
        assert isinstance(setting, list)
        primary.ask("SAVE")
        with tempfile.TemporaryDirectory() as work:
            for words in ["import", f"{setting[1].decode()}/dump.rdb"], ["export", "back.rdb", "--format", "redis-8.8"]:
                command = [str(self.ours), *words]
                ran = subprocess.run(command, cwd=work, env=ENVIRONMENT, capture_output=True, text=True, check=False)
                if ran.returncode:
                    self.report(f"the RDB file of {where}", ran.stderr)
                    return
            with self.real_server("--dir", work, "--dbfilename", "back.rdb") as loaded:
                if problem := self.differences(primary, loaded):
                    self.report(f"the exported file of {where}", problem)


@dataclass
class Follower:
    trial: Trial
    primary: Server
    server: Server

    def sync(self) -> None:
        self.server.ask("REPLICAOF", "NO", "ONE")
        self.server.ask("REPLICAOF", "127.0.0.1", self.primary.port)
        if error := self.catch_up():
            raise Failed(f"the full sync fails: {error}")

    def catch_up(self) -> str:
        """Returns the error of the link, if that has stopped."""
        offset = int(self.primary.info()["master_repl_offset"])
        state: dict[str, str] = {}

        def is_done() -> bool:
            self.server.check_alive()
            state.update(self.server.info())
            has_all = state["master_link_status"] == "up" and int(state["master_repl_offset"]) >= offset
            return has_all or bool(state.get("master_link_error"))

        wait_until(is_done, "the follower has caught up", CATCH_UP_SECS, pause=0.02)
        return state.get("master_link_error", "")

    def check(self, where: str) -> None:
        """Reports a stop or a difference. A full sync then lets the experiment go on."""
        if problem := self.catch_up() or self.trial.differences(self.primary, self.server):
            self.trial.report(where, problem)
            self.sync()
