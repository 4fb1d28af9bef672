"""In a failover subscription, a standby continues at the first unacknowledged message (docs/queues/from-pulsar.md)."""
from subscriber import Subscriber

active = Subscriber("control", {"x-single-active-consumer": True})
standby = Subscriber("control", {"x-single-active-consumer": True})
active.produce("1", "2", "3", "4")

print("active:", active.process(), active.process(), active.receive(), active.receive())
active.close()  # 3 and 4 are not acknowledged.
print("standby:", standby.process(), standby.process())
standby.unsubscribe()
