#!/usr/bin/env python3
"""Bytes that the kernel writes to the disk for each GET and SET of a cache, for each choice of pool.

    disk.py target/release/eagledb [redis=redis-server ...]

The cache has a million values of 200 bytes under `allkeys-lru`, and `save ""`. The kernel writes a changed page about once in 30 s. So
the requests of such a period are sent at full speed, and then the server's files are synced. The figure is `write_bytes` of
/proc/PID/io. SET is measured after so many periods that the free space is as scattered as after long use. The server
places blocks by how fast they are replaced, so these periods follow each other after a pause, and the whole takes some minutes.
"""

import argparse
import os
import shlex
import subprocess
import time
from collections.abc import Iterator

from harness import Server

POOLS = {"file": "eagle.pool", "shm": "shm:eagle.pool", "memory": ""}


def written(server: Server) -> int:
    """Bytes that the server has made the kernel write so far. A page counts when it is first changed after a sync."""
    with open(f"/proc/{server.pid}/io") as figures:
        return next(int(line.split()[1]) for line in figures if line.startswith("write_bytes:"))


def sync(server: Server) -> None:
    for name in os.listdir(server.dir):
        with open(os.path.join(server.dir, name), "rb") as file:
            os.fsync(file.fileno())


def send(server: Server, words: list[str], requests: int, keys: int) -> None:
    command = ["redis-benchmark", "-p", str(server.port), "-n", str(requests), "-r", str(keys), "-P", "50", "-c", "4", "-q"]
    subprocess.run(command + words, stdout=subprocess.DEVNULL, check=True)


def cost(server: Server, words: list[str], keys: int, options: argparse.Namespace) -> float:
    """Bytes for each request."""
    requests = options.rate * options.period
    is_ageing = words[0] == "SET" and server.name == "file"
    for _ in range(round(options.ageing * options.keys / requests) if is_ageing else 0):
        send(server, words, requests, keys)
        time.sleep(options.pause)
    sync(server)
    before = written(server)
    for _ in range(options.periods):
        send(server, words, requests, keys)
        sync(server)
        time.sleep(options.pause if is_ageing else 0)
    return (written(server) - before) / (requests * options.periods)


def measure(server: Server, options: argparse.Namespace) -> str:
    keys, value = options.keys, "v" * options.value
    get, put = ["GET", "key:__rand_int__"], ["SET", "key:__rand_int__", value]
    server.start()
    server.fill(b"SET key:%012d " + value.encode(), keys)
    reads = cost(server, get, keys, options)
    writes = cost(server, put, keys, options)
    memory = server.info("memory")
    used, resident = int(memory["used_memory"]), int(memory["used_memory_rss"])
    # Each new key now evicts another.
    assert server.call(f"CONFIG SET maxmemory {used}") == b"+OK"
    evicting = cost(server, put, 1000 * keys, options)
    return f"| {server.name} | {reads:,.0f} | {writes:,.0f} | {evicting:,.0f} | {used >> 20} | {resident >> 20} |"


def servers(options: argparse.Namespace) -> Iterator[Server]:
    cache = ["--maxmemory", "100gb", "--maxmemory-policy", options.policy]
    for pool in options.pools.split(","):
        command = [options.eagledb, "--pool-path", POOLS[pool], *cache, *options.directives]
        yield Server(pool, command, options.port, options.dir)
    for peer in options.peers:
        name, _, program = peer.rpartition("=")
        yield Server(name or os.path.basename(program), [program, *cache], options.port, options.dir)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("peers", nargs="*", metavar="[NAME=]PROGRAM")
    parser.add_argument("--pools", default=",".join(POOLS), help="some of: %(default)s")
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--value", type=int, default=200, help="bytes")
    parser.add_argument("--policy", default="allkeys-lru")
    parser.add_argument("--rate", type=int, default=2000, help="requests a second")
    parser.add_argument("--period", type=int, default=30, help="seconds after which the kernel writes a changed page")
    parser.add_argument("--periods", type=int, default=6)
    parser.add_argument("--pause", type=float, default=6, help="seconds between two periods of writes")
    parser.add_argument("--ageing", type=float, default=1.5, help="writes for each key before SET is measured")
    parser.add_argument("--port", type=int, default=7461)
    parser.add_argument("--dir", help="a folder on the disk; by default that of temporary files")
    parser.add_argument("--directives", type=shlex.split, default=[], help="more arguments for EagleDB, in one word")
    options = parser.parse_args()
    print("| pool or server | bytes for a GET | for a SET | for a SET that evicts | used_memory, MB | resident, MB |")
    print("|---|---|---|---|---|---|")
    for server in servers(options):
        try:
            print(measure(server, options), flush=True)
        finally:
            # An orderly end leaves nothing in shared memory.
            server.stop()
            server.remove()


if __name__ == "__main__":
    main()
