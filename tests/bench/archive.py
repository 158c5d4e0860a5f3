#!/usr/bin/env python3
"""The cost of an archive, in one run: for the primary beside a replica, for a restore beside Redis 8.8, and the lag of a standby.

usage: archive.py [--rounds 3] [--requests 1000000] EAGLEDB_BINARY

The load is SET of 100 bytes to a tenth as many keys as there are requests. The restore is repeated with ten times the writes and keys,
to show the memory of the commands.
"""

import argparse
import os
import shutil
import signal
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager

from servers import Server, free_ports, load, redis_8_8

SET = ["-t", "set", "-d", "100"]
# Nothing is lost while the archiver shares two cores with the server and its clients.
BACKLOG = ["--repl-backlog-size", "256mb", "--repl-diskless-sync-delay", "0"]
PORTS = free_ports()


@contextmanager
def running(program: str, *options: str) -> Iterator[Server]:
    server = Server("archive", [program, *options], next(PORTS))
    try:
        server.start()
        yield server
    finally:
        server.remove()


@contextmanager
def command(binary: str, line: list[str], server: Server) -> Iterator[subprocess.Popen[bytes]]:
    process = subprocess.Popen([binary, *line, "-p", str(server.port)], stdout=subprocess.DEVNULL)
    try:
        yield process
    finally:
        process.terminate()
        process.wait()


def wait_for_instant(server: Server, field: str) -> None:
    """Waits until the archive or the standby has all writes so far."""
    asked = time.time()
    while int(server.info("archive").get(field, 0)) <= asked * 1000:
        if time.time() > asked + 600:
            raise SystemExit(f"{field} does not advance")
        time.sleep(0.05)


@contextmanager
def archived(binary: str, server: Server) -> Iterator[tuple[str, subprocess.Popen[bytes]]]:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder, command(binary, ["archive", "run", folder], server) as archiver:
        wait_for_instant(server, "archive_latest_instant_ms")
        yield folder, archiver


def peak_megabytes(process: subprocess.Popen[bytes]) -> float:
    """0 if the process has ended."""
    with open(f"/proc/{process.pid}/status") as status:
        return next((int(line.split()[1]) / 1024 for line in status if line.startswith("VmHWM")), 0.0)


def primary_cost(binary: str, requests: int, rounds: int) -> float:
    """Prints the primary's CPU time for each request. Returns its top rate with an archive."""
    costs: dict[tuple[str, int], list[float]] = {}
    rates = []

    def measure(name: str, server: Server) -> None:
        load(server, SET, 16, requests // 2, requests // 10)
        for pipeline, count in ((1, requests // 10), (16, requests)):
            rate, micros = load(server, SET, pipeline, count, requests // 10)
            costs.setdefault((name, pipeline), []).append(micros)
            if (name, pipeline) == ("an archive", 16):
                rates.append(rate)

    for _ in range(rounds):
        with running(binary, *BACKLOG) as server:
            measure("nothing", server)
        with running(binary, *BACKLOG) as server, running(binary, "--replicaof", "127.0.0.1", str(server.port)) as replica:
            while replica.info("replication")["master_link_status"] != "up":
                time.sleep(0.05)
            measure("a replica", server)
        with running(binary, *BACKLOG) as server, archived(binary, server):
            measure("an archive", server)
            wait_for_instant(server, "archive_latest_instant_ms")
            assert server.info("archive")["archive_gaps"] == "0"
    for (name, pipeline), runs in costs.items():
        print(f"primary with {name}, P{pipeline}: {statistics.median(runs):.2f} us a request ({min(runs):.2f} to {max(runs):.2f})")
    return statistics.median(rates)


def restore_time(binary: str, redis: str, requests: int) -> None:
    """The append-only file and the archive have the same writes, after an empty snapshot."""
    logged = ["--appendonly", "yes", "--auto-aof-rewrite-percentage", "0"]
    with running(binary, *BACKLOG, *logged) as server, archived(binary, server) as (folder, archiver):
        load(server, SET, 16, requests, requests // 10)
        wait_for_instant(server, "archive_latest_instant_ms")
        keys, archiver_peak = server.call("DBSIZE"), peak_megabytes(archiver)
        archiver.terminate()
        server.stop(signal.SIGTERM)
        peer = Server("redis", [redis, *logged], next(PORTS))
        try:
            shutil.copytree(os.path.join(server.dir, "appendonlydir"), os.path.join(peer.dir, "appendonlydir"))
            peer_seconds = peer.start("DBSIZE", keys)
        finally:
            peer.remove()
        with running(binary) as target:
            began, peak = time.monotonic(), 0.0
            with command(binary, ["restore", folder, "--at", "latest"], target) as restore:
                while restore.poll() is None:
                    peak = max(peak, peak_megabytes(restore))
                    time.sleep(0.02)
            seconds = time.monotonic() - began
            assert target.call("DBSIZE") == keys
    print(
        f"{requests} writes: restore {seconds:.1f} s, Redis {peer_seconds:.1f} s, ratio {peer_seconds / seconds:.2f}; "
        f"peak memory of restore {peak:.0f} MB, of the archiver {archiver_peak:.0f} MB"
    )


def standby_lag(binary: str, rate: float, requests: int) -> None:
    """Writes for twenty seconds, in bursts of a fifth of a second's requests."""
    with (
        running(binary, *BACKLOG) as server,
        archived(binary, server) as (folder, _),
        running(binary, "--standby-mode", "yes") as standby,
        command(binary, ["standby", "follow", folder], standby),
    ):
        wait_for_instant(standby, "standby_latest_instant_ms")
        began, lags, bursts = time.monotonic(), [], 100
        for burst in range(bursts):
            load(server, SET, 16, int(rate / 5), requests // 10)
            lags.append(int(standby.info("archive")["standby_lag_ms"]) / 1000)
            time.sleep(max(0.0, began + (burst + 1) / 5 - time.monotonic()))
        reached = bursts * int(rate / 5) / (time.monotonic() - began)
    print(f"standby at {reached:.0f} writes a second (wanted {rate:.0f}): lag {statistics.median(lags):.1f} s, at most {max(lags):.1f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--requests", type=int, default=1_000_000)
    options = parser.parse_args()
    binary, redis = os.path.abspath(options.binary), redis_8_8().split("=", 1)[1]
    top_rate = primary_cost(binary, options.requests, options.rounds)
    for requests in (options.requests, 10 * options.requests):
        restore_time(binary, redis, requests)
    standby_lag(binary, top_rate / 2, options.requests)


if __name__ == "__main__":
    main()
