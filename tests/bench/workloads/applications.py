"""Traffic of the kinds that applications send: job queues, rate limiters, sessions, caches, locks, leaderboards and scripts."""

import json
from dataclasses import replace

from .bullmq import Packable, digest, pack
from .model import (
    APPLICATIONS,
    Case,
    Command,
    Data,
    Role,
    Traffic,
    command,
    commands,
    each_key,
    once,
)

USERS = 50_000

FIXED_WINDOW = """
local count = redis.call('INCR', KEYS[1])
if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
return {count, redis.call('PTTL', KEYS[1])}
"""
SLIDING_WINDOW = """
local now, window, limit = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, now - window)
local used = redis.call('ZCARD', KEYS[1])
if used >= limit then return {0, 0} end
redis.call('ZADD', KEYS[1], now, ARGV[4])
redis.call('PEXPIRE', KEYS[1], window)
return {1, limit - used - 1}
"""
TOKEN_BUCKET = """
local rate, capacity, now = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local state = redis.call('HMGET', KEYS[1], 'tokens', 'at')
local tokens = math.min(capacity, (tonumber(state[1]) or capacity) + math.max(0, now - (tonumber(state[2]) or now)) * rate / 1000)
local allowed = tokens >= 1
if allowed then tokens = tokens - 1 end
redis.call('HSET', KEYS[1], 'tokens', tokens, 'at', now)
redis.call('EXPIRE', KEYS[1], math.ceil(2 * capacity / rate))
return {allowed and 1 or 0, math.floor(tokens)}
"""
CELL_RATE = """
local interval, burst = tonumber(ARGV[1]), tonumber(ARGV[2])
local time = redis.call('TIME')
local now = time[1] - 1700000000 + time[2] / 1000000
local due = math.max(tonumber(redis.call('GET', KEYS[1])) or now, now) + interval
local wait = due - interval * burst - now
if wait > 0 then return {0, tostring(wait)} end
redis.call('SET', KEYS[1], due, 'EX', math.ceil(due - now))
return {1, tostring(due - now)}
"""
UNLOCK = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"
EXTEND_LOCK = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end return 0"
POP_DUE = """
local due = redis.call('ZRANGE', KEYS[1], '-inf', ARGV[1], 'BYSCORE', 'LIMIT', 0, 1)[1]
if due then redis.call('ZREM', KEYS[1], due) end
return due
"""
UPDATE_DOCUMENT = """
local order = %(library)s.%(decode)s(redis.call('GET', KEYS[1]))
order.version = order.version + 1
order.items[1].quantity = tonumber(ARGV[1])
redis.call('SET', KEYS[1], %(library)s.%(encode)s(order))
return order.version
"""
SUM_DOCUMENT = """
local total = 0
for _, item in ipairs(%(library)s.%(decode)s(redis.call('GET', KEYS[1])).items) do total = total + item.price * item.quantity end
return tostring(total)
"""
ENCODE_HASH = """
local flat, object = redis.call('HGETALL', KEYS[1]), {}
for index = 1, #flat, 2 do object[flat[index]] = flat[index + 1] end
return %(library)s.%(encode)s(object)
"""

JOB = json.dumps({"retry": True, "queue": "default", "class": "WelcomeMailJob", "args": ["__serial__", "en", {"plan": "team"}],
                  "jid": "b4a577edbccf1d80__serial__", "created_at": "__now__", "enqueued_at": "__now__"}, separators=(",", ":"))
SESSION = "HSET session:__key__ user __same__ role member csrf __data__ address 192.0.2.17 locale en created __now__ seen __now__ views 1"
SCORES = each_key(100_000, "ZADD board __key__ player:__same__")


class Scripts:
    """Collects the scripts that the commands of a case call."""

    def __init__(self) -> None:
        self.sources: dict[bytes, str] = {}

    def call(self, source: str, key: str, *arguments: str) -> Command:
        self.sources[digest(source).encode()] = source
        return command(f"EVALSHA {digest(source)} 1 {key}", *arguments)

    def loading(self, traffic: Traffic) -> tuple[Traffic, ...]:
        used = [command("SCRIPT LOAD", self.sources[each.words[1]]) for each in traffic.commands if each.name == "EVALSHA"]
        return (once(*used),) if used else ()


SCRIPTS = Scripts()
script = SCRIPTS.call


def case(name: str, *lines: str | Command, load: tuple[Traffic, ...] = (), pipeline: int = 1, keys: int = USERS, size: int = 32,
         clients: int = 50, workers: Traffic | None = None, passes: int = 0) -> Case:
    """The data is that of `load`, and of so many passes of the case's own commands over its keys."""
    traffic = Traffic(commands(*lines), clients, pipeline, keys=keys, sizes=(size, size))
    others = (replace(workers, role=Role.BLOCKED),) if workers else ()
    used = (each_key(keys, *lines, passes=passes),) if passes else ()
    return Case(f"app-{name}", APPLICATIONS, traffic, Data(load + SCRIPTS.loading(traffic) + used), others)


def queues() -> list[Case]:
    push = ("MULTI", "SADD queues default", command("LPUSH queue:default", JOB), "EXEC")
    eight = " ".join(f"queue:urgent{number}" for number in range(7)) + " queue:default"
    beat = ("MULTI", "SADD processes host:__client__", "EXISTS host:__client__",
            "HSET host:__client__ info __data__ busy 7 beat __now__ rtt_us 180 quiet false rss 183000", "EXPIRE host:__client__ 60",
            "INCRBY stat:processed 25", "INCRBY stat:processed:today 25", "EXPIRE stat:processed:today 157680000", "EXEC")
    priorities = r"celery celery\x06\x163 celery\x06\x166 celery\x06\x169"
    return [
        case("sidekiq-enqueue", *push, pipeline=4),
        case("sidekiq-enqueue-bulk", "SADD queues default", command("LPUSH queue:default", *[JOB] * 100), pipeline=2, clients=4),
        case("sidekiq-waiting-workers", *push, pipeline=4, clients=5, workers=Traffic(commands("BRPOP queue:default 2"))),
        case("sidekiq-waiting-workers-8-queues", *push, pipeline=4, clients=5, workers=Traffic(commands(f"BRPOP {eight} 2"))),
        case("sidekiq-backlog", command("LPUSH queue:default", JOB), f"BRPOP {eight} 2",
             load=(each_key(USERS, command("LPUSH queue:default", JOB)),)),
        case("sidekiq-scheduled", command("ZADD schedule __now__", JOB), script(POP_DUE, "schedule", "__now__"),
             load=(each_key(USERS, command("ZADD schedule __key__", JOB)),)),
        case("sidekiq-heartbeat", *beat, pipeline=len(beat), size=300),
        case("celery-task", "LPUSH celery __data__", f"BRPOP {priorities} 1", "ZADD unacked_index __now__ tag:__client__:__cycle__",
             "HSET unacked tag:__client__:__cycle__ __data__", "SETEX celery-task-meta-__serial__ 86400 done",
             "ZREM unacked_index tag:__client__:__cycle__", "HDEL unacked tag:__client__:__cycle__", size=900),
        case("stream-consumer-group", "XADD events:__client__ MAXLEN ~ 1000 __cycle__-1 kind click user __key__ payload __data__",
             "XREADGROUP GROUP workers worker COUNT 10 STREAMS events:__client__ >", "XACK events:__client__ workers __cycle__-1",
             load=(replace(once("XGROUP CREATE events:__client__ workers 0 MKSTREAM"), clients=50, requests=50),), size=100),
    ]


def limiters() -> list[Case]:
    window = ("MULTI", "ZREMRANGEBYSCORE limit:__key__ 0 1000", "ZADD limit:__same__ __now__ __serial__", "ZCARD limit:__same__",
              "EXPIRE limit:__same__ 60", "EXEC")
    bucket = script(TOKEN_BUCKET, "limit:__key__", "10", "100", "__now__")
    return [
        case("limiter-incr-expire", "INCR limit:__key__", "EXPIRE limit:__same__ 60", pipeline=2, keys=2000, passes=1),
        case("limiter-incr-expire-multi", "MULTI", "INCR limit:__key__", "EXPIRE limit:__same__ 60 NX", "EXEC", pipeline=4,
             keys=2000, passes=1),
        case("limiter-sorted-set-window", *window, pipeline=len(window), keys=500, passes=10),
        case("limiter-lua-fixed-window", script(FIXED_WINDOW, "limit:__key__", "60000"), keys=2000, passes=1),
        case("limiter-lua-sliding-window", script(SLIDING_WINDOW, "limit:__key__", "__now__", "60000", "100", "__serial__"),
             keys=500, passes=10),
        case("limiter-lua-token-bucket", bucket, keys=2000, passes=1),
        case("limiter-lua-token-bucket-pipeline-16", bucket, keys=2000, pipeline=16, passes=1),
        case("limiter-lua-cell-rate", script(CELL_RATE, "limit:__key__", "0.5", "100"), keys=2000, passes=1),
    ]


def sessions_and_caches() -> list[Case]:
    strings = (each_key(USERS, "SET item:__key__ __data__ EX 3600", size=400),)
    hashes = (each_key(USERS, SESSION, "EXPIRE session:__same__ 3600"),)
    pages = (each_key(1000, "SET page:__key__ __data__ EX 3600", size=20_000),)
    return [
        case("session-string", "GET item:__key__", "EXPIRE item:__same__ 3600", "GET item:__key__", "SET item:__same__ __data__ EX 3600",
             load=strings, size=400),
        case("session-hash", "HGETALL session:__key__", "HSET session:__same__ seen __now__", "HINCRBY session:__same__ views 1",
             "EXPIRE session:__same__ 3600", load=hashes, pipeline=4),
        case("session-login-logout", SESSION, "EXPIRE session:__same__ 3600", "SADD user:__same__:sessions __same__",
             "DEL session:__key__", "SREM user:__same__:sessions __same__", load=hashes),
        case("cache-aside", command("GET item:__key__", ratio=9, pattern="Z"), "SET item:__key__ __data__ EX 3600", load=strings, size=400),
        case("cache-get-many", "MGET" + " item:__key__" * 20, load=strings),
        case("cache-pages", command("GET page:__key__", ratio=19), "SETEX page:__key__ 3600 __data__", load=pages, keys=1000, size=20_000),
        case("lock", "SET lock:__key__ owner:__client__ NX PX 30000", script(UNLOCK, "lock:__same__", "owner:__client__")),
        case("lock-extended", "SET lock:__key__ owner:__client__ NX PX 30000",
             script(EXTEND_LOCK, "lock:__same__", "owner:__client__", "30000"), script(UNLOCK, "lock:__same__", "owner:__client__")),
    ]


def rankings() -> list[Case]:
    return [
        case("leaderboard-score", "ZINCRBY board 25 player:__key__", "ZREVRANK board player:__same__", load=(SCORES,), keys=100_000,
             pipeline=2),
        case("leaderboard-page", "ZREVRANGE board 0 24 WITHSCORES", "ZSCORE board player:__key__", load=(SCORES,), keys=100_000),
        case("timeline", "LPUSH feed:__key__ __serial__", "LTRIM feed:__same__ 0 49", "LRANGE feed:__key__ 0 19", pipeline=3, keys=2000,
             load=(each_key(2000, "LPUSH feed:__key__ __serial__", passes=50),)),
        case("analytics", "HINCRBY views:today page:__key__ 1", "PFADD visitors:today __serial__", "SETBIT active:today __key__ 1",
             "ZINCRBY popular 1 page:__key__", pipeline=4, keys=5000),
    ]


def order(items: int) -> Packable:
    return {"id": 1234567, "version": 1, "paid": True, "customer": {"name": "Ada Example", "mail": "ada@example.com", "tags": ["eu"]},
            "items": [{"sku": f"article-{number}", "price": 9.5 + number, "quantity": 1 + number % 3} for number in range(items)]}


def documents() -> list[Case]:
    found = []
    for library, decode, encode, write in (("cjson", "decode", "encode", json.dumps), ("cmsgpack", "unpack", "pack", pack)):
        names = {"library": library, "decode": decode, "encode": encode}
        small, large = ((each_key(1000, command("SET order:__key__", write(order(items)))),) for items in (5, 50))
        found += [
            case(f"{library}-update", script(UPDATE_DOCUMENT % names, "order:__key__", "2"), load=small, keys=1000),
            case(f"{library}-decode-50-items", script(SUM_DOCUMENT % names, "order:__key__"), load=large, keys=1000),
            case(f"{library}-encode-hash", script(ENCODE_HASH % names, "session:__key__"), load=(each_key(1000, SESSION),), keys=1000),
        ]
    return found


def cases() -> list[Case]:
    return [*queues(), *limiters(), *sessions_and_caches(), *rankings(), *documents()]
