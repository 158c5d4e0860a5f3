#!/usr/bin/env python3
"""Replicas and failover of EagleDB beside other servers, measured in turns in one run.

  sync      a replica gets a whole dataset: seconds until it has it, and the longest a client of the primary waits meanwhile
  stream    SET at pipeline 16 with one replica: writes per second, counted until the replica has the last one
  failover  six nodes, a master is killed by -9: seconds until its slots take a write again
  restart   the same, but the master is started again at once: seconds until it takes a write itself

usage: replication.py [--parts sync,stream,failover,restart] [--rounds 3] [--scale 1] EAGLEDB_BINARY [NAME=BINARY ...]

Others than EagleDB default to Redis 8.8. Only ratios of one run mean something; the processor should be free.
"""

import argparse
import os
import signal
import statistics
import subprocess
import threading
import time

from harness import Server, wait_until
from servers import load, redis_8_8

PARTS = ["sync", "stream", "failover", "restart"]
NODE_TIMEOUT_MS = 2000
# What a client that is served at once waits at most between two requests.
PAUSE_S = 0.0005
# The pause between two checks of a condition whose time is measured.
POLL_S = 0.002


def offset(server, field):
    return int(server.info("replication").get(field, -1))


def is_even(primary, replica):
    """Whether the replica has all that the primary has written."""
    replication = replica.info("replication")
    return (replication.get("master_link_status") == "up"
            and int(replication["slave_repl_offset"]) >= offset(primary, "master_repl_offset"))


class Prober(threading.Thread):
    """A client that reads a key again and again, and notes the longest it waited."""

    def __init__(self, server):
        super().__init__(daemon=True)
        self.server, self.worst, self.ends = server, 0, False
        self.start()

    def run(self):
        with self.server.connect() as connection:
            while not self.ends:
                began = time.monotonic()
                connection.sendall(b"SET probed now\r\n")
                assert connection.recv(64) == b"+OK\r\n"
                self.worst = max(self.worst, time.monotonic() - began)
                time.sleep(PAUSE_S)

    def end(self):
        self.ends = True
        self.join()
        return self.worst


class Pair:
    """A primary, and a replica that is started when it is needed."""

    def __init__(self, name, binary, options):
        command = [binary, "--repl-diskless-sync-delay", "0", "--client-output-buffer-limit", "replica 0 0 0"]
        self.primary = Server(name, command, options.port, options.dir)
        follows = ["--replicaof", f"127.0.0.1 {options.port}"]
        self.replica = Server(name, [*command, *follows], options.port + 1, options.dir)
        self.primary.start()

    def follow(self):
        self.replica.start()
        return wait_until("the replica", lambda: is_even(self.primary, self.replica), 600, POLL_S)

    def remove(self):
        self.replica.remove()
        self.primary.remove()


def sync(name, binary, options):
    pair = Pair(name, binary, options)
    try:
        pair.primary.fill(b"SET key:%012d v%099d", 5_000_000 // options.scale)
        prober = Prober(pair.primary)
        seconds = pair.follow()
        return {"seconds until a replica has it all": seconds, "longest wait of a client, ms": prober.end() * 1000}
    finally:
        pair.remove()


def stream(name, binary, options):
    pair = Pair(name, binary, options)
    try:
        pair.follow()
        requests, began = 3_000_000 // options.scale, time.monotonic()
        load(pair.primary, ["-t", "set", "-d", "100"], 16, requests, 1_000_000)
        loaded = time.monotonic() - began
        late = wait_until("the replica", lambda: is_even(pair.primary, pair.replica), pause=POLL_S)
        return {"writes per second that a replica has": requests / (loaded + late), "seconds it came behind": late}
    finally:
        pair.remove()


class Nodes:
    """Three masters, each with a replica."""

    def __init__(self, name, binary, options):
        command = [binary, "--cluster-enabled", "yes", "--cluster-node-timeout", str(NODE_TIMEOUT_MS),
                   "--repl-diskless-sync-delay", "0"]
        self.nodes = [Server(name, command, options.port + at, options.dir) for at in range(6)]
        for node in self.nodes:
            node.start()
        addresses = [f"127.0.0.1:{node.port}" for node in self.nodes]
        subprocess.run(["redis-cli", "--cluster", "create", *addresses, "--cluster-replicas", "1", "--cluster-yes"],
                       check=True, stdout=subprocess.DEVNULL)
        self.wait_well()

    def wait_well(self):
        def all_well():
            replicas = [node for node in self.nodes if node.info("replication")["role"] == "slave"]
            up = all(node.info("replication")["master_link_status"] == "up" for node in replicas)
            ok = all(node.info("cluster")["cluster_enabled"] == "1" and
                     self.state(node) == b"cluster_state:ok" for node in self.nodes)
            return len(replicas) == 3 and up and ok

        wait_until("a healthy cluster", all_well, pause=POLL_S)
        # Replicas vote by what they last heard.
        time.sleep(1)

    @staticmethod
    def state(node):
        return node.call("CLUSTER INFO")

    def owner(self):
        """The master that takes writes of a key."""
        return next(node for node in self.nodes if node.call("SET key value") == b"+OK")

    def remove(self):
        for node in self.nodes:
            node.remove()


def failover(name, binary, options):
    nodes = Nodes(name, binary, options)
    try:
        owner = nodes.owner()
        others = [node for node in nodes.nodes if node is not owner]
        owner.stop(signal.SIGKILL)
        took = wait_until("a write", lambda: any(node.call("SET key value") == b"+OK" for node in others), pause=POLL_S)
        return {f"seconds beyond a node timeout of {NODE_TIMEOUT_MS / 1000:.0f}": took - NODE_TIMEOUT_MS / 1000}
    finally:
        nodes.remove()


def restart(name, binary, options):
    nodes = Nodes(name, binary, options)
    try:
        owner = nodes.owner()
        owner.stop(signal.SIGKILL)
        return {"seconds until it takes writes again": owner.start("SET key value", b"+OK")}
    finally:
        nodes.remove()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("others", nargs="*", metavar="NAME=BINARY")
    parser.add_argument("--parts", default=",".join(PARTS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=int, default=1, help="makes all data so many times smaller")
    parser.add_argument("--dir", help="where the servers' folders are made")
    parser.add_argument("--port", type=int, default=17811)
    options = parser.parse_args()
    servers = {"eagledb": os.path.abspath(options.binary)} | dict(other.split("=", 1) for other in options.others or [redis_8_8()])
    for part in options.parts.split(","):
        if part not in PARTS:
            raise SystemExit(f"no such part: {part}")
        rounds = {name: [] for name in servers}
        for _ in range(options.rounds):
            for name, binary in servers.items():
                rounds[name].append(globals()[part](name, binary, options))
        for figure in rounds["eagledb"][0]:
            medians = {name: statistics.median(found[figure] for found in all_found) for name, all_found in rounds.items()}
            row = "  ".join(f"{name} {median:.2f}" for name, median in medians.items())
            print(f"{part:<9} {figure:<40} {row}", flush=True)


if __name__ == "__main__":
    main()
