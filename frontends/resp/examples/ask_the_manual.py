"""Indexes ferrokit's manual, and answers questions with its passages. The server makes all vectors.

    pip install redis
    python ask_the_manual.py redis://localhost:6379 ["a question" ...]

The server needs an embedder named `mini` with 384 dimensions; docs/embeddings.md shows how to declare one.
Without questions, it asks some of its own and checks the answers.
"""

import re
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import redis

Ask = Callable[..., Any]

MANUAL = Path(__file__).resolve().parents[3] / "docs"
PASSAGE_CHARACTERS = 900
SCHEMA = """place TAG text TEXT
    vector VECTOR HNSW 10 TYPE FLOAT32 DIM 384 DISTANCE_METRIC COSINE EMBEDDER mini SOURCE text"""
# Each with the page on which the answer is.
QUESTIONS = {
    "How do I promote a replica after the primary has died?": "replication.md",
    "How can I bring my data over from a running Redis?": "migration.md",
    "How do I undo a FLUSHALL that somebody sent an hour ago?": "recovery.md",
    "How are old samples averaged into coarser ones?": "timeseries.md",
}


def passages() -> Iterator[tuple[str, str]]:
    """The place and the text. A model reads only some hundred words, so long sections are cut between paragraphs."""
    for page in sorted(MANUAL.glob("*.md")):
        first, *sections = re.split(r"^#{2,3} ", page.read_text(encoding="utf-8"), flags=re.MULTILINE)
        title, _, introduction = first.removeprefix("# ").partition("\n")
        for section in [f"Introduction\n{introduction}", *sections]:
            heading, _, body = section.partition("\n")
            place = f"{page.name}: {heading}"
            passage = ""
            for paragraph in body.strip().split("\n\n"):
                if passage and len(passage) + len(paragraph) > PASSAGE_CHARACTERS:
                    yield place, f"{title}. {heading}.\n{passage}"
                    passage = ""
                passage += paragraph + "\n"
            yield place, f"{title}. {heading}.\n{passage}"


def pairs(reply: list[Any]) -> dict[str, Any]:
    return dict(zip(reply[::2], reply[1::2], strict=True))


def index_manual(ask: Ask) -> None:
    ask("FT.CREATE", "manual", "PREFIX", 1, "passage:", "SCHEMA", *SCHEMA.split())
    for number, (place, text) in enumerate(passages()):
        ask("HSET", f"passage:{number}", "place", place, "text", text)
    while (info := pairs(ask("FT.INFO", "manual")))["embedding_backlog"] > 0:
        status = pairs(info["Index Errors"])["background indexing status"]
        if status != "OK":
            sys.exit(status)
        time.sleep(0.5)
    print(f"{info['texts_embedded']} passages are embedded.")


def answer(ask: Ask, question: str) -> list[dict[str, str]]:
    """One command finds the passages by their words and by their meaning."""
    any_word = "|".join(re.findall(r"\w+", question))
    query = ["SEARCH", any_word, "VSIM", "@vector", "$question", "LOAD", 2, "@place", "@text", "LIMIT", 0, 3]
    reply = ask("FT.HYBRID", "manual", *query, "PARAMS", 2, "question", question)
    return [pairs(row) for row in pairs(reply)["results"]]


def main() -> None:
    url, *questions = sys.argv[1:] or ["redis://localhost:6379"]
    client = redis.Redis.from_url(url, protocol=2, decode_responses=True)
    # Without the client's own parsing, the replies are those of the manual.
    client.response_callbacks.clear()
    ask: Ask = client.execute_command
    index_manual(ask)
    try:
        for question in questions or QUESTIONS:
            found = answer(ask, question)
            print(f"\n{question}")
            for passage in found:
                print(f"  {passage['place']}\n    {' '.join(passage['text'].split())[:160]}...")
            page = QUESTIONS.get(question, "")
            if not any(passage["place"].startswith(page) for passage in found):
                sys.exit(f"no passage is from {page}")
    finally:
        ask("FT.DROPINDEX", "manual", "DD")


if __name__ == "__main__":
    main()
