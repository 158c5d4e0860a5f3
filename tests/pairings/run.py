#!/usr/bin/env python3
"""Clusters of EagleDB and other servers: three masters of one kind, each with a replica of the other, and the other way round.

While redis-py's cluster client writes, the replicas come by a full synchronisation, lose their links and go on, take over by
hand and give back, and take over from a master that is killed and comes back as a replica; then slots move between the two kinds.
In the end both nodes of each shard must have the same data. With --tls all of it goes over TLS, and clients verify each node.

usage: tests/.venv/bin/python tests/pairings/run.py [--tls] EAGLEDB_BINARY [NAME=BINARY ...]        (default: redis=redis-server)
"""

import argparse
import itertools
import os
import shutil
import subprocess
import tempfile
import threading
import time

import redis
from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException

NODE_TIMEOUT_MS = 2000
LIMIT_S = 60
# What a client may meet while nodes come and go.
FAULTS = (redis.RedisError, RedisClusterException, OSError)


def wait(what, holds):
    """Waits until `holds()`, which may fail meanwhile."""
    deadline = time.monotonic() + LIMIT_S
    while True:
        try:
            if holds():
                return
        except FAULTS:
            pass
        if time.monotonic() > deadline:
            raise SystemExit(f"gave up waiting for {what}")
        time.sleep(0.05)


class Tls:
    """What servers, redis-py and redis-cli need for TLS: nothing without a folder, else certificates that are made there."""

    def __init__(self, folder):
        self.server, self.client, self.cli = {}, {}, []
        if not folder:
            return
        ca, cert, key = (os.path.join(folder, name) for name in ("ca.crt", "node.crt", "node.key"))
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
        names = "-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost,IP:127.0.0.1"
        for line in ("-keyout ca.key -out ca.crt -subj /CN=authority -addext keyUsage=keyCertSign",
                     f"-keyout node.key -out node.crt -subj /CN=node -CA ca.crt -CAkey ca.key {names}"):
            subprocess.run(f"{new} {line}".split(), cwd=folder, check=True, capture_output=True)
        self.server = {"port": 0, "tls-cluster": "yes", "tls-replication": "yes", "tls-ca-cert-file": ca,
                       "tls-cert-file": cert, "tls-key-file": key}
        self.client = {"ssl": True, "ssl_ca_certs": ca, "ssl_certfile": cert, "ssl_keyfile": key, "ssl_check_hostname": True}
        self.cli = ["--tls", "--cacert", ca, "--cert", cert, "--key", key]

    def manage(self, *words):
        subprocess.run(["redis-cli", *self.cli, "--cluster", *words, "--cluster-yes"], check=True, stdout=subprocess.DEVNULL)


class Node:
    """A server of a cluster, in a folder of its own."""

    def __init__(self, kind, binary, port, parent, tls):
        self.kind, self.binary, self.port, self.tls = kind, binary, port, tls
        self.dir = os.path.join(parent, str(port))
        os.mkdir(self.dir)
        self.client = redis.Redis(port=port, decode_responses=True, socket_timeout=LIMIT_S, **tls.client)
        self.start()

    def start(self):
        options = {"port": self.port, "dir": self.dir, "bind": "127.0.0.1", "save": "", "cluster-enabled": "yes",
                   "cluster-node-timeout": NODE_TIMEOUT_MS, "enable-debug-command": "yes", "repl-diskless-sync-delay": 0}
        if self.tls.server:
            options |= {"tls-port": self.port, **self.tls.server}
        words = itertools.chain.from_iterable((f"--{name}", str(value)) for name, value in options.items())
        with open(os.path.join(self.dir, "log"), "ab") as log:
            self.process = subprocess.Popen([self.binary, *words], stdout=log, stderr=log)
        wait(f"{self} to start", self.client.ping)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def call(self, *words):
        return self.client.execute_command(*words)

    def info(self, section="replication"):
        return self.client.info(section)

    def id(self):
        return self.call("CLUSTER", "MYID")

    def follows(self, primary):
        """Whether it is a replica of that one, and up to date."""
        found = self.info()
        return (found["role"] == "slave" and int(found["master_port"]) == primary.port
                and found["master_link_status"] == "up")

    def knows_as_replica(self, other):
        lines = self.call("CLUSTER", "NODES").splitlines()
        return any(line.startswith(other.id()) and "slave" in line.split()[2] for line in lines)

    def slots(self):
        """Who owns which slots, as it sees that."""
        lines = (line.split() for line in self.call("CLUSTER", "NODES").splitlines())
        return frozenset((words[0], *words[8:]) for words in lines)

    def __str__(self):
        return f"{self.kind}:{self.port}"


def command(writer, number):
    """A write: of each type in turn, to 500 keys of a writer.

    Scores are whole numbers: versions spell others in different ways, also in DEBUG DIGEST.
    """
    key = f"{writer}:{number % 500}"
    commands = [("INCR", f"count:{key}"), ("RPUSH", f"list:{key}", number), ("HSET", f"hash:{key}", number % 7, number),
                ("ZADD", f"zset:{key}", number // 7, number % 9), ("SADD", f"set:{key}", number),
                ("XADD", f"stream:{key}", "*", "number", number), ("SET", f"string:{key}", "x" * (number % 300))]
    return commands[number % len(commands)]


class Load:
    """Clients that write all the time, to keys of all slots and types."""

    def __init__(self, ports, tls):
        self.ends, self.written, self.failed = False, 0, 0
        self.ports, self.tls = ports, tls
        self.threads = [threading.Thread(target=self.write, args=(number,), daemon=True) for number in range(2)]
        for thread in self.threads:
            thread.start()

    def write(self, writer):
        nodes = [ClusterNode("127.0.0.1", port) for port in self.ports]
        client = RedisCluster(startup_nodes=nodes, **self.tls.client)
        for number in itertools.count():
            if self.ends:
                return client.close()
            try:
                client.execute_command(*command(writer, number))
                self.written += 1
            except FAULTS:
                self.failed += 1
                time.sleep(0.01)
            time.sleep(0.0005)

    def goes_on(self):
        before = self.written
        wait("writes to go on", lambda: self.written > before + 500)

    def end(self):
        self.ends = True
        for thread in self.threads:
            thread.join()


def run(masters, replicas, tls):
    """Takes a cluster through all that may happen; the number of writes, and of those that failed."""
    addresses = [f"127.0.0.1:{node.port}" for node in masters]
    tls.manage("create", *addresses)
    nodes = [*masters, *replicas]
    for replica in replicas:
        replica.call("CLUSTER", "MEET", "127.0.0.1", masters[0].port)
    wait("all to know each other", lambda: all(len(node.call("CLUSTER", "NODES").splitlines()) == len(nodes)
                                             for node in nodes))
    load = Load([node.port for node in masters], tls)
    load.goes_on()
    for master, replica in zip(masters, replicas):
        replica.call("CLUSTER", "REPLICATE", master.id())
    shards = list(zip(masters, replicas))
    for master, replica in shards:
        wait(f"{replica} to follow {master}", lambda m=master, r=replica: r.follows(m))

    for master, replica in shards:
        full = master.info("stats")["sync_full"]
        assert master.call("CLIENT", "KILL", "TYPE", "replica") == 1
        wait(f"{replica} to come back", lambda m=master: m.info("stats")["sync_partial_ok"] > 0)
        assert master.info("stats")["sync_full"] == full, f"{replica} took another snapshot of {master}"
        wait(f"{replica} to follow again", lambda m=master, r=replica: r.follows(m))

    for former, next_one in [shards[0], shards[0][::-1]]:
        next_one.call("CLUSTER", "FAILOVER")
        wait(f"{former} to follow {next_one}", lambda f=former, n=next_one: f.follows(n))
        # Redis votes only for whom it knows as a replica, and hears of that by the next heartbeat.
        wait("all to know that", lambda f=former: all(node.knows_as_replica(f) for node in nodes))
        load.goes_on()

    master, replica = shards[1]
    master.kill()
    wait(f"{replica} to take over from {master}", lambda: replica.info()["role"] == "master")
    load.goes_on()
    master.start()
    wait(f"{master} to come back as a replica", lambda: master.follows(replica))
    wait("all to know that", lambda: all(node.knows_as_replica(master) for node in nodes))
    for source, target in [(masters[0], replica), (replica, masters[0])]:
        tls.manage("reshard", addresses[0], "--cluster-from", source.id(), "--cluster-to", target.id(), "--cluster-slots", "30")
        wait("all to agree on the slots", lambda: len({node.slots() for node in nodes}) == 1)
    load.goes_on()
    load.end()
    for pair in shards:
        def same(pair=pair):
            found = [node.info() for node in pair]
            return len({offset["master_repl_offset"] for offset in found}) == 1
        wait("the offsets to be equal", same)
        digests = [node.call("DEBUG", "DIGEST") for node in pair]
        assert digests[0] == digests[1], f"{pair[0]} and {pair[1]} differ"
    return load.written, load.failed


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("others", nargs="*", default=["redis=redis-server"], metavar="NAME=BINARY")
    parser.add_argument("--port", type=int, default=18311)
    parser.add_argument("--tls", action="store_true")
    options = parser.parse_args()
    own = ("eagledb", os.path.abspath(options.binary))
    for other in options.others:
        other = tuple(other.split("=", 1))
        for first, second in [(own, other), (other, own)]:
            folder, nodes = tempfile.mkdtemp(prefix="pairings-"), []
            try:
                tls = Tls(folder if options.tls else None)
                for at, (kind, binary) in enumerate([first] * 3 + [second] * 3):
                    nodes.append(Node(kind, binary, options.port + at, folder, tls))
                written, failed = run(nodes[:3], nodes[3:], tls)
                print(f"masters {first[0]}, replicas {second[0]}: ok, {written} writes, {failed} failed", flush=True)
                shutil.rmtree(folder)
            except BaseException:
                print(f"masters {first[0]}, replicas {second[0]}: logs are in {folder}", flush=True)
                raise
            finally:
                for node in nodes:
                    node.kill()


if __name__ == "__main__":
    main()
