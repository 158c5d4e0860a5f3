"""The plugin for the suites of search. It replaces their containers and their language model, and keeps them to our servers."""

import functools
import os
import sys
import types
from typing import Any
from urllib.parse import urlsplit

import numpy
import pytest
import redis.asyncio
from suites_plugin import VERSION

HOST = "127.0.0.1"
# RedisVL's fixtures that would start containers, and the values that they get instead.
FIXTURES = {
    "redis_container": None,
    "redis_cluster_container": None,
    "redis_url": os.environ["REDIS_URL"],
    "redis_cluster_url": os.environ["REDIS_CLUSTER_URL"],
}
PORTS = {urlsplit(os.environ["REDIS_URL"]).port, *map(int, os.environ["EAGLEDB_CLUSTER_PORTS"].split())}


class SmallModel:
    """Stands in for all-mpnet-base-v2, which needs PyTorch. Zeros fill its 768 dimensions, and change no distance."""

    def __init__(self, *_: Any, **__: Any) -> None:
        pass

    def encode(self, texts: list[str], **_: Any) -> numpy.ndarray:
        from embeddings import DIMENSION, embed

        return numpy.array([embed(text) + [0.0] * (768 - DIMENSION) for text in texts])


def refuse_other_servers(event: str, arguments: tuple[Any, ...]) -> None:
    """Some tests have a default address in their code, and would flush a server that happens to run there."""
    if event in ("socket.connect", "socket.getaddrinfo"):
        address = arguments[1] if event == "socket.connect" else arguments
        if address[0] != HOST or int(address[1]) not in PORTS:
            pytest.fail(f"{address[:2]} is no server of this run")


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests() -> None:
    sys.modules["sentence_transformers"] = types.SimpleNamespace(SentenceTransformer=SmallModel)
    sys.modules["testcontainers.compose"] = types.SimpleNamespace(DockerCompose=None)


def pytest_configure() -> None:
    sys.addaudithook(refuse_other_servers)
    # With a cluster client, RedisVL can read FT.INFO only in RESP2. One of its tests sends 600 commands at the same time.
    for kind in (redis.RedisCluster, redis.asyncio.RedisCluster):
        kind.__init__ = functools.partialmethod(kind.__init__, protocol=2, max_connections=1000)
    info = redis.asyncio.Redis.info

    async def later_info(client: redis.asyncio.Redis, *rest: Any, **named: Any) -> Any:
        found = await info(client, *rest, **named)
        return {**found, "redis_version": VERSION} if "redis_version" in found else found

    redis.asyncio.Redis.info = later_info


@pytest.hookimpl(tryfirst=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef[Any]) -> None:
    if fixturedef.argname in FIXTURES:
        fixturedef.func = lambda **_: FIXTURES[fixturedef.argname]
