#!/usr/bin/env python3
"""FT.SEARCH beside tantivy for text, at two sizes.

    pip install numpy redis hiredis tantivy hnswlib
    tests/bench/search.py target/release/eagledb /tmp/embeddings [--only text|definitions]

embeddings.py writes PREFIX.txt. A text document is six random lines of it. Queries draw their words from those
lines, so common words are common in them too. Each asks for the best ten by BM25 and the number of all matches. Neither side has stems
or stop words, so both must count the same. The target is at most twice the time.
search_vectors.py measures KNN, and search_definitions.py many indexes.

Times are processor time, except after kill -9. Those of EagleDB include the protocol, and for inserts the keys and all merges. The
library runs in this process. The contenders take turns.
"""

import argparse
import contextlib
import math
import random
import re
import signal
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import tantivy
from harness import Server, free_ports
from search_definitions import measure_definitions
from vector_sets import BATCH, NEAREST, ROUNDS, VectorSet, show

LINES, TEXT_QUERIES = 6, 200

# Each kind of query, as EagleDB and tantivy spell it. `a` and `b` are neighbours in a line; `c` and `long` come from other lines.
KINDS = {
    "one word": ("{a}", "{a}"),
    "both of two words": ("{a} {b}", "+{a} +{b}"),
    "any of three words": ("{a}|{b}|{c}", "{a} {b} {c}"),
    "phrase": ('"{a} {b}"', '"{a} {b}"'),
    "word and range": ("{a} @n:[100 299]", "+{a} +n:[100 TO 299]"),
    "prefix": ("{long:.4}*", "{long:.4}.*"),
    "fuzzy": ("%{long}%", "{long}"),
}


class Index(VectorSet):
    """An index over hashes, with the methods of a vector set."""

    def __init__(self, server: Server, definition: str) -> None:
        super().__init__(server, "")
        self.run([["FT._CREATEIFNX", "i", *definition.split()]])
        self.began = server.cpu_seconds()

    def add(self, first: int, vectors: np.ndarray) -> float:
        return self.run([["HSET", name, "v", row.tobytes(), "n", price(name)] for name, row in enumerate(vectors, first)])[0]

    def ask(self, queries: list[list]) -> tuple[float, list[list]]:
        """Returns the seconds, and for each query the number of matches followed by the best keys."""
        seconds, replies = self.run([["FT.SEARCH", "i", *query, "NOCONTENT", "DIALECT", 2, "TIMEOUT", 60_000] for query in queries])
        if isinstance(replies[0], dict):
            replies = [[reply[b"total_results"], *(hit[b"id"] for hit in reply[b"results"])] for reply in replies]
        return seconds, replies

    def search(self, queries: np.ndarray, ef: int) -> tuple[float, list]:
        seconds, replies = self.ask([knn(row, ef) for row in queries])
        return seconds, [reply[1:] for reply in replies]

    def settle(self) -> float:
        """Waits until the merges have ended. Returns the processor time since the index was created."""
        before = -math.inf
        while (now := self.server.cpu_seconds()) - before > 0.05:
            before = now
            time.sleep(3)
        return now - self.began

    def index_bytes(self) -> float:
        info = self.run([["FT.INFO", "i"]])[1][0]
        info = info if isinstance(info, dict) else dict(zip(info[::2], info[1::2], strict=True))
        return float(info[b"total_index_memory_sz_mb"]) * 2**20

    def restart(self, write: list, query: list) -> None:
        """Kills the server just after a write, which the first search must find beside the earlier results."""
        due = {write[1], *self.ask([query])[1][0][1:3]}
        self.run([write])
        self.client.close()
        began = time.monotonic()
        self.server.stop(signal.SIGKILL)
        self.server.start()
        assert due <= {*self.ask([query])[1][0][1:]}
        show("kill -9 to a right search, ms", [(time.monotonic() - began) * 1e3])


def knn(vector: np.ndarray, ef: int) -> list:
    return [f"*=>[KNN {NEAREST} @v $v EF_RUNTIME {ef}]", "PARAMS", 2, "v", vector.tobytes(), "SORTBY", "__v_score"]


class Tantivy:
    def __init__(self, folder: str, texts: list[str]) -> None:
        builder = tantivy.SchemaBuilder()
        builder.add_text_field("key", tokenizer_name="raw", index_option="basic")
        builder.add_text_field("t")
        builder.add_integer_field("n", indexed=True, fast=True)
        self.schema = builder.build()
        self.index = tantivy.Index(self.schema, folder)
        # Only the library's own threads count, since this one runs Python.
        before = time.process_time() - time.thread_time()
        writer = self.index.writer(1 << 30, 1)
        for number, text in enumerate(texts):
            writer.add_document(tantivy.Document(key=str(number), t=text, n=price(number)))
        writer.commit()
        writer.wait_merging_threads()
        self.insert_seconds = time.process_time() - time.thread_time() - before
        self.bytes = sum(file.stat().st_size for file in Path(folder).iterdir())
        self.index.reload()

    def parse(self, kind: str, text: str) -> tantivy.Query:
        if kind == "prefix":
            return tantivy.Query.regex_query(self.schema, "t", text)
        if kind == "fuzzy":
            return tantivy.Query.fuzzy_term_query(self.schema, "t", text, transposition_cost_one=False)
        return self.index.parse_query(text, ["t"])

    def ask(self, kind: str, queries: list[str]) -> tuple[float, list[int]]:
        searcher, before = self.index.searcher(), time.thread_time()
        counts = [searcher.search(self.parse(kind, query), NEAREST, count=True).count for query in queries]
        return time.thread_time() - before, counts


def price(number: int) -> int:
    return number * 7919 % 1000


def corpus(path: str, count: int) -> tuple[list[str], list[dict[str, str]]]:
    """Returns the documents, and the words for each query."""
    chance = random.Random(1)
    lines = [words for line in Path(path).read_text().lower().splitlines() if len(words := re.findall("[a-z]{1,30}", line)) > 1]
    long = [word for words in lines for word in words if len(word) > 4]
    drawn = []
    for words in chance.sample(lines, TEXT_QUERIES):
        at = chance.randrange(len(words) - 1)
        drawn.append({"a": words[at], "b": words[at + 1], "c": chance.choice(chance.choice(lines)), "long": chance.choice(long)})
    joined = [" ".join(words) for words in lines]
    return [" ".join(chance.choices(joined, k=LINES)) for _ in range(count)], drawn


def measure_text(server: Server, folder: str, texts: list[str], drawn: list[dict[str, str]]) -> None:
    count = len(texts)
    show(f"{count} texts of {sum(map(len, texts)) // count} bytes", ["eagledb", "tantivy"], "")
    theirs, ours = Tantivy(folder, texts), Index(server, "STOPWORDS 0 SCHEMA t TEXT NOSTEM n NUMERIC")
    for first in range(0, count, BATCH):
        ours.run([["HSET", name, "t", text, "n", price(name)] for name, text in enumerate(texts[first : first + BATCH], first)])
    show("insert, microseconds", [ours.settle() / count * 1e6, theirs.insert_seconds / count * 1e6], ".1f")
    show("bytes of index for a document", [ours.index_bytes() / count, theirs.bytes / count])
    for kind, (own, other) in KINDS.items():
        turns = []
        for _ in range(ROUNDS):
            seconds, replies = ours.ask([[own.format(**words), "VERBATIM"] for words in drawn])
            their_seconds, counts = theirs.ask(kind, [other.format(**words) for words in drawn])
            assert [reply[0] for reply in replies] == counts, kind
            turns.append([seconds, their_seconds])
        least = np.min(turns, axis=0) / len(drawn) * 1e6
        show(f"{kind}, microseconds", [*least.round().astype(int), "MISSED" if least[0] > 2 * least[1] else ""], "")
    before = server.cpu_seconds()
    for name in range(BATCH):
        ours.run([["HSET", name, "t", f"{texts[name]} new{name}"]])
        assert ours.ask([[f"new{name}"]])[1] == [[1, b"%d" % name]]
    show("a write and its search, microseconds", [(server.cpu_seconds() - before) / BATCH * 1e6])
    ours.restart(["HSET", b"last", "t", f"{drawn[0]['long']} " * 20], [drawn[0]["long"], "VERBATIM"])


@contextlib.contextmanager
def running(name: str, program: str) -> Iterator[Server]:
    server = Server(name, [program], next(free_ports()))
    try:
        server.start()
        yield server
    finally:
        server.remove()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("prefix")
    parser.add_argument("--only", choices=["text", "definitions"])
    parser.add_argument("--texts", type=int, nargs="+", default=[100_000, 1_000_000])
    parser.add_argument("--indexes", type=int, nargs="+", default=[10, 10_000])
    options = parser.parse_args()
    if options.only in (None, "definitions"):
        measure_definitions(options.eagledb, options.indexes)
    if options.only in (None, "text"):
        for count in options.texts:
            with running("eagledb", options.eagledb) as server, tempfile.TemporaryDirectory() as folder:
                measure_text(server, folder, *corpus(f"{options.prefix}.txt", count))


if __name__ == "__main__":
    main()
