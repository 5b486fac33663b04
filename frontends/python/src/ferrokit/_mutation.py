"""Atomic operations."""

import enum
import operator
from collections.abc import Callable

from . import _wire as wire


class Mutation(enum.Enum):
    """A change of a value by an operand. It is applied at the commit, and causes no conflict.

    Numbers are unsigned and little-endian. For them and for bits, the value is first cut or padded
    with zeros to the length of the operand. An absent key gets the operand, except by
    COMPARE_AND_CLEAR.
    """

    ADD = wire.OPERATION_ADD
    """The sum. It wraps around, so it also adds numbers in two's complement."""
    AND = wire.OPERATION_AND
    OR = wire.OPERATION_OR
    XOR = wire.OPERATION_XOR
    MIN = wire.OPERATION_MIN
    MAX = wire.OPERATION_MAX
    BYTE_MIN = wire.OPERATION_BYTE_MIN
    """The first of the two in byte order."""
    BYTE_MAX = wire.OPERATION_BYTE_MAX
    """The last of the two in byte order."""
    APPEND = wire.OPERATION_APPEND
    COMPARE_AND_CLEAR = wire.OPERATION_COMPARE_AND_CLEAR
    """Removes the key if its value equals the operand."""

    def apply(self, value: bytes | None, operand: bytes) -> bytes | None:
        """Returns the new value. None stands for an absent key."""
        if self is Mutation.COMPARE_AND_CLEAR:
            return None if value == operand else value
        if value is None:
            return operand
        if self in _ON_BYTES:
            return _ON_BYTES[self](value, operand)
        width = len(operand)
        left = int.from_bytes(value[:width], "little")
        right = int.from_bytes(operand, "little")
        result = _ON_NUMBERS[self](left, right) % (1 << 8 * width)
        return result.to_bytes(width, "little")


_ON_BYTES: dict[Mutation, Callable[[bytes, bytes], bytes]] = {
    Mutation.BYTE_MIN: min,
    Mutation.BYTE_MAX: max,
    Mutation.APPEND: operator.add,
}
_ON_NUMBERS: dict[Mutation, Callable[[int, int], int]] = {
    Mutation.ADD: operator.add,
    Mutation.AND: operator.and_,
    Mutation.OR: operator.or_,
    Mutation.XOR: operator.xor,
    Mutation.MIN: min,
    Mutation.MAX: max,
}
