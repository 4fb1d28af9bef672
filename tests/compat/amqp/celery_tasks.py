"""A Celery application with the rpc result backend. As a program, it starts a worker and checks these features:

    results:    many tasks run, and the caller gets their results
    failure:    the caller gets the exception of a failed task
    retries:    a task that fails twice is retried after a countdown
    countdown:  a task does not run before its time
    urgent:     a task runs although others are scheduled for later
    overtake:   the same, with more scheduled tasks than the worker's prefetch limit; RabbitMQ 4 fails this
    shares:     three further workers, one on each node, run equal numbers of tasks"""
import collections
import contextlib
import os
import subprocess
import sys
import time

from celery import Celery

from compat.amqp.common import TIMEOUT_S, URLS, expect, new_name, run_features, wait_for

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


@app.task(bind=True)
def worker_name(self):
    return self.request.hostname


@contextlib.contextmanager
def worker(*options, broker=()):
    process = subprocess.Popen([sys.executable, "-m", "celery", "--app", "celery_tasks", *broker, "worker", "--concurrency", "1", *options],
                               cwd=os.path.dirname(os.path.abspath(__file__)), stdout=sys.stderr)
    try:
        yield
    finally:
        process.terminate()
        process.wait()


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


def test_shares():
    queue = new_name()
    with contextlib.ExitStack() as stack:
        for node in range(3):
            stack.enter_context(worker("--queues", queue, "--hostname", "%s@%d" % (queue, node), broker=("--broker", URLS[node % len(URLS)])))
        with app.connection() as connection:
            wait_for(lambda: app.amqp.queues[queue](connection).queue_declare().consumer_count == 3, "the workers")
        shares = collections.Counter(worker_name.apply_async(queue=queue).get(TIMEOUT_S) for _ in range(30))
    assert len(shares) == 3 and min(shares.values()) >= 7, "the workers ran %s of 30 tasks" % list(shares.values())


if __name__ == "__main__":
    with worker():
        run_features(globals().get)
