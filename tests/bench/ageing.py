#!/usr/bin/env python3
"""Servers that have been in use for a while: hit rate, memory and disk, and how long another client waits meanwhile.

usage: ageing.py [--scale 1] EAGLEDB_BINARY [NAME=BINARY ...]       e.g. redis=redis-server valkey=valkey-server

Each workload runs on each server, one after the other:

  lru, lfu      a cache of values from 100 bytes to 200 KB behind a Zipf trace, with maxmemory and that policy
  sessions      keys that expire after seconds, while others come, in three sizes
  queues        lists that grow and are drained
  collections   large hashes and sorted sets, deleted but for one in eight and made anew, in three sizes

Memory is told in MB ten seconds after the last request: what counts for the server, what is resident, and what its folder has on
the disk. The prober reads a key every other millisecond on a connection of its own; its times are in milliseconds.
"""

import argparse
import bisect
import itertools
import multiprocessing
import os
import random
import time

from harness import Connection, Server

BATCH = 100


def cache(policy):
    def run(client, scale, chance):
        keys, requests = int(60_000 * scale), int(300_000 * scale)
        client.pipeline(("CONFIG", "SET", "maxmemory", int(scale * 150e6)), ("CONFIG", "SET", "maxmemory-policy", policy))
        # Many small values and few large ones, about as many bytes of each.
        sizes = [int(100 * 2000 ** (chance.random() ** 2)) for _ in range(keys)]
        weights = list(itertools.accumulate(1 / (rank + 10) ** 0.9 for rank in range(keys)))
        content, hits = b"x" * max(sizes), 0
        for _ in range(requests // BATCH):
            wanted = {bisect.bisect(weights, chance.random() * weights[-1]) for _ in range(BATCH)}
            wanted = [min(key, keys - 1) for key in wanted]
            found = client.pipeline(*(("GETRANGE", f"cache:{key}", 0, 0) for key in wanted))
            missed = [key for key, value in zip(wanted, found) if not value]
            run.seen += len(wanted)
            hits += len(wanted) - len(missed)
            if missed:
                client.pipeline(*(("SET", f"cache:{key}", content[: sizes[key]]) for key in missed))
        rate, run.seen = 100 * hits / run.seen, 0
        return f"{rate:.1f}"

    run.seen = 0
    return run


def sessions(client, scale, chance):
    for size in (100, 900, 4000):
        for first in range(0, int(40_000_000 * scale) // size, BATCH):
            content = b"s" * chance.randint(size // 2, 3 * size // 2)
            client.pipeline(*(("SET", f"session:{size}:{first + i}", content, "EX", 1 + i % 3) for i in range(BATCH)))


def queues(client, scale, chance):
    for size in (50, 500, 5000):
        count = int(40_000_000 * scale) // size
        for first in range(0, count, BATCH):
            content = b"q" * chance.randint(size // 2, 3 * size // 2)
            client.pipeline(*(("RPUSH", f"queue:{i % 10}", content) for i in range(BATCH)))
        for _ in range(0, count * 7 // 8, BATCH):
            client.pipeline(*(("LPOP", f"queue:{i % 10}") for i in range(BATCH)))


def collections(client, scale, chance):
    for size in (20, 100, 400):
        members = int(300_000 * scale)
        for first in range(0, members, BATCH):
            content = b"c" * chance.randint(size // 2, 3 * size // 2)
            numbers = range(first, first + BATCH)
            client.pipeline(
                *(("HSET", f"hash:{size}:{i % 16}", f"field:{i}", content) for i in numbers),
                *(("ZADD", f"zset:{size}:{i % 16}", i, f"member:{i}") for i in numbers),
            )
        client.pipeline(*(("DEL", f"{kind}:{size}:{i}") for kind in ("hash", "zset") for i in range(16) if i % 8))


WORKLOADS = {
    "lru": cache("allkeys-lru"),
    "lfu": cache("allkeys-lfu"),
    "sessions": sessions,
    "queues": queues,
    "collections": collections,
}


def probe(server, is_over, times):
    client, waits = Connection(server.connect()), []
    while not is_over.is_set():
        began = time.monotonic()
        client.pipeline(("GET", "probe"))
        waits.append(time.monotonic() - began)
        time.sleep(0.002)
    waits.sort()
    times.put((1000 * waits[len(waits) * 99 // 100], 1000 * waits[-1]))


def disk_bytes(folder):
    files = (os.path.join(path, name) for path, _, names in os.walk(folder) for name in names)
    return sum(os.stat(file).st_blocks * 512 for file in files)


def age(server, workload, scale):
    """Runs a workload; a row of the table."""
    server.start()
    is_over, times = multiprocessing.Event(), multiprocessing.Queue()
    prober = multiprocessing.Process(target=probe, args=(server, is_over, times))
    prober.start()
    result = workload(Connection(server.connect()), scale, random.Random(1)) or "-"
    time.sleep(10)
    is_over.set()
    p99, worst = times.get()
    prober.join()
    sizes = [int(server.info("memory")["used_memory"]), server.resident_bytes(), disk_bytes(server.dir)]
    return [result, *(f"{size / 1e6:.0f}" for size in sizes), f"{p99:.1f}", f"{worst:.1f}"]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("others", nargs="*", metavar="NAME=BINARY")
    parser.add_argument("--scale", type=float, default=1)
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=list(WORKLOADS))
    parser.add_argument("--dir", help="where the servers' folders are made")
    parser.add_argument("--port", type=int, default=17831)
    options = parser.parse_args()
    programs = {"eagledb": os.path.abspath(options.binary)} | dict(other.split("=", 1) for other in options.others)
    print("| workload | server | hit rate, % | used | resident | disk | p99 | worst |\n|---|---|---|---|---|---|---|---|")
    for workload in options.workloads:
        for name, program in programs.items():
            server = Server(name, [program], options.port, options.dir)
            try:
                row = age(server, WORKLOADS[workload], options.scale)
            finally:
                server.remove()
            print("|", " | ".join([workload, name, *row]), "|", flush=True)


if __name__ == "__main__":
    main()
