"""Checks arguments against the node's limits, so that an error appears where it is made."""

from . import _wire as wire
from ._errors import InvalidArgumentError, TooLargeError
from ._keys import KeyRange, require_bytes

VERSIONSTAMP_BYTES = 10


def check_key(limits: wire.Limits, key: bytes) -> None:
    require_bytes("a key", key)
    _check("bytes in a key", len(key), limits.key_bytes)


def check_entry(limits: wire.Limits, key: bytes, value: bytes) -> None:
    check_key(limits, key)
    require_bytes("a value", value)
    _check("bytes in a value", len(value), limits.value_bytes)


def check_range(limits: wire.Limits, keys: KeyRange) -> None:
    if not isinstance(keys, KeyRange):
        raise TypeError(f"a range must be a KeyRange, not {type(keys).__name__}")
    for bound in (keys.begin, keys.end or b""):
        _check("bytes in a bound", len(bound), limits.key_bytes + 1)


def check_stamp_offset(stamped: bytes, offset: int) -> None:
    if not 0 <= offset <= len(stamped) - VERSIONSTAMP_BYTES:
        raise InvalidArgumentError(
            f"{VERSIONSTAMP_BYTES} bytes at offset {offset} do not lie within {len(stamped)} bytes"
        )


def check_commit(limits: wire.Limits, request: wire.CommitRequest) -> None:
    ranges = [*request.read_ranges, *request.write_conflict_ranges]
    sizes = [len(key) for key in request.read_keys]
    sizes += [len(keys.begin) + len(keys.end) for keys in ranges]
    sizes += [len(write.key) + len(write.value) + len(write.end) for write in request.writes]
    _check("reads and writes in a transaction", len(sizes), limits.transaction_items)
    _check("bytes in a transaction", sum(sizes), limits.transaction_bytes)


def _check(what: str, count: int, limit: int) -> None:
    if count > limit:
        raise TooLargeError(f"{count} {what} exceed the limit of {limit}")
