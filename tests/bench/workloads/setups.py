"""The set-ups in which servers are measured. README.md describes them."""

import functools
import os
import shutil
import signal
import time
from collections.abc import Iterator

from harness import Server, wait_until
from tls import make_certificate

from . import sender
from .model import CannotRun

DEFAULT, PRODUCTION, TLS, NO_IO_URING = NAMES = ("default", "production", "tls", "no-io-uring")

# A rewrite would fall into the measurement of one server, and not into that of another.
SETTINGS = ["--cluster-enabled", "yes", "--appendonly", "yes", "--maxmemory", "2gb", "--maxmemory-policy", "allkeys-lru",
            "--repl-diskless-sync-delay", "0", "--auto-aof-rewrite-percentage", "0"]
# The second pattern admits the keys of the other cases. Unlike `~*`, it must be matched.
USER = "ACL SETUSER app on >secret ~app:* ~?* &* +@all -@dangerous"

wait_for = functools.partial(wait_until, pause=0.005, error=CannotRun)


def children_cpu(server: Server) -> float:
    """Waits for the end of a snapshot, and returns the processor time of all child processes that have ended."""
    wait_for("the end of a snapshot", lambda: server.info("persistence")["rdb_bgsave_in_progress"] == "0")
    cpu = server.info("cpu")
    return float(cpu["used_cpu_sys_children"]) + float(cpu["used_cpu_user_children"])


def settled_cpu(server: Server) -> float:
    """The kernel brings a thread's time up to date when the thread goes to sleep, which takes a moment after its last reply."""
    time.sleep(0.0003)
    return server.cpu_seconds()


class Single(Server):
    """A server with its default settings."""

    def processes(self) -> list[Server]:
        return [self]

    def endpoint(self) -> sender.Endpoint:
        """Where the measured clients connect."""
        return sender.Endpoint(self.port)

    def spent(self, forks: bool) -> tuple[float, float]:
        """The processor time of the server so far, and that of its replica."""
        return (children_cpu(self) if forks else 0) + settled_cpu(self), 0


class Shard(Single):
    """A cluster node that has all slots, and its replica."""

    def __init__(self, name: str, command: list[str], ports: Iterator[int], parent: str | None, has_tls: bool) -> None:
        super().__init__(name, command + SETTINGS, next(ports), parent)
        self.replica = Server(f"{name}-replica", command + SETTINGS, next(ports), parent)
        self.has_tls = has_tls
        self.client_port = next(ports) if has_tls else self.port
        if has_tls:
            self.keys = f"{self.dir}-keys"
            os.mkdir(self.keys)
            file = make_certificate(self.keys, "ECDSA P-256")
            tls = ["--tls-cert-file", file, "--tls-key-file", file, "--tls-ca-cert-file", file, "--tls-auth-clients", "no",
                   "--tls-replication", "yes", "--tls-cluster", "yes"]
            self.command += [*tls, "--tls-port", str(self.client_port)]
            self.replica.command += [*tls, "--tls-port", str(next(ports))]

    def processes(self) -> list[Server]:
        return [self, self.replica]

    def endpoint(self) -> sender.Endpoint:
        return sender.Endpoint(self.client_port, "AUTH app secret", self.has_tls)

    def renew(self) -> None:
        for server in self.processes():
            server.stop(signal.SIGKILL)
            shutil.rmtree(server.dir)
            os.mkdir(server.dir)
        for server in self.processes():
            server.start()
        for server, line in ((self, USER), (self, "CLUSTER ADDSLOTSRANGE 0 16383"),
                             (self.replica, f"CLUSTER MEET 127.0.0.1 {self.client_port}")):
            if (reply := server.call(line)) != b"+OK":
                raise CannotRun(f"{line}: {reply}")
        follow = f"CLUSTER REPLICATE {self.call('CLUSTER MYID').decode()}"
        wait_for("the nodes to meet", lambda: self.replica.call(follow) == b"+OK")
        wait_for("the replica", lambda: self.replica.info("replication").get("master_link_status") == "up")
        wait_for("the cluster", lambda: self.call("CLUSTER INFO") == b"cluster_state:ok")

    def spent(self, forks: bool) -> tuple[float, float]:
        offset = int(self.info("replication")["master_repl_offset"])
        wait_for("the replica to catch up", lambda: int(self.replica.info("replication")["slave_repl_offset"]) >= offset)
        return super().spent(forks)[0], settled_cpu(self.replica)

    def remove(self) -> None:
        super().remove()
        self.replica.remove()
        if self.has_tls:
            shutil.rmtree(self.keys)


def make(setup: str, name: str, command: list[str], ports: Iterator[int], parent: str | None) -> Single:
    if setup == DEFAULT:
        return Single(name, command, next(ports), parent)
    wrapper = [str(sender.program("no_io_uring"))] if setup == NO_IO_URING else []
    return Shard(name, wrapper + command, ports, parent, has_tls=setup == TLS)
