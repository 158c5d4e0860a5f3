"""Puts a primary, a replica and a witness into network namespaces, and lets four libraries write through faults.

    faults.py SERVER INSTALLED [--tls]

As in the manual, each node is a sentinel on a second port, and only the data have a password.

A writer adds rising numbers to the set with its library's name, and prints "ok NUMBER" or "error TEXT" for each. After a fault,
each writer must go on by itself, and the primary must have every acknowledged number. `run.sh` fills the folder INSTALLED.
"""

import collections
import contextlib
import functools
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from harness import wait_until

HOSTS = ["10.77.0.1", "10.77.0.2", "10.77.0.3"]
CLIENTS = "10.77.0.9"
PASSWORD = "secret"
SENTINEL_PORT = "26379"

wait_for = functools.partial(wait_until, seconds=90, pause=0.1)


def run(*command: str) -> str:
    return subprocess.run(command, check=True, text=True, capture_output=True).stdout


def inside(host: str) -> list[str]:
    return ["ip", "netns", "exec", f"sentinel-{os.getpid()}-{host}"]


def ip(host: str, line: str) -> None:
    run(*inside(host), "ip", *line.split())


@contextlib.contextmanager
def network() -> Iterator[None]:
    """A namespace for each node, on a bridge in the namespace of the clients."""
    with contextlib.ExitStack() as made:
        for host in [CLIENTS, *HOSTS]:
            run("ip", "netns", "add", inside(host)[-1])
            made.callback(run, "ip", "netns", "del", inside(host)[-1])
            ip(host, "link set lo up")
        ip(CLIENTS, "link add name hub up type bridge")
        ip(CLIENTS, f"address add {CLIENTS}/24 dev hub")
        for host in HOSTS:
            ip(CLIENTS, f"link add name {host} up master hub type veth peer name eth0 netns {inside(host)[-1]}")
            ip(host, f"address add {host}/24 dev eth0")
            ip(host, "link set eth0 up")
        yield


class Shard:
    def __init__(self, server: str, folder: Path, has_tls: bool) -> None:
        self.server, self.folder = server, folder
        self.certificate, key = f"{folder}/tls.crt" if has_tls else "", f"{folder}/tls.key"
        self.options = ["--cluster-sentinel-name", "main", "--cluster-sentinel-port", SENTINEL_PORT]
        self.options += ["--cluster-node-timeout", "3000", "--logfile", "log"]
        self.options += ["--requirepass", PASSWORD, "--masterauth", PASSWORD]
        self.tls_options: list[str] = []
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        if has_tls:
            names = "subjectAltName=" + ",".join(f"IP:{host}" for host in HOSTS)
            request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=shard", "-addext", names]
            run("openssl", *request, "-addext", "basicConstraints=CA:FALSE", "-keyout", key, "-out", self.certificate)
            self.options += ["--port", "0", "--tls-port", "6379", "--tls-cluster", "yes", "--tls-replication", "yes"]
            self.options += ["--tls-cert-file", self.certificate, "--tls-key-file", key, "--tls-ca-cert-file", self.certificate]
            self.options += ["--tls-auth-clients", "no"]
            self.tls_options = ["--tls", "--cacert", self.certificate]

    def start(self, host: str) -> None:
        (self.folder / host).mkdir(exist_ok=True)
        role = "--cluster-witness" if host == HOSTS[2] else "--cluster-lossless"
        command = [self.server, "--bind", host, "--dir", f"{self.folder}/{host}", role, "yes", *self.options]
        self.processes[host] = subprocess.Popen([*inside(host), *command])
        wait_for(f"{host} to start", lambda: self.call(host, "PING") == ["PONG"])

    def kill(self, host: str) -> None:
        self.processes[host].kill()
        self.processes[host].wait()

    def send(self, host: str, options: list[str], *lines: str) -> list[str]:
        """The words of the replies on one connection, or none if the node is away."""
        command = [*inside(CLIENTS), "redis-cli", "-h", host, *self.tls_options, *options]
        return subprocess.run(command, check=False, input="\n".join(lines), text=True, capture_output=True).stdout.split()

    def call(self, host: str, *lines: str) -> list[str]:
        return self.send(host, ["-a", PASSWORD], *lines)

    def form(self) -> None:
        for host in HOSTS:
            self.start(host)
        create = ["cluster", "create", *(f"{host}:6379" for host in HOSTS), "--replicas", "1", "--yes", "-a", PASSWORD, *self.tls_options]
        run(*inside(CLIENTS), self.server, *create)

    def named(self, host: str = HOSTS[2]) -> str:
        return "".join(self.send(host, ["-p", SENTINEL_PORT], "SENTINEL GET-MASTER-ADDR-BY-NAME main")[:1])

    def wait_settled(self) -> str:
        """Returns the primary, once all nodes name it and it has a synchronous replica."""

        def is_settled() -> bool:
            primary = self.named()
            is_agreed = primary in HOSTS and all(self.named(host) == primary for host in HOSTS)
            # The data port refuses CLUSTER INFO until it has seen another CLUSTER command.
            return is_agreed and "cluster_lossless_copies:2" in self.call(primary, "CLUSTER MYID", "CLUSTER INFO")

        wait_for("a primary with a replica", is_settled)
        return self.named()


class Writer:
    def __init__(self, name: str, command: list[str], certificate: str) -> None:
        self.name = name
        self.acknowledged: list[str] = []
        self.errors: collections.Counter[str] = collections.Counter()
        self.longest_pause = 0.0
        environment = os.environ | {"PASSWORD": PASSWORD} | ({"CERTIFICATE": certificate, "SSL_CERT_FILE": certificate} if certificate else {})
        self.process = subprocess.Popen([*inside(CLIENTS), *command, *HOSTS], env=environment, stdout=subprocess.PIPE, text=True)
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self) -> None:
        last = time.monotonic()
        for line in self.process.stdout or []:
            kind, _, text = line.strip().partition(" ")
            if kind == "ok":
                now = time.monotonic()
                self.longest_pause, last = max(self.longest_pause, now - last), now
                self.acknowledged.append(text)
            else:
                self.errors[text] += 1


def wait_for_writes(writers: list[Writer]) -> None:
    for writer, goal in [(writer, len(writer.acknowledged) + 50) for writer in writers]:

        def has_written(writer: Writer = writer, goal: int = goal) -> bool:
            return len(writer.acknowledged) >= goal

        wait_for(f"writes of {writer.name}", has_written)


@contextlib.contextmanager
def planned_failover(shard: Shard, primary: str) -> Iterator[None]:
    assert shard.call(primary, "SENTINEL FAILOVER main") == ["OK"]
    yield


@contextlib.contextmanager
def kill_9(shard: Shard, primary: str) -> Iterator[None]:
    shard.kill(primary)
    yield
    shard.start(primary)


@contextlib.contextmanager
def cut_from_the_nodes(_: Shard, primary: str) -> Iterator[None]:
    """The clients still reach the old primary."""
    others = [host for host in HOSTS if host != primary]
    for host in others:
        ip(primary, f"route add blackhole {host}")
    yield
    for host in others:
        ip(primary, f"route del blackhole {host}")


@contextlib.contextmanager
def cut_from_all(_: Shard, primary: str) -> Iterator[None]:
    """No connection is closed: the clients must notice by themselves."""
    ip(CLIENTS, f"link set {primary} nomaster")
    yield
    ip(CLIENTS, f"link set {primary} master hub")


def start_writers(installed: str, shard: Shard) -> list[Writer]:
    here = Path(__file__).parent
    commands = {
        "redis-py": [f"{installed}/venv/bin/python", f"{here}/writer.py"],
        "ioredis": ["node", f"{installed}/writer.mjs", "ioredis"],
        "node-redis": ["node", f"{installed}/writer.mjs", "node-redis"],
        "phpredis": [f"{installed}/php", f"{here}/writer.php"],
    }
    return [Writer(name, command, shard.certificate) for name, command in commands.items()]


def write_through_faults(shard: Shard, writers: list[Writer]) -> None:
    wait_for_writes(writers)
    # With an odd number of faults in a round, each one strikes both nodes.
    for fault in [planned_failover, kill_9, cut_from_the_nodes, cut_from_all, planned_failover] * 2:
        old = shard.wait_settled()
        for writer in writers:
            writer.longest_pause = 0

        def has_switched(old: str = old) -> bool:
            return shard.named() not in ("", old)

        with fault(shard, old):
            wait_for("another primary", has_switched)
            wait_for_writes(writers)
        primary = shard.wait_settled()
        for writer in writers:
            if lost := set(writer.acknowledged) - set(shard.call(primary, f"SMEMBERS {writer.name}")):
                raise SystemExit(f"{fault.__name__}: {writer.name} has lost {sorted(lost)}")
        pauses = ", ".join(f"{writer.name} {writer.longest_pause:.1f} s" for writer in writers)
        print(f"{fault.__name__} of {old}: nothing lost; longest pauses: {pauses}", flush=True)


def main() -> None:
    server, installed, *flags = sys.argv[1:]
    with tempfile.TemporaryDirectory() as folder, network():
        shard, writers = Shard(server, Path(folder), "--tls" in flags), []
        try:
            shard.form()
            shard.wait_settled()
            writers = start_writers(installed, shard)
            write_through_faults(shard, writers)
        finally:
            for writer in writers:
                writer.process.kill()
                print(f"{writer.name}: {len(writer.acknowledged)} writes; errors: {writer.errors.most_common(4)}")
            for host in shard.processes:
                shard.kill(host)


if __name__ == "__main__":
    main()
