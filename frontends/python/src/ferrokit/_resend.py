"""Decides which calls are sent again."""

import enum
import time
from collections.abc import Callable
from typing import TypeVar

import grpc

from ._errors import (
    FerrokitError,
    OutcomeUnknownError,
    RetryableError,
    UnavailableError,
    UnreachableError,
)
from ._failure import Failure
from ._link import Link
from ._pool import Pool
from ._timing import Deadline, growing_pauses

_Answer = TypeVar("_Answer")


class Effect(enum.Enum):
    """What happens if a call arrives twice."""

    NONE = enum.auto()
    """Nothing that matters, as with a read."""
    ONCE = enum.auto()
    """It has an id, and is applied once."""
    EACH_TIME = enum.auto()
    """It is applied twice, and could undo what another writer did in between."""


def call(pool: Pool, effect: Effect, attempt: Callable[[Link, float], _Answer]) -> _Answer:
    """Makes attempts until one has an answer that another would not change, or the time is up.

    An attempt gets a node, and the seconds that it may wait.
    """
    return _Call(pool, effect).run(attempt)


def wait_for_first_node(pool: Pool) -> None:
    """Waits while a node is there but does not serve, as during a failover."""
    deadline = Deadline(pool.options.timeout)
    for pause in growing_pauses():
        try:
            pool.link(deadline)
            return
        except UnavailableError as error:
            if isinstance(error, UnreachableError) or pause >= deadline.seconds_left():
                raise
        time.sleep(pause)


class _Call:
    """The state of a call between its attempts."""

    def __init__(self, pool: Pool, effect: Effect) -> None:
        self._pool = pool
        self._effect = effect
        self._deadline = Deadline(pool.options.timeout)
        # The id of the store that may have applied the call.
        self._applied_by: bytes | None = None

    def run(self, attempt: Callable[[Link, float], _Answer]) -> _Answer:
        pauses = growing_pauses()
        while True:
            try:
                return self._try_once(attempt)
            except FerrokitError as error:
                pause = next(pauses)
                if self._may_resend(error, pause):
                    time.sleep(pause)
                elif self._applied_by is None:
                    raise
                else:
                    raise OutcomeUnknownError(f"the outcome is unknown: {error}") from error

    def _try_once(self, attempt: Callable[[Link, float], _Answer]) -> _Answer:
        link = self._pool.link(self._deadline)
        # A store that was restored from a backup may have the writes, but not their id.
        if self._applied_by not in (None, link.store_id):
            raise FerrokitError("the node has another store")
        timeout = min(self._pool.options.request_timeout, self._deadline.seconds_left())
        try:
            return attempt(link, timeout)
        except grpc.RpcError as rpc_error:
            failure = Failure.of(rpc_error)
            self._note(failure, link)
            raise failure.error from rpc_error

    def _note(self, failure: Failure, link: Link) -> None:
        self._pool.note_failure(link, failure)
        if isinstance(failure.error, RetryableError):
            # This holds for all copies of a commit, also for those still on their way.
            self._applied_by = None
        elif failure.may_have_effect and self._effect is not Effect.NONE:
            self._applied_by = link.store_id

    def _may_resend(self, error: FerrokitError, pause: float) -> bool:
        if not isinstance(error, UnavailableError):
            return False
        if self._effect is Effect.EACH_TIME and self._applied_by is not None:
            return False
        # An attempt without time for its answer would only make the outcome unknown.
        options = self._pool.options
        margin = min(options.request_timeout, options.timeout) / 10
        return pause + margin < self._deadline.seconds_left()
