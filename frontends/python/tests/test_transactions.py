import random
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import ferrokit
from ferrokit import ConflictError, InvalidArgumentError, KeyRange, Namespace, tuples

ALL_KEYS = KeyRange.prefix(b"")


def test_concurrent_transfers_are_each_applied_once(client, seed):
    accounts = [b"a", b"b", b"c"]
    for account in accounts:
        client.set(account, b"1000")
    rng = random.Random(seed)
    transfers = [(*rng.sample(accounts, 2), rng.randrange(1, 10)) for _ in range(80)]

    @client.transactional
    def transfer(txn, source, target, amount):
        balances = {key: int(value) for key, value in txn.range(KeyRange(b"a", b"d"))}
        assert sum(balances.values()) == 3000
        txn.set(source, b"%d" % (balances[source] - amount))
        txn.set(target, b"%d" % (balances[target] + amount))

    with ThreadPoolExecutor(4) as threads:
        for future in [threads.submit(transfer, *each) for each in transfers]:
            future.result()

    expected = dict.fromkeys(accounts, 1000)
    for source, target, amount in transfers:
        expected[source] -= amount
        expected[target] += amount
    assert {key: int(value) for key, value in client.range(ALL_KEYS)} == expected


@pytest.mark.parametrize(
    ("read", "runs"),
    [
        (lambda txn: txn.get(b"k"), 2),
        (lambda txn: txn.add_read_conflict(KeyRange.single(b"k")), 2),
        (lambda txn: (txn.add(b"k", 1), txn.get(b"k")), 2),
        (lambda txn: (txn.get(b"other"), txn.add(b"k", 1)), 1),
        (lambda txn: (txn.get(b"other"), txn.set(b"k", b""), txn.get(b"k")), 1),
        (lambda txn: list(txn.range(ALL_KEYS, limit=1)), 1),
        (lambda txn: list(txn.range(ALL_KEYS, limit=2)), 2),
        (lambda txn: txn.snapshot.get(b"k"), 1),
        (lambda txn: list(txn.snapshot.range(ALL_KEYS)), 1),
    ],
)
def test_only_a_read_of_stored_data_conflicts(client, read, runs):
    client.set(b"first", b"")
    seen = []

    def body(txn):
        seen.append(txn)
        read(txn)
        if len(seen) == 1:
            client.set(b"k", b"changed")
        txn.set(b"result", b"")

    client.transact(body)
    assert len(seen) == runs


def test_a_write_conflict_range_aborts_a_reader(client):
    reader = client.begin()
    reader.get(b"k")
    reader.set(b"result", b"")
    client.transact(lambda txn: txn.add_write_conflict(KeyRange.single(b"k")))
    with pytest.raises(ConflictError):
        reader.commit()


def test_endless_conflicts_end_at_the_timeout(node, connect, client):
    def body(txn):
        txn.get(b"k")
        client.set(b"k", b"theirs")
        txn.set(b"k", b"mine")

    with pytest.raises(ConflictError):
        connect(node, timeout=0.5, request_timeout=0.5).transact(body)


@pytest.mark.parametrize("wraps", [True, False])
def test_a_body_that_catches_too_old_runs_again(start_node, connect, wraps):
    client = connect(start_node("--transaction-age", "100ms"))
    runs = []

    def body(txn):
        runs.append(txn)
        deadline = time.monotonic() + 10
        try:
            while len(runs) == 1 and time.monotonic() < deadline:
                txn.get(b"k")
                time.sleep(0.02)
        except ferrokit.TooOldError as error:
            if wraps:
                raise RuntimeError from error
            return "incomplete"
        return "complete"

    assert client.transact(body) == "complete"
    assert len(runs) == 2


@pytest.mark.parametrize("error", [KeyError(), ConflictError("of another transaction")])
def test_an_error_of_the_body_rolls_back(client, error):
    runs = []

    def body(txn):
        runs.append(txn)
        txn.set(b"k", b"")
        raise error

    with pytest.raises(type(error)):
        client.transact(body)
    assert len(runs) == 1
    assert client.get(b"k") is None


def test_a_transaction_cannot_be_used_outside_its_body(client):
    async def asynchronous(txn):
        txn.set(b"k", b"")

    with pytest.raises(TypeError, match="async"):
        client.transact(asynchronous)
    with pytest.raises(InvalidArgumentError, match="commits when"):
        client.transact(lambda txn: txn.commit())
    with pytest.raises(InvalidArgumentError, match="has ended"):
        client.transact(lambda txn: txn).set(b"k", b"")
    with pytest.raises(InvalidArgumentError, match="has ended"):
        next(client.transact(lambda txn: txn.range(ALL_KEYS)))


def test_a_range_of_many_pages_and_batches_shows_one_state(client):
    entries = [(b"%04d" % number, bytes(10_000)) for number in range(300)]
    txn = client.begin()
    for key, value in entries:
        txn.set(key, value)
    txn.commit()
    assert list(client.range(ALL_KEYS, reverse=True, limit=299)) == entries[:0:-1]
    stream = client.range(ALL_KEYS)
    first = next(stream)
    client.clear_range(ALL_KEYS)
    assert [first, *stream] == entries


def test_versionstamps_are_filled_in_and_rise(client):
    key, offset = tuples.pack_stamped(("log", tuples.Stamp.incomplete(7)))
    stamps = []
    for _ in range(2):
        txn = client.begin()
        txn.set_versionstamped_key(key, b"entry", offset=offset)
        txn.set_versionstamped_value(b"last", b"<" + bytes(10) + b">", offset=1)
        with pytest.raises(InvalidArgumentError, match="unknown before the commit"):
            txn.get(b"last")
        stamps.append(txn.commit())
    logged = [tuples.unpack(key) for key, _ in client.range(tuples.key_range(("log",)))]
    assert logged == [("log", tuples.Stamp(stamp, 7)) for stamp in stamps]
    assert client.get(b"last") == b"<" + stamps[1] + b">"
    assert client.begin().commit() is None


def test_namespaces_are_separate(client):
    system = client.namespace(Namespace.SYSTEM)
    client.set(b"k", b"user")
    system.set(b"k", b"system")
    system.transact(lambda txn: txn.set(b"copy", txn.get(b"k")))
    assert list(system.range(ALL_KEYS)) == [(b"copy", b"system"), (b"k", b"system")]
    with system.watch(b"k") as watch:
        assert watch.next() == b"system"
    system.clear(b"k")
    assert system.get(b"k") is None
    system.clear_range(ALL_KEYS)
    assert list(client.range(ALL_KEYS)) == [(b"k", b"user")]
