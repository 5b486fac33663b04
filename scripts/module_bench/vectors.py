"""The nearest neighbours in vector sets and in a search index, beside the vector sets of Redis."""

import abc
import bisect
import functools
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray
from redis_cluster import Request, as_list
from redis_peers import Failed, as_bytes

from .setting import Server, Setting, check
from .table import Amount, Rates, Row

VECTORS = 100_000
QUERIES = 2_000
FILTERED_QUERIES = 200
DIMENSIONS = 384
VECTORS_OF_CLUSTER = 1_000
# Like embeddings, the vectors of a cluster differ mostly in a few directions.
DIRECTIONS = 32
NEIGHBOURS = 10
RECALL = 0.95
MOST_EF = 2_560
# Each vector is in one group, whatever its cluster. A filter lets one group pass.
GROUPS = 100
REDIS = "Redis 8.8"

Vectors = NDArray[np.float32]


class Mixture:
    def __init__(self, clusters: int) -> None:
        self.random = np.random.default_rng(1)
        self.centres = self.normal(clusters, DIMENSIONS)
        self.directions = self.normal(clusters, DIRECTIONS, DIMENSIONS) / DIRECTIONS**0.5

    def normal(self, *shape: int) -> Vectors:
        return self.random.standard_normal(shape, dtype=np.float32)

    def draw(self, count: int) -> Vectors:
        """Of length 1."""
        clusters = self.random.integers(len(self.centres), size=count)
        vectors = self.centres[clusters] + 0.4 * self.normal(count, DIMENSIONS)
        for cluster, directions in enumerate(self.directions):
            members = np.flatnonzero(clusters == cluster)
            vectors[members] += self.normal(len(members), DIRECTIONS) @ directions
        return np.asarray(vectors / np.linalg.norm(vectors, axis=1, keepdims=True), dtype=np.float32)


@dataclass(frozen=True)
class Query:
    vector: bytes
    group: int | None
    nearest: frozenset[int]


def solve(vectors: Vectors, probes: Vectors, is_filtered: bool) -> list[Query]:
    """By brute force."""
    queries: list[Query] = []
    numbers = np.arange(len(vectors))
    for start in range(0, len(probes), 100):
        block = probes[start : start + 100]
        for probe, similarities in zip(block, block @ vectors.T, strict=True):
            group = len(queries) % GROUPS if is_filtered else None
            candidates = numbers if group is None else numbers[group::GROUPS]
            nearest = candidates[np.argpartition(similarities[candidates], -NEIGHBOURS)[-NEIGHBOURS:]]
            queries.append(Query(probe.tobytes(), group, frozenset(nearest.tolist())))
    return queries


class Graph(abc.ABC):
    """A server with one graph."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.ef = NEIGHBOURS

    @abc.abstractmethod
    def storing(self, number: int, vector: bytes, is_new: bool) -> tuple[Request, bytes]:
        """A request, and its reply."""

    @abc.abstractmethod
    def searching(self, vector: bytes, group: int | None, ef: int | None) -> Request:
        """Without a group there is no filter, and without an EF the server takes its default."""

    @abc.abstractmethod
    def found(self, reply: object) -> list[int]: ...

    def store(self, numbers: Sequence[int], vectors: Vectors, is_new: bool) -> float:
        def search_once() -> None:
            self.server.ask(self.searching(vectors[0].tobytes(), None, self.ef))

        exchanges = [self.storing(number, vectors[number].tobytes(), is_new) for number in numbers]
        rate, replies = self.server.measure([request for request, _ in exchanges], search_once)
        check("a vector", replies, [reply for _, reply in exchanges])
        return rate

    def insert(self, vectors: Vectors, rounds: int, number: int) -> float:
        return self.store(range(len(vectors) * number // rounds, len(vectors) * (number + 1) // rounds), vectors, is_new=True)

    def recall(self, queries: Sequence[Query], ef: int | None) -> float:
        replies = self.server.load([self.searching(query.vector, query.group, ef) for query in queries])
        return self.recall_of(queries, replies)

    def recall_of(self, queries: Sequence[Query], replies: Sequence[object]) -> float:
        hits = sum(len(query.nearest.intersection(self.found(reply))) for query, reply in zip(queries, replies, strict=True))
        return hits / (NEIGHBOURS * len(queries))

    def least_ef(self, queries: Sequence[Query]) -> int:
        enough = NEIGHBOURS
        while (recall := self.recall(queries, enough)) < RECALL:
            if enough >= MOST_EF:
                raise Failed(f"with EF {enough}, the recall of {self.server.member.program.name} is only {recall:.3f}")
            enough *= 2
        between = range(max(enough // 2 + 1, NEIGHBOURS), enough)
        return between.start + bisect.bisect_left(between, RECALL, key=lambda ef: self.recall(queries, ef))

    def search(self, queries: Sequence[Query], least_recall: float, _: int) -> float:
        rate, replies = self.server.measure([self.searching(query.vector, query.group, self.ef) for query in queries])
        recall = self.recall_of(queries, replies)
        if recall < least_recall:
            raise Failed(f"the recall of {self.server.member.program.name} has sunk to {recall:.3f}")
        return rate


class VectorSet(Graph):
    """With the defaults: 8 bits, M 16, and EF 200 for inserts."""

    def __init__(self, server: Server, *search_options: str) -> None:
        super().__init__(server)
        self.search_options = search_options

    def storing(self, number: int, vector: bytes, is_new: bool) -> tuple[Request, bytes]:
        return ("VADD", "set", "FP32", vector, number, "SETATTR", f'{{"group":{number % GROUPS}}}'), b"%d" % is_new

    def searching(self, vector: bytes, group: int | None, ef: int | None) -> Request:
        condition = () if group is None else ("FILTER", f".group == {group}")
        width = () if ef is None else ("EF", ef)
        return "VSIM", "set", "FP32", vector, "COUNT", NEIGHBOURS, *width, *condition, *self.search_options

    def found(self, reply: object) -> list[int]:
        return [int(as_bytes(name)) for name in as_list(reply)]


class Index(Graph):
    """With the defaults: M 16, and EF 200 for inserts."""

    def __init__(self, server: Server, *options: str) -> None:
        super().__init__(server)
        attributes = ["TYPE", "FLOAT32", "DIM", str(DIMENSIONS), "DISTANCE_METRIC", "COSINE", *options]
        schema = f"group TAG vector VECTOR HNSW {len(attributes)} {' '.join(attributes)}"
        server.ask(f"FT.CREATE vectors ON HASH PREFIX 1 v: SCHEMA {schema}".split())

    def storing(self, number: int, vector: bytes, is_new: bool) -> tuple[Request, bytes]:
        return ("HSET", f"v:{number}", "vector", vector, "group", number % GROUPS), b"2" if is_new else b"0"

    def searching(self, vector: bytes, group: int | None, ef: int | None) -> Request:
        condition = "*" if group is None else f"(@group:{{{group}}})"
        width = "" if ef is None else f" EF_RUNTIME {ef}"
        query = f"{condition}=>[KNN {NEIGHBOURS} @vector $probe{width}]"
        return "FT.SEARCH", "vectors", query, "PARAMS", 2, "probe", vector, "NOCONTENT", "TIMEOUT", 0, "DIALECT", 2

    def found(self, reply: object) -> list[int]:
        return [int(as_bytes(key).removeprefix(b"v:")) for key in as_list(reply)[1:]]


@dataclass
class Contest:
    setting: Setting
    graphs: Mapping[str, Graph]

    def ours(self) -> list[str]:
        return [name for name in self.graphs if name != REDIS] or ["skipped"]

    def rates(self, what: str, turn: Callable[[Graph, int], float], bar: float | None) -> Iterator[Row]:
        turns = {name: functools.partial(turn, graph) for name, graph in self.graphs.items()}
        rates = self.setting.take_turns(what, turns)
        for name in self.ours():
            yield Rates(f"{name}: {what}", rates.get(name, []), REDIS, rates.get(REDIS, []), bar)

    def amounts(self, what: str, find: Callable[[Graph], float], least: float | None = None) -> Iterator[Row]:
        amounts = {name: find(graph) for name, graph in self.graphs.items()}
        print(f"{what}: {amounts}", file=sys.stderr)
        for name in self.ours():
            yield Amount(f"{name}: {what}", amounts.get(name), REDIS, amounts.get(REDIS), least=least)


def graphs_of(setting: Setting) -> dict[str, Graph]:
    graphs: dict[str, Graph] = {}
    if setting.wants("vector-set"):
        graphs["vector set"] = VectorSet(setting.ferrokit())
    if setting.wants("vector-index"):
        graphs["index, 8 bits"] = Index(setting.ferrokit(), "COMPRESSION", "SQ8")
        graphs["index, float32"] = Index(setting.ferrokit())
    if setting.wants("redis"):
        # A thread for each query would cost it more CPU time.
        graphs[REDIS] = VectorSet(setting.redis(), "NOTHREAD")
    return graphs


def rows(setting: Setting) -> Iterator[Row]:
    contest = Contest(setting, graphs_of(setting))
    count = setting.scaled(VECTORS, 2 * GROUPS * NEIGHBOURS)
    mixture = Mixture(count // VECTORS_OF_CLUSTER)
    vectors = mixture.draw(count)
    probes = mixture.draw(setting.scaled(QUERIES, 500))
    yield from contest.rates("inserts", lambda graph, number: graph.insert(vectors, setting.options.rounds, number), 1.2)

    queries = solve(vectors, probes, is_filtered=False)
    for graph in contest.graphs.values():
        graph.ef = graph.least_ef(queries)
    yield from contest.amounts(f"the least EF for a recall of {RECALL}", lambda graph: graph.ef)
    yield from contest.amounts("the recall with that EF", lambda graph: graph.recall(queries, graph.ef))
    yield from contest.rates("queries with that EF", lambda graph, number: graph.search(queries, RECALL, number), 1.2)

    filtered = solve(vectors, probes[:FILTERED_QUERIES], is_filtered=True)
    yield from contest.amounts("the recall with a filter that 1 % pass", lambda graph: graph.recall(filtered, graph.ef), RECALL)
    yield from contest.rates("queries with that filter", lambda graph, number: graph.search(filtered, 0, number), None)

    replaced = mixture.random.permutation(len(vectors))[: len(vectors) // 2].tolist()
    vectors[replaced] = mixture.draw(len(replaced))
    for graph in contest.graphs.values():
        graph.store(replaced, vectors, is_new=False)
    later = solve(vectors, probes, is_filtered=False)
    yield from contest.amounts("the recall after half were replaced", lambda graph: graph.recall(later, graph.ef), RECALL)
    yield from contest.amounts("the same with the default EF", lambda graph: graph.recall(later, None))
    yield from contest.amounts(f"the least EF for {RECALL} after that", lambda graph: graph.least_ef(later))
