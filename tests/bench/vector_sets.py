#!/usr/bin/env python3
"""VADD and VSIM beside Redis 8.8 and hnswlib: processor time at equal recall, and bytes for an element.

    pip install numpy redis hnswlib
    tests/bench/vector_sets.py target/release/eagledb /tmp/embeddings.f32 [NAME=SERVER...]

pip compiles hnswlib for this processor. embeddings.py writes the vectors. The last 1,000 are the queries. All graphs have M 16 and a
build EF of 200. Recall is the share of the ten nearest vectors, by the exact floats, that a search finds. The contenders take turns.
The run takes about fifteen minutes.
"""

import argparse
import contextlib
import signal
import time

import hnswlib
import numpy as np
import redis
from harness import Server, free_ports
from servers import redis_8_8

DIMENSIONS, QUERIES, NEAREST, BATCH, ROUNDS = 384, 1000, 10, 1000, 3
RECALLS = (0.95, 0.99)


class VectorSet:
    def __init__(self, server: Server, quantisation: str) -> None:
        self.name, self.server, self.quantisation = server.name, server, quantisation
        self.client, self.empty = redis.Redis(port=server.port, socket_timeout=600), server.used_bytes()
        self.client.response_callbacks.clear()

    def run(self, requests: list[list]) -> tuple[float, list]:
        pipeline, before = self.client.pipeline(transaction=False), self.server.cpu_seconds()
        for request in requests:
            pipeline.execute_command(*request)
        replies = pipeline.execute()
        return self.server.cpu_seconds() - before, replies

    def add(self, first: int, vectors: np.ndarray) -> float:
        return self.run([["VADD", "k", "FP32", row.tobytes(), name, self.quantisation] for name, row in enumerate(vectors, first)])[0]

    def search(self, queries: np.ndarray, ef: int) -> tuple[float, list]:
        # NOTHREAD spares Redis the start of a thread for each search.
        return self.run([["VSIM", "k", "FP32", row.tobytes(), "COUNT", NEAREST, "EF", ef, "NOTHREAD"] for row in queries])

    def used_bytes(self) -> int:
        return self.server.used_bytes() - self.empty


class Library:
    name = "hnswlib"

    def __init__(self, count: int) -> None:
        self.index = hnswlib.Index("ip", DIMENSIONS)
        self.index.init_index(count, M=16, ef_construction=200)
        self.index.set_num_threads(1)

    def add(self, first: int, vectors: np.ndarray) -> float:
        before = time.thread_time()
        self.index.add_items(vectors, range(first, first + len(vectors)))
        return time.thread_time() - before

    def search(self, queries: np.ndarray, ef: int) -> tuple[float, list]:
        self.index.set_ef(ef)
        before = time.thread_time()
        found, _ = self.index.knn_query(queries, NEAREST)
        return time.thread_time() - before, found.tolist()

    def used_bytes(self) -> int:
        state = self.index.__getstate__()[0]
        return state["data_level0"].nbytes + state["link_lists"].nbytes


Contender = VectorSet | Library


def nearest(vectors: np.ndarray, queries: np.ndarray) -> np.ndarray:
    return np.vstack([np.argpartition(some @ vectors.T, -NEAREST)[:, -NEAREST:].copy() for some in np.split(queries, 10)])


def share_found(found: list, truth: np.ndarray) -> float:
    return sum(len({*map(int, names)} & {*due}) for names, due in zip(found, truth, strict=True)) / truth.size


def least_ef(contender: Contender, queries: np.ndarray, truth: np.ndarray, wanted: float) -> tuple[int, float]:
    """Bisects for the least EF up to 1,000 that reaches a recall, to within 5 %. Returns it with its recall."""

    def recall(ef: int) -> float:
        return share_found(contender.search(queries, ef)[1], truth)

    low, high = NEAREST, 1000
    while high > max(low * 1.05, low + 1):
        middle = round((low * high) ** 0.5)
        low, high = (low, middle) if recall(middle) >= wanted else (middle, high)
    return high, recall(high)


def show(title: str, figures: list, form: str = ".0f") -> None:
    print(f"{title:36}{''.join(f'{figure:>12{form}}' for figure in figures)}", flush=True)


def insert(contenders: list[Contender], vectors: np.ndarray) -> np.ndarray:
    """Returns each contender's microseconds for a vector."""
    turns = [[one.add(first, vectors[first : first + BATCH]) for one in contenders] for first in range(0, len(vectors), BATCH)]
    return np.sum(turns, axis=0) / len(vectors) * 1e6


def measure(contenders: list[Contender], vectors: np.ndarray, queries: np.ndarray) -> None:
    show(f"{len(vectors)} vectors", [one.name for one in contenders], "")
    show("insert, microseconds", insert(contenders, vectors))
    show("bytes for an element", [one.used_bytes() / len(vectors) for one in contenders])
    measure_searches(contenders, queries, [nearest(vectors, queries)] * len(contenders))


def measure_searches(contenders: list[Contender], queries: np.ndarray, truths: list[np.ndarray]) -> None:
    """Each contender has its own right results."""
    for wanted in RECALLS:
        efs, recalls = zip(*(least_ef(one, queries, truth, wanted) for one, truth in zip(contenders, truths, strict=True)), strict=True)
        turns = [[one.search(queries, ef)[0] for one, ef in zip(contenders, efs, strict=True)] for _ in range(ROUNDS)]
        show(f"search for {wanted}, microseconds", np.min(turns, axis=0) / len(queries) * 1e6)
        show("  EF", efs)
        show("  recall", recalls, ".4f")


def restart(ours: VectorSet, queries: np.ndarray) -> None:
    due = ours.search(queries[:1], 100)[1]
    ours.client.close()
    began = time.monotonic()
    ours.server.stop(signal.SIGKILL)
    ours.server.start()
    assert ours.search(queries[:1], 100)[1] == due
    show("kill -9 to a right VSIM, ms", [(time.monotonic() - began) * 1e3])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("embeddings")
    parser.add_argument("others", nargs="*", metavar="NAME=SERVER", help="by default Redis 8.8")
    parser.add_argument("--count", type=int, default=100_000)
    parser.add_argument("--quantisation", choices=["Q8", "NOQUANT", "BIN"], default="Q8")
    options = parser.parse_args()
    rows = np.fromfile(options.embeddings, "<f4").reshape(-1, DIMENSIONS)
    vectors, queries = rows[:-QUERIES][: options.count], rows[-QUERIES:]
    ports, sets = free_ports(), []
    with contextlib.ExitStack() as running:
        for name, program in (named.split("=", 1) for named in [f"eagledb={options.eagledb}", *(options.others or [redis_8_8()])]):
            server = Server(name, [program], next(ports))
            running.callback(server.remove)
            server.start()
            sets.append(VectorSet(server, options.quantisation))
        measure([*sets, Library(len(vectors))], vectors, queries)
        restart(sets[0], queries)


if __name__ == "__main__":
    main()
