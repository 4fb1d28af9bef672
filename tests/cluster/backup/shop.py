"""shop.py fence | shop.py FIRST_CART COUNT: the demo's shop with Kafka transactions and AMQP workers, for test_site_loss.py.

  checkout --> topics orders and stock, in one transaction per cart
  orders --> group billing --> topic payments, in one transaction with the offsets
  payments --> queue shipping --> queue invoices --> queue receipts; shipping rejects some orders

An order is "CART.ITEM". Each step prints a line of JSON with the time at which it was complete. `fence` only ends the open transactions."""
import json
import os
import sys
import threading
import time
import traceback

ITEMS = 4


def orders_of(cart):
    return [f"{cart}.{item}" for item in range(ITEMS)]


def is_abandoned(cart):
    return cart % 5 == 4


def is_undeliverable(order):
    return order.endswith("3.1")


def note(step, **fields):
    os.write(sys.stdout.fileno(), (json.dumps({"step": step, "ms": time.time() * 1000, **fields}) + "\n").encode())


def transactional_producer(name):
    producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP"], "transactional.id": name, "retry.backoff.ms": 10})
    producer.init_transactions(60)
    return producer


def checkout(carts):
    producer = transactional_producer("checkout")
    for cart in carts:
        positions = {}

        def on_delivery(error, record):
            assert error is None, error
            positions[record.value().decode()] = [record.partition(), record.offset()]

        producer.begin_transaction()
        for order in orders_of(cart):
            producer.produce("orders", order, key=order, on_delivery=on_delivery)
            producer.produce("stock", order, key=order)
        producer.flush()
        if is_abandoned(cart):
            producer.abort_transaction()
        else:
            note("committing", cart=cart)
            producer.commit_transaction()
            note("ordered", cart=cart, positions=positions)
        time.sleep(0.005)


def billing():
    producer = transactional_producer("billing")
    consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP"], "group.id": "billing", "group.instance.id": "billing",
                         "enable.auto.commit": False, "auto.offset.reset": "earliest", "session.timeout.ms": 10000})
    consumer.subscribe(["orders"])
    while True:
        if records := [record for record in consumer.consume(20, 0.05) if record.error() is None]:
            producer.begin_transaction()
            for record in records:
                producer.produce("payments", record.value(), key=record.key())
            ends = {record.partition(): record.offset() + 1 for record in records}
            producer.send_offsets_to_transaction([TopicPartition("orders", *end) for end in ends.items()], consumer.consumer_group_metadata())
            producer.commit_transaction()
            note("paid", orders=[record.value().decode() for record in records])


def work(queue, next_queue):
    channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"].split(",")[0])).channel()
    channel.confirm_delivery()
    channel.basic_qos(prefetch_count=10)
    for delivery, _, body in channel.consume(queue):
        if queue == "shipping" and is_undeliverable(body.decode()):
            channel.basic_reject(delivery.delivery_tag, requeue=False)
        else:
            channel.basic_publish("", next_queue, body, pika.BasicProperties(delivery_mode=2), mandatory=True)
            channel.basic_ack(delivery.delivery_tag)
        note(queue, order=body.decode())


def run(function, *arguments):
    try:
        function(*arguments)
    except Exception:
        traceback.print_exc()
        os._exit(1)


if __name__ == "__main__":
    import pika
    from confluent_kafka import Consumer, Producer, TopicPartition

    if sys.argv[1] == "fence":
        transactional_producer("checkout")
        transactional_producer("billing")
    else:
        first, count = map(int, sys.argv[1:])
        for task in [(checkout, range(first, first + count)), (billing,), (work, "shipping", "invoices"), (work, "invoices", "receipts")]:
            threading.Thread(target=run, args=task).start()
