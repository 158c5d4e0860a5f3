"""The writer of faults.py with redis-py. usage: writer.py HOST..."""

import itertools
import os
import sys
import time
from typing import Any

import redis

options: dict[str, Any] = {"password": os.environ["PASSWORD"], "socket_timeout": 2, "socket_connect_timeout": 2}
if certificate := os.environ.get("CERTIFICATE"):
    options |= {"ssl": True, "ssl_ca_certs": certificate}
sentinel = redis.Sentinel([(host, 6379) for host in sys.argv[1:]], min_other_sentinels=2, sentinel_kwargs=options, **options)
client = sentinel.master_for("main")
for number in itertools.count():
    try:
        client.sadd("redis-py", number)
        print("ok", number, flush=True)
    except redis.RedisError as error:
        print("error", str(error)[:80], flush=True)
    time.sleep(0.01)
