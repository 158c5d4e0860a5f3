#!/usr/bin/env python3
"""Many keys under one hash tag, and many clients, beside Valkey. EagleDB's commands on all keys run in a namespace.

    tests/bench/lopsided.py [--eagledb PATH] [--keys N] [--clients N]

All figures are the server's processor time, except the longest wait of a GET.
"""

import argparse
import contextlib
import resource
import time
from collections.abc import Callable, Iterator

from delays import running
from harness import Replies, Server
from servers import peer


def cpu_ms(server: Server, work: Callable[[], object]) -> float:
    before = server.cpu_seconds()
    work()
    return 1000 * (server.cpu_seconds() - before)


def repeat(server: Server, line: str, count: int) -> float:
    """Milliseconds for each of `count` requests."""
    enter = b"CLIENT NAMESPACE t\r\n" if server.name == "eagledb" else b""
    with server.connect() as connection:
        before = server.cpu_seconds()
        connection.sendall(enter + f"{line}\r\n".encode() * count + b"PING\r\n")
        Replies(connection).expect_pong()
        return 1000 * (server.cpu_seconds() - before) / count


def longest_get_ms(server: Server) -> float:
    longest = 0.0
    with server.connect() as connection:
        while server.call("DBSIZE") != b":0":
            for _ in range(100):
                began = time.monotonic()
                connection.sendall(b"GET {t}:none\r\n")
                connection.recv(100)
                longest = max(longest, time.monotonic() - began)
                time.sleep(0.001)
    return 1000 * longest


def connect_with_info(server: Server, clients: int) -> None:
    with contextlib.ExitStack() as stack:
        for _ in range(clients):
            connection = stack.enter_context(server.connect())
            connection.sendall(b"INFO\r\nPING\r\n")
            Replies(connection).expect_pong()


def figures(server: Server, keys: int, clients: int) -> Iterator[tuple[str, float]]:
    server.fill(b"SET {t}:%d v EX 9999", keys)
    yield "idle, % of a core", cpu_ms(server, lambda: time.sleep(5)) / 50
    yield "first DBSIZE, ms", repeat(server, "DBSIZE", 1)
    for line in ("DBSIZE", "RANDOMKEY", "INFO"):
        yield f"{line}, µs", 1000 * repeat(server, line, 1000)
    yield "FLUSHALL ASYNC, ms", repeat(server, "FLUSHALL ASYNC", 1)

    server.renew()
    server.call("DEBUG SET-ACTIVE-EXPIRE 0")
    server.fill(b"SET {t}:%d v PX 1", keys)
    resident, before = server.resident_bytes(), server.cpu_seconds()
    server.call("DEBUG SET-ACTIVE-EXPIRE 1")
    yield "all expire: longest GET, ms", longest_get_ms(server)
    yield "all expire: s", server.cpu_seconds() - before
    yield "all expire: memory after / before", server.resident_bytes() / resident

    server.renew()
    server.fill(b"SET {t}:%d v", keys)
    server.fill(b"SET {t}:old%d v EX 9999", keys // 50)
    server.call(f"CONFIG SET maxmemory-policy volatile-lru maxmemory {server.used_bytes()}")
    yield "SET under volatile-lru, µs", cpu_ms(server, lambda: server.fill(b"SET {t}:new%d v EX 9999", 20_000)) / 20

    server.renew()
    yield "clients connect and send INFO, s", cpu_ms(server, lambda: connect_with_info(server, clients)) / 1000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--eagledb", default="target/release/eagledb")
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--clients", type=int, default=10_000)
    options = parser.parse_args()
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    programs = [("eagledb", [options.eagledb]), ("valkey", [peer("valkey").split("=", 1)[1]])]
    print(f"{'':36}{'EagleDB':>10}{'Valkey':>10}")
    with running(programs, "--enable-debug-command", "yes", "--maxclients", str(options.clients + 10)) as servers:
        for (name, ours), (_, theirs) in zip(*(figures(server, options.keys, options.clients) for server in servers)):
            print(f"{name:36}{ours:10.2f}{theirs:10.2f}", flush=True)


if __name__ == "__main__":
    main()
