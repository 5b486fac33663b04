"""RQ with two workers and its scheduler."""

import time
from datetime import timedelta

import redis
import rq
from common import PATIENCE_SECS, URL, check, equal, until, worker

r = redis.from_url(URL, socket_timeout=2 * PATIENCE_SECS)
queue = rq.Queue("work", connection=r)


def square(n):
    r.rpush("ran", n)
    return n * n


def flaky(name, failures):
    attempt = r.hincrby("attempts", name)
    if attempt <= failures:
        raise RuntimeError("planned failure")
    return attempt


def total():
    return sum(job.return_value() for job in rq.get_current_job().fetch_dependencies())


def result_of(job):
    until(lambda: job.is_finished)
    return job.return_value(refresh=True)


def results_and_dependencies():
    jobs = queue.enqueue_many([queue.prepare_data(square, [n]) for n in range(30)])
    last = queue.enqueue(total, depends_on=jobs[-1])
    # Waits in XREAD.
    equal(last.latest_result(timeout=PATIENCE_SECS).return_value, 29 * 29)
    equal([result_of(job) for job in jobs], [n * n for n in range(30)])
    equal(queue.finished_job_registry.count, 31)


def retries():
    equal(result_of(queue.enqueue(flaky, "retried", 2, retry=rq.Retry(2, interval=[0, 1]))), 3)


def failure_and_requeue():
    job = queue.enqueue(flaky, "requeued", 1)
    until(lambda: job.is_failed)
    equal(queue.failed_job_registry.get_job_ids(), [job.id])
    assert "planned failure" in job.latest_result().exc_string
    queue.failed_job_registry.requeue(job.id)
    equal(result_of(job), 2)


def scheduled_jobs():
    start = time.time()
    distant = queue.enqueue_in(timedelta(hours=1), square, -1)
    # RQ rounds down to seconds.
    assert result_of(queue.enqueue_in(timedelta(seconds=2), time.time)) >= start + 1
    equal(queue.scheduled_job_registry.get_job_ids(), [distant.id])
    distant.cancel()


def every_job_once():
    equal(sorted(map(int, r.lrange("ran", 0, -1))), list(range(30)))
    registries = queue.started_job_registry, queue.failed_job_registry, queue.scheduled_job_registry
    equal([len(jobs) for jobs in (queue, *registries)], [0, 0, 0, 0])
    equal(rq.Worker.count(connection=r), 0)


def main():
    print(f"RQ {rq.VERSION}")
    command = "rq.cli", "worker", "--url", URL, queue.name
    with worker(*command, "--with-scheduler"), worker(*command):
        until(lambda: rq.Worker.count(connection=r) == 2)
        check([results_and_dependencies, retries, failure_and_requeue, scheduled_jobs])
    check([every_job_once])
