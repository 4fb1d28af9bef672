"""A key-shared subscription keeps each key in order, while other keys continue (docs/queues/from-pulsar.md)."""
from subscriber import Subscriber

slow = Subscriber("meters", {"x-order": "key"}, prefetch=1)
slow.produce("a1", "a2", key="a")
slow.produce("b1", "b2", key="b")
print("slow:", slow.receive())

fast = Subscriber("meters", {"x-order": "key"})
print("fast:", fast.process(), fast.process())  # a2 is older than both, but waits for a1.
slow.close()
print("then:", fast.process(), fast.process())
fast.unsubscribe()
