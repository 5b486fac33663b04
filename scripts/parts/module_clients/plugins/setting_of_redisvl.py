"""A plugin of pytest. It gives the tests of redisvl our server instead of a container."""

import os
import sys
import types
from collections.abc import Iterator
from unittest import mock

import pytest

# The former default of the semantic cache stands in for the present one. It has as many dimensions, and other tests
# need it anyway. No test asserts what a model computes, beyond that similar sentences are near.
STAND_INS = {"redis/langcache-embed-v1": "sentence-transformers/all-mpnet-base-v2"}


class RunningServer:
    """What the tests use of `testcontainers.compose.DockerCompose`."""

    def __init__(self, **_: object) -> None:
        self.port = int(os.environ["SERVER_PORT"])

    def start(self) -> None:
        """The script starts it."""

    def stop(self) -> None:
        """The script stops it."""

    def get_service_host_and_port(self, *_: object) -> tuple[str, int]:
        return "127.0.0.1", self.port


# The conftest of redisvl imports it, before any hook runs.
compose = types.ModuleType("testcontainers.compose")
vars(compose)["DockerCompose"] = RunningServer
sys.modules["testcontainers"] = types.ModuleType("testcontainers")
sys.modules[compose.__name__] = compose


@pytest.fixture(scope="session", autouse=True)
def with_stand_ins() -> Iterator[None]:
    vectorizer = sys.modules["tests.conftest"].HFTextVectorizer
    load = vectorizer._initialize_client

    def load_stand_in(self: object, model: str, **options: object) -> None:
        load(self, STAND_INS.get(model, model), **options)

    with mock.patch.object(vectorizer, "_initialize_client", load_stand_in):
        yield
