"""RQ: jobs, those that depend on others, and those that fail. usage: rq_jobs.py URL"""

import operator
import sys

from redis import Redis
from rq import Queue, Retry, SimpleWorker

connection = Redis.from_url(sys.argv[1])
queue = Queue(connection=connection)
jobs = [queue.enqueue(operator.mul, n, n) for n in range(100)]
last = queue.enqueue(operator.add, 1, 2, depends_on=jobs[:10])
broken = queue.enqueue(operator.truediv, 1, 0, retry=Retry(max=2))
many = queue.enqueue_many([Queue.prepare_data(operator.neg, (n,)) for n in range(10)])
SimpleWorker([queue], connection=connection).work(burst=True, logging_level="CRITICAL")
assert [job.return_value() for job in jobs] == [n * n for n in range(100)]
assert last.return_value() == 3
assert [job.return_value() for job in many] == [-n for n in range(10)]
assert broken.get_status(refresh=True) == "failed" and queue.failed_job_registry.count == 1
assert queue.count == 0 and queue.finished_job_registry.count == 111
queue.delete(delete_jobs=True)
assert queue.count == 0 and not queue.job_ids
print("ok")
