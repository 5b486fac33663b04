"""SQLite's FTS5 for `ferrokit-bench modules`. Each line of JSON gets one line back."""

import json
import sqlite3
import sys
import time

SEARCH = "SELECT rowid FROM texts WHERE texts MATCH ? ORDER BY bm25(texts) LIMIT 10"


def main() -> None:
    texts = json.loads(sys.stdin.readline())
    database = sqlite3.connect(":memory:")
    database.execute("CREATE VIRTUAL TABLE texts USING fts5(body, tokenize = 'ascii')")
    database.executemany("INSERT INTO texts(rowid, body) VALUES (?, ?)", enumerate(texts))
    database.execute("INSERT INTO texts(texts) VALUES ('optimize')")
    database.commit()
    print(sqlite3.sqlite_version, flush=True)
    for line in sys.stdin:
        queries = json.loads(line)
        before = time.thread_time()
        results = [database.execute(SEARCH, [query]).fetchall() for query in queries]
        seconds = time.thread_time() - before
        best = [[number for (number,) in rows] for rows in results]
        print(json.dumps([seconds, best]), flush=True)


if __name__ == "__main__":
    main()
