"""A semantic cache with redisvl, and retrieval with LangChain. Neither knows that the server is not Redis.

    pip install redisvl langchain-redis langchain-huggingface sentence-transformers
    python semantic_search.py redis://localhost:6379

It checks its results, and removes the keys and indexes that it has made.
"""

import sys
import time
import uuid

from langchain_core.documents import Document
from langchain_huggingface import HuggingFaceEmbeddings
from langchain_redis import RedisConfig, RedisVectorStore
from redisvl.extensions.cache.llm import SemanticCache
from redisvl.query.filter import Num, Tag
from redisvl.utils.vectorize import HFTextVectorizer

MODEL = "sentence-transformers/all-MiniLM-L6-v2"
# The id, the topic, the year and the text.
ARTICLES = [
    ("moon", "space", 1969, "Apollo 11 landed the first astronauts on the Moon."),
    ("mars", "space", 2021, "The rover Perseverance collects rock samples on Mars."),
    ("telescope", "space", 2022, "The James Webb telescope photographs distant galaxies in infrared light."),
    ("bread", "food", 2020, "Sourdough bread rises because wild yeast ferments the flour."),
    ("cheese", "food", 1995, "Parmesan is a hard cheese that ripens for at least a year."),
    ("mooncake", "food", 2010, "Mooncakes are eaten under the full moon at the autumn festival."),
]


def show(what: str, found: object, expected: object) -> None:
    print(f"{what}: {found}")
    if found != expected:
        sys.exit(f"it should have been {expected}")


def cache_answers(cache: SemanticCache) -> None:
    """A question in other words gets the stored answer, and the language model need not be asked again."""

    def answers(question: str, language: str = "en") -> list[str]:
        return [hit["response"] for hit in cache.check(question, filter_expression=Tag("language") == language)]

    cache.store("What is the capital of France?", "Paris", filters={"language": "en"})
    cache.store("How many legs does a spider have?", "Eight", filters={"language": "en"})
    show("in other words", answers("Which city is the capital of France?"), ["Paris"])
    show("another question", answers("How do I bake bread?"), [])
    show("for another language", answers("What is the capital of France?", "de"), [])

    cache.store("What is the weather like today?", "Sunny", filters={"language": "en"}, ttl=3)
    show("while it is fresh", answers("How is the weather today?"), ["Sunny"])
    time.sleep(3.1)
    show("when it has expired", answers("How is the weather today?"), [])


def retrieve_articles(store: RedisVectorStore) -> None:
    def nearest(question: str, count: int = 1, condition: object = None) -> list[str]:
        return [found.metadata["name"] for found in store.similarity_search(question, k=count, filter=condition)]

    documents = [Document(text, metadata={"name": name, "topic": topic, "year": year}) for name, topic, year, text in ARTICLES]
    store.add_documents(documents, ids=[name for name, *_ in ARTICLES])
    question = "Who first walked on the lunar surface?"
    show("the nearest article", nearest(question), ["moon"])
    show("about food", nearest(question, condition=Tag("topic") == "food"), ["mooncake"])
    recent = (Tag("topic") == "space") & (Num("year") > 2000)
    show("about space since 2000", sorted(nearest(question, 5, recent)), ["mars", "telescope"])

    retriever = store.as_retriever(search_type="mmr", search_kwargs={"k": 1})
    show("by a retriever", [found.metadata["name"] for found in retriever.invoke("Why does dough rise?")], ["bread"])

    store.delete(["moon"])
    show("the rest after a deletion", sorted(nearest(question, 10)), ["bread", "cheese", "mars", "mooncake", "telescope"])


def main(url: str) -> None:
    run = uuid.uuid4().hex[:8]

    print("-- redisvl's SemanticCache")
    cache = SemanticCache(
        name=f"answers-{run}",
        redis_url=url,
        vectorizer=HFTextVectorizer(MODEL),
        distance_threshold=0.2,
        filterable_fields=[{"name": "language", "type": "tag"}],
    )
    try:
        cache_answers(cache)
    finally:
        cache.delete()

    embeddings = HuggingFaceEmbeddings(model_name=MODEL)
    fields = [{"name": "name", "type": "tag"}, {"name": "topic", "type": "tag"}, {"name": "year", "type": "numeric"}]
    for storage, algorithm in ("hash", "FLAT"), ("json", "HNSW"):
        print(f"-- LangChain's RedisVectorStore: {storage}, {algorithm}")
        config = RedisConfig(
            index_name=f"articles-{storage}-{run}",
            redis_url=url,
            storage_type=storage,
            indexing_algorithm=algorithm,
            metadata_schema=fields,
        )
        store = RedisVectorStore(embeddings, config=config)
        try:
            retrieve_articles(store)
        finally:
            store.index.delete(drop=True)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: semantic_search.py URL")
    main(sys.argv[1])
