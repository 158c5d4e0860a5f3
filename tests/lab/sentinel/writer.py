"""The writer of faults.py with redis-py. usage: writer.py HOST..."""

import itertools
import os
import sys
import time
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

options: dict[str, Any] = {"socket_timeout": 2, "socket_connect_timeout": 2}
if certificate := os.environ.get("CERTIFICATE"):
    options |= {"ssl": True, "ssl_ca_certs": certificate}
# By default, a sentinel that has disappeared is tried eleven times before the next one.
once = options | {"retry": Retry(NoBackoff(), 0)}
addresses = [(host, 26379) for host in sys.argv[1:]]
sentinel = redis.Sentinel(addresses, min_other_sentinels=2, sentinel_kwargs=once, password=os.environ["PASSWORD"], **options)
client = sentinel.master_for("main")
for number in itertools.count():
    try:
        client.sadd("redis-py", number)
        print("ok", number, flush=True)
    except redis.RedisError as error:
        print("error", str(error)[:80], flush=True)
    time.sleep(0.01)
