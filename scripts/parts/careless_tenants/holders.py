"""Whether the holders of memory in INFO add up to the process."""

import contextlib
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from harness.server import Server

PAUSE_SECS = 1
HOLDER = "mem_held_by_"
RESIDENT = "used_memory_rss"


class Sample:
    """The holders at one moment, beside the figures of the process and of its allocator."""

    def __init__(self, server: Server) -> None:
        memory = server.info("memory")
        names = [name for name in memory if name.startswith(HOLDER)]
        self.ratio = sum(int(memory[name]) for name in names) / int(memory[RESIDENT])
        names += [RESIDENT, "allocator_allocated", "allocator_active"]
        self.mebibytes = {name.removeprefix(HOLDER): int(memory[name]) >> 20 for name in names}

    def deviation(self) -> float:
        return abs(self.ratio - 1)


@contextlib.contextmanager
def sampling(server: Server) -> Iterator[list[Sample]]:
    """Adds a sample to the list once a second."""
    samples: list[Sample] = []
    is_over = threading.Event()

    def sample() -> None:
        while not is_over.wait(PAUSE_SECS):
            samples.append(Sample(server))

    with ThreadPoolExecutor() as pool:
        sampler = pool.submit(sample)
        try:
            yield samples
        finally:
            is_over.set()
        sampler.result()
