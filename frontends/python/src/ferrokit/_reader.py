"""Reads stored data at one timestamp."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from . import _wire as wire
from ._errors import InvalidArgumentError, RetryableError, TooOldError, UnavailableError
from ._keys import KeyRange
from ._link import Link
from ._pool import Pool
from ._resend import Effect, call

_BATCH_BYTES = 1 << 20

_Answer = TypeVar("_Answer", wire.GetResponse, wire.GetRangeResponse, wire.GetReadVersionResponse)


class Reader:
    """The first read obtains the timestamp."""

    def __init__(self, pool: Pool, namespace: wire.Namespace) -> None:
        self._pool = pool
        self._namespace = namespace
        self._store_id: bytes | None = None
        self._has_ended = False
        self.timestamp = 0
        self.failure: RetryableError | None = None

    def get(self, key: bytes) -> bytes | None:
        def attempt(link: Link, timeout: float) -> wire.GetResponse:
            request = wire.GetRequest(
                shard_epoch=link.epoch,
                namespace=self._namespace,
                key=key,
                read_timestamp=self.timestamp,
                begin=self.timestamp == 0,
            )
            return link.connection.call("Get", request, wire.GetResponse, timeout)

        answer = self._read(attempt)
        return answer.value if answer.HasField("value") else None

    def get_batch(self, keys: KeyRange, limit: int, reverse: bool) -> wire.GetRangeResponse:
        """Reads the start of a range in one call, which can be sent again as a whole."""

        def attempt(link: Link, timeout: float) -> wire.GetRangeResponse:
            request = wire.GetRangeRequest(
                shard_epoch=link.epoch,
                namespace=self._namespace,
                range=wire.Range(begin=keys.begin, end=keys.end),
                read_timestamp=self.timestamp,
                reverse=reverse,
                limit=limit,
                limit_bytes=_BATCH_BYTES,
            )
            pages = link.connection.stream("GetRange", request, wire.GetRangeResponse, timeout)
            batch = next(pages, None)
            if batch is None:
                raise UnavailableError("the range ended without a page")
            for page in pages:
                batch.entries.extend(page.entries)
                batch.more = page.more
            return batch

        return self._read(attempt)

    def fix_timestamp(self) -> int:
        def attempt(link: Link, timeout: float) -> wire.GetReadVersionResponse:
            request = wire.GetReadVersionRequest(shard_epoch=link.epoch)
            answer_type = wire.GetReadVersionResponse
            return link.connection.call("GetReadVersion", request, answer_type, timeout)

        if self.timestamp == 0:
            self._read(attempt)
        return self.timestamp

    def check_store(self, link: Link) -> None:
        """The timestamp means nothing to a store that has replaced the one it came from."""
        if self._store_id not in (None, link.store_id):
            raise TooOldError("the store was replaced during the transaction")

    def check_open(self) -> None:
        if self._has_ended:
            raise InvalidArgumentError("the transaction has ended")

    def end(self) -> None:
        self._has_ended = True

    def _read(self, attempt: Callable[[Link, float], _Answer]) -> _Answer:
        def attempt_at_same_store(link: Link, timeout: float) -> _Answer:
            self.check_store(link)
            answer = attempt(link, timeout)
            self._store_id = link.store_id
            self.timestamp = answer.read_timestamp
            return answer

        try:
            return call(self._pool, Effect.NONE, attempt_at_same_store)
        except RetryableError as error:
            self.failure = error
            raise
