"""Limits and bad input."""

import pytest

import ferrokit
from ferrokit import InvalidArgumentError, KeyRange, Mutation, Tls, TooLargeError
from ferrokit._options import parse_url

LONGEST_KEY = b"k" * 10_000
LONGEST_VALUE = b"v" * 100_000


def test_the_largest_entry_can_be_written_and_read(client):
    def body(txn):
        txn.set(LONGEST_KEY, LONGEST_VALUE)
        return list(txn.range(KeyRange.single(LONGEST_KEY), limit=1))

    assert client.transact(body) == [(LONGEST_KEY, LONGEST_VALUE)]
    assert client.get(LONGEST_KEY) == LONGEST_VALUE


@pytest.mark.parametrize(
    ("error", "action"),
    [
        (TooLargeError, lambda it: it.get(LONGEST_KEY + b"k")),
        (TooLargeError, lambda it: it.clear(LONGEST_KEY + b"k")),
        (TooLargeError, lambda it: it.set(b"k", LONGEST_VALUE + b"v")),
        (TooLargeError, lambda it: it.range(KeyRange(b"", LONGEST_KEY + b"kk"))),
        (TooLargeError, lambda it: it.clear_range(KeyRange(LONGEST_KEY + b"kk", None))),
        (InvalidArgumentError, lambda it: it.range(KeyRange(b"", None), limit=-1)),
        (TypeError, lambda it: it.range(KeyRange(b"", None), limit=1.5)),
        (TypeError, lambda it: it.get("text")),
        (TypeError, lambda it: it.set(b"k", None)),
        (TypeError, lambda it: it.clear_range(b"k")),
        (TypeError, lambda it: it.range(KeyRange("a", "b"))),  # type: ignore[arg-type]
    ],
)
def test_a_bad_argument_is_refused_at_once(client, error, action):
    txn = client.begin()
    for target in (client, txn):
        with pytest.raises(error):
            action(target)
    assert txn.commit() is None


def test_a_bad_atomic_or_stamped_write_is_refused_at_once(client):
    txn = client.begin()
    with pytest.raises(InvalidArgumentError):
        txn.add(b"k", 2**63)
    with pytest.raises(TypeError):
        txn.mutate(b"k", "add", b"")
    with pytest.raises(InvalidArgumentError):
        txn.set_versionstamped_key(bytes(10), b"", offset=1)
    with pytest.raises(InvalidArgumentError):
        txn.set_versionstamped_value(b"k", bytes(10), offset=-1)
    assert txn.commit() is None


@pytest.mark.parametrize(
    ("count", "value"), [(101, LONGEST_VALUE), (100_001, b"")], ids=["bytes", "items"]
)
def test_a_transaction_has_a_limit(client, count, value):
    txn = client.begin()
    for number in range(count):
        txn.set(b"%06d" % number, value)
    with pytest.raises(TooLargeError, match="in a transaction"):
        txn.commit()
    assert client.get(b"000000") is None


def test_the_node_refuses_an_append_beyond_the_limit(client):
    client.set(b"k", LONGEST_VALUE)
    with pytest.raises(TooLargeError):
        client.transact(lambda txn: txn.mutate(b"k", Mutation.APPEND, b"v"))


def test_a_closed_client_refuses_calls(client):
    client.close()
    with pytest.raises(InvalidArgumentError, match="closed"):
        client.set(b"k", b"v")


def test_a_url_has_hosts_with_optional_ports():
    assert parse_url("cluster://a.b,[::1]:7,c:80") == ["a.b:7420", "[::1]:7", "c:80"]


@pytest.mark.parametrize(
    "url",
    [
        "a:1",
        "http://a:1",
        "cluster://",
        "cluster://a:1,",
        "cluster://a:0",
        "cluster://a:65536",
        "cluster://a:1/path",
        "cluster://user@a:1",
    ],
)
def test_a_malformed_url_is_refused(url):
    with pytest.raises(InvalidArgumentError):
        parse_url(url)


@pytest.mark.parametrize(
    "options",
    [
        {"timeout": 0},
        {"timeout": float("inf")},
        {"request_timeout": float("nan")},
        {"token": "secret\n"},
    ],
)
def test_a_bad_option_is_refused(node, options):
    with pytest.raises(InvalidArgumentError):
        ferrokit.connect(node.url, **options)


def test_incomplete_certificates_are_refused():
    with pytest.raises(InvalidArgumentError):
        Tls(b"ca.pem")
    with pytest.raises(InvalidArgumentError):
        Tls(b"-----BEGIN CERTIFICATE-----", key_pem=b"key")
