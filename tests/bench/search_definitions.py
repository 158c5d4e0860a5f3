#!/usr/bin/env python3
"""What definitions, writes, queries and restarts cost with ten indexes and with many, on one server and on three nodes.

    pip install redis
    tests/bench/search_definitions.py target/release/eagledb [--indexes 10 10000]

Each index has a prefix of its own and one key. One client sends one request at a time. Times are the processor time of all nodes for a
request, with the background work that it causes, and the time that the client waits. `search.py` runs this too.
"""

import argparse
import contextlib
import signal
import time
from collections.abc import Iterator, Sequence

import redis
from harness import Server, free_ports
from throughput import Cluster

REQUESTS, BATCH = 1000, 1000
# Longer than the time until a checkpoint.
SETTLING_SECONDS = 2.5

Request = list[str | int]


def create(name: str) -> Request:
    return ["FT.CREATE", name, "PREFIX", 1, f"{{{name}}}:", "SCHEMA", "t", "TEXT", "n", "NUMERIC"]


def connect(server: Server) -> redis.Redis:
    client = redis.Redis(port=server.port, socket_timeout=600)
    client.response_callbacks.clear()
    return client


def send_all(client: redis.Redis, requests: Sequence[Request]) -> None:
    for first in range(0, len(requests), BATCH):
        pipeline = client.pipeline(transaction=False)
        for request in requests[first : first + BATCH]:
            pipeline.execute_command(*request)
        pipeline.execute()


def measure(nodes: Sequence[Server], count: int, requests: int) -> dict[str, float]:
    client, figures = connect(nodes[0]), {}
    if len(nodes) > 1:
        client.execute_command("CONFIG", "SET", "cluster-routing", "proxy")

    def cpu_seconds() -> float:
        return sum(node.cpu_seconds() for node in nodes)

    def timed(title: str, series: Sequence[Request]) -> None:
        before, began = cpu_seconds(), time.monotonic()
        for request in series:
            client.execute_command(*request)
        figures[f"{title}, waited µs"] = (time.monotonic() - began) / len(series) * 1e6
        time.sleep(SETTLING_SECONDS)
        figures[f"{title}, processor µs"] = (cpu_seconds() - before) / len(series) * 1e6

    began = time.monotonic()
    send_all(client, [create(f"i{number}") for number in range(count)])
    figures["defining all, ms"] = (time.monotonic() - began) * 1e3
    send_all(client, [["HSET", f"{{i{number}}}:0", "t", "word"] for number in range(count)])
    time.sleep(2 * SETTLING_SECONDS)
    before = cpu_seconds()
    time.sleep(SETTLING_SECONDS)
    figures["idle, processor µs in a second"] = (cpu_seconds() - before) / SETTLING_SECONDS * 1e6
    turns = range(requests)
    timed("FT.CREATE or FT.DROPINDEX", [["FT.DROPINDEX", "new"] if turn % 2 else create("new") for turn in turns])
    timed("FT.SYNUPDATE", [["FT.SYNUPDATE", "i0", turn, f"a{turn}", f"b{turn}"] for turn in turns])
    timed("HSET", [["HSET", f"{{i{turn % 10}}}:{turn}", "t", "word", "n", turn] for turn in turns])
    timed("FT.SEARCH", [["FT.SEARCH", f"i{turn % 10}", "word", "NOCONTENT"] for turn in turns])
    client.close()
    began = time.monotonic()
    nodes[0].stop(signal.SIGKILL)
    nodes[0].start()
    figures["kill -9 to PONG, ms"] = (time.monotonic() - began) * 1e3
    # A node of a cluster refuses requests for a moment.
    while not nodes[0].call("FT.SEARCH i1 word LIMIT 0 0").startswith(b"*"):
        time.sleep(0.001)
    figures["kill -9 to a search, ms"] = (time.monotonic() - began) * 1e3
    return figures


def measure_alter(server: Server, count: int) -> None:
    """The longest wait of a query of an earlier field, while a field is added to all keys."""
    client = connect(server)
    client.execute_command("FT.CREATE", "i", "SCHEMA", "t", "TAG")
    send_all(client, [["HSET", number, "t", number % 1000, "u", f"some words {number}"] for number in range(count)])
    query: Request = ["FT.SEARCH", "i", "@t:{7}", "LIMIT", 0, 0]
    due, began, longest = client.execute_command(*query), time.monotonic(), 0.0
    client.execute_command("FT.ALTER", "i", "SCHEMA", "ADD", "u", "TEXT")
    while server.info("search")["search_number_of_active_indexes_indexing"] != "0":
        asked = time.monotonic()
        assert client.execute_command(*query) == due
        longest = max(longest, time.monotonic() - asked)
    print(f"FT.ALTER of {count} keys took {time.monotonic() - began:.1f} s. A query waited {longest * 1e3:.1f} ms at most")


@contextlib.contextmanager
def running(program: str, is_cluster: bool) -> Iterator[list[Server]]:
    server = Server("eagledb", [program], next(free_ports()))
    whole = Cluster(server, server.port, None) if is_cluster else server
    try:
        whole.start()
        yield whole.nodes if isinstance(whole, Cluster) else [server]
    finally:
        whole.remove()
        server.remove()


def measure_definitions(program: str, counts: Sequence[int], requests: int = REQUESTS, altered: int = 400_000) -> None:
    for title, is_cluster in (("one server", False), ("three nodes", True)):
        columns = []
        for count in counts:
            with running(program, is_cluster) as nodes:
                columns.append(measure(nodes, count, requests))
        print(f"{title + ', indexes':44}{''.join(f'{count:>12}' for count in counts)}")
        for row in columns[0]:
            print(f"{row:44}{''.join(f'{column[row]:>12.0f}' for column in columns)}", flush=True)
    with running(program, False) as nodes:
        measure_alter(nodes[0], altered)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("--indexes", type=int, nargs="+", default=[10, 10_000], help="each at least 10")
    parser.add_argument("--requests", type=int, default=REQUESTS, help="of each kind")
    parser.add_argument("--altered", type=int, default=400_000, help="the keys for FT.ALTER")
    options = parser.parse_args()
    measure_definitions(options.eagledb, options.indexes, options.requests, options.altered)


if __name__ == "__main__":
    main()
