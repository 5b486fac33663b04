"""The best ten texts by BM25, beside SQLite's FTS5 in this process."""

import contextlib
import functools
import itertools
import random
import sqlite3
import time
from collections.abc import Iterator, Sequence

from redis_cluster import Request, as_list
from redis_peers import Failed, as_bytes

from .setting import Server, Setting
from .table import Rates, Row

TEXTS = 100_000
WORDS_OF_TEXT = range(20, 101)
VOCABULARY = 50_000
# Nobody searches for the most frequent words.
STOP_WORDS = 10
BEST = 10
SYLLABLES = [consonant + vowel for consonant in "bdfgklmnprstvz" for vowel in "aiou"]


class Corpus:
    def __init__(self, count: int) -> None:
        self.random = random.Random(1)
        # By rank.
        self.words = self.random.sample(["".join(word) for word in itertools.product(SYLLABLES, repeat=3)], VOCABULARY)
        zipf = list(itertools.accumulate(1 / rank for rank in range(1, VOCABULARY + 1)))
        lengths = self.random.choices(WORDS_OF_TEXT, k=count)
        self.texts = [" ".join(self.random.choices(self.words, cum_weights=zipf, k=length)) for length in lengths]

    def terms(self, ranks: range, count: int) -> list[str]:
        """As often as they occur."""
        return [self.words[rank] for rank in self.random.choices(ranks, [1 / (rank + 1) for rank in ranks], k=count)]

    def phrases(self, count: int) -> list[str]:
        """Two words that follow each other in a text."""
        phrases: list[str] = []
        while len(phrases) < count:
            pair = self.random.choice(list(itertools.pairwise(self.random.choice(self.texts).split())))
            if not set(pair).intersection(self.words[:STOP_WORDS]):
                phrases.append(f'"{" ".join(pair)}"')
        return phrases


class Sqlite:
    def __init__(self, database: sqlite3.Connection, texts: Sequence[str]) -> None:
        self.database = database
        database.execute("CREATE VIRTUAL TABLE texts USING fts5(body, tokenize = 'ascii')")
        database.executemany("INSERT INTO texts(rowid, body) VALUES (?, ?)", enumerate(texts))
        database.execute("INSERT INTO texts(texts) VALUES ('optimize')")
        database.commit()

    def matches(self, query: str) -> set[int]:
        return {number for (number,) in self.database.execute("SELECT rowid FROM texts WHERE texts MATCH ?", [query])}

    def search(self, queries: Sequence[str], _: int) -> float:
        statement = f"SELECT rowid FROM texts WHERE texts MATCH ? ORDER BY bm25(texts) LIMIT {BEST}"
        before = time.thread_time()
        for query in queries:
            self.database.execute(statement, [query]).fetchall()
        return len(queries) / (time.thread_time() - before)


class Index:
    def __init__(self, server: Server, texts: Sequence[str]) -> None:
        self.server = server
        server.ask(["FT.CREATE", "texts", "ON", "HASH", "PREFIX", 1, "t:", "STOPWORDS", 0, "SCHEMA", "body", "TEXT", "NOSTEM"])
        server.load([("HSET", f"t:{number}", "body", text) for number, text in enumerate(texts)])
        server.ask(self.searching(texts[0].split()[0]))
        server.rest()

    def searching(self, query: str) -> Request:
        return "FT.SEARCH", "texts", query, "NOCONTENT", "SCORER", "BM25STD", "LIMIT", 0, BEST, "TIMEOUT", 0, "DIALECT", 2

    def search(self, queries: Sequence[str], matches: dict[str, set[int]], _: int) -> float:
        rate, replies = self.server.measure([self.searching(query) for query in queries])
        for query, reply in zip(queries, replies, strict=True):
            total, *keys = map(as_bytes, as_list(reply))
            best = {int(key.removeprefix(b"t:")) for key in keys}
            expected = matches[query]
            if int(total) != len(expected) or len(best & expected) != min(BEST, len(expected)):
                raise Failed(f"SQLite finds {query} in {len(expected)} texts, and the reply is {reply}")
        return rate


def rows(setting: Setting) -> Iterator[Row]:
    corpus = Corpus(setting.scaled(TEXTS, 100))
    sqlite = Sqlite(setting.stack.enter_context(contextlib.closing(sqlite3.connect(":memory:"))), corpus.texts)
    index = Index(setting.ferrokit(), corpus.texts) if setting.wants("text-index") else None
    kinds = {
        "a frequent term (ranks 11 to 1,000)": corpus.terms(range(STOP_WORDS, 1_000), 200),
        "a rare term (ranks 1,001 to 50,000)": corpus.terms(range(1_000, VOCABULARY), 4_000),
        "a phrase of two words": corpus.phrases(2_000),
    }
    for kind, queries in kinds.items():
        turns = {"SQLite": functools.partial(sqlite.search, queries)}
        if index:
            matches = {query: sqlite.matches(query) for query in set(queries)}
            turns["ferrokit"] = functools.partial(index.search, queries, matches)
        rates = setting.take_turns(kind, turns)
        yield Rates(f"FT.SEARCH for {kind}", rates.get("ferrokit", []), "SQLite's FTS5", rates["SQLite"], 2)
