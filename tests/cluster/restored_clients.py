"""restored_clients.py ROLE [ARGUMENT...]: the applications of test_restored_clients.py, which share one key-value bucket.

A reader prints each value. It leaves reconnecting to its library, or else resumes at the position that it has kept."""
import asyncio
import contextlib
import http.client
import json
import os
import sys
import time
import urllib.request

TOPIC = "KV_config"


def show(value):
    print(value.decode(), flush=True)


async def jetstream():
    import nats
    return (await nats.connect(os.environ["NATS_URL"], max_reconnect_attempts=-1, reconnect_time_wait=0.2)).jetstream(timeout=20)


async def put(*keys):
    bucket = await (await jetstream()).create_key_value(bucket="config")
    for key in keys:
        print(await bucket.put(key, key.encode()))


async def watcher():
    async for entry in await (await (await jetstream()).key_value("config")).watchall(inactive_threshold=600):
        if entry:
            show(entry.value)


async def kafka():
    from confluent_kafka import Consumer, TopicPartition
    consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP"], "group.id": "reader", "enable.auto.commit": False})
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    while True:
        if (message := consumer.poll(1)) and not message.error():
            show(message.value())


async def kafka_without_epochs():
    from aiokafka import AIOKafkaConsumer
    async with AIOKafkaConsumer(TOPIC, bootstrap_servers=os.environ["KAFKA_BOOTSTRAP"], auto_offset_reset="earliest") as consumer:
        async for message in consumer:
            show(message.value)


async def amqp():
    import pika
    offset = 0
    while True:
        with contextlib.suppress(pika.exceptions.AMQPConnectionError):
            channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
            channel.queue_declare("alias", durable=True, arguments={"x-queue-type": "stream", "x-topic": TOPIC})
            channel.basic_qos(prefetch_count=1000)
            for _, properties, body in channel.consume("alias", arguments={"x-stream-offset": offset}):
                offset = properties.headers["x-stream-offset"] + 1
                show(body)
        time.sleep(0.2)


async def pulsar():
    from pulsar import Client, FileLogger, LoggerLevel, MessageId
    client = Client(os.environ["PULSAR_URL"], logger=FileLogger(LoggerLevel.Error, os.devnull))
    reader = client.create_reader(TOPIC, MessageId.earliest)
    while True:
        show(reader.read_next().data())


async def events():
    headers = {"Accept": "text/event-stream"}
    while True:
        request = urllib.request.Request(f"{os.environ['FLOTILLA_HTTP']}/v1/topics/{TOPIC}/events?from=start", headers=headers)
        with contextlib.suppress(ConnectionError, http.client.HTTPException):
            for line in urllib.request.urlopen(request):
                name, _, value = line.decode().strip().partition(": ")
                if name == "id":
                    headers["Last-Event-ID"] = value
                elif name == "data" and "value" in (record := json.loads(value)):
                    show(record["value"].encode())


async def is_rejected(write):
    from nats.js.errors import BadRequestError
    try:
        await write
        return False
    except BadRequestError:
        return True


async def check_before_writes(kept):
    """The stream ends with skipped sequences, and one that is created now begins with them."""
    js, kept = await jetstream(), int(kept)
    state = (await js.stream_info(TOPIC)).state
    assert (state.messages, state.first_seq, state.last_seq, state.num_deleted) == (kept, 1, kept, None), state
    assert len(await (await js.key_value("config")).keys()) == kept
    assert await is_rejected(js.publish("$KV.config.stale", headers={"Nats-Expected-Last-Sequence": str(kept + 1)}))
    await js.add_stream(name="later")
    state = (await js.stream_info("later")).state
    assert (state.messages, state.first_seq, state.last_seq) == (0, 0, 0), state
    await js.publish("later", headers={"Nats-Expected-Last-Sequence": "0"})


async def check_after_writes(count, key, lost_revision):
    js, count = await jetstream(), int(count)
    assert await is_rejected((await js.key_value("config")).update(key, b"stale", last=int(lost_revision)))
    assert (await js.add_consumer(TOPIC, deliver_policy="by_start_sequence", opt_start_seq=2)).num_pending == count - 1
    await js.purge_stream(TOPIC, keep=count - 1)
    state = (await js.stream_info(TOPIC)).state
    assert (state.messages, state.first_seq, state.num_deleted) == (count - 1, 2, None), state


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]](*sys.argv[2:]))
