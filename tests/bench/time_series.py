#!/usr/bin/env python3
"""TS.ADD and TS.RANGE beside a server with RedisTimeSeries: processor time for a request, and bytes for a series.

    tests/bench/time_series.py target/release/eagledb redis-server=/path/redistimeseries.so

The servers take turns within each case. A figure is the least of the rounds. The run takes less than a minute.
"""

import argparse
import contextlib
import os
import random
from collections.abc import Callable

from harness import Server, free_ports
from json_documents import batches, data_bytes, send, show

ROUNDS = 3
LONG_SAMPLES, LONG_SERIES, SHORT_SERIES = 10_000, 20, 10_000


def second(number: int) -> str:
    return str(1_800_000_000_000 + 1000 * number)


def long_series(name: str, value: Callable[[], float]) -> list[list[str]]:
    keys = [f"{name}:{number}" for number in range(LONG_SERIES)]
    rows = [["TS.MADD", *(word for key in keys for word in (key, second(time), str(value())))] for time in range(LONG_SAMPLES)]
    return [["TS.CREATE", key] for key in keys] + rows


def measure(servers: list[Server], count: int) -> None:
    chance = random.Random(1)
    values = {
        "integers": lambda: chance.randrange(1000),
        "decimals": lambda: round(chance.gauss(20, 2), 2),
        "doubles": lambda: chance.gauss(20, 2),
    }
    short = [["TS.ADD", f"s:{key}", second(0), "20.5", "LABELS", "id", str(key), "room", str(key % 100)] for key in range(SHORT_SERIES)]
    loads = {"1 sample, 2 labels": (short, SHORT_SERIES)}
    loads |= {f"{LONG_SAMPLES} {name}": (long_series(name, value), LONG_SERIES) for name, value in values.items()}
    print(f"{'':38}{''.join(f'{server.name:>15}' for server in servers)}   best other / EagleDB\nbytes with the key (target 1)")
    for name, (requests, keys) in loads.items():
        figures, pipelines = [], batches(requests)
        for server in servers:
            before = data_bytes(server)
            send(server, pipelines)
            figures.append((data_bytes(server) - before) / keys)
        show(name, figures, 0, 1)

    def adds(name: str, keys: int, turn: int) -> list[list[str]]:
        times = range(LONG_SAMPLES + turn * count, LONG_SAMPLES + (turn + 1) * count)
        return [["TS.ADD", f"{name}:{time % keys}", second(time), str(values["decimals"]())] for time in times]

    def ranges(name: str, samples: int, *options: str) -> list[list[str]]:
        starts = [chance.randrange(LONG_SAMPLES - samples) for _ in range(count * 20 // (samples + 100))]
        return [["TS.RANGE", f"{name}:{start % LONG_SERIES}", second(start), second(start + samples - 1), *options] for start in starts]

    cases: dict[str, Callable[[int], list[list[str]]]] = {
        f"TS.ADD, {SHORT_SERIES} series": lambda turn: adds("s", SHORT_SERIES, turn),
        f"TS.ADD, {LONG_SERIES} series": lambda turn: adds("decimals", LONG_SERIES, turn),
        "TS.RANGE, 10 decimals": lambda _: ranges("decimals", 10),
        "TS.RANGE, 1000 decimals": lambda _: ranges("decimals", 1000),
        "TS.RANGE, 1000 doubles": lambda _: ranges("doubles", 1000),
        "TS.RANGE, 60 averages of 60": lambda _: ranges("decimals", 3600, "AGGREGATION", "avg", "60000"),
        "TS.MGET, 100 series": lambda _: [["TS.MGET", "FILTER", f"room={number % 100}"] for number in range(count // 100)],
    }
    print("microseconds of processor time for a request (target 1.5)")
    for name, requests_of in cases.items():
        rounds = [[send(server, wire) for server in servers] for wire in (batches(requests_of(turn)) for turn in range(ROUNDS))]
        show(name, [min(figures) for figures in zip(*rounds, strict=True)], 2, 1.5)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("eagledb")
    parser.add_argument("others", nargs="*", metavar="SERVER=MODULE")
    parser.add_argument("--requests", type=int, default=150_000, help="of one round of one server")
    options = parser.parse_args()
    ports = free_ports()
    servers = [Server("eagledb", [options.eagledb], next(ports))]
    for program, module in (other.split("=", 1) for other in options.others):
        servers.append(Server(os.path.basename(program), [program, "--loadmodule", os.path.abspath(module)], next(ports)))
    with contextlib.ExitStack() as running:
        for server in servers:
            running.callback(server.remove)
            server.start()
        measure(servers, options.requests)


if __name__ == "__main__":
    main()
