"""nats-py's connections; driver.py defines the commands."""
import asyncio
import collections
import contextlib
import json
import os
import ssl
import sys

import nats
from nats.js.api import ConsumerConfig, StreamConfig

TIMEOUT_S = 10


def parse_headers(word):
    return None if word == "-" else dict(header.split("=") for header in word.split(","))


def describe(message):
    fields = [message.subject, message.data.decode(), ",".join("%s=%s" % header for header in (message.headers or {}).items())]
    if message.reply.startswith("$JS.ACK."):
        m = message.metadata
        fields += [m.stream, m.consumer, m.sequence.stream, m.sequence.consumer, m.num_delivered, m.num_pending, int(m.timestamp.timestamp())]
    return "|".join(map(str, fields))


class Connection:
    def __init__(self):
        self.received, self.errors, self.fetched = [], [], {}

    async def on_error(self, error):
        self.errors.append(error)

    async def on_message(self, message):
        self.received.append(describe(message))
        if message.reply:
            await self.nc.publish(message.reply, message.data, headers=message.headers)

    async def on_stored(self, message):
        self.received.append(describe(message))

    async def fetch(self, count):
        try:
            return await self.consumer.fetch(count, timeout=1)
        except asyncio.TimeoutError:
            return []

    async def consume(self):  # This client has no continuous pull.
        while not self.nc.is_closed:
            try:
                for message in await self.fetch(100):
                    self.received.append(describe(message))
                    await message.ack()
            except nats.errors.Error as error:
                self.errors.append(error)
                await asyncio.sleep(0.1)

    async def run(self, words):
        match words:
            case "connect", url, *login:
                secure = dict(user=login[0], password=login[1], allow_reconnect=False,
                              tls=ssl.create_default_context(cafile=os.environ["FLOTILLA_CA_FILE"])) if login else {}
                self.nc = await nats.connect(url, error_cb=self.on_error, connect_timeout=TIMEOUT_S, **secure)
                self.js = self.nc.jetstream(timeout=TIMEOUT_S)
            case ["port"]:
                return [self.nc.connected_url.port]
            case "subscribe", pattern, group, limit:
                subscription = await self.nc.subscribe(pattern, group.strip("-"), self.on_message)
                if int(limit):
                    await subscription.unsubscribe(int(limit))
                await self.flush()
            case "publish", subject, headers, *bodies:
                for body in bodies:
                    await self.nc.publish(subject, body.encode(), headers=parse_headers(headers))
                await self.flush()
            case "request", subject, headers, body:
                return [describe(await self.nc.request(subject, body.encode(), TIMEOUT_S, headers=parse_headers(headers)))]
            case ["received"]:
                return self.received
            case ["errors"]:
                return self.errors
            case ["drain"]:
                await self.nc.drain()
            case ["close"]:
                await self.nc.close()
            case _:
                return await self.run_jetstream(self.js, words)

    async def flush(self):
        # The client writes the first PING ahead of the commands that it has buffered.
        await self.nc.flush()
        await self.nc.flush()

    async def run_jetstream(self, js, words):
        match words:
            case "add-stream", config:
                await js.add_stream(StreamConfig.from_response(json.loads(config)))
            case "update-stream", config:
                await js.update_stream(StreamConfig.from_response(json.loads(config)))
            case "purge-stream", stream:
                await js.purge_stream(stream)
            case "delete-stream", stream:
                await js.delete_stream(stream)
            case ["streams"]:
                return [info.config.name for info in await js.streams_info()]
            case "stream", stream:
                info = await js.stream_info(stream)
                return [info.state.messages, info.state.first_seq, info.state.last_seq, info.state.consumer_count, *info.config.subjects]
            case "add-consumer", stream, config:
                await js.add_consumer(stream, ConsumerConfig.from_response(json.loads(config)))
            case "delete-consumer", stream, name:
                await js.delete_consumer(stream, name)
            case "consumers", stream:
                return [info.name for info in await js.consumers_info(stream)]
            case "consumer", stream, name:
                info = await js.consumer_info(stream, name)
                return [info.num_pending, info.num_ack_pending, info.config.max_deliver, info.num_waiting]
            case "store", subject, headers, body:
                ack = await js.publish(subject, body.encode(), headers=parse_headers(headers))
                return [ack.stream, ack.seq, "true" if ack.duplicate else "false"]
            case "store-async", subject, *bodies:
                acks = [await js.publish_async(subject, body.encode()) for body in bodies]
                await asyncio.wait(acks, timeout=TIMEOUT_S)
                return [ack.result().seq if ack.done() and not ack.exception() else 0 for ack in acks]
            case "bucket", name:
                kv = await js.create_key_value(bucket=name, history=2, direct=True)
                await kv.update("a", b"2", await kv.create("a", b"1"))
                await kv.put("a", b"3")
                with contextlib.suppress(nats.js.errors.KeyWrongLastSequenceError):
                    await kv.update("a", b"stale", 2)
                await kv.put("b", b"1")
                await kv.purge("b")
                entry = await kv.get("a")
                return [entry.value.decode(), entry.revision, *(e.value.decode() for e in await kv.history("a")), *await kv.keys()]
            case "objects", name, size:
                store = await js.create_object_store(name)
                for key in "a", "a", "b":
                    await store.put(key, bytes(int(size)))
                await store.delete("b")
                await store.seal()
                return [len((await store.get("a")).data), *(info.name for info in await store.list(ignore_deletes=True))]
            case "bind", stream, name:
                self.consumer = await js.pull_subscribe_bind(name, stream)
            case "fetch", count:
                messages = await self.fetch(int(count))
                self.fetched.update((message.data.decode(), message) for message in messages)
                return map(describe, messages)
            case "push", stream, subject, name, group:
                await js.subscribe(subject, group.strip("-") or None, self.on_stored, name.strip("-") or None, stream)
            case "ordered", stream, subject, _:  # This client has no ordered pull consumer.
                await js.subscribe(subject, cb=self.on_stored, stream=stream, ordered_consumer=True, idle_heartbeat=1, manual_ack=True)
            case ["consume"]:
                self.task = asyncio.create_task(self.consume())
            case kind, body:
                m = self.fetched[body]
                await {"ack": lambda: m.ack_sync(TIMEOUT_S), "nak": m.nak, "delay": lambda: m.nak(3600), "term": m.term,
                       "progress": m.in_progress}[kind]()
            case _:
                raise ValueError(words)


async def respond(connections, number, command, name, *words):
    try:
        print(number, "ok", *(await connections[name].run([command, *words]) or []), flush=True)
    except Exception as error:
        print(number, "error", type(error).__name__, error, flush=True)


async def main():
    connections, tasks = collections.defaultdict(Connection), []
    while line := await asyncio.to_thread(sys.stdin.readline):
        tasks.append(asyncio.create_task(respond(connections, *line.split())))


asyncio.run(main())
