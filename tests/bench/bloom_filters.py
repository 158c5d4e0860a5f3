#!/usr/bin/env python3
"""BF.ADD and BF.EXISTS beside servers with a Bloom module: processor time for a request, and bytes for a filter.

    tests/bench/bloom_filters.py target/release/eagledb redis-server=/path/redisbloom.so

The servers take turns within each case. A figure is the least of the rounds. The run takes less than a minute.
"""

import argparse
import contextlib
import os
import random

from harness import Server, free_ports
from json_documents import batches, send, show

ROUNDS = 3


def measure(servers: list[Server], count: int) -> None:
    chance = random.Random(1)
    users = [f"user:{number:07}" for number in range(count // 4)]
    large = [f"large:{number}" for number in range(8)]
    # Enough items to reach every page of a large filter, since neither zeros here nor untouched pages there take memory.
    spread = [str(number) for number in range(5000)]
    loads = {
        "default filter": ([["BF.ADD", key, "first"] for key in users], len(users)),
        "filter for 1,000,000 items": ([["BF.INSERT", key, "CAPACITY", "1000000", "ITEMS", *spread] for key in large], len(large)),
    }
    print(f"{'':38}{''.join(f'{server.name:>15}' for server in servers)}   best other / EagleDB\nbytes with the key (target 1)")
    for name, (requests, keys) in loads.items():
        figures, pipelines = [], batches(requests)
        for server in servers:
            before = server.used_bytes()
            send(server, pipelines)
            figures.append((server.used_bytes() - before) / keys)
        show(name, figures, 0, 1)
    print("microseconds of processor time for a request (target 1.5)")
    for name, keys in (("default filters", users), ("large filters", large)):
        figures_of: dict[str, list[list[float]]] = {}
        for turn in range(ROUNDS):
            items = [(chance.choice(keys), f"item:{turn}:{number:07}") for number in range(count)]
            cases = {"BF.EXISTS absent": "BF.EXISTS", "BF.ADD new": "BF.ADD", "BF.EXISTS present": "BF.EXISTS"}
            wires = {command: batches([[command, *item] for item in items]) for command in set(cases.values())}
            for case, command in cases.items():
                figures_of.setdefault(case, []).append([send(server, wires[command]) for server in servers])
        for case, rounds in figures_of.items():
            show(f"{case}, {name}", [min(figures) for figures in zip(*rounds, strict=True)], 2, 1.5)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("others", nargs="*", metavar="SERVER=MODULE")
    parser.add_argument("--requests", type=int, default=150_000, help="of one round of one server")
    options = parser.parse_args()
    ports = free_ports()
    servers = [Server("eagledb", [options.eagledb], next(ports))]
    for program, module in (other.split("=", 1) for other in options.others):
        servers.append(Server(os.path.basename(program), [program, "--loadmodule", os.path.abspath(module)], next(ports)))
    with contextlib.ExitStack() as running:
        for server in servers:
            running.callback(server.remove)
            server.start()
        measure(servers, options.requests)


if __name__ == "__main__":
    main()
