"""A plugin of pytest. It lifts the gates of versions from the tests of redis-py, and marks those of the yardstick.

The yardstick is what runs, without asyncio, against a real server of the version that `--yardstick` names.
"""

import sys

import pytest

# Those of Redis Stack 7.4.
MODULES = [
    {"name": "ReJSON", "ver": 20809},
    {"name": "bf", "ver": 20802},
    {"name": "search", "ver": 21020},
    {"name": "timeseries", "ver": 11206},
]
GATES = ("Redis version required", "Redis module version")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--yardstick", metavar="VERSION")
    parser.addoption("--only-yardstick", action="store_true")


@pytest.hookimpl(trylast=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    # The gates read this when the tests are collected.
    server = sys.modules["tests.conftest"].REDIS_INFO
    server["version"] = session.config.getoption("--yardstick")
    server["modules"] = MODULES


def is_closed_gate(mark: pytest.Mark) -> bool:
    return mark.name == "skipif" and mark.kwargs.get("reason", "").startswith(GATES) and mark.args[0]


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    without_asyncio = [item for item in items if item.path.parent.name != "test_asyncio"]
    yardstick = [item for item in without_asyncio if not any(map(is_closed_gate, item.iter_markers()))]
    for item in yardstick:
        item.user_properties.append(("yardstick", "yes"))
    for item in items:
        for node in item.listchain():
            node.own_markers[:] = [mark for mark in node.own_markers if not is_closed_gate(mark)]
    if config.getoption("--only-yardstick"):
        items[:] = yardstick


@pytest.fixture(autouse=True)
def protocol_of_fixed_clients(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """These tests choose their protocol themselves. With `--protocol 3` some would fail against Redis, too."""
    if request.node.get_closest_marker("fixed_client"):
        monkeypatch.setattr(request.config.option, "protocol", "")
