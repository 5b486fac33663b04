import contextlib
import os
import random

import pytest
from gateway import Gateway
from node_process import Node
from relay import Relay

import ferrokit


@pytest.fixture(scope="session")
def shared_node(tmp_path_factory):
    # A slow machine must not make a transaction too old.
    node = Node(tmp_path_factory.mktemp("node"), "--transaction-age", "60s")
    yield node
    node.kill()


@pytest.fixture
def node(shared_node):
    """An empty node that the test must not stop."""
    with ferrokit.connect(shared_node.url) as client:
        for namespace in ferrokit.Namespace:
            client.namespace(namespace).clear_range(ferrokit.KeyRange.prefix(b""))
    return shared_node


@pytest.fixture
def client(node, connect):
    return connect(node)


@pytest.fixture
def cleanup():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def connect(cleanup):
    def connect_to(*servers, **options):
        url = "cluster://" + ",".join(server.address for server in servers)
        return cleanup.enter_context(ferrokit.connect(url, **options))

    return connect_to


@pytest.fixture
def start_node(cleanup, tmp_path_factory):
    def start(*flags):
        node = Node(tmp_path_factory.mktemp("node"), *flags)
        cleanup.callback(node.kill)
        return node

    return start


@pytest.fixture
def start_relay(cleanup):
    return lambda node: cleanup.enter_context(contextlib.closing(Relay(node.address)))


@pytest.fixture
def start_gateway(cleanup):
    return lambda node: cleanup.enter_context(contextlib.closing(Gateway(node.address)))


@pytest.fixture(scope="session")
def seed(request):
    seed = int(os.environ.get("FERROKIT_SEED") or random.getrandbits(32))
    capture = request.config.pluginmanager.getplugin("capturemanager")
    with capture.global_and_fixture_disabled():
        print(f"\nFERROKIT_SEED={seed}")
    return seed


@pytest.fixture
def rng(seed):
    return random.Random(seed)
