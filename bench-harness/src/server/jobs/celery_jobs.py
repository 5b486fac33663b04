"""The jobs that `ferrokit-bench jobs` measures. mod.rs explains the dialogue on stdin and stdout."""

import os
import subprocess
import sys

import celery

URL = f"redis://127.0.0.1:{os.environ['REDIS_PORT']}/0"
# So many jobs are sent before their results are awaited.
JOBS_AT_ONCE = 50
PATIENCE_SECS = 60

app = celery.Celery("measured", broker=URL, backend=URL)
# Otherwise other threads would get an application with Celery's default broker.
app.set_default()


def note_run(number: int, payload: str) -> int:
    # In a file, since the server's work for this note would be measured too.
    with open("ran", "a") as ran:
        ran.write(f"{number}\n")
    return number + len(payload)


job = app.task(note_run)


def run(numbers: range, payload: str) -> None:
    for start in range(0, len(numbers), JOBS_AT_ONCE):
        sent = {number: job.delay(number, payload) for number in numbers[start : start + JOBS_AT_ONCE]}
        for number, result in sent.items():
            if result.get(PATIENCE_SECS) != number + len(payload):
                sys.exit(f"job {number} has a wrong result")


def main() -> None:
    payload = "x" * int(os.environ["PAYLOAD_BYTES"])
    command = [sys.executable, "-m", "celery", "--app", __name__, "worker", "--concurrency", "2"]
    worker = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=sys.stderr)
    added = 0
    for line in sys.stdin:
        run(range(added, added + int(line)), payload)
        added += int(line)
        print(f"{added} jobs are done", flush=True)
    worker.terminate()
    sys.exit(worker.wait(PATIENCE_SECS))
