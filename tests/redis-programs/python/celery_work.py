"""Celery with the server as its broker and its store of results; a worker of two processes."""

import time

import celery
import redis
from common import PATIENCE_SECS, URL, check, equal, worker

app = celery.Celery("work", broker=URL, backend=URL)
# Otherwise other threads would get an application with Celery's default broker.
app.set_default()
r = redis.from_url(URL, socket_timeout=PATIENCE_SECS)


@app.task
def square(n):
    r.rpush("ran", n)
    return n * n


@app.task
def total(numbers):
    return sum(numbers)


@app.task
def clock():
    return time.time()


@app.task(autoretry_for=[RuntimeError], max_retries=2, default_retry_delay=0.1, acks_late=True)
def flaky(name, failures):
    attempt = r.hincrby("attempts", name)
    if attempt <= failures:
        raise RuntimeError("planned failure")
    return attempt


def results():
    jobs = [square.apply_async([n], priority=n % 10) for n in range(50)]
    equal([job.get(PATIENCE_SECS) for job in jobs], [n * n for n in range(50)])


def retries():
    mended, lost = flaky.delay("mended", 2), flaky.delay("lost", 9)
    equal(mended.get(PATIENCE_SECS), 3)
    equal(str(lost.get(PATIENCE_SECS, propagate=False)), "planned failure")
    equal((lost.state, r.hget("attempts", "lost")), ("FAILURE", b"3"))


def countdown():
    start = time.time()
    assert clock.apply_async(countdown=1).get(PATIENCE_SECS) >= start + 0.99


def chords_and_chains():
    chord = celery.chord([square.s(n) for n in range(50, 100)], total.s())
    equal(chord.delay().get(PATIENCE_SECS), sum(n * n for n in range(50, 100)))
    equal((total.s([40, 60]) | square.s()).delay().get(PATIENCE_SECS), 10_000)


def remote_control():
    [stats] = app.control.inspect(timeout=PATIENCE_SECS, limit=1).stats().values()
    equal(stats["total"], {square.name: 101, flaky.name: 6, clock.name: 1, total.name: 2})


def every_task_once():
    equal(sorted(map(int, r.lrange("ran", 0, -1))), list(range(101)))
    equal(r.exists("celery", "unacked", "unacked_index"), 0)


def main():
    print(f"Celery {celery.__version__}")
    with worker("celery", "--app", __name__, "worker", "--concurrency", "2", "--task-events"):
        check([results, retries, countdown, chords_and_chains, remote_control])
    check([every_task_once])
