"""A RabbitMQ worker that puts its exception's text into the dead letter (docs/how-to/work-queue.md).

The queues labels and labels.dead must exist. The worker runs until Ctrl-C.
"""
import os

import pika

QUEUE = "labels"
MAX_ATTEMPTS = 3  # The queue's max-attempts.


def print_label(country):
    if country not in ("DE", "FR", "US"):
        raise ValueError(f"unknown country {country}")
    print("printed a label for", country, flush=True)


def fail(channel, delivery, properties, body, error):
    """Returns the message for a retry. After its last attempt, replaces it with a dead letter that has the error."""
    headers = properties.headers or {}
    attempt = headers.pop("x-delivery-count", 0) + 1  # The copy must not keep the count, or a redrive would get one attempt.
    if attempt < MAX_ATTEMPTS:
        channel.basic_reject(delivery.delivery_tag, requeue=True)
        return

    # The copy must not go to further queues, expire, or claim to be from the original's user.
    headers.pop("CC", None)
    properties.expiration = properties.user_id = None
    properties.headers = headers | {
        "flotilla-dead-report": "",  # Without this header, the node removes the next four.
        "flotilla-dead-queue": QUEUE,
        "flotilla-dead-reason": "delivery_limit",
        "flotilla-dead-deliveries": attempt,
        "flotilla-dead-error": repr(error)[:1000],
    }
    try:
        channel.basic_publish("", QUEUE + ".dead", body, properties, mandatory=True)  # Waits for the confirmation.
    except (pika.exceptions.UnroutableError, pika.exceptions.NackError):
        channel.basic_reject(delivery.delivery_tag, requeue=True)  # The queue makes its own dead letter, without the error.
    else:
        channel.basic_ack(delivery.delivery_tag)


nodes = [pika.URLParameters(url) for url in os.environ["AMQP_URL"].split(",")]
channel = pika.BlockingConnection(nodes).channel()
channel.confirm_delivery()
channel.basic_qos(prefetch_count=1)
for delivery, properties, body in channel.consume(QUEUE):
    try:
        print_label(body.decode())
    except Exception as error:
        fail(channel, delivery, properties, body, error)
    else:
        channel.basic_ack(delivery.delivery_tag)
