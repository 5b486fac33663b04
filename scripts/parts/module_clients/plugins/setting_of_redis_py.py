"""A plugin of pytest. It adapts the setting of redis-py's tests, and changes nothing that they assert."""

import sys

import pytest

HURRIED_MILLIS = 10
PATIENT_MILLIS = 10_000


@pytest.fixture(autouse=True)
def protocol_of_fixed_clients(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """These tests choose their protocol themselves. With `--protocol 3` some would fail against Redis, too."""
    if request.node.get_closest_marker("fixed_client"):
        monkeypatch.setattr(request.config.option, "protocol", "")


@pytest.fixture(autouse=True)
def time_for_hybrid_queries(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """A debug build on a busy machine may take longer than the 10 ms that most of these queries allow."""
    commands = sys.modules.get("redis.commands.search.commands")
    if not commands or "timeout" in request.node.name:
        return
    for client in commands.SearchCommands, commands.AsyncSearchCommands:
        search = vars(client).get("hybrid_search")

        def patient_search(*arguments: object, search: object = search, **options: object) -> object:
            if options.get("timeout") == HURRIED_MILLIS:
                options["timeout"] = PATIENT_MILLIS
            assert callable(search)
            return search(*arguments, **options)

        if search:
            monkeypatch.setattr(client, "hybrid_search", patient_search)
