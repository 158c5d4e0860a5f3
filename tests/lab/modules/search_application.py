"""A help desk on RedisVL: it finds articles by meaning and by words, and caches its answers.

    search_application.py redis://HOST:PORT

It knows nothing of EagleDB or of clusters. It checks its results, and prints them, so that two runs can be compared.
"""

import sys
from typing import Any

import numpy
from embeddings import DIMENSION, embed
from redis.commands.search import reducers
from redis.commands.search.aggregation import AggregateRequest
from redisvl.extensions.cache.llm import SemanticCache
from redisvl.index import SearchIndex
from redisvl.query import (
    CountQuery,
    HybridQuery,
    TextQuery,
    VectorQuery,
    VectorRangeQuery,
)
from redisvl.query.filter import Num, Tag
from redisvl.utils.vectorize import CustomVectorizer

# For each name: the topic, the year and the text.
ARTICLES = {
    "password": ("account", 2023, "Reset a forgotten password with the link on the sign-in page."),
    "closing": ("account", 2024, "Closing your account erases all personal data within thirty days."),
    "codes": ("account", 2025, "Two-factor authentication sends a code to your phone."),
    "email": ("account", 2022, "Change your email address in the profile settings."),
    "refund": ("billing", 2025, "Refunds are paid to the original card within a week."),
    "invoice": ("billing", 2023, "Download invoices as PDF files for your tax return."),
    "cards": ("billing", 2022, "We accept credit cards, debit cards, vouchers and bank transfers."),
    "student": ("billing", 2024, "Students get a discount of twenty percent."),
    "tracking": ("shipping", 2025, "Track a parcel with the number in its dispatch notice."),
    "abroad": ("shipping", 2023, "International delivery takes two weeks, and customs may charge a fee."),
    "damage": ("shipping", 2024, "If an item arrives damaged, send us a photo and we replace it."),
    "pickup": ("shipping", 2022, "Orders can be collected from our stores on weekdays."),
}
QUESTIONS = {"I cannot log in": "password", "When do I get my money back?": "refund", "My vase came broken": "damage"}
SCHEMA = {
    "index": {"name": "articles", "prefix": "article", "storage_type": "json"},
    "fields": [
        {"name": "name", "type": "tag"},
        {"name": "topic", "type": "tag"},
        {"name": "year", "type": "numeric"},
        {"name": "text", "type": "text"},
        {"name": "meaning", "type": "vector", "attrs": {"algorithm": "hnsw", "dims": DIMENSION, "distance_metric": "cosine"}},
    ],
}


def expect(title: str, found: Any, expected: Any) -> None:
    print(f"{title}: {found}")
    if found != expected:
        raise SystemExit(f"{title}: found {found}, but expected {expected}")


def names(index: SearchIndex, query: Any) -> list[str]:
    return [row["name"] for row in index.query(query)]


def search_by_meaning(index: SearchIndex, question: str, answer: str) -> None:
    """Compares the server's results with distances that are calculated here."""
    distances = {name: 1 - numpy.dot(embed(question), embed(text)) for name, (_, _, text) in ARTICLES.items()}
    ranking, arguments = sorted(distances, key=distances.__getitem__), (embed(question), "meaning", ["name"])
    expect(question, names(index, VectorQuery(*arguments, num_results=4)), [answer, *ranking[1:4]])
    recent = VectorQuery(*arguments, (Tag("topic") != "billing") & (Num("year") >= 2024), num_results=3)
    expect(
        "  filtered", names(index, recent), [name for name in ranking if ARTICLES[name][0] != "billing" and ARTICLES[name][1] >= 2024][:3]
    )
    near = VectorRangeQuery(*arguments, distance_threshold=0.8)
    expect("  near", names(index, near), [name for name in ranking if distances[name] <= 0.8])


def search_by_words(index: SearchIndex) -> None:
    rows = index.query(TextQuery("cards", "text", return_fields=["name"], stopwords=None))
    expect("words", [row["name"] for row in rows], ["cards", "refund"])
    print("scores:", [round(row["score"], 9) for row in rows])
    hybrid = HybridQuery("weeks", "text", embed("shipping to another country"), "meaning", return_fields=["name"], stopwords=None)
    expect("words and meaning", names(index, hybrid)[:2], ["abroad", "refund"])
    topics = AggregateRequest("@year:[2023 +inf]").group_by("@topic", reducers.count().alias("articles")).sort_by("@topic")
    expect("topics", [row[1::2] for row in index.aggregate(topics).rows], [[b"account", b"3"], [b"billing", b"3"], [b"shipping", b"3"]])


def cache_answers(url: str) -> None:
    cache = SemanticCache("answers", distance_threshold=0.3, vectorizer=CustomVectorizer(embed), redis_url=url)
    cache.store("How do I reset my password?", "Use the link.")
    expect("the same question", [hit["response"] for hit in cache.check("How can my password be reset?")], ["Use the link."])
    expect("another question", cache.check("Do you ship to Norway?"), [])
    cache.delete()


def main(url: str) -> None:
    index = SearchIndex.from_dict(SCHEMA, redis_url=url)
    index.create(overwrite=True, drop=True)
    articles = [
        {"name": name, "topic": topic, "year": year, "text": text, "meaning": embed(text)} for name, (topic, year, text) in ARTICLES.items()
    ]
    index.load(articles, id_field="name")
    for question, answer in QUESTIONS.items():
        search_by_meaning(index, question, answer)
    search_by_words(index)
    index.drop_keys([index.key("refund"), index.key("cards")])
    expect("after deleting", index.query(CountQuery(Tag("topic") == "billing")), 2)
    cache_answers(url)
    index.delete(drop=True)


if __name__ == "__main__":
    main(sys.argv[1])
