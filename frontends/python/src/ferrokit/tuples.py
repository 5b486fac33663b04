"""FoundationDB's tuple format: keys whose bytes sort like their elements.

The types of elements, in their sort order, are None, bytes, str, tuple, int, Float32, float, bool,
uuid.UUID and Stamp. The bytes are those of the Rust tuple layer.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import TypeAlias
from uuid import UUID

from ._errors import InvalidArgumentError
from ._keys import KeyRange, require_bytes
from ._limits import VERSIONSTAMP_BYTES

__all__ = ["Element", "Float32", "Stamp", "key_range", "pack", "pack_stamped", "unpack"]

_MOST_DEPTH = 64
_MOST_SHORT_INTEGER_BYTES = 8
_MOST_INTEGER_BYTES = 255
_PENDING_COMMIT = b"\xff" * VERSIONSTAMP_BYTES

# The first byte of each kind of element.
_NULL = 0x00
_BYTES = 0x01
_STRING = 0x02
_NESTED = 0x05
_LONG_NEGATIVE = 0x0B
_ZERO = 0x14
_LONG_POSITIVE = 0x1D
_FLOAT = 0x20
_DOUBLE = 0x21
_FALSE = 0x26
_TRUE = 0x27
_UUID = 0x30
_STAMP = 0x33
# Follows a zero byte that is not a terminator.
_ESCAPE = b"\xff"


@dataclass(frozen=True)
class Float32:
    """A float that is packed in 32 bits. A plain float takes 64."""

    value: float


@dataclass(frozen=True, order=True)
class Stamp:
    """A versionstamp, and a number that orders the stamps of one transaction."""

    commit: bytes
    user_version: int = 0

    def __post_init__(self) -> None:
        require_bytes("a versionstamp", self.commit)
        if len(self.commit) != VERSIONSTAMP_BYTES:
            raise InvalidArgumentError(f"a versionstamp has {VERSIONSTAMP_BYTES} bytes")
        if not 0 <= self.user_version < 2**16:
            raise InvalidArgumentError("a user version must be 0 to 65535")

    @classmethod
    def incomplete(cls, user_version: int = 0) -> Stamp:
        """A stamp that the commit completes."""
        return cls(_PENDING_COMMIT, user_version)

    def is_complete(self) -> bool:
        return self.commit != _PENDING_COMMIT


Element: TypeAlias = (
    "bytes | str | tuple[Element, ...] | int | Float32 | float | bool | UUID | Stamp | None"
)


def pack(elements: tuple[Element, ...], *, prefix: bytes = b"") -> bytes:
    """The bytes of a tuple, after a prefix."""
    packer = _Packer(prefix, elements)
    if packer.stamp_offsets:
        raise InvalidArgumentError("an incomplete stamp needs pack_stamped")
    return bytes(packer.output)


def pack_stamped(elements: tuple[Element, ...], *, prefix: bytes = b"") -> tuple[bytes, int]:
    """The bytes of a tuple with one incomplete stamp, and the offset for a versionstamped write."""
    packer = _Packer(prefix, elements)
    if len(packer.stamp_offsets) != 1:
        raise InvalidArgumentError("the tuple must have exactly one incomplete stamp")
    return bytes(packer.output), packer.stamp_offsets[0]


def unpack(packed: bytes, *, prefix: bytes = b"") -> tuple[Element, ...]:
    """The tuple that some bytes hold after a prefix."""
    require_bytes("a packed tuple", packed)
    if not packed.startswith(prefix):
        raise InvalidArgumentError("the bytes do not begin with the prefix")
    return _Unpacker(packed.removeprefix(prefix)).elements()


def key_range(elements: tuple[Element, ...], *, prefix: bytes = b"") -> KeyRange:
    """The keys of all longer tuples that begin with these elements."""
    packed = pack(elements, prefix=prefix)
    return KeyRange(packed + b"\0", packed + b"\xff")


def _inverted(body: bytes) -> bytes:
    return bytes(byte ^ 0xFF for byte in body)


def _with_first_bit_inverted(body: bytes) -> bytes:
    return bytes([body[0] ^ 0x80]) + body[1:]


class _Packer:
    def __init__(self, prefix: bytes, elements: tuple[Element, ...]) -> None:
        require_bytes("a prefix", prefix)
        if not isinstance(elements, tuple):
            raise TypeError(f"the elements must be a tuple, not {type(elements).__name__}")
        self.output = bytearray(prefix)
        self.stamp_offsets: list[int] = []
        for element in elements:
            self._element(element, depth=0)

    def _element(self, element: Element, depth: int) -> None:
        match element:
            case None:
                self._append(_NULL, _ESCAPE if depth > 0 else b"")
            case bytes():
                self._escaped(_BYTES, element)
            case str():
                self._string(element)
            case tuple():
                self._nested(element, depth)
            # A bool is also an int, so it comes first.
            case bool():
                self._append(_TRUE if element else _FALSE)
            case int():
                self._integer(element)
            case Float32():
                self._float(_FLOAT, ">f", element.value)
            case float():
                self._float(_DOUBLE, ">d", element)
            case UUID():
                self._append(_UUID, element.bytes)
            case Stamp():
                self._stamp(element)
            case _:
                raise TypeError(f"a tuple cannot hold a {type(element).__name__}")

    def _append(self, code: int, body: bytes = b"") -> None:
        self.output.append(code)
        self.output += body

    def _escaped(self, code: int, body: bytes) -> None:
        self._append(code, body.replace(b"\0", b"\0" + _ESCAPE))
        self.output.append(0)

    def _string(self, text: str) -> None:
        try:
            self._escaped(_STRING, text.encode())
        except UnicodeEncodeError as error:
            raise InvalidArgumentError("a string is not valid Unicode") from error

    def _nested(self, elements: tuple[Element, ...], depth: int) -> None:
        if depth == _MOST_DEPTH:
            raise InvalidArgumentError("tuples nest too deep")
        self._append(_NESTED)
        for element in elements:
            self._element(element, depth + 1)
        self.output.append(0)

    def _integer(self, number: int) -> None:
        length = (number.bit_length() + 7) // 8
        if length > _MOST_INTEGER_BYTES:
            raise InvalidArgumentError(f"an integer has at most {_MOST_INTEGER_BYTES} bytes")
        body = abs(number).to_bytes(length, "big")
        if length <= _MOST_SHORT_INTEGER_BYTES:
            code = _ZERO - length if number < 0 else _ZERO + length
        else:
            code = _LONG_NEGATIVE if number < 0 else _LONG_POSITIVE
            body = bytes([length]) + body
        self._append(code, _inverted(body) if number < 0 else body)

    def _float(self, code: int, layout: str, number: float) -> None:
        try:
            bits = struct.pack(layout, number)
        except OverflowError as error:
            raise InvalidArgumentError(f"{number} does not fit into the float") from error
        is_negative = bits[0] >= 0x80
        self._append(code, _inverted(bits) if is_negative else _with_first_bit_inverted(bits))

    def _stamp(self, stamp: Stamp) -> None:
        if not stamp.is_complete():
            self.stamp_offsets.append(len(self.output) + 1)
        self._append(_STAMP, stamp.commit + stamp.user_version.to_bytes(2, "big"))


class _Unpacker:
    def __init__(self, packed: bytes) -> None:
        self._packed = packed
        self._position = 0

    def elements(self) -> tuple[Element, ...]:
        elements = []
        while self._position < len(self._packed):
            elements.append(self._element(depth=0))
        return tuple(elements)

    def _element(self, depth: int) -> Element:
        (code,) = self._take(1)
        if code == _NULL:
            return None
        if code == _BYTES:
            return self._escaped()
        if code == _STRING:
            return self._string()
        if code == _NESTED:
            return self._nested(depth)
        if _LONG_NEGATIVE <= code <= _LONG_POSITIVE:
            return self._integer(code)
        if code == _FLOAT:
            return Float32(self._float(">f"))
        if code == _DOUBLE:
            return self._float(">d")
        if code in (_FALSE, _TRUE):
            return code == _TRUE
        if code == _UUID:
            return UUID(bytes=self._take(16))
        if code == _STAMP:
            commit = self._take(VERSIONSTAMP_BYTES)
            return Stamp(commit, int.from_bytes(self._take(2), "big"))
        raise InvalidArgumentError(f"a tuple has the unknown type code {code:#04x}")

    def _take(self, length: int) -> bytes:
        body = self._packed[self._position : self._position + length]
        if len(body) < length:
            raise InvalidArgumentError("an element of a tuple is truncated")
        self._position += length
        return body

    def _skip_escape(self) -> bool:
        is_escape = self._packed.startswith(_ESCAPE, self._position)
        if is_escape:
            self._position += 1
        return is_escape

    def _escaped(self) -> bytes:
        body = bytearray()
        while True:
            byte = self._take(1)
            if byte == b"\0" and not self._skip_escape():
                return bytes(body)
            body += byte

    def _string(self) -> str:
        try:
            return self._escaped().decode()
        except UnicodeDecodeError as error:
            raise InvalidArgumentError("a string in a tuple is not UTF-8") from error

    def _nested(self, depth: int) -> tuple[Element, ...]:
        if depth == _MOST_DEPTH:
            raise InvalidArgumentError("tuples nest too deep")
        elements: list[Element] = []
        while True:
            element = self._element(depth + 1)
            if element is None and not self._skip_escape():
                return tuple(elements)
            elements.append(element)

    def _integer(self, code: int) -> int:
        if code == _LONG_NEGATIVE:
            (length,) = _inverted(self._take(1))
        elif code == _LONG_POSITIVE:
            (length,) = self._take(1)
        else:
            length = abs(code - _ZERO)
        body = self._take(length)
        if code < _ZERO:
            return -int.from_bytes(_inverted(body), "big")
        return int.from_bytes(body, "big")

    def _float(self, layout: str) -> float:
        body = self._take(struct.calcsize(layout))
        is_negative = body[0] < 0x80
        bits = _inverted(body) if is_negative else _with_first_bit_inverted(body)
        number: float = struct.unpack(layout, bits)[0]
        return number
