#!/usr/bin/env python3
"""KNN of FT.SEARCH at several sizes, beside hnswlib and the vector sets of Redis 8.8, and VADD on all cores.

    pip install numpy redis hiredis tantivy hnswlib
    tests/bench/search_vectors.py target/release/eagledb /tmp/embeddings.f32 /tmp/graphs

Searches are measured as in vector_sets.py, all sizes in turns. If the file has too few vectors, the rest are blends of two.
Building the graphs takes about two hours, and 10 GB of memory and of disk. They stay in the directory, so a later run with the same
vectors takes some minutes. Remove a graph's folder to have it built again.
"""

import argparse
import contextlib
import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
import redis
from harness import Server, free_ports
from search import Index, price, running
from servers import redis_8_8
from vector_sets import (
    DIMENSIONS,
    NEAREST,
    QUERIES,
    ROUNDS,
    Contender,
    Library,
    VectorSet,
    insert,
    measure_searches,
    nearest,
    share_found,
    show,
)

SCHEMA = f"SCHEMA v VECTOR HNSW 10 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE M 16 EF_CONSTRUCTION 200 n NUMERIC"
CONTENDERS = ["index", "set", "redis", "hnswlib"]
# The ways to send VADD: its options, the clients, and the requests that each sends at once.
WAYS: dict[str, tuple[list[str], int, int]] = {
    "8 clients": ([], 8, 1),
    "8 clients with CAS": (["CAS"], 8, 1),
    "a pipeline": ([], 1, 500),
    "a pipeline with CAS": (["CAS"], 1, 500),
}
ADDED = 2000


def enlarged(rows: np.ndarray, count: int) -> np.ndarray:
    """Returns `count` vectors: the rows, and then normalised sums of two random rows each."""
    chance, parts = np.random.default_rng(1), [rows]
    while len(parts) * len(rows) < count:
        sums = rows + chance.permutation(rows)
        parts.append(sums / np.linalg.norm(sums, axis=1, keepdims=True))
    return np.vstack(parts)[:count]


def kept_library(folder: Path, vectors: np.ndarray) -> Library:
    library = Library(len(vectors))
    if (folder / "built").exists():
        library.index = type(library.index)("ip", DIMENSIONS)
        library.index.load_index(str(folder / "graph"))
        library.index.set_num_threads(1)
    else:
        insert([library], vectors)
        library.index.save_index(str(folder / "graph"))
    return library


@contextlib.contextmanager
def kept_server(name: str, program: str, folder: Path, vectors: np.ndarray) -> Iterator[VectorSet]:
    server = Server(name, [program], next(free_ports()))
    os.rmdir(server.dir)
    server.dir = str(folder)
    try:
        server.start()
        contender = Index(server, SCHEMA) if name == "index" else VectorSet(server, "Q8")
        contender.empty = 0
        if not (folder / "built").exists():
            insert([contender], vectors)
            assert name != "redis" or server.call("SAVE") == b"+OK"
        if isinstance(contender, Index):
            contender.settle()
        yield contender
    finally:
        server.stop()


def filtered(index: Index, vectors: np.ndarray, queries: np.ndarray) -> tuple[float, float]:
    """The microseconds and the recall of KNN with the default EF_RUNTIME, among the three tenths of the keys that pass a filter."""
    passing = np.flatnonzero([price(number) < 300 for number in range(len(vectors))])
    truth = passing[nearest(vectors[passing], queries)]
    seconds, replies = index.ask([[f"@n:[0 299]=>[KNN {NEAREST} @v $v]", "PARAMS", 2, "v", row.tobytes()] for row in queries])
    return seconds / len(queries) * 1e6, share_found([reply[1:] for reply in replies], truth)


def measure_sizes(columns: list[tuple[Contender, int]], vectors: np.ndarray, queries: np.ndarray) -> None:
    truths = {count: nearest(vectors[:count], queries) for count in {count for _, count in columns}}
    indexes = [(one, count) for one, count in columns if isinstance(one, Index)]
    show("", [one.name for one, _ in columns], "")
    show("vectors", [count for _, count in columns])
    show("bytes for a vector", [one.used_bytes() / count for one, count in columns])
    show("  without its hash", [one.index_bytes() / count for one, count in indexes])
    measure_searches([one for one, _ in columns], queries, [truths[count] for _, count in columns])
    results = [filtered(one, vectors[:count], queries) for one, count in indexes]
    show("with a filter, microseconds", [micros for micros, _ in results])
    show("  recall", [recall for _, recall in results], ".4f")


def additions_a_second(server: Server, way: str, first: int, vectors: np.ndarray) -> float:
    options, clients, at_once = WAYS[way]
    pack = redis.Connection().pack_command
    requests = [b"".join(pack("VADD", "k", "FP32", row.tobytes(), name, *options)) for name, row in enumerate(vectors, first)]

    def send(own: list[bytes]) -> None:
        with server.connect() as connection, connection.makefile("rb") as replies:
            for start in range(0, len(own), at_once):
                some = own[start : start + at_once]
                connection.sendall(b"".join(some))
                assert replies.read(4 * len(some)) == b":1\r\n" * len(some)

    began = time.monotonic()
    with ThreadPoolExecutor(clients) as threads:
        list(threads.map(send, [requests[client::clients] for client in range(clients)]))
    return len(requests) / (time.monotonic() - began)


def measure_additions(servers: list[Server], vectors: np.ndarray) -> None:
    """The ways take turns on one set, after a round that fills it."""
    rates: dict[str, list[list[float]]] = {way: [] for way in WAYS}
    for turn, way in enumerate([*WAYS] * (1 + ROUNDS)):
        rates[way].append([additions_a_second(server, way, turn * ADDED, vectors[turn * ADDED :][:ADDED]) for server in servers])
    show("VADD in a second", [server.name for server in servers], "")
    for way, rounds in rates.items():
        show(f"  {way}", np.median(rounds[1:], axis=0))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("embeddings")
    parser.add_argument("graphs", type=Path, help="the directory in which the graphs are kept")
    parser.add_argument("--vectors", type=int, nargs="*", default=[100_000, 1_000_000])
    parser.add_argument("--beside", nargs="*", choices=CONTENDERS[1:], default=CONTENDERS[2:], help="`set` is a vector set of EagleDB")
    options = parser.parse_args()
    rows = np.fromfile(options.embeddings, "<f4").reshape(-1, DIMENSIONS)
    vectors = enlarged(rows[:-QUERIES], max([*options.vectors, len(WAYS) * (1 + ROUNDS) * ADDED]))
    programs = {"index": options.eagledb, "set": options.eagledb, "redis": redis_8_8().split("=", 1)[1]}
    with contextlib.ExitStack() as stack:
        columns: list[tuple[Contender, int]] = []
        for name, count in ((name, count) for name in ["index", *options.beside] for count in options.vectors):
            folder = options.graphs.resolve() / f"{name}-{count}"
            folder.mkdir(parents=True, exist_ok=True)
            if name in programs:
                columns.append((stack.enter_context(kept_server(name, programs[name], folder, vectors[:count])), count))
            else:
                columns.append((kept_library(folder, vectors[:count]), count))
            (folder / "built").touch()
        if columns:
            measure_sizes(columns, vectors, rows[-QUERIES:])
    with contextlib.ExitStack() as stack:
        names = ["set", *(name for name in options.beside if name == "redis")]
        measure_additions([stack.enter_context(running(name, programs[name])) for name in names], vectors)


if __name__ == "__main__":
    main()
