"""Random transactions against a dictionary."""

import itertools

import pytest

from ferrokit import ConflictError, KeyRange, Mutation, _scan

ALL_KEYS = KeyRange.prefix(b"")


@pytest.fixture(autouse=True)
def small_batches(monkeypatch):
    monkeypatch.setattr(_scan, "_FIRST_BATCH_ENTRIES", 2)


def random_bytes(rng):
    return bytes(rng.choices([0, 1, 255], k=rng.randrange(4)))


def random_range(rng):
    if rng.random() < 0.3:
        return KeyRange.prefix(random_bytes(rng))
    return KeyRange(random_bytes(rng), None if rng.random() < 0.2 else random_bytes(rng))


def entries_of(model, keys, reverse):
    return sorted((entry for entry in model.items() if entry[0] in keys), reverse=reverse)


def random_write(rng, txn, model):
    key = random_bytes(rng)
    value = random_bytes(rng)
    (kind,) = rng.choices(["set", "mutate", "clear", "clear_range"], [8, 8, 2, 1])
    if kind == "set":
        txn.set(key, value)
        model[key] = value
    elif kind == "mutate":
        mutation = rng.choice(list(Mutation))
        txn.mutate(key, mutation, value)
        # The node applies it by its own code, which the comparison after the commit checks.
        result = mutation.apply(model.pop(key, None), value)
        if result is not None:
            model[key] = result
    elif kind == "clear":
        txn.clear(key)
        model.pop(key, None)
    else:
        keys = random_range(rng)
        txn.clear_range(keys)
        for cleared, _ in entries_of(model, keys, reverse=False):
            del model[cleared]


def check_random_read(rng, txn, model):
    reader = rng.choice([txn, txn.snapshot])
    if rng.random() < 0.5:
        key = random_bytes(rng)
        assert reader.get(key) == model.get(key)
        return
    keys = random_range(rng)
    limit = rng.choice([None, None, 0, 1, 3])
    reverse = rng.random() < 0.5
    expected = entries_of(model, keys, reverse)[:limit]
    entries = reader.range(keys, limit=limit, reverse=reverse)
    # The range must not see this write.
    random_write(rng, txn, model)
    assert list(entries) == expected


def test_a_transaction_reads_its_writes_and_commits_what_it_read(client, rng):
    committed = {}
    for _ in range(80):
        txn = client.begin()
        model = dict(committed)
        for _ in range(rng.randrange(30)):
            step = rng.choice([random_write, random_write, check_random_read])
            step(rng, txn, model)
        if rng.random() < 0.9:
            txn.commit()
            committed = model
        assert list(client.range(ALL_KEYS)) == sorted(committed.items())


def test_a_transaction_conflicts_exactly_with_what_it_has_seen(client, rng):
    model = {}
    for _ in range(150):
        txn = client.begin()
        written = random_bytes(rng)
        has_seen_it = False
        for _ in range(rng.randrange(1, 4)):
            keys = random_range(rng)
            reverse = rng.random() < 0.5
            wanted = rng.randrange(1, 6)
            taken = list(itertools.islice(txn.range(keys, reverse=reverse), wanted))
            assert taken == entries_of(model, keys, reverse)[:wanted]
            if len(taken) < wanted:
                has_seen_it |= written in keys
            elif written in keys:
                last = taken[-1].key
                has_seen_it |= written >= last if reverse else written <= last
        client.set(written, b"")
        model[written] = b""
        txn.set(written, b"")
        if has_seen_it:
            with pytest.raises(ConflictError):
                txn.commit()
        else:
            assert txn.commit() is not None


@pytest.mark.parametrize("mutation", Mutation)
def test_a_mutation_reads_as_the_node_applies_it(client, mutation):
    samples = [b"", b"\x01", b"\xff", b"\x00\x01", b"\xff\xff", b"\x06\x00\x09"]
    cases = list(itertools.product([None, *samples], samples))
    before = client.begin()
    txn = client.begin()
    for number, (value, operand) in enumerate(cases):
        if value is not None:
            before.set(bytes([number]), value)
        txn.mutate(bytes([number]), mutation, operand)
    before.commit()
    predicted = list(txn.range(ALL_KEYS))
    txn.commit()
    assert list(client.range(ALL_KEYS)) == predicted
