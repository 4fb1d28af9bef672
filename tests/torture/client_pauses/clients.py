"""The clients of the table, and the measurement of their pauses.

A driver is a small application that leaves its library's settings alone. Its arguments are HOST:PORT,... and NAME. It has three *lanes*:
the partitions of the topic NAME, which it reads as the group NAME, or the queues or streams NAME-0 to NAME-2. Each node leads one of them.
Five times a second, the driver sends a rising number to each lane. It prints these lines:

    sent LANE NUMBER        the broker has confirmed the message
    received LANE NUMBER
    failed TEXT             the library has given up one message, and the application continues

It exits only after an error that an application could not continue from."""
import collections
import os
import threading
import time
from pathlib import Path
from typing import Callable, NamedTuple

from support import install

DRIVERS = Path(__file__).resolve().with_name("drivers")
LANES = range(3)
STEADY_GAP_S = 2


class Library(NamedTuple):
    protocol: str
    install: Callable[[], str]  # Returns the version.
    command: list
    waits_for_silent_node: tuple = ()  # The places where its own timers can hold it for many minutes, with any broker.


def _python(protocol, package, module, driver, **more):
    return Library(protocol, install.pip(package, module), [install.PYTHON, "-B", DRIVERS / driver], **more)


def _java(protocol, project, jars, artifact, main):
    classes = "pauses-" + protocol
    path = os.pathsep.join(os.path.join(install.CACHE, "java", part) for part in (jars + "/*", classes))
    return Library(protocol, install.javac(install.maven(project, jars, artifact), os.path.relpath(DRIVERS / f"{main}.java", install.COMPAT), jars, classes),
                   ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", path, main])


def libraries(build):
    return {
        "librdkafka": _python("kafka", "confluent-kafka", "confluent_kafka", "librdkafka.py"),
        "Kafka's Java client": _java("kafka", "java/pom.xml", "jars", "kafka-clients", "KafkaPauses"),
        # It reconnects to a silent coordinator instead of looking for the new one.
        "sarama": Library("kafka", install.go("github.com/IBM/sarama", directory="go-pauses", sources=DRIVERS), [Path(install.CACHE, "go-pauses/compat")],
                          waits_for_silent_node=("affected",)),
        # It repeats its requests to a silent node, for 30 s each.
        "KafkaJS": Library("kafka", install.npm("kafkajs"), ["env", "NODE_PATH=" + install.NODE_MODULES, "node", DRIVERS / "kafkajs.js"],
                           waits_for_silent_node=("affected", "other")),
        "pika": _python("amqp", "pika", "pika", "pika_driver.py"),
        "RabbitMQ's Java client": _java("amqp", "amqp/pom.xml", "jars-amqp", "amqp-client", "AmqpPauses"),
        # It sends a ping every two minutes, and gives up at the third.
        "nats.py": _python("nats", "nats-py", "nats.js", "nats_driver.py", waits_for_silent_node=("affected",)),
        "libflotilla": Library("native", lambda: "", [build / "torture_libflotilla"]),
    }


class Client:
    """Follows the output of a running driver, and copies it to `log`. A repeated message is not progress."""

    def __init__(self, process, log):
        self.process = process
        self.failures = collections.Counter()
        self._progress = {(verb, str(lane)): [] for verb in ("sent", "received") for lane in LANES}  # Times.
        threading.Thread(target=self._read, args=(log,), daemon=True).start()

    def _read(self, log):
        highest = {}
        with open(log, "w", buffering=1) as copy:
            for line in self.process.stdout:
                copy.write(f"{time.time():.2f} {line}")
                verb, *words = line.split() or [""]
                if verb == "failed":
                    self.failures[" ".join(words)] += 1
                elif verb in ("sent", "received") and int(words[1]) > highest.get(stream := (verb, words[0]), -1):
                    highest[stream] = int(words[1])
                    self._progress[stream].append(time.monotonic())

    def has_ended(self):
        return self.process.poll() is not None

    def pause_s(self, since, verbs=("sent", "received")):
        """Returns the longest time from `since` until now in which some lane made no progress."""
        lanes = [[since, *(t for t in times if t > since), time.monotonic()] for (verb, _), times in self._progress.items() if verb in verbs]
        return max(later - earlier for times in lanes for earlier, later in zip(times, times[1:]))

    def is_steady(self, for_s):
        return self.pause_s(time.monotonic() - for_s) < STEADY_GAP_S
