"""A real node in a process of its own."""

import os
import re
import subprocess
import time
from pathlib import Path

READY = re.compile(r"ready to accept connections listen=(\S+)\n")


class Node:
    def __init__(self, directory: Path, *flags: str) -> None:
        self.directory = directory
        self.flags = flags
        self.address = "127.0.0.1:0"
        self.start()

    @property
    def url(self) -> str:
        return f"cluster://{self.address}"

    def start(self, data: str = "data") -> None:
        """Starts the node. After the first time it keeps its address."""
        command = [os.environ["FERROKIT_NODE_BINARY"], "--listen", self.address, "--threads", "1"]
        command += ["--engine", f"lsm:{self.directory / data}?durability=os", *self.flags]
        log = self.directory / "log"
        with log.open("w") as stderr:
            # Variables of the caller would count as options.
            self.process = subprocess.Popen(command, stderr=stderr, env={})
        deadline = time.monotonic() + 30
        while not (ready := READY.search(log.read_text())):
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.kill()
                raise RuntimeError(f"the node did not start: {log.read_text()}")
            time.sleep(0.005)
        self.address = ready[1]

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(timeout=30)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
