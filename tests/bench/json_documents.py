#!/usr/bin/env python3
"""JSON.GET and JSON.SET beside servers with a JSON module: processor time for a request, and bytes for a document.

    tests/bench/json_documents.py target/release/eagledb redis-server=/path/librejson.so valkey-server=/path/libjson.so

The servers take turns within each case. A figure is the least of the rounds. The run takes about a minute.
"""

import argparse
import contextlib
import json
import os
import random
import struct
import time

from harness import Replies, Server, encode, free_ports

RECORD = (
    '{"id":1234567,"name":"Maria Andersson","email":"maria.andersson@example.com","age":34,"active":true,'
    '"address":{"street":"12 Harbour Road","city":"Gothenburg","zip":"41101","country":"SE"},'
    '"tags":["premium","newsletter","beta"],"balance":1520.75,"created":"2026-03-01T12:30:45Z","visits":1287123}'
)
ROUNDS = 3
# The most requests in flight, and the most bytes of them.
PIPELINE, PIPELINE_BYTES = 64, 128 << 10


def embedding() -> str:
    """768 floats of 32 bits and 40 words, as Python prints them."""
    chance = random.Random(45)
    floats = [struct.unpack("f", struct.pack("f", chance.gauss(0, 0.05)))[0] for _ in range(768)]
    return json.dumps({"text": "words " * 40, "vector": floats}, separators=(",", ":"))


def batches(requests: list[list[str]]) -> list[tuple[int, bytes]]:
    """The requests as they go over the wire, in pipelines: the number of requests, and their bytes."""
    wires = [encode(words) for words in requests]
    size = max(1, min(PIPELINE, PIPELINE_BYTES // len(wires[0])))
    return [(len(wires[at:at + size]), b"".join(wires[at:at + size]) + b"PING\r\n") for at in range(0, len(wires), size)]


def send(server: Server, pipelines: list[tuple[int, bytes]], seconds: float | None = None) -> float:
    """Sends the pipelines once, or again and again for `seconds`. Returns the server's microseconds for a request."""
    with server.connect() as connection:
        replies, sent, turn = Replies(connection), 0, 0
        began, before = time.monotonic(), server.cpu_seconds()
        while turn < len(pipelines) if seconds is None else time.monotonic() - began < seconds:
            count, wire = pipelines[turn % len(pipelines)]
            connection.sendall(wire)
            replies.expect_pong()
            sent, turn = sent + count, turn + 1
        return (server.cpu_seconds() - before) / sent * 1e6


def data_bytes(server: Server) -> int:
    """The used memory without the buffers of clients. A server may still have the buffer of one that has just left."""
    memory = server.info("memory")
    return int(memory["used_memory"]) - int(memory["mem_clients_normal"])


def show(name: str, figures: list[float], digits: int, target: float) -> None:
    ratio = min(figures[1:], default=figures[0]) / figures[0]
    verdict = f"{ratio:8.2f}{'  MISSED' if ratio < target else ''}" if figures[1:] else ""
    print(f"{name:38}{''.join(f'{figure:15.{digits}f}' for figure in figures)}{verdict}", flush=True)


def measure(servers: list[Server], seconds: float, scale: int) -> None:
    chance, vector = random.Random(1), embedding()
    users = [f"user:{number:07}" for number in range(100_000 // scale)]
    vectors = [f"text:{number:07}" for number in range(1000 // scale)]
    count = 35_000 // scale
    loads = {
        "record of 295 bytes": [["JSON.SET", key, "$", RECORD] for key in users],
        "embedding of 768 floats": [["JSON.SET", key, "$", vector] for key in vectors],
        f"array of {count} records": [["JSON.SET", "large", "$", f"[{','.join([RECORD] * count)}]"]],
    }
    print(f"{'':38}{''.join(f'{server.name:>15}' for server in servers)}   best other / EagleDB\nbytes with the key (target 1)")
    for name, requests in loads.items():
        figures, pipelines = [], batches(requests)
        for server in servers:
            before = data_bytes(server)
            send(server, pipelines)
            figures.append((data_bytes(server) - before) / len(requests))
        show(name, figures, 0, 1)
    users = chance.sample(users, len(users) // 5)
    places = [f"$[{chance.randrange(count)}].age" for _ in range(2000)]
    cases = {
        "JSON.GET record": [["JSON.GET", key, "$"] for key in users],
        "JSON.GET field of a record": [["JSON.GET", key, "$.address.city"] for key in users],
        "JSON.GET embedding": [["JSON.GET", key, "$"] for key in vectors],
        "JSON.GET field of the array": [["JSON.GET", "large", place] for place in places],
        "JSON.SET record": [["JSON.SET", key, "$", RECORD] for key in users],
        "JSON.SET field of a record": [["JSON.SET", key, "$.age", "35"] for key in users],
        "JSON.SET embedding": loads["embedding of 768 floats"],
        "JSON.SET field of the array": [["JSON.SET", "large", place, "35"] for place in places],
    }
    print("microseconds of processor time for a request (target 1.5)")
    for name, requests in cases.items():
        pipelines = batches(requests)
        rounds = [[send(server, pipelines, seconds) for server in servers] for _ in range(ROUNDS)]
        show(name, [min(figures) for figures in zip(*rounds, strict=True)], 2, 1.5)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("others", nargs="*", metavar="SERVER=MODULE")
    parser.add_argument("--seconds", type=float, default=0.6, help="of one round of one server")
    parser.add_argument("--scale", type=int, default=1, help="divides the amounts of data, for a trial")
    options = parser.parse_args()
    ports = free_ports()
    servers = [Server("eagledb", [options.eagledb], next(ports))]
    for program, module in (other.split("=", 1) for other in options.others):
        servers.append(Server(os.path.basename(program), [program, "--loadmodule", os.path.abspath(module)], next(ports)))
    with contextlib.ExitStack() as running:
        for server in servers:
            running.callback(server.remove)
            server.start()
        measure(servers, options.seconds, options.scale)


if __name__ == "__main__":
    main()
