#!/usr/bin/env python3
"""What `preset durable` costs: SET of 100 bytes with an fsync before each reply, beside Redis with `appendfsync always`.

usage: fsync.py [--rounds 5] [--dir DIR] [--peers redis-server valkey-server] -- EAGLEDB_BINARY

The servers take turns. Prints the median of the requests per second for 1 and 50 writers, and for one reader of other keys beside 50
writers. The result depends mostly on the disk of DIR.
"""

import argparse
import os
import statistics
import subprocess
from collections import defaultdict

from harness import Server
from servers import redis_8_8

DURABLE = ["--preset", "durable"]
ALWAYS = ["--appendonly", "yes", "--appendfsync", "always"]
WRITES = ["-t", "set", "-d", "100", "-r", "100000"]
# Of a run, by the number of clients.
REQUESTS = {1: 3_000, 50: 60_000}


def benchmark(server: Server, clients: int, requests: int, words: list[str]) -> list[str]:
    return ["redis-benchmark", "-p", str(server.port), "-c", str(clients), "-n", str(requests), "--csv", *words]


def rate(command: list[str]) -> float:
    output = subprocess.run(command, capture_output=True, text=True, check=True, timeout=600).stdout
    return float(output.splitlines()[-1].rsplit(",", 7)[1].strip('"'))


def measure(server: Server) -> dict[str, float]:
    rates = {f"SET, {clients}": rate(benchmark(server, clients, requests, WRITES)) for clients, requests in REQUESTS.items()}
    with subprocess.Popen(benchmark(server, 50, 100 * REQUESTS[50], WRITES), stdout=subprocess.DEVNULL) as writers:
        try:
            rates["GET beside"] = rate(benchmark(server, 1, REQUESTS[1], ["GET", "other"]))
        finally:
            writers.kill()
    return rates


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--peers", nargs="*", help="programs that it is measured beside; by default Redis 8.8")
    parser.add_argument("--dir", help="where the servers' folders are made")
    parser.add_argument("--port", type=int, default=17821)
    options = parser.parse_args()
    peers = [redis_8_8().split("=", 1)[1]] if options.peers is None else options.peers
    binary = os.path.abspath(options.binary)
    commands = {"eagledb everysec": [binary, *DURABLE, "--appendfsync", "everysec"], "eagledb durable": [binary, *DURABLE]}
    commands |= {f"{os.path.basename(peer)} always": [peer, *ALWAYS] for peer in peers}
    runs: dict[str, dict[str, list[float]]] = {name: defaultdict(list) for name in commands}
    for _ in range(options.rounds):
        for name, command in commands.items():
            with Server(name.split()[0], command, options.port, options.dir) as server:
                server.start()
                for case, measured in measure(server).items():
                    runs[name][case].append(measured)
    for name, cases in runs.items():
        row = (f"{case}: {statistics.median(rates):>6.0f} ({min(rates):.0f}-{max(rates):.0f})" for case, rates in cases.items())
        print(f"{name:<22} {'   '.join(row)}")


if __name__ == "__main__":
    main()
