"""The plainest traffic of a cache: 50 clients, 500,000 keys, values of 200 bytes."""

from .model import CACHE, Case, Data, Traffic, commands, each_key

KEYS, SIZE = 500_000, 200
SET, GET = "SET app:__key__ __data__ EX 3600", "GET app:__key__"
HSET = "HSET app:__key__ name __same__ profile __data__"


def cases() -> list[Case]:
    def case(name: str, pipeline: int, loaded: str, *lines: str) -> Case:
        traffic = Traffic(commands(*lines), pipeline=pipeline, keys=KEYS, sizes=(SIZE, SIZE))
        return Case(f"cache-{name}-pipeline-{pipeline}", CACHE, traffic, Data((each_key(KEYS, loaded, size=SIZE),)))

    return [
        case("get", 1, SET, GET),
        case("get", 16, SET, GET),
        case("set-ex", 1, SET, SET),
        case("set-ex", 16, SET, SET),
        case("hset", 16, HSET, HSET),
        case("mixed", 16, SET, GET, SET, GET, "EXPIRE app:__key__ 3600"),
    ]
