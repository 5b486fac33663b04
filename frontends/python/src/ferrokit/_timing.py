"""Deadlines, and the pauses between attempts."""

import random
import time
from collections.abc import Iterator

_IMMEDIATE_RETRIES = 2
_FIRST_PAUSE = 0.001
_LONGEST_PAUSE = 0.5

# The program may seed the global generator, and clients with one seed would pause in step.
_random = random.SystemRandom()


class Deadline:
    """A moment on the monotonic clock."""

    def __init__(self, seconds: float) -> None:
        self._end = time.monotonic() + seconds

    def seconds_left(self) -> float:
        return max(0.0, self._end - time.monotonic())


def growing_pauses() -> Iterator[float]:
    """Yields seconds without end: first none, then random ones below a bound that doubles."""
    yield from [0.0] * _IMMEDIATE_RETRIES
    bound = _FIRST_PAUSE
    while True:
        yield _random.uniform(0, bound)
        bound = min(2 * bound, _LONGEST_PAUSE)
