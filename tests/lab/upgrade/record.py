#!/usr/bin/env python3
"""Lets a release write its data into tests/cases/released. The README there describes the files.

usage: tests/lab/upgrade/record.py COMMIT
  EAGLEDB_OLD_BIN  a binary of that commit; by default build.sh builds one
"""

import json
import os
import re
import shlex
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from harness import (
    LOG,
    PATIENCE_SECONDS,
    Connection,
    ErrorReply,
    Server,
    connect,
    is_free,
    wait_until,
)
from samples import (
    EXPIRY,
    FUNCTION,
    INDEXES,
    LATER_INDEXES,
    LATER_SEARCHES,
    SEARCH_CHANGES,
    SEARCHES,
    SIZES,
    TEXT_CHANGES,
    TEXT_READS,
    documents,
    samples,
    texts,
)

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
CASES = ROOT / "tests/cases/released"
# As in tests/src/port.rs.
PORTS = range(12_500, 20_000)
BUS_OFFSET = 10_000
ROOT_AREA = 12_288
TOTALS = ["DEBUG DIGEST", "DBSIZE", "SELECT 3", "DBSIZE", "SELECT 0", "FCALL twice 0 21"]


@contextmanager
def claimed_port() -> Iterator[int]:
    """Claims a port as the tests do, which may run at the same time."""
    for port in PORTS:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as claim:
            try:
                claim.bind(f"\0eagledb-test-port-{port}")
            except OSError:
                continue
            if is_free(port) and is_free(port + BUS_OFFSET):
                yield port
                return
    sys.exit("no port is free")


class Release:
    """A server of the release, and a connection to it. The process ends with `stack` at the latest."""

    def __init__(self, stack: ExitStack, binary: Path, folder: Path) -> None:
        self.stack, self.binary, self.folder = stack, binary, folder
        self.port = stack.enter_context(claimed_port())
        folder.mkdir(parents=True)
        self.server = stack.enter_context(Server(folder.name, [], self.port, folder=str(folder), keeps_log=True))

    def start(self, *options: str) -> None:
        self.options = options
        self.server.command = [str(self.binary), *options, "--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"]
        (self.folder / LOG).unlink(missing_ok=True)
        self.server.launch()
        self.server.wait_ready(lambda: "Ready to accept" in self.server.log())
        self.connection = Connection(connect(self.port))

    def terminate(self) -> None:
        self.server.running().terminate()

    def wait_end(self) -> None:
        if self.server.running().wait(PATIENCE_SECONDS) != 0:
            sys.exit(self.server.log())

    def call(self, line: str, *more: str) -> Any:
        try:
            return self.connection.call(*shlex.split(line), *more)
        except ErrorReply as error:
            raise ErrorReply(*error.args, line[:100]) from None

    def knows(self, lines: list[str]) -> bool:
        return all(self.call("COMMAND INFO", *{line.split()[0] for line in lines}))

    def has(self, directive: str) -> bool:
        return bool(self.call("CONFIG GET", directive))

    def wait_says(self, request: str, *texts: str) -> None:
        wait_until(f"{texts} in {request}", lambda: all(text in str(self.call(request)) for text in texts))

    def figure(self, name: str) -> int:
        """A number in INFO pool."""
        return int(self.call("INFO pool").split(f"\n{name}:")[1].split()[0])

    def stop(self) -> None:
        self.terminate()
        self.wait_end()

    def facts(self, title: str, lines: list[str]) -> str:
        """A section of a file of facts."""
        pairs = (f"{json.dumps(shlex.split(line))}\t{json.dumps(self.call(line))}\n" for line in lines)
        return f"# {title}\n" + "".join(pairs)


def write_samples(server: Release, prefix: str) -> tuple[list[str], list[str]]:
    """Returns the reads and the changes of the samples that this release has."""
    reads, changes = [], []
    for form, size in SIZES.items():
        for sample in samples(size):
            if server.knows(sample.writes):
                key = f"{prefix}:{form}:{sample.name}"
                for line in sample.writes:
                    server.call(line.replace("%", key))
                reads.append(sample.read.replace("%", key))
                changes.append(sample.change.replace("%", key))
    for line in ["SELECT 3", f"SET {prefix} elsewhere", "SELECT 0"]:
        server.call(line)
    return reads, changes


def outgrow_memory(server: Release) -> None:
    """Makes the pool keep the bitmaps of later slabs separately. Zeros take no room in the archive."""
    keys = [f"filler:{n}" for n in range(20)]
    server.call("CONFIG SET pool-memory 4mb")
    for key in keys:
        server.call("SET", key, "\0" * 1_000_000)
    server.wait_says("INFO pool", "pool_paging:1")
    server.call("DEL", *keys)


@contextmanager
def archiving(server: Release) -> Iterator[None]:
    """Lets a release that has `archive run` archive the present data as a snapshot, and the block's writes as a log."""
    if not server.has("archive-mode"):
        yield
        return

    def latest_ms() -> int:
        found = re.search(r"archive_latest_instant_ms:(\d+)", server.call("INFO archive"))
        return int(found[1]) if found else 0

    def wait_archived() -> None:
        now_ms = time.time() * 1000
        wait_until("the archive to have all writes", lambda: latest_ms() > now_ms)

    with subprocess.Popen([server.binary, "archive", "run", "--port", str(server.port), server.folder / "archive"]) as archiver:
        try:
            wait_archived()
            yield
            wait_archived()
        finally:
            archiver.terminate()


def compress_without_dictionary(server: Release) -> None:
    """Writes too few strings for a dictionary. Only the mode `all` compresses one that is short enough for `embstr`."""
    server.call("CONFIG SET string-compression all")
    for line in [*texts(6), f"SET text:short {'ab' * 20}"]:
        server.call(line)
    server.call("CONFIG SET string-compression yes")
    if server.figure("compression_dictionaries"):
        sys.exit("the server has trained a dictionary")


def formats(folder: Path) -> str:
    """The versions in the files, at the places that eagle-core/FORMAT.md gives."""
    with (folder / "eagle.pool").open("rb") as pool:
        head = pool.read(ROOT_AREA + 8)
    superblocks = [struct.unpack_from("<IIQ", head, at + 8) for at in (0, 4096)]
    version, _flags, _sequence = max(superblocks, key=lambda fields: fields[2])
    (layout,) = struct.unpack_from("<Q", head, ROOT_AREA)
    manifest = folder / "backup/backup.manifest"
    backup = manifest.read_text().splitlines()[0].split()[-1] if manifest.exists() else "none"
    return f"# formats\npool {version}, layout {layout}, backup {backup}\n"


def pack(folder: Path) -> None:
    options = f"--sparse --hole-detection=raw --sort=name --owner=0 --group=0 --numeric-owner --exclude={LOG}"
    archive = CASES / f"{folder.name}.tar.xz"
    names = sorted(path.name for path in folder.iterdir())
    subprocess.run(["tar", "-cf", str(archive), "-I", "xz -e", *options.split(), *names], cwd=folder, check=True)
    print(f"{archive.relative_to(ROOT)}: {archive.stat().st_size} bytes")


def record_server(server: Release, with_indexes: bool) -> None:
    """Writes each sample twice: for the snapshots of the append-only files and the archive, and for the commands after them."""
    server.call("FUNCTION LOAD", FUNCTION)
    write_samples(server, "early")
    for line in INDEXES + documents(range(100)) if with_indexes else []:
        server.call(line)
    if server.has("pool-memory"):
        outgrow_memory(server)
    # Release 144db84 accepts the directive, but writes no files.
    server.call("CONFIG SET appendonly yes")
    server.wait_says("INFO persistence", "aof_rewrite_scheduled:0", "aof_rewrite_in_progress:0")
    with_later = with_indexes and server.knows(LATER_INDEXES)
    with_texts = with_indexes and server.has("string-compression")
    with archiving(server):
        reads, changes = write_samples(server, "late")
        for line in documents(range(100, 200)) if with_indexes else []:
            server.call(line)
        for line in LATER_INDEXES if with_later else []:
            server.call(line)
        if with_texts:
            compress_without_dictionary(server)
            reads += [*TEXT_READS, "GET text:short"]
            changes += TEXT_CHANGES
        if with_indexes and server.has("compression"):
            server.call("CONFIG SET compression all")
            more_reads, more_changes = write_samples(server, "compressed")
            reads += more_reads
            changes += more_changes

    totals = TOTALS.copy()
    if with_indexes:
        totals += SEARCHES
        changes += SEARCH_CHANGES
    if with_later:
        totals += LATER_SEARCHES
    facts = server.facts("stored", totals + reads)
    usage = subprocess.run([server.binary, "--help"], capture_output=True, text=True, check=False)
    if "backup" in usage.stdout + usage.stderr:
        subprocess.run([server.binary, "backup", "--port", str(server.port), server.folder / "backup"], check=True)
    server.call("SAVE")
    finish(server, facts, changes, totals)


def finish(server: Release, facts: str, changes: list[str], totals: list[str]) -> None:
    """Packs the server's files. Then makes the changes, and writes the facts."""
    server.stop()
    pack(server.folder)
    facts = formats(server.folder) + facts

    server.start(*server.options)
    facts += server.facts("changes", changes) + server.facts("changed", totals)
    (CASES / f"{server.folder.name}.facts").write_text(facts)


def record_cache(server: Release) -> None:
    """A cache leaves only its pool, its access clocks and, with a monitoring port, its timeline."""
    metrics_port = server.stack.enter_context(claimed_port())
    server.start("--preset", "cache", "--maxmemory", "64mb", "--metrics-port", str(metrics_port))
    server.call("FUNCTION LOAD", FUNCTION)
    for line in texts(300):
        server.call(line)
    wait_until("a dictionary", lambda: server.figure("compression_dictionaries"))
    wait_until("its use", lambda: server.figure("compression_strings") >= 300)
    reads, changes = write_samples(server, "late")
    server.call("SET popular 1")
    wait_until("a popular key", lambda: server.call("GET popular") and server.call("OBJECT FREQ popular") > 3)
    finish(server, server.facts("stored", TOTALS + reads + TEXT_READS), changes + TEXT_CHANGES, TOTALS)


def record_cluster(stack: ExitStack, binary: Path, folder: Path, directives: str) -> None:
    nodes = [Release(stack, binary, folder / f"node-{n}") for n in range(6)]
    seeds = " ".join(f"127.0.0.1:{node.port}" for node in nodes[:3])
    for node in nodes:
        (node.folder / "redis.conf").write_text(
            f"port {node.port}\n{directives}cluster-form 3 1 {seeds}\ncluster-bus-secret the-secret-of-the-bus\n"
        )
        node.start(str(node.folder / "redis.conf"))
    for node in nodes:
        node.wait_says("CLUSTER INFO", "cluster_state:ok", "cluster_known_nodes:6")

    def are_replicas_synchronous() -> bool:
        return sum("cluster_lossless_state:synchronous" in node.call("CLUSTER INFO") for node in nodes) == 3

    wait_until("synchronous replicas", are_replicas_synchronous)
    primaries = {node.port: node for node in nodes if node.call("ROLE")[0] == "master"}
    first = next(iter(primaries.values()))
    first.call("FUNCTION LOAD", FUNCTION)
    shared = [
        "ACL SETUSER retired on nopass",
        "ACL DELUSER retired",
        "ACL SETUSER shop on >sesame ~key:* +@read (~log:* +set)",
        "CLUSTER SHARED SET maxmemory-policy volatile-lru",
    ]
    for line in shared + INDEXES + documents(range(50)) + [f"SET key:{n} {n} PXAT {EXPIRY}" for n in range(100)]:
        try:
            first.call(line)
        except ErrorReply as error:
            if not error.args[0].startswith("MOVED "):
                raise
            primaries[int(error.args[0].split(":")[-1])].call(line)
    for node in nodes:
        node.wait_says("FUNCTION LIST", "twice")
    wait_until("shared values", lambda: all(row[5] == "ok" for row in first.call("CLUSTER SHARED STATUS")))
    wait_until("equal replicas", lambda: len({node.call("DEBUG DIGEST") for node in nodes}) == 3)
    wait_until("synchronous replicas", are_replicas_synchronous)

    own = ["CLUSTER MYID", "DEBUG DIGEST", "DBSIZE"]
    facts = "".join(node.facts(node.folder.name, own) for node in nodes)
    facts += first.facts("shared", ["ACL USERS", "ACL GETUSER shop", "CONFIG GET maxmemory-policy", "FCALL_RO twice 0 21"])
    facts += first.facts("searches", SEARCHES)
    for node in nodes:
        node.terminate()
    for node in nodes:
        node.wait_end()
    pack(folder)
    (CASES / f"{folder.name}.facts").write_text(facts)


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    commit = subprocess.check_output(["git", "rev-parse", "--verify", sys.argv[1] + "^{commit}"], cwd=ROOT, text=True)[:7]
    built = os.environ.get("EAGLEDB_OLD_BIN") or subprocess.check_output([HERE / "build.sh", commit], text=True)
    binary = Path(built.strip()).resolve()
    (ROOT / "target").mkdir(exist_ok=True)
    with ExitStack() as stack:
        # /tmp may be in memory, where a pool is never paged.
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=ROOT / "target")))
        plain = Release(stack, binary, work / f"server-{commit}")
        plain.start()
        record_server(plain, with_indexes=False)
        if plain.knows(INDEXES):
            indexed = Release(stack, binary, work / f"server-{commit}-indexes")
            indexed.start()
            record_server(indexed, with_indexes=True)
        if plain.has("cluster-form"):
            directives = "appendonly yes\ncluster-enabled yes\ncluster-lossless yes\ncluster-sharing yes\n"
            record_cluster(stack, binary, work / f"cluster-{commit}", directives)
        if plain.has("preset"):
            record_cache(Release(stack, binary, work / f"cache-{commit}"))
            record_cluster(stack, binary, work / f"cluster-{commit}-durable", "preset durable\n")


if __name__ == "__main__":
    main()
