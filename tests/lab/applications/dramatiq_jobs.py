"""Dramatiq: its scripts make up the names of keys. usage: dramatiq_jobs.py URL"""

import sys

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

broker = RedisBroker(url=sys.argv[1])
broker.add_middleware(Results(backend=RedisBackend(url=sys.argv[1])))
dramatiq.set_broker(broker)
attempts = []


@dramatiq.actor(store_results=True)
def square(n):
    return n * n


@dramatiq.actor(max_retries=3, min_backoff=1, max_backoff=10)
def flaky():
    attempts.append(1)
    if len(attempts) < 3:
        raise ValueError("not yet")


worker = dramatiq.Worker(broker, worker_threads=4, worker_timeout=100)
worker.start()
messages = [square.send(n) for n in range(200)]
flaky.send()
later = square.send_with_options(args=(12,), delay=500)
assert [message.get_result(block=True, timeout=60_000) for message in messages] == [n * n for n in range(200)]
assert later.get_result(block=True, timeout=60_000) == 144
broker.join("default", timeout=60_000)
worker.stop()
assert len(attempts) == 3
broker.flush_all()
print("ok")
