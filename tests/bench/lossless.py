#!/usr/bin/env python3
"""What lossless failover costs and gains: EagleDB with it and without it, beside Valkey with WAIT and without, in turns in one run.

Each has three shards with one replica. The load goes to one shard, and then its primary is killed.
With WAIT, each batch of writes is followed by `WAIT 1 0`.

usage: lossless.py [--rounds 3] [--scale 1] EAGLEDB_BINARY
"""

import argparse
import os
import signal
import statistics
import subprocess
import time
from dataclasses import dataclass

from harness import Server, wait_until
from replication import NODE_TIMEOUT_MS, POLL_S, is_even
from servers import peer

# Keys with this tag are in the first shard.
KEY = "{b}__rand_int__"
VALUE = "x" * 100


@dataclass
class Contender:
    name: str
    command: list[str]
    waits: bool = False


def start_cluster(contender: Contender, port: int, nodes: list[Server]) -> None:
    options = ["--cluster-enabled", "yes", "--cluster-node-timeout", str(NODE_TIMEOUT_MS), "--repl-diskless-sync-delay", "0",
               "--repl-ping-replica-period", "1"]
    for at in range(6):
        nodes.append(Server("lossless", contender.command + options, port + at))
        nodes[-1].start()
    addresses = [f"127.0.0.1:{node.port}" for node in nodes]
    subprocess.run(["redis-cli", "--cluster", "create", *addresses, "--cluster-replicas", "1", "--cluster-yes"],
                   check=True, stdout=subprocess.DEVNULL)

    def all_are_ready() -> bool:
        states = [subprocess.check_output(["redis-cli", "-p", str(node.port), "CLUSTER", "INFO"], text=True) for node in nodes]
        links = [node.info("replication").get("master_link_status") for node in nodes]
        return links.count("up") == 3 and all(
            "cluster_state:ok" in state and ("lossless" not in state or "lossless_copies:2" in state) for state in states)

    wait_until("all nodes", all_are_ready, pause=POLL_S)


def run_load(benchmark: str, port: int, sequence: list[str], clients: int, sequences: int) -> float:
    """The seconds that the load takes."""
    # The benchmark counts each command of a sequence. A sequence may begin with the number of its first command's repetitions.
    commands = sequences * ((int(sequence[0]) if sequence[0].isdigit() else 1) + sequence.count(";"))
    command = [benchmark, "-p", str(port), "-c", str(clients), "-n", str(commands), "-r", "1000000", "-q", "--", *sequence]
    began = time.monotonic()
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    return time.monotonic() - began


def measure(contender: Contender, benchmark: str, options: argparse.Namespace) -> dict[str, float]:
    nodes: list[Server] = []
    try:
        start_cluster(contender, options.port, nodes)
        primary, others = nodes[0], nodes[1:]
        replica = next(node for node in others if node.info("replication").get("master_port") == str(primary.port))
        ending = [";", "WAIT", "1", "0"] if contender.waits else []
        figures = {}
        for pipeline, writes in [(16, 800_000), (1, 60_000)]:
            batches = writes // options.scale // pipeline
            seconds = run_load(benchmark, primary.port, [str(pipeline), "SET", KEY, VALUE, *ending], 50, batches)
            seconds += wait_until("the replica", lambda: is_even(primary, replica), pause=POLL_S)
            figures[f"SET, pipeline {pipeline}, 1000/s"] = batches * pipeline / seconds / 1000
        batches = 80_000 // options.scale
        seconds = run_load(benchmark, primary.port, ["16", "GET", KEY], 50, batches)
        figures["GET, pipeline 16, 1000/s"] = batches * 16 / seconds / 1000
        for name, sequence in [("SET", ["SET", KEY, VALUE, *ending]), ("GET", ["GET", KEY])]:
            requests = 6000 // options.scale
            seconds = run_load(benchmark, primary.port, sequence, 1, requests)
            figures[f"{name} of one client, us"] = seconds / requests * 1e6
        killed = time.monotonic()
        primary.stop(signal.SIGKILL)
        wait_until("a write", lambda: replica.call("SET {b} value") == b"+OK", pause=POLL_S)
        figures["kill -9 to the next write, ms"] = (time.monotonic() - killed) * 1000
        return figures
    finally:
        for node in nodes:
            node.remove()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=int, default=1, help="makes the loads so many times shorter")
    parser.add_argument("--port", type=int, default=17831)
    options = parser.parse_args()
    eagledb, valkey = os.path.abspath(options.binary), peer("valkey").split("=", 1)[1]
    benchmark = os.path.join(os.path.dirname(valkey), "valkey-benchmark")
    contenders = [
        Contender("EagleDB", [eagledb]),
        Contender("lossless", [eagledb, "--cluster-lossless", "yes"]),
        Contender("Valkey", [valkey]),
        Contender("with WAIT", [valkey], waits=True),
    ]
    rounds = [[measure(contender, benchmark, options) for contender in contenders] for _ in range(options.rounds)]
    print(f"{'':<32}" + "".join(f"{contender.name:>11}" for contender in contenders))
    for figure in rounds[0][0]:
        medians = (statistics.median(results[at][figure] for results in rounds) for at in range(len(contenders)))
        print(f"{figure:<32}" + "".join(f"{median:>11.0f}" for median in medians))


if __name__ == "__main__":
    main()
