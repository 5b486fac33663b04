"""Whether the holders of memory in INFO add up to the process."""

import contextlib
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from harness.server import Server

PAUSE_SECS = 1


def sum_to_resident(server: Server) -> float:
    memory = server.info("memory")
    held = sum(int(value) for name, value in memory.items() if name.startswith("mem_held_by_"))
    return held / int(memory["used_memory_rss"])


@contextlib.contextmanager
def sampling(server: Server) -> Iterator[list[float]]:
    """Fills the list with that ratio, once a second."""
    ratios: list[float] = []
    is_over = threading.Event()

    def sample() -> None:
        while not is_over.wait(PAUSE_SECS):
            ratios.append(sum_to_resident(server))

    with ThreadPoolExecutor() as pool:
        sampler = pool.submit(sample)
        try:
            yield ratios
        finally:
            is_over.set()
        sampler.result()
