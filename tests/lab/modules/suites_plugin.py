"""The plugin with which `suites.py` runs pytest. It applies `skips.txt`, and leads the suites to the server under test."""

import fnmatch
import os
import pathlib
import socket
from typing import Any

import pytest
import redis

# The tests of fakeredis have this port in their code.
FAKEREDIS_PORT = 6390
# Every dialect has the commands of this version, but reports an older one. The suites skip tests by it.
VERSION = os.environ.get("EAGLEDB_REDIS_VERSION", "8.8.0")


def pytest_configure() -> None:
    resolve, info = socket.getaddrinfo, redis.Redis.info

    def resolve_own(host: str, port: int, *rest: Any, **named: Any) -> Any:
        if port == FAKEREDIS_PORT:
            host, port = "127.0.0.1", int(os.environ["EAGLEDB_PORT"])
        return resolve(host, port, *rest, **named)

    def later_info(client: redis.Redis, *rest: Any, **named: Any) -> Any:
        found = info(client, *rest, **named)
        return {**found, "redis_version": VERSION} if "redis_version" in found else found

    socket.getaddrinfo = resolve_own
    redis.Redis.info = later_info


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    lines = pathlib.Path(__file__).with_name("skips.txt").read_text().splitlines()
    skips = [line.split(maxsplit=1) for line in lines if line and not line.startswith("#")]
    for item in items:
        for pattern, reason in skips:
            if any(fnmatch.fnmatchcase(name, pattern) for name in (item.nodeid, item.nodeid.partition("[")[0])):
                item.add_marker(pytest.mark.skip(reason=reason))
