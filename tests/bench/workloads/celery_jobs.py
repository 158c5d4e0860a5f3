"""Celery with its own workers, for jobs.py. usage: celery_jobs.py URL

Reads a number from each line of the input, lets so many jobs run, and prints "done".
"""

import os
import subprocess
import sys
from pathlib import Path

from celery import Celery

# The producer waits for the results of so many jobs before it sends more.
AT_ONCE = 50
ONE_SLOT = {"global_keyprefix": "{celery}"}

app = Celery("jobs")
app.conf.update(broker_transport_options=ONE_SLOT, result_backend_transport_options=ONE_SLOT, worker_enable_remote_control=False)


@app.task(name="welcome")
def welcome(number: int) -> int:
    return -number


def main() -> None:
    os.environ["CELERY_BROKER_URL"] = os.environ["CELERY_RESULT_BACKEND"] = sys.argv[1]
    worker = ["worker", "--concurrency=2", "--without-gossip", "--without-mingle", "--without-heartbeat", "--loglevel=ERROR"]
    command = [sys.executable, "-m", "celery", "--quiet", f"--app={Path(__file__).stem}", *worker]
    with subprocess.Popen(command, cwd=Path(__file__).parent, stdin=subprocess.DEVNULL, stdout=sys.stderr) as workers:
        try:
            for count in map(int, sys.stdin):
                for first in range(0, count, AT_ONCE):
                    results = {number: welcome.delay(number) for number in range(first, min(count, first + AT_ONCE))}
                    if any(result.get(timeout=60) != -number for number, result in results.items()):
                        raise SystemExit("a job has a wrong result")
                print("done", flush=True)
        finally:
            workers.terminate()


if __name__ == "__main__":
    main()
