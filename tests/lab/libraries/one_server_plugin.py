"""The plugin with which `suites.py` runs the tests of redis-py: with its plain client, and only on the server under test."""

import os
import socket
from typing import Any

import pytest
import redis


def pytest_configure() -> None:
    resolve, info = socket.getaddrinfo, redis.Redis.info

    def resolve_own(_host: str, port: int, *rest: Any, **named: Any) -> Any:
        if port != int(os.environ["EAGLEDB_PORT"]):
            pytest.skip("it has the address of another server in its code")
        return resolve("127.0.0.1", port, *rest, **named)

    def single_info(client: Any, *rest: Any, **named: Any) -> Any:
        # By this field the suite would choose its cluster client.
        found = info(client, *rest, **named)
        return {**found, "cluster_enabled": 0} if isinstance(found, dict) and "cluster_enabled" in found else found

    patch = pytest.MonkeyPatch()
    patch.setattr(socket, "getaddrinfo", resolve_own)
    patch.setattr(redis.Redis, "info", single_info)
