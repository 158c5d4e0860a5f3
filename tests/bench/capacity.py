#!/usr/bin/env python3
"""Keys per resident GiB of a full cache, beside Redis 8.8 and Valkey 9.1.

New keys are written at a fixed rate until a server has evicted half as many as it holds. All servers evict by LRU, so none gains by
keeping the small values. EagleDB has `preset cache` otherwise. With --replica, the memory is the mean of both nodes.
"""

import argparse
import contextlib
import itertools
import shlex
import time

import records
from harness import Connection
from misses import Cache
from servers import peers

BATCH = 200


def keys_per_gib(name: str, command: list[str], values: list[bytes], options: argparse.Namespace) -> float:
    nodes = [Cache(name, command, "allkeys-lru", options.maxmemory << 20) for _ in range(1 + options.replica)]
    primary = nodes[0].server
    with contextlib.ExitStack() as stack:
        for node in nodes:
            stack.callback(node.server.remove)
            node.server.start()
        for replica in nodes[1:]:
            primary.call("CONFIG SET repl-diskless-sync-delay 0")
            replica.server.call(f"REPLICAOF 127.0.0.1 {primary.port}")
            primary.call("WAIT 1 0")
        client, due = Connection(primary.connect()), time.monotonic()
        entries = enumerate(itertools.cycle(values))
        while 2 * int(primary.info("stats")["evicted_keys"]) <= int(primary.call("DBSIZE")[1:]):
            for _ in range(10):
                batch = [(b"SET", b"key:%012d" % number, value) for number, value in itertools.islice(entries, BATCH)]
                client.pipeline(*batch)
                # Only compression depends on the rate.
                due += sum(len(words[2]) for words in batch) / options.rate / 2**20 if name == "eagledb" else 0
                time.sleep(max(due - time.monotonic(), 0))
        for node in nodes:
            node.look(None)
    return sum(node.keys[0] for node in nodes) / sum(node.resident[0] for node in nodes) * 2**30


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--values", nargs="+", choices=records.KINDS, default=list(records.KINDS))
    parser.add_argument("--maxmemory", type=int, default=256, help="MiB")
    parser.add_argument("--rate", type=float, default=8, help="MiB a second")
    parser.add_argument("--replica", action="store_true")
    parser.add_argument("--directives", type=shlex.split, default=[], help="more arguments for EagleDB, in one word")
    options = parser.parse_args()
    commands = {"eagledb": [options.binary, "--preset", "cache", *options.directives]}
    commands |= {name: [program] for name, program in (peer.split("=", 1) for peer in peers())}
    print(f"| values | mean bytes | {' | '.join(commands)} | ratio |\n" + "|---" * (3 + len(commands)) + "|")
    for kind in options.values:
        values = records.load(kind)
        found = [keys_per_gib(name, command, values, options) for name, command in commands.items()]
        cells = " | ".join(f"{figure:,.0f}" for figure in (sum(map(len, values)) / len(values), *found))
        print(f"| {kind} | {cells} | {found[0] / max(found[1:]):.2f} |", flush=True)


if __name__ == "__main__":
    main()
