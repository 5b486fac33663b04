"""Tries addresses in order. A silent one that was only learned holds up the next briefly."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, as_completed, wait

from ._addresses import Candidate
from ._link import Link

# How long a learned address is tried alone.
_HEAD_START_SECONDS = 0.2


def attempts(
    candidates: list[Candidate], open_link: Callable[[Candidate], Link]
) -> Iterator[tuple[Candidate, Future[Link]]]:
    """Yields each attempt when it has ended. gRPC closes the links that are not taken."""
    running: dict[Future[Link], Candidate] = {}
    for candidate in candidates:
        newest = _begin(open_link, candidate)
        running[newest] = candidate
        patience = _HEAD_START_SECONDS if candidate.is_learned else None
        while newest in running and (ended := wait(running, patience, FIRST_COMPLETED).done):
            for attempt in ended:
                yield running.pop(attempt), attempt
    for attempt in as_completed(running):
        yield running[attempt], attempt


def _begin(open_link: Callable[[Candidate], Link], candidate: Candidate) -> Future[Link]:
    attempt: Future[Link] = Future()

    def run() -> None:
        try:
            attempt.set_result(open_link(candidate))
        except Exception as error:
            attempt.set_exception(error)

    if candidate.is_learned:
        threading.Thread(target=run, name="ferrokit-search", daemon=True).start()
    else:
        run()
    return attempt
