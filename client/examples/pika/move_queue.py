"""Moves the ready messages of a queue from one broker to another (docs/queues/from-rabbitmq.md).

    move_queue.py SOURCE_URL TARGET_URL QUEUE

The queue must exist on both. A message leaves the source only after the target has confirmed it, so an interruption
can duplicate one message but loses none.
"""
import sys

import pika

if len(sys.argv) != 4:
    sys.exit(__doc__)
source, target = (pika.BlockingConnection(pika.URLParameters(url)).channel() for url in sys.argv[1:3])
queue = sys.argv[3]
target.confirm_delivery()

moved = 0
while True:
    delivery, properties, body = source.basic_get(queue)
    if delivery is None:
        break
    properties.user_id = None  # The target accepts only the name of this connection's user.
    target.basic_publish("", queue, body, properties, mandatory=True)
    source.basic_ack(delivery.delivery_tag)
    moved += 1
source.connection.close()
target.connection.close()
print("moved", moved, "messages")
