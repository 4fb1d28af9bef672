"""restored_clients.py ROLE [ARGUMENT...]: the applications of test_restored_clients.py. The readers share one key-value bucket.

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


def kafka_settings(**more):
    return {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP"]} | {name.replace("_", "."): value for name, value in more.items()}


async def kafka():
    from confluent_kafka import Consumer, TopicPartition
    consumer = Consumer(kafka_settings(group_id="reader", enable_auto_commit=False))
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    while True:
        if (message := consumer.poll(1)) and not message.error():
            show(message.value())


async def kafka_without_reset():
    from confluent_kafka import Consumer, TopicPartition
    consumer, offset = Consumer(kafka_settings(group_id="strict", enable_auto_commit=False, auto_offset_reset="error")), 0
    consumer.assign([TopicPartition(TOPIC, 0, offset)])
    while True:
        if (message := consumer.poll(1)) is None:
            continue
        if not message.error():
            offset = message.offset() + 1
            show(message.value())
        elif "truncation" in message.error().str():
            print("truncated", file=sys.stderr, flush=True)
            consumer.assign([TopicPartition(TOPIC, 0, offset)])


async def micro_batches(offset, max_offsets, triggers):
    """Reads like Spark with maxOffsetsPerTrigger: each trigger takes the next range of offsets, whether or not it has records."""
    from confluent_kafka import Consumer, KafkaError, TopicPartition
    consumer, offset = Consumer(kafka_settings(group_id="spark", enable_auto_commit=False, enable_partition_eof=True,
                                               auto_offset_reset="error", fetch_wait_max_ms=10)), int(offset)
    _, end = consumer.get_watermark_offsets(TopicPartition("orders", 0), timeout=30)
    for _ in range(int(triggers)):
        until = min(offset + int(max_offsets), end)
        consumer.assign([TopicPartition("orders", 0, offset)])
        while not (message := consumer.poll(30)).error() and message.offset() < until:
            show(message.value())
        assert not message.error() or message.error().code() == KafkaError._PARTITION_EOF, message.error()
        offset = until


async def kafka_without_epochs():
    from aiokafka import AIOKafkaConsumer
    async with AIOKafkaConsumer(TOPIC, bootstrap_servers=os.environ["KAFKA_BOOTSTRAP"], auto_offset_reset="earliest") as consumer:
        async for message in consumer:
            show(message.value)


async def kafka_group(group):
    from confluent_kafka import Consumer
    consumer = Consumer(kafka_settings(group_id=group, enable_partition_eof=True))
    consumer.subscribe(["orders"])
    for _ in range(2):  # Each partition reports its end.
        while not (message := consumer.poll(60)).error():
            show(message.value())
    consumer.close()


async def kafka_member(protocol):
    from confluent_kafka import Consumer
    consumer = Consumer(kafka_settings(group_id=protocol, group_protocol=protocol, enable_partition_eof=True))
    consumer.subscribe(["orders"])
    for _ in range(2):
        assert consumer.poll(60).error()
    os._exit(0)  # The member stays in its group.


async def write_orders(partition, value):
    from confluent_kafka import Producer
    (producer := Producer(kafka_settings())).produce("orders", value, partition=int(partition))
    assert producer.flush(60) == 0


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


def transact(**outcomes):
    """Writes each name in a transaction, and commits it, aborts it or leaves it open."""
    from confluent_kafka import Producer
    producer = Producer(kafka_settings(transactional_id="writer"))
    producer.init_transactions(60)
    for value, outcome in outcomes.items():
        producer.begin_transaction()
        producer.produce("ledger", value)
        assert producer.flush(60) == 0
        if outcome:
            getattr(producer, outcome + "_transaction")(60)


def open_sqs():
    import boto3
    sqs = boto3.resource("sqs", "us-east-1", endpoint_url=os.environ["SQS_ENDPOINT"], aws_access_key_id="a", aws_secret_access_key="a")
    return sqs.create_queue(QueueName="jobs.fifo", Attributes={"FifoQueue": "true", "ContentBasedDeduplication": "true"})


def receive_sqs(queue, *bodies):
    messages = queue.receive_messages(MaxNumberOfMessages=10, WaitTimeSeconds=20, AttributeNames=["All"])
    assert tuple(message.body for message in messages) == bodies, [message.body for message in messages]
    return messages


async def write_before_loss():
    transact(old="commit", aborted="abort", open=None)
    open_sqs().send_message(MessageBody="old", MessageGroupId="g")


async def receive_lost_message():
    (queue := open_sqs()).send_message(MessageBody="lost", MessageGroupId="g")
    lost = receive_sqs(queue, "old", "lost")[1]
    print(lost.message_id, lost.attributes["SequenceNumber"], lost.receipt_handle)


async def check_sqs(lost_id, lost_sequence, lost_receipt):
    from botocore.exceptions import ClientError
    sent = (queue := open_sqs()).send_message(MessageBody="new", MessageGroupId="g")
    old, new = receive_sqs(queue, "old", "new")
    assert sent["MessageId"] == new.message_id not in (lost_id, old.message_id)
    assert int(sent["SequenceNumber"]) == int(new.attributes["SequenceNumber"]) > int(lost_sequence)
    with contextlib.suppress(ClientError):
        queue.Message(lost_receipt).delete()
    old.delete()
    new.change_visibility(VisibilityTimeout=0)
    receive_sqs(queue, "new")[0].delete()
    assert queue.attributes["ApproximateNumberOfMessages"] == queue.attributes["ApproximateNumberOfMessagesNotVisible"] == "0"


def expect_committed(poll):
    values, deadline = [], time.monotonic() + 60
    while b"new" not in values and time.monotonic() < deadline:
        values += [message.value() for message in poll()]
    assert values == [b"old", b"new"], values


async def check_transactions_and_share_group():
    """The open transaction has its record before the skip, and its marker after it."""
    from confluent_kafka import Consumer, ShareConsumer, TopicPartition
    from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
    transact(aborted="abort", new="commit")
    consumer = Consumer(kafka_settings(group_id="committed"))
    consumer.assign([TopicPartition("ledger", 0, 0)])
    expect_committed(lambda: consumer.consume(1, 1))
    group = ConfigResource("group", "shared", incremental_configs=[
        ConfigEntry("share." + name, value, incremental_operation=AlterConfigOpType.SET)
        for name, value in [("auto.offset.reset", "earliest"), ("isolation.level", "read_committed")]])
    admin = AdminClient(kafka_settings())
    admin.incremental_alter_configs([group])[group].result()
    with ShareConsumer(kafka_settings(group_id="shared")) as member:
        member.subscribe(["ledger"])
        expect_committed(lambda: member.poll(1))
        assert list(member.commit_sync().values()) == [None]


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]](*sys.argv[2:]))
