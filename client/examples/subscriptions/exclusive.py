"""An exclusive subscription rejects a second consumer (docs/queues/from-pulsar.md)."""
from pika.exceptions import ChannelClosedByBroker
from subscriber import Subscriber

owner = Subscriber("recorder", exclusive=True)
try:
    Subscriber("recorder", exclusive=True)
except ChannelClosedByBroker as error:
    print("second consumer: error", error.reply_code)

owner.produce("1", "2", "3")
print("owner:", owner.process(), owner.process(), owner.process())
owner.unsubscribe()
