from concurrent.futures import ThreadPoolExecutor

import pytest

from ferrokit import InvalidArgumentError, UnavailableError

PATIENCE = 10


def test_a_watch_gives_the_value_and_then_each_change(client):
    with client.watch(b"k") as watch:
        client.set(b"k", b"")
        assert watch.next(PATIENCE) is None
        assert watch.next(PATIENCE) == b""
        client.set(b"k", b"")
        with pytest.raises(TimeoutError):
            watch.next(0.05)
        client.clear(b"k")
        assert watch.next(PATIENCE) is None


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_a_watch_outlives_a_restart(start_node, connect, ending):
    node = start_node()
    client = connect(node)
    client.set(b"k", b"before")
    with client.watch(b"k") as watch:
        assert watch.next(PATIENCE) == b"before"
        getattr(node, ending)()
        node.start()
        with pytest.raises(TimeoutError):
            watch.next(0.1)
        connect(node).set(b"k", b"after")
        assert watch.next(PATIENCE) == b"after"


def test_a_watch_turns_to_the_next_address(node, client, start_relay, connect):
    relay = start_relay(node)
    with connect(relay, node).watch(b"k") as watch:
        assert watch.next(PATIENCE) is None
        relay.close()
        client.set(b"k", b"v")
        assert watch.next(PATIENCE) == b"v"


def test_a_watch_reports_a_long_outage_and_goes_on(start_node, connect):
    node = start_node()
    with connect(node, timeout=0.5, request_timeout=0.5).watch(b"k") as watch:
        assert watch.next(PATIENCE) is None
        node.kill()
        with pytest.raises(UnavailableError):
            watch.next(PATIENCE)
        node.start()
        connect(node).set(b"k", b"v")
        outcomes = []
        while b"v" not in outcomes and len(outcomes) < 20:
            try:
                outcomes.append(watch.next(PATIENCE))
            except UnavailableError as error:
                outcomes.append(error)
        assert outcomes[-1] == b"v"


def test_there_may_be_more_watches_than_a_connection_carries(client):
    watches = [client.watch(b"k") for _ in range(260)]
    client.set(b"k", b"v")
    for watch in watches:
        assert [watch.next(PATIENCE), watch.next(PATIENCE)] == [None, b"v"]
        watch.close()


def test_a_closed_or_dropped_watch_frees_its_place(start_node, connect):
    client = connect(start_node("--max-watches", "1"), timeout=PATIENCE)
    closed = client.watch(b"k")
    closed.close()
    client.watch(b"k")
    assert client.watch(b"k").next(PATIENCE) is None


def test_closing_wakes_a_waiting_thread(client):
    first = client.watch(b"k")
    second = client.watch(b"k")
    assert [next(first), next(second)] == [None, None]
    with ThreadPoolExecutor(2) as threads:
        loop = threads.submit(list, first)
        wait = threads.submit(second.next, PATIENCE)
        first.close()
        assert loop.result(PATIENCE) == []
        client.close()
        with pytest.raises(InvalidArgumentError, match="client is closed"):
            wait.result(PATIENCE)
