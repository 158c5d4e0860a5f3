"""Celery with one Redis as its broker and for its results. usage: celery_jobs.py URL"""

import sys

from celery import Celery, chord
from celery.contrib.testing.worker import start_worker

app = Celery("jobs", broker=sys.argv[1], backend=sys.argv[1])
app.conf.update(broker_connection_retry_on_startup=True, worker_hijack_root_logger=False)
attempts = []


@app.task
def add(a, b):
    return a + b


@app.task
def total(numbers):
    return sum(numbers)


@app.task(bind=True, max_retries=3)
def flaky(self):
    attempts.append(self.request.retries)
    if len(attempts) < 3:
        raise self.retry(countdown=0)
    return "done"


with start_worker(app, pool="solo", perform_ping_check=False):
    results = [add.delay(n, n) for n in range(100)]
    assert [result.get(timeout=60) for result in results] == [2 * n for n in range(100)]
    # Counted in the result store, by transactions.
    assert chord(add.s(n, 1) for n in range(10))(total.s()).get(timeout=60) == 55
    assert flaky.delay().get(timeout=60) == "done" and attempts == [0, 1, 2]
    assert add.apply_async((1, 2), countdown=1).get(timeout=60) == 3
    assert app.control.ping(timeout=5), "workers answer broadcasts"
    results[0].forget()
assert app.control.purge() == 0
print("ok")
