#!/usr/bin/env python3
"""Compares EagleDB with a server that has RedisJSON or valkey-json: replies, files, payloads, replication and `eagledb move`.

    tests/lab/modules/compare_json.py target/release/eagledb redis-server /path/to/librejson.so
"""

import argparse
import collections
import json
import os
import re
import shutil
import subprocess
import sys
from typing import Any

from harness import RawConnection, Server, lab_server, wait_until
from json_known import Case, explain, has_number_array
from json_requests import READS, Generator


def run(client: RawConnection, document: str, request: list[str]) -> tuple[bytes, bytes]:
    """The reply, and the state of the keys afterwards."""
    before = [["DEL", "k", "none"], ["JSON.SET", "k", "$", document], ["EXPIRE", "k", 1000]]
    # A faulty reply of a module may have more or fewer parts than it announces, so the replies are not parsed.
    mark = ["ECHO", "end of the replies"]
    client.send(*before, mark, request, mark, ["JSON.GET", "k"], ["JSON.GET", "none"], ["PERSIST", "k"], mark)
    _, reply, state = (client.read_until(b"$18\r\nend of the replies\r\n") for _ in range(3))
    return reply, state


def signature(case: Case) -> tuple[Any, ...]:
    """Cases with equal signatures show about the same."""
    path = "".join(case.paths()[:1])
    form = re.sub(rb"'.*'|\d+|[a-z]+\r\n$", b"", case.theirs[:70]) if case.theirs[:1] == b"-" else case.theirs[:1]
    steps = tuple(mark for mark in ("?", "..", ":") if mark in path)[:1] if case.theirs[:1] != b"-" else ()
    return case.request[0], path[:1] == "$", case.request[1], form, steps


def connect(to: Server, protocol: int) -> RawConnection:
    client = RawConnection(to.port)
    client.must("HELLO", protocol)
    client.must("SET", "text", "plain")
    return client


def compare_replies(eagledb: Server, reference: Server, generator: Generator, options: argparse.Namespace) -> bool:
    explained: collections.Counter[str] = collections.Counter()
    unexplained, samples = [], {}
    for protocol in (2, 3):
        ours, theirs = connect(eagledb, protocol), connect(reference, protocol)
        for _ in range(options.requests // 2):
            document = generator.value(3)
            request = generator.request(json.loads(document))
            our, our_state = run(ours, document, request)
            try:
                their, their_state = run(theirs, document, request)
            except ConnectionError:
                explained["the reference has crashed"] += 1
                reference.kill()
                reference.start()
                theirs = connect(reference, protocol)
                continue
            case = Case(generator.is_redis, document, request, our, their, our_state, their_state)
            if (our, our_state) == (their, their_state):
                if len(document) < 70 and len(case.paths()) < 2:
                    samples.setdefault(signature(case), (protocol, case))
            elif reason := explain(case):
                explained[reason] += 1
            else:
                unexplained.append(case)
    print(f"replies: {options.requests} requests, {len(unexplained)} unexplained differences")
    for reason, count in explained.most_common():
        print(f"  {count:5} explained: {reason}")
    shown = {case.kind(): case for case in sorted(unexplained, key=Case.size, reverse=True)}
    for case in sorted(shown.values(), key=lambda case: case.request[0])[:options.show]:
        print(case)
    if options.record:
        with open(options.record, "w") as file:
            for protocol, case in sorted(samples.values(), key=lambda sample: (sample[0], sample[1].request)):
                row = [protocol, case.document, case.request, case.theirs.decode(), case.their_state.decode()]
                print(json.dumps(row, ensure_ascii=False, separators=(",", ":")), file=file)
    return not unexplained


def contents(client: RawConnection) -> dict[bytes, bytes]:
    keys = client.call("KEYS", "*").split(b"\r\n")[2::2]
    texts = {key: client.must("JSON.GET", key) for key in keys}
    if b"ReJSON" not in client.call("MODULE", "LIST"):
        return texts
    # RedisJSON does not always parse a float of 17 digits to the nearest one.
    return {key: re.sub(rb"\d+\.\d{7,}", lambda found: b"%.12g" % float(found[0]), text) for key, text in texts.items()}


def assert_equal(what: str, source: RawConnection, copy: RawConnection) -> None:
    due, found = contents(source), contents(copy)
    different = [key for key in due.keys() | found.keys() if due.get(key) != found.get(key)]
    if different or not due:
        raise SystemExit(f"{what}: {[(key, due.get(key, b'')[:300], found.get(key, b'')[:300]) for key in different[:3]]}")
    print(f"{what}: {len(due)} equal documents")


def fill(client: RawConnection, generator: Generator) -> None:
    client.must("FLUSHALL")
    for number in range(200):
        client.must("JSON.SET", number, "$", generator.value(3) if number else generator.large())
    if generator.is_redis:
        for width in ("FP16", "BF16", "FP32", "FP64"):
            client.call("JSON.SET", width, "$", "[0.1,1.5,-3.25,0.333333333]", "FPHA", width)


def write(client: RawConnection, generator: Generator) -> None:
    """Sends generated writes. A module gets none that shows a known difference."""
    is_eagledb = is_ours(client)
    for round_number in range(1500):
        key = str(generator.randrange(1, 200) if round_number % 15 else 0)
        text = client.must("JSON.GET", key).decode()
        if text.startswith("$-1"):
            client.must("JSON.SET", key, "$", generator.value(3))
            continue
        name, named, *rest = generator.request(json.loads(text))
        path = "".join(rest[:1])
        # RedisJSON 8.8.0 crashes if an array of numbers loses its last element and gets a value of another type.
        is_in_large = key == "0" and name in ("JSON.SET", "JSON.DEL") and re.fullmatch(r"\$?\.[abc]\[[^]]+\]", path)
        may_crash = generator.is_redis and has_number_array(text) and not is_in_large
        may_differ = not is_eagledb and re.search(r"\?|\.\.|,", path)
        empties_large = key == "0" and len(path) < 6
        if name[5:] not in READS and named == "k" and not (may_crash or may_differ or empties_large):
            client.call(name, key, *rest)


def is_ours(client: RawConnection) -> bool:
    return b"eagledb" in client.must("INFO", "server").lower()


def compare_copies(name: str, source: Server, target_command: list[str], generator: Generator) -> None:
    """Copies documents from `source` to fresh servers in every way."""
    client = RawConnection(source.port)
    fill(client, generator)
    with lab_server(target_command) as target:
        copy = target.start_raw()
        for key in contents(client):
            copy.must("RESTORE", key, 0, client.must("DUMP", key))
        assert_equal(f"{name}, DUMP", client, copy)
        copy.must("REPLICAOF", "127.0.0.1", source.port)
        wait_until("the replica", lambda: b"link_status:up" in copy.must("INFO", "replication"))
        assert_equal(f"{name}, full synchronisation", client, copy)
        write(client, generator)
        client.must("JSON.SET", "last", "$", "1")
        wait_until("the last write", lambda: copy.call("EXISTS", "last") == b":1\r\n")
        assert_equal(f"{name}, replicated writes", client, copy)
    client.must("SAVE")
    with lab_server(target_command) as target:
        shutil.copy(f"{source.dir}/dump.rdb", target.dir)
        assert_equal(f"{name}, snapshot", client, target.start_raw())
    for preamble in ("yes", "no"):
        if preamble == "no" and not is_ours(client) and generator.is_redis:
            # RedisJSON cannot write a document as commands.
            continue
        client.must("CONFIG", "SET", "aof-use-rdb-preamble", preamble, "appendfsync", "always", "appendonly", "yes")
        done = (b"aof_rewrite_in_progress:0", b"aof_rewrite_scheduled:0")
        wait_until("the rewrite", lambda done=done: all(line in client.must("INFO", "persistence") for line in done))
        client.must("JSON.SET", "last", "$", f'"{preamble}"')
        with lab_server([*target_command, "--appendonly", "yes"]) as target:
            shutil.copytree(f"{source.dir}/appendonlydir", f"{target.dir}/appendonlydir")
            assert_equal(f"{name}, append-only files with preamble {preamble}", client, target.start_raw())
        client.must("CONFIG", "SET", "appendonly", "no")


def compare_moves(eagledb: list[str], reference: list[str], generator: Generator) -> None:
    with lab_server(reference) as old, lab_server(eagledb) as new, lab_server(reference) as third:
        clients = [each.start_raw() for each in (old, new, third)]
        fill(clients[0], generator)
        for source, target in ((old, new), (new, old)):
            ends = ["--from", f"127.0.0.1:{source.port}", "--to", f"127.0.0.1:{target.port}"]
            subprocess.run([eagledb[0], "move", *ends, "--yes"], check=True, stdout=subprocess.DEVNULL)
            RawConnection(target.port).must("JSON.SET", f"at {target.port}", "$", "[1]")
            RawConnection(target.port).must("WAIT", 1, 60_000)
            assert_equal("eagledb move", RawConnection(target.port), RawConnection(source.port))
        backup = f"{new.dir}/backup"
        subprocess.run([eagledb[0], "backup", "--port", str(new.port), backup], check=True, stdout=subprocess.DEVNULL)
        subprocess.run([eagledb[0], "restore", "--port", str(third.port), backup], check=True, stdout=subprocess.DEVNULL)
        assert_equal("eagledb backup and restore", RawConnection(new.port), clients[2])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("server", help="redis-server or valkey-server")
    parser.add_argument("module", help="the library of RedisJSON or valkey-json")
    parser.add_argument("--requests", type=int, default=20_000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--show", type=int, default=30, help="the most differences to print")
    parser.add_argument("--only", choices=["replies", "copies"])
    parser.add_argument("--record", metavar="FILE", help="write samples of equal replies, as in tests/cases/json")
    options = parser.parse_args()
    reference = [options.server, "--loadmodule", os.path.abspath(options.module), "--crash-log-enabled", "no"]
    with lab_server(reference) as theirs:
        is_redis = b"ReJSON" in theirs.start_raw().call("MODULE", "LIST")
        eagledb = [os.path.abspath(options.eagledb), "--dialect", "redis-8.0" if is_redis else "valkey-9.1"]
        generator, is_equal = Generator(options.seed, is_redis), True
        with lab_server([*eagledb, "--repl-modules", "json"]) as ours:
            ours.start()
            if options.only != "copies":
                is_equal = compare_replies(ours, theirs, generator, options)
            if options.only != "replies":
                compare_copies("to EagleDB", theirs, eagledb, generator)
                compare_copies("from EagleDB", ours, reference, generator)
                compare_moves(eagledb, reference, generator)
    return 0 if is_equal else 1


if __name__ == "__main__":
    sys.exit(main())
