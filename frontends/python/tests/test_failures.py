"""Lost answers, refusals and failing over."""

import time

import gateway as refusals
import pytest

from ferrokit import (
    KeyRange,
    OutcomeUnknownError,
    StorageError,
    StoreFullError,
    TooOldError,
    UnavailableError,
    UnreachableError,
)

ONE = (1).to_bytes(8, "little")


def count_once(client):
    """Adds 1 to a counter in a transaction. Returns how often the body ran."""
    runs = []

    def body(txn):
        runs.append(txn)
        txn.add(b"counter", 1)

    client.transact(body)
    return len(runs)


def test_a_commit_whose_answer_is_lost_is_applied_once(node, start_relay, connect):
    relay = start_relay(node)
    client = connect(relay)
    relay.lose_next_answer()
    assert count_once(client) == 1
    assert relay.lost_answers == 1
    assert client.get(b"counter") == ONE


def test_a_lost_commit_is_found_after_a_restart(start_node, start_relay, connect):
    node = start_node()
    relay = start_relay(node)
    client = connect(relay)
    txn = client.begin()
    txn.get(b"stamp")
    txn.set_versionstamped_value(b"stamp", bytes(10), offset=0)
    relay.lose_next_answer(then=lambda: (node.kill(), node.start()))
    assert txn.commit() == client.get(b"stamp")
    assert relay.lost_answers == 1


def test_a_lost_commit_is_not_sent_to_a_replaced_store(start_node, start_relay, connect):
    node = start_node()
    relay = start_relay(node)
    client = connect(relay)
    relay.lose_next_answer(then=lambda: (node.kill(), node.start(data="other")))
    with pytest.raises(OutcomeUnknownError, match="another store"):
        count_once(client)
    assert client.get(b"counter") is None


def test_a_transaction_is_not_taken_to_a_replaced_store(start_node, start_relay, connect):
    node = start_node()
    relay = start_relay(node)
    client = connect(relay)
    txn = client.begin()
    txn.get(b"k")
    relay.lose_next_answer(then=lambda: (node.kill(), node.start(data="other")))
    with pytest.raises(TooOldError, match="replaced"):
        txn.get(b"k")


def test_a_lost_commit_is_unknown_if_no_node_returns(node, client, start_relay, connect):
    relay = start_relay(node)
    impatient = connect(relay, timeout=0.5, request_timeout=0.5)
    relay.lose_next_answer(then=relay.close)
    with pytest.raises(OutcomeUnknownError):
        count_once(impatient)
    assert client.get(b"counter") == ONE


@pytest.mark.parametrize(
    "write",
    [
        lambda client: client.set(b"k", b"mine"),
        lambda client: client.clear(b"k"),
        lambda client: client.clear_range(KeyRange.prefix(b"k")),
    ],
)
def test_a_single_write_is_not_sent_again(node, client, start_relay, connect, write):
    relay = start_relay(node)
    relayed = connect(relay)
    relay.lose_next_answer(then=lambda: client.set(b"k", b"later"))
    with pytest.raises(OutcomeUnknownError):
        write(relayed)
    assert relayed.get(b"k") == b"later"


def test_reads_are_sent_again(node, start_relay, connect):
    relay = start_relay(node)
    client = connect(relay)
    client.set(b"k", b"v")
    relay.lose_next_answer()
    assert client.get(b"k") == b"v"
    relay.lose_next_answer()
    assert list(client.range(KeyRange.prefix(b""))) == [(b"k", b"v")]
    assert relay.lost_answers == 2


def test_failing_over_skips_another_store(node, start_node, start_relay, connect):
    first = start_relay(node)
    stranger = start_node()
    client = connect(first, stranger, start_relay(node))
    first.lose_next_answer(then=first.close)
    assert count_once(client) == 1
    assert client.get(b"counter") == ONE
    assert connect(stranger).get(b"counter") is None


def test_a_silent_node_is_left(node, start_relay, connect):
    first = start_relay(node)
    client = connect(first, node, request_timeout=0.3)
    first.is_silent = True
    assert count_once(client) == 1
    assert connect(first, node, request_timeout=0.3).get(b"counter") == ONE


def test_a_write_that_was_never_sent_is_not_unknown(start_node, connect):
    node = start_node()
    client = connect(node, timeout=0.5, request_timeout=0.5)
    node.stop()
    with pytest.raises(UnavailableError):
        client.get(b"k")
    with pytest.raises(UnavailableError):
        client.set(b"k", b"v")
    with pytest.raises(UnreachableError, match=node.address):
        connect(node)
    node.start()
    assert client.get(b"k") is None


def test_a_busy_node_is_asked_again_with_pauses(node, start_gateway, connect):
    gateway = start_gateway(node)
    gateway.refusals["Set"] = [refusals.BUSY] * 3
    client = connect(gateway, node)
    client.set(b"k", b"v")
    assert len(gateway.requests["Set"]) == 4

    gateway.refusals["Set"] = [refusals.BUSY] * 10_000
    started = time.monotonic()
    with pytest.raises(UnavailableError):
        connect(gateway, timeout=0.5, request_timeout=0.5).set(b"k", b"other")
    assert time.monotonic() - started < 5
    assert len(gateway.requests["Set"]) < 40
    assert client.get(b"k") == b"v"


@pytest.mark.parametrize("refusal", [refusals.DRAINING, refusals.WRONG_EPOCH])
def test_a_refused_single_write_goes_to_the_next_address(node, start_gateway, connect, refusal):
    gateway = start_gateway(node)
    gateway.refusals["Set"] = [refusal]
    client = connect(gateway, node)
    client.set(b"k", b"v")
    assert len(gateway.requests["Set"]) == 1
    assert client.get(b"k") == b"v"


def test_a_commit_outlasts_a_time_without_a_majority(node, start_gateway, connect):
    first = start_gateway(node)
    second = start_gateway(node)
    first.refusals["Status"] = [refusals.DRAINING] * 2
    second.refusals["Status"] = [refusals.DRAINING] * 2
    first.refusals["Commit"] = [refusals.UNKNOWN_AND_APPLIED, refusals.DRAINING]
    second.refusals["Commit"] = [refusals.DRAINING, refusals.UNKNOWN_AND_DROPPED]
    client = connect(first, second)
    assert count_once(client) == 1
    copies = first.requests["Commit"] + second.requests["Commit"]
    assert copies == [copies[0]] * 5
    assert client.get(b"counter") == ONE


def test_a_conflict_after_a_lost_answer_runs_the_body_again(node, client, start_gateway, connect):
    gateway = start_gateway(node)
    gateway.refusals["Commit"] = [refusals.UNKNOWN_AND_DROPPED]
    seen = []

    def body(txn):
        seen.append(txn.get(b"k"))
        if len(seen) == 1:
            client.set(b"k", b"changed")
        txn.add(b"counter", 1)

    connect(gateway).transact(body)
    assert seen == [None, b"changed"]
    assert client.get(b"counter") == ONE


def test_an_expired_id_is_replaced_only_if_no_copy_was_lost(node, start_gateway, connect):
    gateway = start_gateway(node)
    client = connect(gateway)
    gateway.refusals["Commit"] = [refusals.ID_EXPIRED]
    assert count_once(client) == 1
    assert len(set(gateway.requests["Commit"])) == 2

    client.clear(b"counter")
    gateway.refusals["Commit"] = [refusals.UNKNOWN_AND_APPLIED, refusals.ID_EXPIRED]
    with pytest.raises(OutcomeUnknownError):
        count_once(client)
    assert client.get(b"counter") == ONE


def test_a_failure_of_the_engine_makes_a_write_unknown(node, start_gateway, connect):
    gateway = start_gateway(node)
    client = connect(gateway)
    gateway.refusals["Get"] = [refusals.STORAGE]
    gateway.refusals["Commit"] = [refusals.STORAGE]
    with pytest.raises(StorageError):
        client.get(b"k")
    with pytest.raises(OutcomeUnknownError) as raised:
        count_once(client)
    assert isinstance(raised.value.__cause__, StorageError)


def test_a_full_store_is_a_refusal(node, start_gateway, connect):
    gateway = start_gateway(node)
    client = connect(gateway)
    gateway.refusals["Commit"] = [refusals.STORE_FULL]
    with pytest.raises(StoreFullError):
        count_once(client)
    gateway.refusals["Commit"] = [refusals.UNKNOWN_AND_DROPPED, refusals.STORE_FULL]
    with pytest.raises(OutcomeUnknownError):
        count_once(client)
