from uuid import UUID

import pytest

from ferrokit import InvalidArgumentError
from ferrokit.tuples import Float32, Stamp, key_range, pack, pack_stamped, unpack

# Those of layers/transact/src/tuple/tests.rs. The first five are from `design/tuple.md` of
# FoundationDB (Apple Inc. and the project's authors, Apache-2.0).
VECTORS = [
    ((b"foo\0bar",), b"\x01foo\0\xffbar\0"),
    (("F\xd4O\0bar",), b"\x02F\xc3\x94O\0\xffbar\0"),
    (((b"foo\0bar", None, ()),), b"\x05\x01foo\0\xffbar\0\0\xff\x05\0\0"),
    ((-5_551_212,), b"\x11\xabK\x93"),
    ((Float32(-42.0),), b"\x20\x3d\xd7\xff\xff"),
    ((0, 255, 256, -255, -256), b"\x14\x15\xff\x16\x01\x00\x13\x00\x12\xfe\xff"),
    ((-(2**63),), b"\x0c\x7f" + b"\xff" * 7),
    ((2**64,), b"\x1d\x09\x01" + bytes(8)),
    ((-(2**127),), b"\x0b\xef\x7f" + b"\xff" * 15),
    ((2**128 - 1,), b"\x1d\x10" + b"\xff" * 16),
    ((1 - 256**255,), b"\x0b" + bytes(256)),
    ((1.5, -0.0), b"\x21\xbf\xf8" + bytes(6) + b"\x21\x7f" + b"\xff" * 7),
    ((None, False, True), b"\x00\x26\x27"),
    ((UUID(bytes=b"\x07" * 16),), b"\x30" + b"\x07" * 16),
    ((Stamp(b"\x01" * 10, 2),), b"\x33" + b"\x01" * 10 + b"\x00\x02"),
]


@pytest.mark.parametrize(("elements", "packed"), VECTORS, ids=range(len(VECTORS)))
def test_the_vectors_of_the_rust_layer_hold(elements, packed):
    assert pack(elements) == packed
    # Equality would take True for 1, and -0.0 for 0.0.
    assert repr(unpack(packed)) == repr(elements)


def test_the_largest_short_integer_is_packed_as_in_rust_and_read_in_both_forms():
    assert pack((2**64 - 1,)) == b"\x1c" + b"\xff" * 8
    assert unpack(b"\x1d\x08" + b"\xff" * 8) == (2**64 - 1,)


def test_bytes_sort_like_their_tuples(rng):
    def random_tuple():
        text = bytes(rng.choices([0, 1, 255], k=rng.randrange(3)))
        number = rng.choice([-1, 1]) * rng.getrandbits(rng.randrange(1, 90))
        return ((text,), rng.choice([-1.5, 0.0, 2.5, float("inf")]), number)

    ordered = sorted(random_tuple() for _ in range(500))
    assert [unpack(packed) for packed in sorted(map(pack, ordered))] == ordered


@pytest.mark.parametrize(
    "packed", [b"\x01a", b"\x02\xc3\0", b"\x05", b"\x1d\xff", b"\0\xff", b"\x21"]
)
def test_malformed_bytes_are_refused(packed):
    with pytest.raises(InvalidArgumentError):
        unpack(packed)


def test_what_the_format_cannot_hold_is_refused():
    deepest = unpack(b"\x05" * 64 + bytes(64))
    assert pack(deepest) == b"\x05" * 64 + bytes(64)
    with pytest.raises(InvalidArgumentError):
        unpack(b"\x05" * 65 + bytes(65))
    for element in (deepest, 256**255, Float32(1e300), "\ud800"):
        with pytest.raises(InvalidArgumentError):
            pack((element,))
    for elements in ("text", ([],)):
        with pytest.raises(TypeError):
            pack(elements)


def test_one_incomplete_stamp_gives_its_offset():
    stamp = Stamp.incomplete(7)
    assert pack_stamped(("a", (stamp,)))[1] == 5
    assert pack_stamped((stamp,), prefix=b"xy")[1] == 3
    with pytest.raises(InvalidArgumentError):
        pack((stamp,))
    for elements in ((1,), (stamp, stamp)):
        with pytest.raises(InvalidArgumentError):
            pack_stamped(elements)


def test_a_key_range_has_the_longer_tuples():
    keys = key_range(("a",), prefix=b"p")
    assert pack(("a", None), prefix=b"p") in keys
    assert pack(("a",), prefix=b"p") not in keys
    assert pack(("a\0",), prefix=b"p") not in keys
    assert unpack(b"p\x14", prefix=b"p") == (0,)
    with pytest.raises(InvalidArgumentError):
        unpack(b"q\x14", prefix=b"p")
