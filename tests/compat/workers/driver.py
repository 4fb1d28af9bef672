"""The program that the suite runs on the Python library. README.md describes its interface.

With DRIVER_FORM=asyncio it uses AsyncClient and an `async def` handler, and otherwise Client and a `def`."""
import asyncio
import concurrent.futures
import contextlib
import functools
import json
import os
import signal
import sys
import threading
import time

import flotilla


def emit(**fields):
    with OUTPUT:
        print(json.dumps(fields), flush=True)


def pick(source, *names):
    return {name: source[name] for name in names if name in source}


def body_of(command):
    return bytes.fromhex(command["hex"]) if "hex" in command else command["text"] if "text" in command else command["json"]


def call(sender, command, job=None):
    options = pick(command, "key", "id", "headers", "delay", "priority", "timeout")
    if job and isinstance(options.get("id"), str):
        options["id"] = job.id if options["id"] == "$id" else options["id"].replace("$id", job.id)
    if command.get("forward"):
        options["headers"] = {**job.headers, **options.get("headers", {})}
    body = body_of(command)
    if job and isinstance(body, str):
        body = body.replace("$queue", job.queue).replace("$body", job.text).replace("$attempt", str(job.attempt))
    return getattr(sender, command["op"])(command["to"], body, **options)


@contextlib.contextmanager
def reporting(command, reraises=False):
    def report(result):
        fields = {name: value for name in ("text", "id", "duplicate", "partition", "offset") if (value := getattr(result, name, None)) is not None}
        emit(n=command.get("n"), ok=True, **fields)

    try:
        yield report
    except Exception as error:
        emit(n=command.get("n"), ok=False, error=str(error), code=getattr(error, "code", None))
        if reraises:
            raise


def start(job):
    """Reports a job, and returns the steps of its attempt."""
    emit(event="started", id=job.id, attempt=job.attempt, attempts_left=job.attempts_left, key=job.key, headers=job.headers, hex=job.body.hex())
    body = job.json() if job.headers.get("content-type") == "application/json" else None
    body = arguments[1] if "steps" in arguments[1] else body
    return body["steps"][min(job.attempt, len(body["steps"])) - 1] if isinstance(body, dict) and "steps" in body else []


def finish(job, steps):
    emit(event="finished", id=job.id)
    return next((body_of(step) for step in steps if step["do"] == "return"), None)


def fail(step):
    match step["do"]:
        case "crash":
            os.kill(os.getpid(), signal.SIGKILL)
        case "raise":
            raise ValueError(step["text"] * step.get("repeat", 1))
        case "reject":
            raise flotilla.Reject(step["text"])
        case "retry":
            raise flotilla.Retry(step["after"])


def handle(app, job):
    for step in (steps := start(job)):
        match step["do"]:
            case "sleep":
                time.sleep(step["seconds"])
            case "await_cancel":
                job.cancelled.wait()
                emit(event="cancelled", id=job.id)
            case "hang":
                threading.Event().wait()
            case "await_file":
                while not os.path.exists(step["path"]):
                    time.sleep(0.02)
            case "call":
                with reporting(step, reraises=not step.get("may_fail")) as report:
                    report(call(app if step.get("by_client") else job, step, job))
            case _:
                fail(step)
    return finish(job, steps)


async def handle_async(app, job):
    for step in (steps := start(job)):
        match step["do"]:
            case "sleep":
                await asyncio.sleep(step["seconds"])
            case "await_cancel":
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.Event().wait()
                assert job.cancelled.is_set()
                emit(event="cancelled", id=job.id)
            case "hang":
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.Event().wait()
                await asyncio.Event().wait()  # Only the end of asyncio.run() cancels this.
            case "await_file":
                while not os.path.exists(step["path"]):
                    await asyncio.sleep(0.02)
            case "call":
                with reporting(step, reraises=not step.get("may_fail")) as report:
                    report(await call(app if step.get("by_client") else job, step, job))
            case _:
                fail(step)
    return finish(job, steps)


def register(app, options, handler):
    app.worker(options["queue"], **pick(options, "concurrency", "timeout", "lease"))(functools.partial(handler, app))


def main(mode, options):
    def execute(command):
        with reporting(command) as report:
            report(call(app, command))

    with flotilla.Client(**pick(options, "deadline", "vhost")) as app:
        if mode == "work":
            register(app, options, handle)
            app.run(**pick(options, "grace"))
            return
        with concurrent.futures.ThreadPoolExecutor(256) as threads:
            for line in sys.stdin:
                threads.submit(execute, json.loads(line))


async def main_async(mode, options):
    async def execute(command):
        with reporting(command) as report:
            report(await call(app, command))

    async with flotilla.AsyncClient(**pick(options, "deadline", "vhost")) as app:
        if mode == "work":
            register(app, options, handle_async)
            await app.run(**pick(options, "grace"))
            return
        reader = asyncio.StreamReader(limit=1 << 24)
        await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
        async with asyncio.TaskGroup() as tasks:
            async for line in reader:
                tasks.create_task(execute(json.loads(line)))


OUTPUT = threading.Lock()
arguments = sys.argv[1], json.loads(sys.argv[2]) if len(sys.argv) > 2 else {}
try:
    if os.environ.get("DRIVER_FORM") == "asyncio":
        asyncio.run(main_async(*arguments))
    else:
        main(*arguments)
except flotilla.Error as error:
    emit(event="failed", error=str(error))
    sys.exit(1)
