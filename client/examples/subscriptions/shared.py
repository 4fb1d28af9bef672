"""In a shared subscription, several consumers work on one partition concurrently (docs/queues/from-pulsar.md)."""
from subscriber import Subscriber

workers = [Subscriber("render", prefetch=1) for _ in range(3)]
workers[0].produce("1", "2", "3")

holders = {worker.receive(): worker for worker in workers}
print("held concurrently:", *sorted(holders))

holders["3"].acknowledge("3")
holders.pop("2").close()  # Only the message of the worker that leaves is delivered again.
print("redelivered:", holders["3"].process())
holders["1"].acknowledge("1")
holders["1"].close()
holders["3"].unsubscribe()
