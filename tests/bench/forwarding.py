#!/usr/bin/env python3
"""What it costs to know one node only: redis-benchmark against three EagleDB nodes, once as a client that sends each key to its node
(--cluster), and once through one node, which forwards two of three requests.

usage: forwarding.py [--rounds 3] EAGLEDB_BINARY

Both take turns in one run, and medians are printed. Only their ratio means something; the processor should be free.
"""

import argparse
import csv
import statistics
import subprocess
import time

from harness import Server

KEYS, CLIENTS = 100_000, 50


def measure(port, command, pipeline, options):
    """Requests per second, and the 99th percentile of the latency in ms."""
    count = 150_000 if pipeline == 1 else 800_000
    words = ["redis-benchmark", "-p", port, "-t", command, "-c", CLIENTS, "-n", count, "-P", pipeline, "-r", KEYS, "--csv", *options]
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, check=True)
    row = next(csv.reader([done.stdout.splitlines()[-1]]))
    return float(row[1]), float(row[6])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--port", type=int, default=17861)
    options = parser.parse_args()
    command = [options.binary, "--cluster-enabled", "yes", "--cluster-routing", "proxy"]
    nodes = [Server("node", command, options.port + number) for number in range(3)]
    try:
        for node in nodes:
            node.start()
        addresses = [f"127.0.0.1:{node.port}" for node in nodes]
        subprocess.run(["redis-cli", "--cluster", "create", *addresses, "--cluster-yes"], stdout=subprocess.DEVNULL, check=True)
        while any(node.call("SET ready yes") != b"+OK" for node in nodes):
            time.sleep(0.1)
        print("| | cluster-aware | through one node | ratio | p99 of both, ms |\n|---|---|---|---|---|")
        for name in ("get", "set"):
            for pipeline in (1, 16):
                ways = [[], []]
                for _ in range(options.rounds):
                    for way, extra in zip(ways, (["--cluster"], [])):
                        way.append(measure(options.port, name, pipeline, extra))
                (aware, aware_p99), (plain, plain_p99) = ([statistics.median(column) for column in zip(*way)] for way in ways)
                ratio = plain / aware
                row = f"{name.upper()}, P{pipeline} | {aware:,.0f} | {plain:,.0f} | {ratio:.2f} | {aware_p99:.1f}, {plain_p99:.1f}"
                print(f"| {row} |", flush=True)
    finally:
        for node in nodes:
            node.remove()


if __name__ == "__main__":
    main()
