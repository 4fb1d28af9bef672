"""Tests what only the Python library has. pytest runs this file in a project with the installed package."""
import asyncio
import concurrent.futures
import contextlib
import http.server
import multiprocessing
import pathlib
import pickle
import random
import subprocess
import sys
import threading
import time
import uuid

import pytest

import flotilla
from flotilla.testing import DevNode

shared = flotilla.Client()  # As in an application, it exists before any node.


@pytest.fixture
def flotilla_definitions(tmp_path):
    (tmp_path / "flotilla.yaml").write_text("""
topics: {orders: {partitions: 1}}
queues: {billing: {topic: orders}, mail: {}, once: {max-attempts: 1}}
vhosts: {team: {queues: {private: {}}}}
""")
    return tmp_path / "flotilla.yaml"


def dead_error(node):
    return node.wait_for_messages("once.dead")[0].headers["flotilla-dead-error"]


def test_threads_of_a_handler_send_for_its_job(flotilla_dev):
    app, pool = flotilla.Client(), concurrent.futures.ThreadPoolExecutor(1)

    def serve(job):
        thread = threading.Thread(target=lambda: app.send("mail", job.queue + " reads", id=f"{job.id}/1"))
        thread.start()
        thread.join()
        pool.submit(app.send, "mail", job.queue + " passes", id=job.id).result()

    for queue in "billing", "once":
        app.worker(queue)(serve)
    with app, pool, app.running():
        for queue in "billing", "once":
            app.send(queue, "order", id="order-1")
        mails = flotilla_dev.wait_for_messages("mail", 4)
    assert sorted(mail.text for mail in mails) == ["billing passes", "billing reads", "once passes", "once reads"]


def test_other_threads_do_not_send_for_a_running_job(flotilla_dev):
    app, started, may_end = flotilla.Client(), threading.Event(), threading.Event()
    app.worker("once")(lambda job: (started.set(), may_end.wait(60)))
    with app, app.running():
        app.send("once", "order", id="order-1")
        assert started.wait(60)
        result = app.send("once", "order", id="order-1")
        may_end.set()
    assert (result.id, result.duplicate) == ("order-1", True)


def test_random_ids_ignore_the_seed(flotilla_dev):
    for _ in range(2):
        random.seed(1)
        shared.send("mail", "the same")
    assert len(flotilla_dev.wait_for_messages("mail", 2)) == 2


def test_returned_result_of_a_send_is_an_empty_reply(flotilla_dev):
    app = flotilla.Client()
    app.worker("once")(lambda job: job.send("mail", ""))
    with app, app.running():
        assert app.request("once", "").body == b""


@pytest.mark.parametrize("text", ["first", "second"])
def test_fixture_gives_a_shared_client_a_new_node(flotilla_dev, text):
    shared.send("mail", text)
    assert flotilla_dev.wait_for_messages("mail")[0].text == text


def test_invalid_definitions_fail_the_node_with_the_reason(tmp_path):
    (tmp_path / "bad.yaml").write_text("queues: {mail: {colour: red}}")
    with pytest.raises(flotilla.Error, match="colour"):
        DevNode(tmp_path / "bad.yaml")


def test_client_works_after_a_fork(flotilla_dev):
    shared.send("mail", "parent")
    child = multiprocessing.get_context("fork").Process(target=shared.send, args=("mail", "child"), daemon=True)
    child.start()
    child.join(60)
    shared.send("mail", "parent")
    assert [message.text for message in flotilla_dev.wait_for_messages("mail", 3)] == ["parent", "child", "parent"]


def test_children_of_a_handler_can_send_and_be_terminated(flotilla_dev):
    program = """
import flotilla, multiprocessing, time
app, fork = flotilla.Client(), multiprocessing.get_context("fork")

@app.worker("once")
def work(job):
    children = [fork.Process(target=job.send, args=("mail", "child")), fork.Process(target=time.sleep, args=(600,))]
    for child in children:
        child.start()
    children[1].terminate()
    for child in children:
        child.join(20)
        child.kill()
    return [child.exitcode for child in children]

app.run()
"""
    with subprocess.Popen([sys.executable, "-c", program]) as process:
        try:
            assert shared.request("once", "", timeout=90).json() == [0, -15]
        finally:
            process.terminate()
    assert (process.returncode, flotilla_dev.wait_for_messages("mail")[0].text) == (0, "child")


@pytest.mark.parametrize("queue, errors, text", [("mail", [ValueError(), flotilla.Retry(1), flotilla.Reject("why")], "^why$"),
                                                 ("once", [ValueError(), flotilla.Retry(1, "why")], "^why$"),
                                                 ("once", [ValueError("why")], "^ValueError: why$"),
                                                 ("once", [SystemExit(3)], "^SystemExit: 3$")])
def test_error_of_a_subtask_decides_the_outcome(flotilla_dev, queue, errors, text):
    app = flotilla.Client()

    async def fail(error):
        raise error

    @app.worker(queue)
    async def work(job):
        assert job.attempt == 1
        async with asyncio.TaskGroup() as group:
            for error in errors if job.text == "bad" else []:
                group.create_task(fail(error))

    with app.running(grace=1):
        with pytest.raises(flotilla.RequestFailed, match=text):
            app.request(queue, "bad")
        app.request(queue, "good")


def test_argument_errors_name_the_argument(flotilla_dev):
    for name, value in ("timeout", None), ("concurrency", 1.5), ("lease", "5"):
        with pytest.raises(TypeError, match=name + " must be"):
            shared.worker("mail", **{name: value})
    shared.send("mail", "", id=(wanted := uuid.uuid4()))
    assert flotilla_dev.wait_for_messages("mail")[0].headers["message-id"] == str(wanted)


def test_repeated_header_has_its_first_value_as_in_filters():
    headers = [{"name": "message-id", "value": value} for value in ("first", "second")]
    assert flotilla.Message({"headers": headers}).headers == {"message-id": "first"}


def test_async_handler_that_blocks_its_loop_keeps_its_lease(flotilla_dev):
    app = flotilla.Client()

    @app.worker("once", lease=2)
    async def block(job):
        time.sleep(4)
        await job.send("mail", "sent")
        return job.cancelled.is_set()

    with app.running():
        assert app.request("once", "").json() is False


def test_async_client_runs_a_def_handler_in_a_virtual_host(flotilla_dev):
    app = flotilla.AsyncClient(vhost="team")
    app.worker("private")(lambda job: job.text.upper())

    async def main():
        async with app.running():
            return await app.request("private", "hello")

    assert asyncio.run(main()).text == "HELLO"


def test_cancelled_run_finishes_its_job(flotilla_dev):
    app, events = flotilla.AsyncClient(), []

    @app.worker("mail")
    async def work(job):
        run.cancel()
        await asyncio.sleep(0.3)
        events.append("finished")

    async def main():
        nonlocal run
        await app.send("mail", "")
        run = asyncio.create_task(app.run())
        with contextlib.suppress(asyncio.CancelledError):
            await run

    run = None
    asyncio.run(main())
    assert events == ["finished"]


@pytest.mark.filterwarnings("ignore:coroutine")
@pytest.mark.parametrize("handler, error", [(lambda job: asyncio.sleep(0), "TypeError: the handler returned a coroutine"),
                                            (lambda job: sys.exit(3), "SystemExit: 3")])
def test_handler_that_did_no_work_is_not_acknowledged(flotilla_dev, handler, error):
    app = flotilla.Client()
    app.worker("once")(handler)
    with app.running():
        app.send("once", "")
        assert dead_error(flotilla_dev).startswith(error)


def test_too_many_hung_handlers_end_the_run(flotilla_dev):
    app, end = flotilla.Client(), threading.Event()
    app.worker("once", concurrency=8, timeout=0.01)(lambda job: end.wait())
    for _ in range(100):
        app.send("once", "")
    with pytest.raises(flotilla.Error, match="ignore their cancellation"):
        app.run()
    end.set()


def test_running_raises_the_error_of_the_start(flotilla_dev):
    app = flotilla.Client()
    app.worker("missing")(print)
    with pytest.raises(flotilla.ApiError) as caught, app.running():
        pytest.fail("the block has run")
    assert pickle.loads(pickle.dumps(caught.value)).code == "unknown_queue"


def test_token_function_is_called_again_only_after_a_rejection():
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_response(200 if self.headers["Authorization"] == "Bearer new" else 401)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(b'{"partitions": 1}')

        do_GET = do_POST

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        with flotilla.Client("http://%s:%d" % server.server_address, token=iter(["old", "new", "unused"]).__next__) as app:
            app.publish("orders", "")
            app.publish("orders", "")
        server.shutdown()


def test_types_are_strict(tmp_path):
    (tmp_path / "app.py").write_text("""
import flotilla
app = flotilla.Client(deadline=5)

@app.worker("a")
def blocking(job: flotilla.Job) -> str:
    return job.request("b", {}, id=job.id).text

@app.worker("b")
async def awaiting(job: flotilla.AsyncJob) -> None:
    await job.send("c", b"", delay=1, key="k")
    await job.publish("c", b"", delay=1)  # type: ignore[call-arg]
""")
    for arguments in ["app.py"], ["-p", "flotilla"]:
        subprocess.run([sys.executable, "-m", "mypy", "--strict", *arguments], cwd=tmp_path, check=True)
