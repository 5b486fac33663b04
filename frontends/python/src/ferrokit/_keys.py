"""Entries and ranges of keys."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple


class KeyValue(NamedTuple):
    """An entry of the store."""

    key: bytes
    value: bytes


@dataclass(frozen=True)
class KeyRange:
    """The keys from `begin` up to, but without, `end`. An end of None lies after all keys."""

    begin: bytes
    end: bytes | None

    def __post_init__(self) -> None:
        require_bytes("a bound", self.begin)
        if self.end is not None:
            require_bytes("a bound", self.end)

    @classmethod
    def prefix(cls, prefix: bytes) -> KeyRange:
        """The keys that begin with `prefix`. The empty prefix gives all keys."""
        require_bytes("a prefix", prefix)
        stem = prefix.rstrip(b"\xff")
        if not stem:
            return cls(prefix, None)
        return cls(prefix, stem[:-1] + bytes([stem[-1] + 1]))

    @classmethod
    def single(cls, key: bytes) -> KeyRange:
        """The range that has only `key`."""
        return cls(key, key + b"\0")

    def is_empty(self) -> bool:
        return self.end is not None and self.end <= self.begin

    def __contains__(self, key: bytes) -> bool:
        return self.begin <= key and (self.end is None or key < self.end)


class RangeSet:
    """A union of ranges, kept as sorted ranges that do not touch."""

    def __init__(self) -> None:
        self._ranges: list[KeyRange] = []

    def add(self, keys: KeyRange) -> None:
        if keys.is_empty():
            return
        start = bisect_left(self._ranges, (False, keys.begin), key=_end_order)
        stop = bisect_right(self._ranges, _end_order(keys), key=_begin_order)
        touching = [keys, *self._ranges[start:stop]]
        first = min(touching, key=_begin_order)
        last = max(touching, key=_end_order)
        self._ranges[start:stop] = [KeyRange(first.begin, last.end)]

    def copy(self) -> RangeSet:
        duplicate = RangeSet()
        duplicate._ranges = self._ranges.copy()
        return duplicate

    def __contains__(self, key: bytes) -> bool:
        after = bisect_right(self._ranges, (False, key), key=_begin_order)
        return after > 0 and key in self._ranges[after - 1]

    def __iter__(self) -> Iterator[KeyRange]:
        return iter(self._ranges)


def require_bytes(what: str, value: object) -> None:
    if not isinstance(value, bytes):
        raise TypeError(f"{what} must be bytes, not {type(value).__name__}")


# Bounds sort as (is it after all keys, key).
def _begin_order(keys: KeyRange) -> tuple[bool, bytes]:
    return (False, keys.begin)


def _end_order(keys: KeyRange) -> tuple[bool, bytes]:
    return (keys.end is None, keys.end or b"")
