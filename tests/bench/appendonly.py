#!/usr/bin/env python3
"""What the append-only file costs: SET of 100 bytes with each policy, EagleDB and others in turns in one run.

usage: appendonly.py [--rounds 3] [--peers redis-server valkey-server] -- EAGLEDB_BINARY

Prints requests per second, and beside them how much that is of what the same server does without the file. The files are not
rewritten meanwhile, which is another matter: with so many writes to so few keys all servers would be at it all the time. So the
last lines say how long one client that writes had to wait while a million keys were rewritten, in milliseconds.
"""

import argparse
import os
import statistics
import subprocess

from harness import Server
from servers import load, redis_8_8

POLICIES = {"off": ["--appendonly", "no"]} | {
    policy: ["--appendonly", "yes", "--appendfsync", policy, "--auto-aof-rewrite-percentage", "0"]
    for policy in ("everysec", "always")
}
# Of a run, by pipeline.
REQUESTS = {1: 60_000, 16: 600_000}


REWRITTEN_KEYS = 1_000_000


def waits(server):
    """The longest time, and that of the 99th percentile, that SETs of one client take while the files are rewritten."""
    server.fill(b"SET key:%012d " + b"v" * 100, REWRITTEN_KEYS)
    assert server.call("BGREWRITEAOF").startswith(b"+Background")
    command = ["redis-benchmark", "-p", str(server.port), "-c", "1", "-n", "20000", "-r", str(REWRITTEN_KEYS), "--csv"]
    output = subprocess.run([*command, "-t", "set", "-d", "100"], capture_output=True, text=True, check=True).stdout
    *_, p99, worst = output.splitlines()[-1].replace('"', "").split(",")
    return float(worst), float(p99)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--peers", nargs="*", help="programs that it is measured beside; by default Redis 8.8")
    parser.add_argument("--dir", help="where the servers' folders are made")
    parser.add_argument("--port", type=int, default=17821)
    options = parser.parse_args()
    peers = [redis_8_8().split("=", 1)[1]] if options.peers is None else options.peers
    programs = {"eagledb": os.path.abspath(options.binary)} | {os.path.basename(peer): peer for peer in peers}
    cases = [(name, policy) for name in programs for policy in POLICIES]
    rates = {(*case, pipeline): [] for case in cases for pipeline in REQUESTS}
    waited = {name: [] for name in programs}
    for _ in range(options.rounds):
        for name, policy in cases:
            server = Server(name, [programs[name], *POLICIES[policy]], options.port, options.dir)
            try:
                server.start()
                for pipeline, requests in REQUESTS.items():
                    rate, _ = load(server, ["-t", "set", "-d", "100"], pipeline, requests, 100_000)
                    rates[name, policy, pipeline].append(rate)
                if policy == "everysec":
                    waited[name].append(waits(server))
            finally:
                server.remove()
    medians = {case: statistics.median(runs) for case, runs in rates.items()}
    for name, policy in cases:
        row = []
        for pipeline in REQUESTS:
            rate, off = medians[name, policy, pipeline], medians[name, "off", pipeline]
            row.append(f"P{pipeline} {rate:>8.0f} {rate / off:.2f}")
        print(f"{name:<15} {policy:<9} {'  '.join(row)}")
    for name, runs in waited.items():
        worst, p99 = (statistics.median(column) for column in zip(*runs))
        print(f"{name:<15} rewriting: longest {worst:.1f}, p99 {p99:.2f}")


if __name__ == "__main__":
    main()
