#!/usr/bin/env python3
"""Two delays beside their limits: of other clients while MIGRATE moves a large key, and until a cluster agrees that a node has failed.

    tests/bench/delays.py [--eagledb PATH] [--elements N] [--rounds N]

Both parts run EagleDB together with Redis 7.0. Exits with 1 if the median of the rounds is above a limit.
"""

import argparse
import contextlib
import random
import signal
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from harness import Server, encode, free_ports, wait_until
from moves import ask
from servers import peer

STALL_MAX_MS = 50
NODE_TIMEOUT_MS = 3000
# A node that has just replied is asked again after half the timeout, and then has the whole timeout to reply. The rest is for gossip.
AGREEMENT_MAX_MS = NODE_TIMEOUT_MS * 3 // 2 + 2000

# The command that adds one element to a key of each type.
ADDITIONS = {
    "list": b"RPUSH large element:%d",
    "set": b"SADD large member:%d",
    "hash": b"HSET large field:%d %d",
    "zset": b"ZADD large %d member:%d",
    "stream": b"XADD large * field %d",
}
# A large string has this many bytes for each element of the other types.
STRING_BYTES = 100

Program = tuple[str, list[str]]


@contextlib.contextmanager
def running(programs: list[Program], *options: str) -> Iterator[list[Server]]:
    servers = [Server(name, [*command, *options], port) for (name, command), port in zip(programs, free_ports())]
    try:
        for server in servers:
            server.start()
        yield servers
    finally:
        for server in servers:
            server.remove()


def report(what: str, times_ms: list[float], limit_ms: int) -> bool:
    """Prints a line, and returns whether the limit is kept."""
    median = statistics.median(times_ms)
    verdict = "within" if median <= limit_ms else "ABOVE"
    print(f"{what}: {median:.1f} ms ({min(times_ms):.1f} to {max(times_ms):.1f}), {verdict} {limit_ms} ms", flush=True)
    return median <= limit_ms


def fill(server: Server, kind: str, elements: int) -> None:
    server.call("DEL large")
    if kind in ADDITIONS:
        server.fill(ADDITIONS[kind], elements)
        return
    # Random bytes cannot be compressed.
    value = random.Random(1).randbytes(elements * STRING_BYTES)
    with server.connect() as connection:
        connection.sendall(encode(["SET", "large", value]))
        connection.recv(100)


def longest_wait_ms(source: Server, target: Server, watched: Server) -> float:
    """Moves the key. Returns the longest time of a GET in another slot meanwhile."""
    longest = 0.0
    with watched.connect() as connection, ThreadPoolExecutor() as pool:
        replies = connection.makefile("rb")
        move = pool.submit(source.call, f"MIGRATE 127.0.0.1 {target.port} large 0 600000")
        while not move.done():
            began = time.monotonic()
            connection.sendall(b"GET other\r\n")
            replies.readline()
            longest = max(longest, time.monotonic() - began)
            time.sleep(0.0005)
    if move.result() != b"+OK":
        raise SystemExit(f"MIGRATE at {source.name}: {move.result()}")
    return 1000 * longest


def large_keys(eagledb: Program, redis: Program, elements: int, rounds: int) -> Iterator[bool]:
    # With one worker, all connections share the thread that moves the key.
    single = (eagledb[0], [*eagledb[1], "--worker-threads", "1"])
    with running([single, single, redis]) as (ours, other, theirs):
        moves = {
            "to Redis": (ours, theirs, ours),
            "from Redis": (theirs, ours, ours),
            "from EagleDB": (ours, other, other),
            "to EagleDB": (other, ours, other),
        }
        for kind in [*ADDITIONS, "string"]:
            fill(ours, kind, elements)
            waits = [{name: longest_wait_ms(*move) for name, move in moves.items()} for _ in range(rounds)]
            for name in moves:
                yield report(f"longest GET while a {kind} moves {name}", [wait[name] for wait in waits], STALL_MAX_MS)


def agreement_ms(nodes: list[Server], victim: Server) -> float:
    """Kills a primary, and starts it again once all others have marked it as failed."""

    def count(node: Server, flags: str) -> int:
        return "".join(ask(node, "CLUSTER NODES")).count(f" {flags} ")

    def is_healthy(node: Server) -> bool:
        return count(node, "master") == len(nodes) - 1 and node.call("CLUSTER INFO") == b"cluster_state:ok"

    wait_until("a healthy cluster", lambda: all(map(is_healthy, nodes)), 60, 0.005)
    victim.stop(signal.SIGKILL)
    began = time.monotonic()
    wait_until("the agreement", lambda: all(count(node, "master,fail") for node in nodes if node is not victim), 60, 0.005)
    took = time.monotonic() - began
    victim.start()
    return 1000 * took


def failures(eagledb: Program, redis: Program, rounds: int) -> Iterator[bool]:
    with running([redis, redis, eagledb, eagledb], "--cluster-enabled", "yes", "--cluster-node-timeout", str(NODE_TIMEOUT_MS)) as nodes:
        for place, node in enumerate(nodes):
            node.call(f"CLUSTER ADDSLOTSRANGE {4096 * place} {4096 * place + 4095}")
            node.call(f"CLUSTER MEET 127.0.0.1 {nodes[place - 1].port}")
        for victim in (nodes[0], nodes[2]):
            times = [agreement_ms(nodes, victim) for _ in range(rounds)]
            yield report(f"all agree that a primary of {victim.name} has failed", times, AGREEMENT_MAX_MS)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--eagledb", default="target/release/eagledb")
    parser.add_argument("--elements", type=int, default=1_000_000, help="of each large key")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    eagledb, redis = ("EagleDB", [options.eagledb]), ("Redis", [peer("redis", "--redis-7.0").partition("=")[2]])
    kept = [*large_keys(eagledb, redis, options.elements, options.rounds), *failures(eagledb, redis, options.rounds)]
    raise SystemExit(0 if all(kept) else 1)


if __name__ == "__main__":
    main()
