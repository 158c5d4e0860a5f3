#!/usr/bin/env python3
"""Clusters of EagleDB and other servers: three masters of one kind, each with a replica of the other, and the other way round.

While redis-py's cluster client writes all types, the replicas come by a full synchronisation, lose their links and go on, and
take over by hand and give back. A replica of each kind stands still until all agree that it has failed, and goes on. A master is
killed, is replaced, and comes back as a replica. Then slots move to and fro, between the two kinds and within one, by redis-cli and by
the tool beside the other server (valkey-cli beside valkey-server): no write may fail or be lost. In the end
both nodes of each shard must have the same data. Fields of hashes expire if the other server has HSETEX.

With --tls all of it goes over TLS, and clients verify each node.

usage: tests/.venv/bin/python tests/lab/pairings/run.py [--tls] EAGLEDB_BINARY [NAME=BINARY ...]        (default: redis=redis-server)
"""

import argparse
import functools
import itertools
import os
import shutil
import signal
import subprocess
import tempfile

import redis
from data import FAULTS, Load, contents, digest, has_brief_fields, tags_of
from harness import Server, wait_until

NODE_TIMEOUT_MS = 2000
LIMIT_S = 60
SLOTS_MOVED = 10

wait = functools.partial(wait_until, seconds=LIMIT_S, despite=FAULTS)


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
        self.server = {"tls-cluster": "yes", "tls-replication": "yes", "tls-ca-cert-file": ca,
                       "tls-cert-file": cert, "tls-key-file": key}
        self.client = {"ssl": True, "ssl_ca_certs": ca, "ssl_certfile": cert, "ssl_keyfile": key, "ssl_check_hostname": True}
        self.cli = ["--tls", "--cacert", ca, "--cert", cert, "--key", key]

    def manage(self, tool, *words):
        done = subprocess.run([tool, *self.cli, "--cluster", *words, "--cluster-yes"], check=False, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout[-1000:] + done.stderr


class Node:
    """A server of a cluster, in a folder of its own."""

    def __init__(self, kind, binary, port, parent, tls):
        self.kind, self.port, self.tls = kind, port, tls
        options = {"cluster-enabled": "yes", "cluster-node-timeout": NODE_TIMEOUT_MS, "enable-debug-command": "yes",
                   "repl-diskless-sync-delay": 0}
        if tls.server:
            options |= {"tls-port": port, **tls.server}
        words = itertools.chain.from_iterable((f"--{name}", str(value)) for name, value in options.items())
        folder = os.path.join(parent, str(port))
        os.mkdir(folder)
        self.server = Server(kind, [binary, *words], 0 if tls.server else port, folder=folder, keeps_log=True)
        self.client = redis.Redis(port=port, decode_responses=True, socket_timeout=LIMIT_S, **tls.client)
        self.start()

    def start(self):
        self.server.launch()
        wait(f"{self} to start", self.client.ping)

    def kill(self):
        self.server.kill()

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

    def raw(self):
        """A connection whose replies are not interpreted."""
        client = redis.Redis(port=self.port, protocol=2, single_connection_client=True, **self.tls.client)
        client.response_callbacks.clear()
        return client

    def is_served(self):
        return "cluster_state:ok" in self.call("CLUSTER", "INFO")

    def flags(self):
        """The flags of each node by its ID, as it sees them."""
        lines = (line.split() for line in self.call("CLUSTER", "NODES").splitlines())
        return {words[0]: set(words[2].split(",")) for words in lines}

    def slots(self):
        """Who owns which slots, as it sees that."""
        lines = (line.split() for line in self.call("CLUSTER", "NODES").splitlines())
        return frozenset((words[0], *words[8:]) for words in lines)

    def __str__(self):
        return f"{self.kind}:{self.port}"


class Cluster:
    """Three masters with a replica each, and what may happen to them."""

    def __init__(self, masters, replicas, tls):
        self.masters, self.replicas, self.tls = masters, replicas, tls
        self.nodes, self.shards = [*masters, *replicas], list(zip(masters, replicas))
        self.fields_expire = all(node.raw().execute_command("COMMAND", "INFO", "hsetex")[0] for node in self.nodes)
        tls.manage("redis-cli", "create", *(f"127.0.0.1:{node.port}" for node in masters))
        for replica in replicas:
            replica.call("CLUSTER", "MEET", "127.0.0.1", masters[0].port)
        wait("all to know each other", lambda: all(len(node.flags()) == len(self.nodes) for node in self.nodes))
        self.load = None

    def begin_load(self, names):
        wait("all to serve", lambda: all(node.is_served() for node in self.nodes))
        self.load = Load([node.port for node in self.masters], self.tls, names, self.fields_expire)
        self.goes_on()

    def goes_on(self):
        before = self.load.written
        wait("writes to go on", lambda: self.load.written > before + 500)

    def replicate(self):
        for master, replica in self.shards:
            replica.call("CLUSTER", "REPLICATE", master.id())
        for master, replica in self.shards:
            wait(f"{replica} to follow {master}", lambda m=master, r=replica: r.follows(m))
            wait(f"{replica} to be online", lambda m=master: m.info()["slave0"]["state"] == "online")
        for master, replica in self.shards:
            full = master.info("stats")["sync_full"]
            assert master.call("CLIENT", "KILL", "TYPE", "replica") == 1
            wait(f"{replica} to come back", lambda m=master: m.info("stats")["sync_partial_ok"] > 0)
            assert master.info("stats")["sync_full"] == full, f"{replica} took another snapshot of {master}"
            wait(f"{replica} to follow again", lambda m=master, r=replica: r.follows(m))

    def agree(self, subject, holds, nodes=None):
        """Waits until what all nodes, or these, say of the node with the ID `subject` holds."""
        wait(f"all to agree about {subject}", lambda: all(holds(node.flags()[subject]) for node in nodes or self.nodes))

    def stand_still(self, node):
        """A failure is agreed, and undone."""
        subject, others = node.id(), [other for other in self.nodes if other is not node]
        node.server.process.send_signal(signal.SIGSTOP)
        self.agree(subject, lambda flags: "fail" in flags, others)
        node.server.process.send_signal(signal.SIGCONT)
        self.agree(subject, lambda flags: not flags & {"fail", "fail?"})

    def hand_over_and_back(self):
        for former, next_one in [self.shards[0], self.shards[0][::-1]]:
            # Redis votes only for whom it knows as a replica, and hears of that by the next heartbeat.
            self.agree(next_one.id(), lambda flags: "slave" in flags)
            next_one.call("CLUSTER", "FAILOVER")
            wait(f"{former} to follow {next_one}", lambda f=former, n=next_one: f.follows(n))
            self.agree(former.id(), lambda flags: "slave" in flags)
            self.goes_on()
            self.stand_still(former)

    def replace_master(self):
        master, replica = self.shards[1]
        subject = master.id()
        master.kill()
        self.agree(subject, lambda flags: "fail" in flags, [node for node in self.nodes if node is not master])
        wait(f"{replica} to take over from {master}", lambda: replica.info()["role"] == "master")
        self.goes_on()
        master.start()
        wait(f"{master} to come back as a replica", lambda: master.follows(replica))
        self.agree(subject, lambda flags: "slave" in flags and not flags & {"fail", "fail?"})

    def move_slots(self, tools):
        """The lowest slots go to and fro, while all writes are theirs."""
        self.begin_load([f"moved:{tag}" for tag in tags_of(range(SLOTS_MOVED))])
        snapshots = [node.info("stats")["sync_full"] for node in self.nodes]
        home, of_other_kind, of_same_kind = self.masters[0], self.replicas[1], self.masters[2]
        for tool, away in [*((tool, of_other_kind) for tool in tools), (tools[0], of_same_kind)]:
            for source, target in [(home, away), (away, home)]:
                self.tls.manage(tool, "reshard", f"127.0.0.1:{home.port}", "--cluster-from", source.id(),
                                "--cluster-to", target.id(), "--cluster-slots", str(SLOTS_MOVED))
                wait("all to agree on the slots", lambda: len({node.slots() for node in self.nodes}) == 1)
        self.goes_on()
        self.load.end()
        assert not self.load.failures, self.load.failures[:5]
        for key, count in self.load.counts.items():
            assert int(self.load.client.get(key)) == count, f"{key} has lost a write"
        assert snapshots == [node.info("stats")["sync_full"] for node in self.nodes], "a replica took another snapshot"

    def compare(self):
        for pair in self.shards:
            wait("the last brief fields to expire", lambda p=pair: not any(has_brief_fields(node.raw()) for node in p))
            wait("the offsets to be equal", lambda p=pair: len({node.info()["master_repl_offset"] for node in p}) == 1)
            one, other = (contents(node.raw(), self.fields_expire) for node in pair)
            differing = [key for key in {*one, *other} if one.get(key) != other.get(key)]
            assert one and digest(one) == digest(other), f"{pair[0]} and {pair[1]} differ: {differing[:5]}"
        for node in self.nodes:
            assert node.info("stats")["unexpected_error_replies"] == 0, f"{node} has refused a request of its master"


def run(masters, replicas, tls, tools):
    """Takes a cluster through all that may happen; the number of writes, and of those that failed."""
    cluster = Cluster(masters, replicas, tls)
    cluster.begin_load([str(number) for number in range(100)])
    first = cluster.load
    cluster.replicate()
    cluster.hand_over_and_back()
    cluster.replace_master()
    first.end()
    cluster.move_slots(tools)
    cluster.compare()
    return first.written + cluster.load.written, len(first.failures)


def tool_beside(server):
    folder, name = os.path.split(server)
    return os.path.join(folder, name.replace("server", "cli"))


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
        # valkey-cli moves no slot away from a Redis, so each server has its own tool.
        tools = list(dict.fromkeys([tool_beside(other[1]), "redis-cli"]))
        for first, second in [(own, other), (other, own)]:
            folder, nodes = tempfile.mkdtemp(prefix="pairings-"), []
            try:
                tls = Tls(folder if options.tls else None)
                for at, (kind, binary) in enumerate([first] * 3 + [second] * 3):
                    nodes.append(Node(kind, binary, options.port + at, folder, tls))
                written, failed = run(nodes[:3], nodes[3:], tls, tools)
                print(f"masters {first[0]}, replicas {second[0]}: ok, {written} writes, {failed} failed in failovers", flush=True)
                shutil.rmtree(folder)
            except BaseException:
                print(f"masters {first[0]}, replicas {second[0]}: logs are in {folder}", flush=True)
                raise
            finally:
                for node in nodes:
                    node.kill()


if __name__ == "__main__":
    main()
