"""Reads a range lazily, with the writes of the transaction on top."""

from collections.abc import Iterator

from ._keys import KeyRange, KeyValue
from ._reader import Reader
from ._writes import Writes

_FIRST_BATCH_ENTRIES = 128
_MOST_BATCH_ENTRIES = 8192


class Scan:
    """One read of a range. It knows how far the program has come."""

    def __init__(self, keys: KeyRange, limit: int | None, reverse: bool) -> None:
        self._keys = keys
        self._limit = limit
        self._reverse = reverse
        self._last_seen_key: bytes | None = None
        self._has_seen_end = False

    def entries(self, reader: Reader, writes: Writes) -> Iterator[KeyValue]:
        reader.check_open()
        if self._limit == 0 or self._keys.is_empty():
            return
        count = 0
        for key, stored in self._candidates(reader, writes):
            value = writes.apply(key, stored)
            if value is None:
                continue
            self._last_seen_key = key
            yield KeyValue(key, value)
            reader.check_open()
            count += 1
            if count == self._limit:
                return
        self._has_seen_end = True

    def seen_range(self) -> KeyRange:
        """The keys on which the program depends. Those fetched ahead of it are not among them."""
        if self._has_seen_end:
            return self._keys
        if self._last_seen_key is None:
            return KeyRange(b"", b"")
        seen, _ = self._split_after(self._keys, self._last_seen_key)
        return seen

    def _candidates(self, reader: Reader, writes: Writes) -> Iterator[tuple[bytes, bytes | None]]:
        """Each stored or written key in the order of reading, with its stored value."""
        unread = self._keys
        batch_entries = self._limit or _FIRST_BATCH_ENTRIES
        while not unread.is_empty():
            batch_entries = min(batch_entries, _MOST_BATCH_ENTRIES)
            batch = reader.get_batch(unread, batch_entries, self._reverse)
            if batch.more and batch.entries:
                covered, unread = self._split_after(unread, batch.entries[-1].key)
            else:
                covered, unread = unread, KeyRange(b"", b"")
            stored: dict[bytes, bytes | None] = dict.fromkeys(writes.keys_in(covered))
            stored.update((entry.key, entry.value) for entry in batch.entries)
            yield from sorted(stored.items(), reverse=self._reverse)
            batch_entries *= 2

    def _split_after(self, keys: KeyRange, key: bytes) -> tuple[KeyRange, KeyRange]:
        """The part of a range up to and with `key` in the order of reading, and the rest."""
        if self._reverse:
            return KeyRange(key, keys.end), KeyRange(keys.begin, key)
        successor = key + b"\0"
        return KeyRange(keys.begin, successor), KeyRange(successor, keys.end)
