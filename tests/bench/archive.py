#!/usr/bin/env python3
"""The cost of an archive, in one run: for the primary beside a replica, for a restore beside Redis 8.8, and the lag of a standby.

usage: archive.py [--rounds 3] [--requests 250000] [--parts primary,restore,standby] EAGLEDB_BINARY

The load is SET of 100 bytes to a tenth as many keys as there are requests. The restore is repeated with ten times the writes and keys,
and with those keys in a snapshot, alone and before a few more writes. The table has the median of the rounds and their range. A ratio
above 1 is better.
"""

import argparse
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from harness import Server, free_ports, wait_until
from servers import load, redis_8_8

SET = ["-t", "set", "-d", "100"]
# Nothing is lost while the archiver shares two cores with the server and its clients.
BACKLOG = ["--repl-backlog-size", "256mb", "--repl-diskless-sync-delay", "0"]
LOGGED = ["--appendonly", "yes", "--auto-aof-rewrite-percentage", "0"]
LAG_SECONDS_MAX = 5.0
PATIENCE_S = 600
PORTS = free_ports()

# A figure's name and value, and the name and value of its reference. Less is better in both.
Row = tuple[str, float, str, float]


@contextmanager
def running(program: str, *options: str) -> Iterator[Server]:
    with Server("archive", [program, *options], next(PORTS)) as server:
        server.start()
        yield server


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
    asked_ms = time.time() * 1000
    wait_until(field, lambda: int(server.info("archive").get(field, 0)) > asked_ms, PATIENCE_S)


@contextmanager
def archived(binary: str, server: Server) -> Iterator[tuple[str, subprocess.Popen[bytes]]]:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder, command(binary, ["archive", "run", folder], server) as archiver:
        wait_for_instant(server, "archive_latest_instant_ms")
        yield folder, archiver


def finish(archiver: subprocess.Popen[bytes], server: Server) -> float:
    """Ends the archiver once it has all writes. Returns its peak memory."""
    wait_for_instant(server, "archive_latest_instant_ms")
    assert server.info("archive")["archive_gaps"] == "0"
    peak = megabytes(archiver.pid, "VmHWM")
    archiver.terminate()
    archiver.wait()
    return peak


def megabytes(pid: int, field: str) -> float:
    """0 if the process has ended."""
    with suppress(OSError), open(f"/proc/{pid}/status") as status:
        return next((int(line.split()[1]) / 1024 for line in status if line.startswith(field)), 0.0)
    return 0.0


def primary_cost(binary: str, requests: int) -> Iterator[Row]:
    def measure(server: Server) -> dict[int, float]:
        load(server, SET, 16, requests // 2, requests // 10)
        return {depth: load(server, SET, depth, count, requests // 10)[1] for depth, count in ((1, requests // 5), (16, requests))}

    with running(binary, *BACKLOG) as server, running(binary, "--replicaof", "127.0.0.1", str(server.port)) as replica:
        wait_until("the replica", lambda: replica.info("replication")["master_link_status"] == "up", PATIENCE_S)
        replicated = measure(server)
    with running(binary, *BACKLOG) as server, archived(binary, server) as (_, archiver):
        for depth, micros in measure(server).items():
            yield f"primary's CPU per SET with an archive, P{depth}, µs", micros, "with a replica", replicated[depth]
        finish(archiver, server)


@dataclass
class Restored:
    seconds: float = 0.0
    redis_seconds: float = 0.0
    megabytes: float = 0.0
    archiver_megabytes: float = 0.0


def restore_beside_redis(binary: str, server: Server, requests: int) -> Restored:
    """The archive and the append-only files both have a snapshot of the server's present keys, and then so many writes."""
    result = Restored()
    server.call("BGREWRITEAOF")
    busy = ("aof_rewrite_scheduled", "aof_rewrite_in_progress")
    wait_until("the rewrite", lambda: all(value == "0" for name, value in server.info("persistence").items() if name in busy), PATIENCE_S)
    with archived(binary, server) as (folder, archiver):
        if requests:
            load(server, SET, 64, requests, requests // 10)
        result.archiver_megabytes, keys = finish(archiver, server), server.call("DBSIZE")
        peer = Server("redis", [redis_8_8().split("=", 1)[1], *LOGGED], next(PORTS))
        try:
            shutil.copytree(Path(server.dir, "appendonlydir"), Path(peer.dir, "appendonlydir"), copy_function=os.link)
            result.redis_seconds = load_time(peer)
            assert peer.call("DBSIZE") == keys
        finally:
            peer.remove()
        with running(binary) as target:
            began = time.monotonic()
            with command(binary, ["restore", folder, "--at", "latest"], target) as restore:
                while restore.poll() is None:
                    result.megabytes = max(result.megabytes, megabytes(restore.pid, "VmHWM"))
                    time.sleep(0.005)
            result.seconds = time.monotonic() - began
            assert restore.returncode == 0
            assert target.call("DBSIZE") == keys
    return result


def load_time(redis: Server) -> float:
    """Redis answers while it loads, so frequent questions would slow it down."""
    began = time.monotonic()
    redis.start("SELECT 0", b"+OK")
    while redis.call("PING").startswith(b"-LOADING"):
        time.sleep(0.005)
    return time.monotonic() - began


def restore_cost(binary: str, requests: int) -> Iterator[Row]:
    with running(binary, *BACKLOG, *LOGGED) as server:
        small = restore_beside_redis(binary, server, requests)
    with running(binary, *BACKLOG, *LOGGED) as server:
        large = restore_beside_redis(binary, server, 10 * requests)
        snapshot = restore_beside_redis(binary, server, 0)
        mixed = restore_beside_redis(binary, server, requests // 10)
    many = f"{10 * requests:,} writes"
    names = (f"{requests:,} writes", many, f"a snapshot of {requests:,} keys", f"that snapshot and {requests // 10:,} writes")
    for name, result in zip(names, (small, large, snapshot, mixed), strict=True):
        yield f"restore of {name}, s", result.seconds, "Redis 8.8 loads them", result.redis_seconds
    yield f"peak memory of `restore`, {many}, MB", large.megabytes, "a tenth of the data", small.megabytes
    yield f"peak memory of `archive run`, {many}, MB", large.archiver_megabytes, "a tenth of the data", small.archiver_megabytes


def standby_lag(binary: str, requests: int) -> Iterator[Row]:
    """Writes for eight seconds, in bursts of half a second's requests. The top rate is measured before the standby runs."""
    with running(binary, *BACKLOG) as server, archived(binary, server) as (folder, _), running(binary, "--standby-mode", "yes") as standby:
        rate = max(load(server, SET, 16, requests, requests // 10)[0] for _ in range(2)) / 2
        with command(binary, ["standby", "follow", folder], standby):
            wait_for_instant(standby, "standby_latest_instant_ms")
            began, lags, bursts = time.monotonic(), [], 16

            def has_reached(time_ms: float) -> bool:
                info = standby.info("archive")
                lags.append(int(info["standby_lag_ms"]) / 1000)
                return int(info["standby_latest_instant_ms"]) > time_ms

            for burst in range(bursts):
                load(server, SET, 16, int(rate / 2), requests // 10)
                has_reached(0)
                time.sleep(max(0.0, began + (burst + 1) / 2 - time.monotonic()))
            seconds, ended_ms = time.monotonic() - began, time.time() * 1000
            wait_until("the standby", lambda: has_reached(ended_ms), PATIENCE_S)
    yield "standby's longest lag at half of the top rate, s", max(lags), "the limit", LAG_SECONDS_MAX
    yield "time between those writes, µs", seconds / (bursts * rate / 2) * 1e6, "at half of the top rate", 1e6 / rate


def spread(values: list[float]) -> str:
    digits = 2 if max(values) < 20 else 0
    median, least, most = (f"{value:.{digits}f}" for value in (statistics.median(values), min(values), max(values)))
    return median if least == most else f"{median} ({least}–{most})"


def main() -> None:
    parts = {"primary": primary_cost, "restore": restore_cost, "standby": standby_lag}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--requests", type=int, default=250_000)
    parser.add_argument("--parts", default=",".join(parts))
    options = parser.parse_args()
    if not set(options.parts.split(",")) <= set(parts):
        parser.error(f"the parts are {', '.join(parts)}")
    print("| figure | measured | reference | its figure | ratio |\n|---|---|---|---|---|")
    for part in options.parts.split(","):
        rounds = [list(parts[part](os.path.abspath(options.binary), options.requests)) for _ in range(options.rounds)]
        for rows in zip(*rounds, strict=True):
            name, _, reference, _ = rows[0]
            ours, theirs, ratios = [row[1] for row in rows], [row[3] for row in rows], [row[3] / row[1] for row in rows]
            print(f"| {name} | {spread(ours)} | {reference} | {spread(theirs)} | {spread(ratios)} |", flush=True)


if __name__ == "__main__":
    main()
