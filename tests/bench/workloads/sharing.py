"""Puts cases into series that run on one load of their data."""

import random
from collections.abc import Iterable
from dataclasses import replace
from enum import IntEnum

from .model import PACKAGE, Case, Command, Data

READING = {
    "ACL", "BGSAVE", "BITCOUNT", "BITPOS", "CLIENT", "CONFIG", "EXISTS", "GEOPOS", "GEOSEARCH", "GET", "GETBIT", "GETRANGE", "HELLO",
    "HEXISTS", "HGET", "HGETALL", "HKEYS", "HMGET", "HSCAN", "HTTL", "HVALS", "INFO", "KEYS", "LINDEX", "LLEN", "LPOS", "LRANGE",
    "MGET", "PFCOUNT", "PING", "SAVE", "SCAN", "SDIFF", "SINTER", "SINTERCARD", "SISMEMBER", "SMEMBERS", "SMISMEMBER", "SORT",
    "SORT_RO", "SRANDMEMBER", "SSCAN", "STRLEN", "SUNION", "TIME", "TOUCH", "TTL", "XPENDING", "XREAD", "XREVRANGE", "ZCARD", "ZCOUNT",
    "ZDIFF", "ZINTER", "ZINTERCARD", "ZMSCORE", "ZRANDMEMBER", "ZRANGE", "ZRANGEBYSCORE", "ZRANK", "ZREVRANGE", "ZREVRANGEBYSCORE",
    "ZREVRANK", "ZSCAN", "ZSCORE", "ZUNION",
}
# These leave data of the same shape as they found.
OVERWRITING = {
    "BITOP", "DEBUG", "DECR", "DECRBY", "GETSET", "HMSET", "HSET", "INCR", "INCRBY", "LSET", "MSET", "PFMERGE", "RESTORE", "SETRANGE",
    "ZINCRBY", "ZRANGESTORE", "ZUNIONSTORE",
}
# Keys that expire within so many seconds would not last for a series.
SHORT_LIFE = 60


class Effect(IntEnum):
    READS = 0
    OVERWRITES = 1
    CHANGES = 2


def effect_of(command: Command) -> Effect:
    if command.name in READING:
        return Effect.READS
    if command.name in OVERWRITING or (command.name == "SET" and command.words[3:] in ((), (b"GET",))):
        return Effect.OVERWRITES
    return Effect.CHANGES


def effect(case: Case) -> Effect:
    return max(map(effect_of, case.traffic.commands))


def needs_new_servers(case: Case) -> bool:
    """Whether the case starts empty, has data that soon expires, or names clients by their IDs, which count from a server's start."""
    loading = [command.words for preload in case.data.preloads for command in preload.commands]
    expires = any(b"EX" in words[:-1] and int(words[words.index(b"EX") + 1]) <= SHORT_LIFE for words in loading)
    return not loading or expires or any(command.name == "CLIENT" and b"ID" in command.words for command in case.traffic.commands)


def in_series(cases: Iterable[Case]) -> list[list[Case]]:
    """Each series has readers first, then cases that overwrite, then at most one case that changes the data.

    The package's series come last and are shuffled, so that a run that is cut short is a fair sample of them."""
    series: list[list[Case]] = []
    open_series: dict[Data, list[Case]] = {}
    for case in sorted(cases, key=effect):
        if needs_new_servers(case):
            series.append([case])
            continue
        if case.data not in open_series:
            series.append(open_series.setdefault(case.data, []))
        changes = effect(case) == Effect.CHANGES
        # A bound on requests matters only to traffic that uses its data up.
        open_series[case.data].append(case if changes else replace(case, traffic=replace(case.traffic, requests=None)))
        if changes:
            del open_series[case.data]
    random.Random(0).shuffle(series)
    return sorted(series, key=lambda members: members[0].group == PACKAGE)
