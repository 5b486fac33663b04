"""How a script expects something, waits for it, and reports the outcome."""

import contextlib
import sys
import time
from collections.abc import Callable, Iterator

# Only a failure takes this long, so it is generous enough for a busy machine.
PATIENCE_SECS = 60


class Failed(Exception):
    """A step did not have its expected outcome."""


class Refused(Failed):
    """An error reply. The connection is still in step."""

    @property
    def code(self) -> str:
        return str(self).partition(" ")[0]


def expect(holds: object, complaint: str) -> None:
    if not holds:
        raise Failed(complaint)


@contextlib.contextmanager
def refused(code: str) -> Iterator[None]:
    """Expects that the block gets this error reply."""
    try:
        yield
    except Refused as error:
        expect(error.code == code, f"the reply is {error} instead of {code}")
    else:
        raise Failed(f"a request has succeeded instead of getting {code}")


def wait_until(
    holds: Callable[[], object], what: str | Callable[[], str], seconds: float = PATIENCE_SECS, pause: float = 0.05
) -> None:
    """A server that is away or answers an error counts as "not yet". A function as `what` is called at a failure."""
    deadline = time.monotonic() + seconds
    while True:
        complaint = ""
        try:
            if holds():
                return
        except (OSError, Refused) as error:
            complaint = f": {error}"
        if time.monotonic() > deadline:
            raise Failed(f"waited {seconds} s in vain until {what() if callable(what) else what}{complaint}")
        time.sleep(pause)


def passed(what: str) -> None:
    print(f"ok: {what}", flush=True)


def not_checked(what: str, why: str) -> None:
    """Reports what this machine cannot run. `.ci/run` collects these lines."""
    print(f"SKIPPED: {what}; {why}", file=sys.stderr, flush=True)
