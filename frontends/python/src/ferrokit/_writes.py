"""The writes of a transaction before its commit."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterator
from typing import NamedTuple

from . import _wire as wire
from ._errors import InvalidArgumentError
from ._keys import KeyRange, RangeSet
from ._mutation import Mutation


class _Known(NamedTuple):
    """A value that does not depend on the stored one. None removes the key."""

    value: bytes | None


class _Stamped(NamedTuple):
    """A value that the commit completes."""

    value: bytes
    offset: int


# The atomic operations on the stored value, in their order.
_Mutations = list[tuple[Mutation, bytes]]
_Change = _Known | _Stamped | _Mutations


class Writes:
    """Keeps one change for each key. The commit clears the ranges before it applies those."""

    def __init__(self) -> None:
        self._cleared = RangeSet()
        self._changes: dict[bytes, _Change] = {}
        self._sorted_keys: list[bytes] = []
        self._stamped_keys: list[wire.Write] = []

    def set(self, key: bytes, value: bytes | None) -> None:
        self._replace(key, _Known(value))

    def set_stamped_value(self, key: bytes, value: bytes, offset: int) -> None:
        self._replace(key, _Stamped(value, offset))

    def set_stamped_key(self, key: bytes, value: bytes, offset: int) -> None:
        operation = wire.OPERATION_SET_VERSIONSTAMPED_KEY
        write = wire.Write(operation=operation, key=key, value=value, stamp_offset=offset)
        self._stamped_keys.append(write)

    def mutate(self, key: bytes, mutation: Mutation, operand: bytes) -> None:
        change = self._change_of(key)
        if isinstance(change, list):
            change.append((mutation, operand))
            self._replace(key, change)
        else:
            self.set(key, mutation.apply(self.apply(key, None), operand))

    def clear_range(self, keys: KeyRange) -> None:
        positions = self._positions_of(keys)
        for key in self._sorted_keys[positions]:
            del self._changes[key]
        del self._sorted_keys[positions]
        self._cleared.add(keys)

    def needs_stored(self, key: bytes) -> bool:
        """Whether what the transaction sees of a key depends on its stored value."""
        return isinstance(self._change_of(key), list)

    def apply(self, key: bytes, stored: bytes | None) -> bytes | None:
        """What the transaction sees of a key."""
        change = self._change_of(key)
        if isinstance(change, _Known):
            return change.value
        if isinstance(change, _Stamped):
            raise InvalidArgumentError("a versionstamped value is unknown before the commit")
        value = stored
        for mutation, operand in change:
            value = mutation.apply(value, operand)
        return value

    def keys_in(self, keys: KeyRange) -> list[bytes]:
        return self._sorted_keys[self._positions_of(keys)]

    def copy_of(self, keys: KeyRange) -> Writes:
        """What a read of a range needs. Later writes do not change it."""
        duplicate = Writes()
        duplicate._cleared = self._cleared.copy()
        duplicate._sorted_keys = self.keys_in(keys)
        for key in duplicate._sorted_keys:
            change = self._changes[key]
            duplicate._changes[key] = change.copy() if isinstance(change, list) else change
        return duplicate

    def to_wire(self) -> Iterator[wire.Write]:
        for keys in self._cleared:
            yield wire.Write(operation=wire.OPERATION_CLEAR_RANGE, key=keys.begin, end=keys.end)
        for key in self._sorted_keys:
            yield from _change_to_wire(key, self._changes[key])
        yield from self._stamped_keys

    def _change_of(self, key: bytes) -> _Change:
        if key in self._changes:
            return self._changes[key]
        return _Known(None) if key in self._cleared else []

    def _replace(self, key: bytes, change: _Change) -> None:
        if key not in self._changes:
            insort(self._sorted_keys, key)
        self._changes[key] = change

    def _positions_of(self, keys: KeyRange) -> slice:
        start = bisect_left(self._sorted_keys, keys.begin)
        if keys.end is None:
            return slice(start, None)
        return slice(start, bisect_left(self._sorted_keys, keys.end))


def _change_to_wire(key: bytes, change: _Change) -> Iterator[wire.Write]:
    if isinstance(change, list):
        for mutation, operand in change:
            yield wire.Write(operation=mutation.value, key=key, value=operand)
    elif isinstance(change, _Stamped):
        operation = wire.OPERATION_SET_VERSIONSTAMPED_VALUE
        value, offset = change
        yield wire.Write(operation=operation, key=key, value=value, stamp_offset=offset)
    elif change.value is None:
        yield wire.Write(operation=wire.OPERATION_CLEAR, key=key)
    else:
        yield wire.Write(operation=wire.OPERATION_SET, key=key, value=change.value)
