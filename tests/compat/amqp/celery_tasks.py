"""A Celery application with the rpc result backend. As a program, it starts a worker and checks these features:

    results:    many tasks run, and the caller gets their results
    failure:    the caller gets the exception of a failed task
    retries:    a task that fails twice is retried after a countdown
    countdown:  a task does not run before its time
    urgent:     a task runs although others are scheduled for later
    overtake:   the same, with more scheduled tasks than the worker's prefetch limit; RabbitMQ 4 fails this"""
import os
import subprocess
import sys
import time

from celery import Celery

from support import TIMEOUT_S, URLS, expect, run_features

app = Celery("celery_tasks", broker=";".join(URLS), backend="rpc://")
app.conf.task_default_queue = os.environ["COMPAT_PREFIX"]


@app.task
def add(a, b):
    return a + b


@app.task
def now():
    return time.time()


@app.task(bind=True)
def flaky(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0.2)
    return self.request.retries


def test_results():
    results = [add.delay(i, i) for i in range(50)]
    expect([result.get(TIMEOUT_S) for result in results], [2 * i for i in range(50)])


def test_failure():
    expect(type(add.delay(1, "a").get(TIMEOUT_S, propagate=False)), TypeError)


def test_retries():
    expect(flaky.delay().get(TIMEOUT_S), 2)


def test_countdown():
    due = time.time() + 1
    assert now.apply_async(countdown=1).get(TIMEOUT_S) >= due, "the task ran early"


def test_urgent(scheduled=3):
    for _ in range(scheduled):
        now.apply_async(countdown=10 * TIMEOUT_S)
    expect(add.delay(1, 2).get(TIMEOUT_S), 3)


def test_overtake():
    """The worker holds scheduled tasks unacknowledged, and raises its prefetch limit of 4 for each. RabbitMQ 4 does not
    apply the new limit to a running consumer."""
    test_urgent(scheduled=12)


if __name__ == "__main__":
    worker = subprocess.Popen([sys.executable, "-m", "celery", "--app", "celery_tasks", "worker", "--concurrency", "1"],
                              cwd=os.path.dirname(os.path.abspath(__file__)), stdout=sys.stderr)
    try:
        run_features(globals().get)
    finally:
        worker.terminate()
        worker.wait()
